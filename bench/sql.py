"""Measures SQL. `bench/sql` runs it."""

import argparse
import http.client
import importlib
import json
import os
import random
import statistics
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import Broker

# They have no types.
duckdb: Any = importlib.import_module("duckdb")
footprint: Any = importlib.import_module("footprint")
kafka: Any = importlib.import_module("confluent_kafka")
results: Any = importlib.import_module("results")
sql_server: Any = importlib.import_module("sql_server")

COLUMNS = {
    "person": "id BIGINT, name STRING, email STRING, city STRING, state STRING, ts BIGINT, extra STRING",
    "auction": "id BIGINT, item STRING, reserve BIGINT, seller BIGINT, category BIGINT, ts BIGINT, extra STRING",
    "bid": "auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, ts BIGINT, extra STRING",
}
PARTITIONS = 4
SPAN_MS = 400_000
POLL_S = 0.02
TIMEOUT_S = 600
STATES = ("AZ", "CA", "ID", "OR", "WA", "WY")


@dataclass
class Query:
    """One of Nexmark's, or the nearest that ksqlDB's language has. Flink runs the same one."""

    label: str
    inputs: list[str]
    ours: str
    flinks: str = ""
    # For DuckDB: the records that Highwater must write.
    expected: str = ""

    @property
    def repartitions(self) -> bool:
        return "JOIN" in self.ours or "GROUP BY" in self.ours


@dataclass
class Sample:
    """A query's progress just after a commit."""

    read: int
    output_ends: list[int]
    seconds: float
    cpu_seconds: float


def partitions_of(topics: list[str]) -> list[Any]:
    return [kafka.TopicPartition(topic, index) for topic in topics for index in range(PARTITIONS)]


def windowed(label: str, key: str, aggregate: str, ours: str, flinks: str, closed: str) -> Query:
    """`closed` has the bids of all closed windows, each with the bytes of its window."""
    key_bytes = f"printf('%016x', {key})" if key else "'00000001'"
    return Query(label, ["bid"],
                 f"SELECT {key or 1} AS k, {aggregate} AS n FROM bid WINDOW {ours} GROUP BY {key or 1} EMIT FINAL",
                 f"SELECT {key or 1} AS k, window_start, {aggregate} AS n FROM TABLE({flinks}) "
                 f"GROUP BY {key and key + ','} window_start, window_end",
                 f"SELECT {aggregate} AS n, {key_bytes} || bounds AS record_key FROM ({closed}) GROUP BY record_key")


def closed_hops(advance_ms: int) -> str:
    return f"""SELECT *, (ts // {advance_ms} - back) * {advance_ms} AS began, printf('%016x', began) AS bounds
               FROM bid, range({10_000 // advance_ms}) hops(back) WHERE began + 10000 <= (SELECT max(ts) FROM bid)"""


CLOSED_SESSIONS = """
    WITH gaps AS (SELECT bidder, ts, ts - lag(ts) OVER (PARTITION BY bidder ORDER BY ts) AS gap FROM bid),
         numbered AS (SELECT *, count(*) FILTER (gap > 10000) OVER (PARTITION BY bidder ORDER BY ts) AS nth FROM gaps)
    SELECT bidder, printf('%016x%016x', max(ts) OVER own, min(ts) OVER own) AS bounds FROM numbered
    WINDOW own AS (PARTITION BY bidder, nth) QUALIFY max(ts) OVER own + 10000 < (SELECT max(ts) FROM bid)"""
SELLER_RECORDS = ("SELECT p.name, p.city, a.id AS auction, printf('%016x', p.id) AS record_key "
                  "FROM auction a JOIN person p ON a.seller = p.id")
SELLERS = "SELECT p.id AS person, p.name, p.city, a.id AS auction FROM auction a JOIN person p"
LOCAL = "WHERE a.category = 10 AND p.state IN ('OR', 'ID', 'CA')"
QUERIES = {
    "q0": Query("pass through", ["bid"], "SELECT auction, bidder, price, ts, extra FROM bid"),
    "q1": Query("currency", ["bid"], "SELECT auction, bidder, 0.908 * price AS euros, ts, extra FROM bid"),
    "q2": Query("selection", ["bid"], "SELECT auction, price FROM bid WHERE auction % 123 = 0"),
    "q3": Query("local sellers", ["auction", "person"],
                f"{SELLERS.replace('JOIN person', 'JOIN people')} ON a.seller = p.id {LOCAL}",
                f"{SELLERS} ON a.seller = p.id {LOCAL}", f"{SELLER_RECORDS} {LOCAL}"),
    "q5": windowed("hopping count", "auction", "COUNT(*)", "HOPPING (SIZE 10 SECONDS, ADVANCE BY 2 SECONDS)",
                   "HOP(TABLE bid, DESCRIPTOR(t), INTERVAL '2' SECOND, INTERVAL '10' SECOND)", closed_hops(2_000)),
    "q7": windowed("highest bid", "", "MAX(price)", "TUMBLING (SIZE 10 SECONDS)",
                   "TUMBLE(TABLE bid, DESCRIPTOR(t), INTERVAL '10' SECOND)", closed_hops(10_000)),
    "q8": Query("new sellers", ["auction", "person"],
                f"{SELLERS} WITHIN 10 SECONDS GRACE PERIOD 10 SECONDS ON a.seller = p.id",
                f"{SELLERS} ON a.seller = p.id AND a.t BETWEEN p.t - INTERVAL '10' SECOND "
                "AND p.t + INTERVAL '10' SECOND", f"{SELLER_RECORDS} WHERE abs(a.ts - p.ts) <= 10000"),
    "q11": windowed("sessions", "bidder", "COUNT(*)", "SESSION (10 SECONDS)",
                    "SESSION(TABLE bid PARTITION BY bidder, DESCRIPTOR(t), INTERVAL '10' SECOND)", CLOSED_SESSIONS),
}


def left_join(grace: str) -> Query:
    """Without a grace period, it keeps its rows for a day."""
    join = "FROM auction a LEFT JOIN person p"
    columns = "p.name, p.city, a.id AS auction"
    return Query("left join", ["auction", "person"],
                 f"SELECT a.seller, {columns} {join} WITHIN 10 SECONDS {grace} ON a.seller = p.id",
                 expected=f"SELECT {columns}, printf('%016x', a.seller) AS record_key {join} "
                          "ON a.seller = p.id AND abs(a.ts - p.ts) <= 10000")


def events(topic: str, counts: dict[str, int], began_ms: int) -> str:
    """A query for DuckDB. As in Nexmark, an event refers to recent people and auctions."""
    count = counts[topic]

    def drawn(purpose: str, end: int) -> str:
        return f"(hash(hash(n, '{purpose}')) % {end})::BIGINT"

    def recent(other: str) -> str:
        return f"greatest(0, n * {counts[other]} // {count} - {drawn(other, 1000)})"

    columns = {
        "person": f"n, 'name ' || n, n || '@example.com', 'city ' || n % 10, {list(STATES)}[1 + n % {len(STATES)}]",
        "auction": f"n, 'item ' || n, {drawn('reserve', 10_000)}, {recent('person')}, 10 + n % 5",
        "bid": f"{recent('auction')} // 10, {recent('person')} // 10, {drawn('price', 1_000_000)}, 'web'",
    }
    return f"SELECT {columns[topic]}, {began_ms} + n * {SPAN_MS} // {count}, sha1(n::TEXT) FROM range({count}) t(n)"


def load(bootstrap: str, topic: str, path: Path) -> None:
    """Writes each line. A person's id is its key, which is placed as by Java. Others go to the partitions in turn."""
    failures: list[object] = []
    producer = kafka.Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 20,
                               "queue.buffering.max.messages": 0, "partitioner": "murmur2",
                               "delivery.report.only.error": True,
                               "on_delivery": lambda error, _: failures.append(error)})
    with path.open("rb") as lines:
        for number, line in enumerate(lines):
            if topic == "person":
                producer.produce(topic, line[:-1], number.to_bytes(8))
            else:
                producer.produce(topic, line[:-1], None, number % PARTITIONS)
    assert producer.flush(60) == 0 and not failures, failures


class Nexmark:
    def __init__(self, broker: Any, bids: int, topics: set[str]) -> None:
        self.broker, self.counts = broker, {"bid": bids, "auction": bids * 6 // 10, "person": bids * 2 // 10}
        self.began_ms = int(time.time() * 1000) - SPAN_MS
        self.judge = duckdb.connect(config={"threads": 1})
        self.judge.execute("SET enable_progress_bar = false")
        # By the name of a run: the size of its server's state folder at the end.
        self.state_mib: dict[str, float] = {}

        path = broker.dir / "input.json"
        for topic in topics:
            # No auction has the time of its seller, so the result of their join depends on no tie.
            rows = events(topic, self.counts, self.began_ms - (topic == "person"))
            self.judge.execute(f"CREATE TABLE {topic} ({COLUMNS[topic]}); INSERT INTO {topic} {rows}")
            self.judge.execute(f"COPY {topic} TO '{path}'")
            load(broker.bootstrap, topic, path)
            path.unlink()

    def measure(self, group: str, pid: int, inputs: list[str], output: str | None = None) -> Any:
        """Between two commits. The first third of the input warms the JVM up. The last commit is left out, since the
        wait for it is idle. Records may wait behind a repartition, so there the time of the `output` counts."""
        consumer = kafka.Consumer({"bootstrap.servers": self.broker.bootstrap, "group.id": group,
                                   "isolation.level": "read_uncommitted", "enable.auto.commit": False,
                                   "fetch.wait.max.ms": 20, "fetch.queue.backoff.ms": 20})
        total = sum(self.counts[topic] for topic in inputs)
        outputs = partitions_of([output] if output else [])
        samples: dict[int, Sample] = {}

        deadline = time.monotonic() + TIMEOUT_S
        while (read := sum(max(it.offset, 0) for it in consumer.committed(partitions_of(inputs), timeout=30))) < total:
            assert time.monotonic() < deadline, f"{group} has read {read:,} of {total:,} records"
            if read >= total // 3 and read not in samples:
                ends = [consumer.get_watermark_offsets(partition)[1] for partition in outputs]
                samples[read] = Sample(read, ends, time.monotonic(), footprint.cpu_seconds(pid))
            time.sleep(POLL_S)

        assert len(samples) > 1, "the input is too short for two commits"
        first, *_, last = samples.values()
        records: float = last.read - first.read
        if output:
            passed_ms = self.time_reached(consumer, output, last) - self.time_reached(consumer, output, first)
            records = total * passed_ms / SPAN_MS
        consumer.close()
        return footprint.Result(records / (last.seconds - first.seconds),
                                (last.cpu_seconds - first.cpu_seconds) * 1e6 / records, footprint.peak_mib(pid))

    def time_reached(self, consumer: Any, topic: str, sample: Sample) -> float:
        """The mean timestamp of the partitions' last records."""
        timestamps = []
        for index, end in enumerate(sample.output_ends):
            # The very last offset may be a commit marker.
            if end >= 2:
                consumer.assign([kafka.TopicPartition(topic, index, end - 2)])
                timestamps.append(consumer.poll(30).timestamp()[1])
        return statistics.fmean(timestamps or [self.began_ms])

    def run_ours(self, name: str, query: Query, other_build: Path | None = None) -> Any:
        """A wrong output ends the benchmark, unless it is that of another build."""
        server = sql_server.SqlServer(self.broker, {"ksql.service.id": name})
        if other_build:
            server.program = other_build.resolve() / "highwater-sql"
        with server:
            time_of = ", TIMESTAMP='ts'"
            for topic, columns in COLUMNS.items():
                keyed = columns.replace("id BIGINT", "id BIGINT KEY") if topic == "person" else columns
                server.run(sql_server.declare(topic, keyed, PARTITIONS, more=time_of))
            server.run(f"CREATE TABLE people ({COLUMNS['person'].replace('id BIGINT', 'id BIGINT PRIMARY KEY')}) "
                       f"WITH (KAFKA_TOPIC='person', VALUE_FORMAT='JSON'{time_of});")
            (created,) = server.run(f"CREATE {'TABLE' if 'WINDOW' in query.ours else 'STREAM'} result "
                                    f"WITH (KAFKA_TOPIC='{name}') AS {query.ours};")
            group = f"_highwater-sql-{name}query_{created['commandStatus']['queryId']}"
            result = self.measure(group, server.process.pid, query.inputs, name if query.repartitions else None)

            expectations = {name: results.Expectation(query.expected or query.ours)}
            with results.Results(self.judge, self.broker.bootstrap, server.dir, expectations) as output:
                # By default the last windows close after 5 s of idleness, and 10 s more without a record.
                verdict = output.wait(patience_seconds=25)[name]
            blocks = sum(file.stat().st_blocks for file in (server.dir / "sql-state").rglob("*"))
            self.state_mib[name] = blocks * 512 / 2**20
        if verdict.difference:
            print(f"{name}: wrong output; of {verdict.rows:,} rows {verdict.difference}", file=sys.stderr)
            if not other_build:
                sys.exit(1)
        return result

    def run_flink(self, name: str, query: Query) -> Any:
        common = f"'connector'='kafka', 'format'='json', 'properties.bootstrap.servers'='{self.broker.bootstrap}'"
        sources = [f"CREATE TABLE {topic} ({COLUMNS[topic]}, t AS TO_TIMESTAMP_LTZ(ts, 3), WATERMARK FOR t AS t) WITH "
                   f"({common}, 'topic'='{topic}', 'properties.group.id'='{name}', "
                   "'scan.startup.mode'='earliest-offset')"
                   for topic in query.inputs]
        sink = (f"CREATE TABLE sink WITH ({common}, 'topic'='{name}', 'sink.delivery-guarantee'='exactly-once', "
                f"'sink.transactional-id-prefix'='{name}', 'properties.transaction.timeout.ms'='600000') "
                f"AS {query.flinks or query.ours}")
        command = ["java", "-Xms256m", "-Xmx2g", "-cp", os.environ["SQL_CLASSPATH"], "FlinkSql",
                   str(self.broker.dir / name), *sources, sink]
        with subprocess.Popen(command) as process:
            try:
                return self.measure(name, process.pid, query.inputs)
            finally:
                process.kill()

    def compare(self, names: list[str], rounds: int, other_build: Path | None) -> None:
        print(f"| Query | Highwater | {other_build or 'Flink'} | Ratio |\n|---|---|---|---|")
        for name in names:
            query = QUERIES[name]
            pairs = []
            for number in range(rounds):
                ours = self.run_ours(f"{name}-{number}-", query)
                if other_build:
                    pairs.append((ours, self.run_ours(f"other-{name}-{number}-", query, other_build)))
                else:
                    pairs.append((ours, self.run_flink(f"flink-{name}-{number}", query)))
            footprint.print_comparison(f"{name}, {query.label}", "record", *zip(*pairs, strict=True))

    def compare_grace(self, rounds: int) -> None:
        queries = {"day": left_join(""), "short": left_join("GRACE PERIOD 5 SECONDS")}
        runs: dict[str, list[Any]] = {label: [] for label in queries}
        for number in range(rounds):
            for label, query in queries.items():
                runs[label].append(self.run_ours(f"{label}-{number}-", query))

        print("| Query | By default | With 5 s of grace | Ratio |\n|---|---|---|---|")
        footprint.print_comparison("Left join", "record", runs["day"], runs["short"])
        day, short = (statistics.median(self.state_mib[f"{label}-{number}-"] for number in range(rounds))
                      for label in queries)
        print(f"| Left join, state on disk, MiB | {day:.0f} | {short:.0f} | {day / short:.1f} |")


def alone(broker: Any) -> None:
    keys, lookups = 100_000, 10_000
    with sql_server.SqlServer(broker, {"ksql.service.id": "lookups"}) as server:
        server.run(sql_server.declare("views", "page STRING KEY, n INT", 4) +
                   "CREATE TABLE totals AS SELECT page, SUM(n) AS n FROM views GROUP BY page;")
        for part in range(0, keys, 1000):
            body = '{"target":"views"}' + "".join(f'\n{{"page":"p{key}","n":1}}' for key in range(part, part + 1000))
            server.http.post(server.url + "/inserts-stream", data=body, timeout=60).raise_for_status()
        server.wait_for_rows("SELECT COUNT(*) FROM totals;", [[keys]])
        connection, seconds = http.client.HTTPConnection("127.0.0.1", server.port), []
        for key in random.Random(0).sample(range(keys), lookups):
            began = time.perf_counter()
            connection.request("POST", "/query-stream",
                               json.dumps({"sql": f"SELECT n FROM totals WHERE page = 'p{key}';"}).encode())
            result = connection.getresponse().read()
            assert result.endswith(b"[1]\n"), result
            seconds.append(time.perf_counter() - began)
        p50, p99 = (sorted(seconds)[lookups * percent // 100] * 1000 for percent in (50, 99))
        print(f"Lookups over HTTP in a table of {keys:,} rows: p50 {p50:.2f} ms, p99 {p99:.2f} ms", flush=True)
    with sql_server.SqlServer(broker, {"ksql.service.id": "idle"}) as server:
        server.run(sql_server.declare("few", "page STRING KEY, n INT") + "INSERT INTO few VALUES ('a', 1);")
        for number in range(50):
            server.run(f"CREATE STREAM s{number} AS SELECT * FROM few WHERE n < {number + 2};"
                       f"CREATE TABLE t{number} AS SELECT page, COUNT(*) AS n FROM few GROUP BY page;")
        for number in range(50):
            server.wait_for_rows(f"SELECT * FROM s{number} s JOIN t{number} t ON s.n = t.n;", [["a", 1, "a", 1]])
        before = footprint.cpu_seconds(server.process.pid)
        time.sleep(10)
        sockets = sum(it.is_socket() for it in Path(f"/proc/{server.process.pid}/fd").iterdir())
        print(f"100 idle queries, half of them with state: {footprint.peak_mib(server.process.pid):.0f} MiB, "
              f"{sockets} sockets, "
              f"{(footprint.cpu_seconds(server.process.pid) - before) * 10:.1f} % of a core")


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/sql", description=__doc__)
    parser.add_argument("queries", nargs="*", metavar="QUERY", help=f"some of {', '.join(QUERIES)}")
    parser.add_argument("--bids", type=int, default=1_500_000, help="auctions and people are 60 and 20 %% of them")
    parser.add_argument("--rounds", type=int, default=3, help="the runs of each system")
    parser.add_argument("--alone", action="store_true", help="measure lookups and idle queries instead")
    parser.add_argument("--state", action="store_true", help="measure what a day's rows cost an outer join instead")
    parser.add_argument("--against", type=Path, metavar="FOLDER", help="another build's programs, instead of Flink")
    options = parser.parse_args()
    with Broker(f"num.partitions={PARTITIONS}") as broker:
        if options.alone:
            alone(broker)
        elif options.state:
            Nexmark(broker, options.bids, {"auction", "person"}).compare_grace(options.rounds)
        else:
            names = options.queries or list(QUERIES)
            topics = {topic for name in names for topic in QUERIES[name].inputs}
            Nexmark(broker, options.bids, topics).compare(names, options.rounds, options.against)


if __name__ == "__main__":
    main()
