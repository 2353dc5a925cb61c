"""Real brokers, clusters and other servers for the suites and the benchmarks.

It uses only the standard library, and listens only on free ports of loopback. docs/contributing/testing.md has an
overview.
"""

from .broker import Broker
from .cluster import Cluster
from .ports import free_ports
from .program import Program
from .proxy import Bandwidth, Proxy, Route
from .secured import AUTHORIZER, SaslBroker, TlsBroker
from .server import Server
from .waiting import wait_for

__all__ = [
    "AUTHORIZER",
    "Bandwidth",
    "Broker",
    "Cluster",
    "Program",
    "Proxy",
    "Route",
    "SaslBroker",
    "Server",
    "TlsBroker",
    "free_ports",
    "wait_for",
]
