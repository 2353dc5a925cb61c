"""A distributed worker with a mirror, and with capture from PostgreSQL that has a signal topic."""

import json

import requests
from deployment import NEW_HIGHWATER, OLD_HIGHWATER, OPERATOR, SMALL, Deployment, append_keys, expect, scrape
from harness import Broker
from servers import Postgres, Worker

WORKER = {"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false",
          "offset.storage.partitions": 1, "status.storage.partitions": 1}
# 5b36dbc has ignored these keys, and aa540a3 has rejected them.
IGNORED_KEYS = {
    "worker": {"response.http.headers.config": "add X-Frame-Options: DENY"},
    "mirror": {"sync.topic.acls.enabled": "true"},
    "capture": {"database.initial.statements": "SET statement_timeout = 0",
                "database.sslfactory": "org.postgresql.ssl.NonValidatingFactory"},
}


class SecuredWorker(Worker):
    program = f"{OLD_HIGHWATER}-connect"

    def command(self) -> list[str]:
        return [self.program, "run", "worker.properties"]

    def request(self, method: str, path: str, body: object = None) -> requests.Response:
        return requests.request(method, self.url + path, json=body, auth=OPERATOR, timeout=120)


class Connect:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.database = deployment.enter(Postgres())
        self.origin = deployment.enter(Broker(*SMALL, binary=OLD_HIGHWATER))

        user = deployment.create_service_user("connect", "connect", "shop", "origin", "mm2")
        deployment.create_user("connect-scraper", "DescribeConfigs --cluster")
        settings = user | WORKER | self._ignored_keys("worker")
        self.worker = deployment.enter(SecuredWorker(deployment.broker.bootstrap, settings))

        # The operation and the id of each change that must be in the topic.
        self.changes: list[tuple[str, int]] = []
        self.mirrored: list[str] = []
        self.series: set[str] = set()
        self.columns: list[str] = []

    def run_old(self) -> None:
        self.database.sql("CREATE TABLE items (id int PRIMARY KEY, note text DEFAULT 'none')")
        self._write(1, operation="r")
        self._create_connectors()
        self._expect_results()

        self._write(2)
        self._expect_results()
        # 5b36dbc ignores this signal. aa540a3 gets none, so that neither has stored the offset of a signal.
        if self.deployment.is_from_0_1_0:
            self._signal(1)

        self.series = scrape(self.worker.url, "connect-scraper")
        assert any('"capture"' in series for series in self.series), self.series
        self.columns = self._list_columns()

    def upgrade(self) -> None:
        assert self.worker.stop() == 0
        if self.deployment.is_from_0_1_0:
            append_keys(self.worker.dir / "worker.properties", {"value.converter.replace.null.with.default": "true"})
        else:
            self._signal(2)
            self.changes.append(("r", 2))
        self.worker.program = f"{NEW_HIGHWATER}-connect"
        self.worker.start()
        self._expect_results()

        self._write(3)
        self._expect_results()
        # Signals run in their order, so a replayed one would show before this one.
        self._signal(3)
        self.changes.append(("r", 3))
        self._expect_results()

        expect("the lost series", lambda: self.series - scrape(self.worker.url, "connect-scraper"), set())
        assert "OWNER" in self._list_columns()
        assert self._list_columns("--no-owners" if self.deployment.is_from_0_1_0 else "") == self.columns

    def _ignored_keys(self, name: str) -> dict[str, str]:
        return IGNORED_KEYS[name] if self.deployment.is_from_0_1_0 else {}

    def _create_connectors(self) -> None:
        self.deployment.cli("topic create shop-signals")
        signals = {"signal.enabled.channels": "kafka", "signal.kafka.topic": "shop-signals"}
        self.worker.put("capture", self.database.capture("shop") | signals | self._ignored_keys("capture"))

        mirror = {"connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector", "topics": "notes",
                  "source.cluster.alias": "origin", "source.cluster.bootstrap.servers": self.origin.bootstrap,
                  "replication.factor": 1}
        self.worker.put("mirror", mirror | self._ignored_keys("mirror"))

    def _write(self, number: int, operation: str = "c") -> None:
        self.database.sql("INSERT INTO items VALUES (%s, NULL)", [number])
        self.changes.append((operation, number))

        self.origin.cli("produce notes", stdin=f"note-{number}")
        self.mirrored.append(f"note-{number}")

    def _signal(self, number: int) -> None:
        """Requests a snapshot of one row."""
        conditions = [{"data-collection": "public.items", "filter": f"id = {number}"}]
        data = {"data-collections": ["public.items"], "additional-conditions": conditions}
        self.deployment.write("shop-signals", ["shop|" + json.dumps({"type": "execute-snapshot", "data": data})])

    def _expect_results(self) -> None:
        def captured() -> list[tuple[str, dict]]:
            events = map(json.loads, self.deployment.values("shop.public.items"))
            return [(event["op"], event["after"]) for event in events]

        for name in "capture", "mirror":
            self.worker.wait_for_tasks(name)

        note = "none" if self.deployment.is_from_0_1_0 else None
        changes = [(operation, {"id": number, "note": note}) for operation, number in self.changes]
        expect("the captured changes", captured, changes)
        expect("the mirrored records", lambda: self.deployment.values("origin.notes"), self.mirrored)

    def _list_columns(self, flags: str = "") -> list[str]:
        listing = self.deployment.cli(f"connect list --url {self.worker.url} {flags}")
        return listing.splitlines()[0].split()
