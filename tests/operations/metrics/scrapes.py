"""Has Prometheus watch a cluster: `scrapes.py HIGHWATER [SCREENSHOT]`. See `run`."""

import contextlib
import json
import subprocess
import sys
import time
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

from local_cluster import LocalCluster
from ports import free_ports

PATIENCE_S = 60
LAG = "highwater_group_lag_records"
OUT_OF_SYNC = "sum(kafka_server_replicamanager_underreplicatedpartitions)"
# This cluster has no consumer group with members, no passwords, no certificates and no transactions.
WITHOUT_SERIES = ("highwater_group_members", "highwater_client_failed_logins", "highwater_certificate_expiry",
                  "highwater_open_transactions", "highwater_oldest_open_transaction")
FENCED = "sum(kafka_controller_kafkacontroller_fencedbrokercount)"
SHRINKS = "kafka_server_replicamanager_isrshrinks_total"
WRITTEN = "rate(kafka_server_brokertopicmetrics_messagesin_total[3s])"


def get(port, target):
    return build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}{target}", timeout=10).read()


class Prometheus:
    """A server that scrapes these ports twice a second."""

    def __init__(self, directory, targets, port, rules):
        self.port, config = port, directory / "prometheus.yml"
        job = {"job_name": "highwater", "static_configs": [{"targets": [f"127.0.0.1:{target}" for target in targets]}]}
        config.write_text(json.dumps({"global": {"scrape_interval": "500ms"}, "rule_files": [str(rules)], "scrape_configs": [job]}))
        self.command = ["prometheus", f"--config.file={config}", f"--storage.tsdb.path={directory}/series",
                        f"--web.listen-address=127.0.0.1:{port}", "--log.level=error"]

    def values(self, query):
        answer = json.loads(get(self.port, "/api/v1/query?" + urlencode({"query": query})))
        return sorted(float(series["value"][1]) for series in answer["data"]["result"])

    def expect(self, query, expected):
        end, found = time.monotonic() + PATIENCE_S, None
        while found != expected:
            assert time.monotonic() < end, f"{query} is {found}, not {expected}"
            time.sleep(0.2)
            with contextlib.suppress(OSError):
                found = self.values(query)
        print(f"{query} = {expected}")

    def screenshot(self, path, queries, seconds):
        graphs = {f"g{number}.{key}": value for number, query in enumerate(queries)
                  for key, value in {"expr": query, "tab": 0, "range_input": f"{seconds}s"}.items()}
        subprocess.run(["chromium", "--headless", "--no-sandbox", "--virtual-time-budget=10000", f"--screenshot={path}",
                        f"--window-size=1100,{90 + 780 * len(queries)}",
                        f"http://127.0.0.1:{self.port}/classic/graph?{urlencode(graphs)}"], capture_output=True, check=True)


@contextlib.contextmanager
def running(command):
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def main(binary, screenshot=None):
    def command(*words):
        return [binary, *words, "--bootstrap", cluster.bootstrap]

    def start(broker):
        cluster.start("--only", str(broker), "--set", f"metrics.listener=127.0.0.1:{ports[broker]}",
                      "--set", f"remote.storage.url=file://{cluster.dir}/bucket")

    def linger():
        time.sleep(8 if screenshot else 0)

    with LocalCluster(binary) as cluster:
        ports, rules = free_ports(4), Path(cluster.dir) / "rules.yml"
        cluster.command("stop")
        for broker in 1, 2, 3:
            start(broker)
        rules.write_bytes(subprocess.check_output([binary, "metrics", "alerts"]))
        subprocess.run(["promtool", "check", "rules", rules], check=True)
        prometheus, began = Prometheus(Path(cluster.dir), ports[1:], ports[0], rules), time.monotonic()
        subprocess.run(command("topic", "create", "orders", "--partitions", "6", "--replication-factor", "3"), check=True)
        subprocess.run(command("group", "reset-offsets", "billing", "--topic", "orders", "--to", "earliest"), check=True)
        for group in "idle", "workers":
            subprocess.run(command("group", "reset-offsets", group, "--share", "--topic", "orders", "--to", "earliest"), check=True)
        # Any request exceeds this quota.
        subprocess.run(command("quota", "set", "request_percentage=0.001", "--client-id", "slowed"), check=True)
        slowed = Path(cluster.dir) / "slowed.properties"
        slowed.write_text("client.id=slowed\n")
        subprocess.run(command("topic", "describe", "orders", "--config", slowed), check=True)
        subprocess.run(command("bench", "write", "orders", "--rate", "600", "--seconds", "1", "--warm-up", "0"), check=True)
        with running(prometheus.command), running(command("consume", "orders", "--share-group", "workers")):
            # Two thirds of that lie in partitions which the group's coordinator does not lead.
            prometheus.expect(LAG, [600])
            prometheus.expect("highwater_share_lag_records", [0, 600])
            for port in ports[1:]:
                subprocess.run(["promtool", "check", "metrics"], input=get(port, "/metrics?partitions=true"), check=True)
            with running(command("bench", "write", "orders", "--rate", "600", "--seconds", "300")):
                prometheus.expect(f"count({WRITTEN} > 0)", [3])
                linger()
                cluster.kill(2)
                prometheus.expect(FENCED, [1])
                prometheus.expect(f"{OUT_OF_SYNC} >= bool 6", [1])
                # Also those of the partitions that the dead broker has led.
                prometheus.expect(f"sum({SHRINKS} and on (instance) up == 1) >= bool {OUT_OF_SYNC}", [1])
                prometheus.expect(f"sum({WRITTEN} and on (instance) up == 1) > bool 500", [1])
                linger()
                start(2)
                prometheus.expect(f"{FENCED} + {OUT_OF_SYNC}", [0])
                prometheus.expect("sum(kafka_server_replicamanager_isrexpands_total) >= bool 6", [1])
                assert get(ports[2], "/ready") == b"ready\n"
                linger()
                panels = json.loads(subprocess.check_output([binary, "metrics", "dashboard"]))["panels"]
                # A group has no lag while its coordinator moves back to the restarted broker.
                for panel in panels:
                    if not panel["title"].startswith(WITHOUT_SERIES):
                        prometheus.expect(f"count({panel['targets'][0]['expr']}) > bool 0", [1])
                if screenshot:
                    prometheus.screenshot(screenshot, [WRITTEN, OUT_OF_SYNC], int(time.monotonic() - began))


if __name__ == "__main__":
    main(*sys.argv[1:])
