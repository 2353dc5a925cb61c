"""The processes that the benchmarks measure: a broker with its registry, and Apicurio Registry."""

import http.client
import json
import os
import re
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Self

from ports import free_ports  # type: ignore[import-not-found]

TIMEOUT_S = 120
# Metadata v1 with the correlation id 0, no client id and no topics.
METADATA_REQUEST = struct.pack(">ihhihi", 14, 3, 1, 0, -1, 0)


def cpu_s(pid: int) -> float:
    """User and system time, from the clock of clock_getcpuclockid(3). /proc has only steps of 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


class Server:
    """A process that serves Confluent's API on loopback. It runs within a `with` block, and may be entered again."""

    # How often a starting process is asked whether it is ready.
    POLL_S = 0.0005

    def __init__(self, name: str, command: list[str], log: Path, http_port: int, base_path: str = "") -> None:
        self.name, self.command, self.log, self.http_port, self.base_path = name, command, log, http_port, base_path
        self.url = f"http://127.0.0.1:{http_port}{base_path}"
        # The schemas and subjects of a benchmark are numbered, so that each registration is a new one.
        self.serials_used = 0
        # The registrations that it has acknowledged.
        self.schema_count = 0

    def __enter__(self) -> Self:
        with self.log.open("w") as log:
            self.started = time.monotonic()
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        try:
            self.process.wait(TIMEOUT_S)
        finally:
            self.process.kill()

    def ms_until(self, is_ready: Callable[[], bool]) -> float:
        """Waits for a condition, and returns the time since the start of the process."""
        while self.process.poll() is None and time.monotonic() < self.started + TIMEOUT_S:
            try:
                if is_ready():
                    return 1000 * (time.monotonic() - self.started)
            except ConnectionError:
                pass
            time.sleep(self.POLL_S)
        sys.exit(f"{self.log.read_text()[-2000:]}\n{self.name} did not become ready")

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


class Apicurio(Server):
    """Apicurio Registry with in-memory storage, and the defaults of the JVM."""

    POLL_S = 0.1
    # With its default pool, concurrent registrations deadlock on the id sequence and fail with H2's lock timeout.
    ONE_DATABASE_CONNECTION = [
        f"-Dquarkus.datasource.jdbc.{setting}"
        for setting in ("initial-size=1", "min-size=1", "max-size=1", f"acquisition-timeout={TIMEOUT_S}")
    ]

    def __init__(self, jar: Path, directory: Path, flags: Sequence[str] = ()) -> None:
        [port] = free_ports(1)
        command = ["java", "-Dquarkus.http.host=127.0.0.1", f"-Dquarkus.http.port={port}", *flags, "-jar", str(jar)]
        super().__init__("Apicurio", command, directory / "apicurio.log", port, "/apis/ccompat/v6")


class Highwater(Server):
    """A single broker. `http` turns its HTTP listener on or off; `None` is for a build that does not know the key."""

    def __init__(self, name: str, program: str, data: Path, http: bool | None = True) -> None:
        self.port, http_port = free_ports(2)
        self.program, self.data, self.address = program, data, f"127.0.0.1:{self.port}"
        self.has_http = bool(http)
        command = [program, "serve", "--data", str(data), "--listen", self.address, "--set", "metrics.listener="]
        if http is not None:
            command += ["--set", f"http.listeners=http://127.0.0.1:{http_port}" if http else "http.listeners="]
        super().__init__(name, command, data.with_suffix(".log"), http_port)

    def serves_metadata(self) -> bool:
        """Whether a Metadata response lists a broker."""
        with socket.create_connection(("127.0.0.1", self.port), TIMEOUT_S) as connection:
            connection.sendall(METADATA_REQUEST)
            with connection.makefile("rb") as response:
                head = response.read(12)
        return len(head) == 12 and int.from_bytes(head[8:], signed=True) > 0

    def run(self, *words: object, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        """Runs a subcommand against this broker."""
        command = [self.program, *map(str, words), "--bootstrap", self.address, "--json"]
        return subprocess.run(command, input=stdin, capture_output=True, timeout=TIMEOUT_S)

    def ask(self, *words: object, stdin: bytes = b"") -> bytes:
        """The output of a subcommand that must succeed."""
        done = self.run(*words, stdin=stdin)
        if done.returncode != 0:
            sys.exit(f"{' '.join(done.args)}: {done.stderr.decode()}")
        return done.stdout
