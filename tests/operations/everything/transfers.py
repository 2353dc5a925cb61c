"""The bank's transfers. Each is a transaction with two legs, which a consumer group audits and a query sums."""

import itertools
import json
import logging
import time
from collections import Counter
from collections.abc import Callable
from random import Random
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaException, Message, Producer
from deployment import TIERED, Deployment, Endpoint
from harness import wait_for
from judges import judge_exact, judge_prefix
from loops import BURST_SECONDS, Flow, Loops

TOPIC = "bank-transfers"
ACCOUNTS = 10
PARTITIONS = 2
ABORTED_SHARE = 0.1
# Over an hour, the topic outgrows the cache of tiered storage.
PADDING = {"padding": bytes(4000)}
QUERIES = f"""
CREATE STREAM bank_transfers (account INT, cents BIGINT) WITH (KAFKA_TOPIC='{TOPIC}', VALUE_FORMAT='JSON');
CREATE TABLE bank_balances WITH (KAFKA_TOPIC='bank-balances', KEY_FORMAT='JSON') AS
  SELECT account, SUM(cents) AS cents, COUNT(*) AS legs FROM bank_transfers GROUP BY account;
"""


class Leg(NamedTuple):
    transfer: int
    account: int
    cents: int


class Transfers:
    def __init__(self, deployment: Deployment, random: Random) -> None:
        self.deployment = deployment
        self.random = random
        self.numbers = itertools.count()
        self.committed: list[list[Leg]] = []
        self.leg_counts: Counter[int] = Counter()
        # With their partitions and offsets, since a group may read an offset again after a rebalance.
        self.audited: set[tuple[int, int, Leg]] = set()
        # The query's latest count and sum for each account.
        self.balances: dict[int, tuple[int, int]] = {}
        self.audit_flow = Flow("transfers")
        self.balance_flow = Flow("balances")
        self.flows = [self.audit_flow, self.balance_flow]

        deployment.cli(f"topic create {TOPIC} --partitions {PARTITIONS} {TIERED}")
        deployment.sql("bank", QUERIES)

        client = deployment.endpoint.client("bank")
        self.producer = Producer(client | {"transactional.id": "bank-teller", "transaction.timeout.ms": 120_000})
        self.consumer = Consumer(client | {"group.id": "bank-audit", "auto.offset.reset": "earliest"})

    def start(self, writers: Loops, readers: Loops) -> None:
        retry(self.producer.init_transactions)
        self.consumer.subscribe([TOPIC, "bank-balances"])
        writers.start(self._transfer, BURST_SECONDS)
        readers.start(self._audit, 0)

    def judge(self) -> list[str]:
        legs = list(itertools.chain(*self.committed))
        balances = {account: (count, sum(leg.cents for leg in legs if leg.account == account))
                    for account, count in self.leg_counts.items()}
        return [*judge_exact("the stored legs", read_legs(self.deployment.endpoint), legs),
                *judge_exact("the audited legs", [leg for _, _, leg in self.audited], legs),
                *judge_exact("the balances", self.balances.items(), balances.items())]

    def judge_replay(self) -> list[str]:
        """Reads the topic from its start, up to the last transfer whose markers the auditor has passed."""
        legs = list(itertools.chain(*self.committed))
        now = time.time()
        wait_for("the auditor", lambda: not self.audit_flow.pending(before=now), 180)
        found = [leg for leg in read_legs(self.deployment.endpoint) if leg.transfer <= legs[-1].transfer]
        return judge_exact("the replayed legs", found, legs)

    def judge_restored(self, endpoint: Endpoint, count_min: int) -> list[str]:
        return judge_prefix("the restored legs", read_legs(endpoint), self.committed, count_min)

    def has_left_disks(self) -> bool:
        """Whether the first records are only in the bucket."""
        segments = [path for node in self.deployment.nodes for path in node.data.glob(f"partitions/{TOPIC}-*/*.log")]
        return min(int(path.stem) for path in segments) > 0

    def _transfer(self) -> None:
        number = next(self.numbers)
        payer, payee = self.random.sample(range(ACCOUNTS), 2)
        cents = self.random.randrange(1, 100_000)
        legs = [Leg(number, payer, -cents), Leg(number, payee, cents)]
        counts = [(leg.account, self.leg_counts[leg.account] + 1) for leg in legs]
        if self.random.random() < ABORTED_SHARE:
            wait_for("an abort", lambda: self._attempt(legs, self.producer.abort_transaction), 300)
            return

        for leg, count in zip(legs, counts, strict=True):
            self.audit_flow.submit(leg)
            self.balance_flow.submit(count)
        wait_for("a commit", lambda: self._attempt(legs, self.producer.commit_transaction), 300)
        self.committed.append(legs)
        self.leg_counts.update([payer, payee])

    def _attempt(self, legs: list[Leg], end_transaction: Callable[[float], None]) -> bool:
        """Returns False if an error has forced an abort."""
        self.producer.begin_transaction()
        try:
            for leg in legs:
                value = json.dumps(leg._asdict())
                self.producer.produce(TOPIC, value, partition=leg.account % PARTITIONS, headers=PADDING)
            # An abort would discard the records that are not sent yet.
            self.producer.flush()
            retry(end_transaction)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            logging.info("transfer %d is repeated after %s", legs[0].transfer, error)
            retry(self.producer.abort_transaction)
            return False
        return True

    def _audit(self) -> None:
        for message in self.consumer.consume(1000, 1):
            if message.error():
                logging.info("the auditor got %s", message.error())
            elif message.topic() == TOPIC:
                leg = parse_leg(message)
                self.audited.add((message.partition(), message.offset(), leg))
                self.audit_flow.complete(leg)
            else:
                self._note_balance(int(message.key()), json.loads(message.value()))

    def _note_balance(self, account: int, row: dict[str, int]) -> None:
        known, _ = self.balances.get(account, (0, 0))
        self.balances[account] = (row["LEGS"], row["CENTS"])
        for count in range(known, row["LEGS"]):
            self.balance_flow.complete((account, count + 1))


def retry(call: Callable[[float], None]) -> None:
    """Repeats a call of the transactional API until its outcome is known."""
    def attempt() -> bool:
        try:
            call(30)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
            return False
        return True

    wait_for(call.__name__, attempt, 300)


def parse_leg(message: Message) -> Leg:
    return Leg(**json.loads(message.value()))


def read_legs(endpoint: Endpoint) -> list[Leg]:
    return [parse_leg(message) for message in endpoint.read("bank", TOPIC)]
