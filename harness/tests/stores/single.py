#!/usr/bin/env python3
"""single.py FOLDER FLAW: registers and locks on one node, in a log. The flaws are the variants of single.toml."""

import json
import os
import sys
import threading
import time

FOLDER, FLAW = sys.argv[1] + "/db", sys.argv[2]
LOG, PARKED = FOLDER + "/log", FOLDER + "/parked"
values, locks, guard = {}, {}, threading.Lock()
last, served = time.monotonic(), 0


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def append(key, value):
    with open(LOG, "a") as log:
        log.write(json.dumps([key, value]) + "\n")
    sync(LOG)
    values[key] = value


def park_when_idle():
    while True:
        time.sleep(0.05)
        with guard:
            if time.monotonic() - last > 0.5 and os.path.exists(LOG):
                os.rename(LOG, PARKED)


def lock(kind, body):
    now = time.monotonic()
    token, since, until = locks.get(body["key"], (0, 0, 0))
    if kind == "acquire":
        if now < until and not (FLAW == "evicts-old-locks" and now > since + 5):
            return {"type": "error", "code": 11}
        locks[body["key"]] = token + 1, now, now + body["lease_ms"] / 1000
        return {"token": token + 1}
    if body["token"] != token or now >= until:
        return {"type": "error", "code": 22}
    locks[body["key"]] = token, since, now + body["lease_ms"] / 1000 if kind == "renew" else 0
    return {}


def answer(body):
    global last, served
    kind, key = body["type"], body.get("key")
    if kind in ("init", "topology"):
        return {}
    last, served = time.monotonic(), served + 1
    if os.path.exists(PARKED):
        os.rename(PARKED, LOG)
    if FLAW == "wedges" and (served > 5 or os.path.exists(FOLDER + "/wedged")):
        open(FOLDER + "/wedged", "w").close()
        return {"type": "error", "code": 11}
    if FLAW in ("complains", "complains-and-exits") and served == 3:
        print("assertion failed: cache is cold", file=sys.stderr, flush=True)
    if FLAW in ("exits", "complains-and-exits") and served == 8:
        sys.exit("out of luck")
    if kind in ("acquire", "renew", "release"):
        return lock(kind, body)
    if kind == "read":
        return {"value": values.get(key)}
    if kind == "cas" and values.get(key) != body["from"]:
        return {"type": "error", "code": 22}
    append(key, body["to" if kind == "cas" else "value"])
    print(f"stored key {key}", file=sys.stderr, flush=True)
    return {}


is_new = not os.path.exists(FOLDER)
os.makedirs(FOLDER, exist_ok=True)
sync(FOLDER + "/..")
if is_new or FLAW != "needs-whole-creation":
    with open(FOLDER + "/format", "w") as file:
        file.write("1")
    open(LOG, "a").close()
if FLAW == "parks-its-log" and os.path.exists(PARKED):
    os.remove(PARKED)
sync(FOLDER)
with open(LOG, "r+b") as file:
    whole = file.read().rpartition(b"\n")[0]
    file.truncate(len(whole) + bool(whole))
values.update(json.loads(line) for line in whole.splitlines())
sync(LOG)
if FLAW == "parks-its-log":
    threading.Thread(target=park_when_idle, daemon=True).start()

for line in sys.stdin:
    request = json.loads(line)
    with guard:
        reply = {"type": request["body"]["type"] + "_ok", **answer(request["body"])}
    reply["in_reply_to"] = request["body"]["msg_id"]
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
