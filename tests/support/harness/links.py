"""The links between the nodes of a cluster, which a test can cut, delay and limit."""

import asyncio
import itertools
import re
from collections import defaultdict
from collections.abc import Collection, Iterator

from .proxy import Bandwidth, Proxy, Route

# The size, the API key, the version and the correlation id of a request, and the length of its client id.
HEADER_BYTES = 14
NODE_CLIENT_ID = re.compile(rb"broker-(\d+)")


class Links:
    """The routes of the connections that each node opens to each other node. Clients' connections are not affected.

    Each method takes two sets of node ids, and changes the links between the two sets.
    """

    def __init__(self) -> None:
        # By the node that connects, and the node that accepts.
        self.routes: defaultdict[tuple[int, int], Route] = defaultdict(Route)

    def cut(self, some: Collection[int], others: Collection[int]) -> None:
        self.cut_one_way(some, others)
        self.cut_one_way(others, some)

    def cut_one_way(self, callers: Collection[int], callees: Collection[int]) -> None:
        """The callers get no response from the callees. The connections that the callees open still work."""
        for route in self._routes(callers, callees):
            route.is_cut = True

    def delay(self, some: Collection[int], others: Collection[int], seconds: float) -> None:
        """Delays each direction, so a round trip takes twice as long."""
        for route in [*self._routes(some, others), *self._routes(others, some)]:
            route.delay_seconds = seconds

    def limit(self, senders: Collection[int], receivers: Collection[int], bytes_per_second: float) -> None:
        """All bytes from the senders to the receivers share one rate, as on the uplink of a rack."""
        bandwidth = Bandwidth(bytes_per_second)
        for route in self._routes(senders, receivers):
            route.to_server = bandwidth
        for route in self._routes(receivers, senders):
            route.to_client = bandwidth

    def heal(self) -> None:
        """Removes every cut, delay and limit."""
        for route in list(self.routes.values()):
            route.is_cut = False
            route.delay_seconds = 0
            route.to_server = Bandwidth()
            route.to_client = Bandwidth()

    def _routes(self, callers: Collection[int], callees: Collection[int]) -> Iterator[Route]:
        for caller, callee in itertools.product(callers, callees):
            if caller != callee:
                yield self.routes[caller, callee]


class NodeProxy(Proxy):
    """Stands before a node's inter-broker listener, which must be plaintext.

    All nodes connect from the same address, so the caller is known only by the client id of its first request.
    """

    def __init__(self, links: Links, node: int, listener_port: int) -> None:
        super().__init__(listener_port)
        self.links = links
        self.node = node

    async def choose_route(self, client: asyncio.StreamReader) -> tuple[Route, bytes]:
        header = await client.readexactly(HEADER_BYTES)
        client_id = await client.readexactly(max(int.from_bytes(header[-2:], signed=True), 0))
        caller = NODE_CLIENT_ID.match(client_id)
        route = self.links.routes[int(caller[1]), self.node] if caller else self.route
        return route, header + client_id
