//! Accounts of cycles: one sentence for each edge.

use super::cases::Cases;
use super::{Account, Narrator, Role};
use crate::isolation::graph::{Dependency, Edge};
use crate::isolation::levels::Rule;
use crate::isolation::search::Refutation;
use crate::isolation::versions::Versions;
use crate::ledger::transactions::{Access, NONE};

/// The account of a cycle that breaks a rule, and no weaker one.
pub fn of_cycle(versions: &Versions<'_>, rule: Rule, refutation: &Refutation) -> Account {
    let Cases { cycle, others, phenomenon, timing } = Cases::of(versions, rule, refutation);
    let cycle = contracted(versions, cycle);
    let mut narrator = Narrator::new(versions);
    narrator.follow(&cycle);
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
    let Edge { from, to, dependency, .. } = edge;
    let mut bases = versions.written_by(to).filter_map(|write| Some((versions.base(write)?, write)));
    let ops = edge.ops.or_else(|| match dependency {
        Dependency::Ww => bases.find(|(base, _)| versions.writer(*base) == Some(from)),
        Dependency::Wr => versions
            .read_by(to)
            .map(|(read, write)| (write, read))
            .find(|(write, _)| versions.writer(*write) == Some(from)),
        Dependency::Rw => {
            let mut reads: Vec<(u32, u32)> = versions.read_by(from).map(|(read, version)| (version, read)).collect();
            reads.sort_unstable();
            let read = |base| reads.get(reads.partition_point(|read| read.0 < base)).filter(|read| read.0 == base);
            // Cursor stability only counts some reads, and all other levels count those too.
            let misses = bases.filter_map(|(base, write)| Some((read(base)?.1, write)));
            misses.min_by_key(|(read, _)| !versions.is_cursor(*read))
        }
        Dependency::Session | Dependency::RealTime => None,
    });
    Edge { ops, ..edge }
}

/// Leaves out the transactions that only append between two others: a read of a list shows all appends before its end, and misses
/// all after it.
fn contracted(versions: &Versions<'_>, mut cycle: Vec<Edge>) -> Vec<Edge> {
    let history = versions.history;
    let joined = |[first, second, third]: [Edge; 3]| {
        let ((from, arrival), (departure, to)) = (first.ops?, second.ops?);
        let key = history.op(from).key;
        let is_in_order = key == history.op(to).key
            && history.keys[key as usize].is_appended
            && (arrival == departure || versions.rank(arrival) < versions.rank(departure));
        let dependency = match (first.dependency, second.dependency) {
            (Dependency::Ww, Dependency::Ww | Dependency::Wr) => second.dependency,
            // Two rw in a row would be another anomaly.
            (Dependency::Rw, Dependency::Ww) if third.dependency != Dependency::Rw => Dependency::Rw,
            _ => return None,
        };
        let is_plain = !first.is_inferred && !second.is_inferred && first.from != second.to;
        (is_in_order && is_plain).then_some(Edge { to: second.to, dependency, ops: Some((from, to)), ..first })
    };
    let mut at = 0;
    while at < cycle.len() && cycle.len() > 2 {
        match joined([0, 1, 2].map(|next| cycle[(at + next) % cycle.len()])) {
            Some(edge) => {
                cycle[at] = edge;
                cycle.remove((at + 1) % cycle.len());
            }
            None => at += 1,
        }
    }
    cycle
}

impl Narrator<'_> {
    /// Adds the transactions of a cycle, and those that its edges rely on.
    pub(super) fn follow(&mut self, cycle: &[Edge]) {
        for edge in cycle {
            let role = if edge.dependency == Dependency::Rw { Role::Misreading } else { Role::Involved };
            self.add(edge.from, role, String::new());
        }
        cycle.iter().for_each(|edge| self.support(edge));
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

    /// The first read of the list of a micro-operation that reaches a position.
    pub(super) fn first_reader(&self, op: u32, position: u32) -> u32 {
        let history = self.versions.history;
        let reaches = |op: &u32| matches!(history.op(*op).access, Access::Prefix(length) if length > position);
        self.versions.by_key.get(history.op(op).key).iter().copied().find(reaches).expect("a read gave it its rank")
    }

    /// The read that shows the order of two appends.
    fn order_shown_by(&self, edge: &Edge) -> Option<u32> {
        let (first, second) = edge.ops.filter(|_| edge.dependency == Dependency::Ww && !edge.is_inferred)?;
        let ranks = [second, first].map(|append| self.versions.rank(append));
        Some(self.first_reader(first, ranks.into_iter().find(|rank| *rank != NONE)?))
    }

    /// Adds the transactions that an edge relies on.
    pub(super) fn support(&mut self, edge: &Edge) {
        let Some((first, second)) = edge.ops else { return };
        self.mentioned.extend([first, second]);
        if let Some(read) = self.order_shown_by(edge) {
            let fact = format!("this shows that {} comes before {}", self.value(first), self.value(second));
            self.cite(read, &format!("{fact} in {}", self.key(read)));
        }
        let version = self.versions.base(first).filter(|version| self.versions.writer(*version).is_some());
        if let Some(write) = version.filter(|_| edge.dependency == Dependency::Rw && !self.is_list(first)) {
            self.cite(write, &format!("it wrote {} to {}", self.value(write), self.key(write)));
        }
    }

    /// Why one transaction comes before the other one.
    pub(super) fn reason(&self, edge: &Edge) -> String {
        let (from, to) = (self.name(edge.from), self.name(edge.to));
        let Some((first, second)) = edge.ops else {
            return match edge.dependency {
                Dependency::Session => {
                    format!("client {} ran {from} before {to}", self.versions.history.transaction(edge.from).client)
                }
                _ => format!("{from} returned before {to} was sent"),
            };
        };
        let (key, old, new, verb) = (self.key(first), self.value(first), self.value(second), self.verb(first));
        let is_initial = self.versions.base(first).is_some_and(|version| self.versions.writer(version).is_none());
        match (edge.dependency, self.is_list(first), self.order_shown_by(edge)) {
            (_, _, Some(read)) => {
                format!("{}, so {from} appended {old} before {to} appended {new}", self.reading(read))
            }
            (Dependency::Wr, true, _) => format!("{}, with {from}'s {old}", self.reading(second)),
            (Dependency::Wr, false, _) => format!("{}, which {from} wrote", self.reading(second)),
            (Dependency::Rw, true, _) => format!("{}, without {to}'s {new}", self.reading(first)),
            (Dependency::Rw, false, _) if is_initial => format!("{}, before {to} wrote {new}", self.reading(first)),
            (Dependency::Rw, false, _) => format!("{}, which {to} overwrote with {new}", self.reading(first)),
            (_, false, _) if !edge.is_inferred => {
                format!("{to} read {from}'s {old} in {key} and overwrote it with {new}")
            }
            _ => format!("{from} and {to} both {verb} to {key}, {old} before {new}"),
        }
    }
}
