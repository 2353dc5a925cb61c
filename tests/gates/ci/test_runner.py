"""The runner of CI: shards, what runs side by side, and resuming."""

import contextlib
import io
import os
import sys
import tempfile
import unittest
from pathlib import Path

import main
import plan
from plan import Load, Step
from schedule import Scheduler, can_isolate, may_start

ROOT = Path(__file__).resolve().parents[3]

# Two steps meet at a named pipe, so they end only if they run at the same time. Both hold the same port meanwhile.
MEETING = """
import socket, sys
with socket.create_server(("127.0.0.1", 9092)), open(sys.argv[1], sys.argv[2]):
    pass
"""


class Shards(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(ROOT))

    def test_each_step_is_in_one_shard_and_the_build_in_all(self):
        build, *steps = plan.long_tier()
        for count in (1, 2, 3, 7, 500):
            shards = [plan.shard([build, *steps], number, count) for number in range(1, count + 1)]
            self.assertEqual([shard[0] for shard in shards], [build] * count)
            self.assertCountEqual([step for shard in shards for step in shard[1:]], steps)

    def test_shards_have_similar_lengths(self):
        lengths = [sum(map(plan.duration, plan.shard(plan.long_tier(), number, 3))) for number in (1, 2, 3)]
        self.assertLess(max(lengths), 1.1 * min(lengths))

    def test_a_named_suite_gets_the_build_of_its_tier(self):
        names = [step.name for step in plan.named(["lint", "chaos", "tutorial"])]
        self.assertEqual(names, ["release", "build", "lint", "chaos", "tutorial"])


class Loads(unittest.TestCase):
    def test_only_these_loads_run_side_by_side(self):
        pairs = {(new.value, old.value) for new in Load for old in Load
                 if may_start(Step("new", new), [Step("old", old)], lanes=2)}
        self.assertEqual(pairs, {("waits", "waits"), ("waits", "batch"), ("batch", "waits"), ("busy", "batch"),
                                 ("batch", "busy")})

    def test_lanes_are_limited(self):
        step = Step("any", Load.WAITS)
        self.assertFalse(may_start(step, [step, step], lanes=2))

    def test_two_steps_that_wait_have_a_network_each(self):
        if not can_isolate():
            print("SKIPPED network namespaces, which need root")
            self.skipTest("not root")

        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        os.mkfifo(folder / "pipe")
        command = ["timeout", "120", sys.executable, "-c", MEETING, str(folder / "pipe")]
        outcomes = Scheduler(command, folder, lanes=2, is_isolated=True).run([Step(mode, Load.WAITS) for mode in "rw"])
        self.assertEqual([outcome.has_passed for outcome in outcomes], [True, True])


class Runs(unittest.TestCase):
    """A step passes unless a file has its name."""

    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(contextlib.chdir(self.folder))
        Path(".ci").mkdir()
        Path(".ci/run").write_text('echo "$2 $SEED" >> ran; [ ! -e "$2" ]')

    def run_ci(self, *flags):
        """The last line of the output, and each step that ran with its seed."""
        Path("ran").write_text("")
        steps = [plan.BUILDS["release"], *(Step(name, Load.BUSY, binaries="release") for name in ("one", "two"))]
        options = main.argument_parser().parse_args(["--state", "state", "--long", *flags])
        with contextlib.redirect_stdout(io.StringIO()) as output:
            has_passed = main.run(steps, options)

        last_line = output.getvalue().splitlines()[-1]
        self.assertEqual(has_passed, last_line.endswith(" 0 failed"))
        return last_line, Path("ran").read_text().splitlines()

    def test_resuming_repeats_the_build_and_what_failed_with_the_same_seed(self):
        Path("one").touch()
        self.assertEqual(self.run_ci("--seed", "7"), ("2 passed, 1 failed", ["release 7", "one 7", "two 7"]))

        Path("one").unlink()
        self.assertEqual(self.run_ci("--resume"), ("3 passed, 0 failed", ["release 7", "one 7"]))
        self.assertEqual(self.run_ci("--seed", "8"), ("3 passed, 0 failed", ["release 8", "one 8", "two 8"]))

    def test_no_suite_runs_on_the_binaries_of_an_earlier_build(self):
        Path("release").touch()
        self.assertEqual(self.run_ci("--seed", "7"), ("0 passed, 3 failed", ["release 7"]))
