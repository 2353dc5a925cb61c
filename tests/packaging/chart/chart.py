"""chart.py BINARIES HELM_3 HELM_4 PART..."""

import ctypes
import os
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import ipv6
import previous
import secured
import shards
import updates
import upgrade
import values
from cluster import Cluster
from control_plane import ControlPlane
from engine import built_image
from kubelet import Kubelet
from net_cluster import ip

BIN, HELM_3, HELM_4 = map(Path, sys.argv[1:4])
CLONE_NEWNET = 0x40000000


def enter_new_network():
    """It has no route to anything else, so that nobody else reaches the control plane."""
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "the suite needs root"
    ip("link", "set", "lo", "up")
    os.environ["no_proxy"] = "*"


def start_control_plane(cleanup, families=("IPv4",)):
    work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="highwater-chart-")))
    enter_new_network()
    return ControlPlane(work, cleanup, families)


def start_cluster(cleanup, families=("IPv4",)):
    image = cleanup.enter_context(built_image(BIN))
    api = start_control_plane(cleanup, families)
    return Cluster(api, Kubelet(api, image, cleanup))


def main():
    for part in sys.argv[4:]:
        with ExitStack() as cleanup:
            match part:
                case "values":
                    values.check(HELM_3)
                    values.check(HELM_4)
                case "updates":
                    updates.check(start_control_plane(cleanup), HELM_4)
                case "upgrade":
                    upgrade.check(start_cluster(cleanup), HELM_3)
                case "secured":
                    secured.check(start_cluster(cleanup), HELM_4)
                case "ipv6":
                    ipv6.check_single_stack(start_cluster(cleanup, ["IPv6"]), HELM_4)
                case "dual-stack":
                    ipv6.check_dual_stack(start_cluster(cleanup, ["IPv4", "IPv6"]), HELM_3)
                case "shards":
                    shards.check(start_cluster(cleanup), HELM_4)
                case "previous":
                    old_image = cleanup.enter_context(built_image(Path(os.environ["OLD_HIGHWATER"]).parent))
                    previous.check(start_cluster(cleanup, ["IPv4", "IPv6"]), HELM_3, os.environ["RELEASE"], old_image)
                case _:
                    sys.exit(f"chart: there is no part {part}")
        print(f"chart: the part {part} has passed", flush=True)


main()
