"""A file system on a block device that takes a fixed time to make a write durable.

* Without a write cache, as cloud disks are: every write takes that time, and any number of them overlap.
* With one: writes complete at once, and a flush takes that time. Linux sends a device one flush at a time, and the
  loop driver holds writes back meanwhile.

It needs what `fuse_disk` needs. The data is in memory, so that the machine's own disk adds nothing.
"""

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Iterator
from multiprocessing.connection import Connection
from pathlib import Path

import fuse_disk

IMAGE_BYTES = 32 << 30
# Lazy initialisation would write in the background.
MKFS_FLAGS = {"ext4": ["-F", "-N", "65536", "-E", "lazy_itable_init=0,lazy_journal_init=0"], "xfs": []}


class SlowDisk:
    """A mounted device, which is fast until `set_latency`."""

    def __init__(self, control: Connection, has_write_cache: bool) -> None:
        self._control = control
        self._has_write_cache = has_write_cache

    def set_latency(self, seconds: float) -> None:
        self._control.send((0.0, seconds) if self._has_write_cache else (seconds, 0.0))
        self._control.recv()


@contextlib.contextmanager
def mount(folder: Path, file_system: str, has_write_cache: bool) -> Iterator[SlowDisk]:
    with contextlib.ExitStack() as cleanup:
        memory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        cleanup.enter_context(_mounted(memory, "--types=tmpfs", "image"))
        image = memory / "image"
        image.touch()
        os.truncate(image, IMAGE_BYTES)
        subprocess.run([f"mkfs.{file_system}", "-q", *MKFS_FLAGS[file_system], image], check=True)

        # Only with direct I/O does the loop driver have several requests in flight.
        device, control = cleanup.enter_context(fuse_disk.attach(image, _SlowMedium, "--direct-io=on"))
        if not has_write_cache:
            fuse_disk.set_write_cache(device, "write through")
            cleanup.callback(fuse_disk.set_write_cache, device, "write back")
        cleanup.enter_context(_mounted(folder, str(device)))

        disk = SlowDisk(control, has_write_cache)
        cleanup.callback(disk.set_latency, 0.0)
        yield disk


@contextlib.contextmanager
def _mounted(folder: Path, *source: str) -> Iterator[None]:
    subprocess.run(["mount", "--mkdir", *source, folder], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


class _SlowMedium(fuse_disk.Medium):
    def __init__(self, image: int, _control: Connection) -> None:
        self._image = image

    def handle_message(self, message: tuple[float, float]) -> None:
        self.write_delay_s, self.flush_delay_s = message

    def read(self, position: int, length: int) -> bytes:
        return os.pread(self._image, length, position)

    def write(self, position: int, data: bytes) -> None:
        os.pwrite(self._image, data, position)

    def flush(self) -> None:
        """The image has every write already."""
