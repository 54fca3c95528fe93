"""Servers on a shared localhost, and a script for `temblor up` that checks each fault between them."""

import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

# The address of each node, which has TCP and UDP on port 7000.
HOSTS = {"n1": "127.0.0.1", "n2": "127.0.0.2", "n3": "::1"}
PORT = 7000
CONNECTED = Path(__file__).with_name("connected")


def family(host):
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def serve(node):
    """Answers each line and each datagram with the addresses that it sees, and the length of the request."""
    host = HOSTS[node]
    datagrams = socket.socket(family(host), socket.SOCK_DGRAM)
    datagrams.bind((host, PORT))

    def echo():
        while True:
            text, peer = datagrams.recvfrom(65535)
            datagrams.sendto(f"{node} {peer[0]} {peer[1]} {len(text)}".encode(), peer)

    def answer(connection, peer):
        with connection:
            for line in connection.makefile("rb"):
                connection.sendall(f"{node} {peer[0]} {peer[1]} {len(line)}\n".encode())

    threading.Thread(target=echo).start()
    listener = socket.create_server((host, PORT), family=family(host))
    open("/tmp/up", "w").close()
    while True:
        threading.Thread(target=answer, args=listener.accept()).start()


def ask(protocol, node, size=1, timeout=30):
    """Returns `ok` if the node answers and sees this socket's own address, and otherwise the name of the error."""
    host = HOSTS[node]
    with socket.socket(family(host), socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM) as own:
        own.settimeout(float(timeout))
        try:
            own.connect((host, PORT))
            own.sendall(b"?" * (int(size) - 1) + b"\n")
            reply = own.recv(100).decode().strip()
        except OSError as error:
            return type(error).__name__
        address, port = own.getsockname()[:2]
        assert address in ("127.0.0.1", "::1"), address
        return "ok" if reply == f"{node} {address} {port} {size}" else f"reply {reply!r}"


def wait_for_reset(node):
    with socket.create_connection((HOSTS[node], PORT), 30) as connection:
        connection.sendall(b"\n")
        connection.recv(100)
        CONNECTED.touch()
        try:
            return repr(connection.recv(1))
        except OSError as error:
            return type(error).__name__


def ctl(*words):
    return subprocess.run(["temblor", "ctl", *words], check=True, capture_output=True, text=True).stdout.strip()


def expect(expected, node, *words):
    got = ctl("exec", node, "--", sys.executable, __file__, *map(str, words))
    assert got == expected, (node, words, got)


def check():
    for caller, server in ("n2", "n1"), ("n3", "n2"), ("n1", "n3"):
        expect("ok", server, "ask", "tcp", server)
        expect("ok", caller, "ask", "tcp", server, 3_000_000)
        expect("ok", caller, "ask", "udp", server, 60_000)

        ctl("partition", server)
        for protocol in "tcp", "udp":
            expect("TimeoutError", caller, "ask", protocol, server, 1, 0.3)
            expect("ok", server, "ask", protocol, server)
        ctl("heal")
        expect("ok", caller, "ask", "udp", server)

        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(expect, "ConnectionResetError", caller, "reset", server)
            while not CONNECTED.exists() and not waiting.done():
                time.sleep(0.02)
            ctl("reset-connections", caller, "--to", server)
            waiting.result()
        CONNECTED.unlink()

        ctl("call", caller, "--to", server, "caller=reset")
        expect("ConnectionResetError", caller, "ask", "tcp", server)
        expect("ok", caller, "ask", "tcp", server)
        ctl("heal")

    assert ask("tcp", "n2") == "ok"
    ctl("kill", "n2")
    assert ask("tcp", "n2") == "ConnectionRefusedError"
    ctl("heal")
    deadline = time.monotonic() + 30
    while ask("tcp", "n2") != "ok":
        assert time.monotonic() < deadline, "n2 did not come back"
        time.sleep(0.05)
    assert socket.gethostbyname("n2") == "10.77.0.2"


if __name__ == "__main__":
    result = {"serve": serve, "ask": ask, "reset": wait_for_reset, "check": check}[sys.argv[1]](*sys.argv[2:])
    print(result or "")
