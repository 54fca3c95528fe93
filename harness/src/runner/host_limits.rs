//! Whether a run has met a limit of the host, and whether that can explain all that is wrong with it.
//!
//! temblor chooses how many runs there are, and offers their nodes to the kernel's OOM killer. So such a kill, or a
//! refused thread, says nothing about the system unless it happens again on an otherwise empty host.

use std::fmt;
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use temblor_checkers::status::ProcessStatus;
use temblor_checkers::table::{self, PropertyKind};

use crate::executor::processes::RunEnd;
use crate::host::exit::Exit;
use crate::host::info::oom_kills;
use crate::host::limits::{Limit, TaskWatch};
use crate::host::text::counted;
use crate::store::crashes::crash_behind;
use crate::store::failure_kinds::FailureKind;
use crate::store::ranking::{Violation, is_outage, violations};
use crate::store::record::RunRecord;
use crate::store::record::facts::ReachedLimit;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// How often a run checks whether a limit on tasks was reached.
const INTERVAL: Duration = Duration::from_millis(50);
/// How long before the record of a crash a test may lose its connection, in ns. The kernel closes the sockets of a
/// process before it tells the parent, so the test's failure usually comes first.
const CRASH_RECORD_DELAY_NS: u64 = 2_000_000_000;
/// How the C library, shells, Python, Java and Go say that they got no thread or process.
const REFUSALS: [&str; 6] = [
    "resource temporarily unavailable",
    "cannot fork",
    "can't start new thread",
    "unable to create native thread",
    "unable to create new native thread",
    "failed to create new os thread",
];
/// The properties of liveness that a wrong value violates, and not only a missing one.
const OF_VALUES: [&str; 3] = ["counter-sums", "transfers-survive", "replicas-agree"];

/// A limit on tasks that was reached. It is also the context of a run's error, which the limit may have caused.
#[derive(Debug)]
struct TaskLimit {
    /// The time of the last check that found no limit reached.
    since: SystemTime,
    /// The limit in words.
    words: String,
}

impl fmt::Display for TaskLimit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} was reached during this run", self.words)
    }
}

/// Awaits a run on real processes, and adds the limits that were reached meanwhile to its facts and notes. The run is
/// boxed, because further copies of it would overflow the stack of a test's thread.
pub(super) async fn watch(run: Pin<Box<impl Future<Output = Result<RunEnd>>>>) -> Result<RunEnd> {
    let earlier_kills = oom_kills();
    let (ending, task_limit) = watch_tasks(run).await;
    let mut ending = match (ending, task_limit) {
        (Ok(ending), None) => ending,
        (Ok(mut ending), Some(limit)) => {
            // Convert the time of day to the time of the run.
            let since_ms = limit.since.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
            let run_ms = since_ms - ending.facts.began_unix_ms.unwrap_or(since_ms);
            let time_ns = run_ms.max(0) as u64 * 1_000_000;
            ending.facts.task_limit = Some(ReachedLimit { time_ns, note: limit.to_string() });
            ending.notes.push(limit.to_string());
            ending
        }
        (Err(error), None) => return Err(error),
        (Err(error), Some(limit)) => return Err(error.context(limit)),
    };

    ending.facts.oom_kills = oom_kills().saturating_sub(earlier_kills);
    if ending.facts.oom_kills > 0 {
        let processes = counted(ending.facts.oom_kills, "process", "processes");
        ending.notes.push(format!("the kernel killed {processes} for lack of memory during this run"));
    }
    Ok(ending)
}

/// Awaits a run, and returns its result with the first limit on tasks that was reached meanwhile.
async fn watch_tasks<T>(mut run: impl Future<Output = T> + Unpin) -> (T, Option<TaskLimit>) {
    let mut since = SystemTime::now();
    let Some(mut watch) = TaskWatch::begin() else { return (run.await, None) };
    loop {
        let ended = tokio::time::timeout(INTERVAL, &mut run).await.ok();
        let now = SystemTime::now();
        match (ended, watch.look().map(|words| TaskLimit { since, words })) {
            (Some(ended), limit) => return (ended, limit),
            (None, Some(limit)) => return (run.await, Some(limit)),
            (None, None) => since = now,
        }
    }
}

/// The limit that may have caused a run's error.
pub(crate) fn limit_behind_error(error: &anyhow::Error) -> Option<Limit> {
    error.is::<TaskLimit>().then_some(Limit::Tasks)
}

/// The limit that can explain all that is wrong with a run, unless the run is clean.
pub(crate) fn limit_behind(run: &RunRecord) -> Option<Limit> {
    if Exit::from(run.verdict()) == Exit::Clean {
        return None;
    }
    if run.facts().oom_kills > 0 && follows_from_oom_kills(run) {
        return Some(Limit::Memory);
    }
    run.facts().task_limit.as_ref().filter(|limit| follows_from_task_limit(run, limit.time_ns)).map(|_| Limit::Tasks)
}

/// Whether kills by the kernel's OOM killer can explain all violations of a run.
fn follows_from_oom_kills(run: &RunRecord) -> bool {
    let all = violations(run.verdict());
    let first_kill_ns = all.iter().filter_map(|violation| time_of_kill(*violation, run)).min();

    // The kills may have hit other runs, so they excuse only what follows a kill in this one.
    all.into_iter().all(|violation @ (property, _)| match property.property.as_str() {
        // Only a node that got SIGKILL is excused. Any other crash is the system's own bug.
        "survives" => time_of_kill(violation, run).is_some(),
        _ if is_killed_test(violation) => true,
        name if !may_follow_from_kill(name) => false,
        _ => first_kill_ns.is_some_and(|kill_ns| follows_crash(violation, kill_ns)),
    })
}

/// Whether a limit on tasks, reached at this time, can explain all violations of a run. A program that is refused a
/// thread may crash in any way, or stop serving.
fn follows_from_task_limit(run: &RunRecord, limit_ns: u64) -> bool {
    let all = violations(run.verdict());
    let crash_ns = |violation| crash_behind(violation, run.path(), || run.events().ok()).map(|crash| crash.time_ns);
    let first_crash_ns = all.iter().filter_map(|violation| crash_ns(*violation)).min();

    all.into_iter().all(|violation @ (property, witness)| {
        let lasts_until = |time_ns| witness.steps.iter().any(|step| step.time >= time_ns);
        match (crash_ns(violation), property.property.as_str()) {
            (Some(crash_ns), _) => crash_ns >= limit_ns,
            // A test may have failed because it found wrong data, so it must quote a refusal or follow a crash.
            (None, TESTS_PASS) => {
                let was_refused = REFUSALS.iter().any(|text| witness.sentence.to_lowercase().contains(text));
                let follows_a_crash = first_crash_ns.is_some_and(|crash_ns| follows_crash(violation, crash_ns));
                lasts_until(limit_ns) && (was_refused || follows_a_crash)
            }
            (None, name) if is_outage(name) => lasts_until(limit_ns),
            (None, name) => may_follow_from_kill(name) && first_crash_ns.is_some_and(lasts_until),
        }
    })
}

/// Whether a violation lasts until a crash that was recorded at this time. A test may fail a little earlier, unless its
/// message is about something else than its connection.
fn follows_crash((property, witness): Violation<'_>, recorded_ns: u64) -> bool {
    let is_of_connection = |message: &str| FailureKind::of(message, "", false) == FailureKind::Connection;
    let may_have_lost_connection =
        property.property == TESTS_PASS && witness.details.message.as_deref().is_none_or(is_of_connection);
    let delay_ns = if may_have_lost_connection { CRASH_RECORD_DELAY_NS } else { 0 };
    witness.steps.iter().any(|step| step.time.saturating_add(delay_ns) >= recorded_ns)
}

/// Whether a killed node can violate this property. It may keep something from happening, but can't make a wrong thing
/// happen.
fn may_follow_from_kill(property: &str) -> bool {
    let is_liveness = table::find(property).is_some_and(|checker| checker.kind == PropertyKind::Liveness);
    is_liveness && !OF_VALUES.contains(&property) || is_outage(property) || property == TESTS_PASS
}

/// The time at which a node got SIGKILL, if that is what a violation is about, in ns.
fn time_of_kill(violation: Violation<'_>, run: &RunRecord) -> Option<u64> {
    let crash = crash_behind(violation, run.path(), || run.events().ok())?;
    is_sigkill(crash.status.as_deref()).then_some(crash.time_ns)
}

/// Whether a violation only says that a test got SIGKILL. That explains no other failure, not even of its own cases.
fn is_killed_test((property, witness): Violation<'_>) -> bool {
    property.property == TESTS_PASS && !witness.details.is_test_case && is_sigkill(witness.details.status.as_deref())
}

fn is_sigkill(status: Option<&str>) -> bool {
    status.is_some_and(|status| ProcessStatus::parse(status).signal() == ProcessStatus::KILLED.signal())
}
