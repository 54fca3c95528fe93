"""Three members of etcd on the loopback interface, for the scripts that show its bugs without temblor."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

NAMES = ["a", "b", "c"]


def free_url() -> str:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"http://127.0.0.1:{free.getsockname()[1]}"


class Cluster(ExitStack):
    """Kills its members on exit. Each has its data in FOLDER/NAME, and the log of its latest start in FOLDER/NAME.log."""

    def __init__(self, folder: Path, command: list[str]) -> None:
        super().__init__()
        self.folder = folder
        self.command = command
        self.clients = {name: free_url() for name in NAMES}
        self.peers = {name: free_url() for name in NAMES}
        self.members: dict[str, subprocess.Popen[bytes]] = {}
        self.opener = build_opener(ProxyHandler({}))

    def start(self, name: str) -> None:
        cluster = ",".join(f"{peer}={url}" for peer, url in self.peers.items())
        flags = [f"--name={name}", f"--data-dir={self.folder}/{name}/etcd", f"--initial-cluster={cluster}"]
        flags += [f"--{flag}={self.clients[name]}" for flag in ("listen-client-urls", "advertise-client-urls")]
        flags += [f"--{flag}={self.peers[name]}" for flag in ("listen-peer-urls", "initial-advertise-peer-urls")]
        with open(self.folder / f"{name}.log", "wb") as log:
            self.members[name] = subprocess.Popen([*self.command, *flags], stderr=log)
        self.callback(self.kill, name)

    def kill(self, name: str) -> None:
        self.members[name].kill()
        self.members[name].wait()

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def wait_for_log(self, name: str, text: str) -> None:
        deadline = time.monotonic() + 60
        while text not in self.log(name):
            if time.monotonic() > deadline:
                sys.exit(f"{name} did not log {text!r} within a minute")
            time.sleep(0.005)

    def call(self, name: str, path: str, **body: object) -> Any:
        """Asks until the member answers, for up to a minute. An error is returned as its message."""
        for _ in range(60):
            with suppress(OSError):
                try:
                    return json.load(self.opener.open(f"{self.clients[name]}/v3/{path}", json.dumps(body).encode(), 10))
                except HTTPError as error:
                    return json.load(error)["message"]
            time.sleep(1)
        sys.exit(f"{name} does not answer")

    def print_reads(self, **request: object) -> None:
        for name in NAMES:
            found = self.call(name, "kv/range", **request)
            print(f"a linearizable read at {name}: revision {found['header']['revision']}, {found.get('count', 0)} keys")
