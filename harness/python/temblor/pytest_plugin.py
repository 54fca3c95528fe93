"""The fixture `cluster`, and `pytest --temblor SYSTEM`, which starts the cluster for it."""

from __future__ import annotations

import os
import shlex
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path

import pytest

from .control import Cluster


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--temblor", metavar="SYSTEM", help="run the tests against a cluster (arguments of `temblor up`)")


def pytest_cmdline_main(config: pytest.Config) -> None:
    """Only a process on one of the cluster's machines can reach its nodes, so pytest starts again there."""
    system = config.getoption("--temblor")
    if not system or "TEMBLOR_SOCKET" in os.environ:
        return
    capture = config.pluginmanager.getplugin("capturemanager")
    if capture is not None:
        capture.stop_global_capturing()
    program = Path(sysconfig.get_path("scripts"), "temblor")
    again = [sys.executable, "-m", "pytest", *config.invocation_params.args]
    os.execvp(program if program.exists() else "temblor", ["temblor", "up", *shlex.split(system), "--", *again])


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, exitstatus: int, config: pytest.Config) -> None:
    """pytest succeeds if it skips every test, so an empty report has to tell temblor that none has passed."""
    report = os.environ.get("TEMBLOR_JUNIT")
    if config.getoption("--temblor") and report and exitstatus == 0 and not terminalreporter.stats.get("passed"):
        Path(report).write_text("<testsuite/>")


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """The running cluster. Its faults are lifted after each test."""
    running = Cluster()
    try:
        yield running
        running.heal()
    finally:
        running.close()
