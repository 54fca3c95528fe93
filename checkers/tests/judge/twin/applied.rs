//! A replicated log with indexes, straight from its definition.

/// One line of a replica. A snapshot has no message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Line {
    pub node: u32,
    pub incarnation: u32,
    pub index: u64,
    pub message: Option<u64>,
    pub state: Option<u64>,
}

/// Two entries or two states at one index differ.
pub(crate) fn has_fork(lines: &[Line]) -> bool {
    let differ = |one: Option<u64>, other: Option<u64>| one.is_some() && other.is_some() && one != other;
    pairs(lines).any(|(a, b)| a.index == b.index && (differ(a.message, b.message) || differ(a.state, b.state)))
}

/// Within a life, a node goes on to an entry and skips an index that some node has applied.
pub(crate) fn has_gap(lines: &[Line]) -> bool {
    lines.windows(2).any(|two| {
        let is_skipped = |line: &Line| line.message.is_some() && two[0].index < line.index && line.index < two[1].index;
        (two[0].node, two[0].incarnation) == (two[1].node, two[1].incarnation)
            && two[1].message.is_some()
            && lines.iter().any(is_skipped)
    })
}

/// A message stands at two indexes.
pub(crate) fn has_duplicate(lines: &[Line]) -> bool {
    pairs(lines).any(|(a, b)| a.message.is_some() && a.message == b.message && a.index != b.index)
}

fn pairs(lines: &[Line]) -> impl Iterator<Item = (&Line, &Line)> {
    lines.iter().flat_map(move |one| lines.iter().map(move |other| (one, other)))
}
