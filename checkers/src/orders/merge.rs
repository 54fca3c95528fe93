//! Merges delivery sequences into a single order, or shows why that is impossible.
//!
//! We merge the sequences from their beginnings: a message can go next if it is first in every remaining sequence that
//! contains it. If no message can go, the rest contains a cycle: the first message of one sequence comes after the
//! first message of another, and so on. This is the topological sorting of Kahn 1962, applied to chains. It takes O(1)
//! per delivery and 2 bytes per message.

use std::collections::{BTreeMap, VecDeque};

use crate::ledger::messages::Id;
use crate::op::Node;

/// The deliveries of one node, in order, each message at most once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sequence<'a> {
    /// The node.
    pub node: Node,
    /// The prefix that the node shares with other nodes.
    pub common: &'a [Id],
    /// The node's deliveries after that prefix.
    pub suffix: &'a [Id],
}

/// An edge of a cycle: this node delivered the first message before the second.
pub(crate) type Edge = (Id, Id, Node);

/// A shortest cycle at the point where merging stops; `None` if the sequences can be merged. All message ids are below
/// `messages`.
pub(crate) fn find_cycle(sequences: &[Sequence<'_>], messages: usize) -> Option<Vec<Edge>> {
    // The head of a sequence is its first message that could not be merged.
    let merged_lengths = merge(sequences, messages);
    let head_of = |index: usize| sequences[index].get(merged_lengths[index]);
    let heads: Vec<(usize, Id)> = (0..sequences.len()).filter_map(|index| Some((index, head_of(index)?))).collect();

    // Find a cycle of sequences in which each one's head is blocked by the next.
    let blockers = blockers(sequences, &merged_lengths, &heads);
    let cycles = heads.iter().filter_map(|(start, _)| shortest_cycle(*start, &blockers));
    let shortest = cycles.min_by_key(Vec::len)?;

    // Turn it into a cycle of messages: the blocker has its own head before the blocked one's.
    let head = |index: usize| head_of(index).expect("a sequence of a circle is not at its end");
    let next = shortest.iter().skip(1).chain(shortest.first());
    let mut edges: Vec<Edge> = shortest
        .iter()
        .zip(next)
        .map(|(blocked, blocker)| (head(*blocker), head(*blocked), sequences[*blocker].node))
        .collect();
    edges.reverse();
    Some(edges)
}

impl Sequence<'_> {
    fn len(&self) -> usize {
        self.common.len() + self.suffix.len()
    }

    fn get(&self, at: usize) -> Option<Id> {
        match at.checked_sub(self.common.len()) {
            None => Some(self.common[at]),
            Some(at) => self.suffix.get(at).copied(),
        }
    }
}

/// Merges as far as possible. Returns how many messages of each sequence were merged.
fn merge(sequences: &[Sequence<'_>], messages: usize) -> Vec<usize> {
    // In how many sequences a message is not first yet.
    let mut blocking_counts: Vec<u16> = vec![0; messages];
    for sequence in sequences {
        (0..sequence.len()).filter_map(|at| sequence.get(at)).for_each(|id| blocking_counts[id.at()] += 1);
    }
    let mut merged_lengths = vec![0; sequences.len()];
    let mut mergeable = Vec::new();
    let mut becomes_head = |id: Id, mergeable: &mut Vec<Id>| {
        blocking_counts[id.at()] -= 1;
        if blocking_counts[id.at()] == 0 {
            mergeable.push(id);
        }
    };
    sequences.iter().filter_map(|sequence| sequence.get(0)).for_each(|id| becomes_head(id, &mut mergeable));

    while let Some(id) = mergeable.pop() {
        for (sequence, first) in sequences.iter().zip(&mut merged_lengths) {
            if sequence.get(*first) == Some(id) {
                *first += 1;
                if let Some(next) = sequence.get(*first) {
                    becomes_head(next, &mut mergeable);
                }
            }
        }
    }
    merged_lengths
}

/// For each sequence: the sequences that block its head, because they have that message after their own head.
fn blockers(sequences: &[Sequence<'_>], merged_lengths: &[usize], heads: &[(usize, Id)]) -> Vec<Vec<usize>> {
    let mut sequences_by_head: BTreeMap<Id, Vec<usize>> = BTreeMap::new();
    heads.iter().for_each(|(at, first)| sequences_by_head.entry(*first).or_default().push(*at));

    let mut blockers = vec![Vec::new(); sequences.len()];
    for (at, _) in heads {
        let sequence = &sequences[*at];
        for id in (merged_lengths[*at] + 1..sequence.len()).filter_map(|place| sequence.get(place)) {
            sequences_by_head.get(&id).into_iter().flatten().for_each(|blocked| blockers[*blocked].push(*at));
        }
    }
    blockers
}

/// A shortest path from `start` back to itself, by breadth-first search.
fn shortest_cycle(start: usize, next: &[Vec<usize>]) -> Option<Vec<usize>> {
    let mut predecessors: BTreeMap<usize, usize> = BTreeMap::new();
    let mut waiting = VecDeque::from([start]);
    while let Some(at) = waiting.pop_front().filter(|_| !predecessors.contains_key(&start)) {
        for to in &next[at] {
            predecessors.entry(*to).or_insert_with(|| {
                waiting.push_back(*to);
                at
            });
        }
    }

    // Follow the predecessors back to the start.
    let mut path = vec![*predecessors.get(&start)?];
    while path.last() != Some(&start) {
        path.push(predecessors[path.last().expect("it has one place at least")]);
    }
    path.reverse();
    Some(path)
}

#[cfg(test)]
mod tests {
    use super::{Sequence, find_cycle};
    use crate::ledger::messages::Id;
    use crate::op::Node;

    /// The cycle among these sequences, each split somewhere, as `n1: 0 < 1`.
    fn found(sequences: &[&[u32]]) -> Option<Vec<String>> {
        let ids: Vec<Vec<Id>> = sequences.iter().map(|sequence| sequence.iter().map(|id| Id(*id)).collect()).collect();
        let split = ids.iter().enumerate().map(|(at, ids)| {
            let (common, suffix) = ids.split_at(ids.len().min(at));
            Sequence { node: Node(at as u16), common, suffix }
        });
        let arcs = find_cycle(&split.collect::<Vec<_>>(), 10)?;
        Some(arcs.iter().map(|(m, m2, node)| format!("n{}: {} < {}", node.0 + 1, m.0, m2.0)).collect())
    }

    #[test]
    fn parts_of_one_sequence_are_merged() {
        assert_eq!(found(&[]), None);
        assert_eq!(found(&[&[], &[3]]), None);
        assert_eq!(found(&[&[0, 1, 2, 3], &[1, 3, 4], &[0, 4, 5], &[2]]), None);
    }

    #[test]
    fn a_cycle_is_reported_step_by_step() {
        let steps = found(&[&[9, 0, 1], &[9, 1, 5, 2], &[2, 6, 0]]).expect("0 < 1 < 2 < 0");
        assert_eq!(steps, ["n1: 0 < 1", "n2: 1 < 2", "n3: 2 < 0"]);
    }

    #[test]
    fn the_shorter_of_two_cycles_is_reported() {
        let long: [&[u32]; 4] = [&[0, 1], &[1, 2], &[2, 3], &[3, 0]];
        assert_eq!(found(&long).map(|steps| steps.len()), Some(4));
        let both: [&[u32]; 5] = [&[0, 1], &[1, 2], &[2, 3], &[3, 0], &[2, 0]];
        assert_eq!(found(&both).map(|steps| steps.len()), Some(3));
    }
}
