"""The brokers that the services share, and their users."""

import json
import os
from collections.abc import Callable
from contextlib import ExitStack

from harness import AUTHORIZER, Cluster, wait_for
from servers import consume

OLD_HIGHWATER = os.environ["OLD_HIGHWATER"]
NEW_HIGHWATER = os.environ["HIGHWATER"]
PASSWORD = "upgrade-secret"
OPERATOR = ("operator", PASSWORD)
SETTINGS = (AUTHORIZER, "super.users=User:ANONYMOUS", "unsafe.allow.unauthenticated.nodes=true", "num.shards=1",
            "default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.num.partitions=2",
            "transaction.state.log.num.partitions=2")


class Deployment:
    """The services authenticate, and so does the operator who calls them. The test reads on a plaintext listener."""

    def __init__(self, stack: ExitStack) -> None:
        self.enter = stack.enter_context
        self.cluster = Cluster(*SETTINGS, binary=OLD_HIGHWATER)
        self.sasl_bootstrap = ",".join(broker.add_listener("SASL_PLAINTEXT") for broker in self.cluster)
        self.enter(self.cluster)
        self._create_user("operator", "All --topic '*' --group '*' --cluster")

    def create_service_user(self, name: str, *prefixes: str) -> dict[str, str]:
        """It has all permissions on the names with these prefixes. Returns its client configuration."""
        acls = [f"All --prefix --topic {prefix} --group {prefix} --transactional-id {prefix}" for prefix in prefixes]
        self._create_user(name, "Describe --cluster", *acls)
        return {"bootstrap.servers": self.sasl_bootstrap, "security.protocol": "SASL_PLAINTEXT",
                "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": name, "sasl.password": PASSWORD}

    def upgrade(self, node: int) -> None:
        self.cluster.stop(node)
        self.cluster[node].binary = NEW_HIGHWATER
        self.cluster.start(node)
        self.cluster.wait_until_in_sync()

    def records(self, topic: str) -> list[tuple[bytes, dict]]:
        messages = consume(self.cluster.bootstrap, topic, {"log_level": 0})
        return [(message.key(), json.loads(message.value())) for message in messages]

    def _create_user(self, name: str, *acls: str) -> None:
        self.cluster.cli(f"user create {name} --password-file -", stdin=PASSWORD)
        for acl in acls:
            self.cluster.cli(f"acl create --principal {name} --operation {acl}")


def expect(what: str, read: Callable[[], object], expected: object) -> None:
    wait_for(lambda: f"{expected} as {what}, but found {read()}", lambda: read() == expected, 120, interval=1)
