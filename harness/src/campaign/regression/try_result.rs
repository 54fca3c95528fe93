//! Decides what one run shows about a saved failure. A pass is only a clean try if the system served requests, the
//! faults had an effect, and the property was exercised.
//!
//! The entry point is [`TryJudge::result_of`]. For the system's own tests, the shape of a failure is `TEST: CASE`, and
//! for its assertions it is the message.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use temblor_checkers::status::ProcessStatus;
use temblor_checkers::verdict::{Judgement, PropertyVerdict, Standing};
use temblor_workloads::draw::items::Step;
use temblor_workloads::plan::{Anchor, Ask, Fault, Kind, Plan, Seen, When};

use super::send_rate::sends_per_hour;
use crate::campaign::records::identity::Symptom;
use crate::config::options::Executor;
use crate::run::coverage::behaviours::Observed;
use crate::runner::engine::cause::{Cause, causes, without_suite};
use crate::runner::engine::effects::{Effects, miss_in_words};
use crate::runner::engine::outcome::{Gap, RunOutcome, reason};
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::ExecutedRun;
use crate::runner::expected::{SERVICE_PROPERTIES, describes, sort};
use crate::runner::sources::feedback::observed_in;
use crate::store::load_failures::LoadFailure;
use crate::store::ranking::{Violation, violations};
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The checkers cut the name of a test, and a whole shape, after this many characters.
const TEST_NAME_MAX: usize = 40;
const SHAPE_MAX: usize = 200;
/// Among more than `FEW_KINDS` of background requests, one with under `SUCCESSES_MIN` successes may fail by chance.
const FEW_KINDS: usize = 3;
const SUCCESSES_MIN: u64 = 3;
/// The senders of a clean try are at most this many times slower than those of the failed run.
const SLOWDOWN_MAX: u64 = 2;

/// What a run shows.
#[derive(Clone, Debug)]
pub(in crate::campaign) enum TryResult {
    /// The run has the saved failure.
    Returned(ReturnedFailure),
    /// Another failure came in its place, and may hide it.
    Hidden(Cause),
    /// The system served, the property was exercised, and the faults happened. Another property may have been violated.
    Clean {
        unrelated: Option<Cause>,
        /// The plan's faults on remote calls, moved to similar calls, if the run has recorded those.
        similar: Vec<Fault>,
    },
    /// The run passed, but could not have shown the failure, for this reason.
    Untested(String),
    /// The run passed, but aimed faults missed their steps. These are the same faults at the steps that the run had.
    StepGone { why: String, instead: Vec<Fault> },
    /// The run has no verdict on the failure, for this reason.
    NoVerdict(String),
}

/// The failure, as a run shows it now.
#[derive(Clone, Debug)]
pub(in crate::campaign) struct ReturnedFailure {
    pub cause: Cause,
    /// The property and shape of each violation in the run.
    pub symptoms: BTreeSet<Symptom>,
    /// Whether the user has declared the failure as expected.
    pub is_expected: bool,
}

/// What has to happen in a run for its pass to be a clean try.
#[derive(Clone, Debug)]
pub(in crate::campaign) enum CleanTryCondition {
    /// For a saved plan: all that happened when it failed.
    AsBefore {
        /// The ids of the faults that had no effect then either.
        ineffective_faults: BTreeSet<u32>,
        /// How often each kind of background requests succeeded.
        background: BTreeMap<String, u64>,
        /// The rate at which the system's own programs sent messages, if they did, and if it was saved.
        sends_per_hour: Option<u64>,
    },
    /// For a random plan, some of whose faults always miss.
    AnyFault,
    /// For a random plan in place of one with dequeues. Some random plans only dequeue in the final reads.
    AnyFaultWithDequeues,
}

impl CleanTryCondition {
    /// What a random plan needs to stand in for these saved ones.
    pub(crate) fn in_place_of<'a>(mut saved: impl Iterator<Item = &'a Plan>) -> Self {
        if saved.any(has_dequeues) { Self::AnyFaultWithDequeues } else { Self::AnyFault }
    }

    fn lacks_requests(&self, plan: &Plan) -> bool {
        matches!(self, Self::AnyFaultWithDequeues) && !has_dequeues(plan)
    }
}

fn has_dequeues(plan: &Plan) -> bool {
    plan.operations.iter().any(|operation| operation.ask == Ask::Dequeue)
}

/// Whether a plan's broadcasts wait for its first start, while the time of its faults goes on.
fn holds_broadcasts_back(plan: &Plan) -> bool {
    plan.surroundings.from_first_start && plan.operations.iter().any(|operation| operation.ask == Ask::Broadcast)
}

/// Decides what the runs of one plan show about a saved failure.
pub(in crate::campaign) struct TryJudge<'a> {
    pub saved: &'a Cause,
    pub settings: &'a RunSettings,
    pub plan: &'a Plan,
    pub needed: &'a CleanTryCondition,
}

impl TryJudge<'_> {
    /// What a finished run shows about the saved failure.
    pub(crate) fn result_of(&self, run: &ExecutedRun) -> TryResult {
        let record = &run.record;
        let mut expected = self.settings.system.expected_failures();
        let unexpected = sort(&expected, &record.verdict, record.path()).others;
        if let Some(failure) = self.find_return(&unexpected, run) {
            return TryResult::Returned(failure);
        }

        // The failure may be among the expected violations. Drop the entries that describe the saved failure, and
        // search the violations that no other entry matches. Any unexpected violation takes precedence.
        if unexpected.is_empty() {
            expected.retain(|entry| !describes(entry, self.saved));
            let uncovered = sort(&expected, &record.verdict, record.path()).others;
            if let Some(failure) = self.find_return(&uncovered, run) {
                return TryResult::Returned(ReturnedFailure { is_expected: true, ..failure });
            }
        }

        // The saved failure is absent. Another violation may hide it, or be unrelated.
        let result_if_absent =
            self.result_without_failure(run).unwrap_or_else(|error| TryResult::NoVerdict(format!("{error:#}")));
        let Some(other) = causes(&unexpected, record).into_iter().next() else { return result_if_absent };
        let may_be_hidden = unexpected.iter().any(|(judged, _)| self.may_be_hidden_by(&judged.property));
        match result_if_absent {
            TryResult::Clean { similar, .. } if !may_be_hidden => TryResult::Clean { unrelated: Some(other), similar },
            _ => TryResult::Hidden(other),
        }
    }

    /// The saved failure, if it is among these violations of a run.
    fn find_return(&self, candidates: &[Violation<'_>], run: &ExecutedRun) -> Option<ReturnedFailure> {
        let (cause, _) = self.saved.find_in(candidates, &run.record)?;
        let symptoms = violations(run.record.verdict()).into_iter().map(Symptom::of).collect();
        Some(ReturnedFailure { cause, symptoms, is_expected: false })
    }

    /// Whether a violation of this property may hide the failure. After a crash or outage, a run may not reach it.
    fn may_be_hidden_by(&self, property: &str) -> bool {
        // A crash violates `survives`, and an outage violates the properties in `SERVICE_PROPERTIES`.
        property == self.saved.property || property == "survives" || SERVICE_PROPERTIES.contains(&property)
    }

    /// What a run without the saved failure proves: it is a clean try, untested, or has no verdict.
    fn result_without_failure(&self, run: &ExecutedRun) -> Result<TryResult> {
        let verdict = run.record.verdict();
        let property = &self.saved.property;
        let judged = verdict.properties.iter().find(|judged| judged.property == *property);
        let Some(judged) = judged.filter(|judged| judged.standing != Standing::NotPromised) else {
            return Ok(TryResult::NoVerdict(format!("the system does not promise {property}")));
        };

        // The run needs a verdict. In virtual time, one on this property is enough, because a small plan leaves the
        // same other properties unknown in every run. Whether the run has exercised the failure's own property is
        // checked below.
        let outcome = RunOutcome::with_exit(&run.record.verdict, run.exit());
        let is_virtual = self.settings.executor != Executor::Processes;
        let is_excused = is_virtual && judged.judgement == Judgement::Valid && !outcome.never_started();
        if run.is_aborted || matches!(outcome, RunOutcome::NoVerdict(_)) && !is_excused {
            return Ok(TryResult::NoVerdict(reason(verdict)));
        }

        // List the faults that had no effect, though the try needs them. A random plan needs only one to have had any.
        let effects = Effects::of(&run.record)?;
        let mut missed = effects.missed(self.plan);
        match self.needed {
            CleanTryCondition::AsBefore { ineffective_faults, .. } => {
                missed.retain(|fault| !ineffective_faults.contains(&fault.id))
            }
            _ if missed.len() < self.plan.faults.len() => missed.clear(),
            _ => {}
        }

        // The system's tests, background requests or senders may have changed, so that they can't show the failure.
        if outcome != RunOutcome::Failed
            && let Some(why) = self.changed_test(run)
        {
            return Ok(TryResult::NoVerdict(why));
        }
        if let Some(why) = self.failing_background(run) {
            return Ok(TryResult::NoVerdict(why));
        }
        if let Some(why) = self.lighter_load(run)? {
            return Ok(TryResult::NoVerdict(why));
        }

        // A fault that is aimed at a step has missed it. Offer the steps that the run had instead.
        if let Some(first) = missed.iter().find(|fault| fault.step().is_some()) {
            let observed = observed_in(run, &self.plan.nodes);
            let instead = missed.iter().flat_map(|fault| fault.aimed_at(&steps(self.plan, fault, &observed))).collect();
            return Ok(TryResult::StepGone { why: miss_in_words(first), instead });
        }

        let untested = why_not_served(run, &outcome)
            .or_else(|| missed.first().map(|fault| miss_in_words(fault)))
            .or_else(|| self.why_unexercised(judged, run));
        Ok(untested.map_or_else(|| self.clean(run), TryResult::Untested))
    }

    /// Why the test that failed can't show the failure any more. No other plan could make up for that.
    fn changed_test(&self, run: &ExecutedRun) -> Option<String> {
        let Cause { property, shape, error, .. } = self.saved;
        if property != TESTS_PASS {
            return None;
        }

        // A test that runs as load may fail during faults, unless its message matches `fail-on`. A reworded message
        // would therefore look like a fix. `reached` has the run's coverage, including these tolerated failures.
        let tolerated =
            run.record.facts().reached.as_ref().map(|reached| reached.load_failures.clone()).unwrap_or_default();
        for LoadFailure { test, case, message, .. } in tolerated.assertions() {
            // Among many faults, the case may also fail in ways that have always been tolerated.
            let is_alike =
                self.plan.faults.len() == 1 || error.as_ref().is_some_and(|error| share_a_word(error, message));
            if is_alike && has_run(shape, test, &[case.clone()].into()) {
                return Some(format!(
                    "`{shape}` still fails, with a message that `fail-on` does not match: {message:?}"
                ));
            }
        }

        // The case is gone if its test has passed with other cases only. `tests` lists only the cases that passed, so
        // after a tolerated failure, a missing case may still have run.
        let tests = observed_in(run, &self.plan.nodes).tests;
        let has_other_cases =
            tests.iter().any(|(test, cases)| !cases.is_empty() && shape.starts_with(&format!("{test}: ")));
        let is_gone =
            has_other_cases && tolerated.is_empty() && !tests.iter().any(|(test, cases)| has_run(shape, test, cases));
        is_gone.then(|| format!("`{shape}` was skipped or did not run; if it was renamed, drop this failure"))
    }

    /// Names a kind of background requests that succeeded when the plan failed, and no longer does.
    fn failing_background(&self, run: &ExecutedRun) -> Option<String> {
        let CleanTryCondition::AsBefore { background: before, .. } = self.needed else { return None };
        let now = &run.record.facts().reached.as_ref()?.background;
        let least = if now.len() <= FEW_KINDS { 1 } else { SUCCESSES_MIN };
        let (kind, _) = before.iter().find(|(kind, count)| **count >= least && now.get(*kind) == Some(&0))?;
        Some(format!("the background request `{kind}` no longer succeeds"))
    }

    /// Compares the load with that of the failed run, if it is much lighter now.
    fn lighter_load(&self, run: &ExecutedRun) -> Result<Option<String>> {
        let CleanTryCondition::AsBefore { sends_per_hour: Some(before), .. } = *self.needed else { return Ok(None) };
        let now = sends_per_hour(self.plan, run.record.path())?;
        if now.saturating_mul(SLOWDOWN_MAX) >= before {
            return Ok(None);
        }
        let [before, now] = [before, now].map(|rate| rate as f64 / 3_600.0);
        Ok(Some(format!(
            "its load is too light: the senders tried {before:.2} messages a second when it failed, and {now:.2} now"
        )))
    }

    /// The result of a clean try. If remote calls were recorded, it names further calls to aim the faults at.
    fn clean(&self, run: &ExecutedRun) -> TryResult {
        let mut similar = Vec::new();
        if self.plan.surroundings.proxy_calls {
            let observed = observed_in(run, &self.plan.nodes);
            for fault in &self.plan.faults {
                similar.extend(fault.at_similar_calls(&steps(self.plan, fault, &observed)));
            }
        }
        TryResult::Clean { unrelated: None, similar }
    }

    /// Why a run did not exercise the property in the way that failed; `None` if it did.
    fn why_unexercised(&self, judged: &PropertyVerdict, run: &ExecutedRun) -> Option<String> {
        let Cause { property, shape, signature, .. } = self.saved;
        if self.needed.lacks_requests(self.plan) {
            return Some("no client dequeued during the faults".to_owned());
        }
        let is_about_starting = property == "survives" || property == "recovers";
        let is_saved_plan = matches!(self.needed, CleanTryCondition::AsBefore { .. });
        if is_saved_plan && !is_about_starting && holds_broadcasts_back(self.plan) {
            return Some("its broadcasts waited for the first start, so they may have missed its faults".to_owned());
        }
        // `down.properties` are violated only because some node was still down at the end.
        if run.record.verdict.down.properties.contains(property) {
            return Some("a node stayed down after another failure".to_owned());
        }

        let observed = || observed_in(run, &self.plan.nodes);
        let is_exercised = match property.as_str() {
            // A promise may also be out of force in one run, for example if the faults exceeded the system's model.
            _ if judged.standing != Standing::Promised || judged.judgement == Judgement::Unknown => false,
            TESTS_PASS => {
                let has_run = observed().tests.iter().any(|(test, cases)| has_run(shape, test, cases));
                return (!has_run).then(|| format!("`{shape}` was skipped or did not run"));
            }
            // A correct run never evaluates an assertion that marks unreachable code.
            ASSERTIONS_HOLD if signature.as_ref().is_some_and(|signature| signature.is_unreachable) => true,
            ASSERTIONS_HOLD => {
                let is_checked = observed().assertions.iter().any(|message| is_shape_of(shape, message));
                return (!is_checked).then(|| format!("the assertion \"{shape}\" was never evaluated"));
            }
            // Every restart exercises this property, but `exercised` only counts requests.
            "recovers" => true,
            // The checker knows why the run shows nothing, such as dequeues without a reply.
            _ if judged.exercised == 0 && judged.reason.is_some() => return judged.reason.clone(),
            // The checkers of broadcasts count only the deliveries that a fault disturbed.
            _ => judged.exercised > 0 || self.plan.faults.is_empty() && run.record.verdict().counts.deliveries > 0,
        };
        (!is_exercised).then(|| format!("nothing happened that could violate {property} in this way"))
    }
}

/// Why the system did not serve its clients in a run; `None` if it did.
fn why_not_served(run: &ExecutedRun, outcome: &RunOutcome) -> Option<String> {
    let verdict = run.record.verdict();
    match outcome {
        RunOutcome::Ok => None,
        RunOutcome::Failed if verdict.counts.acknowledged > 0 || verdict.counts.invoked == 0 => None,
        RunOutcome::Failed => Some("no request succeeded".to_owned()),
        // All that the run lacks is faults with an effect.
        _ if outcome.gap().is_some_and(Gap::lacks_only_faults) => None,
        _ => Some(reason(verdict)),
    }
}

/// Whether a shape of `tests-pass` names this test as a whole, or one of these cases of it.
fn has_run(shape: &str, test: &str, passed: &BTreeSet<String>) -> bool {
    let test =
        test.char_indices().nth(TEST_NAME_MAX).map_or(test.to_owned(), |(end, _)| format!("{}...", &test[..end]));
    let Some(part) = shape.strip_prefix(&format!("{test}: ")) else { return shape == test };
    // These words and exit statuses are about the whole test.
    if ["timeout", "more cases"].contains(&part) || ProcessStatus::parse(part) != ProcessStatus::Other {
        return true;
    }

    // Earlier releases saved `test: [suite] case` without the suite, so both forms match.
    passed.iter().map(|case| format!("{test}: {case}")).any(|now| {
        is_shape_of(shape, &now) || without_suite(TESTS_PASS, &now).is_some_and(|now| is_shape_of(shape, &now))
    })
}

/// Whether two messages of failed assertions have a significant word in common.
fn share_a_word(one: &str, other: &str) -> bool {
    significant_words(one).any(|word| significant_words(other).any(|other_word| other_word == word))
}

/// The words of a message, without short ones and forms of "assert" or "Assert".
fn significant_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphabetic()).filter(|word| word.len() > 3 && !word.contains("ssert"))
}

/// Whether a shape is this text, as the checkers cut it.
fn is_shape_of(shape: &str, text: &str) -> bool {
    shape.chars().eq(text.chars().take(SHAPE_MAX))
}

/// The steps that a fault could have hit: those of its node, while it was armed.
fn steps(plan: &Plan, fault: &Fault, observed: &Observed) -> Vec<Step> {
    let (from_us, awaited_node) = match &fault.when {
        When::AtUs(at_us) => (*at_us, None),
        // The fault waits for the next event of some kind, from `from_us` on, and perhaps at one node.
        When::After(Anchor { seen: Seen::Next { from_us, node, .. }, .. }) => (*from_us, node.as_ref()),
        When::After(_) => (0, None),
    };
    let node = match &fault.fault {
        Kind::CrashAtIo { node, .. }
        | Kind::StallAtIo { node, .. }
        | Kind::FsyncError { node, .. }
        | Kind::DiskFull { node, .. } => Some(node),
        _ => awaited_node,
    };
    let node = node.filter(|node| plan.nodes.contains(node));

    // Steps are recorded by scene. The fault is armed until a scene heals it.
    let first = plan.scenes.iter().filter(|scene| scene.at_us <= from_us).count();
    let scenes = first..=plan.scenes.iter().position(|scene| scene.heals.contains(&fault.id)).unwrap_or(usize::MAX);
    let mut events = Vec::new();
    for step in &observed.steps {
        if scenes.contains(&step.scene) && node.is_none_or(|node| *node == step.node) {
            events.push((step.at_us, step.event.as_str(), step.times));
        }
    }

    // If the run recorded no steps, use all log lines and disk calls that it observed, at any node and in any scene.
    if observed.steps.is_empty() {
        let spots = observed.sightings.iter().map(|sighting| &sighting.spot);
        events.extend(
            spots.map(|spot| (spot.after_start_us, &*spot.behaviour, spot.times.try_into().unwrap_or(u32::MAX))),
        );
    }
    [Step::of_events(events.into_iter()), observed.calls.steps(&scenes)].concat()
}

#[cfg(test)]
mod tests {
    use temblor_workloads::draw::{Wishes, draw};

    use super::CleanTryCondition;
    use crate::config::options::SystemArgs;
    use crate::systems::System;

    #[test]
    fn a_plan_without_dequeues_cannot_stand_in_for_one_with_them() {
        let args = SystemArgs { algorithm: "queue".to_owned(), over: None, fanout: None, http: false };
        let system = System::find(&args, None).unwrap();
        let setting = system.setting(system.node_names(3));
        let [with, without] = [1, 3].map(|seed| {
            let wishes = Wishes { workload: "queue".to_owned(), nemesis: vec!["kill".to_owned()], ..Wishes::default() };
            draw(&setting, &wishes, seed).unwrap()
        });
        let lacks = |saved, new| CleanTryCondition::in_place_of([saved].into_iter()).lacks_requests(new);
        assert!(lacks(&with, &without));
        assert!(!lacks(&with, &with) && !lacks(&without, &without) && !lacks(&without, &with));
    }
}
