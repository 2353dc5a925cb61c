"""Restores from the bucket, beside the running cluster."""

import json
import shutil
import time
from subprocess import CompletedProcess

from applications import Applications, judge_isolation
from deployment import Deployment, Endpoint
from harness import TlsBroker, wait_for


def run_drill(deployment: Deployment, applications: Applications) -> list[str]:
    """Judges a restored broker. It must have all that was acknowledged before the time that the metric claims."""
    transfer_count = len(applications.transfers.committed)
    job_count = len(applications.jobs.stored)
    await_restore_point(deployment)

    broker = TlsBroker(*deployment.settings, "remote.storage.drill=true", folder=deployment.work / "drill")
    broker.poll_seconds = 1
    deployment.run("cluster", "restore", "--drill", "--allow-uncovered", *broker.flags, *broker.configuration())
    with broker:
        endpoint = Endpoint(broker.bootstrap, broker.ca_file)
        complaints = [*applications.transfers.judge_restored(endpoint, transfer_count),
                      *applications.jobs.judge_restored(endpoint, job_count),
                      *judge_isolation(endpoint)]
        assert broker.stop() == 0

    shutil.rmtree(broker.data)
    return complaints


def hold_new_point(deployment: Deployment) -> int:
    await_restore_point(deployment)
    checked = check_restore(deployment, "--json")
    assert checked.returncode == 0, checked.stderr

    point = json.loads(checked.stdout)["point"]
    deployment.run("bucket", "hold", point, *bucket_flags(deployment))
    return point


def release_point(deployment: Deployment, point: int) -> list[str]:
    """Complains if the held point could not have been restored with the current master key."""
    checked = check_restore(deployment, f"--point={point}")
    deployment.run("bucket", "release", point, *bucket_flags(deployment))
    return [f"the held restore point {point}: {checked.stderr.strip()}"] if checked.returncode else []


def check_restore(deployment: Deployment, flag: str) -> CompletedProcess[str]:
    return deployment.run("cluster", "restore", "--check", "--secure", f"--data={deployment.work}/unused", flag,
                          *bucket_flags(deployment), check=False)


def bucket_flags(deployment: Deployment) -> list[str]:
    return [f"--set={setting}" for setting in deployment.settings]


def await_restore_point(deployment: Deployment) -> None:
    start = time.monotonic()

    def is_covered() -> bool:
        # The metric may be rounded down, and as old as the last collection.
        elapsed = time.monotonic() - start - 3
        ages = deployment.nodes[0].samples("highwater_restore_point_age_seconds")
        return any(age < elapsed for age in ages)

    wait_for("a new restore point", is_covered, 180, interval=3)
