"""A secured platform on loopback, its users, and the work of a team."""

import base64
import contextlib
import dataclasses
import datetime
import hashlib
import http.client
import json
import os
import re
import shlex
import ssl
import subprocess

import psycopg
from harness import Server, TlsBroker, free_ports, wait_for
from inventory import KAFKA_APIS
from kio.schema.create_acls.v3.request import AclCreation
from kio.schema.errors import ErrorCode
from wire import Connection, compact

HIGHWATER = os.environ["HIGHWATER"]
V2 = "application/vnd.kafka.v2+json"
CLUSTER = "kafka-cluster"
ANY = 1
LIFETIME = datetime.timedelta(minutes=15)
SCRAM_SHA_512 = 2
SCRAM_ITERATIONS = 4096


@dataclasses.dataclass
class Reply:
    """`status` is that of HTTP, or else 1 for a rejection. The last three fields have what was sent."""

    status: int
    text: str
    api: str = ""
    # The server and the request line.
    request: tuple = ()
    statement: str = ""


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
                                "inter.broker.listener.name=NODES", "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN",
                                "delegation.token.secret.key=key")
        self.broker.configure(f"listeners=SASL_SSL://{self.broker.bootstrap},NODES://{self.broker.internal}")
        self.enter_context(self.broker)
        self.bootstrap = self.broker.bootstrap
        self.admin_file = self.broker.admin_file
        self.ca = self.broker.ca_file
        self.tls = ssl.create_default_context(cafile=self.ca)

        self.connect = self.join("connect", "run --set config.providers=file"
                                 " --set config.providers.file.param.allowed.paths=secrets")
        self.sql = self.join("sql", f"serve --set postgres.listener=127.0.0.1:{self.postgres_port}")

        self.create_operator()
        self.cluster_id = self.administration.call("DescribeCluster").cluster_id
        self.v3 = f"/v3/clusters/{self.cluster_id}"
        for service in (self.connect, self.sql):
            wait_for("service", lambda service=service: self.probe(service) == 200)

    def create_operator(self):
        self.operator = User(self, "operator")
        password_file = self.broker.dir / "password"
        password_file.write_text(self.operator.password)
        self.administer(f"user create operator --password-file {password_file}")
        self.broker.grant("operator", "All --cluster --topic * --group * --transactional-id *")
        self.administration = self.enter_context(self.operator.kafka_connection())

    def create_user(self, name, *acls):
        """One request on an open connection costs a fraction of `user create`."""
        for acl in acls:
            self.broker.grant(name, acl)

        user = User(self, name)
        salt = os.urandom(16)
        salted = hashlib.pbkdf2_hmac("sha512", user.password.encode(), salt, SCRAM_ITERATIONS)
        response = self.administration.call(
            "AlterUserScramCredentials", deletions=(), name=name, mechanism=SCRAM_SHA_512, salt=salt,
            iterations=SCRAM_ITERATIONS, salted_password=salted)
        assert not response.results[0].error_code, response
        return user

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

    def connection(self, server, address="127.0.0.1"):
        return http.client.HTTPSConnection(server.http, context=self.tls, timeout=60, source_address=(address, 0))

    def probe(self, server):
        """The status of a request that needs no credentials."""
        with contextlib.closing(self.connection(server)) as connection:
            connection.request("GET", "/console/api/about" if server is self.broker else "/ready")
            return connection.getresponse().status


class User:
    """A user, with a client of each interface."""

    def __init__(self, platform, name):
        self.platform = platform
        self.name = name
        self.password = f"password-of-{name}"
        # Where its HTTP requests come from.
        self.address = "127.0.0.1"
        self.file = platform.broker.dir / f"{name}.properties"

    def command(self, line, text=""):
        self.file.write_text(
            f"bootstrap.servers={self.platform.bootstrap}\nschema.registry.url={self.platform.broker.registry}\n"
            f"security.protocol=SASL_SSL\nssl.ca.location={self.platform.ca}\n"
            f"sasl.mechanism=SCRAM-SHA-512\nsasl.username={self.name}\nsasl.password={self.password}\n")
        return command_line(self.file, line, text)

    def kafka_connection(self):
        return contextlib.closing(Connection(self))

    def kafka(self, api, **values):
        with self.kafka_connection() as connection:
            return kafka_reply(api, repr(connection.call(api, **values)))

    def kafka_encoded(self, api, fields, error_offset=None):
        """Sends the newest version, which must be flexible. An API that is not advertised has only version 0."""
        with self.kafka_connection() as connection:
            version = connection.versions.get(KAFKA_APIS[api], 0)
            response = connection.exchange(api, version, fields + b"\0")
        code = 0 if error_offset is None else int.from_bytes(response[error_offset:error_offset + 2], signed=True)
        return kafka_reply(api, f"{ErrorCode(code).name}: {response}")

    def headers(self, media_type="application/json"):
        credentials = base64.b64encode(f"{self.name}:{self.password}".encode()).decode()
        return {"Authorization": f"Basic {credentials}", "Content-Type": media_type, "X-Requested-With": "test"}

    def send(self, server, line, body=None):
        """Returns the connection, without waiting for the response."""
        method, path = line.split()
        headers = self.headers(V2) if path.startswith(("/consumers", "/topics")) else self.headers()
        connection = self.platform.connection(server, self.address)
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        return connection

    def http(self, server, line, body=None):
        with contextlib.closing(self.send(server, line, body)) as connection:
            response = connection.getresponse()
            return Reply(response.status, response.read().decode(), request=(server, line))

    def sql(self, statement):
        path = "/query-stream" if statement.startswith(("SELECT", "PRINT")) else "/ksql"
        reply = self.http(self.platform.sql, f"POST {path}", {"sql": statement + ";"})
        return dataclasses.replace(reply, statement=statement)

    def postgres_connection(self, **options):
        return psycopg.connect(host="127.0.0.1", port=self.platform.postgres_port, user=self.name, autocommit=True,
                               password=self.password, sslmode="verify-full", sslrootcert=str(self.platform.ca),
                               **options)

    def postgres(self, statement):
        with self.postgres_connection() as connection:
            try:
                cursor = connection.execute(statement)
            except psycopg.Error as error:
                return Reply(1, str(error))
            return Reply(0, str(cursor.description and cursor.fetchall()))

    def copy(self, source):
        with self.postgres_connection(dbname="highwater_pg") as connection:
            try:
                with connection.cursor().copy(f"COPY {source} TO STDOUT") as copy:
                    return Reply(0, b"".join(copy).decode())
            except psycopg.Error as error:
                return Reply(1, str(error))


class Team:
    """Orders go through a persistent query and a connector into a file. `private` is in all that others may not see."""

    def __init__(self, platform, name):
        self.platform = platform
        self.name = name
        self.private = f"private_to_{name}"
        self.members = 0
        self.orders = 0
        self.owner = platform.create_user(f"{name}0", self.acl_of_manual())
        self.acls = self.describe_acls()
        self.export = f"owners/{self.owner.name}/export.txt"
        self.secret = f"secrets/owners/{self.owner.name}/keys"

        self.create_topics()
        self.create_query()
        self.create_connector()
        self.create_clients()
        self.check_flow()
        self.wait_for_idle_connector()
        assert self.owner.command(f"consume {name}-orders --group {name}-readers --count 1").status == 0

    def acl_of_manual(self):
        names = " ".join(f"--{kind} {self.name}-" for kind in ("topic", "group", "transactional-id", "connector"))
        return f"All --prefix {names} --query {self.name.upper()}_"

    def member(self):
        """A new user with the owner's ACLs."""
        self.members += 1
        name = f"{self.name}{self.members}"
        creations = [AclCreation(resource_type=resource.resource_type, resource_name=resource.resource_name,
                                 resource_pattern_type=resource.pattern_type, principal=f"User:{name}", host=acl.host,
                                 operation=acl.operation, permission_type=acl.permission_type)
                     for resource in self.acls for acl in resource.acls]
        response = self.platform.administration.call("CreateAcls", 3, creations=creations)
        assert {result.error_code for result in response.results} == {ErrorCode.none}, response
        return self.platform.create_user(name)

    def describe_acls(self):
        return self.platform.administration.call(
            "DescribeAcls", principal_filter=f"User:{self.owner.name}", resource_name_filter=None, host_filter=None,
            resource_type_filter=ANY, pattern_type_filter=ANY, operation=ANY, permission_type=ANY).resources

    def create_topics(self):
        assert self.owner.command(f"topic create {self.name}-orders {self.name}-copy --partitions 1").status == 0
        self.topic_id = self.platform.administration.call("Metadata", name=f"{self.name}-orders").topics[0].topic_id

        schema = {"schema": json.dumps({"type": "record", "name": self.private, "fields": []})}
        registered = self.owner.http(self.platform.broker, f"POST /subjects/{self.name}-events-value/versions", schema)
        self.schema = ok(registered)
        in_context = f":.{self.name}:{self.name}-events-key"
        ok(self.owner.http(self.platform.broker, f"POST /subjects/{in_context}/versions", schema))

    def create_clients(self):
        """A consumer of the REST proxy, a delegation token and an open transaction."""
        ok(self.owner.http(self.platform.broker, f"POST /consumers/{self.name}-web", {"name": "reader"}))
        with self.owner.kafka_connection() as connection:
            self.token = connection.call("CreateDelegationToken", 1, renewers=(), max_lifetime=LIFETIME)
            self.open_transaction(connection)

    def open_transaction(self, connection):
        till = f"{self.name}-till"

        def initialized():
            response = connection.call("InitProducerId", TransactionalId=till, transaction_timeout=LIFETIME)
            return not response.error_code and response

        connection.call("FindCoordinator", key_type=1, coordinator_keys=(till,))
        producer = wait_for("producer id", initialized)
        connection.call("AddPartitionsToTxn", 3, TransactionalId=till, TopicName=f"{self.name}-orders",
                        ProducerId=producer.producer_id, v3_and_below_producer_epoch=producer.producer_epoch)

    def create_query(self):
        name = self.name
        ok(self.owner.sql(f"CREATE STREAM {name}_orders (item STRING, {self.private} INT)"
                          f" WITH (KAFKA_TOPIC='{name}-orders', VALUE_FORMAT='JSON')"))
        ok(self.owner.sql(f"CREATE STREAM {name}_copy WITH (KAFKA_TOPIC='{name}-copy') AS SELECT * FROM {name}_orders"))
        ok(self.owner.sql(f"CREATE TYPE {name}_price AS INT"))
        (query,) = self.queries()
        self.query_id = query["id"]

        ok(self.owner.sql(f"ALTER QUERY {self.query_id} ON ERROR SKIP"))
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

    def wait_for_idle_connector(self):
        """A task's status shows its progress only a moment later, which would look like a change of `state`."""
        def lags():
            status = ok(self.owner.http(self.platform.connect, f"GET /connectors/{self.name}-export/status"))
            return [task["lag"]["records"] for task in status["tasks"]]

        wait_for("a connector without lag", lambda: lags() == [0])

    def queries(self):
        return ok(self.owner.sql("SHOW QUERIES"))[0]["queries"]

    def state(self):
        """All that an attempt could have changed."""
        name = self.name
        broker = self.platform.broker
        return [
            self.platform.administer(f"topic describe {name}-orders {name}-copy"),
            self.platform.administer(f"group describe {name}-readers"),
            self.describe_acls(),
            ok(self.owner.http(broker, "GET /topics")),
            ok(self.owner.http(broker, f"GET /subjects/{name}-events-value/versions")),
            ok(self.owner.http(broker, f"GET /config/{name}-events-value?defaultToGlobal=true")),
            ok(self.owner.http(self.platform.connect, "GET /connectors?expand=info&expand=status")),
            ok(self.owner.http(broker, f"GET /consumers/{name}-web/instances/reader/subscription")),
            self.owner.kafka("DescribeDelegationToken", owners=None),
            self.owner.kafka_encoded("DescribeTransactions", b"\2" + compact(f"{name}-till")),
            ok(self.owner.sql("SHOW STREAMS")),
            ok(self.owner.sql("SHOW TYPES")),
            ok(self.owner.http(self.platform.sql, f"GET /status/stream/{name.upper()}_ORDERS/create")),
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


def kafka_reply(api, text):
    is_rejected = re.search("authorization_failed|owner_mismatch|not_leader_or_follower", text)
    return Reply(1 if is_rejected else 0, text, api=api)


def command_line(client_file, line, text=""):
    environment = os.environ | {"HIGHWATER_CLIENT_CONFIG": str(client_file)}
    done = subprocess.run([HIGHWATER, *shlex.split(line)], input=text, env=environment, capture_output=True, text=True,
                          timeout=120)
    return Reply(done.returncode, done.stdout + (done.stderr if done.returncode else ""))


def ok(reply):
    assert reply.status // 100 == 2, reply
    return json.loads(reply.text) if reply.text else None
