"""A process that ends with its test."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Self

from .ports import HOST, accepts_connections, free_ports
from .waiting import Description, Result, wait_for

Command = Sequence[str | Path]
SHOWN_LOG_CHARACTERS = 3000
# Kills its process group at the end of its input, which also comes when the test is killed. The kernel sends SIGHUP to
# an orphaned group that has a paused member.
GUARD = ["/bin/sh", "-c", "trap '' HUP; read -r line; kill -KILL 0"]


class Server:
    """A process with a working directory, a log and a port. A subclass gives `command`.

    A `with` block starts it, kills it at the end, and shows its log after a failure. The directory is temporary, unless
    the caller gives a `folder`. In that case the block can be entered again.
    """

    user: str | None = None
    inherited_environment: Mapping[str, str] = os.environ
    start_seconds: float = 120
    stop_seconds: float = 60
    poll_seconds = 0.1

    def __init__(self, folder: Path | None = None) -> None:
        self.name = type(self).__name__
        self.dir = folder or Path(tempfile.mkdtemp(prefix=f"highwater-{self.name.lower()}-"))
        self.dir.mkdir(parents=True, exist_ok=True)
        (self.port,) = free_ports(1)
        self.environment: dict[str, str] = {}
        # The time of the last launch, by time.monotonic.
        self.launched_at = 0.0

        self._is_temporary = folder is None
        self._process: subprocess.Popen[bytes] | None = None
        self._guard: subprocess.Popen[bytes] | None = None
        self._log_bytes_at_launch = 0

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException as failure:
            self.__exit__(failure)
            raise
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure:
            sys.stderr.write(f"--- {self.name} on port {self.port}:\n{self.log()[-SHOWN_LOG_CHARACTERS:]}\n")
        self.close()

    def command(self) -> Command:
        raise NotImplementedError

    def is_ready(self) -> bool:
        return accepts_connections(f"{HOST}:{self.port}")

    @property
    def process(self) -> subprocess.Popen[bytes]:
        assert self._process, f"{self.name} has not been started"
        return self._process

    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def start(self) -> None:
        """Starts it, also after `kill` or `stop`, and returns when it is ready."""
        self.launch()
        self.wait_for(f"the start of {self.name}", self.is_ready, self.start_seconds, self.poll_seconds)

    def launch(self) -> None:
        """Starts it, and returns at once."""
        assert not self.is_running(), f"{self.name} is running already"
        if not self._guard:
            self._guard = subprocess.Popen(GUARD, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, process_group=0)

        command = self.command()
        environment = {**self.inherited_environment, **self.environment}
        with open(self.dir / "log", "ab") as log:
            self._log_bytes_at_launch = log.tell()
            self.launched_at = time.monotonic()
            self._process = subprocess.Popen(command, cwd=self.dir, env=environment, user=self.user, stdout=log,
                                             stderr=log, stdin=subprocess.DEVNULL, process_group=self._guard.pid)

    def wait_for(
        self, what: Description, condition: Callable[[], Result | None], seconds: float = 60, interval: float = 0.1
    ) -> Result:
        """Like the function, but fails as soon as the process has ended."""
        def checked() -> Result | None:
            self.assert_running()
            return condition()

        result = wait_for(what, checked, seconds, interval)
        self.assert_running()
        return result

    def assert_running(self) -> None:
        assert self.is_running(), (
            f"{self.name} has ended with {self.process.returncode}:\n{self.log()[-SHOWN_LOG_CHARACTERS:]}"
        )

    def stop(self) -> int:
        """Sends SIGTERM, and returns the exit code."""
        self.process.terminate()
        return self.process.wait(self.stop_seconds)

    def kill(self) -> None:
        """Sends SIGKILL to the process and its children, if it runs."""
        if not self.is_running():
            return
        # A paused process starts no more children.
        self.pause()
        for pid in [*self._children(), self.process.pid]:
            os.kill(pid, signal.SIGKILL)
        self.process.wait()

    def crash(self) -> None:
        """Like `kill`, but the process must not have ended by itself."""
        self.assert_running()
        self.kill()

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def close(self) -> None:
        """Kills the process with its whole group, and removes a temporary directory."""
        self.kill()
        if self._guard:
            os.killpg(self._guard.pid, signal.SIGKILL)
            self._guard.communicate()
            self._guard = None
        if self._is_temporary:
            shutil.rmtree(self.dir)

    def log(self) -> str:
        """The standard output and standard error of all starts."""
        return self._log_from(0)

    def log_since_start(self) -> str:
        return self._log_from(self._log_bytes_at_launch)

    def _log_from(self, offset: int) -> str:
        path = self.dir / "log"
        return path.read_bytes()[offset:].decode(errors="replace") if path.exists() else ""

    def _children(self) -> list[int]:
        threads = Path(f"/proc/{self.process.pid}/task").glob("*/children")
        return [int(pid) for thread in threads for pid in thread.read_text().split()]
