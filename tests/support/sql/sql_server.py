"""A SQL server for the suites and the benchmark."""

import json
import os
import subprocess

import psycopg
import requests
from harness import Server, free_ports, wait_for


class SqlServer(Server):
    """`settings` are more keys, or replace the usual ones. With `script` it is headless."""

    def __init__(self, broker, settings=None, script=None, scheme="http"):
        super().__init__()
        self.url, (self.postgres_port,) = f"{scheme}://127.0.0.1:{self.port}", free_ports(1)
        self.program = os.environ["HIGHWATER"] + "-sql"
        self.http = requests.Session()
        # Otherwise a variable of the environment replaces `verify`.
        self.http.trust_env = False
        keys = {"bootstrap.servers": broker.bootstrap, "ksql.schema.registry.url": broker.registry,
                "listeners": self.url, "postgres.listener": f"127.0.0.1:{self.postgres_port}"}
        if script:
            (self.dir / "queries.sql").write_text(script)
            keys["ksql.queries.file"] = "queries.sql"
        (self.dir / "sql.properties").write_text("".join(f"{k}={v}\n" for k, v in (keys | (settings or {})).items()))

    def command(self):
        return [self.program, "serve", "sql.properties"]

    def is_ready(self):
        try:
            return self.get("/ready").ok
        except requests.ConnectionError:
            return False

    def get(self, path, **options):
        return self.http.get(self.url + path, timeout=60, **options)

    def post(self, path, text, **options):
        return self.http.post(self.url + path, json={"ksql": text}, timeout=60, **options)

    def run(self, script):
        """The entities of statements that must succeed."""
        response = self.post("/ksql", script)
        assert response.ok, f"{script}: {response.text}"
        return response.json()

    def try_rows(self, query):
        """The rows, or the message of the error."""
        response = self.post("/query-stream", query)
        lines = [json.loads(line) for line in response.content.splitlines()]
        return lines[-1]["message"] if "message" in lines[-1] else lines[1:]

    def rows(self, query):
        rows = self.try_rows(query)
        assert isinstance(rows, list), f"{query}: {rows}"
        return rows

    def wait_for_rows(self, query, expected, seconds=60):
        wait_for(lambda: f"{str(expected)[:300]} but {str(self.try_rows(query))[:300]} from {query}",
                 lambda: self.try_rows(query) == expected, seconds)

    def connect(self, **options):
        return psycopg.connect(**{"host": "127.0.0.1", "port": self.postgres_port, "user": "anyone"} | options)

    def psql(self, command):
        return subprocess.run(["psql", "-XAt", "-h", "127.0.0.1", "-p", str(self.postgres_port), "-c", command],
                              check=True, stdout=subprocess.PIPE, text=True, timeout=60).stdout


def shell(*arguments, **options):
    return subprocess.run([os.environ["HIGHWATER"], "sql", *map(str, arguments)], capture_output=True, text=True,
                          timeout=60, check=False, **options)


def declare(name, columns, partitions=1, kind="STREAM", more=""):
    """The statement for a source of JSON, with a topic of the same name."""
    return (f"CREATE {kind} {name} ({columns}) WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON', "
            f"PARTITIONS={partitions}{more});")
