//! Decides which isolation levels a history of transactions satisfies.
//!
//! A [`Level`] forbids some anomalies that show directly, such as aborted reads, which [`Versions`] finds. It also has
//! a [`Rule`] that forbids some kinds of dependency cycles.
//!
//! Each rule is decided once, and not at all if that follows from another one. The strongest comes first, so that a
//! correct history usually costs one graph. A violation is explained by the weakest rules that it breaks.

use std::rc::Rc;

use super::anomalies::{Anomaly, LOST_UPDATE, severity};
use super::cycles::{Budget, Components};
use super::graph::Graph;
use super::levels::{Cycles, LEVELS, Level, Rule, Timing};
use super::order::{DynamicOrder, Justification};
use super::search::{Decision, Refutation, search};
use super::versions::{Interpretation, Versions};
use super::visibility;
use super::witness::{self, Explanation};
use crate::ledger::transactions::micro_ops::Scalar;
use crate::ledger::transactions::{Access, History};
use crate::text::shortened;

/// The search budget, in edges visited, for the rule of a level that the system promises: a few seconds.
const BUDGET_PROMISED: u64 = 300_000_000;
/// The budget for the rule of a common level, which verdicts name even if it is not promised.
const BUDGET_COMMON: u64 = 10_000_000;
/// The budget for any other rule.
const BUDGET_OTHER: u64 = 500_000;
/// Each read or write of the history adds this much to a budget.
const BUDGET_PER_OP: u64 = 40;

/// The rules that are decided first, because each decides many others: forms of serializability (`Any`), snapshot
/// isolation (`Nonadjacent`) and read committed (`Flow`).
const FIRST_RULES: [(Cycles, Timing); 6] = [
    (Cycles::Any, Timing::RealTime),
    (Cycles::Flow, Timing::RealTime),
    (Cycles::Any, Timing::Session),
    (Cycles::Nonadjacent, Timing::RealTime),
    (Cycles::Any, Timing::Unconstrained),
    (Cycles::Nonadjacent, Timing::Unconstrained),
];

/// What a history shows about all levels.
#[derive(Debug)]
pub(crate) struct Analysis {
    /// In the order of [`LEVELS`].
    pub levels: Vec<Status>,
    /// How many reads returned a written value.
    pub exercised: u64,
}

/// What a history shows about a level.
#[derive(Debug)]
pub(crate) enum Status {
    /// The level holds.
    Holds,
    /// The level is broken: one explanation for each kind of anomaly, the worst first, with the number of cases.
    Broken(Vec<(Rc<Explanation>, u64)>),
    /// The level can't be decided, for this reason.
    Unknown(String),
}

/// The explanation of `count` cases of a direct anomaly, or of the cycles that break a rule.
struct ExplainedViolation<Cause> {
    cause: Cause,
    explanation: Rc<Explanation>,
    count: u64,
}

/// The rules that have been decided.
struct Decisions(Vec<(Rule, Decision)>);

impl Analysis {
    /// Analyses a history, with a larger search budget for the levels that are promised.
    pub(crate) fn of(history: &History, is_promised: &dyn Fn(&Level) -> bool) -> Analysis {
        // First assume nothing where the history is ambiguous, so that every violation is certain.
        let versions = Versions::of(history, Interpretation::Cautious);
        let mut levels = level_statuses(&versions, is_promised);
        let doubts: Vec<Option<String>> = LEVELS.iter().map(|level| ambiguity(&versions, level)).collect();
        drop(versions);

        // A level that depends on an ambiguity must also hold under the likeliest interpretation.
        if levels.iter().zip(&doubts).any(|(status, doubt)| matches!(status, Status::Holds) && doubt.is_some()) {
            let likeliest = level_statuses(&Versions::of(history, Interpretation::Likeliest), is_promised);
            for ((status, likeliest), doubt) in levels.iter_mut().zip(likeliest).zip(doubts) {
                if let Some(doubt) = doubt
                    && matches!(status, Status::Holds)
                    && !matches!(likeliest, Status::Holds)
                {
                    *status = Status::Unknown(doubt);
                }
            }
        }

        // If a part of the history was not understood, violations stand, but no level is known to hold.
        if let Some(why) = not_understood(history) {
            for status in levels.iter_mut().filter(|status| !matches!(status, Status::Broken(_))) {
                *status = Status::Unknown(why.clone());
            }
        }

        let exercised = history.ops.iter().filter(|op| reads_written_value(op.access, history)).count() as u64;
        Analysis { levels, exercised }
    }
}

/// Whether an access is a read of anything but the initial state. `Prefix(n)` and `Divergent` are reads of lists.
fn reads_written_value(access: Access, history: &History) -> bool {
    match access {
        Access::Write(_) | Access::Prefix(0) => false,
        Access::Read(value) => value != Scalar::NULL && Some(value) != history.initially,
        Access::Prefix(_) | Access::Divergent(_) => true,
    }
}

/// Describes an ambiguity of the history on which a level depends, if there is one.
fn ambiguity(versions: &Versions<'_>, level: &Level) -> Option<String> {
    let history = versions.history;
    let text = |scalar| shortened(&history.scalars.text(scalar));
    if let Some((key, value)) = versions.ambiguous_value {
        let key = text(history.keys[key as usize].name);
        let value = text(value);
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

/// The status of each of [`LEVELS`], under one interpretation of the history.
fn level_statuses(versions: &Versions<'_>, is_promised: &dyn Fn(&Level) -> bool) -> Vec<Status> {
    let decisions = Decisions::decide_all(versions, is_promised);
    let anomalies = Vec::from_iter(versions.anomalies.0.iter().map(|&(cause, count)| ExplainedViolation {
        cause,
        explanation: Rc::new(witness::of_anomaly(versions, cause)),
        count,
    }));
    let cycles = decisions.explain_cycles(versions);

    let mut statuses = Vec::new();
    for level in LEVELS.iter() {
        let explanations = violations_of(level, &anomalies, &cycles);
        statuses.push(if !explanations.is_empty() {
            Status::Broken(explanations)
        } else if decisions.holds(level.rule) {
            Status::Holds
        } else {
            Status::Unknown(
                "no read shows the order of some writes, and the search found neither a valid order nor a violation"
                    .to_owned(),
            )
        });
    }
    statuses
}

/// The smallest explanation of each kind of anomaly that breaks a level, the worst kind first, with the number of
/// cases.
fn violations_of(
    level: &Level,
    anomalies: &[ExplainedViolation<Anomaly>],
    cycles: &[ExplainedViolation<Rule>],
) -> Vec<(Rc<Explanation>, u64)> {
    let mut explanations = Vec::new();
    for anomaly in anomalies.iter().filter(|anomaly| anomaly.cause.breaks(level)) {
        explanations.push((Rc::clone(&anomaly.explanation), anomaly.count));
    }
    for cycle in cycles.iter().filter(|cycle| level.rule.implies(cycle.cause)) {
        explanations.push((Rc::clone(&cycle.explanation), cycle.count));
    }

    // After the sort, `dedup_by` keeps the smallest explanation of each kind, and drops each `longer` one after it.
    explanations.sort_by_key(|(explanation, _)| (severity(explanation.shape), explanation.size()));
    explanations.dedup_by(|(longer, count), (kept, kept_count)| {
        // A lost update is found twice: directly, and as a cycle of the same transactions.
        let is_same = longer.shape == kept.shape || (kept.shape == LOST_UPDATE && longer.involves_the_same(kept));
        if is_same {
            *kept_count = (*kept_count).max(*count);
        }
        is_same
    });
    explanations
}

impl Decisions {
    /// Decides each rule, unless a stronger one holds or a weaker one is broken.
    fn decide_all(versions: &Versions<'_>, is_promised: &dyn Fn(&Level) -> bool) -> Decisions {
        let mut decisions = Decisions(Vec::new());
        let first = FIRST_RULES.into_iter().map(|(cycles, timing)| Rule { cycles, timing });
        for rule in first.chain(LEVELS.iter().map(|level| level.rule)) {
            let is_tried = decisions.0.iter().any(|(tried, _)| *tried == rule);
            if is_tried || decisions.holds(rule) || decisions.broken().any(|(weaker, _)| rule.implies(weaker)) {
                continue;
            }

            let budget = budget_for(rule, versions, is_promised);
            decisions.0.push((rule, decide(versions, rule, budget)));
        }
        decisions
    }

    /// Whether this rule or a stronger one is known to hold.
    fn holds(&self, rule: Rule) -> bool {
        self.0.iter().any(|(stronger, decision)| matches!(decision, Decision::Holds) && stronger.implies(rule))
    }

    /// The rules that were found to be broken, each with its proof.
    fn broken(&self) -> impl Iterator<Item = (Rule, &Refutation)> {
        self.0.iter().filter_map(|(rule, decision)| match decision {
            Decision::Broken(refutation) => Some((*rule, refutation)),
            _ => None,
        })
    }

    /// Whether no weaker rule than this one is known to be broken.
    fn is_weakest_broken(&self, rule: Rule) -> bool {
        !self.broken().any(|(other, _)| other != rule && rule.implies(other))
    }

    /// Explains the cycles of the weakest broken rules. A stronger rule may have come across a shorter cycle of the
    /// same kind, so that is included too, unless its proof needs further cycles.
    fn explain_cycles(&self, versions: &Versions<'_>) -> Vec<ExplainedViolation<Rule>> {
        let mut cycles = Vec::new();
        let mut weakest_kinds = Vec::new();
        for (rule, refutation) in self.broken() {
            let is_weakest = self.is_weakest_broken(rule);
            if !is_weakest && !refutation.justification.excluding_cycles.is_empty() {
                continue;
            }

            let explanation = Rc::new(witness::of_cycle(versions, rule, refutation));
            if is_weakest {
                weakest_kinds.push(explanation.shape);
            }
            cycles.push(ExplainedViolation { cause: rule, explanation, count: refutation.count });
        }

        cycles.retain(|cycle| weakest_kinds.contains(&cycle.explanation.shape));
        cycles
    }
}

/// The search budget for a rule. Levels that a direct anomaly has already broken don't raise it.
fn budget_for(rule: Rule, versions: &Versions<'_>, is_promised: &dyn Fn(&Level) -> bool) -> Budget {
    let mut undecided = LEVELS
        .iter()
        .filter(|level| level.rule == rule && !versions.anomalies.0.iter().any(|(anomaly, _)| anomaly.breaks(level)));
    let base = if undecided.clone().any(is_promised) {
        BUDGET_PROMISED
    } else if undecided.any(|level| level.is_common) {
        BUDGET_COMMON
    } else {
        BUDGET_OTHER
    };
    Budget(base + BUDGET_PER_OP * versions.history.ops.len() as u64)
}

/// Decides one rule: first on the dependencies that are certain, then, if need be, by searching for an order of the
/// writes.
fn decide(versions: &Versions<'_>, rule: Rule, budget: Budget) -> Decision {
    let graph = Graph::of(versions, rule);
    // Find the strongly connected components. `cyclic_count` counts those with a cycle; without any, `order` is
    // topological.
    let components = Components::of(&graph);
    if components.cyclic_count > 0 {
        // The budget is fixed, so that a witness does not depend on what is promised. A cycle of certain edges assumes
        // no order of writes, so it needs no `Justification`.
        let cycle = components.shortest_cycle(&graph, Budget(BUDGET_COMMON));
        return Decision::Broken(Refutation {
            cycle,
            justification: Justification::default(),
            count: components.cyclic_count,
        });
    }

    // The search starts from the order of writes that the topological order implies, and revises it. It is only needed
    // for keys whose reads don't fix that order.
    let order = || DynamicOrder::new(versions, &graph, components.order, budget);
    let mut unordered_keys = versions
        .history
        .keys
        .iter()
        .zip(&versions.has_unknown_order)
        .filter(|(_, has_unknown_order)| **has_unknown_order)
        .map(|(key, _)| key);
    match rule.cycles {
        // Without rw edges, any topological order gives the writes a valid order.
        Cycles::Writes | Cycles::Flow => Decision::Holds,
        // These forbid a transaction to miss a write of one that it has seen.
        Cycles::Vanishing | Cycles::Fractured | Cycles::Causal | Cycles::Single => {
            visibility::decide(&mut order(), rule)
        }
        // A register (`is_written`) with an unknown order needs a search. In a list, only unread appends lack an order.
        // That matters only to snapshot isolation (`Nonadjacent`), which forbids concurrent writers of a key.
        _ if unordered_keys.any(|key| key.is_written || rule.cycles == Cycles::Nonadjacent) => search(&mut order()),
        _ => Decision::Holds,
    }
}
