"""A cluster of real brokers on loopback."""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Self

from .broker import Broker
from .command_line import CommandLine, find_binary
from .links import Links, NodeProxy
from .protocol import Metadata, Quorum, fetch_metadata, fetch_quorum
from .waiting import Description, Result, wait_for

START_SECONDS = 60


class Cluster(CommandLine):
    """Brokers with the node ids 1 to `size`. `cluster[2]` is one of them, and a loop visits all.

    A `with` block starts them, kills them at the end, and shows their logs after a failure. Before it, a test can
    change each broker's settings. A method that takes node ids applies to all nodes if none is given.

    * `racks` are assigned in turn: with "abc", the nodes 1 and 4 are in the rack "a".
    * `voters` form the metadata quorum. The default is the first three nodes, or the first of fewer.
    * Without `lists_voters`, the first voter bootstraps the cluster alone, and the other nodes join through it.
    * With `has_links`, the nodes reach each other through proxies, which `links` controls.
    * `broker_type` is the class of the brokers.
    """

    def __init__(
        self,
        *settings: str,
        size: int = 3,
        racks: Sequence[str] = (),
        voters: Collection[int] = (),
        lists_voters: bool = True,
        has_links: bool = False,
        binary: str | Path | None = None,
        broker_type: type[Broker] = Broker,
    ) -> None:
        self.binary = find_binary(binary)
        self.voters = sorted(voters) or ([1, 2, 3] if size >= 3 else [1])
        self.brokers: dict[int, Broker] = {}
        self.bootstrap = ""

        self._settings = [f"controller.quorum.voter.count={len(voters)}", *settings] if voters else settings
        self._lists_voters = lists_voters
        self._broker_type = broker_type
        self._links = Links() if has_links else None
        # Where the other nodes reach each node.
        self._peer_addresses: dict[int, str] = {}
        self._cleanup = ExitStack()

        for index in range(size):
            self._create_broker(racks[index % len(racks)] if racks else None)
        for node in self.brokers:
            self._configure_discovery(node)

    def __enter__(self) -> Self:
        try:
            self._form()
        except BaseException as failure:
            self._cleanup.__exit__(type(failure), failure, failure.__traceback__)
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, failure: BaseException | None, *_: object) -> None:
        self._cleanup.__exit__(kind, failure, None)

    def __getitem__(self, node: int) -> Broker:
        return self.brokers[node]

    def __iter__(self) -> Iterator[Broker]:
        return iter(self.brokers.values())

    @property
    def links(self) -> Links:
        assert self._links, "the cluster was created without has_links"
        return self._links

    def rack(self, name: str) -> list[int]:
        """The nodes of a rack, as in `cluster.kill(*cluster.rack("a"))`."""
        nodes = [node for node, broker in self.brokers.items() if broker.settings.get("broker.rack") == name]
        assert nodes, f"no node is in the rack {name}"
        return nodes

    def running(self) -> list[int]:
        return [node for node, broker in self.brokers.items() if broker.is_running()]

    def add(self, rack: str | None = None) -> int:
        """Starts one more node, and returns its id."""
        node = self._create_broker(rack)
        self._configure_discovery(node)
        self.start(node)
        return node

    def start(self, *nodes: int) -> None:
        """Returns when the nodes serve, or only listen if too few voters run for a quorum."""
        for broker in self._select(nodes):
            broker.launch()

        running_voters = set(self.voters) & set(self.running())
        has_quorum = 2 * len(running_voters) > len(self.voters)
        for node in nodes or self.brokers:
            self._wait_until_started(node, has_quorum)

    def stop(self, *nodes: int) -> None:
        """Stops one node after the other. Each must exit cleanly."""
        for broker in self._select(nodes):
            assert broker.stop() == 0, f"{broker.name} has exited with {broker.process.returncode} after SIGTERM"

    def kill(self, *nodes: int) -> None:
        """Kills the nodes at the same time. None of them may have ended by itself."""
        brokers = self._select(nodes)
        for broker in brokers:
            broker.assert_running()
        for broker in brokers:
            broker.process.kill()
        for broker in brokers:
            broker.process.wait()

    def restart(self, *nodes: int) -> None:
        self.stop(*nodes)
        self.start(*nodes)

    def wipe(self, *nodes: int) -> None:
        for broker in self._select(nodes):
            broker.wipe()

    def metadata(self, node: int | None = None) -> Metadata:
        """The view of a node, by default of the first that runs. Name one if that may be paused or cut off."""
        return fetch_metadata(self[node or self.running()[0]].bootstrap)

    def quorum(self, node: int | None = None) -> Quorum | None:
        """Like `metadata`. It is None while the node knows no active controller."""
        return fetch_quorum(self[node or self.running()[0]].bootstrap)

    def controller(self) -> int:
        """The active controller, once there is one."""
        return _wait_for_response("an active controller", self.quorum, START_SECONDS).leader

    def wait_for_brokers(self, seconds: float = START_SECONDS) -> None:
        """Waits until each running node knows exactly the running nodes as its brokers."""
        nodes = self.running()

        def are_known() -> bool:
            return all(sorted(self.metadata(node).racks) == nodes for node in nodes)

        _wait_for_response(f"the brokers {nodes}", are_known, seconds)

    def wait_until_in_sync(self, seconds: float = 60, replicas_min: int = 1) -> None:
        """Waits until each running node sees all replicas of every partition in its ISR, and at least so many."""
        def is_in_sync(node: int) -> bool:
            partitions = [it for topic in self.metadata(node).topics.values() for it in topic.values()]
            return all(set(it.isr) == set(it.replicas) and len(it.isr) >= replicas_min for it in partitions)

        _wait_for_response("full ISRs", lambda: all(map(is_in_sync, self.running())), seconds)

    def _select(self, nodes: Collection[int]) -> list[Broker]:
        return [self[node] for node in nodes or self.brokers]

    def _create_broker(self, rack: str | None) -> int:
        node = len(self.brokers) + 1
        broker = self._broker_type(binary=self.binary)
        broker.name = f"broker {node}"
        broker.configure(f"node.id={node}", f"listeners={broker.settings['listeners']},INTERNAL://{broker.internal}")
        if rack:
            broker.configure(f"broker.rack={rack}")

        self._peer_addresses[node] = broker.internal
        if self._links:
            listener_port = int(broker.internal.rpartition(":")[2])
            proxy = self._cleanup.enter_context(NodeProxy(self._links, node, listener_port))
            self._peer_addresses[node] = proxy.address
            broker.configure(f"advertised.listeners=PLAINTEXT://{broker.bootstrap},INTERNAL://{proxy.address}")

        broker.configure(*self._settings)
        self._cleanup.push(broker.__exit__)
        self.brokers[node] = broker
        self.bootstrap = ",".join(each.bootstrap for each in self)
        return node

    def _configure_discovery(self, node: int) -> None:
        first = self.voters[0]
        if self._lists_voters:
            voters = ",".join(f"{voter}@{self._peer_addresses[voter]}" for voter in self.voters)
            self[node].configure(f"controller.quorum.voters={voters}")
        elif node == first:
            self[node].configure("controller.quorum.founding.delay.ms=0")
        else:
            self[node].configure(f"controller.quorum.bootstrap.servers={self._peer_addresses[first]}")

    def _form(self) -> None:
        """The first nodes to join become the voters, so the others start when the quorum is complete."""
        first, *joining = self.voters
        if self._lists_voters:
            self.start(*self.voters)
        else:
            self[first].launch()
            self._wait_until_started(first, has_quorum=True)
            for node in joining:
                self.start(node)

        def has_all_voters() -> bool:
            quorum = self.quorum(first)
            return quorum is not None and quorum.voters == set(self.voters)

        _wait_for_response(f"the voters {self.voters}", has_all_voters, START_SECONDS)
        if learners := [node for node in self.brokers if node not in self.voters]:
            self.start(*learners)
        self.wait_for_brokers()

    def _wait_until_started(self, node: int, has_quorum: bool) -> None:
        def is_started() -> bool:
            if not has_quorum:
                return self[node].is_ready()
            with suppress(OSError):
                return node in self.metadata(node).racks
            return False

        self[node].wait_for(f"the start of broker {node}", is_started, START_SECONDS, interval=0.02)


def _wait_for_response(what: Description, request: Callable[[], Result | None], seconds: float) -> Result:
    """Like `wait_for`, but a broker that does not respond is asked again."""
    def attempt() -> Result | None:
        with suppress(OSError):
            return request()
        return None

    return wait_for(what, attempt, seconds)
