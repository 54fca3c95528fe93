#!/usr/bin/env python3
"""Runs one long search with the release build, and prints its figures for "Whole nights" in docs/figures.md.

    night.py FOLDER ARGUMENT...

The arguments are those of `temblor run`, such as `etcd --bin /path/to/etcd --for 100m`. The search runs in FOLDER. After
Ctrl-C, the same command resumes it. FOLDER/usage.jsonl has a sample of its memory and disk for every five seconds.
"""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

TEMBLOR = Path(os.environ.get("TEMBLOR", Path(__file__).parent / "../../target/release/temblor")).resolve()
SAMPLE_INTERVAL_S = 5
# The process that the user starts forks a reaper, which forks the controller.
CONTROLLER_DEPTH = 2


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    if not TEMBLOR.exists():
        sys.exit(f"{TEMBLOR} does not exist; run `cargo build --release`")
    folder = Path(sys.argv[1]).resolve()
    folder.mkdir(parents=True, exist_ok=True)
    search = find_search(folder)
    if search is None:
        run_and_sample(folder, sys.argv[2:])
    elif not is_finished(search):
        run_and_sample(folder, ["--resume", str(search)])
    search = find_search(folder)
    if search is None or not is_finished(search):
        sys.exit("the search has not finished; run the same command to continue")
    print_figures(folder, search)


def find_search(folder: Path) -> Path | None:
    """The directory of the search in this folder, if it has begun."""
    journal = next(folder.glob("results/*/runs.jsonl"), None)
    return journal.parent.resolve() if journal else None


def is_finished(search: Path) -> bool:
    """Whether the search has written its reports without being interrupted."""
    if not (search / "campaign.json").exists():
        return False
    ends = json.loads((search / "campaign.json").read_text())["here"]["ended"]
    return bool(ends) and not ends[-1].get("interrupted")


def print_figures(folder: Path, search: Path) -> None:
    """Prints all but the false alarms, which only tracing each violation can count."""
    summary = json.loads((search / "campaign.json").read_text())
    worklist = json.loads((search / "search.json").read_text()).get("worklist") or {}
    items = {outcome: count for outcome, count in worklist.items() if isinstance(count, int)}
    samples = [json.loads(line) for line in (folder / "usage.jsonl").read_text().splitlines()]

    def peak_mb(field: str) -> int:
        return round(max(one[field] for one in samples) * 1024 / 1e6)

    print(f"\nexit code: {summary['exit']}")
    print(f"runs: {summary['finished']} {summary['runs']}")
    if listed := sum(items.values()):
        done = items["held"] + items["failed"]
        print(f"items that held or failed: {done} of {listed}, {done / listed:.1%} {items}")
    print(f"peak resident memory of temblor: {peak_mb('controller_peak_kb')} MB")
    print(f"peak memory of temblor and its nodes, without mapped files: {peak_mb('all_kb')} MB")
    print(f"peak disk: {peak_mb('disk_kb')} MB, and {disk_kb(folder) * 1024 / 1e6:.0f} MB at the end")


def run_and_sample(folder: Path, arguments: list[str]) -> None:
    """Runs the search until it ends, and appends samples to usage.jsonl."""
    search = subprocess.Popen([TEMBLOR, "run", *arguments], cwd=folder)
    # Ctrl-C reaches the search too, which then writes its reports.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, lambda *_: search.terminate())
    with open(folder / "usage.jsonl", "a", buffering=1) as usage:
        while search.poll() is None:
            print(json.dumps(sample(search.pid, folder)), file=usage)
            time.sleep(SAMPLE_INTERVAL_S)


def sample(pid: int, folder: Path) -> dict[str, int]:
    """The controller's peak memory so far, and the current use of memory and disk."""
    levels = [[pid]]
    while levels[-1]:
        levels.append([child for parent in levels[-1] for child in children(parent)])
    own = [process for level in levels[: CONTROLLER_DEPTH + 1] for process in level]
    return {
        "time_s": int(time.time()),
        "controller_kb": max(memory_kb(process, "VmRSS") for process in own),
        "controller_peak_kb": max(memory_kb(process, "VmHWM") for process in own),
        # Mapped files are left out, because all nodes share their program.
        "all_kb": sum(memory_kb(process, "RssAnon") for level in levels for process in level),
        "disk_kb": disk_kb(folder),
    }


def disk_kb(folder: Path) -> int:
    """The space that a folder takes."""
    # du fails if a run is deleted meanwhile, but still prints its sum.
    disk = subprocess.run(["du", "-sk", folder], capture_output=True, text=True, check=False)
    return int(disk.stdout.split()[0])


def children(pid: int) -> list[int]:
    """The children of all threads of a process; none if it has ended."""
    try:
        threads = os.listdir(f"/proc/{pid}/task")
    except OSError:
        return []
    return [int(child) for thread in threads for child in read_proc(f"{pid}/task/{thread}/children").split()]


def memory_kb(pid: int, field: str) -> int:
    """A field of /proc/PID/status; 0 if the process has ended."""
    for line in read_proc(f"{pid}/status").splitlines():
        if line.startswith(f"{field}:"):
            return int(line.split()[1])
    return 0


def read_proc(path: str) -> str:
    """A file below /proc; empty if its process has ended."""
    try:
        return Path("/proc", path).read_text(errors="replace")
    except OSError:
        return ""


if __name__ == "__main__":
    main()
