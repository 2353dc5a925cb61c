"""Watches the processes from outside: their signals by /metrics, and their memory and descriptors by /proc."""

import logging
import time
from collections import defaultdict

import requests
from deployment import Deployment
from judges import judge_flat, judge_signals, quarter_medians, stalls
from loops import Flow, Loops
from processes import PASSWORD, Node, Service, http_session
from resources import NOISE, amounts, read
from signals import concerns, find_signals

INTERVAL_SECONDS = 5


class Monitor:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.signals: list[tuple[float, str]] = []
        self.usage: dict[tuple[str, str], list[float]] = defaultdict(list)
        self.latest_metrics: dict[str, str] = defaultdict(str)
        self.loops = Loops()
        deployment.stack.callback(self.loops.stop)

        for process in deployment.processes:
            self._watch_signals(process)

    def watch_resources(self) -> None:
        """No process may restart from now on, since that would hide its leaks."""
        pids = {process.name: process.process.pid for process in self.deployment.processes}

        def sample() -> None:
            readings = {name: read(pid, self.latest_metrics[name]) for name, pid in pids.items()}
            for name, reading in readings.items():
                logging.getLogger("resources").info("%s: %s", name, reading)
            for holder_and_unit, amount in amounts(readings).items():
                self.usage[holder_and_unit].append(amount)

        self.loops.start(sample, INTERVAL_SECONDS)

    def judge_resources(self) -> list[str]:
        self.loops.check()
        complaints = []
        for (name, unit), samples in self.usage.items():
            medians = " ".join(f"{median:.0f}" for median in quarter_medians(samples))
            logging.info("%s, %s by quarter: %s", name, unit, medians)
            complaints += judge_flat(f"{name}, {unit}", samples, NOISE[unit])
        return complaints

    def judge_stalls(self, flow: Flow) -> list[str]:
        waits = flow.waits()
        longest = max((wait.seconds for wait in waits), default=0)
        logging.info("%s: %d items, of which the slowest took %.0f s", flow.name, len(waits), longest)

        signals = [(moment, series) for moment, series in self.signals if concerns(series, flow.name)]
        for stall in stalls(waits):
            names = {series.partition("{")[0] for moment, series in signals if stall.start < moment < stall.end}
            start = time.strftime("%H:%M:%S", time.gmtime(stall.start))
            logging.info("  stalled at %s for %.0f s, with the signals %s", start, stall.seconds, sorted(names))
        return judge_signals(flow.name, waits, [moment for moment, _ in signals])

    def _watch_signals(self, process: Node | Service) -> None:
        """Each process gets a thread, so that one that hangs does not delay the scrapes of the others."""
        session = http_session(self.deployment.endpoint.ca_file)
        if isinstance(process, Node):
            url = f"http://{process.metrics}"
        else:
            url = process.url
            session.auth = ("monitor", PASSWORD)

        def scrape() -> None:
            log = logging.getLogger("signals")
            try:
                response = session.get(f"{url}/metrics", timeout=10)
                response.raise_for_status()
            except requests.RequestException as error:
                log.info("%s: no metrics: %s", process.name, error)
                return

            self.latest_metrics[process.name] = response.text
            (process.dir / "metrics").write_text(response.text)
            for series in find_signals(response.text):
                log.info("%s: %s", process.name, series)
                self.signals.append((time.time(), series))

        self.loops.start(scrape, INTERVAL_SECONDS)
