//! Finds the micro-operations behind an edge of the dependency graph, which stores only its transactions.

use crate::isolation::graph::{Dependency, Edge};
use crate::isolation::versions::Versions;

/// The edge with its `ops` filled in, unless it is a session or real-time edge.
pub(super) fn with_ops(versions: &Versions<'_>, edge: Edge) -> Edge {
    if edge.ops.is_some() {
        return edge;
    }

    let Edge { from, to, dependency, .. } = edge;
    let ops = match dependency {
        Dependency::Ww => overwrites(versions, to).find(|(base, _)| versions.writer(*base) == Some(from)),
        Dependency::Wr => versions
            .read_by(to)
            .map(|(read, write)| (write, read))
            .find(|(write, _)| versions.writer(*write) == Some(from)),
        Dependency::Rw => missed_write(versions, from, to),
        Dependency::Session | Dependency::RealTime => None,
    };
    Edge { ops, ..edge }
}

/// The writes of a transaction, each as its base and the write itself.
fn overwrites(versions: &Versions<'_>, transaction: u32) -> impl Iterator<Item = (u32, u32)> {
    versions.written_by(transaction).filter_map(|write| Some((versions.base(write)?, write)))
}

/// A read of `reader`, and the write of `writer` that replaces the version which it returned.
fn missed_write(versions: &Versions<'_>, reader: u32, writer: u32) -> Option<(u32, u32)> {
    let mut reads: Vec<(u32, u32)> = versions.read_by(reader).map(|(read, version)| (version, read)).collect();
    reads.sort_unstable();
    let misses = overwrites(versions, writer).filter_map(|(base, write)| {
        let &(version, read) = reads.get(reads.partition_point(|(version, _)| *version < base))?;
        (version == base).then_some((read, write))
    });

    // Prefer a read whose transaction goes on to write the key. Cursor stability counts only those, and all other
    // levels count them too.
    misses.min_by_key(|(read, _)| !versions.is_read_before_write(*read))
}
