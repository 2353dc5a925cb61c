"""Two workers, whose connectors capture and poll one table of PostgreSQL."""

import requests
from deployment import NEW_HIGHWATER, OLD_HIGHWATER, OPERATOR, Deployment, expect
from servers import Postgres, Worker

WORKER = {"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false",
          "offset.storage.partitions": 1, "status.storage.partitions": 1}
CAPTURED, POLLED = "shop.public.items", "shop.polled.items"


class SecuredWorker(Worker):
    def __init__(self, bootstrap: str, settings: dict) -> None:
        super().__init__(bootstrap, settings)
        self.program = f"{OLD_HIGHWATER}-connect"

    def request(self, method: str, path: str, body: object = None) -> requests.Response:
        return requests.request(method, self.url + path, json=body, auth=OPERATOR, timeout=120)


class Connect:
    def __init__(self, deployment: Deployment, database: Postgres) -> None:
        self.deployment = deployment
        deployment.cluster.cli(f"topic create {CAPTURED} {POLLED} --partitions 2")
        settings = WORKER | deployment.create_service_user("connect", "connect", "shop")
        self.workers = [deployment.enter(SecuredWorker(deployment.sasl_bootstrap, settings)) for _ in range(2)]

        self.workers[0].put("capture", database.capture("shop"))
        self.workers[0].put("poll", {"connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector",
                                     "connection.url": database.jdbc, "connection.user": "postgres",
                                     "connection.password": "secret", "table.whitelist": "items",
                                     "mode": "incrementing", "topic.prefix": "shop.polled.", "poll.interval.ms": 200})

    def upgrade(self, index: int) -> None:
        worker = self.workers[index]
        assert worker.stop() == 0
        worker.program = f"{NEW_HIGHWATER}-connect"
        worker.start()

    def expect_results(self, ids: range) -> None:
        def captured() -> list[int]:
            return sorted(event["after"]["id"] for _, event in self.deployment.records(CAPTURED))

        expect("the captured rows", captured, list(ids))
        expect("the polled rows", lambda: sorted(row["id"] for _, row in self.deployment.records(POLLED)), list(ids))
        for worker in self.workers:
            for name in "capture", "poll":
                worker.wait_for_tasks(name)
