"""Stands in for the network plug-in, kube-proxy, load balancers and DNS, with nftables and one hosts file."""

import subprocess
from collections import deque

from control_plane import ZONES, node_address
from net_cluster import Network

SLOTS = range(1, 25)
# The file is mounted, so it is overwritten in place, and keeps its length for those who read it meanwhile.
HOSTS_BYTES = 8192
DNS_ANNOTATION = "external-dns.alpha.kubernetes.io/hostname"
# The name of the first node.
NODE_HOST = "nodes.test"


def selects(selector, labels):
    assert set(selector) <= {"matchLabels"}, selector
    return selector.get("matchLabels", {}).items() <= labels.items()


class PodNetwork:
    def __init__(self, api, cleanup):
        self.api = api
        self.network = Network(SLOTS)
        # In turn, so that a new pod has another address than the one it replaces.
        self.free = deque(SLOTS)
        self.api_slot = self.free.popleft()
        self.kubelet = self.address(254)
        self.hosts = api.work / "hosts"
        self.hosts.touch(0o644)
        self.rules = {}

        cleanup.callback(self.network.down)
        self.network.up()
        for slot in SLOTS:
            self.network.inside(slot, "route", "add", "default", "via", self.kubelet)

    def address(self, slot):
        return self.network.address("o", slot)

    def namespace(self, slot):
        return self.network.namespace(slot)

    def update(self, pods):
        names = {"localhost": "127.0.0.1", "kubernetes.default.svc": self.address(self.api_slot),
                 NODE_HOST: node_address("node-1")}
        routes = []
        slices = self.api.items("/apis/discovery.k8s.io/v1/endpointslices")
        for service in self.api.items("/api/v1/services"):
            for part in slices:
                if part["metadata"]["ownerReferences"][0]["uid"] == service["metadata"]["uid"]:
                    ready = [endpoint for endpoint in part["endpoints"] or [] if endpoint["conditions"]["ready"]]
                    names.update(names_of(service, ready))
                    routes.extend(routes_of(service, ready))

        with self.hosts.open("r+") as hosts:
            hosts.write("".join(f"{address} {name}\n" for name, address in names.items()).ljust(HOSTS_BYTES, "\n"))

        policies = self.api.items("/apis/networking.k8s.io/v1/networkpolicies")
        for pod in pods:
            self.apply(pod.slot, routes, filters_of(pod, policies, pods))

    def apply(self, slot, routes, filters):
        rules = "\n".join([
            "table ip pod", "delete table ip pod", "table ip pod {",
            "chain services { type nat hook output priority -100;", *routes, "}",
            "chain policies { type filter hook input priority 0;",
            "iif lo accept", f"ip saddr {self.kubelet} accept", *filters, "}", "}", ""])
        if self.rules.get(slot) != rules:
            command = ["ip", "netns", "exec", self.namespace(slot), "nft", "-f", "-"]
            subprocess.run(command, input=rules, text=True, check=True)
            self.rules[slot] = rules


def names_of(service, endpoints):
    metadata = service["metadata"]
    address = service["spec"]["clusterIP"]
    host = f"{metadata['name']}.{metadata['namespace']}.svc"
    if address == "None":
        return {f"{endpoint['hostname']}.{host}.cluster.local": endpoint["addresses"][0] for endpoint in endpoints}
    if service["spec"]["type"] == "LoadBalancer":
        return {metadata["annotations"][DNS_ANNOTATION]: address}
    return {host: address, f"{host}.cluster.local": address}


def routes_of(service, endpoints):
    spec = service["spec"]
    if spec["clusterIP"] == "None" or not endpoints:
        return
    choices = ", ".join(f"{index}: {endpoint['addresses'][0]}" for index, endpoint in enumerate(endpoints))
    is_local = spec.get("externalTrafficPolicy") == "Local"
    nodes = [endpoint["nodeName"] for endpoint in endpoints] if is_local else ZONES

    for port in spec["ports"]:
        target = f"dnat to numgen inc mod {len(endpoints)} map {{ {choices} }} : {port['targetPort']}"
        yield f"ip daddr {spec['clusterIP']} tcp dport {port['port']} {target}"
        if spec["type"] == "NodePort":
            for node in nodes:
                yield f"ip daddr {node_address(node)} tcp dport {port['nodePort']} {target}"


def filters_of(pod, policies, pods):
    specs = [policy["spec"] for policy in policies
             if policy["metadata"]["namespace"] == pod.namespace and selects(policy["spec"]["podSelector"], pod.labels)]
    for spec in specs:
        for rule in spec["ingress"]:
            ports = ", ".join(str(port["port"]) for port in rule["ports"])
            for peer in rule.get("from") or [{"ipBlock": {"cidr": "0.0.0.0/0"}}]:
                for source in sources_of(peer, pod.namespace, pods):
                    yield f"ip saddr {source} tcp dport {{ {ports} }} accept"
    if specs:
        yield "tcp flags & (syn | ack) == syn reject with tcp reset"


def sources_of(peer, namespace, pods):
    if "ipBlock" in peer:
        return [peer["ipBlock"]["cidr"]]
    label = "kubernetes.io/metadata.name"
    namespaces = peer.get("namespaceSelector", {"matchLabels": {label: namespace}})
    return [pod.address for pod in pods
            if selects(namespaces, {label: pod.namespace}) and selects(peer.get("podSelector", {}), pod.labels)]
