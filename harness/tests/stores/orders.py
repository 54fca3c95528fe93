"""`orders.py serve`: a list behind HTTP. `orders.py HOST`: an adapter that retries. `orders.py HOST NAME`: tests."""

import contextlib
import http.client
import json
import os
import socket
import sys
import threading

orders = []
first = ["first"] if "creates" in sys.argv else []  # a path for the first order, which is never idempotent


def serve(connection, peer):
    with connection, connection.makefile("rb") as lines:
        while line := lines.readline().split():
            while lines.readline().strip():
                pass
            order = line[1].decode().split("/")[-1]
            if line[0] == b"POST" and not ("idempotent" in sys.argv and order in orders and b"/first/" not in line[1]):
                orders.append(order)
            body = json.dumps([orders, peer[:2]]).encode()
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


def call(line, headers=""):
    while True:
        try:
            with socket.create_connection((sys.argv[1], 80), 2) as connection:
                connection.sendall(f"{line} HTTP/1.1\r\n{headers}Authorization: hunter2\r\n\r\n".encode())
                own = connection.getsockname()
                connection.shutdown(socket.SHUT_WR)
                found, peer = json.loads(connection.makefile("rb").read().split(b"\r\n\r\n")[-1])
            assert peer[1] == own[1] and peer[0].endswith(own[0]), "the server sees another caller"
            return found
        except (OSError, ValueError):
            threading.Event().wait(0.05)


def post_through_gateway():
    """Retries only if a gateway had no reply for it."""
    call("GET /orders")  # The server may not listen yet.
    for _ in range(2):
        connection = http.client.HTTPConnection(sys.argv[1], timeout=0.5)
        with contextlib.suppress(OSError, http.client.HTTPException):
            connection.request("POST", f"/orders/{os.environ['TEMBLOR_SEED']}")
            if connection.getresponse().status in (502, 504):
                continue
        return


def answer(request):
    body = request["body"]
    path = first.pop() if first and body["type"] == "add" else "orders"
    found = call(f"POST /{path}/{body['element']}" if body["type"] == "add" else "GET /orders")
    reply = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"], "value": [int(order) for order in found]}
    os.write(1, json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}).encode() + b"\n")


if sys.argv[1] == "serve":
    server = socket.create_server(("", 80))
    threading.excepthook = lambda _: None
    while True:
        threading.Thread(target=serve, args=server.accept()).start()
elif "test" in sys.argv:
    call(f"POST /orders/{os.environ['TEMBLOR_SEED']}")
elif "slug" in sys.argv:
    word = "".join("bdfgklmn"[byte % 8] + "aeiou"[byte % 5] for byte in os.urandom(4))
    assert call(f"POST /{word}/{word}").count(word) == 1, "an order is there twice"
elif "locks" in sys.argv:
    with open(f"{sys.path[0]}/seeds", "a") as seeds:
        print(os.environ["TEMBLOR_SEED"], file=seeds)
    call("PUT /bucket", "If-None-Match: *\r\nx-amz-content-sha256: 0\r\n")
    call("PUT /other", "If-None-Match: *\r\n")
elif "gateway" in sys.argv:
    post_through_gateway()
elif "many" in sys.argv:
    for order in ["search", *range(20)]:
        call(f"POST /orders/{order}")
elif "check" in sys.argv:
    assert len(found := call("GET /orders")) == len(set(found)), "an order is there twice"
else:
    assert socket.socket().connect_ex((sys.argv[1], 81)) == 111, "a refusal stays a refusal"
    for text in sys.stdin:
        threading.Thread(target=answer, args=[json.loads(text)]).start()
