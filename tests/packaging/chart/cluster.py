"""What an operator does with a Kubernetes cluster: Helm releases, Secrets, and pods with clients."""

import base64
import json
import subprocess
from pathlib import Path

from control_plane import PATIENCE_S, POLL_S
from harness import wait_for

CHART = Path(__file__).resolve().parents[3] / "packaging/helm"
NAMESPACE = "shop"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
APPS = f"/apis/apps/v1/namespaces/{NAMESPACE}"


class Cluster:
    """It has a pod for clients in the releases' namespace, and in each of three others."""

    def __init__(self, api, kubelet):
        self.api = api
        self.kubelet = kubelet
        self.inside = self.add_client(NAMESPACE)
        self.outside = self.add_client("outside")
        self.monitoring = self.add_client("monitoring")
        self.ingress = self.add_client("ingress")

    def wait_for(self, what, condition):
        def checked():
            self.kubelet.check()
            return condition()

        return wait_for(what, checked, PATIENCE_S, POLL_S)

    def add_client(self, namespace):
        self.api.create("/api/v1/namespaces", namespace, {"pod-security.kubernetes.io/enforce": "restricted"})
        self.wait_for("the default account", lambda: self.api.items(f"/api/v1/namespaces/{namespace}/serviceaccounts"))

        name = f"client-{namespace}"
        self.api.create(f"/api/v1/namespaces/{namespace}/pods", name, spec={
            "automountServiceAccountToken": False,
            "securityContext": {"runAsNonRoot": True, "runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 1000,
                                "seccompProfile": {"type": "RuntimeDefault"}},
            "volumes": [{"name": "data", "emptyDir": {}}],
            "containers": [{
                "name": "client", "image": "highwater", "command": ["sleep", "infinity"],
                "volumeMounts": [{"name": "data", "mountPath": "/var/lib/kafka/data"}],
                "securityContext": {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": False,
                                    "capabilities": {"drop": ["ALL"]}},
            }],
        })
        pod = self.wait_for(name, lambda: self.kubelet.pod(name))
        return self.wait_for(name, lambda: pod.container)

    def add_secret(self, name, entries):
        self.api.create(f"{CORE}/secrets", name, stringData=entries)

    def secret(self, name, key):
        return base64.b64decode(self.api.get(f"{CORE}/secrets/{name}")["data"][key]).decode()

    def container(self, name):
        return self.kubelet.pod(name).container

    def pods(self, release):
        return [pod for pod in list(self.kubelet.pods.values()) if pod.name.startswith(f"{release}-")]

    def exposed_text(self, release):
        """What can be seen without access to Secrets: manifests, logs, and the servers' arguments and variables."""
        texts = [self.api.request("GET", f"{CORE}/{kind}") for kind in ("pods", "configmaps")]
        for pod in self.pods(release):
            texts += [log.read_text() for log in pod.folder.glob(f"*/{pod.address}/log")]
            if pid := pod.container.pid():
                texts += [Path(f"/proc/{pid}/{file}").read_text() for file in ("cmdline", "environ")]
        return "\n".join(texts)


class Helm:
    """The commands for a release that do not wait for its pods."""

    def __init__(self, api, helm, name):
        self.name = name
        self.chart = CHART
        self.command = [helm, f"--kubeconfig={api.kubeconfig}", f"--namespace={NAMESPACE}"]

    def run(self, verb):
        subprocess.run([*self.command, verb, self.name], capture_output=True, check=True)

    def try_upgrade(self, values, reuse="--reuse-values"):
        command = [*self.command, "upgrade", "--install", reuse, self.name, self.chart, "--values=-"]
        return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)

    def assert_refused(self, values, reason, **options):
        result = self.try_upgrade(values, **options)
        assert result.returncode != 0 and reason in result.stderr, result


class Release(Helm):
    def __init__(self, cluster, helm, name):
        super().__init__(cluster.api, helm, name)
        self.cluster = cluster

    def upgrade(self, values, meanwhile=lambda: None, **options):
        result = self.try_upgrade(values, **options)
        assert result.returncode == 0, result.stderr

        def is_done():
            meanwhile()
            return self.is_rolled_out()

        self.cluster.wait_for(f"the rollout of {values}", is_done)

        # A whole round brings the Services and the policies up to date.
        rounds = self.cluster.kubelet.rounds
        self.cluster.wait_for("the network", lambda: self.cluster.kubelet.rounds > rounds + 1)

    def is_rolled_out(self):
        api = self.cluster.api
        for workload in api.items(f"{APPS}/statefulsets") + api.items(f"{APPS}/deployments"):
            status = workload["status"]
            counts = {status.get(key, 0) for key in ("replicas", "updatedReplicas", "readyReplicas")}
            is_observed = status.get("observedGeneration") == workload["metadata"]["generation"]
            if not is_observed or counts != {workload["spec"]["replicas"]}:
                return False
        return all(job["status"].get("succeeded") for job in api.items("/apis/batch/v1/jobs"))

    def uninstall(self):
        self.run("uninstall")
        self.cluster.wait_for("the end of the pods", lambda: not self.cluster.pods(self.name))
