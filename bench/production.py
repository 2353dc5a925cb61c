"""Measures a production cluster beside Apache Kafka. `bench/production` runs it."""

import argparse
import importlib
import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

from secure_clusters import SecureCluster, highwater_cluster, java, kafka_cluster
from servers import cpu_s
from tables import comparison, note, print_head, print_row

# It has no types.
report: Any = importlib.import_module("report")

RECORD_BYTES = 1000
MB = 1 << 20
# The rounds that only add points to the plot, as fractions of Kafka's peak.
OTHER_LOADS = (0.1, 0.25, 0.75)
# Those rounds, and the rounds with transactions, have this fraction of the time.
SHORT = 1 / 4
REPLACED_RECORDS = 300_000
COLOURS = {"Highwater": "#4a90c2", "Kafka": "#e08a3c"}

Figures = dict[str, float]
# For each side, the figures of its rounds.
Rounds = list[list[Figures]]


@dataclass
class Side:
    cluster: SecureCluster
    clients: subprocess.Popen[str]

    def ask(self, *words: object) -> Figures:
        assert self.clients.stdout
        print(self.cluster.client_file(), *words, file=self.clients.stdin, flush=True)
        line = self.clients.stdout.readline()
        assert line, f"the clients of {self.cluster.name} have failed"
        figures: Figures = json.loads(line)
        return figures

    def cpu_s(self) -> float:
        return sum(cpu_s(broker.process.pid) for broker in self.cluster.brokers)

    def measure(self, kind: str, seconds: float, records_per_s: float = 0) -> Figures:
        """One round. Without a rate, the producers send as fast as they can."""
        # Otherwise Highwater's syncs would compete with the writeback of Kafka's round.
        os.sync()
        before = self.cpu_s()
        figures = self.ask(kind, seconds, records_per_s)
        size = figures["records"] * RECORD_BYTES
        figures |= {"MB/s": size / MB / figures["seconds"], "CPU s/GB": (self.cpu_s() - before) / (size / 1e9)}

        note(f"{self.cluster.name}, {kind}: " + ", ".join(f"{name} {value:.1f}" for name, value in figures.items()))
        self.ask("delete")
        return figures

    def replace_disk(self) -> Figures:
        """The time from the start of a broker with an empty disk until all ISRs are full."""
        self.ask("fill", REPLACED_RECORDS)
        broker = self.cluster.brokers[-1]
        broker.crash()
        broker.wipe()
        self.ask("await-isr", 2)

        broker.launch()
        self.ask("await-isr", 3)
        return {"seconds": time.monotonic() - broker.launched_at}


@contextmanager
def java_clients() -> Iterator[subprocess.Popen[str]]:
    """Both sides share one JVM, so that their clients are equally warm."""
    command = java("-Xmx1G", Path(__file__).with_name("Production.java"))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def alternate(sides: Sequence[Side], pairs: int, measure: Callable[..., Figures], *arguments: object) -> Rounds:
    measured = [[measure(side, *arguments) for side in sides] for _ in range(pairs)]
    return [list(rounds) for rounds in zip(*measured, strict=True)]


def print_rows(workload: str, rounds: Rounds, *metrics: str) -> None:
    for metric in metrics:
        values = [[figures[metric] for figures in side] for side in rounds]
        print_row(workload if metric == metrics[0] else "", metric, *comparison(values, digits=1))


def plot(loads: Sequence[Rounds]) -> str:
    """A panel for each percentile, with a curve for each side."""
    shapes: list[str] = []
    for panel, metric in enumerate(("p50 ms", "p99 ms")):
        curves = [sorted((median(row["MB/s"] for row in rounds), median(row[metric] for row in rounds))
                         for rounds in side) for side in zip(*loads, strict=True)]
        shapes += plot_panel(60 + 440 * panel, f"Produce latency, {metric}", curves)
    return str(report.svg(280, shapes))


def plot_panel(left: int, title: str, curves: Sequence[Sequence[tuple[float, float]]]) -> Iterator[str]:
    width, height, bottom = 350, 190, 235
    xs, ys = (report.ticks(max(point[axis] for curve in curves for point in curve)) for axis in (0, 1))
    yield f'<text x="{left}" y="24" font-weight="bold">{title}</text>'
    yield f'<text x="{left + width / 2}" y="{bottom + 36}" text-anchor="middle">Load, MB/s</text>'
    for tick in ys:
        y = round(bottom - height * tick / ys[-1])
        yield f'<path d="M{left} {y}h{width}" stroke="#ddd"/>'
        yield f'<text x="{left - 7}" y="{y + 4}" text-anchor="end">{tick:,g}</text>'
    for tick in xs:
        yield f'<text x="{left + width * tick / xs[-1]:.0f}" y="{bottom + 17}" text-anchor="middle">{tick:g}</text>'

    for place, ((name, colour), curve) in enumerate(zip(COLOURS.items(), curves, strict=True)):
        points = [(round(left + width * x / xs[-1]), round(bottom - height * y / ys[-1])) for x, y in curve]
        line = " ".join(f"{x},{y}" for x, y in points)
        yield f'<polyline points="{line}" fill="none" stroke="{colour}" stroke-width="2"/>'
        yield from (f'<circle cx="{x}" cy="{y}" r="3" fill="{colour}"/>' for x, y in points)
        yield f'<text x="{left + 230 + 80 * place}" y="24" fill="{colour}" font-weight="bold">{name}</text>'


def compare(sides: Sequence[Side], options: argparse.Namespace) -> None:
    print_head("Load", "Metric", "Highwater; Kafka", "Ratio")
    peak = alternate(sides, options.pairs, Side.measure, "plain", options.seconds)
    print_rows("Peak", peak, "MB/s", "CPU s/GB")

    rate = median(figures["records"] / figures["seconds"] for figures in peak[1])
    half = alternate(sides, options.pairs, Side.measure, "plain", options.seconds, rate / 2)
    print_rows("Half of Kafka's peak", half, "p50 ms", "p99 ms", "end to end p99 ms", "CPU s/GB")

    short = options.seconds * SHORT
    if options.plot:
        others = [alternate(sides, 1, Side.measure, "plain", short, rate * load) for load in OTHER_LOADS]
        options.plot.write_text(plot([half, *others]))

    # The first pair is a warm-up.
    transactions = alternate(sides, 1 + options.pairs, Side.measure, "transactions", short)
    print_rows("Transactions", [rounds[1:] for rounds in transactions], "MB/s", "CPU s/GB")
    print_rows("Replacing a disk", alternate(sides, 1, Side.replace_disk), "seconds")


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/production")
    parser.add_argument("--pairs", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--warm-up", type=float, default=120, metavar="SECONDS", help="Kafka's")
    parser.add_argument("--plot", type=Path, metavar="SVG", help="plots latency against load")
    parser.add_argument("--dir", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()

    with highwater_cluster(options.dir) as ours, kafka_cluster(options.dir) as kafka, java_clients() as clients:
        sides = [Side(ours, clients), Side(kafka, clients)]
        for side, warm_up in zip(sides, (options.seconds * SHORT, options.warm_up), strict=True):
            side.ask("create")
            side.measure("plain", warm_up)
        compare(sides, options)


if __name__ == "__main__":
    main()
