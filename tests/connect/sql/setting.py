"""A database, a broker and a worker, and what the checks do with them."""

import json

import psycopg
import pymysql
from harness import wait_for
from servers import Postgres, consume, produce

SOURCE = "io.confluent.connect.jdbc.JdbcSourceConnector"
SINK = "io.confluent.connect.jdbc.JdbcSinkConnector"
SCHEMALESS = {"key.converter": "org.apache.kafka.connect.json.JsonConverter", "key.converter.schemas.enable": False,
              "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": False}


class Setting:
    def __init__(self, database, broker, worker):
        self.database, self.broker, self.worker = database, broker, worker
        self.sql = database.sql
        self.is_postgres = isinstance(database, Postgres)
        self.login = {"connection.url": database.jdbc, "connection.user": self.either("postgres", "connect"),
                      "connection.password": "secret"}

    def either(self, postgres, mariadb):
        return postgres if self.is_postgres else mariadb

    def quote(self, name):
        mark = self.either('"', "`")
        return mark + name.replace(mark, 2 * mark) + mark

    def numbers(self, count):
        """What follows FROM for the rows 1 to `count` in the column `seq`."""
        return self.either(f"generate_series(1, {count}) seq", f"seq_1_to_{count}")

    def session(self):
        """A connection whose statements are in a transaction."""
        if self.is_postgres:
            return psycopg.connect(self.database.uri)
        return pymysql.connect(host="127.0.0.1", port=self.database.port, user="connect", password="secret",
                               database="shop")

    def create_events(self, table):
        """A table whose server fills in `id` and `at`."""
        counter, time = self.either(("serial", "timestamptz"), ("int AUTO_INCREMENT", "timestamp(6)"))
        self.sql(f"CREATE TABLE {table} (id {counter} PRIMARY KEY, note text, "
                 f"at {time} NOT NULL DEFAULT CURRENT_TIMESTAMP(6))")

    def source(self, name, keys):
        usual = {"connector.class": SOURCE, "poll.interval.ms": 200, "timestamp.granularity": "connect_logical"}
        self.worker.put(name, usual | self.login | keys)

    def sink(self, name, keys):
        self.worker.put(name, {"connector.class": SINK, "topics": name} | self.login | keys)

    def write(self, topic, records):
        """Writes (key, value) pairs as JSON."""
        encoded = [[None if part is None else json.dumps(part) for part in record] for record in records]
        produce(self.broker.bootstrap, topic, encoded)

    def read(self, topic):
        """The values of a topic, without their schemas."""
        return [json.loads(message.value())["payload"] for message in consume(self.broker.bootstrap, topic)]

    def read_until(self, topic, note):
        """The values of a topic, once one of them has this note."""
        def complete():
            values = self.read(topic)
            return any(value["note"] == note for value in values) and values
        return wait_for(f"{note!r} in {topic}", complete)

    def rows(self, query):
        return rows(self.database, query)

    def expect(self, query, expected):
        expect(self.database, query, expected)

    def expect_failure(self, name, *phrases):
        """Waits for a status that has all the phrases, and returns it."""
        def explained():
            status = self.worker.status(name)
            jobs = [status.get("connector", {}), *status.get("tasks", [])]
            return any(all(phrase in job.get("trace", "") for phrase in phrases) for job in jobs) and status
        return wait_for(f"{phrases} in the status of {name}", explained)

    def statuses(self):
        return self.worker.request("GET", "/connectors?expand=status").text

    def delete_connectors(self):
        for name in self.worker.call("GET", "/connectors"):
            self.worker.call("DELETE", f"/connectors/{name}")


def rows(database, query):
    """The result of a query, or its error if a sink has yet to create the table or a column."""
    try:
        return database.sql(query)
    except (psycopg.ProgrammingError, pymysql.ProgrammingError, pymysql.OperationalError) as error:
        return str(error)


def expect(database, query, expected):
    wait_for(lambda: f"{str(expected)[:3000]} from {query}, but {str(rows(database, query))[:3000]}",
             lambda: rows(database, query) == expected)


def struct(payload, **types):
    """What JsonConverter reads as a struct. A type is a name or a schema."""
    fields = [{"field": name, "optional": True} | ({"type": it} if isinstance(it, str) else it)
              for name, it in types.items()]
    return {"schema": {"type": "struct", "fields": fields}, "payload": payload}
