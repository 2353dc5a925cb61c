"""A secured platform on loopback, its users, and the work of a team."""

import base64
import contextlib
import http.client
import json
import os
import shlex
import ssl
import subprocess
from collections import namedtuple

import psycopg
from harness import Server, TlsBroker, free_ports, wait_for

HIGHWATER = os.environ["HIGHWATER"]
V2 = "application/vnd.kafka.v2+json"

Reply = namedtuple("Reply", "status text")


class Program(Server):
    """`highwater` with these arguments, in which PORT stands for a free port."""

    def __init__(self, arguments):
        super().__init__()
        self.http = f"127.0.0.1:{self.port}"
        self.arguments = shlex.split(arguments.replace("PORT", str(self.port)))

    def command(self):
        return [HIGHWATER, *self.arguments]


class Platform(contextlib.ExitStack):
    """A broker with its registry, REST proxy and console, and a worker and a SQL server that have joined it."""

    def start(self):
        (self.postgres_port,) = free_ports(1)
        self.broker = TlsBroker("listener.security.protocol.map=SASL_SSL:SASL_SSL,NODES:SSL",
                                "inter.broker.listener.name=NODES")
        self.broker.configure(f"listeners=SASL_SSL://{self.broker.bootstrap},NODES://{self.broker.internal}")
        self.enter_context(self.broker)
        self.bootstrap = self.broker.bootstrap
        self.admin_file = self.broker.admin_file
        self.ca = self.broker.ca_file
        self.tls = ssl.create_default_context(cafile=self.ca)

        self.connect = self.join("connect", "run --set config.providers=file"
                                 " --set config.providers.file.param.allowed.paths=secrets")
        self.sql = self.join("sql", f"serve --set postgres.listener=127.0.0.1:{self.postgres_port}")

        self.operator = User(self, "operator", "--operation All --cluster --topic * --group * --transactional-id *")
        self.v3 = "/v3/clusters/" + ok(self.operator.http(self.broker, "GET /v3/clusters"))["data"][0]["cluster_id"]
        for service in (self.connect, self.sql):
            wait_for("service", lambda service=service: self.probe(service) == 200)

    def join(self, service, arguments):
        program = Program(f"{service} {arguments} --set listeners=https://127.0.0.1:PORT")
        (program.dir / "secrets").mkdir()
        program.environment["HIGHWATER_JOIN"] = self.administer(f"cluster invite --{service}").strip()
        return self.enter_context(program)

    def administer(self, line):
        reply = command_line(self.admin_file, line)
        assert reply.status == 0, f"{line}: {reply.text}"
        return reply.text

    def audit_log(self):
        return [json.loads(line) for line in self.administer("audit --json").splitlines()]

    def connection(self, server):
        return http.client.HTTPSConnection(server.http, context=self.tls, timeout=60)

    def probe(self, server):
        """The status of a request that needs no credentials."""
        with contextlib.closing(self.connection(server)) as connection:
            connection.request("GET", "/console/api/about" if server is self.broker else "/ready")
            return connection.getresponse().status


class User:
    """A new user, with a client of each interface."""

    def __init__(self, platform, name, acls):
        self.platform = platform
        self.name = name
        self.password = f"password-of-{name}"
        self.file = platform.broker.dir / f"{name}.properties"

        password_file = self.file.with_suffix(".password")
        password_file.write_text(self.password)
        platform.administer(f"user create {name} --password-file {password_file} --client-file {self.file}")
        platform.administer(f"acl create --principal {name} {acls}")

    def command(self, line, text=""):
        return command_line(self.file, line, text)

    def headers(self, media_type="application/json"):
        credentials = base64.b64encode(f"{self.name}:{self.password}".encode()).decode()
        return {"Authorization": f"Basic {credentials}", "Content-Type": media_type, "X-Requested-With": "test"}

    def send(self, server, line, body=None):
        """Returns the connection, without waiting for the response."""
        method, path = line.split()
        headers = self.headers(V2) if path.startswith(("/consumers", "/topics")) else self.headers()
        connection = self.platform.connection(server)
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        return connection

    def http(self, server, line, body=None):
        with contextlib.closing(self.send(server, line, body)) as connection:
            response = connection.getresponse()
            return Reply(response.status, response.read().decode())

    def sql(self, statement):
        path = "/query-stream" if statement.startswith(("SELECT", "PRINT")) else "/ksql"
        return self.http(self.platform.sql, f"POST {path}", {"sql": statement + ";"})

    def postgres_connection(self):
        return psycopg.connect(host="127.0.0.1", port=self.platform.postgres_port, user=self.name, autocommit=True,
                               password=self.password, sslmode="verify-full", sslrootcert=str(self.platform.ca))

    def postgres(self, statement):
        with self.postgres_connection() as connection:
            try:
                cursor = connection.execute(statement)
            except psycopg.Error as error:
                return Reply(1, str(error))
            return Reply(0, str(cursor.description and cursor.fetchall()))


class Team:
    """Orders go through a persistent query and a connector into a file. `private` is in all that others may not see."""

    def __init__(self, platform, name):
        self.platform = platform
        self.name = name
        self.private = f"private_to_{name}"
        self.members = 0
        self.orders = 0
        self.owner = self.member()
        self.export = f"owners/{self.owner.name}/export.txt"
        self.secret = f"secrets/owners/{self.owner.name}/keys"

        self.create_topics()
        self.create_query()
        self.create_connector()
        self.check_flow()
        assert self.owner.command(f"consume {name}-orders --group {name}-readers --count 1").status == 0

    def member(self):
        """A new user with the ACLs that the manual gives a team."""
        self.members += 1
        names = " ".join(f"--{kind} {self.name}-" for kind in ("topic", "group", "transactional-id", "connector"))
        acls = f"--operation All --prefix {names} --query {self.name.upper()}_"
        return User(self.platform, f"{self.name}{self.members}", acls)

    def create_topics(self):
        assert self.owner.command(f"topic create {self.name}-orders {self.name}-copy --partitions 1").status == 0
        schema = {"schema": json.dumps({"type": "record", "name": self.private, "fields": []})}
        registered = self.owner.http(self.platform.broker, f"POST /subjects/{self.name}-events-value/versions", schema)
        self.schema_id = ok(registered)["id"]

    def create_query(self):
        name = self.name
        ok(self.owner.sql(f"CREATE STREAM {name}_orders (item STRING, {self.private} INT)"
                          f" WITH (KAFKA_TOPIC='{name}-orders', VALUE_FORMAT='JSON')"))
        ok(self.owner.sql(f"CREATE STREAM {name}_copy WITH (KAFKA_TOPIC='{name}-copy') AS SELECT * FROM {name}_orders"))
        (query,) = self.queries()
        self.query_id = query["id"]

        assert self.owner.command(f"produce {name}-orders", "this is not JSON\n").status == 0
        wait_for("processing log", lambda: self.query_id in self.owner.sql("SELECT * FROM KSQL_PROCESSING_LOG").text)

    def create_connector(self):
        worker = self.platform.connect
        for path in (self.export, self.secret):
            (worker.dir / path).parent.mkdir(parents=True, exist_ok=True)
        (worker.dir / self.secret).write_text(f"key={self.private}\n")
        (worker.dir / self.export).touch()

        config = file_sink(f"{self.name}-copy", self.export) | with_secret(self.secret)
        ok(self.owner.http(worker, f"PUT /connectors/{self.name}-export/config", config))

    def check_flow(self):
        """One more order arrives, and the file has all of them once, and nothing else."""
        self.orders += 1
        item = f"{self.private}-{self.orders}"
        assert self.owner.command(f"produce {self.name}-orders", json.dumps({"item": item}) + "\n").status == 0

        export = self.platform.connect.dir / self.export
        wait_for(f"{item} in the export", lambda: item in export.read_text())
        assert len(export.read_text().splitlines()) == self.orders, export.read_text()

    def queries(self):
        return ok(self.owner.sql("SHOW QUERIES"))[0]["queries"]

    def state(self):
        """All that an attempt could have changed."""
        name = self.name
        broker = self.platform.broker
        return [
            self.platform.administer(f"topic describe {name}-orders {name}-copy"),
            self.platform.administer(f"group describe {name}-readers"),
            self.platform.administer(f"acl list --principal {self.owner.name}"),
            ok(self.owner.http(broker, "GET /topics")),
            ok(self.owner.http(broker, f"GET /subjects/{name}-events-value/versions")),
            ok(self.owner.http(broker, f"GET /config/{name}-events-value?defaultToGlobal=true")),
            ok(self.owner.http(self.platform.connect, "GET /connectors?expand=info&expand=status")),
            ok(self.owner.sql("SHOW STREAMS")),
            ok(self.owner.sql(f"DESCRIBE {name}_orders"))[0]["sourceDescription"]["fields"],
            [(query["id"], query["state"], query["owner"]) for query in self.queries()],
        ]


def file_sink(topic, path):
    text = "org.apache.kafka.connect.storage.StringConverter"
    return {"connector.class": "FileStreamSink", "topics": topic, "file": path,
            "key.converter": text, "value.converter": text}


def with_secret(path):
    """The keys that put a secret into each record."""
    return {"transforms": "hoist", "transforms.hoist.type": "org.apache.kafka.connect.transforms.HoistField$Value",
            "transforms.hoist.field": f"${{file:{path}:key}}"}


def command_line(client_file, line, text=""):
    environment = os.environ | {"HIGHWATER_CLIENT_CONFIG": str(client_file)}
    done = subprocess.run([HIGHWATER, *shlex.split(line)], input=text, env=environment, capture_output=True, text=True,
                          timeout=120)
    return Reply(done.returncode, done.stdout + (done.stderr if done.returncode else ""))


def ok(reply):
    assert reply.status // 100 == 2, reply
    return json.loads(reply.text) if reply.text else None
