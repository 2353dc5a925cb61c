"""Stands in for the network plug-in, kube-proxy, load balancers and DNS, with nftables and one hosts file."""

import subprocess
from collections import deque

from control_plane import ZONES, family_of, node_address
from net_cluster import Network, ip

SLOTS = range(1, 25)
# The file is mounted, so it is overwritten in place, and keeps its length for those who read it meanwhile.
HOSTS_BYTES = 8192
DNS_ANNOTATION = "external-dns.alpha.kubernetes.io/hostname"
# The name of the first node.
NODE_HOST = "nodes.test"
NFT_FAMILIES = {"IPv4": "ip", "IPv6": "ip6"}
EVERYBODY = [{"ipBlock": {"cidr": "0.0.0.0/0"}}, {"ipBlock": {"cidr": "::/0"}}]
KUBELET_SLOT = 254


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
        self.hosts = api.work / "hosts"
        self.hosts.touch(0o644)
        self.rules = {}

        cleanup.callback(self.network.down)
        self.network.up()
        if "IPv6" in api.families:
            ip("address", "add", f"{self.address(KUBELET_SLOT, 'IPv6')}/64", "dev", f"{self.network.name}o", "nodad")
        for slot in SLOTS:
            self.connect(slot)

    def connect(self, slot):
        if "IPv6" in self.api.families:
            self.network.inside(slot, "address", "add", f"{self.address(slot, 'IPv6')}/64", "dev", "etho", "nodad")
        if "IPv4" not in self.api.families:
            self.network.inside(slot, "-4", "address", "flush", "scope", "global")
        for family in self.api.families:
            self.network.inside(slot, "route", "add", "default", "via", self.address(KUBELET_SLOT, family))

    def address(self, slot, family):
        return self.network.address("o", slot) if family == "IPv4" else f"fd00:213::{slot}"

    def namespace(self, slot):
        return self.network.namespace(slot)

    def update(self, pods):
        primary = self.api.families[0]
        names = [("localhost", "127.0.0.1"), ("kubernetes.default.svc", self.address(self.api_slot, primary)),
                 (NODE_HOST, node_address("node-1", primary))]
        routes = {family: [] for family in self.api.families}
        slices = self.api.items("/apis/discovery.k8s.io/v1/endpointslices")
        for service in self.api.items("/api/v1/services"):
            for part in slices:
                if part["metadata"]["ownerReferences"][0]["uid"] == service["metadata"]["uid"]:
                    ready = [endpoint for endpoint in part["endpoints"] or [] if endpoint["conditions"]["ready"]]
                    family = part["addressType"]
                    names.extend(names_of(service, ready, family).items())
                    routes[family].extend(routes_of(service, ready, family))

        with self.hosts.open("r+") as hosts:
            hosts.write("".join(f"{address} {name}\n" for name, address in names).ljust(HOSTS_BYTES, "\n"))

        policies = self.api.items("/apis/networking.k8s.io/v1/networkpolicies")
        for pod in pods:
            for family in self.api.families:
                self.apply(pod.slot, family, routes[family], filters_of(pod, policies, pods, family))

    def apply(self, slot, family, routes, filters):
        nft = NFT_FAMILIES[family]
        rules = "\n".join([
            f"table {nft} pod", f"delete table {nft} pod", f"table {nft} pod {{",
            "chain services { type nat hook output priority -100;", *routes, "}",
            "chain policies { type filter hook input priority 0;",
            "iif lo accept", f"{nft} saddr {self.address(KUBELET_SLOT, family)} accept", *filters, "}", "}", ""])
        if self.rules.get((slot, family)) != rules:
            command = ["ip", "netns", "exec", self.namespace(slot), "nft", "-f", "-"]
            subprocess.run(command, input=rules, text=True, check=True)
            self.rules[slot, family] = rules


def cluster_address(service, family):
    spec = service["spec"]
    return "None" if spec["clusterIP"] == "None" else spec["clusterIPs"][spec["ipFamilies"].index(family)]


def names_of(service, endpoints, family):
    metadata = service["metadata"]
    address = cluster_address(service, family)
    host = f"{metadata['name']}.{metadata['namespace']}.svc"
    if address == "None":
        return {f"{endpoint['hostname']}.{host}.cluster.local": endpoint["addresses"][0] for endpoint in endpoints}
    if service["spec"]["type"] == "LoadBalancer":
        return {metadata["annotations"][DNS_ANNOTATION]: address}
    return {host: address, f"{host}.cluster.local": address}


def routes_of(service, endpoints, family):
    spec = service["spec"]
    if spec["clusterIP"] == "None" or not endpoints:
        return
    choices = ", ".join(f"{index}: {endpoint['addresses'][0]}" for index, endpoint in enumerate(endpoints))
    nft = NFT_FAMILIES[family]
    is_local = spec.get("externalTrafficPolicy") == "Local"
    nodes = [endpoint["nodeName"] for endpoint in endpoints] if is_local else ZONES

    for port in spec["ports"]:
        target = f"dnat to numgen inc mod {len(endpoints)} map {{ {choices} }} : {port['targetPort']}"
        yield f"{nft} daddr {cluster_address(service, family)} tcp dport {port['port']} {target}"
        if spec["type"] == "NodePort":
            for node in nodes:
                yield f"{nft} daddr {node_address(node, family)} tcp dport {port['nodePort']} {target}"


def filters_of(pod, policies, pods, family):
    specs = [policy["spec"] for policy in policies
             if policy["metadata"]["namespace"] == pod.namespace and selects(policy["spec"]["podSelector"], pod.labels)]
    for spec in specs:
        for rule in spec["ingress"]:
            ports = ", ".join(str(port["port"]) for port in rule["ports"])
            for peer in rule.get("from") or EVERYBODY:
                for source in sources_of(peer, pod.namespace, pods):
                    if family_of(source) == family:
                        yield f"{NFT_FAMILIES[family]} saddr {source} tcp dport {{ {ports} }} accept"
    if specs:
        yield "tcp flags & (syn | ack) == syn reject with tcp reset"


def sources_of(peer, namespace, pods):
    if "ipBlock" in peer:
        return [peer["ipBlock"]["cidr"]]
    label = "kubernetes.io/metadata.name"
    namespaces = peer.get("namespaceSelector", {"matchLabels": {label: namespace}})
    return [address for pod in pods for address in pod.addresses
            if selects(namespaces, {label: pod.namespace}) and selects(peer.get("podSelector", {}), pod.labels)]
