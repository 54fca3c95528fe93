//! Puts a dependency cycle between transactions into words, with one sentence for each edge.
//!
//! Reads and writes are *micro-operations*, identified by number; an [`Edge`]'s `ops` are the one at each end. An edge
//! is *inferred* if it assumes an order of writes that no read shows. [`Versions`] gives the *base* of a
//! micro-operation (the write that a read returned, or that a write follows), and the *rank* of an append (its position
//! in the longest read of the list, or [`NONE`]). The [`Narrator`] collects the transactions of the witness and names
//! them T1, T2 and so on.

use super::cases::Cases;
use super::{Account, Narrator, Role};
use crate::isolation::graph::{Dependency, Edge};
use crate::isolation::levels::Rule;
use crate::isolation::search::Refutation;
use crate::isolation::versions::Versions;
use crate::ledger::transactions::{Access, NONE};

/// Explains a cycle that breaks an isolation rule, and no weaker one.
pub fn of_cycle(versions: &Versions<'_>, rule: Rule, refutation: &Refutation) -> Account {
    // A refutation has a cycle for each order of writes that it rules out. `Cases` picks the mildest one to show.
    // `phenomenon` is the anomaly, such as G1c, and `timing` the session or real-time order that it relies on, if any.
    let Cases { cycle, others, phenomenon, timing } = Cases::of(versions, rule, refutation);
    let cycle = contracted(versions, cycle);

    // If the cycle has inferred edges, `others` are the cycles that the other orders of those writes would close.
    // `is_cut` means that the search kept only some of them.
    let mut narrator = Narrator::new(versions);
    narrator.add_cycle(&cycle);
    narrator.rule_out(&cycle, others, refutation.grounds.is_cut);

    let sentence = match &cycle[..] {
        [first, second] => {
            let [one, other] = [first, second].map(|edge| versions.history.transaction(edge.from).client);
            format!("T1 (client {one}) must come before T2 (client {other}), and T2 before T1")
        }
        _ => format!("each of T1 to T{0} must come before the next, and T{0} before T1", cycle.len()),
    };
    let name = phenomenon.name(timing);
    narrator.finish(name, format!("{name} ({}): {sentence}", phenomenon.gloss(timing, cycle.len())))
}

/// Finds the micro-operations that show an edge.
pub(super) fn with_ops(versions: &Versions<'_>, edge: Edge) -> Edge {
    if edge.ops.is_some() {
        return edge;
    }

    let Edge { from, to, dependency, .. } = edge;
    let ops = match dependency {
        Dependency::Ww => overwrites(versions, to).find(|(base, _)| versions.writer(*base) == Some(from)),
        Dependency::Wr => versions
            .read_by(to)
            .map(|(read, write)| (write, read))
            .find(|(write, _)| versions.writer(*write) == Some(from)),
        Dependency::Rw => missed_write(versions, from, to),
        Dependency::Session | Dependency::RealTime => None,
    };
    Edge { ops, ..edge }
}

/// The writes of a transaction, each as its base and the write itself.
fn overwrites(versions: &Versions<'_>, transaction: u32) -> impl Iterator<Item = (u32, u32)> {
    versions.written_by(transaction).filter_map(|write| Some((versions.base(write)?, write)))
}

/// A read of `reader`, and the write of `writer` that replaces the version which it returned.
fn missed_write(versions: &Versions<'_>, reader: u32, writer: u32) -> Option<(u32, u32)> {
    let mut reads: Vec<(u32, u32)> = versions.read_by(reader).map(|(read, version)| (version, read)).collect();
    reads.sort_unstable();
    let misses = overwrites(versions, writer).filter_map(|(base, write)| {
        let &(version, read) = reads.get(reads.partition_point(|(version, _)| *version < base))?;
        (version == base).then_some((read, write))
    });

    // Prefer a read whose transaction goes on to write the key. Cursor stability counts only those, and all other
    // levels count them too.
    misses.min_by_key(|(read, _)| !versions.is_cursor(*read))
}

/// Leaves out the transactions that only append between two others: a read of a list shows all appends before its end,
/// and misses all after it.
fn contracted(versions: &Versions<'_>, mut cycle: Vec<Edge>) -> Vec<Edge> {
    let mut at = 0;
    while at < cycle.len() && cycle.len() > 2 {
        match joined(versions, [0, 1, 2].map(|next| cycle[(at + next) % cycle.len()])) {
            Some(edge) => {
                cycle[at] = edge;
                cycle.remove((at + 1) % cycle.len());
            }
            None => at += 1,
        }
    }
    cycle
}

/// One edge that can replace the first two of three consecutive edges, if there is one.
fn joined(versions: &Versions<'_>, [first, second, third]: [Edge; 3]) -> Option<Edge> {
    if first.is_inferred || second.is_inferred || first.from == second.to {
        return None;
    }

    // Both edges must be about the same list, and pass forwards through the transaction in the middle.
    let history = versions.history;
    let (from, arrival) = first.ops?;
    let (departure, to) = second.ops?;
    let key = history.op(from).key;
    let is_same_list = key == history.op(to).key && history.keys[key as usize].is_appended;
    let goes_forwards = arrival == departure || versions.rank(arrival) < versions.rank(departure);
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

impl Narrator<'_> {
    /// Adds the transactions of a cycle, and those that its edges rely on.
    pub(super) fn add_cycle(&mut self, cycle: &[Edge]) {
        // Each `add` appends to `self.parts`; its sentence is filled in below. The source of an rw edge missed a write,
        // so it is marked as the transaction with the wrong read.
        for edge in cycle {
            let role = if edge.dependency == Dependency::Rw { Role::Misreading } else { Role::Involved };
            self.add(edge.from, role, String::new());
        }
        for edge in cycle {
            self.cite_evidence_for(edge);
        }

        // Only now do all transactions have the names that the sentences use.
        for (at, edge) in cycle.iter().enumerate() {
            let label = match edge.dependency {
                Dependency::Ww => "ww",
                Dependency::Wr => "wr",
                Dependency::Rw => "rw",
                Dependency::Session => "process",
                Dependency::RealTime => "realtime",
            };
            self.parts[at].fact = format!("{} ({label})", self.reason(edge));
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
        let ranks = [second, first].map(|append| self.versions.rank(append));
        Some(self.first_reader(first, ranks.into_iter().find(|rank| *rank != NONE)?))
    }

    /// Notes that the sentences mention an edge's micro-operations, and adds the transactions that the edge relies on.
    /// `cite` adds that of a micro-operation, with a sentence, unless the witness already has it.
    pub(super) fn cite_evidence_for(&mut self, edge: &Edge) {
        let Some((first, second)) = edge.ops else { return };
        self.mentioned.extend([first, second]);
        if let Some(read) = self.order_shown_by(edge) {
            let fact = format!("this shows that {} comes before {}", self.value(first), self.value(second));
            self.cite(read, &format!("{fact} in {}", self.key(read)));
        }

        // For a read of a register that missed a write, show where its value came from, unless that is the initial one.
        if edge.dependency == Dependency::Rw
            && !self.is_list(first)
            && let Some(write) = self.versions.base(first)
            && self.versions.writer(write).is_some()
        {
            self.cite(write, &format!("it wrote {} to {}", self.value(write), self.key(write)));
        }
    }

    /// Why an edge's source comes before its target. `reading` gives a clause like `T1 read key 5 as [1 4]`.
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

        let key = self.key(first);
        let old = self.value(first);
        let new = self.value(second);
        let verb = self.verb(first);
        let is_initial = self.versions.base(first).is_some_and(|version| self.versions.writer(version).is_none());
        if let Some(read) = self.order_shown_by(edge) {
            return format!("{}, so {from} appended {old} before {to} appended {new}", self.reading(read));
        }

        let is_list = self.is_list(first);
        match edge.dependency {
            Dependency::Wr if is_list => format!("{}, with {from}'s {old}", self.reading(second)),
            Dependency::Wr => format!("{}, which {from} wrote", self.reading(second)),
            Dependency::Rw if is_list => format!("{}, without {to}'s {new}", self.reading(first)),
            Dependency::Rw if is_initial => format!("{}, before {to} wrote {new}", self.reading(first)),
            Dependency::Rw => format!("{}, which {to} overwrote with {new}", self.reading(first)),
            _ if !is_list && !edge.is_inferred => {
                format!("{to} read {from}'s {old} in {key} and overwrote it with {new}")
            }
            _ => format!("{from} and {to} both {verb} to {key}, {old} before {new}"),
        }
    }
}
