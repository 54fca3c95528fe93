#!/usr/bin/env python3
"""Runs real messaging clients under generated plans, and compares each exit code with what their logs show.

    measure.py [PLANS [SUBJECT...]]

It prints the table "Real clients" of docs/figures.md. It installs BullMQ and confluent-kafka into target/tmp/clients, where
the runs stay too, and needs redis-server, mosquitto, node, npm, go and javac.
"""

import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
TARGET = HERE.parents[2] / "target"
TEMBLOR = Path(os.environ.get("TEMBLOR", TARGET / "release/temblor")).resolve()
FOLDER = TARGET / "tmp/clients"
# The runs mostly wait.
JOBS = 5
# The messages at the end of a log may still be on their way.
IN_FLIGHT_MESSAGES = 60

ALL_FAULTS = "--nemesis kill,pause,partition --time-limit 20s"
KILLS = "--nemesis kill --time-limit 10s"
SUBJECTS = {
    "bullmq": f"bullmq.toml {ALL_FAULTS}",
    "bullmq-never-stalls": f"bullmq.toml --variant never-stalls {ALL_FAULTS}",
    "kafka": f"kafka.toml {ALL_FAULTS}",
    "kafka-commit-first": f"kafka.toml --variant commit-first {ALL_FAULTS}",
    "mosquitto": f"mosquitto.toml {ALL_FAULTS}",
    "ack-first-go": f"ack_first.toml --variant go {KILLS}",
    "ack-first-java": f"ack_first.toml --variant java {KILLS}",
    "ack-first-node": f"ack_first.toml --variant node {KILLS}",
}
INSTALL = [
    "npm install --silent --no-save --prefix . bullmq@6.9.0 ioredis@6.2.0",
    "python3 -m venv .venv",
    ".venv/bin/pip install --quiet confluent-kafka==2.16.2",
    "go build ack_first.go",
    "javac AckFirst.java",
]
EXIT_CODES = [0, 1, 3, 4]


class Outcome(NamedTuple):
    has_lost: bool
    exit_code: int


def install() -> None:
    for source in (HERE, HERE.parent / "from_logs"):
        shutil.copytree(source, FOLDER, dirs_exist_ok=True)
    for command in INSTALL:
        subprocess.run(command.split(), cwd=FOLDER, check=True)


def has_lost(run: Path) -> bool:
    """Whether a confirmed message is in no receiver's log."""
    text = "".join(log.read_text() for log in run.glob("nodes/*.stdout.log"))
    confirmed = re.findall(r"confirmed (\S+)", text)[:-IN_FLIGHT_MESSAGES]
    return not set(confirmed) <= set(re.findall(r"got (\S+)", text))


def measure(subject: str, seed: int) -> Outcome:
    out = FOLDER / "runs" / f"{subject}-{seed}"
    shutil.rmtree(out, ignore_errors=True)
    command = [str(TEMBLOR), "run", *SUBJECTS[subject].split(), "--seed", str(seed), "--out", str(out)]
    ended = subprocess.run(command, cwd=FOLDER, capture_output=True, text=True, check=False)
    if ended.returncode not in EXIT_CODES:
        sys.exit(ended.stderr)
    (out / "summary.txt").write_text(ended.stdout)
    return Outcome(any(has_lost(run) for run in out.iterdir()), ended.returncode)


def main() -> None:
    plans = int(sys.argv[1]) if len(sys.argv) > 1 else 20
    install()
    codes = " | ".join(map(str, EXIT_CODES))
    print(f"| Clients | Lost a message | Exit code {codes} |\n{'| --- ' * (len(EXIT_CODES) + 2)}|")
    for subject in sys.argv[2:] or SUBJECTS:
        with ThreadPoolExecutor(JOBS) as pool:
            counts = Counter(pool.map(measure, [subject] * plans, range(1, plans + 1)))
        for lost in sorted({outcome.has_lost for outcome in counts}):
            cells = " | ".join(str(counts[Outcome(lost, code)]) for code in EXIT_CODES)
            print(f"| {subject} | {'yes' if lost else 'no'} | {cells} |", flush=True)


if __name__ == "__main__":
    main()
