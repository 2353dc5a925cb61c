"""The servers of Connect's suites: workers, databases and an object store. connect.sh installs them."""

import getpass
import os
import shutil
import signal
import subprocess
import uuid
from pathlib import Path
from urllib.parse import quote

import confluent_kafka
import psycopg
import pymysql
import requests
from harness import Server, wait_for

# With the default boundary, a fast worker passes a whole table or transaction between two looks at its offset.
SMALL_COMMITS = {"transaction.boundary": "interval", "transaction.boundary.interval.ms": 1}


class Worker(Server):
    """A distributed worker of ours. `settings` are more keys, or replace the usual ones; None removes one."""

    def __init__(self, bootstrap, settings=None, group="connect"):
        super().__init__()
        self.url = f"http://127.0.0.1:{self.port}"
        self.id = f"127.0.0.1:{self.port}"
        self.program = os.environ["HIGHWATER"] + "-connect"
        usual = {"bootstrap.servers": bootstrap, "group.id": group, "listeners": self.url}
        usual |= {f"{side}.converter": "org.apache.kafka.connect.json.JsonConverter" for side in ("key", "value")}
        for store in ("config", "offset", "status"):
            usual |= {f"{store}.storage.topic": f"{group}-{store}", f"{store}.storage.replication.factor": -1}
        lines = [f"{key}={value}\n" for key, value in (usual | (settings or {})).items() if value is not None]
        (self.dir / "worker.properties").write_text("".join(lines))

    def command(self):
        return [self.program, "run", "worker.properties"]

    def is_ready(self):
        try:
            return self.request("GET", "/health").ok
        except requests.ConnectionError:
            return False

    def request(self, method, path, body=None):
        return requests.request(method, self.url + path, json=body, timeout=120)

    def call(self, method, path, body=None):
        """The body of a response that must be a success."""
        response = self.request(method, path, body)
        assert response.ok, f"{method} {path}: {response.status_code} {response.text}"
        return response.json() if response.content else None

    def put(self, name, config):
        return self.call("PUT", f"/connectors/{quote(name, safe='')}/config", config)

    def status(self, name):
        return self.request("GET", f"/connectors/{quote(name, safe='')}/status").json()

    def wait_for_tasks(self, name, state="RUNNING", count=1):
        """Returns the status once the connector has `count` tasks, all in `state`."""
        def reached():
            status = self.status(name)
            return [task["state"] for task in status.get("tasks", [])] == [state] * count and status
        return wait_for(lambda: f"{count} {state} tasks in {self.status(name)}", reached)


class JavaWorker(Worker):
    """A distributed worker of Java's Connect, with Debezium."""

    def __init__(self, bootstrap, settings=None, group="connect", flags=("-Xms256M", "-Xmx2G", "-XX:+UseG1GC")):
        usual = {"plugin.path": Path(os.environ["DEBEZIUM"]).parent, "plugin.discovery": "service_load"}
        super().__init__(bootstrap, usual | (settings or {}), group)
        self.flags = flags

    def command(self):
        return ["java", *self.flags, "-cp", os.environ["CONNECT_CLASSPATH"],
                "-Dlog4j2.level=WARN",
                "org.apache.kafka.connect.cli.ConnectDistributed", "worker.properties"]


class Postgres(Server):
    """PostgreSQL with logical decoding. The superuser `postgres` has the password `secret`."""

    user = "postgres" if os.geteuid() == 0 else None

    def __init__(self, *settings, programs: Path | None = None):
        super().__init__()
        self.bin = programs or Path(os.environ["POSTGRES_BIN"])
        self.settings = ["wal_level=logical", "listen_addresses=127.0.0.1", "unix_socket_directories=", *settings]
        self.uri = f"postgresql://postgres:secret@127.0.0.1:{self.port}/postgres"
        self.jdbc = f"jdbc:postgresql://127.0.0.1:{self.port}/postgres"
        (self.dir / "password").write_text("secret")
        shutil.chown(self.dir, self.user or getpass.getuser())
        self.create_data()

    def create_data(self) -> None:
        subprocess.run([self.bin / "initdb", "-D", "data", "-U", "postgres", "-A", "scram-sha-256", "-E", "UTF8",
                        "--no-sync", "--pwfile", "password"], cwd=self.dir, user=self.user, check=True,
                       stdout=subprocess.DEVNULL)

    def command(self):
        flags = [flag for setting in self.settings for flag in ("-c", setting)]
        return [self.bin / "postgres", "-D", "data", "-p", str(self.port), *flags]

    def is_ready(self):
        try:
            return self.sql("SELECT 1")
        except psycopg.OperationalError:
            return False

    def close(self):
        # An immediate shutdown, unlike SIGKILL, frees the shared memory.
        if self.is_running():
            self.process.send_signal(signal.SIGQUIT)
            self.process.wait()
        super().close()

    def sql(self, statement, parameters=None):
        with psycopg.connect(self.uri, autocommit=True) as connection:
            cursor = connection.execute(statement, parameters)
            return cursor.fetchall() if cursor.description else None

    def capture(self, prefix):
        """The keys of a connector that captures this database."""
        return {"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "topic.prefix": prefix,
                "database.hostname": "127.0.0.1", "database.port": self.port, "database.user": "postgres",
                "database.password": "secret", "database.dbname": "postgres"}


class Standby(Postgres):
    """A hot standby that streams from `primary`."""

    def __init__(self, primary: Postgres, *settings: str) -> None:
        self.primary = primary
        super().__init__(*settings, programs=primary.bin)

    def create_data(self) -> None:
        subprocess.run([self.bin / "pg_basebackup", "--dbname", self.primary.uri, "--pgdata", "data", "--no-sync",
                        "--write-recovery-conf", "--checkpoint=fast"], cwd=self.dir, user=self.user, check=True)


class PgBouncer(Server):
    """PgBouncer in transaction mode. Successive transactions of a client get different server connections."""

    user = Postgres.user

    def __init__(self, postgres: Postgres, pool_size: int = 5) -> None:
        super().__init__()
        self.jdbc = f"jdbc:postgresql://127.0.0.1:{self.port}/postgres"
        settings = {"listen_addr": "127.0.0.1", "listen_port": self.port, "unix_socket_dir": "", "auth_type": "md5",
                    "auth_file": "users", "pool_mode": "transaction", "default_pool_size": pool_size,
                    "server_round_robin": 1}
        lines = ["[databases]", f"* = host=127.0.0.1 port={postgres.port}", "[pgbouncer]",
                 *(f"{key} = {value}" for key, value in settings.items())]
        (self.dir / "pgbouncer.ini").write_text("\n".join(lines) + "\n")
        (self.dir / "users").write_text('"postgres" "secret"\n')
        shutil.chown(self.dir, self.user or getpass.getuser())

    def command(self) -> list[str]:
        return ["pgbouncer", "pgbouncer.ini"]

    def connect(self, database: str) -> psycopg.Connection:
        return psycopg.connect(f"postgresql://postgres:secret@127.0.0.1:{self.port}/{database}", autocommit=True,
                               prepare_threshold=None)


class MariaDb(Server):
    """MariaDB with the database `shop`. The user `connect` has the password `secret`."""

    def __init__(self):
        super().__init__()
        self.jdbc = f"jdbc:mysql://127.0.0.1:{self.port}/shop"
        self.flags = ["--no-defaults", f"--datadir={self.dir}/data", f"--user={getpass.getuser()}"]
        (self.dir / "init.sql").write_text("CREATE DATABASE IF NOT EXISTS shop CHARACTER SET utf8mb4;\n"
                                           "GRANT ALL ON *.* TO connect@'127.0.0.1' IDENTIFIED BY 'secret' "
                                           "WITH GRANT OPTION;\n")
        subprocess.run(["mariadb-install-db", *self.flags, "--skip-test-db", "--skip-name-resolve"], check=True,
                       stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def command(self):
        return ["mariadbd", *self.flags, "--bind-address=127.0.0.1", f"--port={self.port}", "--skip-name-resolve",
                f"--socket={self.dir}/socket", f"--init-file={self.dir}/init.sql"]

    def is_ready(self):
        try:
            return self.sql("SELECT 1")
        except pymysql.OperationalError:
            return False

    def sql(self, statement, parameters=None):
        with pymysql.connect(host="127.0.0.1", port=self.port, user="connect", password="secret", database="shop",
                             autocommit=True, ssl_disabled=True) as connection, connection.cursor() as cursor:
            cursor.execute(statement, parameters)
            return list(cursor.fetchall())


class Minio(Server):
    """MinIO. `keys` are the connector's keys for it, and `s3()` is a client."""

    def __init__(self):
        super().__init__()
        self.url = f"http://127.0.0.1:{self.port}"
        self.keys = {"store.url": self.url, "aws.access.key.id": "testkey", "aws.secret.access.key": "testsecret"}
        self.environment = {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_ROOT_USER": "testkey",
                            "MINIO_ROOT_PASSWORD": "testsecret"}

    def command(self):
        return [os.environ["MINIO"], "server", "data", "--address", f"127.0.0.1:{self.port}", "--certs-dir", "certs"]

    def is_ready(self):
        return super().is_ready() and requests.get(f"{self.url}/minio/health/cluster", timeout=10).ok

    def s3(self):
        import boto3  # It is slow to import, and few suites need it.
        return boto3.client("s3", endpoint_url=self.url, region_name="us-east-1", aws_access_key_id="testkey",
                            aws_secret_access_key="testsecret")


def produce(bootstrap, topic, records):
    """Writes (key, value) pairs."""
    failures = []
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True,
                                         "queue.buffering.max.messages": 0})
    for key, value in records:
        producer.produce(topic, key=key, value=value, on_delivery=lambda error, _: error and failures.append(error))
    assert producer.flush(60) == 0 and not failures, failures


def consume(bootstrap, topic, credentials=None):
    """All committed messages that the topic has now; none if it does not exist."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": str(uuid.uuid4()),
                                         "enable.auto.commit": False, "enable.partition.eof": True,
                                         "isolation.level": "read_committed", "fetch.wait.max.ms": 20,
                                         **(credentials or {})})
    try:
        found = consumer.list_topics(timeout=30).topics.get(topic)
        unfinished, messages = set(found.partitions if found else ()), []
        consumer.assign([confluent_kafka.TopicPartition(topic, index, confluent_kafka.OFFSET_BEGINNING)
                         for index in unfinished])
        while unfinished:
            message = consumer.poll(60)
            assert message is not None, f"{topic} cannot be read"
            if message.error():
                assert message.error().name() == "_PARTITION_EOF", message.error()
                unfinished.discard(message.partition())
            else:
                messages.append(message)
        return messages
    finally:
        consumer.close()


def wait_for_messages(bootstrap, topic, count, seconds=60):
    """The committed messages of the topic, once there are at least `count`."""
    return wait_for(f"{count} records in {topic}",
                    lambda: len(found := consume(bootstrap, topic)) >= count and found, seconds)
