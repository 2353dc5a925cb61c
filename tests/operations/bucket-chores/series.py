"""One production node, and the chores of docs/backup.md and docs/restore.md in a seeded order."""

import random
import shutil
import time
from contextlib import ExitStack

from nodes import BUCKET, DELETE_DELAY_SECONDS, EVICTED, Node, store_settings

CHORES_PER_SERIES = 5
STEP_RECORDS = 100
KEYS = "encryption.master.keys"


class Series:
    def __init__(self, store, client, seed, stack):
        self.client = client
        self.prefix = f"series-{seed}"
        self.settings = store_settings(store, self.prefix)
        self.rng = random.Random(seed)
        self.stack = stack
        self.first_key = self.key = self.rng.randbytes(32).hex()
        self.events = range(0)

        # `backup` refuses a node once it has tiered topics.
        self.live = self.new_node()
        self.live.start()
        self.live.cli("topic create accounts -p 2 -c cleanup.policy=compact")
        self.generation = self.live.await_role(is_production=True)
        self.backup = self.live.dir / "backup"
        self.live.run("backup", self.backup, "--data", self.live.data)
        self.live.cli(f"topic create events -p 1 {EVICTED} -c encryption=on")
        self.work()

    def new_node(self):
        return self.stack.push(Node(*self.settings, f"{KEYS}={self.key}"))

    def work(self):
        """Production writes new records, and deletes all but those and the previous ones."""
        added = range(self.events.stop, self.events.stop + STEP_RECORDS)
        for topic in ("events", "accounts"):
            self.live.write(topic, added)
        self.events = range(max(0, added.start - STEP_RECORDS), added.stop)
        first_kept = self.live.offset_of("events", self.events.start)
        self.live.cli(f"topic delete-records events --partition 0 --before {first_kept}")
        self.live.await_point()

    def work_past_deletions(self):
        end = time.monotonic() + 4 * DELETE_DELAY_SECONDS
        while time.monotonic() < end:
            self.work()

    def start_beside(self, node):
        """Returns its generation."""
        node.start()
        return node.await_role(is_production=False)

    def start_cold_copy(self):
        copy = self.new_node()
        self.live.stop()
        shutil.copytree(self.live.data, copy.data)
        self.live.start()
        self.work()

        self.start_beside(copy)
        copy.cli("topic delete events")
        self.work_past_deletions()
        copy.kill()

    def start_cold_copy_first(self):
        copy = self.new_node()
        self.live.stop()
        shutil.copytree(self.live.data, copy.data)
        copy.start()
        copy.cli("topic delete events")
        copy.wait_for("its warning", lambda: f"promote {self.generation}" in str(copy.health()), interval=0.5)
        copy.await_point()
        time.sleep(4 * DELETE_DELAY_SECONDS)
        copy.kill()

        self.live.bucket("promote", self.generation)
        self.live.start()
        self.live.assert_has("events", self.events)

    def test_backup(self):
        node = self.new_node()
        node.configure(f"{KEYS}={self.first_key}")
        node.run("restore", self.backup, "--data", node.data, *self.maybe_drill())
        self.start_beside(node)
        node.await_point()
        node.stop()

    def run_drill(self):
        drill = self.new_node()
        restored = self.events
        drill.restore(*self.maybe_drill())
        generation = self.start_beside(drill)
        self.work_past_deletions()

        assert generation in str(self.live.health()["warnings"])
        assert drill.bucket("prune", generation, "--yes", "--discard-newest", check=False).returncode == 1
        drill.assert_has("events", restored)
        drill.stop()

    def rescue_from_held_point(self):
        held = self.events
        number = self.live.generations()[self.generation]["points"][-1]["point"]
        self.live.bucket("hold", number)
        if self.rng.random() < 0.5:
            self.rotate_master_key()
        self.work_past_deletions()

        spare = self.new_node()
        spare.restore("--point", number, "--drill")
        self.start_beside(spare)
        self.live.bucket("release", number)
        spare.assert_has("events", held)
        spare.kill()

    def prune_everything(self):
        for generation in sorted(self.live.generations(), reverse=True):
            done = self.live.bucket("prune", generation, "--yes", "--discard-newest", check=False)
            assert done.returncode == int(generation == self.generation), f"{generation}: {done}"

    def rotate_master_key(self):
        old = self.key
        self.key = self.rng.randbytes(32).hex()
        self.restart(f"{KEYS}={self.key},{old}")
        lines = "retired keys are erased", "all restore points are under the first master key"
        self.live.wait_for("the rotation", lambda: all(line in self.live.log_since_start() for line in lines))
        self.restart(f"{KEYS}={self.key}")

    def lose_claim(self):
        listing = self.client.list_objects_v2(Bucket=BUCKET, Prefix=f"{self.prefix}/generations/{self.generation}")
        for entry in listing["Contents"]:
            self.client.delete_object(Bucket=BUCKET, Key=entry["Key"])
        self.restart()

    def promote_drill(self):
        drill = self.new_node()
        drill.restore("--drill")
        self.generation = self.start_beside(drill)
        drill.await_point()
        assert drill.bucket("promote", self.generation, check=False).returncode == 1, "production runs"

        self.live.kill()
        drill.bucket("promote", self.generation)
        self.live = drill

    def restore_after_disaster(self):
        self.live.kill()
        self.live = self.new_node()
        restored = self.live.restore()
        assert restored["from_generation"] == self.generation
        self.generation = restored["generation"]

        self.live.start()
        self.live.assert_has("events", self.events)
        self.live.assert_has("accounts", range(self.events.stop))

    def restart(self, *settings):
        self.live.stop()
        self.live.configure(*settings)
        self.live.start()

    def maybe_drill(self):
        return self.rng.choice([[], ["--drill"]])

    def check_production(self):
        assert self.live.await_role(is_production=True) == self.generation
        assert self.live.generations()[self.generation]["role"] == "production"
        assert "conditional" not in str(self.live.health()["warnings"])


CHORES = [Series.start_cold_copy, Series.test_backup, Series.run_drill, Series.rescue_from_held_point,
          Series.prune_everything, Series.rotate_master_key, Series.lose_claim, Series.promote_drill,
          Series.restore_after_disaster, Series.start_cold_copy_first]


def run(store, client, seed):
    with ExitStack() as stack:
        series = Series(store, client, seed, stack)
        chores = series.rng.sample(CHORES, CHORES_PER_SERIES)
        print(f"{store.name}, seed {seed}: {', '.join(chore.__name__ for chore in chores)}", flush=True)
        for chore in chores:
            chore(series)
            series.work()
            series.check_production()
        series.restore_after_disaster()
        print(f"{store.name}, seed {seed}: all is restored", flush=True)
