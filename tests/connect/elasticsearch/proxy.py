"""A proxy in front of the server that adds TLS, a password and faults."""

import base64
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import requests

BODY_BYTES_MAX = 20_000


class Proxy(ThreadingHTTPServer):
    """`fault` gets each bulk request for records, and returns a status, "lose" to drop the response, or None."""

    def __init__(self, target, folder):
        super().__init__(("127.0.0.1", 0), Handler)
        self.target = target
        self.fault = lambda _: None
        command = ("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=proxy -keyout key "
                   "-out certificate -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE")
        subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / "certificate", folder / "key")
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.keys = {"connection.url": f"https://127.0.0.1:{self.server_port}", "elastic.security.protocol": "SSL",
                     "connection.username": "connect", "connection.password": "sesame",
                     "elastic.https.ssl.protocol": "TLS", "elastic.https.ssl.truststore.type": "PEM",
                     "elastic.https.ssl.truststore.certificates": (folder / "certificate").read_text()}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """A killed worker resets its connections."""


class Handler(BaseHTTPRequestHandler):
    def forward(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        fault = self.fault_of(body)
        if isinstance(fault, int):
            self.respond(fault, b"")
            return

        response = requests.request(self.command, self.server.target + self.path, data=body, timeout=60,
                                    headers={"Content-Type": self.headers["Content-Type"]})
        if fault != "lose":
            self.respond(response.status_code, response.content)

    do_GET = do_HEAD = do_POST = do_PUT = forward

    def fault_of(self, body):
        if self.headers["Authorization"] != "Basic " + base64.b64encode(b"connect:sesame").decode():
            return 401
        if len(body) > BODY_BYTES_MAX:
            return 413
        has_records = self.path == "/_bulk" and b"highwater-connect-positions" not in body
        return self.server.fault(body) if has_records else None

    def respond(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
