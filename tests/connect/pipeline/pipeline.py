"""PostgreSQL -> topics -> PostgreSQL, MariaDB and Parquet files, while processes are killed.

The seed fixes the load and the order of the kills, but not their timing."""

import json
import subprocess
import tempfile
import time
from collections import Counter
from pathlib import Path

import duckdb
from deployment import PATIENCE, Deployment, main
from harness import wait_for
from servers import MariaDb, Minio, Postgres, consume

TABLES = {"pgbench_accounts": "aid, bid, abalance", "pgbench_tellers": "tid, bid, tbalance",
          "pgbench_branches": "bid, bbalance", "pgbench_history": "hid, tid, bid, aid, delta, mtime", "the_end": "id"}
TOPICS = {table: f"bank.public.{table}" for table in TABLES}


class Pipeline(Deployment):
    def __init__(self, stack, seed):
        super().__init__(stack, seed, Postgres())
        self.mariadb = stack.enter_context(MariaDb())
        self.minio = stack.enter_context(Minio())

    def pgbench(self, *flags):
        return [self.source.bin / "pgbench", *flags, self.source.uri]

    def create_tables(self):
        subprocess.run(self.pgbench("--initialize", "--quiet"), check=True, stderr=subprocess.DEVNULL)
        self.source.sql("ALTER TABLE pgbench_history ADD hid bigserial PRIMARY KEY;"
                        "CREATE SEQUENCE new_keys START 1000000; CREATE TABLE the_end (id int PRIMARY KEY)")

    def write_until(self, is_done):
        """pgbench ends when its server is killed, so it is run again and again."""
        seed = self.seed
        while not is_done.wait(0.1):
            seed += 1000
            subprocess.run(self.pgbench("-n", "-c2", "-T2", "-R200", f"--random-seed={seed}", "-btpcb-like@9",
                                        "-fchurn.sql@1"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def start_sinks(self):
        topics = {"topics": ",".join(TOPICS.values()), "tasks.max": 2}
        self.start_sql_sink("postgres", self.postgres, "postgres", topics)
        self.start_sql_sink("mariadb", self.mariadb, "connect", topics)
        self.minio.s3().create_bucket(Bucket="lake")
        self.workers[0].put("lake", topics | self.minio.keys | {
            "connector.class": "io.confluent.connect.s3.S3SinkConnector", "s3.bucket.name": "lake",
            "s3.region": "us-east-1", "format.class": "ParquetFormat", "kafka.columns": "topic,partition,offset",
            "behavior.on.null.values": "write", "flush.size": 5000, "rotate.schedule.interval.ms": 3000})

    def check_databases(self):
        for target in (self.postgres, self.mariadb):
            for table, columns in TABLES.items():
                self.check_table(target, f"SELECT {columns} FROM {table}")

    def check_topics(self):
        """Returns the coordinates of all records."""
        coordinates, operations = [], Counter()
        for topic in TOPICS.values():
            messages = consume(self.bootstrap, topic)
            coordinates += [(topic, message.partition(), message.offset()) for message in messages]
            events = [(it.key(), json.loads(it.value())["payload"]) for it in messages if it.value()]
            operations.update(event["op"] for _, event in events)
            identities = Counter((key, event["op"], event["op"] != "r" and event["source"]["lsn"])
                                 for key, event in events)
            assert max(identities.values()) == 1, f"{topic} repeats {identities.most_common(3)}"
            if topic == TOPICS["pgbench_accounts"]:
                times = [event["ts_ms"] for _, event in events if event["op"] == "r"]
                assert all(min(times) < at < max(times) for at in self.snapshot_kills), "a kill missed the snapshot"
        assert set(operations) == set("rcud"), operations
        print(f"pipeline: no change is repeated among {dict(operations)}")
        return coordinates

    def check_lake(self, coordinates):
        s3, downloaded = self.minio.s3(), {}

        def stored():
            for page in s3.get_paginator("list_objects_v2").paginate(Bucket="lake"):
                for it in page.get("Contents", []):
                    if it["Key"].endswith(".parquet"):
                        assert downloaded.get(it["Key"], it["ETag"]) == it["ETag"], f"{it['Key']} was overwritten"
                        if it["Key"] not in downloaded:
                            s3.download_file("lake", it["Key"], f"{folder}/{len(downloaded)}.parquet")
                            downloaded[it["Key"]] = it["ETag"]
            return [row for file in Path(folder).iterdir() for row in duckdb.execute(
                "SELECT _kafka_topic, _kafka_partition, _kafka_offset FROM read_parquet(?)", [str(file)]).fetchall()]

        with tempfile.TemporaryDirectory() as folder:
            rows = wait_for("all records in the lake",
                            lambda: found if len(found := stored()) >= len(coordinates) else time.sleep(1), PATIENCE)
        assert sorted(rows) == sorted(coordinates), f"the lake repeats or lacks offsets: {Counter(rows).most_common(3)}"
        print(f"pipeline: {len(downloaded)} Parquet files have each of {len(rows)} offsets once")

    def run(self, seconds):
        self.create_tables()
        self.start_sinks()
        with self.load():
            self.start_capture()
            self.kill_during_snapshot(TOPICS["pgbench_accounts"])
            self.kill_while_streaming(seconds)
        self.source.sql("INSERT INTO the_end VALUES (1)")
        self.check_databases()
        print("pipeline: PostgreSQL and MariaDB equal the source", flush=True)
        self.check_lake(self.check_topics())


if __name__ == "__main__":
    main(Pipeline)
