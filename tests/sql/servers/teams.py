"""A broker with ACLs and a SQL server that is no super user, for the scripts about owners.

Alice has the topics that start with SHOP, and Bob those with BANK. Both read COMMON. `ops` is an administrator without
any topic, `deputy` manages the names that start with SHOP, and `viewer` sees them.
"""

import json

import requests
from harness import SaslBroker, wait_for
from sql_server import SqlServer

PASSWORD = "a-password-of-the-teams"
ACLS = {
    "root": [],
    "sql": ["All --topic *", "All --group *", "All --transactional-id *", "Describe --cluster",
            "Write --topic __highwater_audit"],
    "alice": ["All --topic SHOP --prefix", "Read --topic COMMON"],
    "bob": ["All --topic BANK --prefix", "Read --topic COMMON"],
    "ops": ["AlterConfigs --cluster"],
    "deputy": ["Alter --query SHOP --prefix"],
    "viewer": ["Describe --query SHOP --prefix"],
}


class TeamsBroker(SaslBroker):
    command_seconds = 60

    def __init__(self) -> None:
        super().__init__("super.users=User:root")

    def start(self) -> None:
        super().start()
        for name, acls in ACLS.items():
            self.cli(f"user create {name} --password-file -", stdin=PASSWORD)
            for acl in acls:
                self.grant(name, acl)
        self.cli("topic create COMMON --partitions 1")

    def sql_server(self, settings: dict | None = None) -> SqlServer:
        credentials = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "sql",
                       "sasl.password": PASSWORD, "ksql.schema.registry.basic.auth.user.info": f"sql:{PASSWORD}"}
        server = SqlServer(self, credentials | (settings or {}))
        server.http.auth = ("root", PASSWORD)
        return server


class User:
    def __init__(self, server: SqlServer, name: str) -> None:
        self.server = server
        self.name = name
        self.auth = (name, PASSWORD)

    def send(self, text: str, **options) -> requests.Response:
        path = "/query-stream" if text.startswith(("SELECT", "PRINT")) else "/ksql"
        return self.server.post(path, text + ";", auth=self.auth, **options)

    def run(self, text: str) -> str:
        response = self.send(text)
        assert response.ok and "error_code" not in response.text, f"{self.name}: {text}: {response.text}"
        return response.text

    def is_denied(self, text: str, reason: str = "permission") -> str:
        response = self.send(text)
        assert response.status_code == 400 and reason in response.text, f"{self.name}: {text}: {response.text}"
        return response.json()["message"]

    def queries(self) -> dict[str, dict]:
        """By the names of their sinks."""
        return {query["sinks"][0]: query for query in json.loads(self.run("SHOW QUERIES"))[0]["queries"]}

    def connect(self):
        return self.server.connect(user=self.name, password=PASSWORD, autocommit=True)


def wait_for_audit(server: SqlServer, *words: str) -> None:
    def is_recorded() -> bool:
        return any(all(word in line for word in words) for line in server.log().splitlines())

    wait_for(f"audit record with {words}", is_recorded, 20)
