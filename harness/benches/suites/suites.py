#!/usr/bin/env python3
"""Runs real suites that start their own servers, unchanged, from Debian 12's source packages.

    suites.py fetch DIR              gets them; this needs the packages in NEEDS
    suites.py time DIR [NAME...]     compares each suite alone with a run without faults
    suites.py faults DIR NAME [N]    makes N runs under generated faults, 20 by default
    suites.py abort DIR NAME         plants an abort in the server, which has to be found
    suites.py postgresql DIR         shows the bug of 15.18, and that 15.20 has none
    suites.py power DIR NAME PART... runs each file of PostgreSQL or unit of Redis with power failures

Run all but the first as an ordinary user whose user and group own DIR. TEMBLOR names the program, which should be a release build.
"""

from __future__ import annotations

import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import tomllib
from collections import Counter
from pathlib import Path

HERE = Path(__file__).resolve().parent
TEMBLOR = os.environ.get("TEMBLOR", str(HERE.parents[2] / "target/release/temblor"))
NEEDS = (
    "dpkg-dev etcd-server etcd-client golang-etcd-server-dev zookeeper python3-pytest python3-mock python3-objgraph "
    "redis-server tcl procps postgresql-15 libipc-run-perl"
)
NAMES = ["etcd", "kazoo", "redis", "postgresql"]
BROKEN, FIXED = "15.18", "15.20"
ROUNDS = 3
# It runs the real server, and aborts that once a peer has left its data unacknowledged for a while.
ABORTING = """#!/bin/sh
(while kill -0 $$; do
    awk '$4 == "01" && $7 > "00000001" { found = 1 } END { exit !found }' /proc/net/tcp /proc/net/tcp6 && kill -ABRT $$
    sleep 0.1
done) >/dev/null 2>&1 </dev/null &
exec PROGRAM "$@"
"""


def fetch(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as scratch:
        (Path(scratch) / "lists/partial").mkdir(parents=True)
        sources = Path("/etc/apt/sources.list.d/debian.sources").read_text()
        (Path(scratch) / "all.sources").write_text(sources.replace("Types: deb", "Types: deb deb-src"))
        settings = {"Etc::SourceList": "all.sources", "Etc::SourceParts": "none", "State::Lists": "lists", "Cache": "."}
        apt = ["apt-get", "-qq", *(f"-oDir::{key}={scratch}/{path}" for key, path in settings.items())]

        def get(*words: str) -> None:
            subprocess.run([*apt, *words], cwd=scratch, check=True, stdout=subprocess.DEVNULL)

        get("update")
        for name in ["etcd", "kazoo", "redis"]:
            get("source", name)
            shutil.move(next(path for path in Path(scratch).glob(f"{name}-*") if path.is_dir()), folder / name)
        for version in [BROKEN, FIXED]:
            release, target = f"{version}-0+deb12u1", folder / f"postgresql-{version}"
            get("source", f"postgresql-15={release}")
            shutil.move(Path(scratch) / f"postgresql-15-{version}", target)
            get("download", f"postgresql-15={release}", f"postgresql-client-15={release}")
            for package in Path(scratch).glob(f"*_{version}-*.deb"):
                subprocess.run(["dpkg-deb", "-x", package, target], check=True)

    go = {**os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode"}
    build = ["go", "test", "-c", "-o", str(folder / "etcd/tests/e2e/e2e.test"), "go.etcd.io/etcd/tests/e2e"]
    subprocess.run(build, env=go, check=True)
    for program in Path("/usr/bin").glob("redis-*"):
        (folder / "redis/src" / program.name).symlink_to(program)
    (folder / "fsync.conf").write_text("fsync = on\n")


def describe(folder: Path, name: str, *changes: tuple[str, str]) -> Path:
    """Writes the description of a suite, with each pattern replaced."""
    text = (HERE / f"{name}.toml").read_text()
    for pattern, replacement in changes:
        text = re.sub(pattern, replacement, text)
    path = folder / f"{name}.toml"
    path.write_text(text)
    return path


def run(description: Path, *flags: str) -> subprocess.CompletedProcess[str]:
    command = [TEMBLOR, "run", description.name, *flags]
    return subprocess.run(command, cwd=description.parent, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def run_alone(description: Path) -> None:
    """Runs the suite's command without temblor."""
    test = tomllib.loads(description.read_text())["test"][0]

    def fill(text: str) -> str:
        return text.replace("{here}", str(description.parent)).replace("{junit}", os.devnull)

    environment = {**os.environ, **{name: fill(value) for name, value in test.get("environment", {}).items()}}
    folder = Path(fill(test["folder"]))
    ended = subprocess.run(test["command"], cwd=folder, env=environment, capture_output=True, check=False)
    shutil.rmtree(folder / "tmp_check", ignore_errors=True)
    if ended.returncode != 0:
        print(f"{description.stem} fails without temblor too (code {ended.returncode})", file=sys.stderr)


def compare_times(folder: Path, names: list[str]) -> None:
    print("| suite | alone | under temblor | ratio | control |\n| --- | --- | --- | --- | --- |")
    for name in names:
        description = describe(folder, name, (r"survives = .*\n", ""))
        alone, traced = [], []
        for _ in range(ROUNDS):
            begun = time.monotonic()
            run_alone(description)
            middle = time.monotonic()
            said = run(description, "--nemesis", "none").stdout
            alone.append(middle - begun)
            traced.append(time.monotonic() - middle)
        control = re.search(r"and (\d+ cases? passed.*)", said)
        if not control:
            sys.exit(f"{name} did not pass under temblor, so its time means nothing:\n{said}")
        before, after = statistics.median(alone), statistics.median(traced)
        print(f"| {name} | {before:.1f} s | {after:.1f} s | {after / before:.2f} | {control[1]} |", flush=True)


def under_faults(folder: Path, name: str, runs: str = "20") -> None:
    print(run(describe(folder, name, (r"judges = .*\n", "")), "--runs", runs, "--keep-going", "--seed", "1").stdout)


def plant_abort(folder: Path, name: str) -> None:
    program = {"kazoo": "java", "redis": "redis-server", "etcd": "etcd"}[name]
    wrapper = folder / "aborting" / program
    wrapper.parent.mkdir(exist_ok=True)
    wrapper.write_text(ABORTING.replace("PROGRAM", shutil.which(program) or program))
    wrapper.chmod(0o755)
    description = describe(folder, name, (r"nodes = ", f'programs = ["{program}"]\nnodes = '))
    print(run(description, "--bin", str(wrapper), "--nemesis", "partition", "--runs", "5", "--seed", "1").stdout)


def show_postgresql(folder: Path) -> None:
    for version in [BROKEN, FIXED]:
        ended = run(describe(folder, "postgresql", (re.escape(BROKEN), version)), "--nemesis", "none")
        print(f"PostgreSQL {version}: exit code {ended.returncode}\n{ended.stdout}", flush=True)


def with_power_failures(folder: Path, name: str, parts: list[str]) -> None:
    codes: Counter[int] = Counter()
    for part in parts:
        keys = 'nodes = 8\nsurvives = ["power-failure"]\n'
        changes = [(r"nodes = .*\n(survives = .*\n)?", keys), (r'(FILES|UNITS) = "[^"]*"', rf'\1 = "{part}"'), (r"judges = .*\n", "")]
        ended = run(describe(folder, name, *changes), "--nemesis", "none")
        codes[ended.returncode] += 1
        print(f"== {part}: exit code {ended.returncode}\n{ended.stdout}", flush=True)
    print(f"exit codes: {dict(codes)}")


def main() -> None:
    match sys.argv[1:]:
        case ["fetch", folder]:
            fetch(Path(folder).resolve())
        case ["time", folder, *names]:
            compare_times(Path(folder).resolve(), names or NAMES)
        case ["faults", folder, name, *runs]:
            under_faults(Path(folder).resolve(), name, *runs)
        case ["abort", folder, name]:
            plant_abort(Path(folder).resolve(), name)
        case ["postgresql", folder]:
            show_postgresql(Path(folder).resolve())
        case ["power", folder, name, *parts]:
            with_power_failures(Path(folder).resolve(), name, parts)
        case _:
            sys.exit(f"{__doc__}\nNEEDS: {NEEDS}")


if __name__ == "__main__":
    main()
