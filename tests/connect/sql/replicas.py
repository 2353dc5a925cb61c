"""Copies of captured tables converge, and keep their definitions."""

from servers import Postgres, wait_for, wait_for_messages
from setting import Setting
from sink import UPSERT
from surroundings import warnings

TRUNCATIONS = {"skipped.operations": "none"}
REPLICA = UPSERT | {"truncate.enabled": True, "table.name.format": "${source.table}"}


def a_replica_follows_a_key_that_a_default_has_filled(it: Setting) -> None:
    with Postgres() as source:
        source.sql("CREATE TABLE cards (id int PRIMARY KEY, n int); INSERT INTO cards VALUES (1, 0), (2, 0), (3, 0)")
        capture = source.capture("deck") | TRUNCATIONS
        it.worker.put("cards-in", capture)
        topic = {"topics": "deck.public.cards"}
        it.sink("cards", REPLICA | topic)
        it.sink("by_hand", UPSERT | topic | {"table.name.format": "by_hand"})
        it.expect("SELECT count(*) FROM cards, by_hand", [(9,)])

        # More changes precede the snapshot than the sink holds.
        source.sql("ALTER TABLE cards DROP CONSTRAINT cards_pkey, ADD code serial PRIMARY KEY;"
                   "UPDATE cards SET n = 1 WHERE id = 1; DELETE FROM cards WHERE id = 2;"
                   "INSERT INTO cards SELECT generate_series(4, 12000), 0")
        wait_for("warning", lambda: warnings(it, "cards") == ["stalled_input"])
        assert it.sql("SELECT count(*) FROM cards") == [(3,)]

        advice = f"DELETE FROM {it.quote('by_hand')}"
        it.expect_failure("by_hand", advice, "snapshot.mode=when_needed")
        it.sql(advice)
        it.worker.put("cards-in", capture | {"snapshot.mode": "when_needed"})
        it.worker.request("POST", "/connectors/by_hand/tasks/0/restart")
        totals = "SELECT count(*), sum(id * code), sum(n) FROM "
        for copy in "cards", "by_hand":
            it.expect(totals + copy, source.sql(totals + "cards"))
        wait_for("the end of the warning", lambda: not warnings(it, "cards"))


CHECKS = [
    a_replica_follows_a_key_that_a_default_has_filled,
]
