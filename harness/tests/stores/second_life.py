"""Prints a copy that is wrong in its node's second life only: second_life.py copy DATA.

It also counts how often Python has started for it, and how many copies it has printed."""

import json
import subprocess
from functools import cache
from pathlib import Path

from replicas import main


def count(name):
    with Path(__file__).with_name(name).open("a") as file:
        file.write("x")


@cache  # no round may see what an earlier one has cached
def copy(data):
    count("copies")
    state = {"is_wrong": Path(data, "lives").read_text() == "xx", "is_loaded": Path(data, "load").exists()}
    # What another program prints belongs to the copy too.
    subprocess.run(["echo", json.dumps({"position": 1, "state": state})], check=True)


count("starts")
main(copy, None, {}, resident=True)
