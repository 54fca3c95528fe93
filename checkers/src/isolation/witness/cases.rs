//! Proofs by cases: where no read shows the order of some writes, each order has a cycle of its own.
//!
//! The mildest of these cycles names the anomaly, since only that much is certain. The witness draws it, and spells out the others.

use super::Narrator;
use super::cycle::with_ops;
use crate::isolation::anomalies::Phenomenon;
use crate::isolation::graph::{Dependency, Edge};
use crate::isolation::levels::{Cycles, Rule, Timing};
use crate::isolation::order::{EVIDENCE_MAX, is_same};
use crate::isolation::search::Refutation;
use crate::isolation::versions::Versions;

/// Two writes to a key, the earlier one first.
type WriteOrder = (u32, u32);

/// The cycles of a proof, and the anomaly that they show together.
pub(super) struct Cases {
    pub cycle: Vec<Edge>,
    pub others: Vec<Vec<Edge>>,
    pub phenomenon: Phenomenon,
    pub timing: Timing,
}

impl Cases {
    pub(super) fn of(versions: &Versions<'_>, rule: Rule, Refutation { cycle, grounds, .. }: &Refutation) -> Cases {
        let (mut all, mut opposites): (Vec<Vec<Edge>>, _) = (Vec::new(), Vec::new());
        for cycle in grounds.evidence.iter().map(|cycle| &cycle[..]).chain([&cycle[..]]) {
            let mut cycle = Vec::from_iter(cycle.iter().map(|edge| with_ops(versions, *edge)));
            if matches!(rule.cycles, Cycles::Cursor | Cycles::Single) {
                opposites.extend(keep_one_miss(versions, &mut cycle));
            }
            all.push(cycle);
        }
        let mildest = (0..all.len()).max_by_key(|at| (phenomenon(&all[*at]), std::cmp::Reverse(all[*at].len())));
        let cycle = all.remove(mildest.expect("there is a cycle"));
        let mut others: Vec<Vec<Edge>> = Vec::new();
        for other in opposites.into_iter().chain(all) {
            let is_new = others.iter().chain([&cycle]).all(|known| !is_same(known, &other));
            others.extend(is_new.then_some(other));
        }
        // Without all cycles, the name comes from the rule.
        let phenomenon = match (rule.cycles, grounds.is_cut) {
            (Cycles::Any, true) => Phenomenon::G2,
            (Cycles::Prefix | Cycles::Nonadjacent, true) => Phenomenon::Nonadjacent,
            _ if others.is_empty() => phenomenon(&cycle),
            _ => phenomenon(&cycle).max(Phenomenon::Single),
        };
        let is_in_time = |edge: &Edge| matches!(edge.dependency, Dependency::Session | Dependency::RealTime);
        let is_timed = grounds.is_cut || others.iter().flatten().chain(&cycle).any(is_in_time);
        Cases { cycle, others, phenomenon, timing: if is_timed { rule.timing } else { Timing::Free } }
    }
}

fn phenomenon(cycle: &[Edge]) -> Phenomenon {
    let count = |dependency| cycle.iter().filter(|edge| edge.dependency == dependency).count();
    let is_miss = |at: usize| cycle[at % cycle.len()].dependency == Dependency::Rw;
    match count(Dependency::Rw) {
        0 if count(Dependency::Wr) == 0 => Phenomenon::G0,
        0 => Phenomenon::G1c,
        1 => Phenomenon::Single,
        _ if (0..cycle.len()).any(|at| is_miss(at) && is_miss(at + 1)) => Phenomenon::G2,
        _ => Phenomenon::Nonadjacent,
    }
}

/// Turns all rw edges but one into ww edges. Each of them leads from a transaction that writes the key too, and whose write must be
/// the earlier one. Returns the cycles of the other orders.
fn keep_one_miss(versions: &Versions<'_>, cycle: &mut [Edge]) -> Vec<Vec<Edge>> {
    let history = versions.history;
    let mut misses = Vec::from_iter(cycle.iter_mut().filter(|edge| edge.dependency == Dependency::Rw));
    misses.sort_by_key(|edge| edge.ops.is_some_and(|(read, _)| versions.is_cursor(read)));
    let overwrite = |edge: &mut Edge| {
        let (miss, (read, write)) = (*edge, edge.ops?);
        let own = versions.written_by(miss.from).find(|own| history.op(*own).key == history.op(read).key)?;
        // A read of a list may show the order.
        let is_inferred = versions.rank(own) >= versions.rank(write);
        *edge = Edge { dependency: Dependency::Ww, ops: Some((own, write)), is_inferred, ..miss };
        is_inferred.then(|| vec![Edge { from: miss.to, to: miss.from, ops: Some((write, own)), ..*edge }, miss])
    };
    misses.into_iter().skip(1).filter_map(overwrite).collect()
}

impl Narrator<'_> {
    /// Adds the cycles of the other orders of the writes to the account of a cycle.
    pub(super) fn rule_out(&mut self, cycle: &[Edge], mut others: Vec<Vec<Edge>>, is_cut: bool) {
        for edge in others.iter().flatten() {
            self.cite_transaction(edge.from, "it rules out another order of these writes");
            self.support(edge);
        }
        for (at, edge) in cycle.iter().enumerate() {
            let Some((earlier, later)) = self.write_order(edge) else { continue };
            let opposites = (0..others.len()).filter(|at| self.write_orders(&others[*at]).contains(&(later, earlier)));
            if let Some(simplest) = opposites.min_by_key(|at| self.write_orders(&others[*at]).len()) {
                let why = self.why_not((later, earlier), others.remove(simplest));
                self.parts[at].fact.push_str(&why);
            }
        }
        for other in others {
            let (orders, reasons) = (self.in_words(&self.write_orders(&other)), self.reasons(&other));
            let first = self.parts.iter_mut().find(|part| part.number == other[0].from).expect("it was added");
            first.fact.push_str(&format!("; if {orders}, there is a cycle: {reasons}"));
        }
        if is_cut {
            self.parts[0].fact.push_str(&format!("; the proof has more cycles than the {EVIDENCE_MAX} shown"));
        }
    }

    /// The order of writes that an edge assumes, if any.
    fn write_order(&self, edge: &Edge) -> Option<WriteOrder> {
        let (first, later) = edge.ops.filter(|_| edge.is_inferred)?;
        Some((if edge.dependency == Dependency::Rw { self.versions.base(first)? } else { first }, later))
    }

    fn write_orders(&self, cycle: &[Edge]) -> Vec<WriteOrder> {
        let mut orders = Vec::from_iter(cycle.iter().filter_map(|edge| self.write_order(edge)));
        orders.sort_unstable();
        orders.dedup();
        orders
    }

    fn in_words(&self, orders: &[WriteOrder]) -> String {
        let order = |&(earlier, later): &WriteOrder| {
            format!("{} came before {} in {}", self.value(earlier), self.value(later), self.key(earlier))
        };
        Vec::from_iter(orders.iter().map(order)).join(" and ")
    }

    fn reasons(&self, edges: &[Edge]) -> String {
        Vec::from_iter(edges.iter().map(|edge| self.reason(edge))).join(", and ")
    }

    /// The end of the sentence of an inferred edge: this cycle comes with the other order of its writes.
    fn why_not(&self, order: WriteOrder, mut cycle: Vec<Edge>) -> String {
        let (first, mut further) = (self.value(order.0), self.write_orders(&cycle));
        let assumed = cycle.iter().position(|edge| self.write_order(edge) == Some(order));
        cycle.rotate_left(assumed.expect("the cycle has that order"));
        further.retain(|other| *other != order);
        if !further.is_empty() {
            let (further, reasons) = (self.in_words(&further), self.reasons(&cycle));
            return format!("; if {first} came first and {further}, there is another cycle: {reasons}");
        }
        let read = cycle[0].ops.filter(|_| cycle[0].dependency == Dependency::Rw);
        let read = read.map_or(String::new(), |(read, _)| format!(", and {}", self.reading(read)));
        format!("; {first} can't have come first, because {}{read}", self.reasons(&cycle[1..]))
    }
}
