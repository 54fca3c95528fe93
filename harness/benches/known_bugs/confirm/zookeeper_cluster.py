"""Servers of ZooKeeper on the loopback interface, for the scripts that show its bugs without temblor."""

from __future__ import annotations

import os
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

CREATE, SET_DATA, GET_CHILDREN = 1, 5, 8
ANY_VERSION, ALL_RIGHTS, PERSISTENT = -1, 31, 0


def java(jar: str) -> list[str]:
    """The command for a class of this zookeeper.jar, as Debian packages it."""
    path = Path(jar).absolute()
    jars = f"{path.with_name('zookeeper-jute.jar')}:{path}:/usr/share/java/slf4j-simple.jar"
    return ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", jars]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


class Session:
    """A new session on this connection. A request that fails raises OSError."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection
        self.exchange(struct.pack(">iqiq", 0, 0, 30_000, 0) + sized(bytes(16)))

    def exchange(self, request: bytes) -> bytes:
        self.connection.sendall(sized(request))
        with self.connection.makefile("rb") as replies:
            size = int.from_bytes(replies.read(4), "big")
            if size == 0:
                raise OSError("the server does not serve")
            return replies.read(size)

    def call(self, kind: int, path: str, arguments: bytes) -> bytes:
        reply = self.exchange(struct.pack(">ii", 1, kind) + sized(path.encode()) + arguments)
        if code := int.from_bytes(reply[12:16], "big", signed=True):
            raise OSError(f"error {code}")
        return reply[16:]

    def write(self, count: int, value: bytes = b"v") -> None:
        """Sets the root's value so many times."""
        for _ in range(count):
            self.call(SET_DATA, "/", sized(value) + struct.pack(">i", ANY_VERSION))

    def create(self, path: str, value: bytes) -> None:
        rights = struct.pack(">ii", 1, ALL_RIGHTS) + sized(b"world") + sized(b"anyone")
        self.call(CREATE, path, sized(value) + rights + struct.pack(">i", PERSISTENT))

    def count_children(self, path: str) -> int:
        return int.from_bytes(self.call(GET_CHILDREN, path, b"\0")[:4], "big")


class Cluster(ExitStack):
    """Kills its servers on exit. Each has its data in FOLDER/disk/NUMBER, and the log of its latest start in FOLDER/NUMBER.log."""

    NUMBERS = (1, 2, 3)

    def __init__(self, folder: Path, jar: str, settings: list[str]) -> None:
        super().__init__()
        self.folder = folder
        self.jar = jar
        self.ports = {number: free_port() for number in self.NUMBERS}
        self.servers: dict[int, subprocess.Popen[bytes]] = {}
        peers = [f"server.{number}=127.0.0.1:{free_port()}:{free_port()}" for number in self.NUMBERS]
        common = ["tickTime=500", "initLimit=60", "syncLimit=10", "clientPortAddress=127.0.0.1", "admin.enableServer=false"]
        for number in self.NUMBERS:
            self.data(number).mkdir(parents=True)
            with open(self.data(number) / "myid", "wb", 0) as file:
                file.write(b"%d" % number)
                os.fsync(file)
            own = [f"dataDir={self.data(number)}", f"clientPort={self.ports[number]}"]
            (folder / f"{number}.cfg").write_text("\n".join([*common, *peers, *own, *settings]))
        self.callback(self.kill_all)

    def data(self, number: int) -> Path:
        return self.folder / "disk" / str(number)

    def start(self, *numbers: int, wrapper: Sequence[str] = ()) -> None:
        command = [*wrapper, *java(self.jar), "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
        for number in numbers:
            with open(self.folder / f"{number}.log", "wb") as log:
                self.servers[number] = subprocess.Popen([*command, self.folder / f"{number}.cfg"], stderr=log, start_new_session=True)

    def kill_all(self) -> None:
        for server in self.servers.values():
            if server.poll() is None:
                os.killpg(server.pid, signal.SIGKILL)
                server.wait()

    def connect(self, number: int) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.ports[number]), 10)

    def write(self, number: int, count: int) -> bool:
        """Tries until the server acknowledges so many writes. Returns False if it exits first."""
        deadline = time.monotonic() + 60
        while self.servers[number].poll() is None:
            with suppress(OSError), self.connect(number) as connection:
                Session(connection).write(count)
                return True
            if time.monotonic() > deadline:
                sys.exit(f"server {number} did not serve within a minute")
            time.sleep(0.1)
        return False

    def outcome(self, number: int) -> str:
        """Whether a server that has been started serves, or its error."""
        if self.write(number, 1):
            return "serves"
        errors = [line for line in (self.folder / f"{number}.log").read_text().splitlines() if "Exception:" in line]
        return f"exits: {errors[-1] if errors else 'no error'}"
