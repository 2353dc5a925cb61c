"""Compares generated queries on both servers. Each has a seed of its own, and one that fails is shrunk."""

import argparse
import sys
from collections import Counter
from dataclasses import dataclass
from enum import Enum

import psycopg
from compare import Failure, Table, is_ordered, loaded_servers, outcome, sessions
from grammar import Generator, Node

FEATURE_NOT_SUPPORTED = "0A000"
# With fewer equal results than this, a run proves too little.
EQUAL_SHARE_MIN = 0.85
# A full batch of this subquery exceeds the memory, so its statement starts again with merge joins.
SMALL_MEMORY = {"highwater.query.memory.bytes": 16 << 20}
WIDE_SUBQUERY = "select repeat('x', 2200) || n from generate_series(1, 8192) n order by 1 limit 1"


class Verdict(Enum):
    EQUAL = "equal"
    INVALID = "rejected by PostgreSQL"
    REFUSED = "refused"
    ERROR = "failed"
    WRONG = "wrong"


@dataclass
class Comparison:
    ours: psycopg.Connection
    theirs: psycopg.Connection
    uses_merge_joins: bool

    def our_text(self, statement: Node | str) -> str:
        if not self.uses_merge_joins:
            return str(statement)
        return f"select * from ({statement}) checked where ({WIDE_SUBQUERY}) <> ''"

    def found(self, statement: Node) -> Table | Failure:
        """Our result. A query without an order of its own keeps that of its subquery."""
        return outcome(self.ours, self.our_text(statement), None, keeps_order=is_ordered(str(statement)))

    def check_join_method(self) -> None:
        probe = self.our_text("select a from pairs join sparse using (a)")
        plan = str(outcome(self.ours, f"explain analyze {probe}", None))
        assert ("SortMergeJoin" in plan) == self.uses_merge_joins, f"the join has the wrong method: {plan}"

    def judge(self, statement: Node) -> Verdict:
        expected = outcome(self.theirs, str(statement), None)
        if isinstance(expected, Failure):
            return Verdict.INVALID

        found = self.found(statement)
        if isinstance(found, Failure):
            return Verdict.REFUSED if found.state == FEATURE_NOT_SUPPORTED else Verdict.ERROR
        return Verdict.EQUAL if found == expected else Verdict.WRONG

    def shrink(self, statement: Node, node: Node, verdict: Verdict) -> None:
        """Shortens a node of a statement in place, as far as the verdict stays the same."""
        original = node.parts
        for replacement in node.replacements():
            node.parts = replacement.parts
            if self.judge(statement) == verdict:
                self.shrink(statement, node, verdict)
                return

        node.parts = original
        for part in node.parts:
            if isinstance(part, Node):
                self.shrink(statement, part, verdict)

    def check(self, seed: int) -> Verdict:
        statement = Generator(seed).statement()
        verdict = self.judge(statement)
        if verdict in (Verdict.ERROR, Verdict.WRONG):
            self.shrink(statement, statement, verdict)
            option = " --merge-joins" if self.uses_merge_joins else ""
            print(f"seed {seed}, {verdict.value}: {statement}")
            print(f"  found    {self.found(statement)}")
            print(f"  expected {outcome(self.theirs, str(statement), None)}")
            print(f"  replay   tests/sql/postgres/run --generate 1 --seed {seed}{option}", flush=True)
        return verdict


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--generate", type=int, required=True, metavar="COUNT")
    parser.add_argument("--seed", type=int, default=1, help="the seed of the first query")
    parser.add_argument("--merge-joins", action="store_true", help="run each query as after a lack of memory")
    arguments = parser.parse_args()
    seeds = range(arguments.seed, arguments.seed + arguments.generate)
    settings = SMALL_MEMORY if arguments.merge_joins else None

    with loaded_servers(settings) as (server, postgres), sessions(server, postgres) as (ours, theirs):
        comparison = Comparison(ours, theirs, arguments.merge_joins)
        comparison.check_join_method()
        counts = Counter(comparison.check(seed) for seed in seeds)

    print(", ".join(f"{counts[verdict]} {verdict.value}" for verdict in Verdict))
    if counts[Verdict.ERROR] or counts[Verdict.WRONG]:
        sys.exit(1)
    if counts[Verdict.EQUAL] < EQUAL_SHARE_MIN * len(seeds):
        sys.exit("too few queries have a result on both servers")


if __name__ == "__main__":
    main()
