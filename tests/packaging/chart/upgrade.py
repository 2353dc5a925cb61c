"""From plaintext brokers to a secured platform, by the steps of docs/kubernetes.md and always with --reuse-values."""

import json

from clients import Client, check_every_broker, check_pipeline, open_ports
from cluster import Release
from control_plane import node_address, self_signed

TOKEN_KEY = "token-key-of-the-test"
PASSWORD = "a \"quoted\" \\ $(POD) & pässword"
CONFIG = {
    "log.retention.ms": 604800001,
    "broker.rack": "$(POD)/$(HIGHWATER_NODE_ID)/$$(POD)\\n",
    "http.allowed.hosts": "$(HIGHWATER_HTTP_ALLOWED_HOSTS),more.test",
    "delegation.token.secret.key": TOKEN_KEY,
}


class Writer:
    def __init__(self, client):
        self.client = client
        self.acknowledged = []
        client.highwater("topic", "create", "numbers", "--replication-factor=3")

    def write(self):
        number = str(len(self.acknowledged))
        self.client.highwater("produce", "numbers", text=number)
        self.acknowledged.append(number)

    def verify(self, client):
        assert client.consume("numbers").split() == self.acknowledged


def check(cluster, helm):
    release = Release(cluster, helm, "old")
    release.upgrade({"config": CONFIG, "security": {"enabled": False}})
    # The default does not lock out the clients of an existing release.
    release.upgrade({"config": CONFIG}, reuse="--reset-values")
    client = Client(cluster.inside, "old.shop.svc:9092")
    writer = Writer(client)
    check_config(client)
    assert TOKEN_KEY not in cluster.exposed_text("old")
    assert node_protocols(cluster) == {"plaintext"}

    migrate_nodes(cluster, release, writer)
    writer.verify(client)
    add_services(cluster, release, client)
    writer.verify(secure(cluster, release, client))
    release.uninstall()


def check_config(client):
    assert "604800001" in client.highwater("broker", "describe", "0")
    assert {broker["rack"] for broker in client.brokers()} == {f"old-{n}/{n}/$(POD)\\n" for n in range(3)}
    assert len(json.loads(client.http("old.shop.svc:8081/console/api/cluster"))["brokers"]) == 3


def node_protocols(cluster):
    """What a broker's listener for nodes responds to."""
    broker = cluster.container("old-0")
    protocols = set()
    if broker.run("highwater", "cluster", "describe", "-b", "localhost:9093", "--timeout=5").returncode == 0:
        protocols.add("plaintext")
    # The code means that the server has shown a certificate from an unknown CA.
    if broker.run("curl", "--max-time", "10", "https://localhost:9093").returncode == 60:
        protocols.add("tls")
    return protocols


def migrate_nodes(cluster, release, writer):
    required = {"nodeTls": {"mode": "required"}}
    release.assert_refused(required, "nodeTls.mode=permissive first")
    release.try_upgrade({"nodeTls": {"mode": "permissive"}}).check_returncode()
    release.assert_refused(required, "not all brokers")

    release.upgrade({}, meanwhile=writer.write)
    assert node_protocols(cluster) == {"plaintext", "tls"}
    release.upgrade(required, meanwhile=writer.write)
    assert node_protocols(cluster) == {"tls"}


def add_services(cluster, release, client):
    release.upgrade({
        "connect": {"enabled": True, "replicas": 1},
        "sql": {"enabled": True},
        "external": {"enabled": True, "type": "NodePort", "allowInsecure": True},
    })
    check_pipeline(cluster, client, "old")

    broker = cluster.kubelet.pod("old-0")
    assert open_ports(cluster.inside, broker) == {8081, 9092, 9094, 9404}
    assert open_ports(cluster.inside, cluster.kubelet.pod("old-sql")) == {5433, 8088}
    assert open_ports(cluster.outside, broker) == {9094}
    check_every_broker(Client(cluster.outside, f"{node_address(broker.spec['nodeName'])}:30094"), "outside")


def secure(cluster, release, client):
    """With passwords and a certificate of the operator's own."""
    values = {"security": {"enabled": True}, "external": {"host": "nodes.test", "allowInsecure": False}}
    release.assert_refused(values, "create the user admin")

    hosts = ["old.shop.svc", "*.old-brokers.shop.svc.cluster.local", "old-connect.shop.svc", "old-sql.shop.svc",
             "*.old-sql-servers.shop.svc.cluster.local", "nodes.test"]
    key, certificate = (file.read_text() for file in self_signed(cluster.api.work, "own", *map("DNS:{}".format, hosts)))
    cluster.add_secret("own-tls", {"tls-combined.pem": key + certificate, "ca.crt": certificate})
    cluster.add_secret("own-passwords", dict.fromkeys(["admin", "connect", "sql"], f"\ufeff{PASSWORD}\r\n"))
    client.highwater("user", "create", "admin", "--password-file=-", text=PASSWORD)

    values["security"]["passwordsSecret"] = "own-passwords"
    values["security"]["tlsSecrets"] = dict.fromkeys(["broker", "connect", "sql"], "own-tls")
    release.upgrade(values | {"config": {"super.users": "User:admin"}})

    login = ("admin", PASSWORD, certificate)
    assert "orders" in Client(cluster.inside, "", login).http("old-connect.shop.svc:8083/connectors")
    return Client(cluster.outside, "nodes.test:30096", login)
