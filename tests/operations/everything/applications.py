"""The applications of both teams."""

import time
from contextlib import suppress
from random import Random

from confluent_kafka.admin import AdminClient
from deployment import TEAMS, Deployment, Endpoint
from harness import wait_for
from jobs import Jobs
from judges import judge_exact
from loops import Loops
from orders import Orders
from transfers import Transfers

CATCH_UP_SECONDS = 180
TOPICS = {
    "bank": ["bank-transfers", "bank-balances"],
    "shop": ["shop-db.public.orders", "shop-ledger", "shop-totals", "shop-jobs", "dlq.shop-jobs"],
}


class Applications:
    def __init__(self, deployment: Deployment, seed: int) -> None:
        self.deployment = deployment
        # Each has its own generator, so that the timing of the threads does not change the data.
        self.transfers = Transfers(deployment, Random(f"{seed} transfers"))
        self.orders = Orders(deployment, Random(f"{seed} orders"))
        self.jobs = Jobs(deployment, Random(f"{seed} jobs"))
        self.flows = self.transfers.flows + self.orders.flows + self.jobs.flows
        self.writers = Loops()
        self.readers = Loops()

    def start(self) -> None:
        self.deployment.stack.callback(self.readers.stop)
        self.deployment.stack.callback(self.writers.stop)
        for application in (self.orders, self.transfers, self.jobs):
            application.start(self.writers, self.readers)

    def await_results(self) -> None:
        """Waits for the results of all work so far, and of the next seconds, which must therefore be accepted too."""
        time.sleep(5)
        now = time.time()

        def overdue() -> dict[str, list]:
            self.writers.check()
            self.readers.check()
            return {flow.name: items[:3] for flow in self.flows if (items := flow.pending(before=now))}

        wait_for(lambda: f"the results of {overdue()}", lambda: not overdue(), CATCH_UP_SECONDS, interval=0.5)

    def finish(self) -> list[str]:
        """Stops the applications, and judges their results."""
        self.writers.stop()
        # The judges say more exactly what is missing.
        with suppress(TimeoutError):
            self.await_results()
        # No flow waits for dead letters, for deletions in the replica, or for late duplicates.
        time.sleep(10)
        self.readers.stop()
        self.readers.check()
        return [*self.transfers.judge(), *self.orders.judge(), *self.jobs.judge(),
                *judge_isolation(self.deployment.endpoint)]


def judge_isolation(endpoint: Endpoint) -> list[str]:
    """Each team sees exactly its own topics."""
    complaints = []
    for team in TEAMS:
        admin = AdminClient(endpoint.client(team))
        complaints += judge_exact(f"the topics of {team}", list(admin.list_topics(timeout=60).topics), TOPICS[team])
    return complaints
