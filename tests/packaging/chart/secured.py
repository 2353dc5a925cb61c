"""A new release, secured by default, with every option, whose namespace's other pods are not among its clients."""

from clients import Client, check_every_broker, check_pipeline, open_ports
from cluster import CORE, Release
from control_plane import ZONES
from pod_network import DNS_ANNOTATION, selects

MASTER_KEY = "5a" * 32
HOST = "kafka-{id}.test"
# Whether a service's user may do something.
PERMISSIONS = [
    ("connect", "Write", "--topic=shop-orders", True),
    ("connect", "Write", "--topic=__highwater_audit", True),
    ("connect", "Read", "--topic=__highwater_audit", False),
    ("connect", "Read", "--topic=salaries", False),
    ("connect", "Delete", "--topic=shop-orders", False),
    ("connect", "Alter", "--cluster", False),
    ("sql", "Read", "--topic=salaries", True),
    ("sql", "Read", "--topic=connect-configs", False),
    ("sql", "Write", "--topic=_schemas", False),
    ("metrics", "Read", "--topic=shop-orders", False),
]


def namespace(name):
    return [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}}}]


def values(cluster):
    return {
        "configSecret": "keys",
        "racks": {"enabled": True},
        "connect": {"enabled": True, "replicas": 1, "topicPrefixes": ["shop-"]},
        "sql": {"enabled": True, "replicas": 2},
        "external": {"enabled": True, "host": HOST, "annotations": {DNS_ANNOTATION: HOST},
                     "sourceRanges": [f"{cluster.outside.address}/32"]},
        "ingress": {"enabled": True, "tlsSecret": "public",
                    "hosts": {"broker": "console.test", "connect": "connect.test", "sql": "sql.test"}},
        "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
        "networkPolicy": {"clients": [{"ipBlock": {"cidr": f"{cluster.inside.address}/32"}}],
                          "ingressControllers": namespace("ingress"), "monitoring": namespace("monitoring")},
    }


def check(cluster, helm):
    cluster.add_secret("keys", {"encryption.master.keys": f"{MASTER_KEY}\r\n"})
    release = Release(cluster, helm, "logs")
    release.upgrade(values(cluster))

    authority = cluster.api.get(f"{CORE}/configmaps/logs-ca")["data"]["ca.crt"]
    login = ("admin", cluster.secret("logs-passwords", "admin"), authority)
    admin = Client(cluster.inside, "logs.shop.svc:9092", login)
    outsider = Client(cluster.outside, "kafka-0.test:9094", login)
    admin.highwater("topic", "create", "encrypted", "-c", "encryption=on")

    check_racks(cluster, admin)
    check_pipeline(cluster, admin, "logs")
    check_every_broker(outsider, "outside")
    check_policies(cluster)
    check_ingress(cluster, Client(cluster.ingress, "", login))
    check_monitors(cluster)
    check_secrets(cluster)
    for *request, expected in PERMISSIONS:
        assert is_allowed(cluster, *request) == expected, request

    release.assert_refused({"security": {"enabled": False}}, "pass its values again", reuse="--reset-values")
    check_growth(cluster, release, login)

    # The volumes, the passwords and the CA outlive the release.
    release.uninstall()
    release.upgrade(values(cluster) | {"replicas": 4})
    assert sorted(outsider.consume("outside").split()) == list("012")
    release.uninstall()


def is_allowed(cluster, service, operation, resource):
    question = ["acl", "why", f"--principal=logs-{service}", f"--operation={operation}", resource]
    verdict = cluster.container("logs-1").run("highwater", *question).stdout.partition(":")[0]
    return {"allowed": True, "denied": False}[verdict]


def check_racks(cluster, admin):
    racks = {broker["id"]: broker["rack"] for broker in admin.brokers()}
    assert racks == {n: ZONES[cluster.kubelet.pod(f"logs-{n}").spec["nodeName"]] for n in range(3)}
    assert sorted(racks.values()) == list("abc")


def check_policies(cluster):
    pods = [cluster.kubelet.pod(name) for name in ("logs-0", "logs-connect", "logs-sql")]
    for source, expected in [
        (cluster.inside, {9092, 8081, 9404, 8083, 8088, 5433}),
        (cluster.outside, {9094}),
        (cluster.ingress, {8081, 8083, 8088}),
        (cluster.monitoring, {9404, 8083, 8088}),
        (cluster.container("logs-connect"), {9092, 8081, 8083}),
    ]:
        assert {port for pod in pods for port in open_ports(source, pod)} == expected, source.name


def port_of(service, name):
    return next((port["port"] for port in service["spec"]["ports"] if port["name"] == name), None)


def check_ingress(cluster, client):
    """Sends requests as a controller would."""
    paths = {"console.test": "subjects", "connect.test": "connectors", "sql.test": "info"}
    (ingress,) = cluster.api.items("/apis/networking.k8s.io/v1/ingresses")
    for rule in ingress["spec"]["rules"]:
        backend = rule["http"]["paths"][0]["backend"]["service"]
        service = cluster.api.get(f"{CORE}/services/{backend['name']}")
        target = f"::{service['spec']['clusterIP']}:{port_of(service, backend['port']['name'])}"
        origin = f"https://{rule['host']}"
        request = ["--connect-to", target, "--header", f"Origin: {origin}", f"{origin}/{paths.pop(rule['host'])}"]

        client.container.output(*client.curl, *request)
        assert "401" in client.container.run(*client.curl, "--user", "admin:wrong", *request).stderr
    assert not paths


def check_monitors(cluster):
    """Scrapes as Prometheus would."""
    scraped = []
    for monitor in cluster.api.items("/apis/monitoring.coreos.com/v1/servicemonitors"):
        (endpoint,) = monitor["spec"]["endpoints"]
        for service in cluster.api.items(f"{CORE}/services"):
            port = port_of(service, endpoint["port"])
            if port and selects(monitor["spec"]["selector"], service["metadata"]["labels"]):
                scraped += [(pod.name, scrape(cluster, endpoint, pod, port)) for pod in cluster.pods("logs")
                            if service["spec"]["selector"].items() <= pod.labels.items()]

    assert sorted(name for name, _ in scraped) == sorted(pod.name for pod in cluster.pods("logs") if pod.is_ready)
    for series in ("highwater_disk_total_bytes", 'connector="orders"', "highwater_sql_query_tasks{"):
        assert any(series in text for _, text in scraped), series


def scrape(cluster, endpoint, pod, port):
    host = pod.address
    login = None
    if tls := endpoint.get("tlsConfig"):
        host = tls["serverName"]
        references = (endpoint["basicAuth"]["username"], endpoint["basicAuth"]["password"], tls["ca"]["secret"])
        login = [cluster.secret(**reference) for reference in references]

    url = f"{endpoint.get('scheme', 'http')}://{host}:{port}{endpoint['path']}"
    curl = Client(cluster.monitoring, "", login).curl
    return cluster.monitoring.output(*curl, "--connect-to", f"::{pod.address}:", url)


def check_secrets(cluster):
    passwords = {user: cluster.secret("logs-passwords", user) for user in ("admin", "connect", "sql", "metrics")}
    exposed = cluster.exposed_text("logs")
    assert not [secret for secret in (*passwords.values(), MASTER_KEY, "PRIVATE KEY") if secret in exposed]

    for service in ("connect", "sql"):
        files = (cluster.kubelet.pod(f"logs-{service}").folder / "volumes").glob("*/*")
        mounted = "".join(file.read_text() for file in files if file.is_file())
        assert [user for user, password in passwords.items() if password in mounted] == [service]
        assert mounted.count("BEGIN RSA PRIVATE KEY") == 1


def check_growth(cluster, release, login):
    """A further broker needs a certificate with its name, which the others load without a restart."""
    first = cluster.kubelet.pod("logs-0")
    release.upgrade({"replicas": 4, "sql": {"topicPrefixes": ["shop-"]}})

    assert len(Client(cluster.outside, "kafka-3.test:9094", login).brokers()) == 4
    cluster.wait_for("the new certificate", lambda: "new certificates are in use" in first.container.log())
    assert cluster.kubelet.pod("logs-0") is first
    assert not is_allowed(cluster, "sql", "Read", "--topic=salaries")
