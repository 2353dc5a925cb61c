"""One `highwater serve`."""

import http.client
import shutil
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from .command_line import CommandLine, find_binary
from .ports import HOST, accepts_connections, free_ports
from .server import Command, Server

HTTP_SECONDS = 60


class Broker(Server, CommandLine):
    """A broker with its schema registry and its metrics, each on a free port.

    Each of the `settings` is KEY=VALUE, and may replace a default. The `prefix` is a command that runs the broker in
    its own process, such as `prlimit`, `strace -D` or `ip netns exec`. Changes of `settings`, `flags`, `prefix`,
    `binary` and `data` apply at the next start.
    """

    def __init__(
        self, *settings: str, binary: str | Path | None = None, prefix: Sequence[str] = (), folder: Path | None = None
    ) -> None:
        super().__init__(folder)
        self.binary = find_binary(binary)
        self.prefix = prefix
        self.flags: list[str] = []
        self.data = self.dir / "data"

        self.bootstrap = f"{HOST}:{self.port}"
        # Only a broker whose `listeners` name `internal` listens there.
        self.internal, self.http, self.metrics = (f"{HOST}:{port}" for port in free_ports(3))
        self.registry = f"http://{self.http}"

        self.settings: dict[str, object] = {
            "listeners": f"PLAINTEXT://{self.bootstrap}",
            "http.listeners": self.registry,
            "metrics.listener": self.metrics,
        }
        self.configure(*settings)

    def configure(self, *settings: str) -> None:
        for setting in settings:
            key, value = setting.split("=", 1)
            self.settings[key] = value

    def add_listener(self, name: str) -> str:
        """Adds a listener on a free port, and returns its address."""
        address = f"{HOST}:{free_ports(1)[0]}"
        self.settings["listeners"] = f"{self.settings['listeners']},{name}://{address}"
        return address

    def configuration(self) -> list[str]:
        """The data directory and the settings, as the flags that `serve` and `cluster restore` share."""
        return [f"--data={self.data}", *(f"--set={key}={value}" for key, value in self.settings.items())]

    def arguments(self) -> list[str]:
        return ["serve", *self.flags, *self.configuration()]

    def command(self) -> Command:
        return [*self.prefix, self.binary, *self.arguments()]

    def is_ready(self) -> bool:
        return accepts_connections(self.bootstrap)

    def is_serving(self) -> bool:
        """Whether the startup is complete. A broker accepts connections before that."""
        return "serving on" in self.log_since_start()

    def reports_ready(self) -> bool:
        """Whether /ready says that the broker is not fenced, and that its replicas have caught up."""
        try:
            status, _ = self._request_from_metrics_listener("/ready")
        except OSError:
            return False
        return status == http.client.OK

    def samples(self, series: str) -> list[float]:
        """The values of a metric: one for each set of labels, unless `series` has its labels."""
        status, text = self._request_from_metrics_listener("/metrics")
        assert status == http.client.OK, f"/metrics of {self.name}: {status} {text}"
        lines = [line for line in text.splitlines() if line.startswith((series + " ", series + "{"))]
        return [float(line.split()[-1]) for line in lines]

    def metric(self, series: str) -> float:
        """The sum of the samples, of which there must be at least one."""
        samples = self.samples(series)
        assert samples, f"{self.name} has no metric {series}"
        return sum(samples)

    def wipe(self) -> None:
        """Removes the data directory, as if the disk had been replaced."""
        assert not self.is_running(), f"{self.name} must be down to lose its disk"
        shutil.rmtree(self.data)

    def _request_from_metrics_listener(self, path: str) -> tuple[int, str]:
        with closing(http.client.HTTPConnection(self.metrics, timeout=HTTP_SECONDS)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
