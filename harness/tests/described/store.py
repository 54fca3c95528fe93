#!/usr/bin/env python3
"""One node that serves every workload from a file: store.py WORKLOAD FLAW. Most flaws begin with its restart."""

import json
import os
import sys
import time
from typing import Any

workload, flaw = sys.argv[1:]
path = os.environ["TEMBLOR_DATA_DIR"] + "/state"
restarted = os.path.exists(path)
state = {"items": [], "values": {}, "logs": {}, "commits": {}, "held": {}, "count": 0, "asked": 0}
state |= {"changes": [], "oldest": 1, "fences": {}, "balances": dict.fromkeys("01234567", 100)}
streams: dict[int, int] = {}
if restarted and flaw != "forgets":
    with open(path) as file:
        state = json.load(file)
invents = flaw == "invents"
STRANGE = 987654321
READS = ("read", "watch", "list", "poll", "balances", "scan")
now = time.monotonic if flaw == "monotonic" else time.time


def read(key):
    if workload == "lin-kv":
        return {"value": STRANGE if invents else state["values"].get(key)}
    if workload == "payments":
        return {"ledger": state["items"] + [{"key": "x", "card": "1", "amount": STRANGE}] * invents}
    items = state["items"] + [STRANGE] * invents
    if workload.endswith("counter"):
        return {"value": sum(items)}
    return {"value" if workload in ("g-set", "appends") else "messages": items}


def change(key: int, value: object) -> dict[str, object]:
    changes = state["changes"]
    if value is None and key not in dict(listing(len(changes))):
        return {"revision": None}
    changes.append([len(changes) + 1, key, value])
    if value is None and len(changes) > state["oldest"] + 20:
        state["oldest"] = len(changes)
    return {"revision": len(changes)}


def listing(revision: int) -> list[tuple[int, object]]:
    values = {key: value for _, key, value in state["changes"][:revision]}
    return [(key, value) for key, value in values.items() if value is not None]


def watch(watcher: int, first: int, opens: bool) -> dict[str, object]:
    if opens or watcher not in streams:
        streams[watcher] = first + (flaw == "loses-oldest" and first == state["oldest"] > 1)
    first, streams[watcher] = streams[watcher], max(streams[watcher], len(state["changes"]) + 1)
    if first < state["oldest"] or flaw == "always-compacted":
        return {"compacted": state["oldest"]}
    first -= flaw == "rewinds" and first > 10 and not opens
    is_mute = flaw == "watches-nothing" or flaw == "stops-watching" and restarted
    events = [] if is_mute else state["changes"][first - 1:]
    return {"events": [[revision, key, STRANGE if invents else value] for revision, key, value in events]}


def hold(kind: str, key: str, body: dict[str, Any]) -> dict[str, object] | int:
    """Serves the holder of a lock. The resource refuses a token once it has seen a higher one."""
    if kind == "renew":
        if flaw == "takes-leases-back":
            state["held"].pop(key, None)
        if state["held"].get(key, [0])[0] != body["token"]:
            return 22
        if flaw in ("loses-a-renewal", "loses-later-renewals") and not state.get("lost"):
            state["lost"] = True
            return 13
        if flaw != "loses-later-renewals":
            state["held"][key][1] = now() + body["lease_ms"] / 1000 * (flaw != "ignores-renewals")
        return {}
    state["fences"][key] = max(state["fences"].get(key, 0), body["token"])
    if kind == "load":
        return {"value": state["values"].get(key)}
    if body["token"] < state["fences"][key] and flaw != "unfenced":
        return 22
    state["values"][key] = body["value"]
    return {}


def transact(txn: list[list[Any]]) -> dict[str, object]:
    values = state["values"]
    for op in txn:
        f, key, value = op[0], str(op[1]), op[2]
        if f != "r":
            values[key] = value if f == "w" else [*values.get(key, []), value]
        elif invents:
            op[2] = [STRANGE] if workload == "txn-list-append" else STRANGE
        elif flaw != "reads-nothing":
            op[2] = values.get(key)
    return {"txn": txn}


def bank(kind: str, body: dict[str, Any]) -> dict[str, object] | int:
    balances = state["balances"]
    if kind == "balances":
        return {"balances": balances | {"0": balances["0"] + STRANGE * invents}}
    if balances[str(body["from"])] < body["amount"] or flaw == "lacks-funds":
        return 22
    if flaw != "moves-nothing":
        balances[str(body["from"])] -= body["amount"]
        balances[str(body["to"])] += body["amount"]
    return {}


def queue(kind: str, body: dict[str, Any]) -> dict[str, object]:
    items = state["items"]
    if kind == "enqueue":
        items.append(body["value"] + STRANGE * invents)
        return {}
    if not items or flaw == "always-empty":
        return {"value": None}
    return {"value": items[0] if flaw == "never-empty" else items.pop(0)}


def batches(kind: str, body: dict[str, Any]) -> dict[str, object]:
    values = state["values"]
    if kind == "scan":
        return {"entries": values | ({"k0": STRANGE} if invents else {})}
    for key, value in body["writes"][: 1 if flaw == "halves" else None]:
        if value is not None:
            values[key] = value
        elif flaw != "keeps-deleted":
            values.pop(key, None)
    return {}


def serve(kind, key, body):
    """The fields of the reply, or the code of an error."""
    state["count"] += 1
    count = 1 if invents else state["count"]
    if kind == "read":
        return read(key)
    if kind in ("put", "remove"):
        return change(body["key"], body.get("value"))
    if kind == "list":
        revision = len(state["changes"])
        return {"listing": {"revision": revision, "entries": listing(revision - (flaw == "lists-old"))}}
    if kind == "watch":
        return {"changes": watch(body["watcher"], body["from"], body["open"])}
    if kind in ("renew", "load", "store"):
        return hold(kind, key, body)
    if kind == "write" and flaw == "truncates" and isinstance(body["value"], str):
        body["value"] = body["value"][:65536]
    if kind == "cas" and (state["values"].get(key) != body["from"] or flaw == "lies" and count % 2):
        return 22
    if kind in ("write", "cas") or kind == "delete" and flaw != "keeps-deleted":
        state["values"][key] = body.get("to", body.get("value"))
    elif kind in ("broadcast", "add"):
        state["items"].append(body.get("message", body.get("element", body.get("delta"))))
    elif kind == "charge":
        state["items"].append({"key": str(state["count"]), "card": body["card"], "amount": body["amount"]})
    elif kind == "send":
        log = state["logs"].setdefault(key, [])
        log.append([len(log), STRANGE + len(log) if invents else body["msg"]])
        return {"offset": len(log) - 1}
    elif kind == "poll":
        logs = {} if flaw == "polls-nothing" else state["logs"]
        return {"msgs": {name: logs.get(name, [])[at:] for name, at in body["offsets"].items()}}
    elif kind == "commit_offsets":
        state["commits"].update(body["offsets"])
    elif kind == "list_committed_offsets":
        form = str if flaw == "lists-text" else int
        return {"offsets": {name: form(at) for name, at in state["commits"].items() if name in body["keys"]}}
    elif kind == "acquire":
        if state["held"].get(key, [0, 0])[1] > now():
            return 11
        state["held"][key] = [count, now() + body["lease_ms"] / 1000]
        return {"token": count}
    elif kind == "release":
        if state["held"].get(key, [0])[0] != body["token"]:
            return 22
        del state["held"][key]
    return {"echo": STRANGE if invents else body.get("echo"), "id": count}


def keys(body):
    named = [body.get("key", -1), *body.get("offsets", []), *(op[1] for op in body.get("txn", []))]
    return [int(key) for key in named]


def is_write(body):
    return body["type"] not in READS and any(op[0] != "r" for op in body.get("txn", ["w"]))


def answer(body):
    kind = body["type"]
    if kind in ("init", "topology"):
        time.sleep({"never-ready": 600, "slow-start": 7}.get(flaw, 0) if restarted and kind == "init" else 0)
        return {}
    state["asked"] += 1
    state["asked_at"] = time.time()  # as for a log: a store that never reads its wall clock shows no fault of it
    time.sleep(0.25 if flaw == "overloaded" else 0)
    is_away = flaw in ("stays-away", "stops-" + kind) or flaw == "slow-service" and time.time() < begun + 1
    is_away = is_away or flaw == "returns-late" and time.time() < begun + 10
    if flaw in ("refuses", "refuses-" + kind) or restarted and is_away or flaw == "rarely" and state["asked"] % 25 != 1:
        return 11
    if restarted and 0 in keys(body) and (flaw == "dead-key" or flaw == "frozen-key" and is_write(body)):
        return 11
    if flaw == "wears-out" and state["asked"] > 50:
        return 13
    if kind == "txn":
        return 30 if flaw == "conflicts" else transact(body["txn"])
    if workload == "batches":
        return batches(kind, body)
    if workload in ("bank", "queue"):
        return bank(kind, body) if workload == "bank" else queue(kind, body)
    return 10 if flaw == "lacks-" + kind else serve(kind, str(body.get("key")), body)


begun = time.time()
for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    if flaw == "loses-a-request" and state["asked"] == 140:
        state["asked"] += 1
        continue
    reply = answer(body)
    reply = {"type": "error", "code": reply} if isinstance(reply, int) else {"type": body["type"] + "_ok", **reply}
    # A store that works hard for a mere read waits for a processor on a busy machine, and that would excuse its flaw.
    if body["type"] not in READS:
        with open(path + ".new", "w") as file:
            file.write(json.dumps(state))
        os.replace(path + ".new", path)
    reply["in_reply_to"] = body["msg_id"]
    reply |= {"served_by": "10.77.0.1"} if flaw == "names-server" else {}
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
