"""A secured platform with the chart and the programs of an earlier commit is upgraded while it serves."""

import os
import signal
import subprocess

from clients import Client, check_pipeline
from cluster import CHART, CORE, Release
from upgrade import Writer

OLD_IMAGE = "highwater:old"
NEW_IMAGE = "highwater:new"
VALUES = {"security": {"enabled": True}, "connect": {"enabled": True, "replicas": 1}, "sql": {"enabled": True}}


def unpack_chart(commit, folder):
    archive = subprocess.run(["git", "archive", commit, "."], cwd=CHART, capture_output=True, check=True).stdout
    folder.mkdir()
    subprocess.run(["tar", "-x"], cwd=folder, input=archive, check=True)
    return folder


def check(cluster, helm, commit, old_image):
    cluster.kubelet.images[OLD_IMAGE] = old_image
    release = Release(cluster, helm, "logs")
    release.chart = unpack_chart(commit, cluster.api.work / "chart")
    release.upgrade(VALUES | {"image": OLD_IMAGE})

    authority = cluster.api.get(f"{CORE}/configmaps/logs-ca")["data"]["ca.crt"]
    login = ("admin", cluster.secret("logs-passwords", "admin"), authority)
    client = Client(cluster.inside, "logs.shop.svc:9092", login)
    writer = Writer(client)
    writer.write()

    release.chart = CHART
    check_refusal(cluster, release)

    # The values that are reused lack those that the chart has got since.
    release.upgrade({"image": NEW_IMAGE}, meanwhile=writer.write)
    writer.verify(client)
    check_pipeline(cluster, client, "logs")
    assert len(cluster.api.items("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings")) == 2

    # A policy that admits the clients' IPv4 addresses would reject them if they came by IPv6.
    release.upgrade(VALUES, meanwhile=writer.write, reuse="--reset-values")
    writer.verify(client)
    assert {tuple(service["spec"]["ipFamilies"]) for service in cluster.api.items(f"{CORE}/services")} == {("IPv4",)}
    release.uninstall()


def check_refusal(cluster, release):
    """The old chart has no policy that would hold the update."""
    broker = cluster.kubelet.pod("logs-0")
    os.kill(broker.container.pid(), signal.SIGSTOP)
    cluster.wait_for("an unready broker", lambda: not broker.is_ready)
    release.assert_refused({"image": NEW_IMAGE}, "logs-0 is not ready")

    os.kill(broker.container.pid(), signal.SIGCONT)
    cluster.wait_for("ready pods", release.is_rolled_out)
