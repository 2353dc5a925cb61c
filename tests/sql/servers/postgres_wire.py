"""A client that sends single messages of PostgreSQL's protocol, on a connection that libpq has authenticated."""

import os
import socket
import struct

import psycopg

SYNC = b"S\0\0\0\4"


def message(kind: bytes, *parts: str | bytes) -> bytes:
    body = b"".join(part.encode() + b"\0" if isinstance(part, str) else part for part in parts)
    return kind + struct.pack("!i", len(body) + 4) + body


def query(text: str) -> bytes:
    return message(b"Q", text)


def parse(text: str, name: str = "", oids: tuple[int, ...] = ()) -> bytes:
    return message(b"P", name, text, struct.pack(f"!h{len(oids)}I", len(oids), *oids))


def bind(portal: str = "", statement: str = "", values: tuple[bytes, ...] = (), formats: tuple = (0, 0)) -> bytes:
    """`formats` has the code of the values, and that of the result."""
    encoded = [struct.pack("!i", len(value)) + value for value in values]
    head = struct.pack("!hhh", 1, formats[0], len(values))
    return message(b"B", portal, statement, head, *encoded, struct.pack("!hh", 1, formats[1]))


def describe(kind: bytes, name: str = "") -> bytes:
    return message(b"D", kind, name)


def execute(portal: str = "", rows: int = 0) -> bytes:
    return message(b"E", portal, struct.pack("!i", rows))


class Wire:
    def __init__(self, connection: psycopg.Connection) -> None:
        self.connection = connection
        self.socket = socket.socket(fileno=os.dup(connection.fileno()))
        self.socket.settimeout(60)
        self.input = self.socket.makefile("rb")

    def exchange(self, messages: bytes) -> list[tuple]:
        """The responses up to ReadyForQuery. An error is reduced to its code, and a notice to its presence."""
        self.socket.sendall(messages)
        responses = []
        while not responses or responses[-1][0] != b"Z":
            kind, length = struct.unpack("!ci", self.input.read(5))
            responses.append((kind, essence(kind, self.input.read(length - 4))))
        return responses


def essence(kind: bytes, body: bytes):
    match kind:
        case b"E":
            return next(field[1:] for field in body.split(b"\0") if field.startswith(b"C"))
        case b"N":
            return None
        case b"T":
            return columns(body[2:])
    return body


def columns(body: bytes) -> list[tuple]:
    """The name, type, size and format of each."""
    found = []
    while body:
        name, body = body.split(b"\0", 1)
        found.append((name, *struct.unpack_from("!6xIh4xh", body)))
        body = body[18:]
    return found
