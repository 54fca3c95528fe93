//! Repeats a run alone if the runs beside it may have used up its memory.
//!
//! temblor chooses how many runs there are, and offers their nodes to the kernel's OOM killer. So such a kill says nothing about
//! the system, unless it happens again on an otherwise empty host. This holds for replays, shrinking and
//! explorations too, so all runs on real processes pass through here.

use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use temblor_checkers::status::ProcessStatus;
use temblor_checkers::table::{self, PropertyKind};

use super::execution::ExecutedRun;
use crate::executor::processes::Interrupts;
use crate::host::exit::Exit;
use crate::host::terminal::note;
use crate::store::crashes::crash_behind;
use crate::store::folder::RunFolder;
use crate::store::ranking::{Violation, is_outage, violations};
use crate::store::record::RunRecord;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// How often a waiting run checks whether it may begin.
const INTERVAL: Duration = Duration::from_millis(20);

static RUNS: Mutex<Runs> = Mutex::new(Runs { running: 0, begun: 0, reservations: 0, repeated: 0 });

/// The runs of this process on real processes.
struct Runs {
    running: usize,
    begun: u64,
    /// The runs that are alone, or wait to be. No other run begins meanwhile.
    reservations: usize,
    repeated: u64,
}

/// Counts a run as running for as long as it lives.
struct Permit {
    /// The number of runs that had begun with this one.
    begun: u64,
    had_company: bool,
}

/// Keeps new runs from beginning for as long as it lives.
struct Reservation;

/// How many runs were repeated so far.
pub(crate) fn repeated_runs() -> u64 {
    runs().repeated
}

/// Does other work that starts nodes. It counts as a run beside the others, and waits while one is repeated.
pub(super) fn beside_runs<T>(interrupts: &Interrupts, work: impl FnOnce() -> T) -> T {
    let _permit = Permit::when(|runs| runs.reservations == 0, interrupts);
    work()
}

/// Executes a run in its folder. If it has to be repeated, `reopen` makes the folder anew.
pub(super) fn execute(
    folder: RunFolder,
    interrupts: &Interrupts,
    reopen: impl FnOnce() -> Result<RunFolder>,
    mut execute_in: impl FnMut(RunFolder) -> Result<ExecutedRun>,
) -> Result<ExecutedRun> {
    let permit = Permit::when(|runs| runs.reservations == 0, interrupts);
    let first = execute_in(folder)?;
    if !permit.has_had_company() || !may_have_lacked_memory(&first.record) {
        return Ok(first);
    }

    let _reservation = Reservation::new();
    drop(permit);
    note("the kernel killed a process for lack of memory; repeating an affected run alone");

    // After an interrupt, the repetition ends at once and has no verdict.
    let _alone = Permit::when(|runs| runs.running == 0, interrupts);
    let path = first.record.path();
    std::fs::remove_dir_all(path).with_context(|| format!("failed to remove {}", path.display()))?;
    let second = execute_in(reopen()?)?;
    if may_have_lacked_memory(&second.record) {
        note("the repeated run was out of memory too, although it ran alone");
    }
    Ok(second)
}

/// Whether a run is not clean, and the OOM kills during it can explain all that is wrong.
fn may_have_lacked_memory(run: &RunRecord) -> bool {
    if run.facts().oom_kills == 0 || Exit::from(run.verdict()) == Exit::Clean {
        return false;
    }
    let all = violations(run.verdict());
    let first_kill_ns = all.iter().filter_map(|violation| time_of_kill(*violation, run)).min();

    // The kills may have hit other runs, so they excuse only what follows a kill in this one.
    all.into_iter().all(|violation @ (property, witness)| match property.property.as_str() {
        // A panic is the system's own, whatever has happened beside it.
        "survives" => time_of_kill(violation, run).is_some(),
        _ if is_killed_test(violation, run) => true,
        name if !may_follow_from_kill(name) => false,
        _ => first_kill_ns.is_some_and(|kill_ns| witness.steps.iter().any(|step| step.time >= kill_ns)),
    })
}

/// A node that stops may keep something from happening, but can't make a wrong thing happen.
fn may_follow_from_kill(property: &str) -> bool {
    let is_safety = table::find(property).is_none_or(|checker| checker.kind == PropertyKind::Safety);
    !is_safety || is_outage(property) || property == TESTS_PASS
}

/// The time at which a node got SIGKILL, if that is what a violation is about, in ns.
fn time_of_kill(violation: Violation<'_>, run: &RunRecord) -> Option<u64> {
    let crash = crash_behind(violation, run.path(), || run.events().ok())?;
    is_sigkill(crash.status.as_deref()).then_some(crash.time_ns)
}

/// Whether a violation only says that a test got SIGKILL. That explains no other failure, not even of its own cases.
fn is_killed_test((property, witness): Violation<'_>, run: &RunRecord) -> bool {
    let Some(steps) = run.judged.steps_of(witness) else { return false };
    property.property == TESTS_PASS && !steps.details().is_test_case && is_sigkill(steps.details().status.as_deref())
}

fn is_sigkill(status: Option<&str>) -> bool {
    status.is_some_and(|status| ProcessStatus::parse(status).signal() == ProcessStatus::KILLED.signal())
}

impl Permit {
    /// Waits until a run may begin, or is interrupted.
    fn when(may_begin: impl Fn(&Runs) -> bool, interrupts: &Interrupts) -> Self {
        loop {
            let mut runs = runs();
            if may_begin(&runs) || interrupts.count() > 0 {
                runs.running += 1;
                runs.begun += 1;
                return Self { begun: runs.begun, had_company: runs.running > 1 };
            }
            drop(runs);
            thread::sleep(INTERVAL);
        }
    }

    fn has_had_company(&self) -> bool {
        self.had_company || runs().begun > self.begun
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        runs().running -= 1;
    }
}

impl Reservation {
    fn new() -> Self {
        let mut runs = runs();
        runs.reservations += 1;
        runs.repeated += 1;
        Self
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        runs().reservations -= 1;
    }
}

fn runs() -> MutexGuard<'static, Runs> {
    RUNS.lock().expect("counting can't panic")
}
