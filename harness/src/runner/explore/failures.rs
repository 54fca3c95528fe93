//! From a run that did not hold to a failure: it is confirmed, grouped by its cause, and gets the smallest example that can be found.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;
use temblor_workloads::plan::Crash;

use super::counts::{Explored, add_all};
use super::states::{Recording, State};
use super::trials::{Cause, Finding, Trial};
use super::ways::power;
use super::{Kept, Worker, account};
use crate::executor::processes::Continuation;
use crate::run::inputs::Input;
use crate::store::ranking::violations;

/// The most states, and the longest time, for a smaller example.
const SMALLER_TRIES: usize = 40;
const SMALLER_TIME: Duration = Duration::from_secs(4);
/// The most causes with one property and shape. A store may quote its data in an error.
const ALIKE_MAX: usize = 6;
/// How often real kills have to refute a failure until it is no longer tried.
const REFUTATIONS: u32 = 3;
/// The most runs without a verdict that are kept.
const UNDECIDED_MAX: u32 = 3;

/// The causes that were met, by their names.
#[derive(Debug, Default)]
pub(super) struct Causes {
    known: BTreeMap<String, Known>,
    undecided: u32,
}

#[derive(Debug, Default)]
struct Known {
    /// The size of its example, once it has one.
    size: Option<usize>,
    /// While a thread examines it: the states that have shown it meanwhile.
    waiting: Option<Vec<State>>,
    refuted: u32,
}

/// What a run has tried.
pub(super) enum Suspect {
    State(Box<State>),
    /// A whole recording, with the state that it began with.
    Recording(Arc<Recording>, Option<Box<State>>),
}

/// Whether no violation of a recording is complete before its last point.
pub(super) fn comes_after_points(trial: &Trial<'_>, Recording { recorded, .. }: &Recording) -> bool {
    let points = &recorded.points;
    let inputs = &recorded.inputs[..points.points.last().map_or(0, |point| points.calls[point.call].progress.inputs)];
    let last_ns =
        inputs.iter().rev().find(|of| matches!(of.input, Input::Event(_) | Input::JobEnded { .. })).map(|of| of.now_ns);
    let mut ends =
        violations(&trial.execution.verdict).into_iter().map(|(_, of)| of.steps.iter().map(|step| step.time).max());
    ends.all(|end_ns| end_ns > last_ns)
}

impl Suspect {
    fn size(&self) -> usize {
        match self {
            // A state is the better example: it has its files as the crash left them.
            Self::Recording(recording, _) => 1_000 * (recording.lineage.faults.len() + 10),
            Self::State(state) => state.size(),
        }
    }

    fn is_approximate(&self) -> bool {
        match self {
            Self::Recording(recording, _) => recording.is_approximate,
            Self::State(state) => state.is_approximate(),
        }
    }
}

impl<'w> Worker<'w, '_> {
    /// Draws the conclusions from a hasty run.
    pub(super) fn follow_up(&mut self, suspect: Suspect, trial: Trial<'w>) -> Result<()> {
        let trial = match &trial.finding {
            Finding::Undecided(_)
                if !trial.execution.verdict.never_started() && self.causes().undecided < UNDECIDED_MAX =>
            {
                self.patiently(&suspect, &trial)?
            }
            _ => trial,
        };
        match trial.finding.clone() {
            Finding::Failed(cause) => self.examine(suspect, trial, cause),
            _ => self.conclude(&suspect, trial),
        }
    }

    /// Counts a run without a failure, and keeps it if it has no verdict.
    fn conclude(&mut self, suspect: &Suspect, trial: Trial<'w>) -> Result<()> {
        match trial.finding.clone() {
            Finding::Held => self.count_chances(&trial.execution.verdict),
            Finding::Stopped => self.count(&Explored { stopped: 1, ..Explored::default() }),
            Finding::Undecided(why) => {
                self.count(&Explored { undecided: 1, ..Explored::default() });
                let mut causes = self.causes();
                causes.undecided += 1;
                if causes.undecided <= UNDECIDED_MAX {
                    drop(causes);
                    self.keep(suspect, trial, Err(why))?;
                }
            }
            Finding::Failed(_) | Finding::Aborted => {}
        }
        Ok(())
    }

    fn examine(&mut self, suspect: Suspect, trial: Trial<'w>, mut cause: Cause) -> Result<()> {
        let mut causes = self.causes();
        cause.name = causes.name_for(&cause.name);
        let known = causes.known.entry(cause.name.clone()).or_default();
        let is_refuted = suspect.is_approximate() && known.refuted >= REFUTATIONS;
        match (&mut known.waiting, known.size, suspect) {
            (_, None, _) if is_refuted => {
                drop(causes);
                self.count(&Explored { unconfirmed: 1, ..Explored::default() });
            }
            (Some(waiting), None, Suspect::State(state)) => waiting.push(*state),
            (waiting, Some(size), suspect) if waiting.is_some() || 2 * suspect.size() >= size || is_refuted => {
                drop(causes);
                self.count_failure(&cause);
            }
            (waiting, _, suspect) => {
                waiting.get_or_insert_default();
                drop(causes);
                let size = self.establish(suspect, trial, &cause);
                let mut causes = self.causes();
                let known = causes.known.get_mut(&cause.name).expect("it was entered");
                known.size = known.size.into_iter().chain(size.as_ref().ok().copied().flatten()).min();
                let (waiting, is_real) = (known.waiting.take().unwrap_or_default(), known.size.is_some());
                drop(causes);
                match is_real {
                    true => waiting.iter().for_each(|_| self.count_failure(&cause)),
                    false => self.explorer.agenda().again.extend(waiting),
                }
                size?;
            }
        }
        Ok(())
    }

    /// Keeps the smallest example of a failure that stands. Returns its size, if it has this cause.
    fn establish(&mut self, suspect: Suspect, trial: Trial<'w>, cause: &Cause) -> Result<Option<usize>> {
        let smaller = self.smaller(&suspect, cause)?;
        let mut refuted = None;
        for (suspect, trial) in smaller.into_iter().chain([(suspect, trial)]) {
            let is_proven =
                matches!(&trial.finding, Finding::Failed(cause) if cause.is_proven) && !suspect.is_approximate();
            let trial = if is_proven { trial } else { self.patiently(&suspect, &trial)? };
            let Finding::Failed(mut found) = trial.finding.clone() else {
                refuted = Some((suspect, trial));
                continue;
            };
            // With patience it may fail in another way, which has to be reported unless it is known.
            let mut causes = self.causes();
            found.name = causes.name_for(&found.name);
            let known = causes.known.entry(found.name.clone()).or_default();
            let is_news =
                found.name == cause.name || known.size.replace(known.size.unwrap_or(suspect.size())).is_none();
            drop(causes);
            self.count_failure(&found);
            let size = (found.name == cause.name).then(|| suspect.size());
            return if is_news { self.keep(&suspect, trial, Ok(found)).map(|()| size) } else { Ok(size) };
        }
        let (suspect, trial) = refuted.expect("there was an example");
        if suspect.is_approximate() && trial.finding != Finding::Aborted {
            self.causes().known.entry(cause.name.clone()).or_default().refuted += 1;
            self.count(&Explored { unconfirmed: 1, ..Explored::default() });
            return Ok(None);
        }
        self.conclude(&suspect, trial).map(|()| None)
    }

    /// An earlier or a simpler state of the same recording with the same failure.
    fn smaller(&self, suspect: &Suspect, cause: &Cause) -> Result<Option<(Suspect, Trial<'w>)>> {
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
        for state in
            states.take(SMALLER_TRIES).take_while(|_| begun.elapsed() < SMALLER_TIME && self.interrupts.count() == 0)
        {
            let trial = self.try_state(&state, true)?;
            if matches!(&trial.finding, Finding::Failed(its) if its.name == cause.name) {
                return Ok(Some((Suspect::State(Box::new(state)), trial)));
            }
        }
        Ok(None)
    }

    /// Makes a run again with the times of an ordinary one. If its state may lack pages, its whole plan runs, with real kills.
    fn patiently(&self, suspect: &Suspect, trial: &Trial<'_>) -> Result<Trial<'w>> {
        let (lineage, state) = match suspect {
            Suspect::State(state) => (&state.recording.lineage, Some(state)),
            Suspect::Recording(recording, base) => (&recording.lineage, base.as_ref()),
        };
        let past = state.filter(|_| !suspect.is_approximate()).map(|state| state.past());
        let continuation =
            Continuation { node: lineage.node, past, hasty_ready_us: None, records: true, recorded: None };
        self.explorer.trials.run(trial.plan.clone(), continuation, self.interrupts)
    }

    fn count_failure(&mut self, cause: &Cause) {
        add_all(&mut self.part.expected, &cause.expected);
        let failures = cause.violation.iter().map(|_| (cause.name.clone(), 1)).collect();
        self.count(&Explored { failures, ..Explored::default() });
    }

    fn keep(&mut self, suspect: &Suspect, mut trial: Trial<'w>, finding: Result<Cause, String>) -> Result<()> {
        self.explorer.trials.keep(&mut trial, self.folder)?;
        account::write(suspect, &trial, &finding)?;
        self.part.kept = Some(Kept { plan: trial.plan.clone(), verdict: trial.execution.verdict.clone(), finding });
        Ok(())
    }

    fn causes(&self) -> MutexGuard<'w, Causes> {
        self.explorer.causes.lock().expect("a panic ends the process")
    }
}

impl Causes {
    /// The name under which a cause is counted.
    fn name_for(&self, name: &str) -> String {
        let (kind, _) = name.split_once(": ").filter(|(kind, _)| *kind != "expected").unwrap_or((name, ""));
        let alike = self.known.keys().filter(|known| known.starts_with(kind)).count();
        if alike < ALIKE_MAX || self.known.contains_key(name) { name.to_owned() } else { kind.to_owned() }
    }
}
