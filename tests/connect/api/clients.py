"""The Python clients `kafka-connect-py`, with its command `kc`, and `kafka_connect_api`."""

import json
import subprocess
import sys
from pathlib import Path

from harness import wait_for
from kafka_connect import KafkaConnect
from kafka_connect_api.kafka_connect_api import Api, Cluster, Connector
from script import SOURCE, SOURCE_CLASS


def kafka_connect_py_manages_a_connector(worker):
    client, config = KafkaConnect(worker.url), SOURCE | {"file": "first.txt", "topic": "first"}
    (worker.dir / "first.txt").write_text("a line\n")
    assert client.get_cluster_info()["kafka_cluster_id"]
    assert SOURCE_CLASS in [plugin["class"] for plugin in client.list_connector_plugins()]
    assert client.validate_connector_config(SOURCE_CLASS, config | {"name": "first"})["error_count"] == 0
    assert client.create_connector({"name": "first", "config": config})["type"] == "source"
    wait_for("the topic", lambda: client.list_connector_topics("first") == {"first": {"topics": ["first"]}})
    client.reset_connector_topics("first")
    client.update_connector("first", config | {"batch.size": 5})
    assert client.get_connector_config("first")["batch.size"] == "5"
    assert client.get_connector("first")["tasks"] == [task["id"] for task in client.list_connector_tasks("first")]
    for change, state in ((client.pause_all_connectors, "PAUSED"), (client.resume_all_connectors, "RUNNING")):
        change(pattern="first")
        wait_for(state, lambda state=state: client.get_connector_task_status("first", 0)["state"] == state)
        wait_for(f"a {state} connector", lambda state=state: "first" in client.list_connectors(state=state.lower()))
    assert client.restart_connector("first", include_tasks=True)["tasks"][0]["state"] == "RESTARTING"
    client.restart_connector("first")
    client.restart_connector_task("first", 0)
    worker.wait_for_tasks("first")
    listed = subprocess.check_output([Path(sys.executable).with_name("kc"), "--url", worker.url, "list", "--expand",
                                      "status"])
    assert json.loads(listed)["first"]["status"]["type"] == "source"
    client.stop_connector("first")
    wait_for("STOPPED", lambda: client.get_connector_status("first")["connector"]["state"] == "STOPPED")
    client.delete_connector("first")
    assert "first" not in client.list_connectors()


def kafka_connect_api_manages_a_connector(worker):
    cluster = Cluster(Api(url=worker.url))
    assert cluster.version.startswith("4.3.") and cluster.kafka_cluster
    connector = Connector(cluster, "second")
    assert "second" not in cluster.connectors
    connector.config = SOURCE | {"file": "second.txt"}
    assert connector.exists() and "second" in cluster.connectors and connector.connector_class == SOURCE_CLASS
    (task,) = wait_for("a task", lambda: connector.tasks)
    wait_for("a running task", task.is_running)
    assert task.config["file"] == "second.txt"
    connector.pause()
    wait_for("PAUSED", lambda: (connector.state, task.state) == ("PAUSED", "PAUSED"))
    connector.cycle_connector()
    wait_for("RUNNING", lambda: (connector.state, task.state) == ("RUNNING", "RUNNING"))
    assert cluster.set_logger_log_level("second", "DEBUG") == ["second"]
    cluster.root_logger = "WARN"
    assert (cluster.root_logger["level"], cluster.loggers["second"]["level"]) == ("WARN", "DEBUG")
    connector.delete()
    assert "second" not in cluster.connectors


CHECKS = [kafka_connect_py_manages_a_connector, kafka_connect_api_manages_a_connector]
