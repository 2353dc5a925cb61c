"""Releases in clusters with only IPv6, and with both families.

A broker advertised its node's IPv6 address without brackets, and the Services had only the primary family.
"""

from clients import Client, check_every_broker, check_pipeline, open_ports
from cluster import CORE, Release
from control_plane import in_url, node_address

NODE_PORTS = {"enabled": True, "type": "NodePort"}
SERVICES = {"connect": {"enabled": True, "replicas": 1}, "sql": {"enabled": True}}


def node_port(cluster, family):
    node = cluster.kubelet.pod("logs-0").spec["nodeName"]
    return f"{in_url(node_address(node, family))}:30094"


def check_single_stack(cluster, helm):
    release = Release(cluster, helm, "logs")
    release.upgrade({"external": NODE_PORTS | {"allowInsecure": True}, "racks": {"enabled": True}})
    outsider = Client(cluster.outside, node_port(cluster, "IPv6"))
    check_every_broker(outsider, "outside")
    nodes = {node_address(cluster.kubelet.pod(f"logs-{n}").spec["nodeName"], "IPv6") for n in range(3)}
    assert {broker["host"] for broker in outsider.brokers()} == nodes
    release.uninstall()

    # The certificate must have the external host as an address, not as a name.
    host = node_address("node-1", "IPv6")
    release = Release(cluster, helm, "safe")
    release.upgrade(SERVICES | {"security": {"enabled": True}, "external": NODE_PORTS | {"host": host},
                                "sql": {"enabled": True, "replicas": 2}})
    authority = cluster.api.get(f"{CORE}/configmaps/safe-ca")["data"]["ca.crt"]
    login = ("admin", cluster.secret("safe-passwords", "admin"), authority)
    check_pipeline(cluster, Client(cluster.inside, "safe.shop.svc:9092", login), "safe")
    check_every_broker(Client(cluster.outside, f"[{host}]:30094", login), "outside")
    assert open_ports(cluster.inside, cluster.kubelet.pod("safe-0")) == {8081, 9092, 9094, 9404}
    assert open_ports(cluster.inside, cluster.kubelet.pod("safe-sql")) == {5433, 8088}
    release.uninstall()


def check_dual_stack(cluster, helm):
    release = Release(cluster, helm, "logs")
    release.upgrade(SERVICES | {"external": NODE_PORTS | {"allowInsecure": True}})

    for service in cluster.api.items(f"{CORE}/services"):
        spec = service["spec"]
        assert spec["ipFamilies"] == ["IPv4", "IPv6"], service["metadata"]["name"]
        for address in set(spec["clusterIPs"]) - {"None"}:
            for port in spec["ports"]:
                cluster.inside.output("nc", "-z", address, str(port["port"]))

    check_pipeline(cluster, Client(cluster.inside, "logs.shop.svc:9092"), "logs")
    for family in cluster.api.families:
        check_every_broker(Client(cluster.outside, node_port(cluster, family)), family)
    release.uninstall()
