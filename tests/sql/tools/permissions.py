"""The catalog has only what its caller may describe, and samples only the topics that a statement asks about."""

import psycopg
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Broker
from shop import DATABASE
from sql_server import SqlServer, declare
from teams import PASSWORD, TeamsBroker, User

SAMPLES_MAX = 1000
LISTINGS = [
    "SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace",
    "SELECT tablename FROM pg_tables WHERE schemaname = 'public'",
    "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'",
]
COLUMNS = "SELECT column_name FROM information_schema.columns WHERE table_schema = 'public'"
JOIN = "SELECT attname FROM pg_class c {} JOIN pg_attribute a ON a.attrelid = c.oid WHERE c.relname {}"


def values(server: SqlServer, user: str, query: str) -> list:
    with server.connect(user=user, password=PASSWORD, dbname=DATABASE, autocommit=True) as connection:
        return sorted(row[0] for row in connection.execute(query))


def each_user_sees_its_own_relations(broker: TeamsBroker, server: SqlServer) -> None:
    User(server, "alice").run(declare("SHOP_IN", "margin INT") + declare("SHOP_RAW", "cost INT") +
                              "INSERT INTO shop_raw VALUES (1); DROP STREAM shop_raw")
    broker.grant("bob", "Describe --topic SHOP_RAW")
    (oid,) = values(server, "alice", "SELECT 'shop_in'::regclass::oid")
    User(server, "bob").run(declare("BANK_IN", "balance INT"))

    for listing in LISTINGS:
        assert values(server, "alice", listing) == ["COMMON", "SHOP_RAW", "shop_in"]
        assert values(server, "bob", listing) == ["COMMON", "SHOP_RAW", "bank_in"]
        assert values(server, "viewer", listing) == []

    for query, of_alice, of_bob in [
        (COLUMNS + " AND table_name <> 'COMMON'", ["cost", "margin"], ["balance"]),
        (f"SELECT attname FROM pg_attribute WHERE attrelid = {oid}", ["margin"], []),
        (f"SELECT {oid}::regclass", ["shop_in"], [str(oid)]),
        ("SELECT to_regclass('shop_in')", ["shop_in"], [None]),
        ("""SELECT has_table_privilege('"SHOP_RAW"', 'select')""", [True], [False]),
    ]:
        found = [values(server, user, query) for user in ("alice", "bob")]
        assert found == [of_alice, of_bob], f"{query}: {found}"


def a_deleted_user_gets_an_error_of_authorization(broker: TeamsBroker, server: SqlServer) -> None:
    with server.connect(user="alice", password=PASSWORD, dbname=DATABASE, autocommit=True) as connection:
        broker.cli("user delete alice")
        try:
            raise AssertionError(connection.execute('SELECT * FROM "SHOP_RAW"').fetchall())
        except psycopg.Error as error:
            assert error.sqlstate == "28000", f"{error.sqlstate}: {error}"


def only_the_topics_in_question_are_sampled(broker: Broker, server: SqlServer) -> None:
    """There are more topics than one statement may sample, so a statement that tried all of them would fail."""
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    for creation in admin.create_topics([NewTopic(f"t{number}", 1) for number in range(SAMPLES_MAX)]).values():
        creation.result()
    server.run(declare("raw", "cost INT") + "INSERT INTO raw VALUES (1); DROP STREAM raw;")

    assert len(values(server, "anyone", LISTINGS[0])) > SAMPLES_MAX
    for query in (COLUMNS + " AND quote_ident(table_name) = 'raw'", JOIN.format("LEFT", "IN ('raw', 'none')"),
                  JOIN.format("INNER", "LIKE 'ra%'"),
                  "SELECT attname FROM pg_attribute WHERE attrelid = 'raw'::regclass"):
        assert values(server, "anyone", query) == ["cost"], query
    try:
        raise AssertionError(values(server, "anyone", COLUMNS))
    except psycopg.errors.ProgramLimitExceeded as error:
        assert "add a condition" in str(error), error


def main() -> None:
    with TeamsBroker() as broker, broker.sql_server() as server:
        each_user_sees_its_own_relations(broker, server)
        a_deleted_user_gets_an_error_of_authorization(broker, server)
    with Broker() as broker, SqlServer(broker) as server:
        only_the_topics_in_question_are_sampled(broker, server)
    print("the catalog followed the permissions, and sampled only the topics in question")


if __name__ == "__main__":
    main()
