"""The archives in fixtures/, and what their scenarios share."""

import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from harness import Broker, wait_for

FOLDER = Path(__file__).resolve().with_name("fixtures")
# Nothing in a fixture expires, however old it gets. Topics with a retention of their own need the check's interval.
NEVER_MS = 9_000_000_000_000
BROKER_KEYS = ("metrics.listener=", "num.shards=1", "offsets.topic.num.partitions=1",
               "transaction.state.log.num.partitions=1", "group.min.session.timeout.ms=0",
               "log.retention.ms=-1", f"log.retention.check.interval.ms={NEVER_MS}",
               f"log.cleaner.delete.retention.ms={NEVER_MS}", f"offsets.retention.minutes={NEVER_MS // 60_000}")
# A killed member stays in its group this long after the broker's start.
SESSION_KEYS = {"session.timeout.ms": 3000, "heartbeat.interval.ms": 500}


class Fixture(NamedTuple):
    release: str
    # `connect`, or how Streams and SQL have ended: `stopped` or `killed`.
    kind: str

    @classmethod
    def all(cls) -> list["Fixture"]:
        return [cls(*path.name.removesuffix(".tar.xz").split("-")) for path in sorted(FOLDER.glob("*.tar.xz"))]

    @property
    def path(self) -> Path:
        return FOLDER / f"{self.release}-{self.kind}.tar.xz"

    @property
    def is_from_0_1_0(self) -> bool:
        return self.release == "5b36dbc"

    def pack(self, folder: Path, *names: str) -> None:
        def select(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
            # A broker creates its reserve of disk space again.
            return None if member.name.endswith("data/reserve") else member

        with tarfile.open(self.path, "w:xz", format=tarfile.GNU_FORMAT, preset=9) as archive:
            for name in names:
                archive.add(folder / name, name, filter=select)

    def unpack(self, folder: Path) -> None:
        with tarfile.open(self.path) as archive:
            archive.extractall(folder)


def create_broker(folder: Path) -> Broker:
    return Broker(*BROKER_KEYS, folder=folder)


def expect(what: str, read: Callable[[], object], expected: object) -> None:
    wait_for(lambda: f"{expected} in {what}, but found {read()}", lambda: read() == expected, interval=0.3)
