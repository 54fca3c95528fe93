"""Crashes a real ext4 below a server, without temblor: sudo unshare -m python3 real_ext4.py NAME [CRASHES]

NAME is redis, zookeeper, duckdb, ladybug, plyvel (LevelDB) or turso. ZOOKEEPER_JAR selects another version of ZooKeeper.

A client writes while another program syncs a file of its own, which commits the journal. The ioctl EXT4_IOC_SHUTDOWN then stops
the file system as a power failure would. After the next mount, the server has to start.
"""

import os
import random
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import zookeeper_cluster
from ext4_image import Ext4Image

PORT = 17_391
VALUE = b"v" * 50_000
ERRORS = ("Exception:", "Error:", "Bad file")


def exchange(connection: socket.socket, request: bytes) -> None:
    connection.sendall(request)
    reply = connection.recv(4_096)
    if not reply or reply.startswith(b"-LOADING"):
        raise OSError("the server does not serve")


def redis(connection: socket.socket, count: int) -> None:
    for number in range(count):
        exchange(connection, b"SET k%d %s\r\n" % (number, VALUE))


def zookeeper(connection: socket.socket, count: int) -> None:
    zookeeper_cluster.Session(connection).write(count, VALUE)


def embedded(connection: socket.socket, count: int) -> None:
    for _ in range(count):
        exchange(connection, b"+")


EMBEDDED = [sys.executable, str(Path(__file__).resolve().with_name("embedded.py"))]
JAVA = zookeeper_cluster.java(os.environ.get("ZOOKEEPER_JAR", "/usr/share/java/zookeeper.jar"))
SERVERS: dict[str, tuple[list[str], Callable[[socket.socket, int], None]]] = {
    "redis": (["redis-server", "--port", str(PORT), "--bind", "127.0.0.1", "--appendonly", "yes", "--appendfsync", "always"], redis),
    "zookeeper": ([*JAVA, "org.apache.zookeeper.server.ZooKeeperServerMain", "../zoo.cfg"], zookeeper),
    **{library: ([*EMBEDDED, library, str(PORT)], embedded) for library in ("duckdb", "ladybug", "plyvel", "turso")},
}
command, client = SERVERS[sys.argv[1]]


def write(count: int) -> bool:
    with suppress(OSError), socket.create_connection(("127.0.0.1", PORT), 5) as connection:
        client(connection, count)
        return True
    return False


def start() -> subprocess.Popen[bytes]:
    """Returns once the server serves, or has exited."""
    with open("log", "wb") as log:
        server = subprocess.Popen(command, cwd="disk", stdout=log, stderr=log)
    while server.poll() is None and not write(1):
        time.sleep(0.05)
    return server


def sync_another_file() -> None:
    with suppress(OSError), open("disk/other", "ab", 0) as file:
        while True:
            time.sleep(random.uniform(0, 0.002))
            os.utime(file.fileno())
            os.fsync(file.fileno())


def crash(disk: Ext4Image) -> str:
    """The error with which the server refuses to start afterwards, if it does."""
    server = start()
    threads = [threading.Thread(target=write, args=[1_000_000]), threading.Thread(target=sync_another_file)]
    for thread in threads:
        thread.start()
    time.sleep(random.uniform(0.05, 0.15))
    disk.cut_power()
    server.kill()
    server.wait()
    for thread in threads:
        thread.join()
    disk.restore_power()
    server = start()
    has_started = server.poll() is None
    server.kill()
    server.wait()
    errors = [line for line in Path("log").read_text().splitlines() if any(sign in line for sign in ERRORS)]
    return "started" if has_started else f"refused to start: {errors[-1].split(' # ')[-1][:100] if errors else 'no error'}"


with tempfile.TemporaryDirectory() as scratch:
    os.chdir(scratch)
    image = Ext4Image(Path("disk"))
    # With this snapCount, ZooKeeper starts a new log file every few writes.
    settings = "clientPortAddress=127.0.0.1\nadmin.enableServer=false\nsnapCount=2\n"
    Path("zoo.cfg").write_text(f"dataDir={scratch}/disk\nclientPort={PORT}\n{settings}")
    results: Counter[str] = Counter()
    for _ in range(int(sys.argv[2]) if len(sys.argv) > 2 else 50):
        with image:
            results[crash(image)] += 1
    for result, count in results.most_common():
        print(f"{count:4} {result}")
