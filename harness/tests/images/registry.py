#!/usr/bin/env python3
"""A registry on loopback with one image: registry.py LAYOUT. It prints its port, and then the path of each request."""

import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

layout = Path(sys.argv[1])


class Registry(BaseHTTPRequestHandler):
    # A client begins with TLS, and would wait for ever for the end of its first line.
    timeout = 1

    def do_GET(self):
        print(self.path, flush=True)
        image = json.loads((layout / "index.json").read_text())["manifests"][0]
        digest = image["digest"] if self.path.endswith("/store/manifests/1") else self.path.rsplit("/", 1)[1]
        file = layout / "blobs/sha256" / digest.removeprefix("sha256:")
        body = file.read_bytes() if file.is_file() else b"{}"
        self.send_response(200 if file.is_file() or self.path == "/v2/" else 404)
        self.send_header("Content-Type", image["mediaType"])
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Registry)
print(server.server_port, flush=True)
server.serve_forever()
