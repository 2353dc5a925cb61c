"""The processes that the benchmarks measure: a broker with its registry, and Apicurio Registry."""

import http.client
import json
import os
import re
import socket
import struct
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from harness import Broker, Server

TIMEOUT_S = 120
# Metadata v1 with the correlation id 0, no client id and no topics.
METADATA_REQUEST = struct.pack(">ihhihi", 14, 3, 1, 0, -1, 0)


def cpu_s(pid: int) -> float:
    """User and system time, from the clock of clock_getcpuclockid(3). /proc has only steps of 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


class Measured(Server):
    """A server with an HTTP API, whose start a benchmark can time. It can be entered again."""

    stop_seconds = TIMEOUT_S
    http_port: int
    base_path = ""
    # The schemas and subjects of a benchmark are numbered, so that each registration is a new one.
    serials_used = 0
    # The registrations that it has acknowledged.
    schema_count = 0

    def __exit__(self, failure: object, *_: object) -> None:
        try:
            if self.is_running():
                self.stop()
        finally:
            super().__exit__(failure)

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.http_port}{self.base_path}"

    def start(self) -> None:
        """Does not wait, because each benchmark has its own condition for `ms_until`."""
        self.launch()

    def ms_until(self, is_reached: Callable[[], bool]) -> float:
        """Waits for a condition, and returns the time since the start of the process."""
        def responds() -> bool:
            with suppress(ConnectionError):
                return is_reached()
            return False

        self.wait_for(f"the start of {self.name}", responds, TIMEOUT_S, self.poll_seconds)
        return 1000 * (time.monotonic() - self.launched_at)

    def call(self, method: str, path: str, body: str | None = None) -> tuple[int, Any]:
        """The status and JSON body of one request."""
        connection = http.client.HTTPConnection("127.0.0.1", self.http_port, timeout=TIMEOUT_S)
        try:
            connection.request(method, self.base_path + path, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, json.load(response)
        finally:
            connection.close()

    def serves_subjects(self) -> bool:
        return self.call("GET", "/subjects")[0] == 200

    def cpu_s(self) -> float:
        return cpu_s(self.process.pid)

    def memory_mib(self, field: str = "VmRSS") -> float:
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.findall(rf"{field}:\s+(\d+)", status)[0]) / 1024

    def await_calm(self) -> None:
        """Waits up to 5 s for compilation, garbage collection or deletion to end, which would slow the next round."""
        for _ in range(50):
            before = self.cpu_s()
            time.sleep(0.1)
            if self.cpu_s() - before < 0.01:
                break
        os.sync()


class Apicurio(Measured):
    """Apicurio Registry with in-memory storage, and the defaults of the JVM."""

    base_path = "/apis/ccompat/v6"
    # With its default pool, concurrent registrations deadlock on the id sequence and fail with H2's lock timeout.
    ONE_DATABASE_CONNECTION = [
        f"-Dquarkus.datasource.jdbc.{setting}"
        for setting in ("initial-size=1", "min-size=1", "max-size=1", f"acquisition-timeout={TIMEOUT_S}")
    ]

    def __init__(self, jar: Path, directory: Path, flags: Sequence[str] = ()) -> None:
        super().__init__(directory / "apicurio")
        self.http_port = self.port
        self.jar = jar.resolve()
        self.flags = flags

    def command(self) -> list[str]:
        listener = ["-Dquarkus.http.host=127.0.0.1", f"-Dquarkus.http.port={self.port}"]
        return ["java", *listener, *self.flags, "-jar", str(self.jar)]


class Highwater(Measured, Broker):
    """A single broker. `http` turns its HTTP listener on or off; `None` is for a build that does not know the key."""

    poll_seconds = 0.0005
    command_seconds = TIMEOUT_S

    def __init__(self, name: str, program: str, folder: Path, http: bool | None = True) -> None:
        super().__init__("metrics.listener=", binary=program, folder=folder)
        self.name = name
        self.http_port = int(self.http.rpartition(":")[2])
        self.has_http = bool(http)
        if http is None:
            del self.settings["http.listeners"]
        elif not http:
            self.configure("http.listeners=")

    def serves_metadata(self) -> bool:
        """Whether a Metadata response lists a broker."""
        with socket.create_connection(("127.0.0.1", self.port), TIMEOUT_S) as connection:
            connection.sendall(METADATA_REQUEST)
            with connection.makefile("rb") as response:
                head = response.read(12)
        return len(head) == 12 and int.from_bytes(head[8:], signed=True) > 0

    def ask(self, *words: object, stdin: str = "") -> str:
        """The JSON output of a subcommand that must succeed."""
        return self.run(*words, "--json", stdin=stdin).stdout
