"""A disposable Kafka-compatible broker with a schema registry, for tests."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Mapping
from contextlib import suppress
from importlib import metadata
from pathlib import Path

__all__ = ["Broker", "binary"]

START_TIMEOUT_S = 60
POLL_INTERVAL_S = 0.005


def binary() -> Path:
    """The program `highwater` of this package, which need not be on PATH."""
    installed = [Path(file.locate()) for file in metadata.files("highwater") or [] if file.name == "highwater"]
    # `pip install --target` moves it after recording its place.
    for path in [*installed, Path(__file__).parents[1] / "bin" / "highwater"]:
        if path.is_file():
            return path.resolve()
    raise FileNotFoundError("the program highwater is missing; install the wheel again")


class Broker:
    """Starts a broker on free ports of loopback, and returns when it serves. `settings` are broker keys.

    `bootstrap` is its HOST:PORT, and `registry` the URL of its schema registry and REST proxy.
    """

    def __init__(self, settings: Mapping[str, object] | None = None) -> None:
        command = ["/bin/sh", str(Path(__file__).with_name("test-broker.sh")), str(binary())]
        flags = [f"--set={key}={str(value).lower() if isinstance(value, bool) else value}"
                 for key, value in (settings or {}).items()]
        self._folder = Path(tempfile.mkdtemp(prefix="highwater-"))
        (self._folder / "broker.log").touch()
        self._process = subprocess.Popen([*command, str(self._folder), *flags], stdin=subprocess.PIPE,
                                         start_new_session=True)
        try:
            self.bootstrap, self.registry = self._await_addresses()
        except BaseException:
            self.stop()
            raise

    def log(self) -> str:
        """What the broker has logged so far, as lines of JSON."""
        return (self._folder / "broker.log").read_text(encoding="utf-8", errors="replace")

    def stop(self) -> None:
        """Ends the broker, and deletes its data."""
        with self._process:
            # The group includes the script's watcher, whose pipe a forked test may hold open.
            if self._process.poll() is None:
                os.killpg(self._process.pid, signal.SIGKILL)
        shutil.rmtree(self._folder, ignore_errors=True)

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _await_addresses(self) -> tuple[str, str]:
        deadline = time.monotonic() + START_TIMEOUT_S
        while self._process.poll() is None and time.monotonic() < deadline:
            fields: dict[str, str] = {}
            for line in self.log().splitlines():
                # The last line may be incomplete.
                with suppress(ValueError):
                    fields.update(json.loads(line))
            if "listening" in fields:
                return fields["listening"].split(",")[0], fields.get("http", "")
            time.sleep(POLL_INTERVAL_S)
        raise RuntimeError(f"the broker did not start:\n{self.log()}")
