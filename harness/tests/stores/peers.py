"""peers.py MODE ADDRESS PEER...: counts its requests in two files, and refuses to restart while all its peers are down.

`strict` is wrong: it also refuses to start after a crash between its two renames.
`unsynced` is wrong too: it syncs the names of new files, but not their data.
"""

import json
import os
import socket
import sys
from pathlib import Path

mode, address, *peers = sys.argv[1:]
os.chdir(os.environ["TEMBLOR_DATA_DIR"])
listener = socket.create_server((address, 7000))
head, tail = (int(path.read_text()) if path.exists() else 0 for path in map(Path, ("head", "tail")))
folder = os.open(".", os.O_RDONLY)
entries = [int(path.read_text()) for path in Path().glob("entry-*")]


def is_up(peer):
    with socket.socket() as link:
        link.settimeout(0.5)
        return link.connect_ex((peer, 7000)) == 0


if head != tail:
    print("repairing the tail", file=sys.stderr)
    if mode == "strict":
        sys.exit("error: head and tail differ")
if head and not any(map(is_up, peers)):
    sys.exit("error: no peers")

for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    for name in ("head", "tail") if body["type"] == "echo" else ():
        Path("new").write_text(str(head + 1))
        Path("new").replace(name)
    if mode == "unsynced" and body["type"] == "echo":
        Path(f"entry-{head}").write_text(str(head))
        os.fsync(folder)
    head += 1
    reply = {"type": body["type"] + "_ok", "echo": body.get("echo"), "in_reply_to": body["msg_id"]}
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
