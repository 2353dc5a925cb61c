"""On two servers, a query runs only while its owner has its permissions, and loses nothing in between."""

import json
import socket
from contextlib import ExitStack, suppress

import requests
from harness import wait_for
from sql_server import SqlServer, declare
from teams import PASSWORD, TeamsBroker, User, wait_for_audit

READ = "Read --topic WAGES"
QUERY = "CTAS_SHOP_TOTALS_2"
TOTALS = "CREATE OR REPLACE TABLE shop_totals AS SELECT id, COUNT(*) AS n FROM wages GROUP BY id"
LOOKUP = "SELECT n FROM shop_totals WHERE id IN ('a', 'b', 'c', 'd');"
INSERT = "INSERT INTO wages VALUES ('a', 1), ('b', 1), ('c', 1), ('d', 1);"
PROMISED_SECONDS = 10


def metric(server: SqlServer, name: str, query: str = QUERY) -> int:
    return int(server.get("/metrics").text.split(f'highwater_sql_query_{name}{{query="{query}"}}')[1].split()[0])


def wait_for_suspension(servers: list[SqlServer]) -> None:
    def is_suspended(server: SqlServer) -> bool:
        return metric(server, "suspended") == 1 and metric(server, "tasks") == 0

    wait_for("suspension", lambda: all(map(is_suspended, servers)), PROMISED_SECONDS)


def a_revocation_suspends_until_the_permission_returns(broker: TeamsBroker, servers: list[SqlServer]) -> None:
    server, other = servers
    alice = User(server, "alice")
    # This one has processed no record when it is suspended.
    alice.run("SET 'auto.offset.reset'='latest'; CREATE STREAM shop_new AS SELECT * FROM wages")
    wait_for("the query on both servers", lambda: "SHOP_NEW" in User(other, "alice").queries())
    wait_for("its tasks", lambda: all(metric(each, "tasks", "CSAS_SHOP_NEW_3") == 2 for each in servers))
    pushed = alice.send("SELECT * FROM wages EMIT CHANGES", stream=True)

    broker.revoke("alice", READ)
    wait_for_suspension(servers)
    assert "error_code" in pushed.text
    shown = alice.queries()["SHOP_TOTALS"]
    assert shown["state"] == "PAUSED" and "Read on the topic WAGES" in shown["suspended"], shown
    wait_for_audit(server, "User:alice", "RunQuery", QUERY, "denied")
    User(server, "root").is_denied(TOTALS, "the owner User:alice lacks")

    server.run(INSERT)
    other.kill()
    other.start()
    wait_for_suspension(servers)
    assert other.rows(LOOKUP) == [[1]] * 4

    broker.grant("alice", READ)
    server.wait_for_rows(LOOKUP, [[2]] * 4)
    server.wait_for_rows("SELECT COUNT(*) FROM shop_new;", [[4]])
    server.run(TOTALS + "; DROP STREAM shop_new;")
    assert alice.queries()["SHOP_TOTALS"]["owner"] == "User:alice"


def verdicts_expire_while_the_brokers_are_silent(broker: TeamsBroker, server: SqlServer) -> None:
    known = len(server.log())
    broker.pause()
    wait_for("suspension", lambda: "suspended: the brokers have not" in server.log()[known:], PROMISED_SECONDS)
    broker.resume()

    server.run(INSERT)
    server.wait_for_rows(LOOKUP, [[3]] * 4)


def one_silent_broker_suspends_nothing(broker: TeamsBroker) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        settings = {"bootstrap.servers": f"127.0.0.1:{silent.getsockname()[1]},{broker.bootstrap}",
                    "rest.authentication.bootstrap.servers": broker.bootstrap}
        with broker.sql_server(settings) as server:
            wait_for("tasks", lambda: metric(server, "tasks") > 0)
            assert "the query is suspended" not in server.log()
            server.stop()


def a_record_cannot_name_a_schema_that_the_owner_may_not_read(broker: TeamsBroker, server: SqlServer) -> None:
    field = {"name": "S", "type": {"type": "enum", "name": "Plan", "symbols": ["TAKEOVER"]}}
    body = {"schema": json.dumps({"type": "record", "name": "R", "fields": [field]})}
    url = broker.registry + "/subjects/SHOP_PLANS-value/versions"
    schema_id = requests.post(url, json=body, auth=("alice", PASSWORD), timeout=60).json()["id"]

    User(server, "bob").run("CREATE STREAM bank_in (s STRING) WITH (VALUE_FORMAT='AVRO', PARTITIONS=1);"
                            "CREATE STREAM bank_out AS SELECT * FROM bank_in")
    broker.cli("produce BANK_IN", f"\0\0\0\0{chr(schema_id)}\0\n")
    wait_for_audit(server, "User:bob", "UseSchema", "denied")
    assert server.rows("SELECT * FROM bank_out;") == []
    wait_for("the reason", lambda: "User:bob lacks" in str(User(server, "bob").queries()["BANK_OUT"]["problems"]))
    assert server.get("/ready").ok

    bob = User(server, "bob")
    bob.run("CREATE STREAM bank_copy AS SELECT * FROM bank_in")
    wait_for("the remedy", lambda: "OWNER TO" in str(bob.queries()["BANK_COPY"]["problems"]))
    server.run("ALTER STREAM bank_copy OWNER TO 'root';")
    server.wait_for_rows("SELECT * FROM bank_copy;", [["TAKEOVER"]])
    server.run("DROP STREAM bank_copy;")

    broker.grant("bob", "Describe --topic SHOP_PLANS")
    server.wait_for_rows("SELECT * FROM bank_out;", [["TAKEOVER"]])


def an_alias_does_not_lend_the_servers_permissions(broker: TeamsBroker, server: SqlServer) -> None:
    bob = User(server, "bob")
    bob.run("PAUSE ALL")
    url = broker.registry + "/config/BANK_OUT-value"
    assert requests.put(url, json={"alias": "SHOP_NEXT-value"}, auth=("root", PASSWORD), timeout=60).ok

    bob.run("RESUME ALL; INSERT INTO bank_in VALUES ('x')")
    wait_for_audit(server, "User:bob", "UseSchema", "SHOP_NEXT-value", "denied")
    assert "SHOP_NEXT" not in requests.get(broker.registry + "/subjects", auth=("root", PASSWORD), timeout=60).text
    bob.run("TERMINATE ALL")


def an_administrator_hands_over_the_query_of_a_user_who_leaves(broker: TeamsBroker, server: SqlServer) -> None:
    alice = User(server, "alice")
    alice.run(LOOKUP[:-1])
    broker.revoke("alice", "All --topic SHOP --prefix")
    wait_for_suspension([server])
    server.run(INSERT)

    transfer = f"ALTER QUERY {QUERY} OWNER TO 'bob'"
    User(server, "ops").is_denied(transfer, "the owner User:bob lacks")
    broker.grant("bob", READ)
    broker.grant("bob", "Write --topic SHOP_TOTALS")
    User(server, "ops").run(transfer)

    server.wait_for_rows(LOOKUP, [[4]] * 4)
    wait_for("the end of Alice's lookups", lambda: not alice.send(LOOKUP[:-1]).ok, PROMISED_SECONDS)


def a_server_that_may_not_ask_suspends_its_queries(broker: TeamsBroker, server: SqlServer) -> None:
    broker.revoke("sql", "Describe --cluster")
    wait_for("warning", lambda: "acl create --principal sql --operation Describe --cluster" in server.log())
    assert "highwater_sql_owners_unchecked 1" in server.get("/metrics").text

    server.stop()
    server.start()
    server.run(INSERT)
    wait_for("the reason", lambda: "may not ask for the permissions" in User(server, "ops").send("SHOW QUERIES").text)

    broker.grant("sql", "Describe --cluster")
    server.wait_for_rows(LOOKUP, [[5]] * 4)
    broker.revoke("bob", READ)
    wait_for_suspension([server])


def the_push_queries_of_a_deleted_user_end(broker: TeamsBroker, server: SqlServer) -> None:
    pushed = [User(server, "bob").send(f"SELECT * FROM {source} EMIT CHANGES", stream=True)
              for source in ("bank_in", "ksql_processing_log")]
    broker.cli("user delete bob")
    for response in pushed:
        # The server may cut the response off. One that goes on fails with a timeout.
        with suppress(requests.exceptions.ChunkedEncodingError):
            assert "error_code" in response.text


def a_shutdown_logs_no_panic_and_ends_no_suspension(broker: TeamsBroker) -> None:
    with broker.sql_server({"ksql.service.id": "stopped"}) as server, ExitStack() as held:
        bob = User(server, "bob")
        bob.run(declare("COMMON", "n INT") + "CREATE STREAM bank_common AS SELECT * FROM common")
        broker.revoke("bob", "Read --topic COMMON")
        wait_for("suspension", lambda: "the query is suspended" in server.log())
        for _ in range(20):
            assert held.enter_context(bob.send("SELECT * FROM bank_common EMIT CHANGES", stream=True)).ok

        server.stop()
        assert "panicked" not in server.log() and "no longer suspended" not in server.log()


def main() -> None:
    with TeamsBroker() as broker, broker.sql_server() as server:
        broker.grant("alice", READ)
        server.run(declare("WAGES", "id STRING KEY, n INT", 4) + INSERT)
        User(server, "alice").run(TOTALS)

        with broker.sql_server() as other:
            other.wait_for_rows(LOOKUP, [[1]] * 4)
            a_revocation_suspends_until_the_permission_returns(broker, [server, other])
            other.stop()

        one_silent_broker_suspends_nothing(broker)
        a_shutdown_logs_no_panic_and_ends_no_suspension(broker)
        verdicts_expire_while_the_brokers_are_silent(broker, server)
        a_record_cannot_name_a_schema_that_the_owner_may_not_read(broker, server)
        an_alias_does_not_lend_the_servers_permissions(broker, server)
        an_administrator_hands_over_the_query_of_a_user_who_leaves(broker, server)
        a_server_that_may_not_ask_suspends_its_queries(broker, server)
        the_push_queries_of_a_deleted_user_end(broker, server)
    print("queries followed their owners' permissions, and counted each record once")


if __name__ == "__main__":
    main()
