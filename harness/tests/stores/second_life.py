"""Prints a copy that is wrong in its node's second life only: second_life.py copy DATA.

It also counts how often Python has started for it, and how many copies it has printed."""

from functools import cache
from pathlib import Path

from replicas import main, print_copy


def count(name):
    with Path(__file__).with_name(name).open("a") as file:
        file.write("x")


@cache  # no round may see what an earlier one has cached
def copy(data):
    count("copies")
    print_copy({"is_wrong": Path(data, "lives").read_text() == "xx", "is_loaded": Path(data, "load").exists()}, position=1)


count("starts")
main(copy, None, {}, resident=True)
