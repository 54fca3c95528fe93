//! From a run that did not hold to a failure: it is confirmed, grouped by its cause, and gets the smallest example that can be found.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;
use temblor_workloads::plan::Crash;

use super::confirmation::{REFUTATIONS, RealKills};
use super::counts::{Explored, add_all};
use super::crash_kinds::power;
use super::plans::Lineage;
use super::runs::{FailureGroup, Finding, Run, outcome};
use super::states::{Recording, State};
use super::{Kept, KeptFor, Worker, crash_report};
use crate::run::inputs::Input;
use crate::runner::sources::worklist::Outcome;
use crate::store::ranking::violations;
use crate::runner::engine::outcome::{Doubt, RunOutcome};

/// The most states, and the longest time, for a smaller example.
const SMALLER_TRIES: usize = 40;
const SMALLER_TIME: Duration = Duration::from_secs(4);
/// The most causes with one property and shape. A store may quote its data in an error.
const ALIKE_MAX: usize = 6;
/// The most runs without a verdict that are kept.
const UNDECIDED_MAX: u32 = 3;

/// The causes that were met, by their names.
#[derive(Debug, Default)]
pub(super) struct FailureGroups {
    known: BTreeMap<String, Known>,
    undecided: u32,
    /// How many real kills have held, by failure and kind of call.
    refutations: BTreeMap<String, u32>,
    /// Why writes were lost, by the kind of the point and what its files lost.
    pub blames: BTreeMap<String, Option<String>>,
}

#[derive(Debug, Default)]
struct Known {
    /// The size of its example, once it has one.
    size: Option<usize>,
    /// While a thread examines it: the states that have shown it meanwhile.
    waiting: Option<Vec<State>>,
}

/// What a run has tried.
pub(super) enum Suspect {
    State(Box<State>),
    /// A whole recording, with the state that it began with.
    Recording(Arc<Recording>, Option<Box<State>>),
}

/// Whether no violation of a recording is complete before its last point.
pub(super) fn comes_after_points(trial: &Run<'_>, Recording { recorded, .. }: &Recording) -> bool {
    let points = &recorded.points;
    let inputs = &recorded.inputs[..points.points.last().map_or(0, |point| points.calls[point.call].progress.inputs)];
    let last_ns =
        inputs.iter().rev().find(|of| matches!(of.input, Input::Event(_) | Input::JobEnded { .. })).map(|of| of.now_ns);
    let mut ends =
        violations(trial.execution.record.verdict()).into_iter().map(|(_, of)| of.steps.iter().map(|step| step.time).max());
    ends.all(|end_ns| end_ns > last_ns)
}

/// A failure with the kind of call at which real kills have to refute it.
fn doubt(suspect: &Suspect, trial: &Run<'_>) -> String {
    let name = if let Finding::Failed(cause) = &trial.finding { &*cause.name } else { "" };
    let call =
        suspect.state().map(|state| format!("{} while the store {}", state.call().label(), state.period().in_words()));
    format!("{name} after a crash before {}", call.unwrap_or_default())
}

impl Suspect {
    fn size(&self) -> usize {
        match self {
            // A state is the better example: it has its files as the crash left them.
            Self::Recording(recording, _) => 1_000 * (recording.lineage.faults.len() + 10),
            Self::State(state) => state.size(),
        }
    }

    /// The last crash that was not real.
    pub fn state(&self) -> Option<&State> {
        match self {
            Self::State(state) => Some(state),
            Self::Recording(_, base) => base.as_deref(),
        }
    }

    /// Its faults at calls.
    pub fn lineage(&self) -> Lineage {
        match self {
            Self::State(state) => state.lineage(),
            Self::Recording(recording, _) => recording.lineage.clone(),
        }
    }

    pub fn is_approximate(&self) -> bool {
        match self {
            Self::Recording(recording, _) => recording.is_approximate,
            Self::State(state) => state.is_approximate(),
        }
    }
}

impl<'w> Worker<'w, '_> {
    /// Draws the conclusions from a hasty run.
    pub(super) fn follow_up(&mut self, suspect: Suspect, trial: Run<'w>) -> Result<Outcome> {
        let is_open = matches!(trial.finding, Finding::Undecided { doubt, .. } if doubt != Doubt::NeverStarted)
            && self.causes().undecided < UNDECIDED_MAX;
        let trial = if is_open { self.patiently(&suspect, trial.plan.clone())? } else { trial };
        match trial.finding.clone() {
            Finding::Failed(cause) => self.examine(suspect, trial, cause),
            finding => self.conclude(&suspect, trial, finding),
        }
    }

    /// Counts a run without a failure, and keeps it if it has no verdict.
    fn conclude(&mut self, suspect: &Suspect, trial: Run<'w>, finding: Finding) -> Result<Outcome> {
        match finding {
            Finding::Held => {
                self.count_chances(trial.execution.record.verdict());
                return Ok(Outcome::Held);
            }
            Finding::Stopped => self.count(&Explored { stopped: 1, ..Explored::default() }),
            Finding::Untested => {}
            Finding::Undecided { doubt, why } => {
                self.count(&Explored { undecided: 1, ..Explored::default() });
                let mut causes = self.causes();
                causes.undecided += 1;
                if causes.undecided <= UNDECIDED_MAX {
                    drop(causes);
                    self.keep(suspect, trial, KeptFor::NoVerdict { doubt, why })?;
                }
            }
            Finding::Failed(_) | Finding::Aborted => return Ok(Outcome::NotTried),
        }
        Ok(Outcome::NotMet)
    }

    fn examine(&mut self, suspect: Suspect, trial: Run<'w>, cause: FailureGroup) -> Result<Outcome> {
        if suspect.is_approximate() && self.missing_refutations(&suspect, &trial) == 0 {
            return Ok(self.dismiss());
        }
        let cause = self.blamed(&suspect, &trial.plan, cause)?;
        let mut causes = self.causes();
        let known = causes.known.entry(cause.name.clone()).or_default();
        match (&mut known.waiting, known.size, suspect) {
            (Some(waiting), None, Suspect::State(state)) => {
                waiting.push(*state);
                Ok(Outcome::NotTried)
            }
            (waiting, Some(size), suspect) if waiting.is_some() || 2 * suspect.size() >= size => {
                drop(causes);
                self.count_failure(&cause);
                Ok(Outcome::Failed)
            }
            (waiting, _, suspect) => {
                waiting.get_or_insert_default();
                drop(causes);
                let result = self.establish(suspect, trial, &cause);
                let mut causes = self.causes();
                let known = causes.known.get_mut(&cause.name).expect("it was entered");
                let (waiting, is_real) = (known.waiting.take().unwrap_or_default(), known.size.is_some());
                drop(causes);
                for state in waiting {
                    if !is_real {
                        self.explorer.queue().again.push(state);
                        continue;
                    }
                    self.part.counts.items_of(state.period(), state.fault()).count(Outcome::Failed);
                    self.count_failure(&cause);
                }
                result
            }
        }
    }

    /// Confirms a failure, and keeps its smallest example.
    fn establish(&mut self, suspect: Suspect, trial: Run<'w>, cause: &FailureGroup) -> Result<Outcome> {
        let is_doubtful = suspect.is_approximate() && !self.causes().refutations.is_empty();
        if let Some((smaller, trial)) = if is_doubtful { None } else { self.smaller(&suspect, cause)? }
            && let Some((trial, Finding::Failed(found))) = self.confirm(&smaller, trial)?
        {
            return self.report(&smaller, trial, found, cause);
        }
        match self.confirm(&suspect, trial)? {
            Some((trial, Finding::Failed(found))) => self.report(&suspect, trial, found, cause),
            Some((trial, finding)) => self.conclude(&suspect, trial, finding),
            None => Ok(self.dismiss()),
        }
    }

    /// The run that decides about a failure, and what it shows; `None` if real kills have refuted it.
    fn confirm(&self, suspect: &Suspect, mut trial: Run<'w>) -> Result<Option<(Run<'w>, Finding)>> {
        if suspect.is_approximate() {
            match self.with_real_kills(suspect, &trial.plan, self.missing_refutations(suspect, &trial).max(1))? {
                RealKills::Failed(real) => trial = *real,
                RealKills::Held(_) if self.interrupts.count() > 0 => return Ok(Some((trial, Finding::Aborted))),
                RealKills::Held(count) => {
                    let doubt = doubt(suspect, &trial);
                    let why = format!(
                        "{doubt}; this may only be because simulated kills drop memory-mapped pages, and no \
                         real kill hit such a call to confirm it"
                    );
                    let sum = *self.causes().refutations.entry(doubt).and_modify(|sum| *sum += count).or_insert(count);
                    return Ok((sum == 0).then_some((trial, Finding::Undecided { doubt: Doubt::Unchecked, why })));
                }
            }
        } else if !matches!(&trial.finding, Finding::Failed(cause) if cause.is_proven) {
            trial = self.patiently(suspect, trial.plan.clone())?;
        }
        let finding = trial.finding.clone();
        Ok(Some((trial, finding)))
    }

    /// How many real kills have yet to hold until such a failure is dismissed.
    fn missing_refutations(&self, suspect: &Suspect, trial: &Run<'_>) -> u32 {
        let wanted = if self.is_late { 1 } else { REFUTATIONS };
        wanted.saturating_sub(self.causes().refutations.get(&doubt(suspect, trial)).copied().unwrap_or(0))
    }

    fn dismiss(&mut self) -> Outcome {
        self.count(&Explored { unconfirmed: 1, ..Explored::default() });
        Outcome::NotMet
    }

    /// Counts a confirmed failure. It may differ from the suspected one, and is then kept unless it is known.
    fn report(
        &mut self,
        suspect: &Suspect,
        trial: Run<'w>,
        found: FailureGroup,
        suspected: &FailureGroup,
    ) -> Result<Outcome> {
        let found = self.blamed(suspect, &trial.plan, found)?;
        let mut causes = self.causes();
        let known = causes.known.entry(found.name.clone()).or_default();
        let is_news = known.size.is_none_or(|size| found.name == suspected.name && suspect.size() < size);
        known.size = if is_news { Some(suspect.size()) } else { known.size };
        drop(causes);
        self.count_failure(&found);
        if is_news {
            let trial = if found.violation.is_some() { self.replayable(suspect, trial)? } else { trial };
            self.keep(suspect, trial, KeptFor::Failure(found))?;
        }
        Ok(Outcome::Failed)
    }

    /// An earlier or a simpler state of the same recording with the same failure.
    fn smaller(&mut self, suspect: &Suspect, cause: &FailureGroup) -> Result<Option<(Suspect, Run<'w>)>> {
        let (recording, state) = match suspect {
            Suspect::State(state) => (&state.recording, Some(&**state)),
            Suspect::Recording(recording, _) => (recording, None),
        };
        let (points, ways, begun) = (&recording.recorded.points.points, self.explorer.ways, Instant::now());
        let is_alike = |at: &usize| match state {
            Some(state) => *at <= state.point && points[*at].kind == points[state.point].kind,
            None => {
                recording.recorded.points.calls[points[*at].call].progress.ended > 0
                    || cause.name.contains("first-start")
            }
        };
        let simple = [ways.kill.then_some((Crash::Kill, 0)), ways.power.then_some((power(0), 0))].into_iter().flatten();
        let torn = state.filter(|of| !of.is_kill() && of.crash != power(0)).map(|of| [(of.crash, 0), (of.crash, 1)]);
        let crashes = Vec::from_iter(simple.chain(torn.into_iter().flatten()));
        let all = (0..points.len()).filter(is_alike).flat_map(|at| crashes.iter().map(move |crash| (at, *crash)));
        let all = all.take_while(|(at, (crash, _))| state.is_none_or(|of| (of.point, of.crash) != (*at, *crash)));
        let mut seen = HashSet::new();
        let states = all.map(|(at, (crash, draw))| State::new(recording, at, crash, draw));
        let states = states.filter(|of| seen.insert((of.disk.digest(), of.is_kill(), of.call().progress.ended)));
        for state in states.take(SMALLER_TRIES) {
            if begun.elapsed() > SMALLER_TIME || self.interrupts.count() > 0 {
                break;
            }
            if self.by_shortcut(&state)?.is_some_and(|(judged, _)| outcome(&judged) == RunOutcome::Held) {
                continue;
            }
            let (trial, smaller) = (self.try_state(&state)?, Suspect::State(Box::new(state)));
            if let Finding::Failed(its) = &trial.finding
                && self.blamed(&smaller, &trial.plan, its.clone())?.name == cause.name
            {
                return Ok(Some((smaller, trial)));
            }
        }
        Ok(None)
    }

    fn count_failure(&mut self, cause: &FailureGroup) {
        add_all(&mut self.part.expected, &cause.expected);
        let failures = cause.violation.iter().map(|_| (cause.name.clone(), 1)).collect();
        self.count(&Explored { failures, ..Explored::default() });
    }

    fn keep(&mut self, suspect: &Suspect, mut trial: Run<'w>, reason: KeptFor) -> Result<()> {
        self.explorer.trials.keep(&mut trial, self.folder)?;
        crash_report::write(suspect, &trial, &reason)?;
        self.part.kept = Some(Kept { plan: trial.plan.clone(), verdict: trial.execution.record.verdict().clone(), reason });
        Ok(())
    }

    pub(super) fn causes(&self) -> MutexGuard<'w, FailureGroups> {
        self.explorer.causes.lock().expect("a panic ends the process")
    }
}

impl FailureGroups {
    /// Whether a known cause has this blame.
    pub fn has_blame(&self, blame: &str) -> bool {
        self.known.keys().any(|name| name.ends_with(blame))
    }

    /// A confirmed cause with this name and any blame.
    pub fn first_like(&self, name: &str) -> Option<String> {
        self.known.iter().find(|(its, known)| its.starts_with(name) && known.size.is_some()).map(|(its, _)| its.clone())
    }

    /// The name under which a cause is counted.
    pub fn name_for(&self, name: &str) -> String {
        let (kind, _) = name.split_once(": ").filter(|(kind, _)| *kind != "expected").unwrap_or((name, ""));
        let alike = self.known.keys().filter(|known| known.starts_with(kind)).count();
        if alike < ALIKE_MAX || self.known.contains_key(name) { name.to_owned() } else { kind.to_owned() }
    }
}
