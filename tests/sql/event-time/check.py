"""Windows and joins behind repartitions give DuckDB's results, within the default memory budget."""

import argparse
import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import duckdb
import footprint
from cases import CASES
from harness import Broker
from inputs import STEP_MS, Input
from results import Expectation, Results
from sql_server import SqlServer
from writer import Writer

# The default of `ksql.streams.state.memory.bytes`. It excludes what a server needs without any query.
BUDGET_MIB = 256
INSTANTS_PER_SECOND = 10
MODES = {
    "backlog": "the input is complete before the query starts",
    "live": "the server is shut down for a while, and the input goes on",
    "frozen": "the same with SIGSTOP",
    "paused": "the input stops for a while",
}


def sink_of(case: str) -> str:
    return "OUT_" + case.upper().replace("-", "_")


class Run:
    """The cases in one mode, with one number of partitions."""

    def __init__(self, options: argparse.Namespace, broker: Broker, mode: str, partitions: int) -> None:
        self.options = options
        self.broker = broker
        self.mode = mode
        self.partitions = partitions
        self.label = f"{mode} on {partitions}"
        self.judge = duckdb.connect(config={"threads": 1})
        self.judge.execute("SET enable_progress_bar = false")
        self.failures = 0

        if mode == "backlog":
            self.input = Input(self.judge, options.records, partitions, options.records)
        else:
            seconds = 2 * options.live_seconds + (0 if mode == "paused" else options.stop_seconds)
            self.input = Input(self.judge, options.live_records, partitions, seconds * INSTANTS_PER_SECOND)
        self.records = self.input.records({topic for case in options.cases for topic in CASES[case].topics})

    def check(self) -> None:
        is_together = self.options.together or self.mode != "backlog"
        groups = [self.options.cases] if is_together else [[case] for case in self.options.cases]
        for number, cases in enumerate(groups):
            with SqlServer(self.broker, {"ksql.service.id": f"s{number}_"}) as server:
                server.run(self.input.declarations())
                if self.mode == "backlog" and number == 0:
                    Writer(self.broker.bootstrap).write(self.records)
                self.check_server(server, cases)

    def check_server(self, server: SqlServer, cases: list[str]) -> None:
        base_mib = footprint.peak_mib(server.process.pid)
        began = time.monotonic()
        for case in cases:
            server.run(CASES[case].sql(sink_of(case), self.partitions))
        peak_mib = 0.0 if self.mode == "backlog" else self.run_live(server)

        expectations = {sink_of(case): Expectation(CASES[case].expected, CASES[case].has_updates) for case in cases}
        with Results(self.judge, self.broker.bootstrap, server.dir, expectations) as results:
            verdicts = results.wait(self.options.patience)
        for case in cases:
            verdict = verdicts[sink_of(case)]
            self.report(not verdict.difference, f"{case}: {verdict.rows:,} rows; {verdict.difference or 'equal'}")
        if any(verdict.difference for verdict in verdicts.values()):
            print(server.log()[-1500:], file=sys.stderr)

        peak_mib = max(peak_mib, footprint.peak_mib(server.process.pid))
        self.report(peak_mib <= base_mib + BUDGET_MIB,
                    f"peak memory {peak_mib:.0f} MiB of {base_mib:.0f} + {BUDGET_MIB}, in "
                    f"{time.monotonic() - began:.0f} s with {footprint.cpu_seconds(server.process.pid):.1f} s of CPU")

    def run_live(self, server: SqlServer) -> float:
        """Returns the server's peak memory before the stop."""
        with ThreadPoolExecutor(1) as pool:
            feeding = pool.submit(self.feed)
            time.sleep(self.options.live_seconds)
            peak_mib: float = footprint.peak_mib(server.process.pid)

            if self.mode == "live":
                assert server.stop() == 0
                time.sleep(self.options.stop_seconds)
                server.start()
            elif self.mode == "frozen":
                server.pause()
                time.sleep(self.options.stop_seconds)
                server.resume()
            feeding.result()
        return peak_mib

    def feed(self) -> None:
        """Each timestamp is acknowledged before the next is sent, so no old record arrives in an idle partition."""
        writer = Writer(self.broker.bootstrap)
        began = time.monotonic()
        instant = 0
        previous_step = None
        for timestamp, records in itertools.groupby(self.records, key=lambda record: record[0]):
            # The tables' changes and the streams' records of one instant are less than a step apart.
            if timestamp // STEP_MS != previous_step:
                previous_step = timestamp // STEP_MS
                instant += 1

            due = instant / INSTANTS_PER_SECOND
            if self.mode == "paused" and due > self.options.live_seconds:
                due += self.options.stop_seconds
            time.sleep(max(0, began + due - time.monotonic()))
            writer.write(records)

    def report(self, is_right: bool, text: str) -> None:
        self.failures += not is_right
        print(f"{'ok    ' if is_right else 'FAILED'} {self.label}, {text}", flush=True)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/sql/event-time/run", description=__doc__,
                                     formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("cases", nargs="*", metavar="CASE", default=list(CASES), help="the queries")
    parser.add_argument("--partitions", default="1,4,32", help="of the input; one of several is empty")
    parser.add_argument("--modes", default="backlog,live",
                        help="; ".join(f"{mode}: {meaning}" for mode, meaning in MODES.items()))
    parser.add_argument("--records", type=int, default=1_000_000,
                        help="of a backlog's main stream; each other topic has half as many")
    parser.add_argument("--together", action="store_true", help="one server for all cases of a backlog, as when live")
    parser.add_argument("--live-records", type=int, default=50_000, help="of the main stream in the other modes")
    parser.add_argument("--live-seconds", type=int, default=10, help="of input before the stop, and after it")
    parser.add_argument("--stop-seconds", type=int, default=30, help="the length of the stop")
    parser.add_argument("--patience", type=int, default=60, help="seconds without output until a result is wrong")

    options = parser.parse_args()
    if unknown := (set(options.cases) - set(CASES)) | (set(options.modes.split(",")) - set(MODES)):
        parser.error(f"no such case or mode: {', '.join(sorted(unknown))}")
    return options


def main() -> None:
    options = parse_options()
    failures = 0
    for mode, partitions in itertools.product(options.modes.split(","), options.partitions.split(",")):
        with Broker() as broker:
            run = Run(options, broker, mode, int(partitions))
            run.check()
            failures += run.failures
    if failures:
        sys.exit(f"{failures} checks have failed")


if __name__ == "__main__":
    main()
