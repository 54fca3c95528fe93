//! Lays out clients' operations on one axis, as linearizability checkers draw them: each is a horizontal bar from its
//! request to its reply. That shows which operation could have taken effect before which.
//!
//! The columns show the order of the requests and replies, not the time between them. Operations that overlap in time
//! also overlap in the picture.

use std::collections::BTreeSet;

use temblor_checkers::verdict::Bar;

/// An operation with the columns in which its bar begins and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placed<'a> {
    /// The operation.
    pub bar: &'a Bar,
    /// The column of its request.
    pub from: usize,
    /// The column of its reply; `None` if there was none.
    pub to: Option<usize>,
}

/// Assigns columns to the operations. Returns them in the order of their requests, and the number of columns.
pub(crate) fn place(bars: &[Bar]) -> (Vec<Placed<'_>>, usize) {
    let times: BTreeSet<u64> = bars.iter().flat_map(|bar| [Some(bar.begin_ns), bar.end_ns]).flatten().collect();
    let times: Vec<u64> = times.into_iter().collect();
    let column = |at_ns: u64| times.partition_point(|time| *time < at_ns);
    let mut placed: Vec<Placed<'_>> =
        bars.iter().map(|bar| Placed { bar, from: column(bar.begin_ns), to: bar.end_ns.map(column) }).collect();
    placed.sort_by_key(|placed| (placed.from, placed.to));
    (placed, times.len())
}
