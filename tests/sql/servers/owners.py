"""Two teams share a server, and neither can see, change, stop or starve the other's work."""

import json
import socket
from contextlib import ExitStack

import psycopg
from harness import wait_for
from sql_server import SqlServer, declare
from teams import PASSWORD, TeamsBroker, User, wait_for_audit

STATEMENTS_MAX = 6
QUERY = "CSAS_SHOP_OUT_2"
LOG_TOPIC = "default_ksql_processing_log"
# Each of Bob's attempts, with its operation in the audit log.
ATTEMPTS = {
    "DESCRIBE shop_in": "DescribeSource",
    f"EXPLAIN {QUERY}": "ExplainQuery",
    "EXPLAIN SELECT * FROM shop_in": "ReadSource",
    "SELECT margn FROM shop_in": "ReadSource",
    "INSERT INTO shop_in VALUES ('a-row-value')": "WriteSource",
    "INSERT INTO shop_in SELECT * FROM bank_in": "InsertIntoStream",
    "CREATE STREAM bank_copy AS SELECT * FROM shop_in": "CreateStream",
    "CREATE OR REPLACE STREAM shop_out AS SELECT * FROM bank_in": "ReplaceStream",
    "CREATE OR REPLACE STREAM shared (m INT) WITH (KAFKA_TOPIC='COMMON', VALUE_FORMAT='JSON')": "ReplaceStream",
    "ALTER STREAM shared ADD COLUMN m INT": "AlterStream",
    "DROP STREAM shared": "DropStream",
    "DROP STREAM IF EXISTS shop_out": "DropStream",
    "DROP TYPE money": "DropType",
    f"PAUSE {QUERY}": "PauseQuery",
    f"RESUME {QUERY}": "ResumeQuery",
    f"TERMINATE {QUERY}": "TerminateQuery",
    f"ALTER QUERY {QUERY} OWNER TO 'bob'": "TransferQuery",
}


def audited_operations(broker: TeamsBroker, resource: str) -> list[str]:
    lines = broker.cli(f"audit --json --interface sql --resource {resource}").splitlines()
    return [json.loads(line)["operation"] for line in lines]


def attempts_are_denied_and_recorded(server: SqlServer, alice: User, bob: User) -> None:
    before = alice.run("DESCRIBE STREAMS; SHOW TYPES")
    with bob.connect() as connection:
        for statement, operation in ATTEMPTS.items():
            assert "MARGIN" not in bob.is_denied(statement)
            wait_for_audit(server, "User:bob", operation, "denied", "127.0.0.1")
            try:
                connection.execute(statement)
                raise AssertionError(statement)
            except psycopg.ProgrammingError as error:
                assert "permission" in str(error), error

    bob.run("PAUSE ALL")
    assert bob.queries()["BANK_OUT"]["state"] == "PAUSED"
    assert alice.run("DESCRIBE STREAMS; SHOW TYPES") == before
    bob.run("RESUME ALL")
    wait_for_audit(server, "User:bob", "PauseQuery", "CSAS_BANK_OUT", "succeeded")
    wait_for_audit(server, "User:alice", "CreateQuery", QUERY, "succeeded")


def a_denied_query_is_recorded_under_its_source(broker: TeamsBroker, alice: User, bob: User) -> None:
    statements = {
        "SHOP_PLAIN": "SELECT * FROM shop_plain",
        "SHOP_JOINED": "SELECT * FROM bank_in b JOIN shop_joined s ON b.n = s.n",
        "SHOP_NESTED": "SELECT * FROM bank_in WHERE n IN (SELECT n FROM shop_nested)",
        "SHOP_EXPLAINED": "EXPLAIN WITH w AS (SELECT * FROM shop_explained) SELECT * FROM w",
        "SHOP_VISIBLE": "SELECT * FROM shop_visible",
    }
    broker.grant("bob", "Describe --topic SHOP_VISIBLE")
    for name, statement in statements.items():
        alice.run(declare(name, "n INT") + f"INSERT INTO {name} VALUES (1)")
        bob.is_denied(statement, name)
        wait_for(f"record of {name}", lambda name=name: "ReadSource" in audited_operations(broker, name))


def each_change_of_a_query_is_recorded_under_its_id(broker: TeamsBroker, server: SqlServer, alice: User) -> None:
    alice.run("CREATE STREAM shop_copy AS SELECT * FROM shop_in; RESUME ALL")
    query = alice.queries()["SHOP_COPY"]["id"]
    alice.run("CREATE OR REPLACE STREAM shop_copy AS SELECT * FROM shop_in WHERE margin > 0")
    User(server, "ops").run("ALTER STREAM shop_copy OWNER TO 'root'; DROP STREAM shop_copy")

    wait_for("record of the end", lambda: "TerminateQuery" in audited_operations(broker, query))
    operations = audited_operations(broker, query)
    assert operations == ["CreateQuery", "ReplaceQuery", "TransferQuery", "TerminateQuery"], operations


def the_denial_of_a_default_topic_has_a_hint(alice: User) -> None:
    alice.is_denied("CREATE STREAM other AS SELECT * FROM shop_in", "KAFKA_TOPIC")
    alice.is_denied("CREATE STREAM other (n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1)", "KAFKA_TOPIC")

    named = "CREATE STREAM other WITH (KAFKA_TOPIC='BANK_X') AS SELECT * FROM shop_in"
    assert "KAFKA_TOPIC" not in alice.is_denied(named, "BANK_X")


def lists_have_only_what_the_caller_may_see(server: SqlServer, alice: User, bob: User) -> None:
    def listings(user: User) -> list[str]:
        statements = ["SHOW STREAMS", "SHOW QUERIES", "DESCRIBE STREAMS", "SELECT * FROM information_schema.columns",
                      "DESCRIBE hop_in", "EXPLAIN CSAS_HOP_OUT_2"]
        texts = [user.send(statement).text for statement in statements]
        for path in ("/metrics", "/clusterStatus", "/status/stream/SHOP_OUT/create"):
            texts.append(server.get(path, auth=user.auth).text)
        with user.connect() as connection:
            texts.append(str(connection.execute("SELECT c.relname FROM pg_catalog.pg_class c").fetchall()))
        return texts

    for user in (alice, User(server, "viewer"), User(server, "ops"), bob):
        for text in listings(user):
            assert ("SHOP_" in text.upper()) == (user is not bob), f"{user.name}: {text}"

    with alice.connect() as connection:
        assert connection.execute("SHOW QUERIES").fetchone()[-1] == "User:alice"
        assert {row[0]: row[-1] for row in connection.execute("SHOW STREAMS")}["SHOP_IN"] == "User:alice"
        assert ("Owner: User:alice",) in connection.execute(f"EXPLAIN {QUERY}").fetchall()


def each_user_has_its_own_rows_of_the_log(server: SqlServer, alice: User, bob: User) -> None:
    loggers = "SELECT logger FROM ksql_processing_log"
    alice.run("INSERT INTO shop_in VALUES (0)")
    wait_for("Alice's error", lambda: QUERY in alice.run(loggers))

    pushed = bob.send(loggers + " EMIT CHANGES LIMIT 1", stream=True)
    request = {"sql": "SELECT 1 / margin FROM shop_in EMIT CHANGES LIMIT 1;",
               "properties": {"auto.offset.reset": "earliest"}}
    assert server.http.post(server.url + "/query-stream", json=request, auth=alice.auth, timeout=60).ok
    wait_for("the error of Alice's SELECT", lambda: "processing.transient" in alice.run(loggers))
    bob.run("INSERT INTO bank_in VALUES (0)")

    for text in (pushed.text, bob.run(loggers), bob.run(f"PRINT {LOG_TOPIC} FROM BEGINNING LIMIT 1")):
        # A query that has stopped logs its error at each retry.
        assert text.count("processing.") == text.count("BANK_OUT") > 0, text
    assert len({logger for (logger,) in server.rows(loggers + ";")}) == 3
    bob.is_denied("CREATE STREAM bank_log AS " + loggers)
    bob.is_denied(loggers + " l JOIN bank_in b WITHIN 1 HOUR ON l.message->type = b.n EMIT CHANGES")


def a_user_takes_only_its_share_of_threads(server: SqlServer, alice: User, bob: User) -> None:
    with ExitStack() as held:
        for _ in range(STATEMENTS_MAX):
            held.enter_context(bob.connect())
        for _ in range(100):
            held.enter_context(socket.create_connection(("127.0.0.1", server.postgres_port)))

        assert bob.send("SHOW QUERIES").status_code == 429
        assert server.get("/metrics", auth=bob.auth).ok
        assert held.enter_context(alice.connect()).execute("SELECT 1").fetchall() == [(1,)]
        User(server, "ops").run("SHOW QUERIES")

    wait_for_audit(server, "User:bob", "throttled")
    wait_for("the return of the share", lambda: bob.send("SHOW QUERIES").ok)


def a_quiet_push_query_ends_with_its_client(bob: User) -> None:
    with ExitStack() as held:
        for _ in range(STATEMENTS_MAX):
            assert held.enter_context(bob.send("SELECT * FROM bank_in EMIT CHANGES", stream=True)).ok
        assert bob.send("SHOW QUERIES").status_code == 429

    wait_for("return of the share", lambda: bob.send("SHOW QUERIES").ok)


def a_user_takes_only_its_share_of_memory(broker: TeamsBroker, alice: User, bob: User) -> None:
    broker.cli("produce COMMON", "".join(json.dumps({"s": f"{n:01000}"}) + "\n" for n in range(100)))
    sort = "SELECT s FROM shared ORDER BY s"
    bob.run(sort)

    with bob.connect() as connection:
        for number in range(150):
            connection.pgconn.prepare(b"p%d" % number, b"SELECT '%s'" % (b"x" * 30_000))
        assert "highwater.user.memory.bytes" in bob.send(sort).text
        alice.run(sort)


def permissions_on_the_sink_reach_no_further(broker: TeamsBroker, bob: User) -> None:
    broker.grant("bob", "Read --topic SHOP_OUT")
    assert "margin" not in bob.run("DESCRIBE shop_out").lower()

    broker.grant("bob", "Write --topic SHOP_OUT")
    bob.run(f"PAUSE {QUERY}")
    bob.is_denied(f"RESUME {QUERY}", "Read on the topic SHOP_IN")


def managers_need_no_topics_to_stop_work(server: SqlServer, bob: User) -> None:
    User(server, "viewer").is_denied(f"TERMINATE {QUERY}")

    deputy = User(server, "deputy")
    deputy.is_denied(f"RESUME {QUERY}")
    deputy.run("TERMINATE ALL; DROP STREAM shop_out")
    assert list(User(server, "ops").queries()) == ["BANK_OUT"]

    User(server, "ops").run("ALTER TYPE money OWNER TO 'bob'; ALTER STREAM shared OWNER TO 'User:bob'; TERMINATE ALL")
    bob.run("DROP TYPE money; DROP STREAM shared")


def main() -> None:
    limits = {"highwater.statements.max": STATEMENTS_MAX, "highwater.user.memory.bytes": 4 << 20}
    with TeamsBroker() as broker, broker.sql_server(limits) as server:
        alice = User(server, "alice")
        alice.run(declare("SHOP_IN", "margin INT") + "CREATE STREAM shop_out AS SELECT 1 / margin AS n FROM shop_in")
        alice.run("CREATE STREAM shared (s STRING) WITH (KAFKA_TOPIC='COMMON', VALUE_FORMAT='JSON')")
        alice.run("CREATE TYPE money AS INT")
        bob = User(server, "bob")
        bob.run(declare("BANK_IN", "n INT") + "CREATE STREAM bank_out AS SELECT 1 / n AS n FROM bank_in")

        attempts_are_denied_and_recorded(server, alice, bob)
        lists_have_only_what_the_caller_may_see(server, alice, bob)
        a_user_takes_only_its_share_of_threads(server, alice, bob)
        a_user_takes_only_its_share_of_memory(broker, alice, bob)
        each_user_has_its_own_rows_of_the_log(server, alice, bob)
        permissions_on_the_sink_reach_no_further(broker, bob)
        managers_need_no_topics_to_stop_work(server, bob)
        a_denied_query_is_recorded_under_its_source(broker, alice, bob)
        each_change_of_a_query_is_recorded_under_its_id(broker, server, alice)
        the_denial_of_a_default_topic_has_a_hint(alice)
        a_quiet_push_query_ends_with_its_client(bob)
        assert PASSWORD not in server.log() and "a-row-value" not in server.log()
    print(f"{len(ATTEMPTS)} attempts on another team's work were denied and recorded, and each user kept its share")


if __name__ == "__main__":
    main()
