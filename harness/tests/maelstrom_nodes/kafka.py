"""A log as people write it for Maelstrom: the first node has the messages, and the others hand requests on to it.

With the argument `lags` the others answer polls themselves, and have nothing yet. With `drops-tail` a log ends
after three messages, and with `swaps` each second message gets the offset before the previous one.
"""

import json
import sys

how = sys.argv[1]
me, first, logs, committed, waiting = None, None, {}, {}, {}


def send(dest, body):
    print(json.dumps({"src": me, "dest": dest, "body": body}), flush=True)


def names(type, msg_id, node_id, node_ids):
    """`init` has these fields and no others, as in Maelstrom."""
    return node_id, node_ids[0]


def answer(kind, body):
    if kind == "send":
        log = logs.setdefault(body["key"], [])
        log.append(body["msg"])
        return {"offset": (len(log) - 1) ^ (how == "swaps")}
    if kind == "poll":
        end = 3 if how == "drops-tail" else None
        return {"msgs": {key: list(enumerate(logs.get(key, [])))[at:end] for key, at in body["offsets"].items()}}
    if kind == "commit_offsets":  # nobody commits what nobody has read
        committed.update({key: min(offset, len(logs[key]) - 1) for key, offset in body["offsets"].items()})
        return {}
    return {"offsets": {key: committed[key] for key in body["keys"] if key in committed}}


for text in sys.stdin:
    line = json.loads(text)
    src, body = line["src"], line["body"]
    kind = body["type"]
    if "in_reply_to" in body:
        client, number = waiting.pop(body["in_reply_to"])
        send(client, {**body, "in_reply_to": number})
        continue
    if kind == "init":
        (me, first), reply = names(**body), {}
    elif me == first or kind == "poll" and how == "lags":
        reply = answer(kind, body)
    else:
        number = f"{me}/{src}/{body['msg_id']}"  # between nodes, numbers may be anything
        waiting[number] = src, body["msg_id"]
        send(first, {**body, "msg_id": number})
        continue
    send(src, {"type": kind + "_ok", "in_reply_to": body["msg_id"], **reply})
