//! Makes recordings: from the first start, from a crash state, and with an error.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::Result;
use temblor_workloads::chance::mix;
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::{CloseBy, Kind, Plan};

use super::counts::Explored;
use super::crash_kinds::CrashKinds;
use super::failures::{Suspect, comes_after_points};
use super::plans::Lineage;
use super::queue::Source;
use super::runs::{Finding, Run};
use super::states::{Recording, State};
use super::{Explorer, Worker};
use crate::executor::processes::Continuation;
use crate::runner::sources::worklist::Outcome;
use crate::testbed::disk::served::{LIMIT, Period};
use crate::runner::engine::outcome::RunOutcome;

/// The operations and the clients of the recordings that begin with the first start, in turns. Short ones give small examples, long ones
/// reach compactions, and one client makes a plan repeat itself.
pub(super) const FIRSTS: [(usize, u32); 8] =
    [(12, 1), (400, 1), (60, 1), (40, 4), (1_200, 1), (25, 1), (150, 4), (300, 1)];
/// The one with large values. An exploration of fewer states than this would end before it.
const LARGE: u64 = 1;
const STATES_FOR_LARGE: u64 = 60;
/// How long the operations of such a recording should take at most, in us.
const RECORDING_US: u64 = 6_000_000;
/// After so many recordings without a crash point, no later one will have any.
const EMPTY_MAX: u64 = 3;
/// How recordings end, in turns: the store is closed, or it crashes.
const ENDINGS: [Option<CloseBy>; 5] = [Some(CloseBy::Stdin), Some(CloseBy::Sigterm), None, None, None];

impl Explorer<'_> {
    /// The plan of the recording with this number, its lineage, and the state from which it goes on.
    fn plan_recording(&self, number: u64, source: &Source) -> Result<(Plan, Lineage, Option<State>)> {
        let store = self.trials.store;
        let last = |lineage: &mut Lineage, turn: u64, ways: CrashKinds| {
            let close_by = ENDINGS[turn as usize % ENDINGS.len()].filter(|_| lineage.has_operations());
            lineage.close_by = close_by.filter(|_| store.is_library());
            close_by.map_or(ways.last(number, lineage.name()), |_| Kind::Shutdown { node: lineage.name().to_owned() })
        };
        Ok(match source {
            Source::First(nth) => {
                let skips = *nth >= LARGE && store.states_max.is_some_and(|most| most < STATES_FOR_LARGE);
                let at = (nth + u64::from(skips)) % FIRSTS.len() as u64;
                let ((operations, clients), most) =
                    (FIRSTS[at as usize], RECORDING_US / self.operation_us.load(Ordering::Relaxed).max(1));
                let (operations, seed) =
                    (operations.min(FIRSTS[0].0.max(most as usize)), mix(self.seed, &[*nth]) % 1_000_000_000);
                let draw = if at == LARGE { Lineage::draw_large } else { Lineage::draw };
                let mut lineage = draw(store.system, store.profile, (operations, clients), seed)?;
                let last = last(&mut lineage, *nth, self.ways);
                (lineage.first_plan(operations, last), lineage, None)
            }
            Source::Error(item) if item.progress.period == Some(Period::Closing) => {
                (item.lineage.plan_until(item.progress), item.lineage.clone(), item.base.as_deref().cloned())
            }
            Source::Error(item) => {
                let mut lineage = item.lineage.clone();
                // A loss of power would hide what the store itself has lost, and a close could repair it. So a close is for later tries.
                let turn = if item.is_urgent() { ENDINGS.len() as u64 - 1 } else { number };
                let last = last(&mut lineage, turn, CrashKinds { power: false, ..self.ways });
                (lineage.plan_beyond(item.progress, last), lineage, item.base.as_deref().cloned())
            }
            Source::After(state) => {
                let mut lineage = state.lineage();
                let last = last(&mut lineage, number, self.ways);
                (lineage.plan_beyond(state.call().progress, last), lineage, Some((**state).clone()))
            }
        })
    }
}

impl Worker<'_, '_> {
    pub(super) fn record(&mut self, number: u64, source: Source) -> Result<()> {
        let explorer = self.explorer;
        let (plan, lineage, base) = explorer.plan_recording(number, &source)?;
        let ready_us = if base.is_some() { explorer.ready_us() } else { explorer.trials.store.init_timeout_us };
        let past = base.as_ref().map(State::past);
        let continuation =
            Continuation { node: lineage.node, past, hasty_ready_us: Some(ready_us), records: true, recorded: None };
        let mut trial = explorer.trials.run(plan, continuation, self.interrupts)?;
        if trial.finding == Finding::Aborted {
            return Ok(());
        }
        let recorded = trial.recorded.take().expect("it has recorded");
        let is_missed = matches!(source, Source::Error(_)) && !recorded.points.has_failed;
        let is_approximate = base.as_ref().is_some_and(State::is_approximate);
        let first = base.as_ref().map(|base| (base.disk.digest(), base.is_kill()));
        let mut recording = Recording { number, lineage, recorded, is_approximate, base: first };
        if matches!(source, Source::Error(_)) {
            // Until the error it repeats an earlier recording.
            let all = &mut recording.recorded.points;
            all.points.retain(|point| all.calls[point.call].progress.period == Some(Period::AfterError));
        }
        let recording = Arc::new(recording);
        // Every state would have the same failure in its history.
        let is_sound = !RunOutcome::of(&trial.execution.record.judged).never_started() && comes_after_points(&trial, &recording);
        self.add(&recording, base.as_ref(), &trial, is_sound);
        let outcome = self.follow_up(Suspect::Recording(recording, base.map(Box::new)), trial)?;
        if let Source::Error(item) = source {
            let mut counts = Explored::default();
            explorer.queue().errors.end(*item, if is_missed { Outcome::NotMet } else { outcome }, &mut counts);
            self.count(&counts);
        }
        Ok(())
    }

    /// Counts a recording, and adds its points and calls if they can be judged.
    fn add(&mut self, recording: &Arc<Recording>, base: Option<&State>, trial: &Run<'_>, is_sound: bool) {
        let (explorer, points) = (self.explorer, &recording.recorded.points);
        let mut counts = coverage(recording, &trial.plan, explorer.ways);
        let served = || {
            points.calls.iter().map(|call| call.progress).filter(|of| of.sent > 0 && of.period == Some(Period::Service))
        };
        if let Some((first, last)) =
            served().next().zip(served().next_back()).filter(|_| recording.lineage.faults.is_empty())
        {
            explorer.start_us.fetch_max(first.at_us, Ordering::Relaxed);
            explorer.operation_us.store((last.at_us - first.at_us) / last.sent as u64, Ordering::Relaxed);
        }
        let mut queue = explorer.queue();
        for file in counts.files.keys().filter(|_| base.is_none()) {
            *queue.first_starts_with.entry(file.clone()).or_default() += 1;
        }
        queue.is_hopeless |= recording.number == 0 && !is_sound;
        if is_sound {
            let limit = trial.plan.surroundings.disk.and_then(|disk| disk.limit_bytes).unwrap_or(LIMIT);
            counts.kind_hashes = queue.frontier.add(recording, limit / 2);
            (counts.points, counts.kinds) = (points.points.len() as u64, counts.kind_hashes.len() as u64);
            counts.exhausted = u64::from(points.points.is_empty() && !points.is_thinned);
            queue.errors.add(recording, base, explorer.ways, &mut counts);
        }
        queue.is_hopeless |= queue.total.points + counts.points == 0 && queue.total.recordings + 1 >= EMPTY_MAX;
        drop(queue);
        self.count(&counts);
    }
}

/// What a recording with this plan has reached.
fn coverage(Recording { lineage, recorded, .. }: &Recording, plan: &Plan, ways: CrashKinds) -> Explored {
    let points = &recorded.points;
    let disks = points.points.iter().map(|point| &point.disk).chain([&recorded.disk]);
    let mut counts = Explored {
        recordings: 1,
        most_requests: points.calls.last().map_or(0, |call| call.progress.sent as u64),
        most_bytes: disks.map(|disk| disk.data_bytes()).max().unwrap_or(0),
        closed: plan.faults.iter().any(|fault| matches!(fault.fault, Kind::Shutdown { .. })).into(),
        thinned: points.is_thinned.into(),
        left_out: ways.names(false).map(str::to_owned).collect(),
        ..Explored::default()
    };
    counts
        .faults
        .extend(lineage.error().filter(|_| points.has_failed).map(|error| (name_of(&error.fault).to_owned(), 1)));
    for (pattern, call) in points.calls.iter().map(|of| (&*of.pattern, of.call)).collect::<BTreeSet<_>>() {
        counts.files.entry(pattern.to_owned()).or_default().insert(call.name().to_owned());
    }
    for period in points.points.iter().filter_map(|point| points.calls[point.call].progress.period) {
        CrashKinds { no_room: false, io_error: false, ..ways }
            .names(true)
            .for_each(|fault| counts.items_of(period, fault).listed += 1);
    }
    counts
}
