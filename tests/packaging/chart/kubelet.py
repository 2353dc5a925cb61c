"""Stands in for the kubelets: runs the scheduled pods in the image's file system, and reports their status."""

import base64
import json
import math
import os
import re
import signal
import socket
import ssl
import sys
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from fractions import Fraction
from pathlib import Path
from types import SimpleNamespace
from urllib.error import HTTPError

from control_plane import in_url, node_address, ready_condition
from engine import Container, Spec
from pod_network import PodNetwork

UNITS = {"m": Fraction(1, 1000), "": 1, "k": 10**3, "M": 10**6, "G": 10**9, "Mi": 2**20, "Gi": 2**30}

# A kubelet does not verify the certificate of a pod that it probes.
PROBE_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
PROBE_TLS.check_hostname = False
PROBE_TLS.verify_mode = ssl.CERT_NONE


class Kubelet:
    def __init__(self, api, image, cleanup):
        self.api = api
        self.image = image
        # Other images than that one, by name.
        self.images = {}
        self.network = PodNetwork(api, cleanup)
        self.pods = {}
        # The logs of containers that have failed. None is restarted.
        self.crashes = []

        self.recordings = api.work / "recordings"
        self.recordings.mkdir()
        api.spawn("mock-api", "ip", "netns", "exec", self.network.namespace(self.network.api_slot), sys.executable,
                  Path(__file__).with_name("mock_api.py"), self.recordings, api.certificate, api.key)

        self.rounds = 0
        self.is_stopping = threading.Event()
        cleanup.push(self.remove_pods)
        self.loop = cleanup.enter_context(ThreadPoolExecutor()).submit(self.run)
        cleanup.callback(self.is_stopping.set)

    def check(self):
        if self.loop.done():
            self.loop.result()
        assert not self.crashes, self.crashes[0]

    def pod(self, name):
        """The first pod whose name starts like this."""
        return next((pod for pod in list(self.pods.values()) if pod.name.startswith(name)), None)

    def run(self):
        while not self.is_stopping.wait(1):
            scheduled = self.api.items("/api/v1/pods?fieldSelector=spec.nodeName!=")
            manifests = {manifest["metadata"]["uid"]: manifest for manifest in scheduled}
            for uid in self.pods.keys() - manifests.keys():
                self.pods.pop(uid).remove()
            for uid in manifests.keys() - self.pods.keys():
                self.pods[uid] = Pod(self, manifests[uid])

            self.network.update(self.pods.values())
            files = self.files()
            for uid, pod in self.pods.items():
                try:
                    pod.advance(files, is_deleted="deletionTimestamp" in manifests[uid]["metadata"])
                except HTTPError as error:
                    # The pod has been deleted or replaced since it was listed.
                    if error.code not in (404, 409):
                        raise
            self.rounds += 1

    def files(self):
        """The entries of all Secrets and ConfigMaps, by kind, namespace and name."""
        files = {}
        for kind, path, decode in (("secret", "secrets?fieldSelector=type=Opaque", base64.b64decode),
                                   ("configMap", "configmaps", str.encode)):
            for item in self.api.items(f"/api/v1/{path}"):
                entries = {key: decode(value) for key, value in item["data"].items()}
                files[kind, item["metadata"]["namespace"], item["metadata"]["name"]] = entries
        return files

    def remove_pods(self, failure, *_):
        for pod in self.pods.values():
            if failure and pod.container:
                print(f"--- {pod.name}\n{pod.container.log()[-1500:]}", file=sys.stderr)
        for pod in self.pods.values():
            pod.remove()


class Pod:
    def __init__(self, kubelet, manifest):
        self.kubelet = kubelet
        self.api = kubelet.api
        self.spec = manifest["spec"]
        self.name = manifest["metadata"]["name"]
        self.uid = manifest["metadata"]["uid"]
        self.namespace = manifest["metadata"]["namespace"]
        self.labels = manifest["metadata"].get("labels", {})
        self.path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        self.folder = self.api.work / "pods" / self.uid
        self.slot = kubelet.network.free.popleft()
        self.addresses = [kubelet.network.address(self.slot, family) for family in self.api.families]
        self.address = self.addresses[0]

        (self.main,) = self.spec["containers"]
        self.waiting = [*self.spec.get("initContainers", []), self.main]
        self.container = None
        self.phase = None
        self.is_ready = False
        self.is_terminating = False

    def advance(self, files, is_deleted):
        if is_deleted:
            self.terminate()
            return
        has_volumes = all(self.fill(volume, files) for volume in self.spec["volumes"])

        if self.container and self.container.is_running():
            if not self.waiting:
                self.report("Running", self.passes("readinessProbe") and self.passes("livenessProbe"))
        elif self.container and self.container.wait() != 0:
            self.kubelet.crashes.append(f"{self.name} has failed:\n{self.container.log()[-1500:]}")
        elif not self.waiting:
            self.report("Succeeded", is_ready=False)
        elif has_volumes:
            self.report("Pending", is_ready=False)
            self.start(self.waiting.pop(0))

    def terminate(self):
        pid = self.container and self.container.pid()
        if not pid:
            self.api.request("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})
        elif not self.is_terminating:
            self.is_terminating = True
            os.kill(pid, signal.SIGTERM)

    def remove(self):
        if self.container:
            self.container.stop(signal.SIGKILL)
        self.kubelet.network.free.append(self.slot)

    def report(self, phase, is_ready):
        if (phase, is_ready) != (self.phase, self.is_ready):
            status = {"phase": phase, "conditions": [ready_condition(is_ready)],
                      "podIP": self.address, "podIPs": [{"ip": address} for address in self.addresses]}
            self.api.request("PATCH", f"{self.path}/status", {"status": status})
            self.phase = phase
            self.is_ready = is_ready

    def start(self, container):
        env = {}
        for variable in container.get("env", []):
            source = variable.get("valueFrom")
            env[variable["name"]] = self.field(source) if source else expand(variable.get("value", ""), env)

        folders = {volume["name"]: self.folder_of(volume) for volume in self.spec["volumes"]}
        spec = Spec(
            names=[self.name],
            env=env,
            entrypoint=container.get("command"),
            command=[expand(argument, env) for argument in container.get("args", [])],
            user="{runAsUser}:{runAsGroup}".format_map(self.spec["securityContext"]),
            mounts=[(folders[mount["name"]], mount["mountPath"], "ro" if mount.get("readOnly") else "rw")
                    for mount in container["volumeMounts"]],
            is_read_only=container["securityContext"]["readOnlyRootFilesystem"],
        )

        # The containers of a pod share an address, and the engine has one folder for each address.
        network = self.kubelet.network
        image = self.kubelet.images.get(container["image"], self.kubelet.image)
        engine = SimpleNamespace(image=image, work=self.folder / container["name"], hosts=network.hosts)
        self.container = Container(engine, spec, network.namespace(self.slot), self.address).start()

    def field(self, source):
        if reference := source.get("resourceFieldRef"):
            return self.resource(reference)

        node = self.spec["nodeName"]
        fields = {"metadata.name": self.name, "spec.nodeName": node,
                  "status.hostIP": node_address(node, self.api.families[0])}
        fields |= {f"metadata.labels['{key}']": value for key, value in self.labels.items()}
        return fields[source["fieldRef"]["fieldPath"]]

    def resource(self, reference):
        """A missing limit is the node's capacity, and a missing request is 0."""
        assert reference["containerName"] == self.main["name"]
        kind, name = reference["resource"].split(".")
        capacity = self.api.get(f"/api/v1/nodes/{self.spec['nodeName']}")["status"]["allocatable"]
        amount = self.main["resources"].get(kind, {}).get(name, capacity[name] if kind == "limits" else "0")
        return str(math.ceil(quantity(amount) / (quantity(reference["divisor"]) or 1)))

    def port(self, name):
        return next(port["containerPort"] for port in self.main["ports"] if port["name"] == name)

    def passes(self, kind):
        probe = self.main.get(kind, {})
        with suppress(OSError):
            if tcp := probe.get("tcpSocket"):
                socket.create_connection((self.address, self.port(tcp["port"])), probe["timeoutSeconds"]).close()
            if http := probe.get("httpGet"):
                url = f"{http['scheme']}://{in_url(self.address)}:{self.port(http['port'])}{http['path']}"
                urllib.request.urlopen(url, context=PROBE_TLS, timeout=probe["timeoutSeconds"]).close()
            return True
        return False

    def folder_of(self, volume):
        """Every volume belongs to root and to the pod's fsGroup."""
        claim = volume.get("persistentVolumeClaim")
        folder = self.api.work / "claims" / claim["claimName"] if claim else self.folder / "volumes" / volume["name"]
        if not folder.exists():
            folder.mkdir(parents=True)
            os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
            folder.chmod(0o2775)
        return folder

    def fill(self, volume, files):
        """Writes or updates the files of a volume. False if a Secret, a ConfigMap or an entry is missing."""
        folder = self.folder_of(volume)
        for source in volume["projected"]["sources"] if "projected" in volume else [volume]:
            if token := source.get("serviceAccountToken"):
                self.write_token(folder / token["path"])

            for kind in source.keys() & {"secret", "configMap"}:
                reference = source[kind]
                entries = files.get((kind, self.namespace, reference.get("secretName") or reference["name"]), {})
                keys = {item["path"]: item["key"] for item in reference.get("items", [])}
                if not entries or not entries.keys() >= set(keys.values()):
                    return False
                for name in keys or entries:
                    replace(folder / name, entries[keys.get(name, name)], reference.get("defaultMode", 0o644))
        return True

    def write_token(self, file):
        """Also records for the mock what the real API server shows of the pod's node to this token."""
        if file.exists():
            return
        account = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/{self.spec['serviceAccountName']}"
        token = json.loads(self.api.request("POST", f"{account}/token", {"spec": {}}))["status"]["token"]
        path = f"/api/v1/nodes/{self.spec['nodeName']}?pretty=true"
        recording = json.dumps([token, path, self.api.request("GET", path, token=token)])
        replace(self.kubelet.recordings / f"{self.uid}.json", recording.encode(), 0o600)
        replace(file, token.encode(), 0o640)


def quantity(text):
    number, unit = re.fullmatch(r"(\d+)(\w*)", text).groups()
    return int(number) * UNITS[unit]


def expand(text, env):
    return re.sub(r"\$\$|\$\((\w+)\)", lambda match: env.get(match[1], match[0]) if match[1] else "$", text)


def replace(file, content, mode):
    if not file.exists() or file.read_bytes() != content:
        unfinished = file.with_name("..new")
        unfinished.write_bytes(content)
        unfinished.chmod(mode)
        unfinished.rename(file)
