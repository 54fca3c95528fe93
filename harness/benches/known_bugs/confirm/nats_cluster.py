"""Three NATS servers on the loopback interface, for the scripts beside this one. Their first argument is the server's program."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

NAMES = ["a", "b", "c"]
WAIT = 150  # seconds
Json = dict[str, Any]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return free.getsockname()[1]


def publication(subject: str, body: str) -> str:
    """A message whose sender does not wait for a reply."""
    return f"PUB {subject} {len(body)}\r\n{body}\r\n"


class Cluster:
    """The servers, which keep their data and logs in one folder."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.servers: dict[str, subprocess.Popen[bytes]] = {}
        self.ports = {name: free_port() for name in NAMES}
        self.monitoring_ports = {name: free_port() for name in NAMES}
        self.routes = {name: f"nats://127.0.0.1:{free_port()}" for name in NAMES}

    def start(self, name: str, wrapper: Sequence[str] = ()) -> None:
        ports = ["-a", "127.0.0.1", "-p", str(self.ports[name]), "-m", str(self.monitoring_ports[name])]
        files = ["-c", f"{self.folder}/nats.conf", "-js", "-sd", f"{self.folder}/{name}", "-l", f"{self.folder}/{name}.log"]
        cluster = ["--cluster_name", "test", "--cluster", self.routes[name], "--routes", ",".join(self.routes.values())]
        self.servers[name] = subprocess.Popen([*wrapper, sys.argv[1], "-n", name, *ports, *files, *cluster])

    def kill(self, name: str) -> None:
        with self.servers.pop(name) as server:
            server.kill()

    def shut_down(self, name: str) -> None:
        """Stops a server in order, which makes it compact its Raft logs."""
        with self.servers.pop(name) as server:
            server.terminate()

    @contextmanager
    def connection(self, name: str) -> Iterator[socket.socket]:
        with socket.create_connection(("127.0.0.1", self.ports[name]), 2) as link:
            link.sendall(b'CONNECT {"verbose":false}\r\n')
            yield link

    def request_once(self, name: str, subject: str, body: str = "", before: str = "") -> Json:
        with suppress(OSError, StopIteration), self.connection(name) as link, link.makefile() as lines:
            link.sendall(f"SUB me 1\r\n{before}PUB {subject} me {len(body)}\r\n{body}\r\n".encode())
            return next(json.loads(line) for line in lines if line.startswith("{"))
        return {"error": "no reply"}

    def request(self, name: str, subject: str, body: str = "", before: str = "") -> Json:
        """Asks until a reply has no error. The result is empty if none comes in time."""
        deadline = time.monotonic() + WAIT
        while time.monotonic() < deadline:
            if "error" not in (reply := self.request_once(name, subject, body, before)):
                return reply
            time.sleep(0.1)
        return {}

    def stream_api(self, name: str, operation: str, **body: object) -> Json:
        """Calls JetStream's API for the stream, once."""
        return self.request_once(name, f"$JS.API.STREAM.{operation}.S", json.dumps(body))

    def readable(self, name: str) -> list[int]:
        """The sequence numbers of the messages that the stream's leader returns."""
        last = self.request(name, "$JS.API.STREAM.INFO.S")["state"]["last_seq"]
        return [number for number in range(1, last + 1) if "message" in self.stream_api(name, "MSG.GET", seq=number)]

    def leader_seen_by(self, name: str) -> str:
        self.request(name, "log", "hello")
        return self.request(name, "$JS.API.STREAM.INFO.S")["cluster"]["leader"]

    def create_stream(self, name: str) -> str:
        """Creates the stream S for the subject `log`, and returns its leader."""
        config = {"name": "S", "subjects": ["log", "log.*"], "num_replicas": 3}
        self.request(name, "$JS.API.STREAM.CREATE.S", json.dumps(config))
        return self.leader_seen_by(name)

    def replica(self, name: str) -> Json:
        """The counters of a server's own copy of the stream; empty if it has none, or does not answer."""
        with suppress(OSError, LookupError), closing(HTTPConnection("127.0.0.1", self.monitoring_ports[name], 2)) as server:
            server.request("GET", "/jsz?accounts=1&streams=1")
            state = json.load(server.getresponse())["account_details"][0]["stream_detail"][0]["state"]
            return {field: state[field] for field in ("messages", "bytes", "first_seq", "last_seq")}
        return {}


@contextmanager
def running_cluster(settings: str = "jetstream {}") -> Iterator[Cluster]:
    """Starts all servers with this configuration file, and kills them in the end."""
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(Path(folder))
        (cluster.folder / "nats.conf").write_text(settings)
        try:
            for name in NAMES:
                cluster.start(name)
            yield cluster
        finally:
            for name in list(cluster.servers):
                cluster.kill(name)
