"""An update stops no ready pod while another one is down.

With podManagementPolicy Parallel, Kubernetes waits only for the pods with a higher index. While broker 0 was down, it
stopped brokers 2 and 1, and the quorum was lost twice. No container runs here: the test reports the pods' status.
"""

from cluster import APPS, CORE, NAMESPACE, Helm
from control_plane import PATIENCE_S, POLL_S, ready_condition
from harness import wait_for

STOPPING = "highwater.test/stopping"
REFUSAL = "logs-0 is not ready"


class Servers:
    """The pods of a StatefulSet."""

    def __init__(self, api, name):
        self.api = api
        self.name = name
        self.path = f"{APPS}/statefulsets/{name}"

    def uids(self):
        """By index. Also removes the pods that are terminating, as their kubelets would."""
        uids = {}
        for pod in self.api.items(f"{CORE}/pods"):
            metadata = pod["metadata"]
            name, _, index = metadata["name"].rpartition("-")
            if name == self.name and "deletionTimestamp" in metadata:
                self.api.request("DELETE", f"{CORE}/pods/{metadata['name']}", {"gracePeriodSeconds": 0})
            elif name == self.name:
                uids[int(index)] = metadata["uid"]
        return uids

    def wait_for(self, what, condition):
        return wait_for(f"{what} of {self.name}", condition, PATIENCE_S, POLL_S)

    def report(self, index, is_ready, phase="Running"):
        self.wait_for(f"pod {index}", lambda: index in self.uids())
        status = {"phase": phase, "conditions": [ready_condition(is_ready)]}
        self.api.request("PATCH", f"{CORE}/pods/{self.name}-{index}/status", {"status": status})

    def start(self, count):
        for index in range(count):
            self.report(index, is_ready=True)
        self.settle(count)

    def status(self):
        """None until the controller has acted on the current manifest. It writes the status after its deletions."""
        manifest = self.api.get(self.path)
        is_current = manifest["status"].get("observedGeneration") == manifest["metadata"]["generation"]
        return manifest["status"] if is_current else None

    def healthy(self):
        budget = self.api.get(f"/apis/policy/v1/namespaces/{NAMESPACE}/poddisruptionbudgets/{self.name}")
        return budget["status"]["currentHealthy"]

    def settle(self, available):
        def is_current():
            status = self.status()
            assert self.uids() == before, f"a pod of {self.name} has been deleted"
            return status and status["availableReplicas"] == self.healthy() == available

        before = self.uids()
        self.wait_for("the status", is_current)

    def assert_held(self, before, available):
        self.settle(available)
        assert self.uids() == before, f"a pod of {self.name} has been deleted"

    def replaced(self, before, index):
        """Waits until this pod and no other has been replaced, and returns the new ids."""
        self.wait_for(f"a new pod {index}", lambda: self.uids().get(index, before[index]) != before[index])
        after = self.uids()
        assert after | {index: before[index]} == before, (before, after)
        return after

    def roll(self, before, *indexes):
        for index in indexes:
            before = self.replaced(before, index)
            self.report(index, is_ready=True)
        self.settle(len(before))

    def delete(self, index):
        """As kubectl does."""
        self.api.request("DELETE", f"{CORE}/pods/{self.name}-{index}", {"propagationPolicy": "Background"})


class Scenario:
    def __init__(self, api, helm):
        self.api = api
        self.release = Helm(api, helm, "logs")
        self.brokers = Servers(api, "logs")
        self.changes = 0

    def upgrade(self, values):
        result = self.release.try_upgrade(values)
        assert result.returncode == 0, result.stderr

    def change(self):
        """Values that change the brokers' pod template."""
        self.changes += 1
        return {"config": {"num.partitions": self.changes}}

    def break_broker(self, index, phase="Running"):
        self.brokers.report(index, is_ready=False, phase=phase)
        self.brokers.settle(2)
        return self.brokers.uids()


def update_waits_for_a_broker_that_is_down(scenario):
    before = scenario.break_broker(0)
    scenario.upgrade(scenario.change())
    scenario.brokers.assert_held(before, 2)

    scenario.brokers.report(0, is_ready=True)
    scenario.brokers.roll(before, 2, 1, 0)


def update_waits_for_a_broker_that_fails_meanwhile(scenario):
    brokers = scenario.brokers
    before = brokers.uids()
    scenario.upgrade(scenario.change())
    before = brokers.replaced(before, 2)

    brokers.report(0, is_ready=False)
    brokers.report(2, is_ready=True)
    brokers.assert_held(before, 2)

    brokers.report(0, is_ready=True)
    brokers.roll(before, 1, 0)


def update_waits_for_a_broker_that_is_being_evicted(scenario):
    """A pod stays ready for a while after its eviction."""
    brokers = scenario.brokers
    pod = f"{CORE}/pods/logs-0"
    before = brokers.uids()
    scenario.api.request("PATCH", pod, {"metadata": {"finalizers": [STOPPING]}})
    scenario.api.create(f"{pod}/eviction", "logs-0", apiVersion="policy/v1", kind="Eviction")
    brokers.wait_for("the budget", lambda: brokers.healthy() == 2)

    scenario.upgrade(scenario.change())
    brokers.wait_for("the status", brokers.status)
    assert brokers.uids() == {1: before[1], 2: before[2]}

    scenario.api.request("PATCH", pod, {"metadata": {"finalizers": None}})
    brokers.roll(before, 0, 2, 1)


def rollback_waits_and_repairs_a_pending_broker(scenario):
    before = scenario.break_broker(1, phase="Pending")
    scenario.release.run("rollback")
    scenario.brokers.assert_held(before, 2)

    scenario.brokers.delete(1)
    scenario.brokers.roll(before, 1, 2, 0)


def broken_update_can_be_corrected(scenario):
    before = scenario.brokers.uids()
    scenario.upgrade(scenario.change())
    before = scenario.brokers.replaced(before, 2)

    scenario.upgrade(scenario.change())
    scenario.brokers.roll(before, 2, 1, 0)


def operator_can_delete_a_ready_pod(scenario):
    before = scenario.break_broker(0)
    scenario.brokers.delete(1)
    scenario.brokers.replaced(before, 1)
    scenario.brokers.start(3)


def sql_servers_wait_too(scenario):
    servers = Servers(scenario.api, "logs-sql")
    servers.start(2)
    servers.report(0, is_ready=False)
    servers.settle(1)
    before = servers.uids()
    scenario.upgrade({"sql": {"config": {"ksql.service.id": "other"}}})
    servers.assert_held(before, 1)

    servers.report(0, is_ready=True)
    servers.roll(before, 1, 0)


def upgrade_is_refused_without_the_policy(scenario):
    brokers = scenario.brokers
    before = scenario.break_broker(0)
    scenario.upgrade({"admissionPolicy": False})
    scenario.release.assert_refused(scenario.change(), REFUSAL)

    # The documented way to repair the broker with an upgrade.
    on_delete = {"type": "OnDelete", "rollingUpdate": None}
    scenario.api.request("PATCH", brokers.path, {"spec": {"updateStrategy": on_delete}})
    scenario.upgrade(scenario.change())
    brokers.assert_held(before, 2)
    brokers.delete(0)
    brokers.roll(before, 0)

    before = brokers.uids()
    scenario.api.request("PATCH", brokers.path, {"spec": {"updateStrategy": None}})
    brokers.roll(before, 2, 1)

    broken_update_can_be_corrected(scenario)
    scenario.upgrade({"admissionPolicy": True})


def pods_end_with_their_release_although_one_is_down(scenario):
    scenario.break_broker(0)
    scenario.upgrade({"replicas": 2})
    scenario.brokers.wait_for("fewer pods", lambda: scenario.brokers.uids().keys() == {0, 1})

    scenario.release.run("uninstall")
    scenario.brokers.wait_for("the end of the pods", lambda: not scenario.brokers.uids())


def install(scenario):
    scenario.upgrade({"sql": {"enabled": True, "replicas": 2}, "security": {"enabled": False}})
    scenario.brokers.start(3)


def check(api, helm):
    api.create("/api/v1/namespaces", NAMESPACE)
    scenario = Scenario(api, helm)
    for step in (
        install,
        update_waits_for_a_broker_that_is_down,
        update_waits_for_a_broker_that_fails_meanwhile,
        update_waits_for_a_broker_that_is_being_evicted,
        rollback_waits_and_repairs_a_pending_broker,
        broken_update_can_be_corrected,
        operator_can_delete_a_ready_pod,
        sql_servers_wait_too,
        upgrade_is_refused_without_the_policy,
        pods_end_with_their_release_although_one_is_down,
        # An API server stops watching the budgets for good once no policy has them as parameters.
        install,
        update_waits_for_a_broker_that_is_down,
    ):
        print(f"chart: {step.__name__}", flush=True)
        step(scenario)
