#!/usr/bin/env python3
"""Shows without temblor that icechunk reports a conflict for a commit that it has made.

The reply to that commit is a 500, and another writer commits before the retry. With the argument `alone`, none does.
It needs `minio` and icechunk."""

import os
import sys
from importlib import import_module
from typing import Any

from lost_reply import armed, run


def repository() -> Any:
    ice, url = import_module("icechunk"), os.environ["AWS_ENDPOINT_URL"]
    options = {"region": os.environ["AWS_REGION"], "allow_http": True, "force_path_style": True, "from_env": True}
    return ice.Repository.open_or_create(ice.s3_storage(bucket="test", prefix="store", endpoint_url=url, **options))


def commit(message: str) -> None:
    session = repository().writable_session("main")
    import_module("zarr").open_group(session.store).attrs[message] = True
    session.commit(message)


def commit_with_a_lost_reply() -> None:
    commit("first")
    armed.set()
    try:
        commit("mine")
    except import_module("icechunk").ConflictError as error:
        print("the commit 'mine' raised ConflictError:", error)
    print("the branch has", [snapshot.message for snapshot in repository().ancestry(branch="main")])


run(commit_with_a_lost_reply, "If-Match", lambda: None if "alone" in sys.argv else commit("other"))
