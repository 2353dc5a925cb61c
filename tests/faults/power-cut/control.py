"""`control.py DIR`: the device keeps flushed writes, and loses and tears the others. Judges by the image's bytes."""

import errno
import mmap
import os
import sys
from collections import Counter
from dataclasses import asdict
from pathlib import Path

from volatile_disk import Damage, PowerCut, attach

WRITES = 64
WRITE_BYTES = 16 << 10
FLUSHED = b"f"
UNFLUSHED = b"u"


def fill(device: int, byte: bytes) -> None:
    """Overwrites the device, and reads each write back."""
    # Direct I/O needs aligned memory.
    with mmap.mmap(-1, WRITE_BYTES) as written, mmap.mmap(-1, WRITE_BYTES) as read:
        written.write(byte * WRITE_BYTES)
        for position in range(0, WRITES * WRITE_BYTES, WRITE_BYTES):
            os.pwrite(device, written, position)
            os.preadv(device, [read], position)
            assert read[:] == written[:], "a read returns the cached write"


def cut_second_flush(image: Path, sector_bytes: int) -> Damage | None:
    with attach(image, sector_bytes) as disk, open(os.open(disk.path, os.O_RDWR | os.O_DIRECT), "rb") as device:
        disk.schedule(PowerCut(survival=0.5, seed=1, after_flushes=1))
        fill(device.fileno(), FLUSHED)
        os.fsync(device)
        fill(device.fileno(), UNFLUSHED)
        try:
            os.fsync(device)
        except OSError as error:
            assert error.errno == errno.EIO, error
            return disk.damage()
        raise AssertionError("the interrupted flush has succeeded")


def outcome(write: bytes, sector_bytes: int) -> str:
    sectors = {write[start : start + sector_bytes] for start in range(0, WRITE_BYTES, sector_bytes)}
    assert sectors <= {FLUSHED * sector_bytes, UNFLUSHED * sector_bytes}, "a sector is torn, or a flushed one is lost"
    if len(sectors) > 1:
        return "torn"
    return "kept" if write.startswith(UNFLUSHED) else "lost"


def main() -> None:
    image = Path(sys.argv[1]) / "control"
    for sector_bytes in (512, 4096):
        image.write_bytes(bytes(WRITES * WRITE_BYTES))
        damage = cut_second_flush(image, sector_bytes)
        with image.open("rb") as file:
            outcomes = Counter(outcome(file.read(WRITE_BYTES), sector_bytes) for _ in range(WRITES))

        assert set(outcomes) == {"kept", "lost", "torn"}, outcomes
        assert damage and asdict(damage) == outcomes, f"the device reports {damage}, and the image has {outcomes}"
        print(f"control, sectors of {sector_bytes} bytes: {damage}")


if __name__ == "__main__":
    main()
