"""Bad records, bad credentials, crashes and failover."""

import confluent_kafka
from databases import MongoDb
from harness import wait_for
from setting import ids, tolerant


def numbered(numbers):
    return [(None, {"_id": number}) for number in numbers]


def only_bad_records_are_skipped(it):
    it.shop.create_collection("bad", validator={"n": {"$gte": 0}}).create_index("n", unique=True)
    bad = {"E11000": {"n": 0}, "failed validation": {"n": -1}, "not JSON": "text", "not a document": "7",
           "tombstone": None, "an operator": {"$inc": {"n": 1}}, "no BSON form": {"a\0": 1},
           "_id": {"_id": [1], "n": 99}, "$": {"_id": {"a": {"$gt": 0}}, "n": 99}}
    values = [value for n, wrong in enumerate(bad.values()) for value in ({"n": n}, wrong)]
    it.produce("bad", [(None, value) for value in values])
    it.put("bad", tolerant("bad") | {"mongo.errors.tolerance": "none"})
    it.wait_for_status("bad", "E11000")
    assert it.committed("bad") == it.shop.bad.count_documents({}) == 1

    it.put("bad", tolerant("bad"))
    it.wait_for_offset("bad", len(values))
    assert [found["n"] for found in it.shop.bad.find()] == list(range(len(bad)))
    it.check_dead_letters("bad", list(bad))


def a_document_over_the_limit_is_reported(it):
    producer = confluent_kafka.Producer({"bootstrap.servers": it.broker.bootstrap, "compression.type": "zstd",
                                         "message.max.bytes": 2**25})
    for number, size in enumerate([2**24, 2**24 - 100]):
        producer.produce("large", f'{{"_id": {number}, "text": "{"x" * size}"}}')
        assert producer.flush(60) == 0
    it.put("large")
    it.wait_for_status("large", "limit of 16 MiB")
    it.put("large", {"mongo.errors.tolerance": "data"})
    it.wait_for_offset("large", 2)
    it.wait_for_status("large", "is skipped")
    assert it.shop.large.distinct("_id") == [1]


def credentials_are_checked_and_never_shown(it):
    it.produce("secured", numbered([1]))
    for keys, cause in [({"connection.uri": it.uri.replace("hunter2", "hunter22")}, "authentication failed"),
                        ({"database": "foreign"}, "readWrite"),
                        ({"connection.uri": f"{it.uri}?tls=true"}, "TLS handshake"),
                        ({"connection.uri": f"{it.uri}?replicaSet=rs"}, "not in the replica set")]:
        it.put("secured", tolerant("secured") | keys)
        it.wait_for_status("secured", cause)
        assert "hunter2" not in it.worker.request("GET", "/connectors?expand=status&expand=info").text + it.worker.log()

    it.client["$external"].command("createUser", "O=client", roles=[{"role": "readWrite", "db": "shop"}])
    options = "tlsCAFile=ca.pem&tlsCertificateKeyFile=client.pem&authMechanism=MONGODB-X509"
    it.put("secured", {"connection.uri": f"{it.server.uri}/shop?{options}", "server.api.version": 1,
                       "server.api.strict": True})
    it.wait_for_offset("secured", 1)
    assert it.shop.secured.distinct("_id") == [1]


def an_unconfirmed_write_is_neither_committed_nor_skipped(it):
    failure = {"failCommands": ["update"], "namespace": "shop.unconfirmed",
               "writeConcernError": {"code": 64, "errmsg": "timed out"}}
    it.client.admin.command("configureFailPoint", "failCommand", mode="alwaysOn", data=failure)
    try:
        it.produce("unconfirmed", numbered([1]))
        it.put("unconfirmed", tolerant("unconfirmed"))
        it.wait_for_status("unconfirmed", "not confirmed as durable")
        assert it.committed("unconfirmed") == 0
    finally:
        it.client.admin.command("configureFailPoint", "failCommand", mode="off")
    it.wait_for_offset("unconfirmed", 1)
    it.check_dead_letters("unconfirmed", [])


def check_second_record_waits_for_journal(it, name, admin):
    admin.command("configureFailPoint", "pauseJournalFlusherBeforeFlush", mode="alwaysOn")
    try:
        it.produce(name, numbered([2]))
        wait_for("a warning or a commit",
                 lambda: "has not confirmed" in str(it.worker.status(name)) or it.committed(name) > 1)
        assert it.committed(name) == 1
    finally:
        admin.command("configureFailPoint", "pauseJournalFlusherBeforeFlush", mode="off")
    it.wait_for_offset(name, 2)


def a_standalone_server_confirms_only_after_its_journal(it):
    it.sink("journal", numbered([1]))
    check_second_record_waits_for_journal(it, "journal", it.client.admin)


def a_member_that_becomes_standalone_confirms_only_after_its_journal(it):
    with MongoDb("--replSet", "rs", "--oplogSize", "50") as server:
        server.client().admin.command("replSetInitiate")
        elect(server)
        it.sink("left", numbered([1]), {"connection.uri": server.uri})

        server.stop()
        server.flags = ["--setParameter", "enableTestCommands=1"]
        server.start()
        check_second_record_waits_for_journal(it, "left", server.client().admin)
        it.wait_for_lasting("left", "has left its replica set")


def a_member_under_maintenance_gets_no_write(it):
    with MongoDb("--replSet", "rs", "--oplogSize", "50") as server:
        server.client().admin.command("replSetInitiate")
        elect(server)
        it.sink("maintenance", numbered([1]), {"connection.uri": f"{server.uri}/?replicaSet=rs&appName=the-sink"})

        server.stop()
        server.flags = []
        before = len(server.log())
        server.start()
        wait_for("the sink's new connection", lambda: "the-sink" in server.log()[before:])

        it.produce("maintenance", numbered([2]))
        it.wait_for_status("maintenance", "is not in the replica set rs")
        assert server.client().shop.maintenance.distinct("_id") == [1]


def crashes_lose_nothing(it):
    it.put("crashes", ids("KafkaMetaData") | tolerant("crashes") | {
        "max.batch.size": 20, "rate.limiting.every.n": 1, "rate.limiting.timeout": 50})
    for start, victim in [(0, it.server), (1000, it.worker)]:
        it.produce("crashes", [(None, {"n": n}) for n in range(start, start + 1000)])
        wait_for("some documents", lambda start=start: it.shop.crashes.count_documents({}) > start + 100)
        victim.kill()
        victim.start()
        it.wait_for_offset("crashes", start + 1000)
    numbers = sorted(found["n"] for found in it.shop.crashes.find())
    assert numbers == list(range(2000)), (len(numbers), sorted(set(range(2000)) - set(numbers)))


def elect(member):
    admin = member.client().admin
    wait_for("an election", lambda: admin.command("replSetStepUp", check=False)["ok"])
    wait_for("a primary", lambda: admin.command("hello")["isWritablePrimary"])


def a_standalone_server_that_joins_a_replica_set_needs_a_majority(it):
    flags = ["--replSet", "rs", "--oplogSize", "50"]
    with MongoDb() as server, MongoDb(*flags) as secondary:
        it.sink("joined", numbered([1]), {"connection.uri": f"{server.uri}/?wtimeoutMS=1000"})

        server.stop()
        server.flags = flags
        server.start()
        members = [{"_id": 0, "host": f"127.0.0.1:{server.port}"},
                   {"_id": 1, "host": f"127.0.0.1:{secondary.port}", "priority": 0}]
        server.client().admin.command("replSetInitiate", {"_id": "rs", "members": members})
        admin = secondary.client().admin
        wait_for("the initial sync", lambda: admin.command("hello")["secondary"])
        elect(server)

        # A locked secondary replicates nothing.
        admin.command("fsync", lock=True)
        it.produce("joined", numbered([2]))
        wait_for("a failure or a commit",
                 lambda: "not confirmed as durable" in str(it.worker.status("joined")) or it.committed("joined") > 1)
        assert it.committed("joined") == 1

        admin.command("fsyncUnlock")
        it.wait_for_offset("joined", 2)


def failover_follows_only_allowed_members(it):
    flags = ["--replSet", "rs", "--oplogSize", "50"]
    with MongoDb(*flags) as seed, MongoDb(*flags) as allowed, MongoDb(*flags) as denied:
        hosts = [f"127.0.0.1:{seed.port}", f"127.0.0.1:{allowed.port}", f"localhost:{denied.port}"]
        members = [{"_id": number, "host": host} for number, host in enumerate(hosts)]
        seed.client().admin.command("replSetInitiate", {"_id": "rs", "members": members})
        elect(seed)
        it.produce("failover", numbered(range(10)))
        it.put("failover", tolerant("failover") | {"connection.uri": f"{seed.uri}/?replicaSet=rs&appName=the-sink"})
        it.wait_for_offset("failover", 10)

        elect(denied)
        it.produce("failover", numbered(range(10, 20)))
        it.wait_for_status("failover", "does not allow the host localhost")
        assert it.committed("failover") == 10

        elect(allowed)
        it.wait_for_offset("failover", 20)
        assert allowed.client().shop.failover.distinct("_id") == list(range(20))
        assert "the-sink" in allowed.log() and "the-sink" not in denied.log()


CHECKS = [only_bad_records_are_skipped, a_document_over_the_limit_is_reported, credentials_are_checked_and_never_shown,
          an_unconfirmed_write_is_neither_committed_nor_skipped, a_standalone_server_confirms_only_after_its_journal,
          a_member_that_becomes_standalone_confirms_only_after_its_journal, a_member_under_maintenance_gets_no_write,
          crashes_lose_nothing, a_standalone_server_that_joins_a_replica_set_needs_a_majority,
          failover_follows_only_allowed_members]
