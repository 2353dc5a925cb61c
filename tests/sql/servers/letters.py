"""Behind a repartition, a dead letter is the whole source record."""

import json

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import Broker, wait_for
from servers import consume
from sql_server import SqlServer, declare


def write(broker, topic, partition, rows):
    """Returns the place, key, value and header of each record."""
    written = []

    def note(error, record):
        assert error is None, error
        written.append((topic, partition, record.offset(), record.key(), record.value(), record.key()))

    producer = Producer({"bootstrap.servers": broker.bootstrap, "compression.type": "zstd", "batch.num.messages": 100})
    for number, row in enumerate(rows):
        key = f"{partition}-{number}"
        producer.produce(topic, json.dumps(row), key, partition, on_delivery=note, headers={"trace": key})
    assert producer.flush(30) == 0
    return written


def query_of(server, sink):
    (query,) = [query for query in server.run("SHOW QUERIES;")[0]["queries"] if query["sinks"] == [sink]]
    return query


def letters_of(broker, server, sink, count):
    def read():
        topic = query_of(server, sink)["deadLetterTopic"]
        letters = consume(broker.bootstrap, topic) if topic else []
        return letters if len(letters) >= count else None
    return wait_for(f"{count} letters of {sink}", read, 60)


def parts(letter):
    headers = dict(letter.headers())
    topic, partition, offset = (headers[f"__streams.errors.{name}"] for name in ("topic", "partition", "offset"))
    return topic.decode(), int(partition), int(offset), letter.key(), letter.value(), headers.get("trace")


def late_rows_that_were_combined_have_a_letter_each(broker, server):
    server.run(declare("clicks", "g INT, t BIGINT", 2, more=", TIMESTAMP='t'") +
               "CREATE TABLE seconds AS SELECT g, COUNT(*) n FROM clicks "
               "WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS) GROUP BY g EMIT FINAL;")
    write(broker, "clicks", 0, [{"g": g, "t": time} for time in (1, 5000) for g in range(3)])
    server.wait_for_rows("SELECT SUM(n) FROM seconds;", [[3]])

    # These are in order within their partition, which has been idle.
    late = write(broker, "clicks", 1, [{"g": time % 3, "t": time // 5, "unread": "x" * time} for time in range(3000)])
    assert sorted(map(parts, letters_of(broker, server, "SECONDS", len(late)))) == late
    assert not any(result.headers() for result in consume(broker.bootstrap, "SECONDS"))


def a_stop_names_the_source_record_and_its_letter_outlives_it(broker, server):
    def stop_at(offset):
        def find():
            query = query_of(server, "TOTALS")
            return query if f"comes from offset {offset} of sales-1" in " ".join(query["problems"]) else None
        return wait_for(f"the stop at offset {offset}", find, 60)

    server.run(declare("sales", "g INT, n BIGINT", 2) +
               "CREATE TABLE totals AS SELECT g, SUM(n) total FROM sales GROUP BY g;")
    sales = write(broker, "sales", 1, [{"g": 1, "n": 2**62, "unread": number} for number in range(3)])

    server.run(stop_at(1)["continueWith"])
    assert [parts(letter) for letter in letters_of(broker, server, "TOTALS", 1)] == [sales[1]]

    stopped = stop_at(2)
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    for deletion in admin.delete_records([TopicPartition("sales", 1, 3)]).values():
        deletion.result()
    server.run(stopped["continueWith"])

    (letter,) = [letter for letter in letters_of(broker, server, "TOTALS", 2) if parts(letter)[2] == 2]
    assert json.loads(letter.value())["N"] == 2**62 and dict(letter.headers())["__streams.errors.truncated"] == b"true"


def main():
    with Broker() as broker, SqlServer(broker) as server:
        late_rows_that_were_combined_have_a_letter_each(broker, server)
        a_stop_names_the_source_record_and_its_letter_outlives_it(broker, server)
    print("dead letters were whole")


if __name__ == "__main__":
    main()
