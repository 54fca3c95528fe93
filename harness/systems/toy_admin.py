#!/usr/bin/env python3
"""An operator's command for the toy: `toy_admin.py ADDRESS compact`."""

import sys

from adapter import act
from toy_store import ask


def compact() -> str:
    before, after = ask(sys.argv[1], timeout=3, do="compact")
    return f"the log went from {before} to {after} bytes"


act({"compact": compact})
