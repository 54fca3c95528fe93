"""MinIO behind a proxy that can replace the reply to one conditional PUT with a 500. Both listen on the loopback interface."""

import multiprocessing
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

forks = multiprocessing.get_context("fork")  # a thread could not serve while a store holds the GIL
armed = forks.Event()
with socket.create_server(("127.0.0.1", 0)) as free:
    MINIO = f"127.0.0.1:{free.getsockname()[1]}"


def run(scenario: Callable[[], None], condition: str, meanwhile: Callable[[], None] = lambda: None) -> None:
    """Once `armed` is set, the next PUT with this header is stored, `meanwhile` runs, and the caller gets a 500."""

    class Proxy(BaseHTTPRequestHandler):
        def forward(self) -> None:
            server = HTTPConnection(MINIO)
            server.request(self.command, self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))), dict(self.headers))
            reply = server.getresponse()
            status, headers, body = reply.status, reply.getheaders(), reply.read()
            if self.command == "PUT" and condition in self.headers:
                if armed.is_set():
                    armed.clear()
                    meanwhile()
                    status, headers, body = 500, [], b""
                print(f"PUT {self.path}: MinIO says {reply.status}, the caller gets {status}", flush=True)
            self.send_response_only(status)
            for name, value in headers:
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_HEAD = do_PUT = forward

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
                scenario()
            finally:
                minio.kill()
