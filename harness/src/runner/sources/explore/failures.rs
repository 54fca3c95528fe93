//! Turns a run that did not hold into a reported failure: confirms it, groups it, and looks for its smallest example.
//!
//! The *suspect* is what the run tried: a *state* (the files that one crash at one crash point leaves) or a whole
//! *recording* (a run whose disk calls were logged). The first run is *hasty*, with short timeouts, so its failure may
//! need confirming. A suspect is *approximate* if its simulated kill may lack pages of mapped files. Only real kills
//! can confirm or refute its failure.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;
use temblor_workloads::plan::Crash;

use super::confirmation::{REFUTATIONS, RealKills};
use super::counts::{Explored, add_all};
use super::crash_kinds::{CrashKinds, power};
use super::plans::Lineage;
use super::runs::{Detail, FailureGroup, Finding, GroupName, Run};
use super::states::{FAULT_SIZE, Recording, State};
use super::{Kept, KeptFor, Worker, crash_report};
use crate::run::inputs::Input;
use crate::runner::engine::outcome::Doubt;
use crate::runner::sources::worklist::Outcome;
use crate::store::excused_exits::KEPT_EXITS_MAX;
use crate::store::ranking::violations;

/// The most states that are tried for a smaller example.
const SMALLER_TRIES: usize = 40;
/// The longest search for a smaller example.
const SMALLER_TIME: Duration = Duration::from_secs(4);
/// A known failure is only examined again if its example is more than this many times as large as the new suspect.
const SMALLER_FACTOR: usize = 2;
/// A recording counts as this many extra faults, because a state is the better example: it has the files of the crash.
const RECORDING_PENALTY: usize = 10;
/// The most groups of one kind. A store may quote its data in an error, which would make each failure a group.
const ALIKE_MAX: usize = 6;
/// The most runs without a verdict that are kept.
const UNDECIDED_MAX: u32 = 3;

/// What all threads know about the failures so far.
#[derive(Debug, Default)]
pub(super) struct FailureGroups {
    /// The groups, by their printed names.
    known: BTreeMap<String, Known>,
    /// How many runs had no verdict.
    undecided: u32,
    /// The excused exits of which a run is kept, by their keys.
    kept_exits: BTreeSet<String>,
    /// How many real kills have held, by [`refutation_key`].
    refutations: BTreeMap<String, u32>,
    /// Why writes were lost, by the kind of the crash point and what its files lost.
    pub blames: BTreeMap<String, Option<String>>,
}

/// A failure group that has been met.
#[derive(Debug)]
struct Known {
    name: GroupName,
    /// The size of the group's example, once a failure has been confirmed.
    size: Option<usize>,
    /// While a thread examines the group: the other states that have failed in the same way.
    waiting: Option<Vec<State>>,
}

/// The state or recording that a run has tried.
pub(super) enum Suspect {
    State(Box<State>),
    /// A whole recording, with the state that it began with.
    Recording(Arc<Recording>, Option<Box<State>>),
}

/// A state that fails like a suspect, but is earlier or simpler.
struct Example<'w> {
    suspect: Suspect,
    run: Run<'w>,
}

/// A crash that may give a smaller example.
struct Candidate {
    point: usize,
    crash: Crash,
    draw: u32,
}

/// Whether every violation in the run of a recording ends after its last crash point.
pub(super) fn comes_after_points(run: &Run<'_>, Recording { recorded, .. }: &Recording) -> bool {
    let points = &recorded.points;
    let input_count = points.points.last().map_or(0, |point| points.calls[point.call].progress.inputs);
    let last_event = recorded.inputs[..input_count]
        .iter()
        .rfind(|timed| matches!(timed.input, Input::Event(_) | Input::JobEnded { .. }));
    let last_ns = last_event.map(|timed| timed.now_ns);
    violations(run.execution.record.verdict()).into_iter().all(|(_, witness)| {
        let end_ns = witness.steps.iter().map(|step| step.time).max();
        end_ns > last_ns
    })
}

/// Names a failure together with the kind of call at which real kills have to refute it.
fn refutation_key(suspect: &Suspect, run: &Run<'_>) -> String {
    let name = if let Finding::Failed(group) = &run.finding { &*group.name } else { "" };
    let call =
        suspect.state().map(|state| format!("{} while the store {}", state.call().label(), state.period().in_words()));
    format!("{name} after a crash before {}", call.unwrap_or_default())
}

/// Lists the crashes that would be better examples than a suspect, earliest point first.
fn smaller_candidates(suspect: &Suspect, group: &FailureGroup, kinds: CrashKinds) -> Vec<Candidate> {
    let recorded = &suspect.recording().recorded.points;
    let failed = match suspect {
        Suspect::State(state) => Some(&**state),
        Suspect::Recording(..) => None,
    };
    // Each point gets the simple crashes first, and then two draws of the suspect's torn one.
    let mut crashes = Vec::new();
    if kinds.kill {
        crashes.push((Crash::Kill, 0));
    }
    if kinds.power {
        crashes.push((power(0), 0));
    }
    if let Some(state) = failed
        && !state.is_kill()
        && state.crash != power(0)
    {
        crashes.extend([(state.crash, 0), (state.crash, 1)]);
    }

    let mut candidates = Vec::new();
    for (point, crash_point) in recorded.points.iter().enumerate() {
        let is_alike = match failed {
            Some(state) => point <= state.point && crash_point.kind == recorded.points[state.point].kind,
            None => recorded.calls[crash_point.call].progress.ended > 0 || group.name_parts.is_first_start,
        };
        if !is_alike {
            continue;
        }
        for &(crash, draw) in &crashes {
            if failed.is_some_and(|state| state.point == point && state.crash == crash) {
                return candidates;
            }
            candidates.push(Candidate { point, crash, draw });
        }
    }
    candidates
}

impl Suspect {
    /// How hard the suspect is to read as an example. Smaller is better.
    fn size(&self) -> usize {
        match self {
            Self::Recording(recording, _) => FAULT_SIZE * (recording.lineage.faults.len() + RECORDING_PENALTY),
            Self::State(state) => state.size(),
        }
    }

    fn recording(&self) -> &Arc<Recording> {
        match self {
            Self::State(state) => &state.recording,
            Self::Recording(recording, _) => recording,
        }
    }

    /// The state that the last simulated crash left, if there was one.
    pub fn state(&self) -> Option<&State> {
        match self {
            Self::State(state) => Some(state),
            Self::Recording(_, base) => base.as_deref(),
        }
    }

    /// The workload, and the faults at disk calls, that led to the suspect.
    pub fn lineage(&self) -> Lineage {
        match self {
            Self::State(state) => state.lineage(),
            Self::Recording(recording, _) => recording.lineage.clone(),
        }
    }

    /// Whether a real kill may have left more data than the simulated one.
    pub fn is_approximate(&self) -> bool {
        match self {
            Self::Recording(recording, _) => recording.is_approximate,
            Self::State(state) => state.is_approximate(),
        }
    }
}

impl<'w> Worker<'w, '_> {
    /// Acts on the finding of a hasty run. A run without a verdict is first repeated with ordinary timeouts.
    pub(super) fn follow_up(&mut self, suspect: Suspect, run: Run<'w>) -> Result<Outcome> {
        let needs_more_time = matches!(run.finding, Finding::Undecided { doubt, .. } if doubt != Doubt::NeverStarted)
            && self.groups().undecided < UNDECIDED_MAX;
        let run = if needs_more_time { self.run_patiently(&suspect, run.plan.clone())? } else { run };
        match run.finding.clone() {
            Finding::Failed(group) => self.examine(suspect, run, group),
            _ => self.conclude(&suspect, run),
        }
    }

    /// Counts a run without a failure, and keeps it if it has no verdict.
    fn conclude(&mut self, suspect: &Suspect, run: Run<'w>) -> Result<Outcome> {
        match run.finding.clone() {
            Finding::Held => {
                self.count_exercised(run.execution.record.verdict());
                self.count_exits(suspect, run)?;
                return Ok(Outcome::Held);
            }
            Finding::Stopped => {
                self.count(&Explored { stopped: 1, ..Explored::default() });
                self.count_exits(suspect, run)?;
            }
            Finding::Untested => self.count_exits(suspect, run)?,
            Finding::Undecided { doubt, why } => {
                self.count(&Explored { undecided: 1, ..Explored::default() });
                let mut groups = self.groups();
                groups.undecided += 1;
                if groups.undecided <= UNDECIDED_MAX {
                    drop(groups);
                    self.keep(suspect, run, KeptFor::NoVerdict { doubt, why })?;
                }
            }
            Finding::Failed(_) | Finding::Aborted => return Ok(Outcome::NotTried),
        }
        Ok(Outcome::NotMet)
    }

    /// Counts the excused exits of a recording, and keeps it if one of them is new. Its states only repeat them.
    fn count_exits(&mut self, suspect: &Suspect, run: Run<'w>) -> Result<()> {
        let reached = run.execution.record.facts().reached.as_ref();
        let Some(reached) = reached.filter(|_| matches!(suspect, Suspect::Recording(..))) else { return Ok(()) };
        let (exits, mut groups) = (reached.excused_exits.clone(), self.groups());
        if groups.kept_exits.len() < KEPT_EXITS_MAX && exits.keys().any(|key| !groups.kept_exits.contains(&key)) {
            groups.kept_exits.extend(exits.keys());
            drop(groups);
            return self.keep(suspect, run, KeptFor::ExcusedExits(exits));
        }
        self.part.excused_exits.add_all(&exits);
        Ok(())
    }

    /// Groups a failure, and confirms it if its group is new or it is a much smaller example.
    fn examine(&mut self, suspect: Suspect, run: Run<'w>, group: FailureGroup) -> Result<Outcome> {
        if suspect.is_approximate() && self.missing_refutations(&suspect, &run) == 0 {
            return Ok(self.dismiss());
        }
        let group = self.assign_blame(&suspect, &run.plan, group)?;
        let mut groups = self.groups();
        let known = groups.enter(&group);
        match (&mut known.waiting, known.size, suspect) {
            // Another thread is confirming this group, and its result will decide this state too.
            (Some(waiting), None, Suspect::State(state)) => {
                waiting.push(*state);
                Ok(Outcome::NotTried)
            }
            // The group is confirmed. Another thread is improving its example, or this one is not much smaller.
            (waiting, Some(size), suspect) if waiting.is_some() || SMALLER_FACTOR * suspect.size() >= size => {
                drop(groups);
                self.count_failure(&group);
                Ok(Outcome::Failed)
            }
            (waiting, _, suspect) => {
                waiting.get_or_insert_default();
                drop(groups);
                let result = self.establish(suspect, run, &group);
                self.settle_waiting_states(&group);
                result
            }
        }
    }

    /// Ends the examination of a group. The states that waited count as failed if it is confirmed, or else are retried.
    fn settle_waiting_states(&mut self, group: &FailureGroup) {
        let mut groups = self.groups();
        let known = groups.known.get_mut(&group.name).expect("it was entered");
        let waiting = known.waiting.take().unwrap_or_default();
        let is_confirmed = known.size.is_some();
        drop(groups);
        for state in waiting {
            if is_confirmed {
                self.part.counts.items_of(state.period(), state.fault()).count(Outcome::Failed);
                self.count_failure(group);
            } else {
                self.explorer.queue().retries.push(state);
            }
        }
    }

    /// Confirms a failure, and keeps its smallest example.
    fn establish(&mut self, suspect: Suspect, run: Run<'w>, group: &FailureGroup) -> Result<Outcome> {
        let is_doubtful = suspect.is_approximate() && !self.groups().refutations.is_empty();
        if !is_doubtful
            && let Some(Example { suspect: smaller, run: hasty_run }) = self.find_smaller(&suspect, group)?
            && let Some(confirmed) = self.confirm(&smaller, hasty_run)?
            && let Finding::Failed(found) = confirmed.finding.clone()
        {
            return self.report(&smaller, confirmed, found, group);
        }
        let Some(run) = self.confirm(&suspect, run)? else { return Ok(self.dismiss()) };
        match run.finding.clone() {
            Finding::Failed(found) => self.report(&suspect, run, found, group),
            _ => self.conclude(&suspect, run),
        }
    }

    /// Returns the run whose finding decides about a failure, or `None` if real kills have refuted the failure.
    fn confirm(&self, suspect: &Suspect, run: Run<'w>) -> Result<Option<Run<'w>>> {
        if suspect.is_approximate() {
            return self.confirm_with_real_kills(suspect, run);
        }
        if run.finding.is_proven_failure() {
            return Ok(Some(run));
        }
        self.run_patiently(suspect, run.plan.clone()).map(Some)
    }

    /// Confirms the failure of an approximate suspect. It stays undecided if no real kill has ever hit such a call.
    fn confirm_with_real_kills(&self, suspect: &Suspect, mut run: Run<'w>) -> Result<Option<Run<'w>>> {
        let wanted = self.missing_refutations(suspect, &run).max(1);
        let held = match self.run_with_real_kills(suspect, &run.plan, wanted)? {
            RealKills::Failed(real) => return Ok(Some(*real)),
            RealKills::Held(count) => count,
        };
        if self.place.interrupts.count() > 0 {
            run.finding = Finding::Aborted;
            return Ok(Some(run));
        }
        let key = refutation_key(suspect, &run);
        let why = format!(
            "{key}; this may only be because simulated kills drop memory-mapped pages, and no \
                 real kill hit such a call to confirm it"
        );
        let total_held = self.groups().add_refutations(key, held);
        if total_held > 0 {
            return Ok(None);
        }
        run.finding = Finding::Undecided { doubt: Doubt::Unchecked, why };
        Ok(Some(run))
    }

    /// How many more real kills have to hold before this failure is dismissed.
    fn missing_refutations(&self, suspect: &Suspect, run: &Run<'_>) -> u32 {
        let wanted = if self.is_late { 1 } else { REFUTATIONS };
        let key = refutation_key(suspect, run);
        wanted.saturating_sub(self.groups().refutations.get(&key).copied().unwrap_or(0))
    }

    /// Counts a failure that real kills have refuted.
    fn dismiss(&mut self) -> Outcome {
        self.count(&Explored { unconfirmed: 1, ..Explored::default() });
        Outcome::NotMet
    }

    /// Counts a confirmed failure. Keeps its run if the group has no example, or is the suspected one and has a larger
    /// one.
    fn report(
        &mut self,
        suspect: &Suspect,
        run: Run<'w>,
        found: FailureGroup,
        suspected: &FailureGroup,
    ) -> Result<Outcome> {
        let found = self.assign_blame(suspect, &run.plan, found)?;
        let mut groups = self.groups();
        let known = groups.enter(&found);
        let is_best_example = known.size.is_none_or(|size| found.name == suspected.name && suspect.size() < size);
        if is_best_example {
            known.size = Some(suspect.size());
        }
        drop(groups);
        self.count_failure(&found);
        if is_best_example {
            let run = if found.violation.is_some() { self.make_replayable(suspect, run)? } else { run };
            self.keep(suspect, run, KeptFor::Failure(found))?;
        }
        Ok(Outcome::Failed)
    }

    /// Searches the suspect's recording for an earlier or simpler state whose failure is in the same group.
    fn find_smaller(&mut self, suspect: &Suspect, group: &FailureGroup) -> Result<Option<Example<'w>>> {
        let begun = Instant::now();
        let mut seen = HashSet::new();
        for Candidate { point, crash, draw } in smaller_candidates(suspect, group, self.explorer.kinds) {
            if seen.len() == SMALLER_TRIES {
                break;
            }
            let state = State::new(suspect.recording(), point, crash, draw);
            if !seen.insert((state.disk.digest(), state.is_kill(), state.call().progress.ended)) {
                continue;
            }
            if begun.elapsed() > SMALLER_TIME || self.place.interrupts.count() > 0 {
                break;
            }
            if self.try_shortcut(&state)?.is_some_and(|result| result.has_held()) {
                continue;
            }
            let run = self.try_state(&state)?;
            let smaller = Suspect::State(Box::new(state));
            if let Finding::Failed(found) = &run.finding
                && self.assign_blame(&smaller, &run.plan, found.clone())?.name == group.name
            {
                return Ok(Some(Example { suspect: smaller, run }));
            }
        }
        Ok(None)
    }

    /// Counts the expected failures of a run, and its group unless all its violations are expected.
    fn count_failure(&mut self, group: &FailureGroup) {
        add_all(&mut self.part.expected, &group.expected);
        let mut counts = Explored::default();
        if group.violation.is_some() {
            counts.failures.insert(group.name.clone(), 1);
        }
        self.count(&counts);
    }

    /// Saves a run with its crash report. This ends the worker's part.
    fn keep(&mut self, suspect: &Suspect, mut run: Run<'w>, reason: KeptFor) -> Result<()> {
        self.explorer.runs.keep(&mut run, self.folder)?;
        crash_report::write(suspect, &run, &reason)?;
        self.part.kept = Some(Kept { plan: run.plan.clone(), verdict: run.execution.record.verdict().clone(), reason });
        Ok(())
    }

    pub(super) fn groups(&self) -> MutexGuard<'w, FailureGroups> {
        self.explorer.groups.lock().expect("a panic ends the process")
    }
}

impl FailureGroups {
    /// Whether the blame of a known group, or the label of an expected one, ends with this blame.
    pub fn has_blame(&self, blame: &str) -> bool {
        self.known.values().any(|Known { name, .. }| match &name.detail {
            Some(Detail::Blame(known_blame)) => known_blame.ends_with(blame),
            Some(Detail::Error(_)) => false,
            None => name.is_expected && name.kind.ends_with(blame),
        })
    }

    /// The name of the first confirmed group of this kind, whatever its detail.
    pub fn first_like(&self, name: &GroupName) -> Option<GroupName> {
        let confirmed = self.of_kind(&name.kind).find(|known| known.size.is_some());
        confirmed.map(|known| known.name.clone())
    }

    /// The name under which a failure is counted. Once a kind has too many groups, new ones lose their detail.
    pub fn name_for(&self, name: GroupName) -> GroupName {
        if name.is_expected || self.known.contains_key(&name.to_string()) {
            return name;
        }
        // A shape can be the name of a test or an assertion. Anything after a colon in that counts as detail too.
        let kind = name.kind.split_once(": ").map_or(name.kind.as_str(), |(start, _)| start).to_owned();
        if self.of_kind(&kind).count() < ALIKE_MAX {
            return name;
        }
        GroupName { kind, detail: None, ..name }
    }

    /// The unexpected groups whose kind begins with `kind`. That includes the same kind after an injected error.
    fn of_kind(&self, kind: &str) -> impl Iterator<Item = &Known> {
        self.known.values().filter(move |known| !known.name.is_expected && known.name.kind.starts_with(kind))
    }

    /// Returns the entry of a group, which is created if the group is new.
    fn enter(&mut self, group: &FailureGroup) -> &mut Known {
        let new_entry = || Known { name: (*group.name_parts).clone(), size: None, waiting: None };
        self.known.entry(group.name.clone()).or_insert_with(new_entry)
    }

    /// Adds real kills that held, and returns their total for this key.
    fn add_refutations(&mut self, key: String, held: u32) -> u32 {
        let total = self.refutations.entry(key).or_default();
        *total += held;
        *total
    }
}
