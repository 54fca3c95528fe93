#!/usr/bin/env python3
"""Shows that after one failed commit, tantivy acknowledges later commits and drops their documents, unless it is rolled back."""

import importlib
import resource
import tempfile

tantivy = importlib.import_module("tantivy")


def documents_kept(rolls_back: bool) -> int:
    with tempfile.TemporaryDirectory() as folder:
        writer = tantivy.Index(tantivy.SchemaBuilder().add_text_field("key").build(), folder).writer(15_000_000, 1)
        limits = resource.getrlimit(resource.RLIMIT_FSIZE)
        resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))  # every write fails
        try:
            writer.add_document(tantivy.Document(key="refused"))
            writer.commit()
        except ValueError:
            pass
        else:
            raise AssertionError("the commit did not fail")
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        if rolls_back:
            writer.rollback()
        for key in "abc":
            writer.add_document(tantivy.Document(key=key))
            writer.commit()
        writer.wait_merging_threads()
        return tantivy.Index.open(folder).searcher().num_docs


without, control = documents_kept(False), documents_kept(True)
print(f"of 3 committed documents, {without} are there; after a rollback, {control}")
assert without < control, "not confirmed"
