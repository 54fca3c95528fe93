"""record.py PROGRAM...: lets the programs of this folder fail under each python, go, java or node, and stores what they log.

The logs go to `logs/`, one file for each version. A heading says what the log below it means; `forbidden/tests.rs` checks that.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent

# The places and failures of each program, by what their logs mean.
THREADS = {
    "crash": "thread:bug thread:refusal child:bug",
    "memory error": "thread:null",
    "lost connection": "thread:reset child:reset",
    "programming error": "caught:bug caught_json:null",
    "harmless": "caught:reset caught:refusal",
}
# Python 2 has no chains of exceptions, and prints the heading of a server's failure to stdout.
THREADS_OF_3 = {
    "crash": "server:bug thread:bug_after_reset",
    "lost connection": "server:reset thread:wrapped_reset thread:reset_after_lookup",
}
TASKS = {
    "crash": "task:bug timer:bug handler:bug protocol:bug",
    "lost connection": "task:reset timer:reset handler:reset",
}
GROUPS = {
    "crash": "group:bug thread_group:bug nested_group:refusal",
    "memory error": "group:null",
    "lost connection": "group:reset thread_group:reset nested_group:reset",
    "programming error": "caught_group:bug",
    "harmless": "cancelled_handler:bug caught_group:reset",
}
GO = {
    "crash": "goroutine:bug goroutine:assertion http1:bug http2:bug http2:assertion",
    "memory error": "http2:null",
    "lost connection": "goroutine:reset http1:reset http2:reset",
    "programming error": "caught:bug caught:assertion caught_json:bug",
    "harmless": "caught:reset stack:bug",
}
JAVA = {
    "crash": "thread:assertion thread:refusal",
    "memory error": "thread:null",
    "lost connection": "thread:reset",
    "programming error": "caught:null caught:assertion",
    "harmless": "caught:reset caught:refusal",
}
NODE = {
    "programming error": "uncaught:null uncaught:assertion caught:null caught:assertion caught_json:null",
    "harmless": "uncaught:reset caught:reset caught:refusal",
}


def output(command, check=False):
    merged = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(command, **merged, cwd=HERE, text=True, timeout=100, check=check).stdout


def suites(program, language, version, scratch):
    """The commands that fail under this runtime, each with its cases."""
    if language == "go":
        output([program, "build", "-o", f"{scratch}/crash", "crash.go"], check=True)
        return [([f"{scratch}/crash"], GO)]
    if language == "java":
        output([program.with_name("javac"), "-d", scratch, "Crash.java"], check=True)
        return [([program, "-cp", scratch, "Crash"], JAVA)]
    if language == "node":
        return [([program, "crash.js"], NODE)]

    scripts = [((2, 7), "threads.py", THREADS), ((3, 0), "threads.py", THREADS_OF_3)]
    scripts += [((3, 5), "tasks.py", TASKS), ((3, 11), "tasks.py", GROUPS)]
    return [([program, "-B", "-u", script], cases) for since, script, cases in scripts if version >= since]


def record(program):
    language = re.match("[a-z]+", program.name)[0]
    flag = {"go": "version", "java": "-version"}.get(language, "--version")
    version = tuple(map(int, re.search(r"(\d+)\.(\d+)", output([program, flag], check=True)).groups()))

    text = ""
    with tempfile.TemporaryDirectory() as scratch:
        for command, cases in suites(program, language, version, scratch):
            for meaning, names in cases.items():
                for name in names.split():
                    text += f"### {meaning}: {name}\n{output(command + name.split(':'))}"

    text = text.replace(str(HERE), "/app").replace(str(program.parent.parent), "/usr")
    (HERE / "logs" / f"{language}-{version[0]}.{version[1]}.txt").write_text(text)


if __name__ == "__main__":
    for argument in sys.argv[1:]:
        record(Path(argument).absolute())
