"""A block device with a volatile write cache, whose power can be cut.

It is a loop device over a file that a child process serves through FUSE. The loop driver turns a cache flush into an
fsync of that file, and the block layer follows a FUA write with a flush.

* Reads return the latest write.
* A write is durable once a later flush has completed.
* A power cut keeps an arbitrary subset of the unflushed sectors. A single sector is never torn.
* Without power, every request fails with EIO.

Needs root, /dev/fuse and loop devices. Run the caller in a mount namespace of its own.

Source: the FUSE protocol 7.31, as in <linux/fuse.h>.
Deliberately absent: discards, and concurrent requests.
"""

import contextlib
import enum
import errno
import multiprocessing
import os
import random
import stat
import struct
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from multiprocessing.connection import Connection, wait
from pathlib import Path

TIMEOUT_S = 120
PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
WRITE_BYTES_MAX = 1 << 20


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
def attach(image: Path, sector_bytes: int = 512) -> Iterator[VolatileDisk]:
    """Serves an image as a block device. The image receives only durable writes, and must be unmounted at the end."""
    with contextlib.ExitStack() as cleanup:
        mount_point = cleanup.enter_context(tempfile.NamedTemporaryFile(dir=image.parent)).name
        control, server_control = multiprocessing.Pipe()
        cleanup.enter_context(control)

        # A thread could deadlock with a caller that waits for the device, and a fork with the caller's threads.
        server = multiprocessing.get_context("spawn").Process(
            target=_serve, args=(image, sector_bytes, mount_point, server_control)
        )
        with server_control:
            server.start()
        cleanup.callback(server.join)
        cleanup.callback(server.kill)
        control.recv()
        cleanup.callback(_run, "umount", "--lazy", mount_point)

        # Detaching an open loop device takes effect when it is closed, so even a killed caller leaks none.
        path = Path(_run("losetup", "--find", "--show", f"--sector-size={sector_bytes}", mount_point))
        cleanup.enter_context(path.open("rb"))
        _run("losetup", "--detach", str(path))
        yield VolatileDisk(path, control)


class _WriteCache:
    """The unflushed writes above an image."""

    def __init__(self, image: int, sector_bytes: int) -> None:
        self.size = os.fstat(image).st_size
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


class _Opcode(enum.IntEnum):
    FORGET = 2
    GETATTR = 3
    OPEN = 14
    READ = 15
    WRITE = 16
    FSYNC = 20
    INIT = 26
    INTERRUPT = 36
    BATCH_FORGET = 42


# The fields in use of each structure. The others are skipped, or sent as zeros.
_IN_HEADER = struct.Struct("=4xIQ24x")  # opcode, unique
_OUT_HEADER = struct.Struct("=IiQ")  # len, error, unique
_INIT_OUT = struct.Struct("=II4xI4xI4xH34x")  # major, minor, flags, max_write, max_pages
_ATTR_OUT = struct.Struct("=16xQQ44xII20x")  # ino, size, mode, nlink
_OPEN_OUT = struct.Struct("=8xI4x")  # open_flags
_READ_WRITE_IN = struct.Struct("=8xQI20x")  # offset, size
_WRITE_OUT = struct.Struct("=I4x")  # size

_FUSE_MAX_PAGES = 1 << 22
_FOPEN_DIRECT_IO = 1


class _Server:
    """A FUSE file system whose root is one regular file."""

    def __init__(self, fuse: int, cache: _WriteCache, control: Connection) -> None:
        self._fuse = fuse
        self._cache = cache
        self._control = control
        self._flushes = 0
        self._cut: PowerCut | None = None
        self._has_power = True

    def run(self) -> None:
        while True:
            if self._control in wait([self._control, self._fuse]):
                self._cut = self._control.recv()
                self._flushes = 0
                self._control.send("scheduled")
            else:
                self._handle(os.read(self._fuse, WRITE_BYTES_MAX + PAGE_BYTES))

    def _handle(self, request: bytes) -> None:
        opcode, unique = _IN_HEADER.unpack_from(request)
        if opcode in (_Opcode.FORGET, _Opcode.BATCH_FORGET, _Opcode.INTERRUPT):
            return

        response = self._respond(opcode, request[_IN_HEADER.size :])
        if isinstance(response, int):
            os.write(self._fuse, _OUT_HEADER.pack(_OUT_HEADER.size, -response, unique))
        else:
            os.write(self._fuse, _OUT_HEADER.pack(_OUT_HEADER.size + len(response), 0, unique) + response)

    def _respond(self, opcode: int, body: bytes) -> bytes | int:
        """Returns the body of the response, or an error number."""
        match opcode:
            case _Opcode.INIT:
                return _INIT_OUT.pack(7, 31, _FUSE_MAX_PAGES, WRITE_BYTES_MAX, WRITE_BYTES_MAX // PAGE_BYTES)
            case _Opcode.GETATTR:
                return _ATTR_OUT.pack(1, self._cache.size, stat.S_IFREG | 0o600, 1)
            case _Opcode.OPEN:
                return _OPEN_OUT.pack(_FOPEN_DIRECT_IO)
            case _Opcode.READ | _Opcode.WRITE | _Opcode.FSYNC if not self._has_power:
                return errno.EIO
            case _Opcode.READ:
                return self._cache.read(*_READ_WRITE_IN.unpack_from(body))
            case _Opcode.WRITE:
                position, length = _READ_WRITE_IN.unpack_from(body)
                self._cache.write(position, body[_READ_WRITE_IN.size :])
                return _WRITE_OUT.pack(length)
            case _Opcode.FSYNC:
                return self._flush()
            case _:
                return errno.ENOSYS

    def _flush(self) -> bytes | int:
        cut = self._cut
        if cut and self._flushes >= cut.after_flushes and self._cache.cached_bytes() >= cut.cached_bytes_min:
            self._has_power = False
            self._control.send(self._cache.lose_power(cut))
            return errno.EIO

        self._flushes += 1
        self._cache.flush()
        return b""


def _serve(image: Path, sector_bytes: int, mount_point: str, control: Connection) -> None:
    """Mounts the file, and serves it until it is unmounted or the parent process ends."""
    cache = _WriteCache(os.open(image, os.O_RDWR), sector_bytes)
    fuse = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={fuse},rootmode={stat.S_IFREG:o},user_id=0,group_id=0"
    _run("mount", "--internal-only", "--types=fuse", "-o", options, "volatile-disk", mount_point, pass_fds=(fuse,))
    control.send("mounted")

    try:
        _Server(fuse, cache, control).run()
    except EOFError:
        pass
    except OSError as error:
        if error.errno != errno.ENODEV:
            raise


def _run(*command: str, pass_fds: tuple[int, ...] = ()) -> str:
    return subprocess.check_output(command, text=True, timeout=TIMEOUT_S, pass_fds=pass_fds).strip()
