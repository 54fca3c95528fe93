#!/usr/bin/env python3
"""Without arguments, an HTTP server that drops what it gets. With its address, a client that PUTs 1 GB and prints the MB/s."""

import sys
import time
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer

MB, COUNT = 1_000_000, 1_000


class Sink(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_PUT(self) -> None:
        size = sum(len(self.rfile.read(MB)) for _ in range(COUNT))
        self.send_response(204 if size == MB * COUNT else 400)
        self.end_headers()


if len(sys.argv) == 1:
    HTTPServer(("", 8000), Sink).serve_forever()
connection, begun = HTTPConnection(sys.argv[1], 8000), time.monotonic()
connection.request("PUT", "/body", [bytes(MB)] * COUNT, {"Content-Length": str(MB * COUNT)})
assert connection.getresponse().status == 204
print(f"{COUNT / (time.monotonic() - begun):.0f} MB/s")
