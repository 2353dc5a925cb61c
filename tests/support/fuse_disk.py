"""A block device whose reads, writes and flushes are Python methods.

It is a loop device over a file that a child process serves through FUSE. The loop driver turns a cache flush into an
fsync of that file, and the block layer follows a FUA write with a flush.

Needs root, /dev/fuse and loop devices. Run the caller in a mount namespace of its own.

Source: the FUSE protocol 7.31, as in <linux/fuse.h>.
Deliberately absent: discards.
"""

import abc
import contextlib
import enum
import errno
import heapq
import multiprocessing
import os
import select
import stat
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

TIMEOUT_S = 120
PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
WRITE_BYTES_MAX = 1 << 20
QUEUE_DEPTH = 256


class Medium(abc.ABC):
    """What a device does, in the child process. An OSError fails the request."""

    # How long the completion of a request is held back. Other requests are served meanwhile.
    write_delay_s = 0.0
    flush_delay_s = 0.0

    @abc.abstractmethod
    def read(self, position: int, length: int) -> bytes: ...

    @abc.abstractmethod
    def write(self, position: int, data: bytes) -> None: ...

    @abc.abstractmethod
    def flush(self) -> None: ...

    @abc.abstractmethod
    def handle_message(self, message: Any) -> None:
        """Takes what the parent process has sent, which then gets a confirmation."""


# Takes the descriptor of the image, and the connection to the parent process.
MediumFactory = Callable[[int, Connection], Medium]


@contextlib.contextmanager
def attach(image: Path, factory: MediumFactory, *loop_flags: str) -> Iterator[tuple[Path, Connection]]:
    """Yields the device's path, and the connection to its medium. The device must be unmounted at the end."""
    with contextlib.ExitStack() as cleanup:
        mount_point = cleanup.enter_context(tempfile.NamedTemporaryFile(dir=image.parent)).name
        control, server_control = multiprocessing.Pipe()
        cleanup.enter_context(control)

        # A thread could deadlock with a caller that waits for the device, and a fork with the caller's threads.
        server = multiprocessing.get_context("spawn").Process(
            target=_serve, args=(image, factory, mount_point, server_control)
        )
        with server_control:
            server.start()
        cleanup.callback(server.join)
        cleanup.callback(server.kill)
        control.recv()
        cleanup.callback(_run, "umount", "--lazy", mount_point)

        # Detaching an open loop device takes effect when it is closed, so even a killed caller leaks none.
        path = Path(_run("losetup", "--find", "--show", *loop_flags, mount_point))
        cleanup.enter_context(path.open("rb"))
        _run("losetup", "--detach", str(path))
        set_write_cache(path, "write back")
        yield path, control


def set_write_cache(device: Path, mode: str) -> None:
    """With "write through" the device gets no flushes. The mode outlasts an attachment."""
    Path("/sys/block", device.name, "queue/write_cache").write_text(mode)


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
_INIT_OUT = struct.Struct("=II4xIH2xI4xH34x")  # major, minor, flags, max_background, max_write, max_pages
_ATTR_OUT = struct.Struct("=16xQQ44xII20x")  # ino, size, mode, nlink
_OPEN_OUT = struct.Struct("=8xI4x")  # open_flags
_READ_WRITE_IN = struct.Struct("=8xQI20x")  # offset, size
_WRITE_OUT = struct.Struct("=I4x")  # size

_FUSE_ASYNC_DIO = 1 << 15
_FUSE_MAX_PAGES = 1 << 22
_FOPEN_DIRECT_IO = 1


class _Server:
    """A FUSE file system whose root is one regular file."""

    def __init__(self, fuse: int, size: int, medium: Medium, control: Connection) -> None:
        self._fuse = fuse
        self._size = size
        self._medium = medium
        self._control = control
        # A heap of responses, by the time at which they are due.
        self._responses: list[tuple[float, bytes]] = []

    def run(self) -> None:
        buffer = memoryview(bytearray(WRITE_BYTES_MAX + PAGE_BYTES))
        while True:
            timeout_s = max(0.0, self._responses[0][0] - time.monotonic()) if self._responses else None
            ready, _, _ = select.select([self._control, self._fuse], [], [], timeout_s)
            if self._control in ready:
                self._medium.handle_message(self._control.recv())
                self._control.send("handled")
            elif ready:
                length = os.readv(self._fuse, [buffer])
                self._handle(buffer[:length])

            while self._responses and self._responses[0][0] <= time.monotonic():
                _, response = heapq.heappop(self._responses)
                os.write(self._fuse, response)

    def _handle(self, request: memoryview) -> None:
        opcode, unique = _IN_HEADER.unpack_from(request)
        if opcode in (_Opcode.FORGET, _Opcode.BATCH_FORGET, _Opcode.INTERRUPT):
            return

        try:
            body = self._respond(opcode, request[_IN_HEADER.size :])
            response = _OUT_HEADER.pack(_OUT_HEADER.size + len(body), 0, unique) + body
        except OSError as error:
            response = _OUT_HEADER.pack(_OUT_HEADER.size, -(error.errno or errno.EIO), unique)

        delays_s = {_Opcode.WRITE: self._medium.write_delay_s, _Opcode.FSYNC: self._medium.flush_delay_s}
        heapq.heappush(self._responses, (time.monotonic() + delays_s.get(opcode, 0.0), response))

    def _respond(self, opcode: int, body: memoryview) -> bytes:
        match opcode:
            case _Opcode.INIT:
                flags = _FUSE_ASYNC_DIO | _FUSE_MAX_PAGES
                return _INIT_OUT.pack(7, 31, flags, QUEUE_DEPTH, WRITE_BYTES_MAX, WRITE_BYTES_MAX // PAGE_BYTES)
            case _Opcode.GETATTR:
                return _ATTR_OUT.pack(1, self._size, stat.S_IFREG | 0o600, 1)
            case _Opcode.OPEN:
                return _OPEN_OUT.pack(_FOPEN_DIRECT_IO)
            case _Opcode.READ:
                return self._medium.read(*_READ_WRITE_IN.unpack_from(body))
            case _Opcode.WRITE:
                position, length = _READ_WRITE_IN.unpack_from(body)
                self._medium.write(position, bytes(body[_READ_WRITE_IN.size :]))
                return _WRITE_OUT.pack(length)
            case _Opcode.FSYNC:
                self._medium.flush()
                return b""
            case _:
                raise OSError(errno.ENOSYS, "not implemented")


def _serve(image: Path, factory: MediumFactory, mount_point: str, control: Connection) -> None:
    """Mounts the file, and serves it until it is unmounted or the parent process ends."""
    medium = factory(os.open(image, os.O_RDWR), control)
    fuse = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={fuse},rootmode={stat.S_IFREG:o},user_id=0,group_id=0"
    _run("mount", "--internal-only", "--types=fuse", "-o", options, "fuse-disk", mount_point, pass_fds=(fuse,))
    control.send("mounted")

    try:
        _Server(fuse, image.stat().st_size, medium, control).run()
    except EOFError:
        pass
    except OSError as error:
        if error.errno != errno.ENODEV:
            raise


def _run(*command: str, pass_fds: tuple[int, ...] = ()) -> str:
    return subprocess.check_output(command, text=True, timeout=TIMEOUT_S, pass_fds=pass_fds).strip()
