"""compare.py COUNT FIRST_SEED PARTITIONS..."""

import contextlib
import sys
from dataclasses import dataclass
from pathlib import Path

import duckdb
import sources
import tables
from harness import Broker, wait_for
from queries import Query, generate
from sql_server import SqlServer

AT_A_TIME = 50


@dataclass
class Case:
    seed: int
    query: Query
    expected: tables.Table

    def plain_difference(self, server: SqlServer) -> str:
        return tables.of_server(server, self.query.render(True)).difference(self.expected, self.query.is_ordered)

    def persistent_difference(self, server: SqlServer) -> str:
        found = tables.of_server(server, f"SELECT {', '.join(self.expected.names)} FROM q{self.seed}")
        return found.difference(self.expected, is_ordered=False)

    def report(self, difference: str) -> bool:
        """Returns whether there is a difference."""
        if difference:
            print(f"seed {self.seed}: {self.query.render(True)}\n  {difference}", flush=True)
        return bool(difference)


def check_persistent(server: SqlServer, cases: list[Case]) -> int:
    """Returns how many differ."""
    for case in cases:
        key_format = ", KEY_FORMAT='JSON'" * (case.query.kind == "TABLE")
        value_format = ("JSON", "AVRO")[case.seed // 4 % 2]
        server.run(f"CREATE {case.query.kind} q{case.seed} WITH (VALUE_FORMAT='{value_format}'{key_format}) "
                   f"AS {case.query.render(True)};")

    # The comparison below reports what is still wrong.
    with contextlib.suppress(TimeoutError):
        for case in cases:
            wait_for("result", lambda case=case: not case.persistent_difference(server))
    # An earlier state, such as the empty one, may equal the final one.
    wait_for("end of the input", lambda: all(
        line.endswith(" 0") for line in server.get("/metrics").text.splitlines() if "lag_records{" in line))

    differences = 0
    for case in cases:
        differences += case.report(case.persistent_difference(server))
        server.run(f"DROP {case.query.kind} q{case.seed} DELETE TOPIC;")
    return differences


def check(cases: list[Case], partitions: int) -> int:
    """Returns how many differ."""
    with Broker("log.retention.ms=-1") as broker, SqlServer(broker) as server:
        sources.load_server(server, broker.bootstrap, partitions)
        equal = [case for case in cases if not case.report(case.plain_difference(server))]
        with_rows = sum(bool(case.expected.rows) for case in cases)
        print(f"PARTITIONS={partitions}: {len(cases):,} plain queries, {with_rows:,} with rows: "
              f"{len(cases) - len(equal)} differ", flush=True)

        persistent = [case for case in equal if case.query.kind]
        differences = 0
        for start in range(0, len(persistent), AT_A_TIME):
            differences += check_persistent(server, persistent[start:start + AT_A_TIME])
        print(f"{len(persistent):,} of them also as persistent queries: {differences} differ", flush=True)
    return len(cases) - len(equal) + differences


def main(count: int, first: int, *partition_counts: int) -> None:
    judge = duckdb.connect(config={"threads": 1})
    sources.load_judge(judge)
    judge.execute(Path(__file__).with_name("dialect.sql").read_text())

    cases = []
    for seed in range(first, first + count):
        query = generate(seed)
        cases.append(Case(seed, query, tables.of_judge(judge, query.render(False))))

    if sum(check(cases, partitions) for partitions in partition_counts):
        sys.exit("repeat a seed with: tests/sql/duckdb/run 1 SEED")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
