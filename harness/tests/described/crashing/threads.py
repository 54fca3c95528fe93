"""threads.py PLACE FAILURE: fails in a thread, a child or a handler. It runs on Python 2.7 and later."""

import json
import logging
import multiprocessing
import socket
import struct
import sys
import threading
import traceback

try:
    import socketserver
except ImportError:
    import SocketServer as socketserver


class NotLeader(Exception):
    pass


def bug():
    return {}["term"]


def null():
    return None.term


def refusal():
    raise NotLeader("n2 leads")


def reset():
    listener = socket.socket()
    listener.bind(("127.0.0.1", 0))
    listener.listen(1)
    client = socket.create_connection(listener.getsockname())
    server = listener.accept()[0]
    server.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    server.close()
    client.recv(1)


def wrapped_reset():
    try:
        reset()
    except OSError:
        refusal()


def bug_after_reset():
    try:
        reset()
    except OSError:
        bug()


def reset_after_lookup():
    try:
        bug()
    except KeyError:
        reset()


def thread(fail):
    threading.Thread(target=fail).start()


def child(fail):
    multiprocessing.Process(target=fail).start()


def server(fail):
    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            fail()

    listener = socketserver.TCPServer(("127.0.0.1", 0), Handler)
    socket.create_connection(listener.server_address).close()
    listener.handle_request()


def caught(fail):
    logging.basicConfig()
    try:
        fail()
    except Exception:
        logging.getLogger("store").exception("Exception in callback on_commit")


def caught_json(fail):
    try:
        fail()
    except Exception:  # noqa: BLE001
        sys.stderr.write(json.dumps({"level": "error", "trace": traceback.format_exc()}) + "\n")


if __name__ == "__main__":
    globals()[sys.argv[1]](globals()[sys.argv[2]])
