"""Without arguments, a server that listens on a new port for each call. With the path of temblor, a client that can't wait."""

import socket
import subprocess
import sys
import time
from contextlib import suppress

PORTS = range(7000, 7200)


def call(port):
    while True:
        with suppress(ConnectionRefusedError), socket.create_connection(("n1", port)) as link:
            link.sendall(b"ask")
            return link.recv(2)


if len(sys.argv) == 1:
    ready = socket.create_server(("", 80))
    for port in [*PORTS, 1]:
        time.sleep(0.002)
        with socket.create_server(("", port)) as listener, listener.accept()[0] as peer:
            peer.recv(3)
            peer.sendall(b"ok")
subprocess.run([sys.argv[1], "ctl", "call", "client1", "--to", "n1", f"nth={len(PORTS)}"], check=True)
assert [call(port) for port in PORTS][-2:] == [b"ok", b""], "some calls were not counted"
