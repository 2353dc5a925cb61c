"""Kubernetes' own API server, controllers and scheduler on loopback, with nodes and volumes that exist only in the API.

The suite has a network namespace of its own, so the ports can be the usual ones.
"""

import json
import secrets
import ssl
import subprocess
import time
import urllib.request
from contextlib import suppress

from harness import wait_for

SERVER = "https://127.0.0.1:6443"
CONTROLLERS = ("statefulset,deployment,replicaset,job,disruption,endpointslice,garbagecollector,serviceaccount,"
               "root-ca-cert-publisher,persistentvolume-binder,pvc-protection")
# The first zone has enough nodes for all brokers, so only a constraint spreads them.
ZONES = {"node-1": "a", "node-2": "a", "node-3": "a", "node-4": "b", "node-5": "c"}
SERVICE_RANGES = {"IPv4": "10.215.0.0/24", "IPv6": "fd00:215::/112"}
VOLUMES = 20
PATIENCE_S = 300
POLL_S = 0.5


def self_signed(folder, name, *alternative_names):
    """The paths of a new key and its certificate."""
    key = folder / f"{name}.key"
    certificate = folder / f"{name}.crt"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", f"/CN={name}", "-addext", f"subjectAltName={','.join(alternative_names)}",
                    "-keyout", key, "-out", certificate], check=True, capture_output=True)
    return key, certificate


def node_address(node, family="IPv4"):
    return {"IPv4": "10.214.0.", "IPv6": "fd00:214::"}[family] + node.removeprefix("node-")


def family_of(address):
    return "IPv6" if ":" in address else "IPv4"


def in_url(address):
    return f"[{address}]" if ":" in address else address


def ready_condition(is_ready):
    return {"type": "Ready", "status": str(is_ready), "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}


class ControlPlane:
    """The first of the address families is the primary one."""

    def __init__(self, work, cleanup, families):
        self.families = families
        self.work = work
        self.cleanup = cleanup
        self.token = secrets.token_hex()
        self.kubeconfig = work / "kubeconfig"
        self.key, self.certificate = self_signed(work, "api", "IP:127.0.0.1", "DNS:kubernetes.default.svc")
        self.tls = ssl.create_default_context(cafile=self.certificate)

        self.write_credentials()
        self.start_servers()
        self.add_machines()
        self.add_service_monitor_type()

    def request(self, method, path, body=None, token=None):
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {token or self.token}", "Content-Type": f"application/{kind}"}
        request = urllib.request.Request(SERVER + path, body and json.dumps(body).encode(), headers, method=method)
        with urllib.request.urlopen(request, context=self.tls, timeout=60) as response:
            return response.read().decode()

    def get(self, path):
        return json.loads(self.request("GET", path))

    def items(self, path):
        return self.get(path)["items"]

    def create(self, path, name, labels=None, **fields):
        return json.loads(self.request("POST", path, {"metadata": {"name": name, "labels": labels}, **fields}))

    def spawn(self, name, *command):
        with (self.work / f"{name}.out").open("w") as log:
            process = self.cleanup.enter_context(subprocess.Popen(command, stdout=log, stderr=log, cwd=self.work))
        self.cleanup.callback(process.kill)

    def write_credentials(self):
        (self.work / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps({
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": "api.crt"}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }))

    def start_servers(self):
        ranges = ",".join(SERVICE_RANGES[family] for family in self.families)
        loopback = {"IPv4": "127.0.0.1", "IPv6": "::1"}[self.families[0]]
        self.spawn("etcd", "etcd", "--unsafe-no-fsync")
        self.spawn("apiserver", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1",
                   f"--advertise-address={loopback}", "--endpoint-reconciler-type=none", "--authorization-mode=RBAC",
                   "--token-auth-file=tokens.csv", f"--service-cluster-ip-range={ranges}",
                   f"--tls-cert-file={self.certificate}", f"--tls-private-key-file={self.key}",
                   f"--service-account-key-file={self.certificate}", f"--service-account-signing-key-file={self.key}",
                   f"--service-account-issuer={SERVER}", "--disable-admission-plugins=TaintNodesByCondition")
        wait_for("the API server", self.is_ready, PATIENCE_S, POLL_S)

        flags = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        self.spawn("scheduler", "kube-scheduler", *flags)
        self.spawn("controllers", "kube-controller-manager", *flags, f"--controllers={CONTROLLERS}",
                   f"--root-ca-file={self.certificate}", "--use-service-account-credentials")

    def is_ready(self):
        with suppress(OSError):
            return self.request("GET", "/readyz")

    def add_machines(self):
        for node, zone in ZONES.items():
            # The scheduler prefers the large nodes of the first zone.
            capacity = {"cpu": "1000" if zone == "a" else "8", "memory": "1000Gi", "pods": "100"}
            labels = {"kubernetes.io/hostname": node, "topology.kubernetes.io/zone": zone}
            self.create("/api/v1/nodes", node, labels, status={"capacity": capacity})

        spec = {"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}
        for number in range(VOLUMES):
            self.create("/api/v1/persistentvolumes", f"volume-{number}", spec=spec)

    def add_service_monitor_type(self):
        """It accepts any fields, unlike the Prometheus Operator's definition."""
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        spec = {"group": "monitoring.coreos.com", "scope": "Namespaced",
                "names": {"kind": "ServiceMonitor", "plural": "servicemonitors"},
                "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}
        self.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "servicemonitors.monitoring.coreos.com",
                    spec=spec)
