"""Runs the pods that the chart describes."""

import json
import os
import subprocess

import yaml
from containers import PACKAGING, Container, instructions, running, survives_a_restart


def of_chart(*values):
    command = [os.environ["HELM"], "template", "logs", PACKAGING / "helm", "--namespace=shop", "--kube-version=1.28.0"]
    rendered = subprocess.run([*command, *values], check=True, stdout=subprocess.PIPE).stdout
    spec = next(it for it in yaml.safe_load_all(rendered) if it["kind"] == "StatefulSet")["spec"]
    container = spec["template"]["spec"]["containers"][0]
    ports = {it["name"]: it["containerPort"] for it in container["ports"]}
    assert container["volumeMounts"][0]["mountPath"] == instructions("VOLUME")[0]
    for index in range(spec["replicas"]):
        pod, env = f"logs-{index}", {}
        fields = {"metadata.name": pod, "metadata.labels['apps.kubernetes.io/pod-index']": str(index)}
        for it in container["env"]:
            value = it["value"] if "value" in it else fields[it["valueFrom"]["fieldRef"]["fieldPath"]]
            env[it["name"]] = value.replace("$(POD)", env.get("POD", ""))
        probe = ["is-ready", str(ports[container["readinessProbe"]["httpGet"]["port"]])]
        yield Container([pod, f"{pod}.{spec['serviceName']}.shop.svc.cluster.local"], env, container["args"], probe,
                        volume=(0, spec["template"]["spec"]["securityContext"]["fsGroup"], 0o2775))


def main():
    with running(list(of_chart("--set-json", 'config={"log.retention.ms": 604800001}'))) as pods:
        assert "604800001" in pods[0].output("highwater", "broker", "describe", "0")
        assert len(json.loads(pods[0].get("logs.shop.svc", "/console/api/cluster"))["brokers"]) == 3
        survives_a_restart(pods, 9092)


main()
