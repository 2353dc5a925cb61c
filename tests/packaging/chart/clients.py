"""Uses a release from a pod."""

import json


class Client:
    """With `login`, which is a user, its password and the CA's certificate, it uses SASL_SSL and HTTPS."""

    def __init__(self, container, bootstrap, login=None):
        self.container = container
        self.scheme = "https" if login else "http"
        self.curl = ["curl", "--silent", "--show-error", "--fail-with-body"]
        self.file = f"/tmp/{id(self)}.properties"

        keys = {"bootstrap.servers": bootstrap}
        if login:
            user, password, authority = login
            container.put("/tmp/ca.crt", authority, 0o644)
            self.curl += ["--cacert", "/tmp/ca.crt", "--user", f"{user}:{password}"]
            keys |= {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user,
                     "sasl.password": password.replace("\\", "\\\\"), "ssl.truststore.location": "/tmp/ca.crt"}
        container.put(self.file, "".join(f"{key}={value}\n" for key, value in keys.items()), 0o644)

    def highwater(self, *words, text=""):
        return self.container.output("highwater", *words, "--command-config", self.file, text=text)

    def consume(self, topic):
        return self.highwater("consume", topic, "--from=earliest", "--exit-at-end")

    def brokers(self):
        return json.loads(self.highwater("cluster", "describe", "--json"))["brokers"]

    def http(self, address, body=None):
        flags = ["--json", json.dumps(body)] if body else []
        return self.container.output(*self.curl, *flags, f"{self.scheme}://{address}")


def open_ports(container, pod):
    ports = [port["containerPort"] for port in pod.main["ports"]]
    return {port for port in ports if container.run("nc", "-z", pod.address, str(port)).returncode == 0}


def check_every_broker(client, topic):
    """Three partitions with one replica each have three different leaders."""
    client.highwater("topic", "create", topic, "--partitions=3", "--replication-factor=1")
    for partition in "012":
        client.highwater("produce", topic, "--partition", partition, text=partition)
    assert sorted(client.consume(topic).split()) == list("012")


def check_pipeline(cluster, client, release):
    """From a file through a source, a persistent query and a sink to a file, with Avro and the registry in between."""
    broker = f"{release}.shop.svc:8081"
    connect = f"{release}-connect.shop.svc:8083"
    sql = f"{release}-sql.shop.svc:8088"
    worker = cluster.container(f"{release}-connect")

    worker.output("sh", "-c", "cat > orders.txt", text="tea\nrum\ntea\n")
    client.highwater("topic", "create", "shop-orders")
    client.http(f"{connect}/connectors", {"name": "orders", "config": {
        "connector.class": "FileStreamSource", "file": "orders.txt", "topic": "shop-orders",
        "transforms": "wrap", "transforms.wrap.type": "org.apache.kafka.connect.transforms.HoistField$Value",
        "transforms.wrap.field": "item", "value.converter": "io.confluent.connect.avro.AvroConverter"}})
    cluster.wait_for("the source's schema", lambda: "shop-orders-value" in client.http(f"{broker}/subjects"))

    client.http(f"{sql}/ksql", {"ksql": """
        CREATE STREAM orders WITH (KAFKA_TOPIC='shop-orders', VALUE_FORMAT='AVRO');
        CREATE TABLE totals WITH (KAFKA_TOPIC='shop-totals') AS SELECT item, COUNT(*) AS n FROM orders GROUP BY item;
        CREATE SINK CONNECTOR totals WITH ('connector.class'='FileStreamSink', 'file'='totals.txt',
            'topics'='shop-totals', 'key.converter'='org.apache.kafka.connect.storage.StringConverter',
            'value.converter'='io.confluent.connect.avro.AvroConverter');"""})
    cluster.wait_for("the sink's file", lambda: "2" in worker.run("cat", "totals.txt").stdout)

    # One server has the key, and any other forwards the query to it.
    for pod in cluster.pods(f"{release}-sql"):
        server = f"{pod.name}.{release}-sql-servers.shop.svc.cluster.local:8088"
        assert "[2]" in client.http(f"{server}/query-stream", {"sql": "SELECT n FROM totals WHERE item = 'tea';"})

    assert "orders" in client.http(f"{broker}/console/api/connect", {"method": "GET", "target": "/connectors"})
    assert "TOTALS" in client.http(f"{broker}/console/api/sql", {"sql": "SHOW TABLES;"})
