"""Free TCP ports of loopback."""

import random
import socket

HOST = "127.0.0.1"
# Linux uses the ports above these for outgoing connections, one of which could take the port of a stopped server.
PORTS = range(10_240, 32_768)

# Suites seed the global generator, and two runs with one seed must not compete for the same ports.
_random = random.SystemRandom()
_assigned: set[int] = set()


def free_ports(count: int) -> list[int]:
    """Ports that nobody listens on. This process gets none of them again."""
    return [_free_port() for _ in range(count)]


def accepts_connections(address: str) -> bool:
    try:
        connect(address, seconds=1).close()
    except OSError:
        return False
    return True


def connect(address: str, seconds: float) -> socket.socket:
    """A connection to HOST:PORT, whose calls time out after so many seconds."""
    host, _, port = address.rpartition(":")
    return socket.create_connection((host, int(port)), seconds)


def _free_port() -> int:
    for port in _random.choices(PORTS, k=100):
        if port not in _assigned and _can_bind(port):
            _assigned.add(port)
            return port
    raise RuntimeError(f"cannot find a free port in {PORTS}")


def _can_bind(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
    return True
