//! Turns each *failed recovery* into an item: a node failed when screening started it alone on a crash state, and the
//! item has to reproduce that in a cluster. Also counts and describes a search's screening for its report.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use temblor_workloads::draw::items::{CrashState, Item, ItemPlanner};

use super::learned::Learned;
use crate::host::text::{clipped, counted};
use crate::runner::sources::screening::{Findings, RecoveryKind};
use crate::runner::sources::worklist::{Outcome, Results};

/// The most runs to reproduce a failed recovery, and how many of them come before all other items.
const TRIES_MAX: u32 = 4;
const URGENT_TRIES: u32 = 2;
/// The rank of a failed recovery that is not urgent. A single node has no peer to repair it, so its first try is not
/// held back.
const NON_URGENT_RANK: u32 = 24;
/// The most failed recoveries in a summary, and the most columns for the failure of each.
const NAMED_MAX: usize = 5;
const FAILURE_MAX: usize = 200;

/// The kind of recovery that an item has to bring about.
#[derive(Clone, Debug)]
pub(crate) struct RecoveryGoal {
    /// The id of the kind of recovery.
    pub id: u32,
    /// The crash state that is expected to lead to it.
    pub state: CrashState,
    /// Whether the item comes before all others.
    pub is_urgent: bool,
    /// Whether the item needs another run.
    pub is_open: bool,
    /// Whether the item has had no run yet.
    is_untried: bool,
}

impl RecoveryGoal {
    /// Whether the recovery has had no full run. One that is not urgent gets it when the time is up, at the latest.
    pub(crate) fn is_owed(&self) -> bool {
        self.is_open && self.is_untried
    }
}

/// The counts of screening, for `search.json`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Screening {
    /// The crash states that were screened.
    states: u64,
    /// The recorded crashes and damages that this search did not get to.
    pub left: u64,
    /// The kinds of recovery that they had.
    kinds: u64,
    /// The kinds that a run with a verdict has brought about.
    kinds_tried: u64,
    /// The recoveries that failed alone, but in no run.
    suspects: BTreeSet<String>,
    /// Why crashes were tried without the help of screening.
    skipped: BTreeSet<String>,
}

/// The key of a kind among the results.
pub(super) fn key(id: u32) -> String {
    format!("recovery {id:08x}")
}

/// The outcome of a kind's item on the build that was screened.
fn outcome(kind: &RecoveryKind, findings: &Findings, results: &Results) -> Outcome {
    match results.outcome(&key(kind.id), &findings.build) {
        (outcome, false) => outcome,
        _ => Outcome::NotTried,
    }
}

/// An item for each failed recovery whose situation is among these recordings.
pub(super) fn items(
    findings: &Findings,
    results: &Results,
    planner: &ItemPlanner,
    recordings: &[&Item],
) -> Vec<(Item, RecoveryGoal)> {
    let item = |kind: &RecoveryKind| {
        let example = kind.examples.first()?;
        let recording = recordings.iter().find(|item| item.situation == example.situation)?;
        let mut item = planner.item_for(recording, &example.state)?;
        // Few systems claim to survive a crash during their first start.
        let is_urgent = kind.tries < URGENT_TRIES && !item.is_of_first_start();

        item.fault = "screened state";
        item.text = format!("{} ({})", item.text, key(kind.id));
        let is_untried_single_node = kind.tries == 0 && planner.has_one_node();
        item.rank = if is_urgent || is_untried_single_node { 0 } else { NON_URGENT_RANK };
        let is_open = outcome(kind, findings, results) < Outcome::Held && kind.tries < TRIES_MAX;
        Some((
            item,
            RecoveryGoal { id: kind.id, state: example.state.clone(), is_urgent, is_open, is_untried: kind.tries == 0 },
        ))
    };
    findings.kinds.all.iter().filter(|kind| kind.fails()).filter_map(item).collect()
}

impl Screening {
    /// The counts of the worklists with these names, of which this many states were left unscreened.
    pub(super) fn of(learned: &Learned, worklists: &BTreeSet<String>, left: u64) -> Self {
        let mut screening = Self { left, ..Self::default() };
        for (name, progress) in learned.worklists.iter().filter(|(name, _)| worklists.contains(*name)) {
            let prefix = if worklists.len() > 1 { format!("{name}: ") } else { String::new() };
            screening.add(&prefix, &progress.screening, &progress.results);
        }
        screening
    }

    /// Adds the findings of one worklist. Its sentences begin with `prefix`.
    fn add(&mut self, prefix: &str, findings: &Findings, results: &Results) {
        self.states = self.states.saturating_add(findings.states);
        self.skipped.extend(findings.skipped.values().map(|why| format!("{prefix}{why}")));
        for kind in &findings.kinds.all {
            let outcome = outcome(kind, findings, results);
            self.kinds += 1;
            self.kinds_tried += u64::from(outcome >= Outcome::Held);
            if findings.all_recovered_alike(kind.role) {
                self.skipped.insert(format!("{prefix}all states recovered alike"));
            }

            // List the recoveries that failed alone, unless a full run has failed too and so is reported anyway.
            let (Some(failure), Some(example)) = (&kind.difference.failure, kind.examples.first()) else { continue };
            let result = match outcome {
                _ if !kind.fails() => continue,
                Outcome::Failed => continue,
                Outcome::Held => "a full run with that state held",
                Outcome::NotMet | Outcome::Blocked => "no full run has confirmed that",
                Outcome::NotTried => "it has had no full run yet, so search again",
            };
            self.suspects.insert(format!(
                "{prefix}{}: {}: started alone, the node {}; {result}",
                example.situation,
                example.state.in_words(),
                clipped(&failure.text, FAILURE_MAX)
            ));
        }
    }

    /// How many crash states were screened, in a sentence.
    pub(crate) fn amount(&self) -> Option<String> {
        let states = counted(self.states, "crash state", "crash states");
        let kinds = counted(self.kinds, "distinct outcome", "distinct outcomes");
        let tried = self.kinds_tried;
        (self.states > 0).then(|| format!("screened {states} without a verdict, with {kinds}; {tried} had a full run"))
    }

    /// Lines on what was not screened, and on the crash states that failed only in screening.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut lines = Vec::from_iter(self.skipped.iter().map(|why| format!("crash states were not screened: {why}")));
        let unconfirmed = self.suspects.iter().take(NAMED_MAX);
        lines
            .extend(unconfirmed.map(|state| format!("unconfirmed (a node failed when it was started alone): {state}")));
        if self.suspects.len() > NAMED_MAX {
            lines.push(format!("search.json lists all {} unconfirmed crash states", self.suspects.len()));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use temblor_workloads::draw::Wishes;

    use super::{Findings, ItemPlanner, Results, items};
    use crate::config::options::SystemArgs;
    use crate::systems::System;

    #[test]
    fn a_suspect_of_the_first_start_is_not_urgent_but_is_owed_a_run() {
        let args = SystemArgs { algorithm: "toy".to_owned(), over: None, fanout: None, http: false };
        let system = System::find(&args, None).unwrap();
        let wishes = Wishes { workload: "lin-kv".to_owned(), nemesis: vec!["all".to_owned()], ..Wishes::default() };
        let mut planner = ItemPlanner::new(system.setting(system.node_names(3)), wishes).unwrap();
        planner.has_disks = true;
        planner.has_first_start = true;
        let all = planner.list(&Default::default());
        let recording = all.iter().find(|item| item.is_recording() && item.is_of_first_start()).unwrap();

        for (failure, tries, is_owed) in [(Some("panics"), 0, true), (Some("panics"), 1, false), (None, 0, false)] {
            let state = json!({ "at-call": { "at": { "call": "sync", "nth": 1 }, "crash": "kill" } });
            let kind = json!({ "id": 1, "role": 0, "difference": { "failure": failure }, "states": 1, "tries": tries,
                "examples": [{ "situation": recording.situation, "state": state, "rank": 0 }] });
            let findings: Findings = serde_json::from_value(json!({ "kinds": { "all": [kind] } })).unwrap();
            let goal = items(&findings, &Results::default(), &planner, &[recording]).pop();
            assert_eq!(
                goal.map(|(_, goal)| (goal.is_urgent, goal.is_owed())),
                failure.map(|_| (false, is_owed)),
                "{failure:?} after {tries} tries"
            );
        }
    }
}
