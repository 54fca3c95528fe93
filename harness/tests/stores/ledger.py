"""`ledger.py [FLAW...]`: a log of batches, one line each. Without a flaw it is correct."""

import contextlib
import json
import mmap
import os
import signal
import sys

FLAWS = sys.argv[1:]
if "forks" in FLAWS:
    from adapter import fork_here

    fork_here()
os.chdir(os.environ["TEMBLOR_DATA_DIR"])


def append(file, writes):
    data = (b"\n " if "serves-at-once" in FLAWS else b" ") + json.dumps(writes).encode().rjust(5000) + b"\n"  # so the kernel splits it
    while data:
        data = data[os.write(file, data):]


def rewrite():
    """Leaves no log for a moment. The new file's name has no pattern."""
    name = "".join(chr(97 + byte % 26) + "a" for byte in os.urandom(4))
    file = os.open(name, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o644)
    append(file, list(entries.items()))
    os.fsync(file)
    os.unlink("log")
    os.link(name, "log") if "links" in FLAWS else (os.chmod(name, 0o600), os.rename(name, "log"))
    return file


def sync(flaw):
    try:
        os.fsync(log)
    except OSError:
        if flaw not in FLAWS:
            raise
        os.ftruncate(log, 0)


if "maps" in FLAWS:
    os.ftruncate(shared := os.open("shared", os.O_RDWR | os.O_CREAT, 0o644), 4096)
    mapping = mmap.mmap(shared, 4096)
    if "needs-map" in FLAWS and mapping[0] == 1 and os.path.exists("log"):
        sys.exit("error: a mapped page is old")
    mapping[0] = 1
    if not os.path.exists("log"):
        mapping.flush()
    mapping[0] = 2
log, entries = os.open("log", os.O_RDWR | os.O_CREAT | os.O_APPEND | (os.O_DSYNC if "dsync" in FLAWS else 0), 0o644), {}
for line in os.read(log, 1 << 26).split(b"\n"):
    entries.update(json.loads(line) if line.endswith(b"]]") and line.startswith(b" ") and b"\0" not in line else [])
if "serves-at-once" not in FLAWS:  # correct only with "dsync"
    os.write(log, b"\n")
    sync("error-in-recovery")
second, folder = os.open("log", os.O_WRONLY | os.O_DSYNC), os.open(".", os.O_RDONLY)
if "sigterm" in FLAWS:
    signal.signal(signal.SIGTERM, lambda *_: (rewrite(), sys.exit()))
for count, line in enumerate(sys.stdin):
    request = json.loads(line)
    body = request["body"]
    if body["type"] == "batch":
        try:
            append(log, body["writes"])
        except OSError:
            if "ignores-full" not in FLAWS:
                raise
        if "two-descriptors" in FLAWS:  # correct: the second one gets the error too
            with contextlib.suppress(OSError):
                os.fsync(second)
        if "header" in FLAWS:
            os.pwrite(second, b"\n", 0)
        elif "replaces" in FLAWS:
            os.close(log)
            log = os.open("new", os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_APPEND, 0o644)
            append(log, list({**entries, **dict(body["writes"])}.items()))
            os.rename("new", "log")
            os.fsync(folder)
        elif "unsynced" not in FLAWS:
            sync("later-error" if count == 2 else None)
        entries.update(body["writes"])
        if "rewrites" in FLAWS and count == 4:
            log = rewrite()
        if "truncates" in FLAWS and count == 2:
            os.ftruncate(log, 0)
            append(log, list(entries.items()))
    reply = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
    reply["entries"] = {key: value for key, value in entries.items() if value is not None}
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
if "closes" in FLAWS:
    rewrite()
