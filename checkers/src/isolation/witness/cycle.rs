//! Explains a dependency cycle between transactions, with one sentence for each [`Edge`].
//!
//! The methods here fill the `participants` of an [`ExplanationBuilder`], which are the transactions that the witness
//! shows. They look up micro-operations in its `versions`.

use super::cases::Cases;
use super::{Explanation, ExplanationBuilder, Role};
use crate::isolation::graph::{Dependency, Edge};
use crate::isolation::levels::Rule;
use crate::isolation::search::Refutation;
use crate::isolation::versions::Versions;
use crate::ledger::transactions::{Access, NONE};

/// Explains a cycle that breaks an isolation rule, and no weaker one.
pub(crate) fn of_cycle(versions: &Versions<'_>, rule: Rule, refutation: &Refutation) -> Explanation {
    // A refutation has a cycle for each order of writes that it rules out. `Cases` picks the mildest one to show.
    let Cases { cycle, others, phenomenon, timing } = Cases::of(versions, rule, refutation);
    let cycle = contract_cycle(versions, cycle);

    // If the cycle has inferred edges, `others` are the cycles that the other orders of those writes would close.
    let mut builder = ExplanationBuilder::new(versions);
    builder.add_cycle(&cycle);
    builder.add_other_cycles(&cycle, others, refutation.justification.is_truncated);

    let sentence = match &cycle[..] {
        [first, second] => {
            let [one, other] = [first, second].map(|edge| versions.history.transaction(edge.from).client);
            format!("T1 (client {one}) must come before T2 (client {other}), and T2 before T1")
        }
        _ => format!("each of T1 to T{0} must come before the next, and T{0} before T1", cycle.len()),
    };
    let name = phenomenon.name(timing);
    builder.finish(name, format!("{name} ({}): {sentence}", phenomenon.description(timing, cycle.len())))
}

/// Leaves out the transactions that only append between two others: a read of a list shows all appends before its end,
/// and misses all after it.
fn contract_cycle(versions: &Versions<'_>, mut cycle: Vec<Edge>) -> Vec<Edge> {
    let mut index = 0;
    while index < cycle.len() && cycle.len() > 2 {
        match join_edges(versions, [0, 1, 2].map(|next| cycle[(index + next) % cycle.len()])) {
            Some(edge) => {
                cycle[index] = edge;
                cycle.remove((index + 1) % cycle.len());
            }
            None => index += 1,
        }
    }
    cycle
}

/// One edge that can replace the first two of three consecutive edges, if there is one.
fn join_edges(versions: &Versions<'_>, [first, second, third]: [Edge; 3]) -> Option<Edge> {
    if first.is_inferred || second.is_inferred || first.from == second.to {
        return None;
    }

    // Both edges must be about the same list, and pass forwards through the transaction in the middle.
    let history = versions.history;
    let (from, into_middle) = first.ops?;
    let (out_of_middle, to) = second.ops?;
    let key = history.op(from).key;
    let is_same_list = key == history.op(to).key && history.keys[key as usize].is_appended;
    let goes_forwards =
        into_middle == out_of_middle || versions.list_position(into_middle) < versions.list_position(out_of_middle);
    if !is_same_list || !goes_forwards {
        return None;
    }

    let dependency = match (first.dependency, second.dependency) {
        (Dependency::Ww, Dependency::Ww | Dependency::Wr) => second.dependency,
        // Two rw in a row would be another anomaly.
        (Dependency::Rw, Dependency::Ww) if third.dependency != Dependency::Rw => Dependency::Rw,
        _ => return None,
    };
    Some(Edge { to: second.to, dependency, ops: Some((from, to)), ..first })
}

impl ExplanationBuilder<'_> {
    /// Adds the transactions of a cycle, and those that its edges rely on.
    pub(super) fn add_cycle(&mut self, cycle: &[Edge]) {
        // Each `add` appends to `self.participants`; its sentence is filled in below. The source of an rw edge missed a
        // write, so it is marked as the transaction with the wrong read.
        for edge in cycle {
            let role = if edge.dependency == Dependency::Rw { Role::WrongRead } else { Role::Involved };
            self.add(edge.from, role, String::new());
        }
        for edge in cycle {
            self.cite_evidence_for(edge);
        }

        // Only now do all transactions have the names that the sentences use.
        for (index, edge) in cycle.iter().enumerate() {
            let label = match edge.dependency {
                Dependency::Ww => "ww",
                Dependency::Wr => "wr",
                Dependency::Rw => "rw",
                Dependency::Session => "process",
                Dependency::RealTime => "realtime",
            };
            self.participants[index].fact = format!("{} ({label})", self.reason(edge));
        }
    }

    /// The first read of `op`'s list that includes `position`. `Prefix(n)` is a read of the first n elements.
    pub(super) fn first_reader(&self, op: u32, position: u32) -> u32 {
        let history = self.versions.history;
        let mut ops = self.versions.by_key.get(history.op(op).key).iter().copied();
        ops.find(|op| matches!(history.op(*op).access, Access::Prefix(length) if length > position))
            .expect("a read gave it its rank")
    }

    /// The read that shows the order of two appends.
    fn order_shown_by(&self, edge: &Edge) -> Option<u32> {
        if edge.dependency != Dependency::Ww || edge.is_inferred {
            return None;
        }

        // Take a read with both appends or, if nobody read the second, one with only the first.
        let (first, second) = edge.ops?;
        let list_positions = [second, first].map(|append| self.versions.list_position(append));
        Some(self.first_reader(first, list_positions.into_iter().find(|list_position| *list_position != NONE)?))
    }

    /// Notes that the sentences mention an edge's micro-operations, and adds the transactions that the edge relies on.
    pub(super) fn cite_evidence_for(&mut self, edge: &Edge) {
        let Some((first, second)) = edge.ops else { return };
        self.mentioned_ops.extend([first, second]);
        if let Some(read) = self.order_shown_by(edge) {
            let fact = format!("this shows that {} comes before {}", self.value_text(first), self.value_text(second));
            self.cite(read, &format!("{fact} in {}", self.key_text(read)));
        }

        // For a read of a register that missed a write, show where its value came from, unless that is the initial one.
        if edge.dependency == Dependency::Rw
            && !self.is_list(first)
            && let Some(write) = self.versions.base(first)
            && self.versions.writer(write).is_some()
        {
            self.cite(write, &format!("it wrote {} to {}", self.value_text(write), self.key_text(write)));
        }
    }

    /// Why an edge's source comes before its target.
    pub(super) fn reason(&self, edge: &Edge) -> String {
        let from = self.name(edge.from);
        let to = self.name(edge.to);
        let Some((first, second)) = edge.ops else {
            return match edge.dependency {
                Dependency::Session => {
                    format!("client {} ran {from} before {to}", self.versions.history.transaction(edge.from).client)
                }
                _ => format!("{from} returned before {to} was sent"),
            };
        };

        let key = self.key_text(first);
        let old = self.value_text(first);
        let new = self.value_text(second);
        let verb = self.verb(first);
        let is_initial = self.versions.base(first).is_some_and(|version| self.versions.writer(version).is_none());
        if let Some(read) = self.order_shown_by(edge) {
            return format!("{}, so {from} appended {old} before {to} appended {new}", self.describe_read(read));
        }

        let is_list = self.is_list(first);
        match edge.dependency {
            Dependency::Wr if is_list => format!("{}, with {from}'s {old}", self.describe_read(second)),
            Dependency::Wr => format!("{}, which {from} wrote", self.describe_read(second)),
            Dependency::Rw if is_list => format!("{}, without {to}'s {new}", self.describe_read(first)),
            Dependency::Rw if is_initial => format!("{}, before {to} wrote {new}", self.describe_read(first)),
            Dependency::Rw => format!("{}, which {to} overwrote with {new}", self.describe_read(first)),
            _ if !is_list && !edge.is_inferred => {
                format!("{to} read {from}'s {old} in {key} and overwrote it with {new}")
            }
            _ => format!("{from} and {to} both {verb} to {key}, {old} before {new}"),
        }
    }
}
