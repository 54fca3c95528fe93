//! The violations of one property: counts all and keeps a few.
//!
//! They are kept by the sender of their message, because a promise may hold only for senders that never crashed, which is
//! known only at the end. Consequences of earlier violations never displace first ones.

use crate::ledger::executions::SHAPES;
use crate::op::Node;
use crate::proof::Proof;

/// How many violations per property become witnesses.
pub const KEPT: usize = 10;
/// Among how many first violations of each sender different causes are looked for.
const CANDIDATES: usize = 200;

const _: () = assert!(SHAPES <= CANDIDATES);

/// Whether a violation is a first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rank {
    /// It is.
    First,
    /// It follows from an earlier one.
    Consequence,
}

/// The violations of one property.
pub struct Tally<V> {
    /// By sender: 0 means none, n + 1 is node n.
    shelves: Vec<Shelf<V>>,
    /// Whether its checker has chosen the witnesses itself.
    keeps_all: bool,
}

struct Shelf<V> {
    count: u64,
    firsts: Vec<(u64, V)>,
    rest: Vec<(u64, V)>,
}

impl<V> Tally<V> {
    /// No violations.
    pub fn new() -> Tally<V> {
        Tally { shelves: Vec::new(), keeps_all: false }
    }

    /// The same, for up to [`SHAPES`] violations that all become witnesses.
    pub fn keeping_all() -> Tally<V> {
        Tally { keeps_all: true, ..Tally::new() }
    }

    /// Counts a violation about a message of `sender`, and keeps it if it is among the first few by `order`.
    pub fn add(&mut self, sender: Option<Node>, rank: Rank, order: u64, violation: impl FnOnce() -> V) {
        let at = sender.map_or(0, |node| node.at() + 1);
        if at >= self.shelves.len() {
            self.shelves.resize_with(at + 1, Shelf::new);
        }
        let shelf = &mut self.shelves[at];
        shelf.count += 1;
        let (kept, most) = match rank {
            Rank::First => (&mut shelf.firsts, CANDIDATES),
            Rank::Consequence => (&mut shelf.rest, KEPT),
        };
        if kept.len() < most || kept.last().is_some_and(|(last, _)| order < *last) {
            let at = kept.partition_point(|(earlier, _)| *earlier <= order);
            kept.insert(at, (order, violation()));
            kept.truncate(most);
        }
    }

    /// Adds all violations of another tally.
    pub fn merge(&mut self, other: Tally<V>) {
        for (at, shelf) in other.shelves.into_iter().enumerate().filter(|(_, shelf)| shelf.count > 0) {
            let unkept = shelf.count - (shelf.firsts.len() + shelf.rest.len()) as u64;
            for (rank, kept) in [(Rank::First, shelf.firsts), (Rank::Consequence, shelf.rest)] {
                for (order, violation) in kept {
                    self.add(sender(at), rank, order, || violation);
                }
            }
            self.count_more(sender(at), unkept);
        }
    }

    /// Counts more violations like one that has been added.
    pub fn count_more(&mut self, sender: Option<Node>, more: u64) {
        self.shelves[sender.map_or(0, |node| node.at() + 1)].count += more;
    }

    /// The kept violations about messages of this sender, mutable.
    pub fn kept_mut(&mut self, sender: Node) -> impl Iterator<Item = &mut V> {
        let shelf = self.shelves.get_mut(sender.at() + 1);
        shelf.into_iter().flat_map(|s| s.firsts.iter_mut().chain(&mut s.rest)).map(|(_, v)| v)
    }

    /// Converts every kept violation.
    pub fn map<W>(self, mut turn: impl FnMut(V) -> W) -> Tally<W> {
        let mut each = |kept: Vec<(u64, V)>| kept.into_iter().map(|(order, v)| (order, turn(v))).collect();
        let shelves = self.shelves.into_iter();
        let shelves = shelves.map(|s| Shelf { count: s.count, firsts: each(s.firsts), rest: each(s.rest) }).collect();
        Tally { shelves, keeps_all: self.keeps_all }
    }

    /// The number of violations about messages of senders for which `counts` returns true.
    pub fn count(&self, counts: impl Fn(Option<Node>) -> bool) -> u64 {
        let shelves = self.shelves.iter().enumerate();
        shelves.filter(|(at, _)| counts(sender(*at))).map(|(_, shelf)| shelf.count).sum()
    }

    /// The first few violations about messages of these senders, in order, each with its sender. If there is not enough
    /// room, consequences are dropped first, and `choose` rearranges both before that.
    fn into_chosen(
        self,
        counts: impl Fn(Option<Node>) -> bool,
        choose: impl Fn(&mut Listed<V>, &mut Listed<V>),
    ) -> Vec<(Option<Node>, V)> {
        let (is_crowded, most) =
            if self.keeps_all { (false, SHAPES) } else { (self.count(&counts) > KEPT as u64, KEPT) };
        let shelves = self.shelves.into_iter().enumerate().map(|(at, shelf)| (sender(at), shelf));
        let (mut kept, mut rest) = (Vec::new(), Vec::new());
        for (sender, shelf) in shelves.filter(|(sender, _)| counts(*sender)) {
            kept.extend(shelf.firsts.into_iter().map(|(order, v)| (order, (sender, v))));
            rest.extend(shelf.rest.into_iter().map(|(order, v)| (order, (sender, v))));
        }
        kept.sort_by_key(|(order, _)| *order);
        rest.sort_by_key(|(order, _)| *order);
        if is_crowded {
            choose(&mut kept, &mut rest);
        }
        kept.truncate(most);
        rest.truncate(most - kept.len());
        kept.extend(rest);
        kept.sort_by_key(|(order, _)| *order);
        kept.into_iter().map(|(_, violation)| violation).collect()
    }
}

/// Violations with their order and their senders.
type Listed<V> = Vec<(u64, (Option<Node>, V))>;

impl Tally<Proof> {
    /// The first few, chosen so that a frequent cause hides no other. If there is no room for all, each cause is kept once, and each
    /// shape comes before the second cause of any.
    pub(crate) fn into_causes(self, counts: impl Fn(Option<Node>) -> bool) -> Vec<(Option<Node>, Proof)> {
        self.into_chosen(counts, |firsts, rest| {
            let (mut causes, mut shapes) = (Vec::new(), Vec::new());
            let have_room = firsts.len() <= KEPT;
            firsts.retain(|(_, (_, proof))| is_new(&mut causes, proof.cause()) || have_room);
            rest.retain(|(_, (_, proof))| is_new(&mut causes, proof.cause()));
            let (mut leading, mut others): (Listed<Proof>, _) =
                std::mem::take(firsts).into_iter().partition(|(_, (_, proof))| is_new(&mut shapes, proof.shape));
            leading.append(&mut others);
            *firsts = leading;
        })
    }
}

/// Adds a value, and returns whether it was missing.
fn is_new<T: PartialEq>(known: &mut Vec<T>, value: T) -> bool {
    let is_new = !known.contains(&value);
    known.extend(is_new.then_some(value));
    is_new
}

impl<V> Shelf<V> {
    fn new() -> Shelf<V> {
        Shelf { count: 0, firsts: Vec::new(), rest: Vec::new() }
    }
}

fn sender(shelf: usize) -> Option<Node> {
    shelf.checked_sub(1).map(|at| Node(at as u16))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn firsts_are_kept_before_consequences_and_everything_is_counted() {
        let mut tally = Tally::new();
        for order in 0..20 {
            tally.add(Some(Node(0)), Rank::Consequence, order, || order);
        }
        tally.add(Some(Node(1)), Rank::First, 15, || 100);
        tally.add(None, Rank::First, 3, || 200);
        tally.add(Some(Node(1)), Rank::First, 14, || 99);
        assert_eq!(tally.count(|_| true), 23);
        assert_eq!(tally.count(|sender| sender == Some(Node(0))), 20);
        let kept: Vec<u64> = tally.into_chosen(|_| true, |_, _| {}).into_iter().map(|(_, v)| v).collect();
        assert_eq!(kept, [0, 1, 2, 200, 3, 4, 5, 6, 99, 100]);
    }
}
