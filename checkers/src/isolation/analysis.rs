//! The analysis of a history: whether each level holds.
//!
//! Each rule is decided once, and not at all if that follows from another one. The strongest comes first, so that a correct history
//! usually costs one graph. A violation is explained by the weakest rules that it breaks.

use std::rc::Rc;

use super::anomalies::{LOST_UPDATE, severity};
use super::cycles::{Components, Effort};
use super::graph::Graph;
use super::levels::{Cycles, LEVELS, Level, Rule, Timing};
use super::order::{Grounds, Order};
use super::search::{Decision, Refutation, search};
use super::versions::{Reading, Versions};
use super::visibility;
use super::witness::{self, Account};
use crate::ledger::transactions::micro_ops::Scalar;
use crate::ledger::transactions::{Access, History};
use crate::text::shortened;

/// The effort for a rule, plus [`EFFORT_PER_OP`]: if it is promised (a few seconds), if verdicts name it, and otherwise.
const EFFORT_PROMISED: u64 = 300_000_000;
const EFFORT_COMMON: u64 = 10_000_000;
const EFFORT_OTHER: u64 = 500_000;
const EFFORT_PER_OP: u64 = 40;

/// The rules that are decided first, because each settles many others.
const FIRST: [(Cycles, Timing); 6] = [
    (Cycles::Any, Timing::RealTime),
    (Cycles::Flow, Timing::RealTime),
    (Cycles::Any, Timing::Session),
    (Cycles::Nonadjacent, Timing::RealTime),
    (Cycles::Any, Timing::Free),
    (Cycles::Nonadjacent, Timing::Free),
];

/// What a history shows about all levels.
#[derive(Debug)]
pub struct Analysis {
    /// In the order of [`LEVELS`].
    pub levels: Vec<Status>,
    /// How many reads returned a written value.
    pub exercised: u64,
}

/// What a history shows about a level.
#[derive(Debug)]
pub enum Status {
    /// It holds.
    Holds,
    /// It is broken: one account for each kind of anomaly, the worst first, with the number of cases.
    Broken(Vec<(Rc<Account>, u64)>),
    /// It can't be decided, for this reason.
    Unknown(String),
}

/// The rules that have been decided.
struct Decisions(Vec<(Rule, Decision)>);

impl Analysis {
    /// Analyses a history, with more effort for the levels that are promised.
    pub fn of(history: &History, is_promised: &dyn Fn(&Level) -> bool) -> Analysis {
        let versions = Versions::of(history, Reading::Cautious);
        let mut levels = statuses(&versions, is_promised);
        let doubts: Vec<Option<String>> = LEVELS.iter().map(|level| open_fact(&versions, level)).collect();
        drop(versions);
        if levels.iter().zip(&doubts).any(|(status, doubt)| matches!(status, Status::Holds) && doubt.is_some()) {
            let likeliest = statuses(&Versions::of(history, Reading::Likeliest), is_promised);
            for ((status, likeliest), doubt) in levels.iter_mut().zip(likeliest).zip(doubts) {
                if let (Status::Holds, Some(doubt), false) = (&status, doubt, matches!(likeliest, Status::Holds)) {
                    *status = Status::Unknown(doubt);
                }
            }
        }
        if let Some(why) = not_understood(history) {
            let unbroken = levels.iter_mut().filter(|status| !matches!(status, Status::Broken(_)));
            unbroken.for_each(|status| *status = Status::Unknown(why.clone()));
        }
        let returns_a_write = |access: Access| match access {
            Access::Write(_) | Access::Prefix(0) => false,
            Access::Read(value) => value != Scalar::NULL && Some(value) != history.initially,
            Access::Prefix(_) | Access::Divergent(_) => true,
        };
        Analysis { levels, exercised: history.ops.iter().filter(|op| returns_a_write(op.access)).count() as u64 }
    }
}

/// What the history does not say, though a level depends on it.
fn open_fact(versions: &Versions<'_>, level: &Level) -> Option<String> {
    let history = versions.history;
    let text = |scalar| shortened(&history.scalars.text(scalar));
    if let Some((key, value)) = versions.repeated {
        let (key, value) = (text(history.keys[key as usize].name), text(value));
        return Some(format!("key {key} got the value {value} more than once, so it is not known which one was read"));
    }
    (level.rule.timing == Timing::RealTime && history.is_untimed)
        .then(|| "some transactions have no invocation, so it is not known when they were sent".to_owned())
}

/// Why a part of the history could not be judged.
fn not_understood(history: &History) -> Option<String> {
    if let Some((why, index)) = &history.malformed {
        return Some(format!("in the op with index {index}, {why}"));
    }
    let key = history.keys.iter().find(|key| key.is_appended && key.is_written)?;
    Some(format!("key {} is used both as a list and as a register", shortened(&history.scalars.text(key.name))))
}

fn statuses(versions: &Versions<'_>, is_promised: &dyn Fn(&Level) -> bool) -> Vec<Status> {
    let decisions = Decisions::of(versions, is_promised);
    let anomalies = versions.anomalies.0.iter();
    let anomalies: Vec<_> = anomalies
        .map(|(anomaly, count)| (*anomaly, Rc::new(witness::of_anomaly(versions, *anomaly)), *count))
        .collect();
    let cycles = decisions.accounts(versions);
    let status = |level: &Level| {
        let direct = anomalies.iter().filter(|(anomaly, ..)| anomaly.breaks(level));
        let direct = direct.map(|(_, account, count)| (Rc::clone(account), *count));
        let cyclic = cycles.iter().filter(|(rule, ..)| level.rule.implies(*rule));
        let mut found: Vec<_> = direct.chain(cyclic.map(|(_, account, count)| (Rc::clone(account), *count))).collect();
        found.sort_by_key(|(account, _)| (severity(account.shape), account.size()));
        found.dedup_by(|(longer, count), (kept, most)| {
            // A lost update is a cycle too.
            let is_same = longer.shape == kept.shape || kept.shape == LOST_UPDATE && longer.involves_the_same(kept);
            *most = if is_same { *count.max(most) } else { *most };
            is_same
        });
        match (found.is_empty(), decisions.holds(level.rule)) {
            (false, _) => Status::Broken(found),
            (true, true) => Status::Holds,
            (true, false) => Status::Unknown(
                "no read shows the order of some writes, and the search found neither a valid order nor a violation"
                    .to_owned(),
            ),
        }
    };
    LEVELS.iter().map(status).collect()
}

impl Decisions {
    fn of(versions: &Versions<'_>, is_promised: &dyn Fn(&Level) -> bool) -> Decisions {
        let mut decisions = Decisions(Vec::new());
        let first = FIRST.into_iter().map(|(cycles, timing)| Rule { cycles, timing });
        for rule in first.chain(LEVELS.iter().map(|level| level.rule)) {
            let is_tried = decisions.0.iter().any(|(tried, _)| *tried == rule);
            if is_tried || decisions.holds(rule) || decisions.broken().any(|(weaker, _)| rule.implies(weaker)) {
                continue;
            }
            let is_unbroken = |level: &&Level| !versions.anomalies.0.iter().any(|(anomaly, _)| anomaly.breaks(level));
            let levels = || LEVELS.iter().filter(|level| level.rule == rule).filter(is_unbroken);
            let effort = match (levels().any(is_promised), levels().any(|level| level.is_common)) {
                (true, _) => EFFORT_PROMISED,
                (_, true) => EFFORT_COMMON,
                _ => EFFORT_OTHER,
            };
            let effort = Effort(effort + EFFORT_PER_OP * versions.history.ops.len() as u64);
            decisions.0.push((rule, decide(versions, rule, effort)));
        }
        decisions
    }

    fn holds(&self, rule: Rule) -> bool {
        self.0.iter().any(|(stronger, decision)| matches!(decision, Decision::Holds) && stronger.implies(rule))
    }

    fn broken(&self) -> impl Iterator<Item = (Rule, &Refutation)> {
        self.0.iter().filter_map(|(rule, decision)| match decision {
            Decision::Broken(refutation) => Some((*rule, refutation)),
            _ => None,
        })
    }

    /// The cycles of the weakest broken rules. A stronger rule may have come across a shorter one of the same kind.
    fn accounts(&self, versions: &Versions<'_>) -> Vec<(Rule, Rc<Account>, u64)> {
        let is_weakest = |rule: Rule| !self.broken().any(|(other, _)| other != rule && rule.implies(other));
        let shown = self.broken().filter(|(rule, found)| is_weakest(*rule) || found.grounds.evidence.is_empty());
        let account = |(rule, found)| (rule, Rc::new(witness::of_cycle(versions, rule, found)), found.count);
        let mut accounts: Vec<_> = shown.map(account).collect();
        let weakest = accounts.iter().filter(|(rule, ..)| is_weakest(*rule));
        let shapes: Vec<&str> = weakest.map(|(_, account, _)| account.shape).collect();
        accounts.retain(|(_, account, _)| shapes.contains(&account.shape));
        accounts
    }
}

fn decide(versions: &Versions<'_>, rule: Rule, effort: Effort) -> Decision {
    let graph = Graph::of(versions, rule);
    let components = Components::of(&graph);
    if components.cyclic > 0 {
        // The same effort for all, so that a witness does not depend on what is promised.
        let cycle = components.shortest_cycle(&graph, Effort(EFFORT_COMMON));
        return Decision::Broken(Refutation { cycle, grounds: Grounds::default(), count: components.cyclic });
    }
    let order = || Order::new(versions, &graph, components.order, effort);
    let open_keys = || versions.history.keys.iter().zip(&versions.is_open).filter(|(_, is)| **is).map(|(key, _)| key);
    match rule.cycles {
        // Without rw edges, any topological order gives the writes a valid order.
        Cycles::Writes | Cycles::Flow => Decision::Holds,
        Cycles::Vanishing | Cycles::Fractured | Cycles::Causal | Cycles::Single => {
            visibility::decide(&mut order(), rule)
        }
        // Nobody has read the appends whose order is open, so that order only matters if it must keep writers apart.
        _ if open_keys().any(|key| key.is_written || rule.cycles == Cycles::Nonadjacent) => search(&mut order()),
        _ => Decision::Holds,
    }
}
