"""The late writes of a task that has lost its partition."""

import asyncio
import time
from contextlib import ExitStack

from harness import wait_for
from harness.proxy import Proxy, Route
from servers import Worker
from setting import Setting

SESSION = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
# A little more than the sink's lease.
TERM_SECONDS = 11


class Delayer(Proxy):
    """Holds the first request that contains `marker`, with its connection, until `held.is_cut` is cleared."""

    def __init__(self, server_port: int, marker: bytes) -> None:
        super().__init__(server_port)
        self.marker = marker
        self.held: Route | None = None
        self.has_responded = False

    async def choose_route(self, _client: asyncio.StreamReader) -> tuple[Route, bytes]:
        def observe(chunk: bytes) -> None:
            if self.held is None and self.marker in chunk:
                route.is_cut = True
                self.held = route
            elif self.held is route and b"nModified" in chunk:
                self.has_responded = True

        route = Route(observe=observe)
        return route, b""


def value(it: Setting, name: str) -> str | None:
    return (it.shop[name].find_one() or {}).get("v")


def through(it: Setting, proxy: Proxy) -> str:
    return it.uri.replace(f":{it.server.port}/", f":{proxy.port}/") + "?directConnection=true"


def a_paused_worker_and_its_delayed_request_replace_nothing(it: Setting) -> None:
    """The request arrived after the successor's writes, and gave the document its older value."""
    with Delayer(it.server.port, b"older") as proxy, Worker(it.broker.bootstrap, SESSION) as successor:
        it.produce("paused", [(None, {"_id": 1, "v": "older"})])
        it.put("paused", {"connection.uri": through(it, proxy)})
        wait_for("the request", lambda: proxy.held)

        is_first = it.worker.wait_for_tasks("paused")["tasks"][0]["worker_id"] == it.worker.id
        owner = it.worker if is_first else successor
        with ExitStack() as paused:
            owner.pause()
            paused.callback(owner.resume)
            it.produce("paused", [(None, {"_id": 1, "v": "newer"})])
            wait_for("the successor's write", lambda: value(it, "paused") == "newer")

            proxy.held.is_cut = False
            wait_for("the late request's response", lambda: proxy.has_responded)
            assert value(it, "paused") == "newer"

        it.wait_for_offset("paused", 2)
        assert value(it, "paused") == "newer"


def a_request_that_has_timed_out_replaces_nothing(it: Setting) -> None:
    """The task restarts at once, while its request is still within the lease."""
    with Delayer(it.server.port, b"older") as proxy:
        it.produce("late", [(None, {"_id": 1, "v": "older"})])
        it.put("late", {"connection.uri": f"{through(it, proxy)}&socketTimeoutMS=1000"})
        wait_for("the request", lambda: proxy.held)
        it.produce("late", [(None, {"_id": 1, "v": "newer"})])
        it.wait_for_offset("late", 2)

        def updates() -> int:
            return it.client.admin.command("serverStatus")["metrics"]["commands"]["update"]["total"]

        before = updates()
        proxy.held.is_cut = False
        wait_for("the late request", lambda: updates() > before)
        time.sleep(1)
        assert value(it, "late") == "newer"


def a_successor_waits_for_a_statement_that_still_runs(it: Setting) -> None:
    """Nothing orders two statements that wait in the server."""
    def running() -> int:
        stages = [{"$currentOp": {"allUsers": True}}, {"$match": {"ns": "shop.blocked"}}]
        return len(list(it.client.admin.aggregate(stages)))

    it.client.admin.command("configureFailPoint", "hangDuringBatchUpdate", mode="alwaysOn",
                            data={"nss": "shop.blocked"})
    try:
        it.produce("blocked", [(None, {"_id": 1, "v": "older"})])
        it.put("blocked", {"connection.uri": f"{it.uri}?socketTimeoutMS=1000"})
        wait_for("the statement", running)
        time.sleep(TERM_SECONDS + 3)
        assert running() == 1
    finally:
        it.client.admin.command("configureFailPoint", "hangDuringBatchUpdate", mode="off")
    it.produce("blocked", [(None, {"_id": 1, "v": "newer"})])
    it.wait_for_offset("blocked", 2)
    assert value(it, "blocked") == "newer"


def a_slow_request_is_written_once_and_a_restart_does_not_wait(it: Setting) -> None:
    with Delayer(it.server.port, b"slow one") as proxy:
        it.produce("slow", [(None, {"v": "slow one"})])
        it.put("slow", {"connection.uri": through(it, proxy)})
        wait_for("the request", lambda: proxy.held)
        time.sleep(TERM_SECONDS)
        proxy.held.is_cut = False
        it.wait_for_offset("slow", 1)
        assert it.shop.slow.count_documents({}) == 1

        it.stop("slow")
        lease = it.shop.highwater_connect_leases.find_one({"_id": {"$regex": " slow "}})
        assert "until" not in lease, lease


def a_user_without_access_to_the_leases_still_writes(it: Setting) -> None:
    privilege = {"resource": {"db": "shop", "collection": "narrow"}, "actions": ["insert", "update"]}
    it.shop.command("createRole", "narrow", privileges=[privilege], roles=[])
    it.shop.command("createUser", "narrow", pwd="secret", roles=["narrow"])
    uri = f"mongodb://narrow:secret@127.0.0.1:{it.server.port}/shop"
    assert it.sink("narrow", [(None, {"_id": 1})], {"connection.uri": uri}) == [{"_id": 1}]
    it.wait_for_status("narrow", "may not use shop.highwater_connect_leases")


CHECKS = [a_paused_worker_and_its_delayed_request_replace_nothing, a_request_that_has_timed_out_replaces_nothing,
          a_successor_waits_for_a_statement_that_still_runs, a_slow_request_is_written_once_and_a_restart_does_not_wait,
          a_user_without_access_to_the_leases_still_writes]
