#!/usr/bin/env python3
"""Shows without temblor that deltalake commits an append twice if the reply to its commit is a 500.

It needs `minio`, deltalake and pyarrow. MinIO and a proxy listen on the loopback interface."""

import multiprocessing
import os
import socket
import subprocess
import tempfile
import time
from contextlib import suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib import import_module
from urllib.request import urlopen

forks = multiprocessing.get_context("fork")  # a thread could not serve while deltalake holds the GIL
armed = forks.Event()
with socket.create_server(("127.0.0.1", 0)) as free:
    MINIO = f"127.0.0.1:{free.getsockname()[1]}"


class Proxy(BaseHTTPRequestHandler):
    def forward(self) -> None:
        server = HTTPConnection(MINIO)
        server.request(self.command, self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))), dict(self.headers))
        reply = server.getresponse()
        status, headers, body = reply.status, reply.getheaders(), reply.read()
        if self.command == "PUT" and "If-None-Match" in self.headers:
            if armed.is_set():
                armed.clear()
                status, headers, body = 500, [], b""
            print(f"PUT {self.path}: MinIO says {reply.status}, deltalake gets {status}", flush=True)
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() != "transfer-encoding":
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_HEAD = do_PUT = forward


def append_twice() -> None:
    delta, arrow, uri = import_module("deltalake"), import_module("pyarrow"), "s3://test/table"
    delta.write_deltalake(uri, arrow.table({"n": [1]}), configuration={"delta.enableChangeDataFeed": "true"})
    armed.set()
    delta.write_deltalake(uri, arrow.table({"n": [2]}), mode="append")
    feed = arrow.table(delta.DeltaTable(uri).load_cdf(0).read_all())["n"].to_pylist()
    print(f"deltalake {delta.__version__} was given 1 and 2, and its change feed has {sorted(feed)}")


with tempfile.TemporaryDirectory() as folder, ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
    path = os.environ["PATH"]
    os.environ.clear()  # none of your credentials
    os.environ.update(PATH=path, HOME=folder, MINIO_ROOT_USER="dummykey", MINIO_ROOT_PASSWORD="dummysecret", MINIO_UPDATE="off",
                      MINIO_BROWSER="off", AWS_ACCESS_KEY_ID="dummykey", AWS_SECRET_ACCESS_KEY="dummysecret", AWS_REGION="us-east-1",
                      AWS_ENDPOINT_URL=f"http://127.0.0.1:{proxy.server_port}", AWS_ALLOW_HTTP="true", AWS_EC2_METADATA_DISABLED="true")
    os.makedirs(f"{folder}/s3/test")
    forks.Process(target=proxy.serve_forever, daemon=True).start()
    with subprocess.Popen(["minio", "server", "--quiet", f"--address={MINIO}", f"{folder}/s3"]) as minio:
        try:
            for _ in range(300):
                with suppress(OSError), urlopen(f"http://{MINIO}/minio/health/cluster"):
                    break
                time.sleep(0.1)
            append_twice()
        finally:
            minio.kill()
