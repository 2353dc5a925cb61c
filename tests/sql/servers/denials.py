"""On a platform whose SQL server is a super user, a statement still has only its caller's permissions."""

import json
import os
import subprocess
from types import SimpleNamespace

import requests
from harness import Server
from sql_server import SqlServer

COPY = "CREATE STREAM fresh AS SELECT * FROM visits;"
# The guest may read VISITS, write to COPIES, only create FRESH, and only write to ABSENT.
DENIED = [
    "INSERT INTO visits VALUES (1);",
    "INSERT INTO copies SELECT * FROM salaries;",
    COPY,
    "CREATE STREAM absent AS SELECT * FROM visits;",
    "CREATE STREAM fresh (n INT) WITH (VALUE_FORMAT='AVRO', PARTITIONS=1);",
    "CREATE STREAM peek WITH (KAFKA_TOPIC='VISITS', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1);",
    "ALTER STREAM salaries ADD COLUMN x INT;",
    "DROP STREAM visits DELETE TOPIC;",
    "DROP STREAM copies DELETE TOPIC;",
    "RESUME ALL;",
    "ASSERT SCHEMA ID 1;",
    "ASSERT SCHEMA SUBJECT 'SALARIES-value';",
    "CREATE SINK CONNECTOR leak WITH ('connector.class'='FileStreamSink', topics='SALARIES', file='leak');",
]


class Platform(Server):
    def command(self) -> list[str]:
        return [os.environ["HIGHWATER"], "dev", "--passwords", "--any-ports", "--json", "--dir", "."]

    def is_ready(self) -> bool:
        return self.log().endswith("}\n")

    def start(self) -> None:
        super().start()
        self.urls = json.loads(self.log())
        self.admin = ("admin", self.urls["passwords"]["admin"])

    def cli(self, *words: str) -> str:
        command = [os.environ["HIGHWATER"], *words, "--config", str(self.dir / "client.properties")]
        return subprocess.check_output(command, text=True).strip()

    def acl(self, action: str, operations: str, topic: str) -> None:
        self.cli("acl", action, "--principal", "guest", "--operation", operations, "--topic", topic)

    def post(self, user: tuple[str, str], script: str) -> requests.Response:
        return requests.post(self.urls["sql"] + "/ksql", json={"ksql": script}, auth=user, timeout=60)

    def run(self, user: tuple[str, str], script: str) -> str:
        response = self.post(user, script)
        assert response.ok, f"{script}: {response.text}"
        return response.text

    def state(self) -> list[str]:
        schemas = requests.get(self.urls["http"] + "/schemas", auth=self.admin, timeout=60)
        assert schemas.ok, schemas.text
        return [schemas.text, self.run(self.admin, "DESCRIBE STREAMS; SHOW TOPICS; SHOW CONNECTORS;")]


def denied_statements_change_nothing(platform: Platform, guest: tuple[str, str]) -> None:
    before = platform.state()
    for statement in DENIED:
        message = platform.post(guest, statement).json()["message"]
        assert any(word in message.lower() for word in ("permission", "authoriz", "403")), f"{statement}: {message}"
        assert platform.state() == before, statement


def grants_and_revocations_count_at_once(platform: Platform, guest: tuple[str, str]) -> None:
    platform.acl("create", "Read", "SALARIES")
    platform.run(guest, "ASSERT SCHEMA ID 1; RESUME ALL; PAUSE ALL;")
    platform.acl("delete", "Read", "SALARIES")
    assert "Read on the topic SALARIES" in platform.post(guest, "RESUME ALL;").text

    platform.acl("create", "Write,Delete", "FRESH")
    platform.run(guest, COPY + "INSERT INTO fresh VALUES (1); DROP STREAM fresh DELETE TOPIC;")
    assert "FRESH" not in str(platform.state())


def shells_pass_on_their_credentials(platform: Platform) -> None:
    for flags in (["--server", platform.urls["sql"]], ["--registry", platform.urls["http"]]):
        assert platform.cli("sql", *flags, "-o", "csv", "-e", "SELECT pay FROM salaries").split() == ["PAY", "7"]


def the_operator_can_lend_the_servers_registry_user(platform: Platform, guest: tuple[str, str]) -> None:
    """This server finds its brokers and its Kafka credentials in the environment."""
    settings = {"highwater.registry.as.caller": "false", "ksql.service.id": "lending",
                "ksql.schema.registry.basic.auth.user.info": ":".join(platform.admin)}
    server = SqlServer(SimpleNamespace(bootstrap="", registry=platform.urls["http"]), settings)
    file = server.dir / "sql.properties"
    file.write_text(file.read_text().replace("bootstrap.servers=\n", ""))
    server.environment = {"HIGHWATER_CLIENT_CONFIG": str(platform.dir / "client.properties")}
    with server:
        assert server.post("/ksql", "ASSERT SCHEMA ID 1;", auth=guest).ok


def main() -> None:
    with Platform() as platform:
        platform.run(platform.admin, """
            CREATE STREAM salaries (pay INT) WITH (VALUE_FORMAT='AVRO', PARTITIONS=1); INSERT INTO salaries VALUES (7);
            CREATE STREAM visits (n INT) WITH (VALUE_FORMAT='AVRO', PARTITIONS=1);
            CREATE STREAM copies WITH (VALUE_FORMAT='JSON') AS SELECT * FROM salaries; PAUSE ALL;""")
        guest = ("guest", platform.cli("user", "create", "guest"))
        grants = {"VISITS": "Read", "COPIES": "Write", "FRESH": "Create,Describe", "ABSENT": "Write"}
        for topic, operations in grants.items():
            platform.acl("create", operations, topic)

        denied_statements_change_nothing(platform, guest)
        grants_and_revocations_count_at_once(platform, guest)
        shells_pass_on_their_credentials(platform)
        the_operator_can_lend_the_servers_registry_user(platform, guest)
    print(f"{len(DENIED)} denied statements changed no topic, schema, connector or entry of the catalog")


if __name__ == "__main__":
    main()
