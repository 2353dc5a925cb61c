"""A TCP proxy on loopback that holds, delays and slows the bytes of its connections."""

import asyncio
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import Self

from .ports import HOST, free_ports

CHUNK_BYTES = 16 << 10
# The chunks in flight in one direction. Like a TCP window, this limits the throughput of a delayed connection.
WINDOW_CHUNKS = 256
CUT_POLL_SECONDS = 0.02
# A bandwidth makes up for a pause of this length, such as a late timer.
BURST_SECONDS = 0.01


@dataclass
class Bandwidth:
    """A rate that all its connections share. None is no limit."""

    bytes_per_second: float | None = None
    _busy_until: float = field(default=0.0, init=False)

    async def transmit(self, size: int) -> None:
        if rate := self.bytes_per_second:
            now = time.monotonic()
            self._busy_until = max(self._busy_until, now - BURST_SECONDS) + size / rate
            await asyncio.sleep(self._busy_until - now)


@dataclass
class Route:
    """The conditions of some connections. Changes also apply to those that are open."""

    # As behind a firewall that drops packets, connections stay open but pass nothing. No byte is lost.
    is_cut: bool = False
    # In each direction.
    delay_seconds: float = 0
    to_server: Bandwidth = field(default_factory=Bandwidth)
    to_client: Bandwidth = field(default_factory=Bandwidth)
    # It is called with each chunk of either direction, on the proxy's thread.
    observe: Callable[[bytes], None] | None = None

    async def wait_while_cut(self) -> None:
        while self.is_cut:
            await asyncio.sleep(CUT_POLL_SECONDS)


class Proxy:
    """Forwards the connections to `port` to a server, inside a `with` block. It runs on a thread of its own."""

    def __init__(self, server_port: int, route: Route | None = None) -> None:
        (self.port,) = free_ports(1)
        self.address = f"{HOST}:{self.port}"
        self.server_port = server_port
        self.route = route or Route()
        self._connections: set[asyncio.Task[None]] = set()

    def __enter__(self) -> Self:
        self._loop = asyncio.new_event_loop()
        self._listener = self._loop.run_until_complete(asyncio.start_server(self._accept, HOST, self.port))
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        asyncio.run_coroutine_threadsafe(self._shut_down(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def choose_route(self, client: asyncio.StreamReader) -> tuple[Route, bytes]:
        """The route of a new connection, and the bytes that were read to choose it."""
        return self.route, b""

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = asyncio.create_task(self._serve(reader, writer))
        self._connections.add(connection)
        connection.add_done_callback(self._connections.discard)

    async def _serve(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        with suppress(OSError, EOFError), closing(to_client):
            route, head = await self.choose_route(from_client)
            await route.wait_while_cut()
            from_server, to_server = await asyncio.open_connection(HOST, self.server_port)
            with closing(to_server):
                to_server.write(head)
                async with asyncio.TaskGroup() as directions:
                    directions.create_task(_forward(from_client, to_server, route, is_to_server=True))
                    directions.create_task(_forward(from_server, to_client, route, is_to_server=False))

    async def _shut_down(self) -> None:
        self._listener.close()
        for connection in self._connections:
            connection.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)


async def _forward(
    source: asyncio.StreamReader, target: asyncio.StreamWriter, route: Route, is_to_server: bool
) -> None:
    """Forwards one direction until either end closes, and then closes the target."""
    # Each chunk has the time at which it is due. An empty one is the end of the stream.
    in_flight: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(WINDOW_CHUNKS)

    async def receive() -> None:
        with suppress(OSError):
            while chunk := await source.read(CHUNK_BYTES):
                if route.observe:
                    route.observe(chunk)
                bandwidth = route.to_server if is_to_server else route.to_client
                await bandwidth.transmit(len(chunk))
                await in_flight.put((time.monotonic() + route.delay_seconds, chunk))
        await in_flight.put((time.monotonic() + route.delay_seconds, b""))

    receiver = asyncio.create_task(receive())
    try:
        with suppress(OSError), closing(target):
            while True:
                due, chunk = await in_flight.get()
                await asyncio.sleep(due - time.monotonic())
                await route.wait_while_cut()
                if not chunk:
                    break
                target.write(chunk)
                await target.drain()
    finally:
        receiver.cancel()
