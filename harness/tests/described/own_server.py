#!/usr/bin/env python3
"""A server for suites that start their own, and its client. FLAW names what is wrong with it.

    serve PORT --data DIR [--daemonize] [--config FILE] [--pidfile FILE] [--ready-fd N] [--dumps]
    ask PORT WORD...
"""

import faulthandler
import os
import signal
import socket
import subprocess
import sys
import threading
from pathlib import Path

FLAW = os.environ.get("FLAW", "")
# What this process has been asked to log, so that a client can tell it from its successor.
SAID = []


def ask(port, words, timeout=5.0):
    with socket.create_connection(("127.0.0.1", int(port)), timeout=timeout) as connection:
        connection.sendall(" ".join(words).encode() + b"\n")
        return connection.makefile().readline().strip() or sys.exit(1)


def append(path, text, is_synced):
    with path.open("a") as file:
        file.write(text)
        file.flush()
        if is_synced and FLAW != "never-syncs":
            os.fsync(file.fileno())


def lines(path):
    return path.read_text().split() if path.exists() else []


def answer(data, verb, words):
    if verb == "put":
        append(data / "log", words[0] + "\n", FLAW not in ("unsynced", "checked"))
        append(data / "index", "+\n", True)
    elif verb == "get":
        return ",".join(lines(data / "log")) or "nothing"
    elif verb == "say":
        SAID.extend(words)
        # One write, because the reader of a pipe may be gone, and then no second one would end the line.
        os.write(1, " ".join(words).encode() + b"\n")
    elif verb == "said":
        return " ".join(SAID) or "nothing"
    elif verb == "call":
        return call(words[0])
    elif verb == "spawn":
        return str(subprocess.Popen(["sleep", "600"]).pid)
    elif verb == "abort":
        os.abort()
    elif verb == "exit":
        os._exit(int(words[0]))
    return "ok"


def call(peer):
    try:
        return ask(peer, ["ping"], 0.5)
    except TimeoutError:
        if FLAW == "aborts-alone":
            os.abort()
        raise


def handle(data, connection):
    with connection:
        verb, *words = connection.makefile().readline().split() or ["ping"]
        try:
            connection.sendall(answer(data, verb, words).encode() + b"\n")
        except OSError:
            pass


def claim(pidfile):
    try:
        os.kill(int(pidfile.read_text()), 0)
    except OSError:
        pidfile.write_text(str(os.getpid()))
    else:
        sys.exit("already running")


def serve(port, flags):
    data = Path(flags[flags.index("--data") + 1])
    data.mkdir(exist_ok=True)
    if "--config" in flags:
        Path(flags[flags.index("--config") + 1]).read_text()
    if "--pidfile" in flags:
        claim(Path(flags[flags.index("--pidfile") + 1]))
    if "--ready-fd" in flags:
        with os.fdopen(int(flags[flags.index("--ready-fd") + 1]), "w") as ready:
            ready.write("ready\n")
    if "--dumps" in flags:
        faulthandler.enable()
        signal.signal(signal.SIGQUIT, lambda *_: print("thread dump", flush=True))
    if FLAW == "fragile" and (data / "running").exists():
        sys.exit("the last shutdown was not clean")
    if FLAW == "checked" and len(lines(data / "log")) < len(lines(data / "index")):
        sys.exit("the log is shorter than its index")
    append(data / "running", "", True)
    signal.signal(signal.SIGTERM, lambda *_: ((data / "running").unlink(missing_ok=True), os._exit(0)))
    if "--daemonize" in flags and os.fork():
        os._exit(0)

    listener = socket.create_server(("127.0.0.1", int(port)))
    # Like a server in C, it leaves its socket to programs that it starts.
    listener.set_inheritable(True)
    print("serving", flush=True)
    while True:
        threading.Thread(target=handle, args=[data, listener.accept()[0]], daemon=True).start()


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(sys.argv[2], sys.argv[3:])
    try:
        print(ask(sys.argv[2], sys.argv[3:]))
    except OSError as error:
        sys.exit(f"no answer: {error.strerror}")
