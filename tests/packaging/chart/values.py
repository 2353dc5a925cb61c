"""What the chart accepts and refuses, without a cluster."""

import base64
import json
import subprocess

import yaml
from cluster import CHART

SECURED = "security.enabled=true"
EXTERNAL = "external.enabled=true,external.type=NodePort"
INGRESS = "ingress.enabled=true,ingress.hosts.broker=console.test"
BUCKET = "tieredStorage.url=s3://lake/logs"
REFUSED = [
    ("tieredStorage.url=file:///bucket,tieredStorage.secret=keys", "url"),
    ("tieredStorage.secret=keys", "set tieredStorage.url"),
    (BUCKET, "one source of credentials"),
    ("security.enable=true", "enable"),
    ("security.enabled=auto", "set security.enabled to true or false"),
    ("nodeTls.mode=on", "mode"),
    ("connect.topicPrefixes[0]=a b", "topicPrefixes"),
    ("config.log.retention.ms=1", "log"),
    ("nodeTls.secret=own", "together"),
    (r"nodeTls.mode=required,config.unsafe\.allow\.unauthenticated\.nodes=true", "conflicts with the value nodeTls"),
    (f"{SECURED},nodeTls.mode=permissive", "nodeTls.mode=required"),
    (f"{SECURED},clientProtocol=SSL", "remove clientProtocol"),
    (f"{SECURED},sql.enabled=true,security.tlsSecrets.broker=own", "or for none"),
    (EXTERNAL, "external.allowInsecure"),
    (f"{EXTERNAL},{SECURED},external.host=cafe:9094", "host"),
    ("ipFamilyPolicy=DualStack", "ipFamilyPolicy"),
    (f"{EXTERNAL},clientProtocol=SSL", "external.allowInsecure"),
    (f"{EXTERNAL},clientProtocol=SASL_PLAINTEXT", "external.allowInsecure"),
    (rf"{EXTERNAL},clientProtocol=SSL,config.listener\.name\.ssl\.ssl\.client\.auth=required", "allowInsecure"),
    (f"{EXTERNAL},{SECURED}", "set external.host"),
    (f"{EXTERNAL},{SECURED},external.host=nodes.test,external.sourceRanges[0]=10.0.0.0/8", "firewall"),
    (f"{SECURED},external.enabled=true,external.host=kafka.test", "load balancer of its own"),
    (f"{INGRESS},ingress.tlsSecret=own", "ingress.allowInsecure"),
    (f"{INGRESS},{SECURED}", "ingress.allowInsecure"),
    (f"{INGRESS},ingress.allowInsecure=true,ingress.hosts.sql=sql.test", "needs sql.enabled"),
]
ACCEPTED = [
    {"replicas": "5", "storage": {"size": 1000, "className": "fast"}, "global": {"team": "shop"}, "x-anchor": [1]},
    {"resources": None, "config": None, "secret": None, "nodeSelector": None, "tolerations": None},
    {"clientProtocol": "CLIENTS", "config": {"listener.security.protocol.map": "CLIENTS:SSL,INTERNAL:PLAINTEXT"}},
    {"http": {"enabled": False, "allowedHosts": ["a.test"]}, "networkPolicy": {"enabled": False, "clients": []}},
    {"replicas": 0, "imagePullSecrets": [{"name": "pull"}], "tolerations": [{"operator": "Exists"}], "secret": "keys"},
]
EVERYTHING = (f"{INGRESS},ingress.allowInsecure=true,connect.enabled=true,sql.enabled=true,racks.enabled=true,"
              "serviceMonitor.enabled=true,external.enabled=true,external.allowInsecure=true,external.host=k{id}.test")


def render(helm, flags="", values=None):
    command = [helm, "template", "logs", CHART, "--kube-version=1.28.0", "--values=-",
               "--set=security.enabled=false", f"--set={flags}"]
    return subprocess.run(command, input=json.dumps(values or {}), capture_output=True, text=True, check=False)


def manifests(*arguments, **options):
    result = render(*arguments, **options)
    assert result.returncode == 0, result.stderr
    return {(item["kind"], item["metadata"]["name"]): item for item in yaml.safe_load_all(result.stdout) if item}


def check_tiered_storage(helm):
    def brokers(flags):
        rendered = manifests(helm, f"{BUCKET},{flags}")
        properties = base64.b64decode(rendered["Secret", "logs-broker-properties"]["data"]["server.properties"])
        keys = {line for line in properties.decode().splitlines() if line.startswith("remote.storage.")}
        return keys, rendered["StatefulSet", "logs"]["spec"]["template"]["spec"]

    url = "remote.storage.url=s3://lake/logs"
    keys, pod = brokers("tieredStorage.secret=keys,tieredStorage.endpoint=https://s3.test")
    (volume,) = (volume for volume in pod["volumes"] if volume.get("secret", {}).get("secretName") == "keys")
    (mount,) = (mount for mount in pod["containers"][0]["volumeMounts"] if mount["name"] == volume["name"])
    assert keys == {url, "remote.storage.s3.endpoint=https://s3.test",
                    f"remote.storage.s3.credentials.file={mount['mountPath']}/credentials"}, keys

    keys, pod = brokers("tieredStorage.serviceAccountName=archiver,racks.enabled=true")
    assert keys == {url, "remote.storage.s3.instance.credentials.enable=true"}, keys
    assert pod["serviceAccountName"] == "archiver"


def check(helm):
    subprocess.run([helm, "lint", "--quiet", "--strict", "--kube-version=1.28.0", CHART], check=True)

    for flags, reason in REFUSED:
        result = render(helm, flags)
        assert result.returncode != 0 and reason in result.stderr, (flags, result.stderr)

    check_tiered_storage(helm)

    for values in ACCEPTED:
        assert ("StatefulSet", "logs") in manifests(helm, values=values), values
    for flags in (EVERYTHING, f"{EVERYTHING},{EXTERNAL},sql.replicas=0"):
        assert ("StatefulSet", "logs-sql") in manifests(helm, flags), flags
