//! Explains an isolation anomaly by cases: where no read shows the order of some writes, each order has a cycle of its
//! own.
//!
//! The mildest of these cycles names the anomaly, since only that much is certain. The witness draws it, and spells out
//! the others.
//!
//! A [`Refutation`] has one dependency cycle, and further ones in its justification. `of_cycle` uses [`Cases::of`]
//! first, adds the chosen cycle to the [`ExplanationBuilder`], and then calls `add_other_cycles`. That extends the
//! `fact` of the builder's `participants`, which are the transactions that the witness shows.

use super::ExplanationBuilder;
use super::edge_ops::with_ops;
use crate::isolation::anomalies::Phenomenon;
use crate::isolation::graph::{Dependency, Edge};
use crate::isolation::levels::{Cycles, Rule, Timing};
use crate::isolation::order::{EXCLUDING_CYCLES_MAX, is_same_cycle};
use crate::isolation::search::Refutation;
use crate::isolation::versions::Versions;

/// Two writes to a key, the earlier one first.
type WriteOrder = (u32, u32);

/// The cycles of a proof, and the anomaly that they show together.
pub(super) struct Cases {
    /// The mildest cycle.
    pub cycle: Vec<Edge>,
    /// The cycles of the other orders of the writes.
    pub others: Vec<Vec<Edge>>,
    /// The kind of anomaly that the cycles prove together.
    pub phenomenon: Phenomenon,
    /// The order in time (session or real time) that the cycles rely on, if any.
    pub timing: Timing,
}

impl Cases {
    /// Chooses the cycle to draw, and names the anomaly.
    pub(super) fn of(
        versions: &Versions<'_>,
        rule: Rule,
        Refutation { cycle, justification, .. }: &Refutation,
    ) -> Cases {
        let mut all: Vec<Vec<Edge>> = Vec::new();
        // Where `keep_one_rw_edge` assumes an order of two writes, these cycles rule out the opposite order.
        let mut opposites = Vec::new();
        for cycle in justification.excluding_cycles.iter().map(|cycle| &cycle[..]).chain([&cycle[..]]) {
            let mut cycle = Vec::from_iter(cycle.iter().map(|edge| with_ops(versions, *edge)));
            // `Cursor` (lost updates) and `Single` (G-single) only forbid cycles with at most one rw edge, so the
            // witness must have that form.
            if matches!(rule.cycles, Cycles::Cursor | Cycles::Single) {
                opposites.extend(keep_one_rw_edge(versions, &mut cycle));
            }
            all.push(cycle);
        }

        // Phenomena are ordered from the worst to the mildest. Among equals, prefer a short cycle.
        let mildest =
            (0..all.len()).max_by_key(|index| (phenomenon(&all[*index]), std::cmp::Reverse(all[*index].len())));
        let cycle = all.remove(mildest.expect("there is a cycle"));
        let mut others: Vec<Vec<Edge>> = Vec::new();
        for other in opposites.into_iter().chain(all) {
            let is_new = others.iter().chain([&cycle]).all(|known| !is_same_cycle(known, &other));
            if is_new {
                others.push(other);
            }
        }

        // If cycles were dropped, one may be milder, so claim only the mildest phenomenon that the rule forbids. A
        // proof with several cases never claims G0 or G1c, since without rw edges some order of the writes is valid.
        let phenomenon = match (rule.cycles, justification.is_truncated) {
            (Cycles::Any, true) => Phenomenon::G2,
            (Cycles::Prefix | Cycles::Nonadjacent, true) => Phenomenon::Nonadjacent,
            _ if others.is_empty() => phenomenon(&cycle),
            _ => phenomenon(&cycle).max(Phenomenon::Single),
        };

        let mut edges = others.iter().flatten().chain(&cycle);
        let is_timed = justification.is_truncated
            || edges.any(|edge| matches!(edge.dependency, Dependency::Session | Dependency::RealTime));
        Cases { cycle, others, phenomenon, timing: if is_timed { rule.timing } else { Timing::Unconstrained } }
    }
}

/// Classifies a cycle by its edges, with the names of Adya and Elle.
fn phenomenon(cycle: &[Edge]) -> Phenomenon {
    let count = |dependency| cycle.iter().filter(|edge| edge.dependency == dependency).count();
    let is_rw = |index: usize| cycle[index % cycle.len()].dependency == Dependency::Rw;
    match count(Dependency::Rw) {
        0 if count(Dependency::Wr) == 0 => Phenomenon::G0,
        0 => Phenomenon::G1c,
        1 => Phenomenon::Single,
        _ if (0..cycle.len()).any(|index| is_rw(index) && is_rw(index + 1)) => Phenomenon::G2,
        _ => Phenomenon::Nonadjacent,
    }
}

/// Turns all rw edges but one into ww edges. Each of them leads from a transaction that writes the key too, and whose
/// write must be the earlier one. Returns the cycles of the other orders.
fn keep_one_rw_edge(versions: &Versions<'_>, cycle: &mut [Edge]) -> Vec<Vec<Edge>> {
    // Cursor reads, whose transactions go on to write the key, sort last. The first rw edge is the one to keep.
    let mut rw_edges = Vec::from_iter(cycle.iter_mut().filter(|edge| edge.dependency == Dependency::Rw));
    rw_edges.sort_by_key(|edge| edge.ops.is_some_and(|(read, _)| versions.is_read_before_write(read)));
    rw_edges.into_iter().skip(1).filter_map(|edge| turn_into_ww(versions, edge)).collect()
}

/// Replaces an rw edge with a ww edge from the reader's own write of the key, if it has one. If no read shows the order
/// of the two writes, returns the cycle that the opposite order would close.
fn turn_into_ww(versions: &Versions<'_>, edge: &mut Edge) -> Option<Vec<Edge>> {
    let history = versions.history;
    let rw_edge = *edge;
    let (read, write) = rw_edge.ops?;
    let own_write = versions.written_by(rw_edge.from).find(|op| history.op(*op).key == history.op(read).key)?;

    // Writes that no read of a list shows share the highest position.
    let is_inferred = versions.list_position(own_write) >= versions.list_position(write);
    *edge = Edge { dependency: Dependency::Ww, ops: Some((own_write, write)), is_inferred, ..rw_edge };
    is_inferred
        .then(|| vec![Edge { from: rw_edge.to, to: rw_edge.from, ops: Some((write, own_write)), ..*edge }, rw_edge])
}

impl ExplanationBuilder<'_> {
    /// Adds the cycles of the other orders of the writes to the explanation of a cycle.
    pub(super) fn add_other_cycles(&mut self, cycle: &[Edge], mut others: Vec<Vec<Edge>>, is_truncated: bool) {
        // Add all transactions first, since the sentences name them. That includes those that an edge relies on, such
        // as a read that shows the order of two appends.
        for edge in others.iter().flatten() {
            self.cite_transaction(edge.from, "it rules out another order of these writes");
            self.cite_evidence_for(edge);
        }

        // Justify each inferred edge by the cycle of the opposite order that assumes least.
        for (index, edge) in cycle.iter().enumerate() {
            let Some((earlier, later)) = self.write_order(edge) else { continue };
            let opposites =
                (0..others.len()).filter(|index| self.write_orders(&others[*index]).contains(&(later, earlier)));
            if let Some(simplest) = opposites.min_by_key(|index| self.write_orders(&others[*index]).len()) {
                let why = self.refute_order((later, earlier), others.remove(simplest));
                // `participants` begins with the cycle's transactions, so edge `index` leads out of participant
                // `index`.
                self.participants[index].fact.push_str(&why);
            }
        }

        // Each remaining case is added to the sentence of its first transaction.
        for other in others {
            let orders = self.describe_orders(&self.write_orders(&other));
            let reasons = self.reasons(&other);
            let first = self
                .participants
                .iter_mut()
                .find(|participant| participant.number == other[0].from)
                .expect("it was added");
            first.fact.push_str(&format!("; if {orders}, there is a cycle: {reasons}"));
        }
        if is_truncated {
            self.participants[0]
                .fact
                .push_str(&format!("; the proof has more cycles than the {EXCLUDING_CYCLES_MAX} shown"));
        }
    }

    /// The order of writes that an edge assumes, if any.
    fn write_order(&self, edge: &Edge) -> Option<WriteOrder> {
        if !edge.is_inferred {
            return None;
        }

        // An rw edge begins at a read, so the earlier write is the one that this read returned.
        let (first, later) = edge.ops?;
        let earlier = if edge.dependency == Dependency::Rw { self.versions.base(first)? } else { first };
        Some((earlier, later))
    }

    /// The distinct orders of writes that a cycle assumes.
    fn write_orders(&self, cycle: &[Edge]) -> Vec<WriteOrder> {
        let mut orders = Vec::from_iter(cycle.iter().filter_map(|edge| self.write_order(edge)));
        orders.sort_unstable();
        orders.dedup();
        orders
    }

    /// Describes orders of writes, as in `1 came before 2 in key 5`.
    fn describe_orders(&self, orders: &[WriteOrder]) -> String {
        let clauses = orders.iter().map(|&(earlier, later)| {
            format!("{} came before {} in {}", self.value_text(earlier), self.value_text(later), self.key_text(earlier))
        });
        Vec::from_iter(clauses).join(" and ")
    }

    /// Says for each edge why its first transaction comes before its second.
    fn reasons(&self, edges: &[Edge]) -> String {
        Vec::from_iter(edges.iter().map(|edge| self.reason(edge))).join(", and ")
    }

    /// A clause that rules out an order of two writes, because it would close `cycle`.
    fn refute_order(&self, order: WriteOrder, mut cycle: Vec<Edge>) -> String {
        let first = self.value_text(order.0);
        let mut further_orders = self.write_orders(&cycle);

        // Begin the cycle at the edge that assumes the order.
        let assumed = cycle.iter().position(|edge| self.write_order(edge) == Some(order));
        cycle.rotate_left(assumed.expect("the cycle has that order"));

        further_orders.retain(|other| *other != order);
        if !further_orders.is_empty() {
            let further_orders = self.describe_orders(&further_orders);
            let reasons = self.reasons(&cycle);
            return format!("; if {first} came first and {further_orders}, there is another cycle: {reasons}");
        }

        // The first edge is the assumption itself. Only its read, if any, is mentioned: `T1 read key 5 as 3`.
        let read = match cycle[0].ops {
            Some((read, _)) if cycle[0].dependency == Dependency::Rw => format!(", and {}", self.describe_read(read)),
            _ => String::new(),
        };
        format!("; {first} can't have come first, because {}{read}", self.reasons(&cycle[1..]))
    }
}
