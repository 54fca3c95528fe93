#!/usr/bin/env python3
"""Shows that tantivy returns from a commit before the rename of meta.json is synced. Needs strace."""

import importlib
import os
import subprocess
import sys
import tempfile
from pathlib import Path

tantivy = importlib.import_module("tantivy")

if len(sys.argv) > 1:
    writer = tantivy.Index.open(sys.argv[1]).writer(15_000_000, 1)
    writer.add_document(tantivy.Document(key="a"))
    writer.commit()
    os._exit(0)

with tempfile.TemporaryDirectory() as folder:
    tantivy.Index(tantivy.SchemaBuilder().add_text_field("key").build(), folder)
    meta = Path(folder, "meta.json")
    older = meta.read_bytes()
    command = ["strace", "-fqqy", "-e", "trace=/sync,/rename", sys.executable, __file__, folder]
    calls = subprocess.run(command, check=True, capture_output=True, text=True).stderr.splitlines()
    print("the last syncs and renames of the commit:", *calls[-3:], sep="\n  ")
    assert "rename" in calls[-1] and "meta.json" in calls[-1], "not confirmed"
    print("documents:", tantivy.Index.open(folder).searcher().num_docs)
    meta.write_bytes(older)
    print("documents without that rename:", tantivy.Index.open(folder).searcher().num_docs)
