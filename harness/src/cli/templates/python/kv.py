#!/usr/bin/env python3
"""A node: a key-value store over stdin and stdout.

The first node owns all keys. The other nodes forward requests to it and relay
replies to the clients. So there is one order of operations, and the store is
linearizable. But it is unavailable while the first node is down.

    temblor test -w lin-kv --bin ./kv.py --nemesis partition
"""

import json
import sys

NO_SUCH_KEY, MISMATCH = 20, 22  # Maelstrom's error codes: the request had no effect

me, owner = None, None  # this node, and the one that has the keys
values = {}  # at the owner: the value of each key
answered = {}  # at the owner: the reply to (node, id), because links may duplicate a request
waiting = {}  # elsewhere: the client's request, by the id that it was forwarded with


def write(dest, body):
    print(json.dumps({"src": me, "dest": dest, "body": body}), flush=True)


def reply(request, body):
    write(request["src"], {**body, "in_reply_to": request["body"]["msg_id"]})


def apply(request):
    """Executes a request, and returns the reply."""
    key = json.dumps(request["key"])
    match request["type"]:
        case "write":
            values[key] = request["value"]
            return {"type": "write_ok"}
        case kind if key not in values:
            return {"type": "error", "code": NO_SUCH_KEY, "text": f"{kind}: there is no key {key}"}
        case "read":
            return {"type": "read_ok", "value": values[key]}
        case "cas" if values[key] != request["from"]:
            return {"type": "error", "code": MISMATCH, "text": f"{key} is {values[key]}"}
        case "cas":
            values[key] = request["to"]
            return {"type": "cas_ok"}


for line in map(json.loads, sys.stdin):
    body = line["body"]
    match body["type"]:
        case "init":
            me, owner = body["node_id"], body["node_ids"][0]
            reply(line, {"type": "init_ok"})
        case "read" | "write" | "cas" if me == owner:
            reply(line, apply(body))
        case "read" | "write" | "cas":
            number = len(waiting) + 1
            waiting[number] = line
            write(owner, {"type": "ask", "id": number, "request": body})
        case "ask":
            step = line["src"], body["id"]
            if step not in answered:
                answered[step] = apply(body["request"])
            write(line["src"], {"type": "answer", "id": body["id"], "reply": answered[step]})
        case "answer" if waiting[body["id"]]:
            reply(waiting[body["id"]], body["reply"])
            waiting[body["id"]] = None  # never reuse this id
        case other if "msg_id" in body:
            reply(line, {"type": "error", "code": 10, "text": f"{other} is not supported"})
