//! The starts that screen a state, and that check which state a cluster's run has brought about.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use temblor_workloads::draw::items::CrashState;
use temblor_workloads::plan::Crash;

use super::candidates::Candidate;
use super::{Recording, Screener};
use crate::executor::processes::{FailureKind, Recovery, RecoveryFailure, Setup, Solo};
use crate::runner::engine::pool::Place;
use crate::runner::execution::block_on;
use crate::store::folder::RunFolder;
use crate::testbed::disk::served::DiskState;

/// A recovery is over after at least this idle time. The first one of a role is watched for longer, in case its node sleeps.
const QUIET_MIN: Duration = Duration::from_millis(80);
const FIRST_QUIET: Duration = Duration::from_millis(1_200);
/// A start is worth its processor time if that is short, or if a full run takes so many times as long.
const CPU_SHORT: Duration = Duration::from_millis(500);
const STARTS_PER_RUN: u32 = 4;

/// Where, and for how long, a thread may start nodes.
pub(crate) struct Site<'a> {
    pub scratch: &'a Path,
    pub place: &'a Place,
    pub goes_on: &'a dyn Fn() -> bool,
}

impl Site<'_> {
    pub(super) fn has_time(&self) -> bool {
        (self.goes_on)() && self.place.interrupts.count() == 0
    }
}

impl Screener {
    /// Screens these states. An error says why their role can't be screened.
    pub(super) fn screen(
        &self,
        recording: &Recording,
        batch: impl Iterator<Item = Candidate>,
        site: &Site<'_>,
    ) -> Result<()> {
        let Recording { item, captured, screened, .. } = recording;
        let screened = || screened.lock().expect("a panic ends the process");
        with_solo(recording, site, async |solo| {
            let idle = self.idle_time(solo, recording).await?;
            let quiet = self.quiet_recovery(solo, recording, idle).await?;
            for candidate in batch {
                let disk = candidate.disk(captured);
                // A node without files would be set up anew.
                if disk.is_empty() {
                    continue;
                }
                let known = screened().get(&disk.digest()).cloned();
                let is_new = known.is_none();
                let mut recovery = match known {
                    Some(known) => known,
                    None => recover(solo, &disk, boots(&candidate.state), idle).await?,
                };
                if is_new && !self.with_findings(|of| of.kinds.has(item.role(), &of.kinds.difference(&recovery, quiet)))
                {
                    // A repair may sleep for a while.
                    let idle = if quiet.is_ready && !recovery.is_ready { idle + 2 * FIRST_QUIET } else { idle };
                    let again = recover(solo, &disk, boots(&candidate.state), idle).await?;
                    recovery = self.with_findings(|findings| findings.kinds.reconcile(recovery, again));
                }
                let examples = candidate.examples(captured, item);
                if is_new {
                    self.count_state();
                }
                self.with_findings(|findings| {
                    findings.kinds.add(
                        item.role(),
                        findings.kinds.difference(&recovery, quiet),
                        is_new.into(),
                        examples,
                    );
                });
                screened().insert(disk.digest(), recovery);
            }
            Ok(())
        })
    }

    /// Whether a run that was aimed at this state has left its victim with files of the kind with this id; `None` if there was
    /// no time to find out.
    pub fn is_of_kind(&self, run: &Recording, aim: &CrashState, id: u32, site: &Site<'_>) -> Option<bool> {
        let idle = self.state().quiet.get(&run.item.role()).copied().unwrap_or(QUIET_MIN);
        let result = with_solo(run, site, async |solo| {
            for idle in [idle, idle + FIRST_QUIET] {
                let recovery = recover(solo, &run.captured.last, boots(aim), idle).await?;
                if self.with_findings(|of| {
                    of.kinds.all.iter().any(|kind| kind.id == id && kind.difference.is_shown_by(&recovery))
                }) {
                    return Ok(true);
                }
            }
            Ok(false)
        });
        result.ok().or_else(|| site.has_time().then_some(false))
    }

    /// For how long a node of this role has to be idle. The first start of a role also shows whether screening suits it.
    async fn idle_time(&self, solo: &mut Solo<'_>, recording: &Recording) -> Result<Duration> {
        if let Some(known) = self.state().quiet.get(&recording.item.role()) {
            return Ok(*known);
        }
        let (mut recovery, _) = solo.recover(&quiet_state(recording), 0, QUIET_MIN).await?;
        let mut idle = QUIET_MIN;
        ensure!(!recovery.is_endless(), "a node that is started alone never becomes idle");
        let run = self.mean_run();
        ensure!(
            recovery.cpu <= CPU_SHORT.max(run / STARTS_PER_RUN),
            "one start takes {:.1} s of CPU time, and a full run only {:.1} s",
            recovery.cpu.as_secs_f64(),
            run.as_secs_f64()
        );
        if !recovery.is_ready {
            let (patient, _) = solo.recover(&quiet_state(recording), 0, FIRST_QUIET).await?;
            if patient.is_ready || patient.failure != recovery.failure || patient.pages_read > recovery.pages_read {
                idle += patient.longest_pause * 5 / 4;
            }
            recovery = patient;
        }
        let has_data = !quiet_state(recording).kinds_of_files().is_empty();
        ensure!(recovery.pages_read > 0 || !has_data, "a node that is started alone does not read its files");
        self.state().quiet.insert(recording.item.role(), idle);
        Ok(idle)
    }

    fn mean_run(&self) -> Duration {
        let state = self.state();
        state.spent_on_runs / state.runs.max(1)
    }

    async fn quiet_recovery<'r>(
        &self,
        solo: &mut Solo<'_>,
        recording: &'r Recording,
        idle: Duration,
    ) -> Result<&'r Recovery> {
        if let Some(known) = recording.quiet.get() {
            return Ok(known);
        }
        let one = recover(solo, &quiet_state(recording), 0, idle).await?;
        let other = recover(solo, &quiet_state(recording), 0, idle).await?;
        Ok(recording.quiet.get_or_init(|| self.with_findings(|findings| findings.kinds.reconcile_quiet(one, other))))
    }
}

/// What a kill leaves before the situation or, if the node had no data then, after it.
fn quiet_state(Recording { captured, .. }: &Recording) -> DiskState {
    if captured.first.kinds_of_files().is_empty() { captured.last.killed() } else { captured.first.killed() }
}

fn boots(state: &CrashState) -> u64 {
    matches!(state, CrashState::AtCall { crash: Crash::PowerFailure { .. }, .. }).into()
}

/// Starts the node, and once more if it has changed its files: a repair may leave damage that only the next start meets.
async fn recover(solo: &mut Solo<'_>, disk: &DiskState, boots: u64, idle: Duration) -> Result<Recovery> {
    let (mut recovery, left) = solo.recover(disk, boots, idle).await?;
    if left.digest() != disk.digest() && !left.is_empty() && !recovery.is_endless() {
        let (second, _) = solo.recover(&left, boots, idle).await?;
        if let Some(failure) = second.failure.filter(|failure| recovery.failure.as_ref() != Some(failure)) {
            let first = recovery.failure.get_or_insert(RecoveryFailure::new(FailureKind::Crash, "starts"));
            first.text = format!("{}, and at the next start {}", first.text, failure.text);
        }
        recovery.is_ready &= second.is_ready;
        recovery.steps.extend(second.steps);
    }
    Ok(recovery)
}

fn with_solo<T>(
    recording: &Recording,
    site: &Site<'_>,
    work: impl AsyncFnOnce(&mut Solo<'_>) -> Result<T>,
) -> Result<T> {
    let Recording { settings, plan, captured, .. } = recording;
    // With a sign in its name, the machine sees the same paths as in the recording.
    let scratch = tempfile::Builder::new().prefix("solo+").tempdir_in(site.scratch)?;
    let setup = Setup {
        plan,
        header: &settings.system.header_on(plan, settings.executor, &settings.options)?,
        launch: &settings.launch,
        folder: &RunFolder::again(scratch.path().to_owned())?,
        bound_ms: settings.system.bound_ms(plan),
        init_timeout_us: settings.init_timeout_us,
        interrupts: &site.place.interrupts,
    };
    site.place.beside_runs(|| block_on(async { work(&mut Solo::open(&setup, captured, &|| site.has_time())?).await }))
}
