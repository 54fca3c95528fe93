//! Starts a node alone ([`Solo`]) on a crash state, and watches its recovery until the node is idle.
//!
//! `Screener::work` calls `screen` for a batch of states, which adds their kinds of recovery to the screener's
//! findings. After a cluster's run, `is_of_kind` checks which state that run has left.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use temblor_workloads::draw::items::CrashState;
use temblor_workloads::plan::Crash;

use super::candidates::Candidate;
use super::{CapturedRun, Screener};
use crate::executor::processes::{FailureKind, Recovery, RecoveryFailure, Setup, Solo};
use crate::runner::engine::pool::Slot;
use crate::runner::execution::block_on;
use crate::store::folder::RunFolder;
use crate::testbed::disk::served::DiskState;

/// A recovery is over after at least this idle time. The first one of a role is watched for longer, in case its node
/// sleeps.
const IDLE_MIN: Duration = Duration::from_millis(80);
const FIRST_IDLE: Duration = Duration::from_millis(1_200);
/// Screening is only worthwhile if a start takes little processor time, or if a full run takes this many times as long.
const CPU_SHORT: Duration = Duration::from_millis(500);
const STARTS_PER_RUN: u32 = 4;

/// Where, and for how long, a thread may start nodes.
pub(crate) struct ScreeningContext<'a> {
    pub scratch: &'a Path,
    pub slot: &'a Slot,
    pub goes_on: &'a dyn Fn() -> bool,
}

impl ScreeningContext<'_> {
    pub(super) fn has_time(&self) -> bool {
        (self.goes_on)() && self.slot.interrupts.count() == 0
    }
}

impl Screener {
    /// Screens these states. An error says why their role can't be screened.
    pub(super) fn screen(
        &self,
        recording: &CapturedRun,
        batch: impl Iterator<Item = Candidate>,
        context: &ScreeningContext<'_>,
    ) -> Result<()> {
        let CapturedRun { item, captured, screened, .. } = recording;
        let screened = || screened.lock().expect("a panic ends the process");
        with_solo(recording, context, async |solo| {
            let idle = self.idle_time(solo, recording).await?;
            let baseline = self.baseline_recovery(solo, recording, idle).await?;
            for candidate in batch {
                let disk = candidate.disk(captured);
                // A node without files would be set up anew.
                if disk.is_empty() {
                    continue;
                }

                // Several crashes can leave the same files, which are only started once.
                let known = screened().get(&disk.digest()).cloned();
                let is_new = known.is_none();
                let mut recovery = match known {
                    Some(known) => known,
                    None => recover(solo, &disk, power_failures(&candidate.state), idle).await?,
                };

                // A new kind of recovery may be chance, so the node is started a second time.
                if is_new
                    && !self.with_findings(|findings| {
                        findings.kinds.has(item.role(), &findings.kinds.difference(&recovery, baseline))
                    })
                {
                    // A repair may sleep for a while.
                    let idle = if baseline.is_ready && !recovery.is_ready { idle + 2 * FIRST_IDLE } else { idle };
                    let again = recover(solo, &disk, power_failures(&candidate.state), idle).await?;
                    recovery = self.with_findings(|findings| findings.kinds.reconcile(recovery, again));
                }

                let examples = candidate.examples(captured, item);
                if is_new {
                    self.count_state();
                }
                self.with_findings(|findings| {
                    findings.kinds.add(
                        item.role(),
                        findings.kinds.difference(&recovery, baseline),
                        is_new.into(),
                        examples,
                    );
                });
                screened().insert(disk.digest(), recovery);
            }
            Ok(())
        })
    }

    /// Whether a run that was aimed at this state has left its victim with files of the kind with this id; `None` if
    /// there was no time to find out.
    pub(crate) fn is_of_kind(
        &self,
        run: &CapturedRun,
        aim: &CrashState,
        id: u32,
        context: &ScreeningContext<'_>,
    ) -> Option<bool> {
        let idle = self.state().idle_times.get(&run.item.role()).copied().unwrap_or(IDLE_MIN);
        let result = with_solo(run, context, async |solo| {
            // If the kind doesn't show at once, wait longer, in case the node sleeps.
            for idle in [idle, idle + FIRST_IDLE] {
                let recovery = recover(solo, &run.captured.last, power_failures(aim), idle).await?;
                if self.with_findings(|findings| {
                    findings.kinds.all.iter().any(|kind| kind.id == id && kind.difference.is_shown_by(&recovery))
                }) {
                    return Ok(true);
                }
            }
            Ok(false)
        });
        result.ok().or_else(|| context.has_time().then_some(false))
    }

    /// For how long a node of this role has to be idle. The first start of a role also shows whether screening suits
    /// it.
    async fn idle_time(&self, solo: &mut Solo<'_>, recording: &CapturedRun) -> Result<Duration> {
        if let Some(known) = self.state().idle_times.get(&recording.item.role()) {
            return Ok(*known);
        }

        let (mut recovery, _) = solo.recover(&baseline_state(recording), 0, IDLE_MIN).await?;
        let mut idle = IDLE_MIN;
        ensure!(!recovery.is_endless(), "a node that is started alone never becomes idle");
        let mean_run = self.mean_run();
        ensure!(
            recovery.cpu <= CPU_SHORT.max(mean_run / STARTS_PER_RUN),
            "one start takes {:.1} s of CPU time, and a full run only {:.1} s",
            recovery.cpu.as_secs_f64(),
            mean_run.as_secs_f64()
        );

        // A node that isn't ready may be sleeping. If it does more when it is watched longer, its pause sets the time.
        if !recovery.is_ready {
            let (longer_recovery, _) = solo.recover(&baseline_state(recording), 0, FIRST_IDLE).await?;
            if longer_recovery.is_ready
                || longer_recovery.failure != recovery.failure
                || longer_recovery.pages_read > recovery.pages_read
            {
                idle += longer_recovery.longest_pause * 5 / 4;
            }
            recovery = longer_recovery;
        }

        let has_data = !baseline_state(recording).kinds_of_files().is_empty();
        ensure!(recovery.pages_read > 0 || !has_data, "a node that is started alone does not read its files");
        self.state().idle_times.insert(recording.item.role(), idle);
        Ok(idle)
    }

    /// The mean time of the search's full runs.
    fn mean_run(&self) -> Duration {
        let state = self.state();
        state.spent_on_runs / state.runs.max(1)
    }

    /// The recovery from the baseline state of a recording. It is started twice, to find the steps that are noise.
    async fn baseline_recovery<'r>(
        &self,
        solo: &mut Solo<'_>,
        recording: &'r CapturedRun,
        idle: Duration,
    ) -> Result<&'r Recovery> {
        if let Some(known) = recording.baseline.get() {
            return Ok(known);
        }
        let one = recover(solo, &baseline_state(recording), 0, idle).await?;
        let other = recover(solo, &baseline_state(recording), 0, idle).await?;
        Ok(recording
            .baseline
            .get_or_init(|| self.with_findings(|findings| findings.kinds.reconcile_baseline(one, other))))
    }
}

/// The state whose recovery is the baseline: what a kill leaves before the situation or, if the node had no data then,
/// after it.
fn baseline_state(CapturedRun { captured, .. }: &CapturedRun) -> DiskState {
    if captured.first.kinds_of_files().is_empty() { captured.last.killed() } else { captured.first.killed() }
}

/// How often the machine has rebooted for this state: once after a power failure, which gives it a new boot id.
fn power_failures(state: &CrashState) -> u64 {
    matches!(state, CrashState::AtCall { crash: Crash::PowerFailure { .. }, .. }).into()
}

/// Starts the node, and once more if it has changed its files: a repair may leave damage that only the next start
/// meets.
async fn recover(solo: &mut Solo<'_>, disk: &DiskState, power_failures: u64, idle: Duration) -> Result<Recovery> {
    let (mut recovery, disk_afterwards) = solo.recover(disk, power_failures, idle).await?;
    if disk_afterwards.digest() != disk.digest() && !disk_afterwards.is_empty() && !recovery.is_endless() {
        let (second, _) = solo.recover(&disk_afterwards, power_failures, idle).await?;
        if let Some(failure) = second.failure.filter(|failure| recovery.failure.as_ref() != Some(failure)) {
            let first = recovery.failure.get_or_insert(RecoveryFailure::new(FailureKind::Crash, "starts"));
            first.text = format!("{}, and at the next start {}", first.text, failure.text);
        }
        recovery.is_ready &= second.is_ready;
        recovery.steps.extend(second.steps);
    }
    Ok(recovery)
}

/// Sets up a machine for the recording's victim alone, and calls `work` with it.
fn with_solo<T>(
    recording: &CapturedRun,
    context: &ScreeningContext<'_>,
    work: impl AsyncFnOnce(&mut Solo<'_>) -> Result<T>,
) -> Result<T> {
    let CapturedRun { settings, plan, captured, .. } = recording;
    // With a `+` in the folder's name, the machine sees the same paths as in the recording.
    let scratch = tempfile::Builder::new().prefix("solo+").tempdir_in(context.scratch)?;
    let setup = Setup {
        plan,
        header: &settings.system.header_on(plan, settings.executor, &settings.options)?,
        launch: &settings.launch,
        folder: &RunFolder::again(scratch.path().to_owned())?,
        bound_ms: settings.system.bound_ms(plan),
        init_timeout_us: settings.init_timeout_us,
        interrupts: &context.slot.interrupts,
    };
    context
        .slot
        .beside_runs(|| block_on(async { work(&mut Solo::open(&setup, captured, &|| context.has_time())?).await }))
}
