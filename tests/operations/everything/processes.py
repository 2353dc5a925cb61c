"""The brokers, workers and SQL servers of a secured platform."""

import os
from pathlib import Path
from typing import Any

import requests
from harness import Server, TlsBroker

OLD_HIGHWATER = os.environ["OLD_HIGHWATER"]
NEW_HIGHWATER = os.environ["HIGHWATER"]
PASSWORD = "everything-secret"
SUBCOMMANDS = {"connect": "run", "sql": "serve"}
SESSION = ["heartbeat.interval.ms=3000", "session.timeout.ms=12000"]
STREAMS = [*SESSION, "commit.interval.ms=2000", "transaction.timeout.ms=20000", f"state.memory.bytes={16 << 20}"]
SETTINGS = {
    "connect": [*SESSION, "offset.storage.partitions=1", "status.storage.partitions=1"],
    "sql": ["postgres.listener=", *(f"ksql.streams.{setting}" for setting in STREAMS)],
}


class Node(TlsBroker):
    """A broker with an address of its own, since services expect the same HTTPS port on all brokers."""

    def __init__(self, number: int, rack: str, work: Path) -> None:
        super().__init__(binary=OLD_HIGHWATER, folder=work / f"broker-{number}")
        self.name = self.dir.name
        self.number = number
        self.rack = rack

        host = f"{os.environ['NETWORK']}.{number}"
        self.bootstrap = f"{host}:{self.port}"
        self.internal = f"{host}:{self.internal.rpartition(':')[2]}"
        self.configure(f"listeners=SASL_SSL://{self.bootstrap},INTERNAL://{self.internal}", f"broker.rack={rack}",
                       f"http.listeners=https://{host}:8081")

    def is_ready(self) -> bool:
        return self.is_serving()


class Service(Server):
    """A Connect worker or a SQL server that joins with a token."""

    poll_seconds = 0.5

    def __init__(self, kind: str, rack: str, token: str, ca_file: Path, work: Path) -> None:
        super().__init__(work / f"{kind}-{rack}")
        self.name = self.dir.name
        self.kind = kind
        self.rack = rack
        self.binary = OLD_HIGHWATER
        self.url = f"https://127.0.0.1:{self.port}"
        self.environment["HIGHWATER_JOIN"] = token
        self._ca_file = ca_file

    def command(self) -> list[str]:
        flags = [f"--set={setting}" for setting in SETTINGS[self.kind]]
        return [f"{self.binary}-{self.kind}", SUBCOMMANDS[self.kind], *flags, f"--set=listeners={self.url}"]

    def is_ready(self) -> bool:
        try:
            with http_session(self._ca_file) as session:
                return session.get(f"{self.url}/ready", timeout=10).ok
        except requests.RequestException:
            return False

    def call(self, user: str, method: str, path: str, body: object = None) -> Any:
        """The body of a response that must be a success."""
        with http_session(self._ca_file) as session:
            response = session.request(method, self.url + path, json=body, auth=(user, PASSWORD), timeout=120)
        assert response.ok, f"{method} {path} of {self.name}: {response.status_code} {response.text}"
        return response.json()


def http_session(ca_file: Path) -> requests.Session:
    session = requests.Session()
    # Otherwise variables of the environment replace `verify`, or name a proxy.
    session.trust_env = False
    session.verify = str(ca_file)
    return session
