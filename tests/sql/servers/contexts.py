"""Each context of the registry has its own ids, so a record must be read with the schema of its subject's context."""

import json

import requests
from harness import Broker
from servers import consume, produce
from sql_server import SqlServer

# Schema 1, and the numbers 3 and 4 in Avro.
RECORD = b"\0\0\0\0\x01\x06\x08"


def register(broker: Broker, subject: str, *fields: str) -> None:
    schema = {"type": "record", "name": "Size", "fields": [{"name": name, "type": "int"} for name in fields]}
    url = f"{broker.registry}/subjects/{subject}/versions"
    assert requests.post(url, json={"schema": json.dumps(schema)}, timeout=60).json()["id"] == 1


def main() -> None:
    with Broker() as broker, SqlServer(broker) as server:
        register(broker, "doors-value", "HEIGHT", "WIDTH")
        register(broker, ":.plant:tiles-value", "WIDTH", "HEIGHT")
        for topic, width in (("doors", 4), ("tiles", 3)):
            produce(broker.bootstrap, topic, [(None, RECORD)])
            assert server.rows(f"SELECT width FROM {topic};") == [[width]]
            assert json.loads(server.rows(f"PRINT '{topic}' FROM BEGINNING LIMIT 1;")[0][-1])["WIDTH"] == width

        server.run("""
            CREATE STREAM declared (width INT) WITH (KAFKA_TOPIC='tiles', VALUE_FORMAT='AVRO');
            CREATE STREAM widths AS SELECT width FROM declared;
            CREATE STREAM by_id WITH (KAFKA_TOPIC='tiles', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1);
            INSERT INTO by_id (width, height) VALUES (3, 4);""")
        assert [message.value() for message in consume(broker.bootstrap, "tiles")] == [RECORD] * 2
        server.wait_for_rows("SELECT width FROM widths;", [[3], [3]])
    print("queries, PRINT and INSERT used the schema of the subject's context")


if __name__ == "__main__":
    main()
