"""Ports for the brokers of a test."""

import socket


def free_ports(count):
    """TCP ports of loopback that nobody listens on. All are taken before any is given back, so that each is another."""
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports
