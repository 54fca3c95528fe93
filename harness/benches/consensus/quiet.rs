//! Runs of an unchanged algorithm under all faults of its model: alarms, and what was not decided.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use serde_json::{Value, json};
use temblor::internal::{Executor, RunOutcome, Subject, Trials, varied};
use temblor_workloads::faults::class_of;

/// Seeds for these figures, which nothing was tuned with.
const SEEDS: u64 = 5_000_000_000;
/// How long real processes run, where nobody says, minutes.
const MINUTES: u64 = 30;
/// The fewest broadcasts for a run to count.
const BROADCASTS_MIN: u64 = 100;
/// The fewest senders for a run to count.
const SENDERS_MIN: usize = 3;

/// The results of runs of a correct algorithm.
#[derive(Default)]
struct Quiet {
    /// Runs that count.
    runs: u64,
    /// Runs that don't count: they had too few broadcasts, senders or answers, or a fault class had no effect.
    untested: u64,
    operations: u64,
    deliveries: u64,
    /// Affected frames, by fault.
    hits: BTreeMap<String, u64>,
    /// Seeds of runs with a violation.
    alarms: Vec<u64>,
    /// Seeds of runs in which something promised could not be judged.
    unknown: Vec<u64>,
}

impl Quiet {
    /// Runs the plan of this seed, and adds the result.
    fn add_run(&mut self, trials: &Trials<'_>, seed: u64) {
        let plan = varied(trials.executor(), trials.system, seed).expect("a bundled algorithm has plans");
        let verdict = trials.run(&plan).expect("a drawn plan runs").verdict;
        let counts = &verdict.counts;
        let outcome = RunOutcome::of(&verdict);
        if outcome == RunOutcome::Failed {
            self.alarms.push(seed);
        }

        let senders = BTreeSet::from_iter(plan.operations.iter().map(|operation| &operation.node));
        let had_effect = |class| counts.hits.get(class).is_some_and(|hits| *hits > 0);
        if counts.invoked < BROADCASTS_MIN
            || senders.len() < SENDERS_MIN.min(plan.nodes.len())
            || !plan.faults.iter().all(|fault| had_effect(class_of(&fault.fault)))
            || outcome.gap().is_some_and(|gap| !gap.is_empty_run())
        {
            self.untested += 1;
            return;
        }

        if matches!(outcome, RunOutcome::Untested(_) | RunOutcome::NoVerdict(_)) {
            self.unknown.push(seed);
        }
        self.runs += 1;
        self.operations += counts.invoked;
        self.deliveries += counts.deliveries;
        for (fault, hits) in &counts.hits {
            *self.hits.entry(fault.clone()).or_default() += hits;
        }
    }
}

/// This many runs that count, in virtual time.
pub(crate) fn runs(subject: Subject<'_>, executor: Executor, count: u64) -> Value {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let trials = Trials::new(subject, executor, folder.path()).expect("virtual time");
    let (begun, mut quiet) = (Instant::now(), Quiet::default());
    for seed in SEEDS.. {
        if quiet.runs >= count {
            break;
        }
        quiet.add_run(&trials, seed);
    }
    as_json(&quiet, begun)
}

/// Consecutive runs on real processes for this long; with the harness's own share of the processor time.
pub(crate) fn on_processes(subject: Subject<'_>) -> Value {
    let minutes = std::env::var("TEMBLOR_MINUTES").ok().and_then(|text| text.parse().ok()).unwrap_or(MINUTES);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let trials = Trials::on_processes(subject, Path::new(folder.path()));
    let (begun, mut quiet) = (Instant::now(), Quiet::default());
    let (own, others) = (used(UsageWho::RUSAGE_SELF), used(UsageWho::RUSAGE_CHILDREN));
    for seed in SEEDS.. {
        if begun.elapsed() >= Duration::from_secs(60 * minutes) {
            break;
        }
        quiet.add_run(&trials, seed);
    }
    let (own, others) = (used(UsageWho::RUSAGE_SELF) - own, used(UsageWho::RUSAGE_CHILDREN) - others);
    let mut value = as_json(&quiet, begun);
    value["minutes"] = json!(minutes);
    value["harness_share_of_cpu"] = json!((own / (own + others) * 100.0).round() / 100.0);
    value
}

fn as_json(quiet: &Quiet, begun: Instant) -> Value {
    json!({
        "runs": quiet.runs, "alarms": quiet.alarms, "unknown": quiet.unknown, "idle": quiet.untested,
        "operations": quiet.operations, "deliveries": quiet.deliveries, "bites": quiet.hits,
        "seconds": begun.elapsed().as_secs(),
    })
}

/// Processor time, s.
fn used(who: UsageWho) -> f64 {
    let usage = getrusage(who).expect("usage is always known");
    (usage.user_time().num_microseconds() + usage.system_time().num_microseconds()) as f64 / 1e6
}
