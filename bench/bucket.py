"""The store that `tiered_storage.py` measures: MinIO, a proxy that delays its requests, and plain GETs."""

import fcntl
import http.client
import json
import os
import socket
import socketserver
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from xml.etree import ElementTree

from servers import TIMEOUT_S, Measured

BUCKET = "lake"
USER = "testkey"
PASSWORD = "testsecret"
# What a broker reads with one request, by default.
BLOCK_BYTES = 2 << 20
PIPE_BYTES = 1 << 20

Block = tuple[str, range]


class Minio(Measured):
    """It has one bucket, whose objects can be read without a signature."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory / "minio")
        self.http_port = self.port
        self.environment = {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_ROOT_USER": USER,
                            "MINIO_ROOT_PASSWORD": PASSWORD}

    def command(self) -> list[str]:
        return [os.environ["MINIO"], "server", "data", "--address", f"127.0.0.1:{self.port}", "--certs-dir", "certs"]

    def start(self) -> None:
        super().start()
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
                     "Resource": f"arn:aws:s3:::{BUCKET}/*"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        self.ms_until(lambda: self.signed("", "--request", "PUT").returncode == 0)
        self.signed("?policy=", "--request", "PUT", "--data", policy).check_returncode()

    def signed(self, query: str, *flags: str) -> subprocess.CompletedProcess[bytes]:
        command = ["curl", "--fail", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3",
                   "--user", f"{USER}:{PASSWORD}", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        return subprocess.run([*command, *flags, f"{self.url}/{BUCKET}{query}"], capture_output=True, timeout=TIMEOUT_S)

    def blocks(self) -> list[Block]:
        """The ranges of the extents among the first thousand objects."""
        blocks = []
        for entry in ElementTree.fromstring(self.signed("?list-type=2").stdout).iterfind("{*}Contents"):
            name = entry.findtext("{*}Key", "")
            size = int(entry.findtext("{*}Size", ""))
            if size >= BLOCK_BYTES:
                blocks += [(name, range(at, min(at + BLOCK_BYTES, size))) for at in range(0, size, BLOCK_BYTES)]
        return blocks


def bucket_settings(port: int) -> list[str]:
    return [f"remote.storage.url=s3://{BUCKET}", f"remote.storage.s3.endpoint=http://127.0.0.1:{port}",
            f"remote.storage.s3.access.key.id={USER}", f"remote.storage.s3.secret.access.key={PASSWORD}"]


@contextmanager
def delaying_proxy(port: int, delay_s: float) -> Iterator[int]:
    """Yields its own port. Clients wait for each response, so a request begins with a read of the socket."""

    class Connection(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", port)) as upstream:
                self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                responses = threading.Thread(target=splice, args=(upstream, self.request))
                responses.start()
                with suppress(OSError):
                    while data := self.request.recv(PIPE_BYTES):
                        if data.startswith((b"GET /", b"PUT /", b"DELETE /")):
                            time.sleep(delay_s)
                        upstream.sendall(data)
                with suppress(OSError):
                    upstream.shutdown(socket.SHUT_RDWR)
                responses.join()

    class Proxy(socketserver.ThreadingTCPServer):
        daemon_threads = True
        request_queue_size = socket.SOMAXCONN

    with Proxy(("127.0.0.1", 0), Connection) as proxy:
        threading.Thread(target=proxy.serve_forever).start()
        try:
            yield proxy.server_address[1]
        finally:
            proxy.shutdown()


def splice(source: socket.socket, target: socket.socket) -> None:
    """Forwards bytes without copying them, since the proxy shares the CPUs with what is measured."""
    reader, writer = os.pipe()
    with suppress(PermissionError):
        fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
    with suppress(OSError):
        while count := os.splice(source.fileno(), writer, PIPE_BYTES):
            while count:
                count -= os.splice(reader, target.fileno(), count)
        target.shutdown(socket.SHUT_WR)
    os.close(reader)
    os.close(writer)


def parallel_mb_per_s(port: int, blocks: Sequence[Block], connections: int) -> float:
    unread = iter(blocks)

    def download(_: int) -> None:
        buffer = bytearray(BLOCK_BYTES)
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
            for name, span in unread:
                connection.request("GET", f"/{BUCKET}/{name}", headers={"Range": f"bytes={span[0]}-{span[-1]}"})
                response = connection.getresponse()
                count = response.readinto(buffer)
                assert (response.status, count) == (206, len(span)), f"GET {name}: {response.status}, {count} bytes"

    began = time.monotonic()
    with ThreadPoolExecutor(connections) as pool:
        list(pool.map(download, range(connections)))
    return sum(len(span) for _, span in blocks) / 2**20 / (time.monotonic() - began)
