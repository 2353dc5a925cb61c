"""Many records in one v3 request: stream.py PORT BROKER_PID RECORDS.

The receipts must be in order, and the broker's memory must not grow with the records, also while nobody reads them.
"""

import http.client
import json
import socket
import sys
import threading
import time

CHUNK_RECORDS = 1000
GROWTH_MAX_MIB = 100


def peak_mib(pid):
    with open(f"/proc/{pid}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("VmHWM:")) / 1024


def value(number):
    """The size in a receipt tells which record it is for, even if all offsets were in order."""
    return "x" * (200 + number % 97)


def send(connection, path, records):
    head = f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
    connection.sendall(f"{head}Transfer-Encoding: chunked\r\n\r\n".encode())
    for first in range(0, records, CHUNK_RECORDS):
        numbers = range(first, min(first + CHUNK_RECORDS, records))
        chunk = "".join(f'{{"value":{{"type":"STRING","data":"{value(number)}"}}}}\n' for number in numbers)
        connection.sendall(f"{len(chunk):x}\r\n{chunk}\r\n".encode())
    connection.sendall(b"0\r\n\r\n")


def main(port, pid, records):
    metadata = http.client.HTTPConnection("127.0.0.1", port)
    metadata.request("GET", "/v3/clusters")
    path = f"/v3/clusters/{json.load(metadata.getresponse())['data'][0]['cluster_id']}/topics/million/records"
    before, began = peak_mib(pid), time.monotonic()
    with socket.create_connection(("127.0.0.1", port), timeout=120) as connection:
        sender = threading.Thread(target=send, args=(connection, path, records), daemon=True)
        sender.start()
        # A broker without back-pressure would take the whole request now, and keep its receipts.
        sender.join(5)
        response = http.client.HTTPResponse(connection)
        response.begin()
        count = 0
        for count, line in enumerate(response, 1):
            receipt = json.loads(line)
            assert (receipt.get("offset"), receipt["value"]["size"]) == (count - 1, len(value(count - 1))), receipt
    growth, seconds = peak_mib(pid) - before, time.monotonic() - began
    print(f"stream: {count} receipts in order after {seconds:.0f} s; peak memory grew by {growth:.0f} MiB")
    assert count == records and growth < GROWTH_MAX_MIB


main(*map(int, sys.argv[1:]))
