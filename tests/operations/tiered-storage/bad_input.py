"""Each mistake gives an error that names its cause. Nothing is deleted, no consumer is reset, and local traffic goes
on. Once the cause is removed, tiering continues."""

import contextlib
import http.client
import http.server
import ssl
import subprocess
import threading

from harness import wait_for
from tiered import (
    BUCKET,
    EVICTED,
    SMALL_EXTENTS,
    Node,
    Reader,
    Store,
    assert_local_traffic,
    assert_readable,
    report,
    write,
)

COUNT = 3000
NO_KEYS = {"remote.storage.s3.access.key.id": "", "remote.storage.s3.secret.access.key": ""}
POINT_INTERVAL = "remote.storage.restore.point.interval.ms"
EXIT_CORRUPT = 3


class Relay(http.server.BaseHTTPRequestHandler):
    """Passes requests to MinIO. One with a session token gets Amazon's response for an expired one, since MinIO's own
    tokens last 15 minutes or more."""

    def relay(self):
        self.server.paths.append(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if token := self.headers["X-Amz-Security-Token"]:
            error = (f"<Error><Code>ExpiredToken</Code><Message>The provided token has expired.</Message>"
                     f"<Token-0>{token}</Token-0></Error>")
            return self.respond(400, [("Content-Length", len(error))], error.encode())

        if self.server.is_corrupting and "/logs/" in self.path:
            body = body[::-1]
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.store_port)) as minio:
            minio.request(self.command, self.path, body, self.headers)
            response = minio.getresponse()
            self.respond(response.status, response.getheaders(), response.read())

    def respond(self, status, headers, body):
        self.send_response_only(status)
        for name, text in headers:
            self.send_header(name, text)
        with contextlib.suppress(OSError):
            self.end_headers()
            self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = relay


@contextlib.contextmanager
def relay_to(store, tls=None):
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Relay) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        server.store_port = store.port
        server.is_corrupting = False
        server.paths = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def fill(node):
    node.create("events", *EVICTED)
    write(node.bootstrap, "events", range(COUNT))


def assert_kept_locally(node, cause):
    node.await_problem(cause)
    assert cause in node.log()
    assert_local_traffic(node)
    assert node.first_local_offset("events") == 0
    assert_readable(node.bootstrap, "events", COUNT)


def assert_tiered(node):
    node.await_evicted("events", COUNT)
    assert_readable(node.bootstrap, "events", COUNT)


def invalid_settings(store, settings):
    with relay_to(store) as metadata_service:
        for changes, cause in [
            (NO_KEYS, "no credentials"),
            ({"remote.storage.url": "lake/prefix"}, "invalid remote.storage.url"),
            ({"remote.storage.s3.endpoint": "127.0.0.1:1"}, "invalid remote.storage.s3.endpoint"),
        ]:
            environment = {"AWS_EC2_METADATA_SERVICE_ENDPOINT": metadata_service.url}
            done = subprocess.run(Node(settings | changes).command(), env=environment, capture_output=True, text=True,
                                  timeout=30, check=False)
            assert done.returncode > 0 and cause in done.stderr, done.stderr
        assert not metadata_service.paths


def wrong_and_expired_credentials(store, settings):
    path = store.dir / "credentials"
    valid = "[default]\naws_access_key_id = testkey\naws_secret_access_key = testsecret\n"
    path.write_text(valid.replace("testsecret", "wrongsecret"))
    settings |= NO_KEYS | {"remote.storage.s3.credentials.file": path}
    with relay_to(store) as relay, Node(settings | {"remote.storage.s3.endpoint": relay.url}) as node:
        fill(node)
        assert_kept_locally(node, "the credentials are wrong")
        path.write_text(valid)
        node.await_evicted("events", COUNT)

        path.write_text(f"{valid}aws_session_token = oldtoken\n")
        node.restart()
        write(node.bootstrap, "events", range(COUNT, 2 * COUNT))
        with Reader(node.bootstrap, "events") as reader:
            node.await_problem("events-0", "the credentials have expired")
            assert_local_traffic(node)
            assert reader.advance() == 0 and node.first_local_offset("events") <= COUNT
            shown = str(node.health()) + node.log()
            assert not any(secret in shown for secret in ("testsecret", "wrongsecret", "oldtoken")), shown

            path.write_text(valid)
            reader.read_to(2 * COUNT)
        node.await_evicted("events", 2 * COUNT)


def missing_bucket(store, settings):
    with Node(settings | {"remote.storage.url": "s3://later"}) as node:
        fill(node)
        assert_kept_locally(node, "NoSuchBucket")
        store.client.create_bucket(Bucket="later")
        assert_tiered(node)


def unknown_ca(store, settings):
    for name in ("own", "other"):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", f"/CN={name}", "-addext",
                        "subjectAltName=IP:127.0.0.1", "-keyout", f"{name}.key", "-out", f"{name}.pem"],
                       cwd=store.dir, capture_output=True, check=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(store.dir / "own.pem", store.dir / "own.key")

    settings["remote.storage.s3.ca.file"] = store.dir / "other.pem"
    with relay_to(store, tls) as relay, Node(settings | {"remote.storage.s3.endpoint": relay.url}) as node:
        fill(node)
        assert_kept_locally(node, "remote.storage.s3.ca.file")
        node.settings["remote.storage.s3.ca.file"] = store.dir / "own.pem"
        node.restart()
        assert_tiered(node)


def corruption_in_transit(store, settings):
    for checksum in ("crc64nvme", "sha256"):
        settings |= store.settings(checksum) | {"remote.storage.s3.checksum": checksum}
        with relay_to(store) as relay, Node(settings | {"remote.storage.s3.endpoint": relay.url}) as node:
            relay.is_corrupting = True
            fill(node)
            assert_kept_locally(node, "Mismatch")
            relay.is_corrupting = False
            assert_tiered(node)


def two_clusters(store, settings):
    with Node(settings | {POINT_INTERVAL: 0}) as first:
        fill(first)
        first.await_evicted("events", COUNT)
        before = store.sizes("two_clusters")
        with Node(settings | {"remote.storage.delete.delay.ms": 0}) as second:
            fill(second)
            assert_kept_locally(second, "another cluster")
        assert store.sizes("two_clusters") == before
        assert_tiered(first)


def damaged_objects(store, settings):
    with Node(settings | {POINT_INTERVAL: 0}) as node:
        fill(node)
        node.await_evicted("events", COUNT)
        objects = {name: store.read(name) for name in store.sizes("damaged_objects") if "/logs/" in name}
        # An extent begins with its first offset.
        extents = sorted((name for name, body in objects.items() if not body.startswith(b"HWmf")), key=objects.get)
        extent = extents[len(extents) // 2]
        root = max(objects.keys() - extents, key=lambda name: (name.rsplit("-", 1)[0], len(objects[name])))

        # The first restore point is taken after the last upload, so it names these objects.
        node.settings[POINT_INTERVAL] = 1000
        node.restart()
        wait_for("restore point", lambda: node.verify_bucket()[2]["point"])

        intact = objects[extent]
        for name, body, cause in [
            (extent, None, "does not exist"),
            (extent, intact[:1000] + b"!" + intact[1001:], "checksum"),
            (extent, intact[:-10], "checksum"),
            (extent, intact[:1000], "corrupt"),
            (root, None, "does not exist"),
        ]:
            assert_damage_is_contained(store, node, name, body, cause)
        assert store.sizes("damaged_objects").keys() >= objects.keys()
        assert node.verify_bucket()[:2] == (0, [])


def assert_damage_is_contained(store, node, name, body, cause):
    """Replaces or deletes an object, and puts it back while a consumer waits for it."""
    intact = store.read(name)
    if body is None:
        store.client.delete_object(Bucket=BUCKET, Key=name)
    else:
        store.write(name, body)
    node.restart()

    relative_name = name.split("/", 1)[1]
    with Reader(node.bootstrap, "events") as reader:
        node.await_problem("events-0", relative_name, cause)
        assert_local_traffic(node)
        code, problems, _ = node.verify_bucket()
        assert code == EXIT_CORRUPT and [problem["object"] for problem in problems] == [relative_name], problems
        assert reader.advance() < COUNT

        store.write(name, intact)
        reader.read_to(COUNT)


def check():
    with Store() as store:
        for case in (invalid_settings, wrong_and_expired_credentials, missing_bucket, unknown_ca, corruption_in_transit,
                     two_clusters, damaged_objects):
            case(store, store.settings(case.__name__) | SMALL_EXTENTS)
            report(f"{case.__name__}: the cause is named, and nothing is lost")
