"""The API server that pods see: mock_api.py FOLDER CERTIFICATE KEY.

Each file of the folder has a token, a path, and what the real server has responded to them.
"""

import json
import socket
import ssl
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        for file in Path(sys.argv[1]).glob("*.json"):
            token, path, body = json.loads(file.read_text())
            if (self.headers["Authorization"], self.path) == (f"Bearer {token}", path):
                self.send_response(200)
                self.send_header("Content-Length", len(body.encode()))
                self.end_headers()
                self.wfile.write(body.encode())
                return
        self.send_error(403)


class Server(HTTPServer):
    address_family = socket.AF_INET6


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(*sys.argv[2:4])
server = Server(("::", 443), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
