"""Logs in many times at once, and asks for metadata on one more connection meanwhile; run it through ./run."""

import asyncio
import base64
import functools
import hashlib
import hmac
import re
import socket
import statistics
import struct
import sys
import threading
import time

BOOTSTRAP, PASSWORD, COUNT, PID, KIB_MAX = sys.argv[1], sys.argv[2], *map(int, sys.argv[3:])
HOST, PORT = BOOTSTRAP.rsplit(":", 1)
DELAY_S = 0.5
METADATA, HANDSHAKE, AUTHENTICATE = 3, 17, 36
AUTHENTICATION_FAILED = 58


def frame(api, body):
    """A request in version 1, without a client id."""
    return struct.pack(">ihhih", 10 + len(body), api, 1, 0, -1) + body


def handshake(mechanism):
    return frame(HANDSHAKE, struct.pack(">h", len(mechanism)) + mechanism.encode())


def authenticate(message):
    return frame(AUTHENTICATE, struct.pack(">i", len(message)) + message.encode())


@functools.cache
def client_key(password, salt, iterations):
    return hmac.digest(hashlib.pbkdf2_hmac("sha256", password.encode(), base64.b64decode(salt), iterations), b"Client Key", "sha256")


def scram_proof(password, first, challenge):
    nonce, salt, iterations = (field[2:] for field in challenge.split(","))
    key, proven = client_key(password, salt, int(iterations)), f"c=biws,r={nonce}"
    mask = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge},{proven}".encode(), "sha256")
    return f"{proven},p={base64.b64encode(bytes(a ^ b for a, b in zip(key, mask))).decode()}"


async def ask(connection, request):
    """The error code of the answer, and what follows it."""
    reader, writer = connection
    writer.write(request)
    answer = await reader.readexactly(struct.unpack(">i", await reader.readexactly(4))[0])
    return struct.unpack(">h", answer[4:6])[0], answer[6:]


async def log_in(number, connection):
    is_right, is_plain = number % 2 == 0, number % 4 < 2
    password = PASSWORD if is_right else "guess"
    await ask(connection, handshake("PLAIN" if is_plain else "SCRAM-SHA-256"))
    last = f"\0alice\0{password}"
    if not is_plain:
        first = f"n=alice,r=nonce{number}"
        _, rest = await ask(connection, authenticate(f"n,,{first}"))
        last = scram_proof(password, first, rest[6:-8].decode())
    began = time.monotonic()
    code, _ = await ask(connection, authenticate(last))
    assert code == (0 if is_right else AUTHENTICATION_FAILED), f"connection {number} is answered with {code}"
    assert is_right or time.monotonic() - began >= DELAY_S, f"connection {number} hears of its failure early"
    assert is_right or await connection[0].read() == b"", f"connection {number} stays open"


def bystander(waits, is_over):
    with socket.create_connection((HOST, int(PORT))) as connection:
        def exchange(request):
            connection.sendall(request)
            assert connection.recv(struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))[0], socket.MSG_WAITALL)

        exchange(handshake("PLAIN"))
        exchange(authenticate(f"\0alice\0{PASSWORD}"))
        while not is_over.wait(0.01):
            began = time.monotonic()
            exchange(frame(METADATA, struct.pack(">i", 0)))
            waits.append(time.monotonic() - began)


async def main():
    waits, is_over = [], threading.Event()
    other = threading.Thread(target=bystander, args=(waits, is_over), daemon=True)
    other.start()
    connections = [await asyncio.open_connection(HOST, PORT) for _ in range(COUNT)]
    began, before = time.monotonic(), len(waits)
    await asyncio.wait_for(asyncio.gather(*(log_in(*numbered) for numbered in enumerate(connections))), 120)
    took, waits_ms = time.monotonic() - began, [wait * 1000 for wait in waits[before:]]
    assert other.is_alive() and waits_ms, "the client that was in is not served any more"
    is_over.set()
    with open(f"/proc/{PID}/status") as status:
        peak = int(re.search(r"VmHWM:\s+(\d+)", status.read())[1])
    print(f"{COUNT} logins, half of them wrong, in {took:.1f} s; {peak // 1024} MiB resident at most; another client was answered "
          f"{len(waits_ms)} times meanwhile, in {statistics.median(waits_ms):.1f} ms (median) and {max(waits_ms):.0f} ms at most")
    return peak > KIB_MAX


sys.exit(asyncio.run(main()))
