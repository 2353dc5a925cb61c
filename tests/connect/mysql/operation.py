"""Wrong settings, outages, failover, and the takeover from Debezium."""

import shutil

from capture import WORKER
from confluent_kafka.admin import AdminClient, NewTopic
from databases import MySql
from servers import JavaWorker, Worker
from snapshot import request_snapshot


def wrong_settings_and_privileges_name_their_remedy(it):
    for variable, wrong, right in [("binlog_format", "MIXED", "ROW"), ("binlog_row_image", "MINIMAL", "FULL")]:
        it.sql(f"SET GLOBAL {variable} = {wrong}")
        it.put({"database.history": variable})
        it.expect_status(f"{variable} is {wrong}", "SET GLOBAL")
        it.sql(f"SET GLOBAL {variable} = {right}")

    it.put({"database.password": "mistaken"})
    it.expect_status("Check database.user")
    assert "mistaken" not in it.status()
    it.put({"database.ssl.mode": "verify_identity"})
    it.expect_status("does not offer TLS" if it.is_mariadb else "database.ssl.ca")

    user = "reader@'127.0.0.1'"
    it.sql(f"CREATE USER {user} IDENTIFIED BY 'secret'", f"GRANT SELECT ON *.* TO {user}")
    it.put({"database.user": "reader"})
    it.expect_status("Run GRANT")
    it.fill("items", [1])
    it.sql(f"GRANT RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user}")
    it.start({"database.user": "reader", "database.ssl.mode": "disabled"})
    it.expect("r1")


def a_ca_is_verified_and_a_name_only_on_request(it):
    """Only MySQL generates certificates. They name no host."""
    if it.is_mariadb:
        (it.worker.dir / "unused.pem").touch()
        it.put({"database.ssl.ca": "unused.pem"})
        it.expect_status("does not offer TLS")
        return

    for name in ("ca", "client-cert", "client-key"):
        shutil.copy(it.server.dir / f"data/{name}.pem", it.worker.dir)
    user = "certified@'127.0.0.1'"
    it.sql(f"CREATE USER {user} IDENTIFIED BY 'secret' REQUIRE X509", f"GRANT ALL ON *.* TO {user}")
    keys = {"database.user": "certified", "database.ssl.ca": "ca.pem", "database.ssl.cert": "client-cert.pem",
            "database.ssl.key": "client-key.pem"}

    it.put(keys | {"database.ssl.ca": "client-cert.pem"})
    it.expect_status("UnknownIssuer")
    it.put(keys | {"database.ssl.mode": "verify_identity"})
    it.expect_status("not valid for name")
    it.start(keys | {"database.ssl.mode": "verify_ca"})
    it.fill("items", [1])
    it.expect("c1")


def a_topic_that_cannot_be_created_raises_a_warning(it):
    colliding = f"{it.name}_{it.name}_items"
    admin = AdminClient({"bootstrap.servers": it.bootstrap})
    admin.create_topics([NewTopic(colliding, 1)])[colliding].result()
    it.fill("items", [1])
    it.put()
    it.expect_status(f"wait for the topic {it.name}.{it.name}.items")

    admin.delete_topics([colliding])[colliding].result()
    it.wait("end of the warning", lambda: "wait for the topic" not in it.status())
    it.expect("r1")


def a_frozen_and_then_killed_server_is_resumed(it):
    it.start({"connect.keep.alive.interval.ms": 2000})
    it.fill("items", [1])
    it.expect("c1")
    it.server.pause()
    try:
        it.wait("timeout", lambda: "no heartbeat" in it.status())
    finally:
        it.server.kill()
        it.server.start()
    it.fill("items", [2])
    it.expect("c1 c2")


def a_purged_binlog_fails_until_a_snapshot_is_allowed(it):
    it.fill("items", [0])
    it.start({"snapshot.mode": "initial"})
    it.catch_up()
    with it.stopped():
        it.sql("UPDATE items SET id = 1")
        newest = it.sql("FLUSH BINARY LOGS", "SHOW BINARY LOGS")[-1][0]
        it.wait("purge", lambda: len(it.sql(f"PURGE BINARY LOGS TO '{newest}'", "SHOW BINARY LOGS")) == 1)
    it.expect_status("FAILED", "snapshot.mode=when_needed")
    it.put({"snapshot.mode": "when_needed"})
    it.wait("rows", lambda: len(it.events()) > 1)
    it.expect("r0 r1", with_repairs=False)
    it.expect_equal("items")


def replicate(it, primary, replica):
    """Makes the replica follow from now on."""
    login = f"X_HOST = '127.0.0.1', X_PORT = {primary.port}, X_USER = 'connect', X_PASSWORD = 'secret'"
    if it.is_mariadb:
        replica.sql("SET GLOBAL gtid_slave_pos = %s", primary.sql("SELECT @@gtid_binlog_pos")[0])
        replica.sql(f"CHANGE MASTER TO {login}, X_USE_GTID = slave_pos".replace("X_", "MASTER_"))
    else:
        replica.sql("RESET BINARY LOGS AND GTIDS")
        replica.sql("SET GLOBAL gtid_purged = %s", primary.sql("SELECT @@GLOBAL.gtid_executed")[0])
        replica.sql(f"CHANGE REPLICATION SOURCE TO {login}, X_AUTO_POSITION = 1, X_SSL = 1".replace("X_", "SOURCE_"))
    replica.sql("START REPLICA")


def a_replica_takes_over_by_gtid(it):
    replica = it.stack.enter_context(type(it.server)())
    it.sql(f"DROP DATABASE {it.name}")
    replicate(it, it.server, replica)
    it.create_database()
    it.start()
    it.wait("replication", lambda: replica.sql(f"SHOW DATABASES LIKE '{it.name}'"))
    replica.sql("STOP REPLICA")
    it.sql("DO 0" if it.is_mariadb else "SET gtid_next = 'AUTOMATIC:tagged'", "INSERT INTO items VALUES (1, 0)")
    it.expect("c1")

    it.put({"database.port": replica.port})
    it.expect_status("FAILED", "a replica that lags")
    it.fill("items", [2])
    replica.sql("START REPLICA")
    it.expect("c1 c2")

    replica.sql("STOP REPLICA")
    it.server = replica
    it.fill("items", [3])
    it.expect("c1 c2 c3")
    with it.stopped():
        it.fill("items", [4])
    it.expect("c1 c2 c3 c4")


def positions_suffice_without_gtids(it):
    if not it.is_mariadb:
        it.server = it.stack.enter_context(MySql("--gtid-mode=OFF", "--binlog-checksum=NONE"))
        it.create_database()
    it.fill("items", [1])
    it.start()
    it.expect("r1")
    with it.stopped():
        offset = {key: value for key, value in it.offset().items() if key != "gtids"}
        change = {"offsets": [{"partition": {"server": it.name}, "offset": offset}]}
        it.worker.call("PATCH", f"{it.path}/offsets", change)
        it.sql("FLUSH BINARY LOGS", "INSERT INTO items VALUES (2, 0)")
    it.expect("r1 c2")
    request_snapshot(it, f"{it.name}.items")
    it.wait("rows", lambda: len(it.events()) > 2)
    it.expect("r1 c2 r1 r2")


def a_killed_debezium_is_continued(it):
    it.fill("items", [0])
    settings = WORKER | {"offset.flush.interval.ms": 100, "session.timeout.ms": 10_000}
    flags = ("-Xmx512M", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
    it.worker = it.stack.enter_context(JavaWorker(it.bootstrap, settings, it.name, flags))
    it.start({"schema.history.internal.kafka.bootstrap.servers": it.bootstrap, "max.queue.size": 200,
              "schema.history.internal.kafka.topic": f"{it.name}-history", "max.batch.size": 100,
              "schema.history.internal.store.only.captured.databases.ddl": True})
    it.wait("snapshot", it.events)
    it.fill("items", [1])
    it.fill("items", range(2, 10_000))
    it.wait("offset inside the transaction", lambda: it.offset().get("row", 0) > 1)
    it.worker.kill()

    it.fill("items", [10_000])
    it.worker = it.stack.enter_context(Worker(it.bootstrap, WORKER, it.name))
    it.catch_up()
    ids = [event["after"]["id"] for event in it.events()]
    assert ids[-9999:] == list(range(2, 10_001)), "the interrupted transaction must be sent as a whole"
    assert (ids.count(0), ids.count(1)) == (1, 1), "earlier transactions must not be repeated"


CHECKS = [wrong_settings_and_privileges_name_their_remedy, a_frozen_and_then_killed_server_is_resumed,
          a_ca_is_verified_and_a_name_only_on_request, a_topic_that_cannot_be_created_raises_a_warning,
          a_purged_binlog_fails_until_a_snapshot_is_allowed, a_replica_takes_over_by_gtid,
          positions_suffice_without_gtids, a_killed_debezium_is_continued]
