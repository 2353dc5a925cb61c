"""The secured broker that all parts share, and its users."""

import os
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path

import requests
from confluent_kafka import Message
from harness import SaslBroker, wait_for
from servers import consume

OLD_HIGHWATER = os.environ["OLD_HIGHWATER"]
NEW_HIGHWATER = os.environ["HIGHWATER"]
OLD_APPLICATION = os.environ["OLD_EXAMPLE"]
NEW_APPLICATION = f"{os.environ['EXAMPLES']}/streams-upgrade"
PASSWORD = "upgrade-secret"
OPERATOR = ("operator", PASSWORD)
SMALL = ("num.shards=1", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")


class Deployment:
    """The operator writes the input and calls the services, which have users and ACLs of their own."""

    def __init__(self, stack: ExitStack, release: str) -> None:
        self.enter = stack.enter_context
        self.is_from_0_1_0 = {"5b36dbc": True, "aa540a3": False}[release]
        self.broker = self.enter(SaslBroker(*SMALL, binary=OLD_HIGHWATER))
        self.cli = self.broker.cli

        self.operator = self.create_user("operator", "All --topic '*' --group '*' --cluster")

    def create_user(self, name: str, *acls: str) -> dict[str, str]:
        """Returns its client configuration."""
        self.cli(f"user create {name} --password-file -", stdin=PASSWORD)
        for acl in acls:
            self.broker.grant(name, acl)
        return {"bootstrap.servers": self.broker.bootstrap, "security.protocol": "SASL_PLAINTEXT",
                "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": name, "sasl.password": PASSWORD}

    def create_service_user(self, name: str, *prefixes: str) -> dict[str, str]:
        """It has all permissions on the names with these prefixes, and what the old release needs for owners."""
        acls = [f"All --prefix --topic {prefix} --group {prefix} --transactional-id {prefix}" for prefix in prefixes]
        if not self.is_from_0_1_0:
            acls.append("Describe --cluster")
        return self.create_user(name, *acls)

    def write(self, topic: str, lines: list[str]) -> None:
        """A line has a key if it has a `|`."""
        self.cli(f"produce {topic} --key-separator |", stdin="\n".join(lines))

    def read(self, topic: str) -> list[Message]:
        return consume(self.broker.bootstrap, topic, self.operator | {"log_level": 0})

    def values(self, topic: str) -> list[str]:
        return [message.value().decode() for message in self.read(topic)]


def append_keys(path: Path, keys: Mapping[str, str]) -> None:
    with path.open("a") as file:
        file.writelines(f"{key}={value}\n" for key, value in keys.items())


def expect(what: str, read: Callable[[], object], expected: object) -> None:
    wait_for(lambda: f"{expected} as {what}, but found {read()}", lambda: read() == expected, 120, interval=1)


def scrape(url: str, user: str) -> set[str]:
    """The series that a user gets, each with its labels."""
    response = requests.get(f"{url}/metrics", auth=(user, PASSWORD), timeout=60)
    assert response.ok, response.text
    return {line.rpartition(" ")[0] for line in response.text.splitlines() if line.startswith("highwater_")}
