"""MySQL, MariaDB with a binlog, OpenSearch, Elasticsearch and MongoDB, in the manner of servers.py."""

import getpass
import os
import shutil
import subprocess
import zlib
from pathlib import Path

import pymongo
import pymysql
import requests
from harness import Server, free_ports
from servers import MariaDb

JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:-AlwaysPreTouch -Xms512m -Xmx512m"


class Binlog:
    """What both servers with a binlog share. The user `connect` has the password `secret`, and all privileges."""

    def connect(self, **options):
        usual = {"user": "connect", "password": "secret", "database": "shop", "autocommit": True, "ssl_disabled": True}
        return pymysql.connect(host="127.0.0.1", port=self.port, **usual | options)

    def sql(self, statement, parameters=None):
        with self.connect() as connection, connection.cursor() as cursor:
            cursor.execute(statement, parameters)
            return list(cursor.fetchall())

    def capture(self, prefix):
        """The keys of a connector that captures the database `shop`."""
        return {"connector.class": self.connector_class, "topic.prefix": prefix, "database.include.list": "shop",
                "database.hostname": "127.0.0.1", "database.port": self.port, "database.user": "connect",
                "database.password": "secret", "database.server.id": 100_000 + zlib.crc32(prefix.encode()) // 4}


class MySql(Binlog, Server):
    connector_class = "io.debezium.connector.mysql.MySqlConnector"
    program_variable = "MYSQLD"
    is_ready = MariaDb.is_ready

    def __init__(self, *flags):
        super().__init__()
        self.jdbc = f"jdbc:mysql://127.0.0.1:{self.port}/shop"
        self.flags = flags
        self.program = [os.environ[self.program_variable], "--no-defaults", f"--datadir={self.dir}/data",
                        f"--user={getpass.getuser()}"]
        (self.dir / "init.sql").write_text("CREATE DATABASE shop;\n"
                                           "CREATE USER connect@'127.0.0.1' IDENTIFIED BY 'secret';\n"
                                           "GRANT ALL ON *.* TO connect@'127.0.0.1' WITH GRANT OPTION;\n")
        subprocess.run([*self.program, "--initialize", f"--init-file={self.dir}/init.sql"], check=True,
                       capture_output=True)

    def command(self):
        return [*self.program, "--bind-address=127.0.0.1", f"--port={self.port}", "--skip-name-resolve", "--mysqlx=OFF",
                f"--socket={self.dir}/socket", f"--server-id={self.port}", "--gtid-mode=ON",
                "--enforce-gtid-consistency=ON", *self.flags]


class MySql8(MySql):
    program_variable = "MYSQLD8"


class BinlogMariaDb(Binlog, MariaDb):
    connector_class = "io.debezium.connector.mariadb.MariaDbConnector"

    def __init__(self, *flags):
        super().__init__()
        self.flags += ["--log-bin=binlog", "--binlog-format=ROW", "--sync-binlog=1", "--log-slave-updates",
                       f"--server-id={self.port}", *flags]
        script = self.dir / "init.sql"
        script.write_text(f"SET sql_log_bin = 0;\n{script.read_text()}"
                          "GRANT USAGE ON *.* TO connect@'127.0.0.1' WITH GRANT OPTION;\n")


class SearchServer(Server):
    """One node, without security. It does not run as root, so its user gets a copy of the program."""

    user = "nobody" if os.geteuid() == 0 else None
    start_seconds = 300

    def __init__(self) -> None:
        super().__init__()
        self.url = f"http://127.0.0.1:{self.port}"

    def flags(self) -> list[str]:
        settings = ["discovery.type=single-node", "network.host=127.0.0.1", f"http.port={self.port}",
                    f"transport.port={free_ports(1)[0]}", "cluster.routing.allocation.disk.threshold_enabled=false"]
        return [f"-E{setting}" for setting in settings]

    def is_ready(self):
        return super().is_ready() and requests.get(f"{self.url}/_cluster/health?wait_for_status=yellow", timeout=60).ok

    def call(self, method, path, body=None):
        """The body of a response that must be a success."""
        response = requests.request(method, self.url + path, json=body, timeout=120)
        assert response.ok, f"{method} {path}: {response.status_code} {response.text}"
        return response.json()

    def documents(self, index):
        """The documents of an index by their ids; none if it does not exist."""
        self.call("POST", f"/{index}/_refresh?ignore_unavailable=true")
        found = {}
        query = {"size": 10_000, "sort": ["_id"]}
        while hits := self.call("POST", f"/{index}/_search?ignore_unavailable=true", query)["hits"]["hits"]:
            found |= {hit["_id"]: hit["_source"] for hit in hits}
            query["search_after"] = hits[-1]["sort"]
        return found


class OpenSearch(SearchServer):
    def __init__(self):
        super().__init__()
        installed = Path(os.environ["OPENSEARCH"]).parent.parent
        shutil.copytree(installed / "libexec/opensearch", self.dir, dirs_exist_ok=True)
        shutil.copytree(installed / "lib/jvm", self.dir / "java", ignore=shutil.ignore_patterns("jmods", "src.zip"),
                        ignore_dangling_symlinks=True)
        for folder in ("logs", "plugins", "tmp"):
            (self.dir / folder).mkdir(exist_ok=True)
        subprocess.run(["chown", "-R", self.user or getpass.getuser(), self.dir], check=True)
        self.environment = {"OPENSEARCH_JAVA_HOME": f"{self.dir}/java", "OPENSEARCH_TMPDIR": f"{self.dir}/tmp",
                            "OPENSEARCH_JAVA_OPTS": JAVA_OPTIONS}

    def command(self):
        return [self.dir / "bin/opensearch", *self.flags()]


class Elasticsearch(SearchServer):
    """It runs on the machine's Java."""

    def __init__(self) -> None:
        super().__init__()
        archive = Path(os.environ["ELASTICSEARCH_ZIP"])
        shutil.unpack_archive(archive, self.dir)
        self.program = self.dir / archive.stem / "bin/elasticsearch"
        for script in self.program.parent.iterdir():
            script.chmod(0o755)
        subprocess.run(["chown", "-R", self.user or getpass.getuser(), self.dir], check=True)

        java = shutil.which("java")
        assert java, "Elasticsearch needs Java 17 or later"
        self.environment = {"ES_JAVA_HOME": str(Path(java).resolve().parent.parent), "ES_TMPDIR": str(self.dir),
                            "ES_JAVA_OPTS": JAVA_OPTIONS, "CLI_JAVA_OPTS": "-XX:TieredStopAtLevel=1"}

    def command(self) -> list[str | Path]:
        # Telemetry is the only module of this build that could contact another host.
        return [self.program, *self.flags(), "-Expack.security.enabled=false", "-Etelemetry.tracing.enabled=false",
                "-Etelemetry.metrics.enabled=false", "-Eindices.id_field_data.enabled=true"]


class MongoDb(Server):
    def __init__(self, *flags):
        super().__init__()
        self.uri = f"mongodb://127.0.0.1:{self.port}"
        self.flags = flags

    def command(self):
        return [os.environ["MONGOD"], "--dbpath", self.dir, "--bind_ip", "127.0.0.1", "--port", str(self.port),
                "--nounixsocket", "--wiredTigerCacheSizeGB", "0.25", *self.flags]

    def client(self, **options):
        return pymongo.MongoClient(self.uri, directConnection=True, **options)
