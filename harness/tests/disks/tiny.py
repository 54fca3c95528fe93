#!/usr/bin/env python3
"""A tiny program of calls, such as `create a,append a,fsync a,rename a b`.

tiny.py run PROGRAM FILE: a node that makes these calls in an empty data directory, and notes in FILE what each start finds.
tiny.py states PROGRAM PROFILE: prints all that a power failure may leave, by brute force.
"""

import itertools
import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path

PAGE, SECTOR = 4096, 512
Change = dict[str, int | None]


def line(files: dict[str, str]) -> str:
    return json.dumps(files, sort_keys=True) + "\n"


def run(calls: list[list[str]], notes: str) -> None:
    os.chdir(os.environ["TEMBLOR_DATA_DIR"])
    found = {path.name: path.read_text() for path in Path().iterdir()}
    with open(notes, "a") as file:
        file.write(line(found))
    for call, *names in [] if found else calls:
        if call in ("rename", "unlink"):
            getattr(os, call)(*names)
            continue
        opened = os.open(names[0], {"create": os.O_CREAT, "fsync": 0, "append": os.O_WRONLY | os.O_APPEND}.get(call, os.O_WRONLY))
        if call == "fsync":
            os.fsync(opened)
        elif call != "create":
            os.write(opened, b"x" if call == "append" else names[1].encode() * PAGE)
        os.close(opened)
    for text in sys.stdin:
        request = json.loads(text)
        body = request["body"]
        reply = body | {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
        print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)


def survivors(journal: list[Change], profile: str) -> Iterator[list[Change]]:
    """ext4 keeps a prefix of the changes of names. POSIX keeps any, if it has the earlier ones of the same name."""
    for kept in itertools.product([False, True], repeat=len(journal)):
        skips = [(early, late) for early, late in itertools.combinations(range(len(journal)), 2) if kept[late] > kept[early]]
        if not any(profile != "posix" or journal[early].keys() & journal[late].keys() for early, late in skips):
            yield list(itertools.compress(journal, kept))


def applied(changes: list[Change]) -> dict[str, int]:
    names = {name: file for change in changes for name, file in change.items()}
    return {name: file for name, file in names.items() if file is not None}


def states(calls: list[list[str]], profile: str) -> Iterator[str]:
    changes: list[Change] = []
    committed = 0
    # For each file: what it may hold, the latest last; and how many changes of names there were when it last changed.
    versions: list[list[str]] = []
    changed: dict[int, int] = {}
    yield line({})
    for call, *names in calls:
        file = applied(changes).get(names[0], len(versions))
        if call == "create":
            versions.append([""])
            changes.append({names[0]: file})
        elif call in ("rename", "unlink"):
            changes.append({names[0]: None, **dict.fromkeys(names[1:], file)})
        elif call == "append":
            longer = versions[file][-1] + "x"
            versions[file] += [longer.replace("x", "\0")] * (profile != "ext4-dioread-lock") + [longer]
        elif call == "page":
            old, new = versions[file][-1], names[1] * PAGE
            if not old and profile != "ext4-dioread-lock":
                old = "\0" * PAGE
                versions[file].append(old)
            cuts = range(SECTOR, len(old), SECTOR)
            versions[file] += [*(new[:at] + old[at:] for at in cuts), *(old[:at] + new[at:] for at in cuts), new]
        elif names[0] == ".":
            committed = len(changes)
        else:
            versions[file] = versions[file][-1:]
            committed = max(committed, changed[file] * (profile != "posix"))
        if call != "fsync":
            changed[file] = len(changes)
        for kept in survivors(changes[committed:], profile):
            files = applied(changes[:committed] + kept)
            for contents in itertools.product(*(versions[file] for file in files.values())):
                yield line(dict(zip(files, contents, strict=True)))


mode, program, last = sys.argv[1:]
steps = [step.split() for step in program.split(",")]
if mode == "run":
    run(steps, last)
else:
    sys.stdout.writelines(set(states(steps, last)))
