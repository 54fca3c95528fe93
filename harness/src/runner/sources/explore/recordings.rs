//! Makes the recordings of an exploration, and adds their crash points and calls to the work queue.
//!
//! A recording begins with the store's first start, continues from a crash state, or repeats an earlier recording with
//! an error at one call. The [`Explorer`] plans it, and a [`Worker`] runs it and adds it to the shared queue.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::Result;
use temblor_workloads::chance::mix;
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::{CloseBy, Kind, Plan};

use super::counts::ExplorationCounts;
use super::crash_case::CrashCase;
use super::crash_kinds::CrashKinds;
use super::errors::ErrorItem;
use super::failures::comes_after_points;
use super::plans::{Lineage, RecordingSize};
use super::queue::RecordingStart;
use super::runs::{Finding, Run};
use super::states::{CrashState, Recording, StateKey};
use super::{Explorer, Worker};
use crate::executor::processes::Continuation;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::sources::worklist::Outcome;
use crate::testbed::disk::served::{LIMIT, Period};

/// The sizes of the recordings that begin with the first start, used in rotation. Short ones give small examples, long
/// ones reach compactions, and a single client makes a plan repeatable.
pub(super) const FIRST_START_SIZES: [RecordingSize; 8] = [
    RecordingSize { operations: 12, clients: 1 },
    RecordingSize { operations: 400, clients: 1 },
    RecordingSize { operations: 60, clients: 1 },
    RecordingSize { operations: 40, clients: 4 },
    RecordingSize { operations: 1_200, clients: 1 },
    RecordingSize { operations: 25, clients: 1 },
    RecordingSize { operations: 150, clients: 4 },
    RecordingSize { operations: 300, clients: 1 },
];
/// The position in [`FIRST_START_SIZES`] of the recording with large values.
const LARGE_POSITION: u64 = 1;
/// An exploration of fewer states skips the recording with large values, because it would end before that does.
const STATES_FOR_LARGE: u64 = 60;
/// How long the operations of a recording from the first start should take at most, in us.
const RECORDING_US: u64 = 6_000_000;
/// The seeds of workloads are below this.
const SEED_LIMIT: u64 = 1_000_000_000;
/// After this many recordings without a crash point, no later one will have any.
const EMPTY_RECORDINGS_MAX: u64 = 3;
/// How recordings end, in rotation: the store is closed, or (`None`) it crashes.
const ENDINGS: [Option<CloseBy>; 5] = [Some(CloseBy::Stdin), Some(CloseBy::Sigterm), None, None, None];
/// A position in [`ENDINGS`] at which the store crashes.
const CRASH_ENDING: u64 = ENDINGS.len() as u64 - 1;

/// A recording that is about to be made.
struct PlannedRecording {
    plan: Plan,
    lineage: Lineage,
    /// The state from which the recording continues; `None` if it begins with the first start.
    base: Option<CrashState>,
}

impl Explorer<'_> {
    /// Plans the recording with this number.
    fn plan_recording(&self, number: u64, source: &RecordingStart) -> Result<PlannedRecording> {
        match source {
            RecordingStart::First(nth) => self.plan_first_start(number, *nth),
            RecordingStart::Error(item) => Ok(self.plan_error(number, item)),
            RecordingStart::Unsynced(state) => {
                let mut lineage = state.lineage();
                let plan = lineage.plan_read_after(state.call().progress);
                Ok(PlannedRecording { plan, lineage, base: Some((**state).clone()) })
            }
            RecordingStart::After(state) => {
                let mut lineage = state.lineage();
                let final_fault = self.choose_ending(&mut lineage, number, number, self.fault_kinds);
                let plan = lineage.plan_beyond(state.call().progress, final_fault);
                Ok(PlannedRecording { plan, lineage, base: Some((**state).clone()) })
            }
        }
    }

    /// Plans the `nth` of the recordings that begin with the first start.
    fn plan_first_start(&self, number: u64, nth: u64) -> Result<PlannedRecording> {
        let store = self.runner.store;
        let skips_large = nth >= LARGE_POSITION && store.states_max.is_some_and(|most| most < STATES_FOR_LARGE);
        let position = (nth + u64::from(skips_large)) % FIRST_START_SIZES.len() as u64;
        let mut size = FIRST_START_SIZES[position as usize];
        // A slow store gets fewer operations, but at least as many as the very first recording.
        let affordable = RECORDING_US / self.operation_us.load(Ordering::Relaxed).max(1);
        size.operations = size.operations.min(FIRST_START_SIZES[0].operations.max(affordable as usize));

        let seed = mix(self.seed, &[nth]) % SEED_LIMIT;
        let draw = if position == LARGE_POSITION { Lineage::draw_large } else { Lineage::draw };
        let mut lineage = draw(store.system, store.profile, size, seed)?;
        let final_fault = self.choose_ending(&mut lineage, number, nth, self.fault_kinds);
        Ok(PlannedRecording { plan: lineage.first_plan(size.operations, final_fault), lineage, base: None })
    }

    /// Plans a recording in which one call gets an error.
    fn plan_error(&self, number: u64, item: &ErrorItem) -> PlannedRecording {
        let mut lineage = item.lineage.clone();
        let plan = if item.progress.period == Some(Period::Closing) {
            lineage.plan_until(item.progress)
        } else {
            // End with a kill or a shutdown. A power failure would hide what the store itself has lost. A shutdown
            // could repair that, so urgent items always end with a kill.
            let ending = if item.is_urgent() { CRASH_ENDING } else { number };
            let final_fault =
                self.choose_ending(&mut lineage, number, ending, CrashKinds { power: false, ..self.fault_kinds });
            lineage.plan_beyond(item.progress, final_fault)
        };
        PlannedRecording { plan, lineage, base: item.base.as_deref().cloned() }
    }

    /// Returns the fault that ends the recording with this number, and notes in its lineage how a library is closed.
    /// `ending` selects one of the [`ENDINGS`].
    fn choose_ending(&self, lineage: &mut Lineage, number: u64, ending: u64, kinds: CrashKinds) -> Kind {
        let close_by = ENDINGS[ending as usize % ENDINGS.len()];
        if close_by.is_none() || !lineage.has_operations() {
            lineage.close_by = None;
            return kinds.final_crash(number, lineage.name());
        }
        lineage.close_by = if self.runner.store.is_library() { close_by } else { None };
        Kind::Shutdown { node: lineage.name().to_owned() }
    }

    /// Measures how long the store takes to start and to serve an operation, from a recording without earlier faults.
    fn update_timings(&self, recording: &Recording) {
        if !recording.lineage.faults.is_empty() {
            return;
        }
        let all = recording.disk_calls().iter().map(|call| call.progress);
        let mut in_service = all.filter(|progress| progress.sent > 0 && progress.period == Some(Period::Service));
        let Some(first) = in_service.next() else { return };
        let last = in_service.next_back().unwrap_or(first);
        self.start_us.fetch_max(first.at_us, Ordering::Relaxed);
        self.operation_us.store((last.at_us - first.at_us) / last.sent as u64, Ordering::Relaxed);
    }
}

impl Worker<'_, '_> {
    /// Makes the recording with this number, queues its crash points, and judges its run.
    pub(super) fn record(&mut self, number: u64, source: RecordingStart) -> Result<()> {
        let explorer = self.explorer;

        let PlannedRecording { plan, lineage, base } = explorer.plan_recording(number, &source)?;
        let ready_us = if base.is_some() { explorer.ready_us() } else { explorer.runner.store.init_timeout_us };
        let past = base.as_ref().map(CrashState::past);
        let continuation = Continuation {
            node: lineage.node,
            past,
            short_ready_timeout_us: Some(ready_us),
            records: true,
            recorded: None,
        };
        let mut run = explorer.runner.run(plan, continuation, self.slot)?;
        if run.finding == Finding::Aborted {
            return Ok(());
        }

        // Queue the crash points and calls.
        let mut recorded = run.recorded.take().expect("it has recorded");
        let has_hit_error = recorded.points.has_failed;
        if matches!(source, RecordingStart::Error(_)) {
            // The points before the error repeat an earlier recording.
            let all = &mut recorded.points;
            all.points.retain(|point| all.calls[point.call].progress.period == Some(Period::AfterError));
        }
        let is_approximate = base.as_ref().is_some_and(CrashState::is_approximate);
        let base_key = base.as_ref().map(|base| StateKey { digest: base.disk.digest(), is_kill: base.is_kill() });
        let recording = Arc::new(Recording { number, lineage, recorded, is_approximate, base: base_key });
        self.add_recording(&recording, base.as_ref(), &run);
        if let RecordingStart::Error(item) = &source
            && let Some(point) = point_after_swallowed_error(item, &recording, &run)
        {
            explorer.queue().frontier.promote(&recording, point);
        }

        // Judge the run itself. An error item whose call never came is not met.
        let outcome = self.handle_finding(CrashCase::Recording(recording, base.map(Box::new)), run)?;
        if let RecordingStart::Error(item) = source {
            let outcome = if has_hit_error { outcome } else { Outcome::NotMet };
            let mut counts = ExplorationCounts::default();
            explorer.queue().errors.finish(*item, outcome, &mut counts);
            self.count(&counts);
        }
        Ok(())
    }

    /// Counts a recording, and queues its points and calls if they can be judged.
    fn add_recording(&mut self, recording: &Arc<Recording>, base: Option<&CrashState>, run: &Run<'_>) {
        let explorer = self.explorer;
        let points = &recording.recorded.points;
        // The states are only usable if the run had no failure before its last point. That failure would be in their
        // histories too, whatever their crash did.
        let is_usable =
            !RunOutcome::of(&run.execution.record.verdict).never_started() && comes_after_points(run, recording);
        let mut counts = coverage(recording, &run.plan, explorer.fault_kinds);
        explorer.update_timings(recording);

        let mut queue = explorer.queue();
        if base.is_none() {
            for file in counts.files.keys() {
                *queue.first_starts_with.entry(file.clone()).or_default() += 1;
            }
        }

        if is_usable {
            // The recordings that are kept in memory may take half as much as the store's disk.
            let disk_limit = run.plan.surroundings.disk.and_then(|disk| disk.limit_bytes).unwrap_or(LIMIT);
            counts.kind_hashes = queue.frontier.add(recording, disk_limit / 2);
            counts.points = points.points.len() as u64;
            counts.kinds = counts.kind_hashes.len() as u64;
            counts.exhausted = u64::from(points.points.is_empty() && !points.is_thinned);
            if recording.lineage.faults.is_empty() && explorer.fault_kinds.kill && explorer.fault_kinds.power {
                queue.add_unsynced(recording);
            }
            queue.errors.add(recording, base, explorer.fault_kinds, &mut counts);
        } else if recording.number == 0 {
            // The very first recording has failed.
            queue.is_hopeless = true;
        }
        let has_no_points = queue.total.points + counts.points == 0;
        if has_no_points && queue.total.recordings + 1 >= EMPTY_RECORDINGS_MAX {
            queue.is_hopeless = true;
        }
        drop(queue);
        self.count(&counts);
    }
}

/// The first crash point of the request after an urgent error, if the store kept running. Its later requests may
/// overwrite all that the error has cost, so the recording's own final read proves little.
fn point_after_swallowed_error(item: &ErrorItem, recording: &Recording, run: &Run<'_>) -> Option<usize> {
    let reached = run.execution.record.facts().reached.as_ref();
    let has_exited = reached.is_some_and(|reached| !reached.excused_exits.is_empty());
    if has_exited || !item.is_urgent() {
        return None;
    }

    let recorded = &recording.recorded.points;
    recorded.points.iter().position(|point| recorded.calls[point.call].progress.sent > item.progress.sent)
}

/// Counts what a recording with this plan has reached.
fn coverage(Recording { lineage, recorded, .. }: &Recording, plan: &Plan, kinds: CrashKinds) -> ExplorationCounts {
    let points = &recorded.points;
    let disks = points.points.iter().map(|point| &point.disk).chain([&recorded.disk]);
    let mut counts = ExplorationCounts {
        recordings: 1,
        most_requests: points.calls.last().map_or(0, |call| call.progress.sent as u64),
        most_bytes: disks.map(|disk| disk.data_bytes()).max().unwrap_or(0),
        closed: plan.faults.iter().any(|fault| matches!(fault.fault, Kind::Shutdown { .. })).into(),
        thinned: points.is_thinned.into(),
        left_out: kinds.names_left_out().map(str::to_owned).collect(),
        ..ExplorationCounts::default()
    };
    if points.has_failed
        && let Some(error) = lineage.error()
    {
        counts.faults.insert(name_of(&error.fault).to_owned(), 1);
    }
    let distinct_calls = BTreeSet::from_iter(points.calls.iter().map(|call| (&*call.pattern, call.call)));
    for (pattern, call) in distinct_calls {
        counts.files.entry(pattern.to_owned()).or_default().insert(call.name().to_owned());
    }
    for period in points.points.iter().filter_map(|point| points.calls[point.call].progress.period) {
        for fault in kinds.crash_names() {
            counts.items_of(period, fault).listed += 1;
        }
    }
    counts
}
