//! Operations as bars, each from its request to its reply, in one picture. Linearizability depends on which operation could
//! have happened before which.
//!
//! The columns show the order of the beginnings and ends, not the time between them. Operations that overlap also overlap in
//! the picture.

use std::collections::BTreeSet;

use temblor_checkers::verdict::Bar;

use crate::host::sort::SortCold;

/// A bar in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed<'a> {
    /// The operation.
    pub bar: &'a Bar,
    /// The column of its request.
    pub from: usize,
    /// The column of its reply; `None` if there was none.
    pub to: Option<usize>,
}

/// The bars with their positions, and the number of columns.
pub fn place(bars: &[Bar]) -> (Vec<Placed<'_>>, usize) {
    let moments: BTreeSet<u64> = bars.iter().flat_map(|bar| [Some(bar.begin_ns), bar.end_ns]).flatten().collect();
    let moments: Vec<u64> = moments.into_iter().collect();
    let column = |at_ns: u64| moments.partition_point(|moment| *moment < at_ns);
    let mut placed: Vec<Placed<'_>> =
        bars.iter().map(|bar| Placed { bar, from: column(bar.begin_ns), to: bar.end_ns.map(column) }).collect();
    placed.sort_cold_by_key(|placed| (placed.from, placed.to));
    (placed, moments.len())
}
