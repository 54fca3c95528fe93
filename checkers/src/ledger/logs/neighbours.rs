//! Checks gap-free order in logs with missing lines. Positions mean nothing there, but each message must still have the
//! same neighbours at every node.

use std::collections::BTreeMap;

use crate::ledger::messages::Id;
use crate::op::Node;

#[derive(Default)]
pub(crate) struct Neighbours {
    /// By message: the first pair that was seen to end with it.
    pair_ending_with: Vec<Option<Succession>>,
    /// By message: the first pair that was seen to begin with it.
    pair_starting_with: Vec<Option<Succession>>,
    /// By node: its latest delivery, with the number of its segment of the log.
    latest: BTreeMap<Node, (u64, Id)>,
    /// The first delivery after each gap.
    first_after_gaps: Vec<(Node, Id)>,
    /// The first two pairs that fit no common sequence.
    pub fork: Option<[Succession; 2]>,
}

/// A node delivered `to` right after `from`, or as its very first message.
#[derive(Clone, Copy)]
pub(crate) struct Succession {
    pub node: Node,
    pub from: Option<Id>,
    pub to: Id,
}

impl Neighbours {
    /// Records the first delivery of a message at a node. `segment` numbers the parts of its log between missing lines,
    /// and is 0 while the log is complete.
    pub(crate) fn delivered(&mut self, node: Node, to: Id, segment: u64) {
        // The previous delivery is a neighbour only if no lines are missing in between.
        let from = match self.latest.insert(node, (segment, to)) {
            None if segment == 0 => None,
            Some((earlier, from)) if earlier == segment => Some(from),
            _ => return self.first_after_gaps.push((node, to)),
        };

        // Another pair with the same end, or the same beginning, must be this very pair.
        let succession = Succession { node, from, to };
        let known_pairs = [
            Some(first_recorded(&mut self.pair_ending_with, to, succession)),
            from.map(|from| first_recorded(&mut self.pair_starting_with, from, succession)),
        ];
        let other = known_pairs.into_iter().flatten().find(|other| (other.from, other.to) != (from, to));
        self.fork = self.fork.or(other.map(|other| [other, succession]));
    }

    /// For each first delivery after a gap, the message that has to come just before it, if any log shows one.
    pub(crate) fn presumed(&self) -> impl Iterator<Item = (Node, Id)> {
        self.first_after_gaps
            .iter()
            .filter_map(|(node, id)| Some((*node, self.pair_ending_with.get(id.at())?.as_ref()?.from?)))
    }
}

/// The first pair that was recorded for this message, which may be the given one.
fn first_recorded(successions: &mut Vec<Option<Succession>>, id: Id, succession: Succession) -> Succession {
    if successions.len() <= id.at() {
        successions.resize(id.at() + 1, None);
    }
    *successions[id.at()].get_or_insert(succession)
}
