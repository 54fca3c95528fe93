//! Groups the recoveries that screening has observed into kinds, by how they differ from the *baseline*: the recovery
//! from a kill before the recorded situation. A [`Recovery`] has the steps that a node took when it was started alone.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use temblor_workloads::chance::of_bytes;
use temblor_workloads::draw::items::CrashState;

use super::migration::StoredDifference;
use crate::executor::processes::{FailureKind, Recovery, RecoveryFailure};

/// The most kinds in which the node starts, and the most in which it fails.
const KINDS_MAX: usize = 150;
/// The most examples of one kind.
const EXAMPLES_MAX: usize = 6;
/// The most steps that are remembered as noise.
const NOISE_MAX: usize = 2_000;
/// Two recoveries of one state may differ by this many steps. Beyond that, the shorter one was cut short.
const BY_CHANCE_MAX: usize = 12;

/// How a recovery differs from the baseline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredDifference", into = "StoredDifference")]
pub(crate) struct Difference {
    /// How the recovery fails, if the baseline does not fail that way. Its steps then don't matter.
    pub failure: Option<RecoveryFailure>,
    /// The steps that only this recovery has.
    pub added: BTreeSet<String>,
    /// The steps that only the baseline has.
    pub(super) missing: BTreeSet<String>,
}

/// The states of one role with the same recovery.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RecoveryKind {
    pub id: u32,
    pub role: usize,
    pub difference: Difference,
    /// How many crash states have this recovery.
    pub states: u64,
    /// The faults that lead to such a state, the most reliable first.
    pub examples: Vec<Example>,
    /// The number of its runs in a cluster.
    pub tries: u32,
}

/// A fault that leads to a kind of recovery: a crash state in a situation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Example {
    pub situation: String,
    pub state: CrashState,
    /// Lower ranks are more likely to give the same state again.
    pub rank: u32,
}

/// All kinds of recovery that screening has found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RecoveryKinds {
    pub all: Vec<RecoveryKind>,
    /// The steps in which two recoveries of one state have differed, such as those of timers.
    noise: BTreeSet<String>,
}

impl Difference {
    /// Whether a recovery in another run is of this kind. It may do more, since that run had other data.
    pub(crate) fn is_shown_by(&self, recovery: &Recovery) -> bool {
        match &self.failure {
            Some(failure) if failure.kind == FailureKind::Unready => !recovery.is_ready,
            Some(failure) => recovery.failure.as_ref() == Some(failure),
            None => self.added.is_subset(&recovery.steps) && self.missing.is_disjoint(&recovery.steps),
        }
    }

    /// The id of the recoveries of a role with this difference. Learned files have these ids, so the hashed text is
    /// frozen.
    fn id(&self, role: usize) -> u32 {
        let Self { failure, added, missing } = self;
        let failure = failure.as_ref().map(|failure| &failure.text);
        let text = format!("{role} Difference {{ failure: {failure:?}, added: {added:?}, missing: {missing:?} }}");
        of_bytes(text.as_bytes()) as u32
    }
}

impl RecoveryKinds {
    /// How a recovery differs from the baseline, apart from noise.
    pub(crate) fn difference(&self, recovery: &Recovery, baseline: &Recovery) -> Difference {
        let mut failure = if recovery.failure == baseline.failure { None } else { recovery.failure.clone() };
        if baseline.is_ready && !recovery.is_ready {
            failure.get_or_insert_with(|| RecoveryFailure::new(FailureKind::Unready, "does not become ready"));
        }
        if failure.is_some() {
            return Difference { failure, ..Difference::default() };
        }

        let steps_only_in = |one: &Recovery, other: &Recovery| &(&one.steps - &other.steps) - &self.noise;
        Difference { failure, added: steps_only_in(recovery, baseline), missing: steps_only_in(baseline, recovery) }
    }

    pub(crate) fn has(&self, role: usize, difference: &Difference) -> bool {
        self.all.iter().any(|kind| kind.role == role && kind.difference == *difference)
    }

    /// Returns what two recoveries of one state have in common. Kinds that differ only by chance become one.
    pub(crate) fn reconcile(&mut self, mut one: Recovery, other: Recovery) -> Recovery {
        if one.failure != other.failure || one.is_ready != other.is_ready {
            // One was cut short, perhaps by a busy host, so the steps that it lacks are no noise. Prefer the one that
            // got further.
            return if other.failure.is_none() && other.is_ready >= one.is_ready { other } else { one };
        }
        if one.steps.len().abs_diff(other.steps.len()) > BY_CHANCE_MAX {
            return if other.steps.len() > one.steps.len() { other } else { one };
        }

        // The steps that only one of them has come by chance.
        let room = NOISE_MAX.saturating_sub(self.noise.len());
        self.noise.extend(one.steps.symmetric_difference(&other.steps).take(room).cloned());
        self.remove_noise();
        one.steps.retain(|step| other.steps.contains(step));
        one
    }

    /// Adds the kinds of another shard or search. Both may have inherited a kind, so of two counts the greater one
    /// stays.
    pub(crate) fn unite(&mut self, mut other: Self) {
        let room = NOISE_MAX.saturating_sub(self.noise.len());
        self.noise.extend((&other.noise - &self.noise).into_iter().take(room));
        other.noise.clone_from(&self.noise);
        self.remove_noise();
        other.remove_noise();

        for theirs in other.all {
            match self.all.iter_mut().find(|kind| kind.role == theirs.role && kind.difference == theirs.difference) {
                Some(ours) => ours.unite(theirs),
                None => self.merge(theirs),
            }
        }
    }

    /// Takes the noise out of all differences, and merges the kinds that then are equal.
    fn remove_noise(&mut self) {
        for mut kind in std::mem::take(&mut self.all) {
            kind.difference.added.retain(|step| !self.noise.contains(step));
            kind.difference.missing.retain(|step| !self.noise.contains(step));
            self.merge(kind);
        }
    }

    /// Like [`Self::reconcile`], for the baseline. If its node exited only once, a busy host has cut the other recovery
    /// short. Without that exit, every state that has it too would count as a failed recovery.
    pub(crate) fn reconcile_baseline(&mut self, one: Recovery, other: Recovery) -> Recovery {
        let has_exited = |recovery: &Recovery| recovery.failure.is_some() && !recovery.is_endless();
        let is_undecided = |recovery: &Recovery| !has_exited(recovery) && !recovery.is_ready;
        if has_exited(&one) && is_undecided(&other) {
            one
        } else if has_exited(&other) && is_undecided(&one) {
            other
        } else {
            self.reconcile(one, other)
        }
    }

    /// Adds this many states with a difference, and the faults that lead to them.
    pub(crate) fn add(&mut self, role: usize, difference: Difference, states: u64, examples: Vec<Example>) {
        let id = difference.id(role);
        self.merge(RecoveryKind { id, role, difference, states, examples, tries: 0 });
    }

    /// Adds to the kind with the same role and difference, or else adds a new kind if there is room.
    fn merge(&mut self, mut new: RecoveryKind) {
        let kinds_with_same_result = self.all.iter().filter(|kind| kind.fails() == new.fails()).count();
        match self.all.iter_mut().find(|kind| kind.role == new.role && kind.difference == new.difference) {
            Some(known) => {
                known.states = known.states.saturating_add(new.states);
                new.examples.retain(|example| !known.examples.contains(example));
                known.examples.append(&mut new.examples);
                known.sort_examples();
            }
            None if kinds_with_same_result < KINDS_MAX => {
                new.sort_examples();
                self.all.push(new);
            }
            None => {}
        }
    }
}

impl RecoveryKind {
    /// Whether the node fails to start. To refuse a damaged file is no failure.
    pub(crate) fn fails(&self) -> bool {
        let needs_damage = self.examples.iter().all(|example| matches!(example.state, CrashState::Damaged { .. }));
        self.difference.failure.as_ref().is_some_and(|failure| !needs_damage || failure.kind != FailureKind::Refusal)
    }

    /// Counts a run in a cluster. If that has missed this recovery, its example is demoted, so that the next run tries
    /// another.
    pub(crate) fn count_try(&mut self, is_met: bool) {
        self.tries = self.tries.saturating_add(1);
        if let Some(tried) = self.examples.first_mut().filter(|_| !is_met) {
            tried.rank = tried.rank.saturating_mul(4).saturating_add(8);
        }
        self.sort_examples();
    }

    fn unite(&mut self, other: Self) {
        self.states = self.states.max(other.states);
        self.tries = self.tries.max(other.tries);
        for theirs in other.examples {
            match self.examples.iter_mut().find(|ours| ours.situation == theirs.situation && ours.state == theirs.state)
            {
                // A try that misses only ever raises a rank.
                Some(ours) => ours.rank = ours.rank.max(theirs.rank),
                None => self.examples.push(theirs),
            }
        }
        self.sort_examples();
    }

    fn sort_examples(&mut self) {
        self.examples.sort_by_key(|example| example.rank);
        self.examples.truncate(EXAMPLES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::{FailureKind, Recovery, RecoveryFailure, RecoveryKinds};

    fn recovery(steps: &str, failure: Option<&str>) -> Recovery {
        let steps = steps.split(' ').map(str::to_owned).collect();
        Recovery {
            steps,
            failure: failure.map(|text| RecoveryFailure::new(FailureKind::Crash, text)),
            ..Recovery::default()
        }
    }

    #[test]
    fn only_a_failure_that_the_quiet_state_lacks_is_a_suspect() {
        let baseline = recovery("open", Some("no peers"));
        let failure = |words| {
            RecoveryKinds::default().difference(&recovery("open", words), &baseline).failure.map(|failure| failure.text)
        };
        assert_eq!([None, Some("no peers"), Some("bad log")].map(failure), [None, None, Some("bad log".to_owned())]);
    }

    #[test]
    fn a_quiet_state_keeps_its_exit_unless_its_node_has_also_become_ready() {
        let exits = || recovery("open", Some("no peers"));
        let failure = |one, other| RecoveryKinds::default().reconcile_baseline(one, other).failure;
        assert_eq!(failure(exits(), recovery("open", None)), exits().failure);
        assert_eq!(failure(recovery("open", None), exits()), exits().failure);
        assert_eq!(failure(exits(), Recovery { is_ready: true, ..recovery("open", None) }), None);
    }

    #[test]
    fn kinds_that_differ_by_chance_become_one() {
        let mut kinds = RecoveryKinds::default();
        for steps in ["open", "open tick", "open repair", "open repair tick", "tick"] {
            kinds.add(0, kinds.difference(&recovery(steps, None), &recovery("open", None)), 1, Vec::new());
        }
        kinds.reconcile(recovery("open repair", None), recovery("open", Some("is still busy")));
        assert_eq!(kinds.all.len(), 5);
        kinds.reconcile(recovery("open", None), recovery("open tick", None));
        assert_eq!(Vec::from_iter(kinds.all.iter().map(|kind| kind.states)), [2, 2, 1]);
        let shows = |steps| kinds.all[1].difference.is_shown_by(&recovery(steps, None));
        assert!(shows("open repair compact") && !shows("open"));
    }
}
