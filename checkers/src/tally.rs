//! Counts the violations of one property, and keeps a few of them.
//!
//! Violations are kept by the sender of their message, because a promise may hold only for senders that never crashed,
//! which is known only at the end. Consequences of earlier violations never displace independent ones.

use crate::ledger::executions::SHAPES;
use crate::op::Node;
use crate::proof::Proof;

/// How many violations per property become witnesses.
pub(crate) const KEPT: usize = 10;
/// How many independent violations of each sender are kept, to choose different causes from.
const CANDIDATES: usize = 200;

const _: () = assert!(SHAPES <= CANDIDATES);

/// Whether a violation is independent of earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ViolationKind {
    /// No earlier violation explains this one.
    Independent,
    /// This violation follows from an earlier one.
    Consequence,
}

/// The violations of one property.
pub(crate) struct Tally<V> {
    /// Index 0 has the violations without a sender, and index n + 1 those of node n.
    by_sender: Vec<SenderViolations<V>>,
    /// Whether the checker has chosen the witnesses itself.
    keeps_all: bool,
}

/// The violations about one sender's messages. Each kept one has its sort key, usually a line, and both lists are
/// sorted by it.
struct SenderViolations<V> {
    /// How many there are, kept or not.
    count: u64,
    independent: Vec<(u64, V)>,
    consequences: Vec<(u64, V)>,
}

impl<V> Tally<V> {
    /// Creates an empty tally.
    pub(crate) fn new() -> Tally<V> {
        Tally { by_sender: Vec::new(), keeps_all: false }
    }

    /// Creates an empty tally for up to [`SHAPES`] violations that all become witnesses.
    pub(crate) fn keeping_all() -> Tally<V> {
        Tally { keeps_all: true, ..Tally::new() }
    }

    /// Counts a violation about a message of `sender`. It is built and kept only if it is among the first few by the
    /// sort key `order`.
    pub(crate) fn add(&mut self, sender: Option<Node>, kind: ViolationKind, order: u64, violation: impl FnOnce() -> V) {
        let index = sender.map_or(0, |node| node.at() + 1);
        if index >= self.by_sender.len() {
            self.by_sender.resize_with(index + 1, SenderViolations::new);
        }
        let violations = &mut self.by_sender[index];
        violations.count += 1;

        let (kept, limit) = match kind {
            ViolationKind::Independent => (&mut violations.independent, CANDIDATES),
            ViolationKind::Consequence => (&mut violations.consequences, KEPT),
        };
        if kept.len() < limit || kept.last().is_some_and(|(last, _)| order < *last) {
            let index = kept.partition_point(|(earlier, _)| *earlier <= order);
            kept.insert(index, (order, violation()));
            kept.truncate(limit);
        }
    }

    /// Adds all violations of another tally.
    pub(crate) fn merge(&mut self, other: Tally<V>) {
        for (index, violations) in
            other.by_sender.into_iter().enumerate().filter(|(_, violations)| violations.count > 0)
        {
            let unkept = violations.count - (violations.independent.len() + violations.consequences.len()) as u64;
            for (kind, kept) in [
                (ViolationKind::Independent, violations.independent),
                (ViolationKind::Consequence, violations.consequences),
            ] {
                for (order, violation) in kept {
                    self.add(sender(index), kind, order, || violation);
                }
            }
            self.count_more(sender(index), unkept);
        }
    }

    /// Counts more violations like one that has been added.
    pub(crate) fn count_more(&mut self, sender: Option<Node>, more: u64) {
        self.by_sender[sender.map_or(0, |node| node.at() + 1)].count += more;
    }

    /// The kept violations about messages of this sender, mutable.
    pub(crate) fn kept_mut(&mut self, sender: Node) -> impl Iterator<Item = &mut V> {
        let violations = self.by_sender.get_mut(sender.at() + 1);
        violations
            .into_iter()
            .flat_map(|kept| kept.independent.iter_mut().chain(&mut kept.consequences))
            .map(|(_, violation)| violation)
    }

    /// Converts every kept violation.
    pub(crate) fn map<W>(self, mut convert: impl FnMut(V) -> W) -> Tally<W> {
        let mut convert_all =
            |kept: Vec<(u64, V)>| kept.into_iter().map(|(order, violation)| (order, convert(violation))).collect();
        let by_sender = self.by_sender.into_iter();
        let by_sender = by_sender
            .map(|old| SenderViolations {
                count: old.count,
                independent: convert_all(old.independent),
                consequences: convert_all(old.consequences),
            })
            .collect();
        Tally { by_sender, keeps_all: self.keeps_all }
    }

    /// The number of all violations.
    pub(crate) fn total(&self) -> u64 {
        self.count(|_| true)
    }

    /// The number of violations about messages of senders for which `counts` returns true.
    pub(crate) fn count(&self, is_counted_sender: impl Fn(Option<Node>) -> bool) -> u64 {
        let by_sender = self.by_sender.iter().enumerate();
        by_sender.filter(|(index, _)| is_counted_sender(sender(*index))).map(|(_, violations)| violations.count).sum()
    }

    /// The first few violations about messages of these senders, in order, each with its sender. If there is not enough
    /// room, consequences are dropped first, and `choose` rearranges both before that.
    fn into_chosen(
        self,
        is_counted_sender: impl Fn(Option<Node>) -> bool,
        choose: impl Fn(&mut Candidates<V>, &mut Candidates<V>),
    ) -> Vec<(Option<Node>, V)> {
        let (is_crowded, limit) =
            if self.keeps_all { (false, SHAPES) } else { (self.count(&is_counted_sender) > KEPT as u64, KEPT) };

        let by_sender = self.by_sender.into_iter().enumerate().map(|(index, violations)| (sender(index), violations));
        let mut kept = Vec::new();
        let mut consequences = Vec::new();
        for (sender, violations) in by_sender.filter(|(sender, _)| is_counted_sender(*sender)) {
            kept.extend(violations.independent.into_iter().map(|(order, violation)| (order, (sender, violation))));
            consequences
                .extend(violations.consequences.into_iter().map(|(order, violation)| (order, (sender, violation))));
        }
        kept.sort_by_key(|(order, _)| *order);
        consequences.sort_by_key(|(order, _)| *order);

        // Independent violations get their places first, and consequences take those that are left.
        if is_crowded {
            choose(&mut kept, &mut consequences);
        }
        kept.truncate(limit);
        consequences.truncate(limit - kept.len());
        kept.extend(consequences);
        kept.sort_by_key(|(order, _)| *order);
        kept.into_iter().map(|(_, violation)| violation).collect()
    }
}

/// Violations with their order and their senders.
type Candidates<V> = Vec<(u64, (Option<Node>, V))>;

impl Tally<Proof> {
    /// The first few violations, chosen so that a frequent cause hides no other. If there is no room for all, each
    /// cause is kept once, and each shape comes before the second cause of any.
    pub(crate) fn into_causes(self, is_counted_sender: impl Fn(Option<Node>) -> bool) -> Vec<(Option<Node>, Proof)> {
        self.into_chosen(is_counted_sender, |independent, consequences| {
            let mut causes = Vec::new();
            let mut shapes = Vec::new();

            // Drop the violations whose cause has been seen. Independent ones may repeat a cause if all of them fit.
            let have_room = independent.len() <= KEPT;
            independent.retain(|(_, (_, proof))| insert_if_new(&mut causes, proof.cause()) || have_room);
            consequences.retain(|(_, (_, proof))| insert_if_new(&mut causes, proof.cause()));

            // Move the first violation of each shape to the front, so that it survives the truncation.
            let (mut new_shapes, mut others): (Candidates<Proof>, _) = std::mem::take(independent)
                .into_iter()
                .partition(|(_, (_, proof))| insert_if_new(&mut shapes, proof.shape));
            new_shapes.append(&mut others);
            *independent = new_shapes;
        })
    }
}

/// Adds a value, and returns whether it was missing.
fn insert_if_new<T: PartialEq>(known: &mut Vec<T>, value: T) -> bool {
    if known.contains(&value) {
        return false;
    }
    known.push(value);
    true
}

impl<V> SenderViolations<V> {
    fn new() -> SenderViolations<V> {
        SenderViolations { count: 0, independent: Vec::new(), consequences: Vec::new() }
    }
}

/// The sender whose violations are at this index of `by_sender`.
fn sender(index: usize) -> Option<Node> {
    index.checked_sub(1).map(|index| Node(index as u16))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn firsts_are_kept_before_consequences_and_everything_is_counted() {
        let mut tally = Tally::new();
        for order in 0..20 {
            tally.add(Some(Node(0)), ViolationKind::Consequence, order, || order);
        }
        tally.add(Some(Node(1)), ViolationKind::Independent, 15, || 100);
        tally.add(None, ViolationKind::Independent, 3, || 200);
        tally.add(Some(Node(1)), ViolationKind::Independent, 14, || 99);
        assert_eq!(tally.count(|_| true), 23);
        assert_eq!(tally.count(|sender| sender == Some(Node(0))), 20);
        let kept: Vec<u64> =
            tally.into_chosen(|_| true, |_, _| {}).into_iter().map(|(_, violation)| violation).collect();
        assert_eq!(kept, [0, 1, 2, 200, 3, 4, 5, 6, 99, 100]);
    }
}
