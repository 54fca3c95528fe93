//! Faults that were over when the witness began. A crash or a partition can leave damage that shows much later.

use super::super::evidence::{Evidence, OpMeaning};
use super::super::faults::FaultSpan;
use super::super::lanes;
use super::{Origin, Scene};
use crate::host::sort::SortCold;
use crate::host::text::{and_listed, capitalised, counted};
use crate::report::roster::moment;
use crate::store::shrunk::Shrunk;

/// The most earlier faults to show if nothing says which one matters, and the most of a shrunk plan.
const GUESSED: usize = 2;
const SHRUNK_MAX: usize = 6;
/// For this long after a fault has ended, its nodes are probably still catching up, in ns.
const AFTERMATH_NS: u64 = 1_000_000_000;

/// The faults of the smallest plan, as positions in [`Evidence::faults`]; `None` if they are many, or not those of this run.
pub(super) fn necessary(shrunk: &Shrunk, evidence: &Evidence) -> Option<Vec<usize>> {
    let find = |(id, name): &(u64, &str)| evidence.faults.iter().position(|fault| fault.id == *id && fault.f == *name);
    let mut found: Vec<usize> = shrunk.faults.iter().map(find).collect::<Option<_>>()?;
    found.sort_unstable();
    (found.len() <= SHRUNK_MAX).then_some(found)
}

/// What shrinking says about these faults, without the full stop.
pub(super) fn verdict_of_shrinking(faults: &[usize], is_minimal: bool, evidence: &Evidence) -> String {
    let names = Vec::from_iter(faults.iter().map(|at| named(&evidence.faults[*at], &evidence.nodes)));
    match (and_listed(names.iter().map(String::as_str)), is_minimal) {
        _ if names.is_empty() => "Shrinking shows that this failure needs no fault".to_owned(),
        (names, true) => format!("Shrinking shows that this failure needs {names}, and no other fault"),
        (names, false) => format!("The smallest failing plan so far has only {names}"),
    }
}

/// `kill #3 at n2`, `partition #1 (n1 | n2, n3)`
fn named(fault: &FaultSpan, nodes: &[String]) -> String {
    let hit = Vec::from_iter(fault.victims().into_iter().map(|node| nodes[node].as_str()));
    match (hit.is_empty(), fault.links.is_empty()) {
        (false, _) => format!("{} at {}", fault.name(), and_listed(hit.into_iter())),
        (true, false) => format!("{} ({})", fault.name(), fault.place(nodes, &[])),
        (true, true) => fault.name(),
    }
}

impl Scene<'_> {
    /// The faults that have rows, as positions in [`Evidence::faults`].
    pub(super) fn drawn_faults(&self) -> Vec<usize> {
        let of_row = |origin: Origin| match origin {
            Origin::Begin(at) | Origin::End(at) => Some(self.evidence.faults[at].id),
            Origin::Op(at) => self.ended_by(&self.evidence.seen[at]).map(|fault| fault.id),
            Origin::Leaves(at) | Origin::Arrives(at) => self.passages[at].fault,
            Origin::Joined => None,
        };
        let ids = Vec::from_iter(self.entries.iter().filter_map(|entry| of_row(entry.origin)));
        (0..self.evidence.faults.len()).filter(|at| ids.contains(&self.evidence.faults[*at].id)).collect()
    }

    /// The likeliest of the faults before the last step: those that linger, then those at the nodes in the drawing, the latest first.
    pub(super) fn guess(&self) -> Vec<usize> {
        let mut all = self.before_end();
        let faults = &self.evidence.faults;
        all.sort_cold_by_key(|at| (!faults[*at].lingers, !self.concerns(&faults[*at]), usize::MAX - at));
        all.truncate(GUESSED);
        all.sort_unstable();
        all
    }

    /// The latest faults on the nodes of the witness that were active at its first step, or had just ended, and have no rows.
    pub(super) fn undrawn_at_first_step(&self) -> Vec<usize> {
        let first = self.witness.bars.iter().map(|bar| bar.begin_ns).fold(self.window().0, u64::min);
        let nodes = lanes::concerned(self.witness, self.evidence);
        let drawn = self.drawn_faults();
        let mut all = self.before_end();
        all.retain(|at| {
            let fault = &self.evidence.faults[*at];
            let mut hit = fault.victims().into_iter().chain(fault.links.iter().flat_map(|(from, to)| [*from, *to]));
            let is_recent = fault.ended.is_none_or(|(_, time)| time + AFTERMATH_NS >= first);
            fault.began.1 <= self.window().0 && is_recent && hit.any(|node| nodes.contains(&node))
        });
        all.split_off(all.len().saturating_sub(GUESSED)).into_iter().filter(|at| !drawn.contains(at)).collect()
    }

    /// A sentence about such a fault, without the full stop.
    pub(super) fn about_first_step(&self, fault: &FaultSpan) -> String {
        let name = capitalised(&named(fault, &self.evidence.nodes));
        match fault.ended.and_then(|(_, time)| self.window().0.checked_sub(time)) {
            Some(ns) => {
                format!("{name} {} {} before these steps", if fault.f == "kill" { "came" } else { "ended" }, span(ns))
            }
            None => format!("{name} was active when these steps began"),
        }
    }

    /// The last kills between the first step and the last one that have no rows.
    pub(super) fn undrawn_kills(&self) -> Vec<usize> {
        let (mut all, drawn, faults) = (self.before_end(), self.drawn_faults(), &self.evidence.faults);
        let is_kill = |fault: &FaultSpan| fault.f == "kill" || fault.f == "kill-process";
        all.retain(|at| is_kill(&faults[*at]) && faults[*at].began.1 >= self.window().0 && !drawn.contains(at));
        all.split_off(all.len().saturating_sub(GUESSED))
    }

    fn before_end(&self) -> Vec<usize> {
        let (faults, end) = (&self.evidence.faults, self.last_step());
        let is_idle = |fault: &FaultSpan| match &fault.hit {
            Some(hit) => hit.at_ns > self.window().1,
            None => (fault.degrades() || fault.is_call()) && fault.ended.is_some() && fault.evidence.is_none(),
        };
        (0..faults.len()).filter(|at| faults[*at].began.0 <= end && !is_idle(&faults[*at])).collect()
    }

    /// A sentence about guessed faults, without the full stop.
    pub(super) fn about_guess(&self, guessed: &[usize]) -> Option<String> {
        let first = self.window().0;
        let when = |at: &usize| {
            let fault = &self.evidence.faults[*at];
            let verb = if fault.f == "kill" { "came" } else { "ended" };
            let over = fault.ended.map(|(_, time)| time).filter(|time| *time < first);
            over.map_or("happened during these steps".to_owned(), |time| {
                format!("{verb} {} before", span(first - time))
            })
        };
        let clauses = guessed.chunk_by(|one, next| when(one) == when(next)).map(|group| {
            let names = Vec::from_iter(group.iter().map(|at| named(&self.evidence.faults[*at], &self.evidence.nodes)));
            format!("{} {}", names.join(" and "), when(&group[0]))
        });
        let text = Vec::from_iter(clauses).join(", and ");
        match (guessed.len(), self.before_end().len()) {
            (0, _) => None,
            (1, 1) => Some(format!("{}; it was the only fault up to that point", capitalised(&text))),
            (some, all) if some == all => Some(capitalised(&text)),
            (_, all) => {
                let all = counted(all, "fault", "faults");
                Some(format!("{}. Any of the {all} up to that point may be involved", capitalised(&text)))
            }
        }
    }

    /// Whether an op is the end of a node by one of the faults that have to be drawn, or the start after that.
    pub(super) fn is_of_blamed(&self, at: usize) -> bool {
        let seen = &self.evidence.seen;
        let is_exit = |of: &&super::RelevantOp| of.node == seen[at].node && matches!(of.what, OpMeaning::Exits(_));
        let exit = match seen[at].what {
            OpMeaning::Exits(_) => Some(&seen[at]),
            OpMeaning::Starts(_) => seen[..at].iter().rfind(is_exit),
            _ => None,
        };
        let fault = exit.and_then(|exit| self.ended_by(exit));
        fault.is_some_and(|fault| self.blamed.iter().any(|at| self.evidence.faults[*at].id == fault.id))
    }
}

fn span(ns: u64) -> String {
    if ns < 1_000_000_000 { format!("{} ms", ns.div_ceil(1_000_000)) } else { moment(ns) }
}
