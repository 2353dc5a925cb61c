"""A block device with a volatile write cache, whose power can be cut.

* Reads return the latest write.
* A write is durable once a later flush has completed.
* A power cut keeps an arbitrary subset of the unflushed sectors. A single sector is never torn.
* Without power, every request fails with EIO.

It needs what `fuse_disk` needs, and serves one request at a time.
"""

import contextlib
import errno
import functools
import os
import random
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path

import fuse_disk
from harness import wait_for


@dataclass
class Damage:
    """The numbers of unflushed writes that a power cut has kept whole, lost whole and kept in part."""

    kept: int = 0
    lost: int = 0
    torn: int = 0


@dataclass(frozen=True)
class PowerCut:
    """A power cut that interrupts a flush, which is when the cache holds the most."""

    # The probability that an unflushed sector survives.
    survival: float
    seed: int
    # The number of flushes that still succeed.
    after_flushes: int = 0
    # Later flushes succeed too while the cache holds less. Many find it empty, or with too little to tear.
    cached_bytes_min: int = 1


class VolatileDisk:
    """A running device. `attach` creates one."""

    def __init__(self, path: Path, control: Connection) -> None:
        self.path = path
        self._control = control
        self._damage: Damage | None = None

    def schedule(self, cut: PowerCut) -> None:
        """Schedules the device's one power cut. To restore the power, attach the image again."""
        self._control.send(cut)
        self._control.recv()

    def damage(self) -> Damage | None:
        """The result of the power cut. It is available before any request fails, and None until the cut."""
        if self._damage is None and self._control.poll():
            self._damage = self._control.recv()
        return self._damage


@contextlib.contextmanager
def attach(image: Path, sector_bytes: int = 512, flush_s: float = 0) -> Iterator[VolatileDisk]:
    """Serves an image as a block device. The image receives only durable writes, and must be unmounted at the end."""
    medium = functools.partial(_VolatileMedium, sector_bytes, flush_s)
    with fuse_disk.attach(image, medium, f"--sector-size={sector_bytes}") as (path, control):
        yield VolatileDisk(path, control)


def unmount(folder: Path) -> None:
    """Waits until it succeeds: the kernel releases the files of a killed process's io_uring asynchronously."""
    errors = []

    def is_unmounted() -> bool:
        result = subprocess.run(["umount", folder], capture_output=True, text=True)
        errors.append(result.stderr)
        return result.returncode == 0

    wait_for(lambda: f"the unmount: {errors[-1]}", is_unmounted, interval=0.01)


class _WriteCache:
    """The unflushed writes above an image."""

    def __init__(self, image: int, sector_bytes: int) -> None:
        self._image = image
        self._sector_bytes = sector_bytes
        # Positions and contents, the oldest first.
        self._writes: list[tuple[int, bytes]] = []

    def cached_bytes(self) -> int:
        return sum(len(data) for _, data in self._writes)

    def read(self, position: int, length: int) -> bytes:
        result = bytearray(os.pread(self._image, length, position))
        for written_at, data in self._writes:
            start = max(position, written_at)
            end = min(position + length, written_at + len(data))
            if start < end:
                result[start - position : end - position] = data[start - written_at : end - written_at]
        return bytes(result)

    def write(self, position: int, data: bytes) -> None:
        self._writes.append((position, data))

    def flush(self) -> None:
        for position, data in self._writes:
            os.pwrite(self._image, data, position)
        self._writes.clear()

    def lose_power(self, cut: PowerCut) -> Damage:
        generator = random.Random(cut.seed)
        damage = Damage()
        for position, data in self._writes:
            # With a draw for every sector, a large write would almost never be kept or lost as a whole.
            piece_bytes = generator.choice([self._sector_bytes, len(data)])
            pieces = range(0, len(data), piece_bytes)
            survivors = [start for start in pieces if generator.random() < cut.survival]
            for start in survivors:
                os.pwrite(self._image, data[start : start + piece_bytes], position + start)

            if len(survivors) == len(pieces):
                damage.kept += 1
            elif survivors:
                damage.torn += 1
            else:
                damage.lost += 1
        self._writes.clear()
        return damage


class _VolatileMedium(fuse_disk.Medium):
    def __init__(self, sector_bytes: int, flush_s: float, image: int, control: Connection) -> None:
        self._flush_s = flush_s
        self._cache = _WriteCache(image, sector_bytes)
        self._control = control
        self._flushes = 0
        self._cut: PowerCut | None = None
        self._has_power = True

    def handle_message(self, message: PowerCut) -> None:
        self._cut = message
        self._flushes = 0

    def read(self, position: int, length: int) -> bytes:
        self._require_power()
        return self._cache.read(position, length)

    def write(self, position: int, data: bytes) -> None:
        self._require_power()
        self._cache.write(position, data)

    def flush(self) -> None:
        cut = self._cut
        if cut and self._flushes >= cut.after_flushes and self._cache.cached_bytes() >= cut.cached_bytes_min:
            self._has_power = False
            self._cut = None
            self._control.send(self._cache.lose_power(cut))

        self._require_power()
        self._flushes += 1
        self._cache.flush()
        time.sleep(self._flush_s)

    def _require_power(self) -> None:
        if not self._has_power:
            raise OSError(errno.EIO, "the power is cut")
