//! The failure of an earlier campaign is tried again: is it still there?
//!
//! A plan that fails again does not prove that the old bug is back. If it once needed its faults and now fails without them, another bug
//! breaks the same promise.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::ValueEnum;
use temblor_checkers::verdict::{Judgement, PropertyVerdict, Verdict};
use temblor_workloads::plan::Plan;

use super::regressions::Regression;
use super::situations;
use crate::campaign::records::identity::{Symptom, Tries};
use crate::campaign::records::record::{RegressionLine, Today};
use crate::config::options::Executor;
use crate::executor::processes::Interrupts;
use crate::host::exit::usage;
use crate::host::terminal::progress;
use crate::host::text::{counted, harmless};
use crate::runner::engine::cause::Cause;
use crate::runner::engine::pool::{self, Job, Source};
use crate::runner::engine::settings::{Finished, RunSettings, Runner};
use crate::runner::execution::INIT_TIMEOUT_US;
use crate::runner::hunt::violates;

use crate::runner::trial::Trials;
use crate::store::ranking::{Violation, violations};
use crate::systems::Subject;
use crate::systems::launch::Launch;

/// The number of attempts for a violation that only occurs on real processes.
const ATTEMPTS: u32 = 3;
/// A new failure that only real processes show is tried so often, to learn how rare it is.
const FIRST_ATTEMPTS: u32 = 4;
/// All tries of a new failure, with those without its faults.
pub const TRIES_MAX: u32 = FIRST_ATTEMPTS + ATTEMPTS;

/// The time that is left for tries. None begins that would probably end too late.
#[derive(Debug, Default)]
pub struct TimeLeft {
    /// When it is over; `None` if there is no limit.
    until: Option<Instant>,
    /// How long a try takes, as far as that is known.
    longest: Cell<Duration>,
    /// When runs that have begun are stopped.
    bound: Option<Instant>,
    /// How many more tries may run beside the first.
    beside: usize,
}

impl TimeLeft {
    /// The time until then, where a run took so long before.
    pub fn new(until: Option<Instant>, took: Duration) -> Self {
        Self { until, longest: Cell::new(took), ..Self::default() }
    }

    /// The same with a time at which runs are stopped, and with so many at once.
    pub(crate) fn bounded(self, bound: Option<Instant>, width: usize) -> Self {
        Self { bound, beside: width.saturating_sub(1), ..self }
    }

    /// Whether runs are stopped by now.
    pub(crate) fn is_over(&self) -> bool {
        self.bound.is_some_and(|bound| Instant::now() >= bound)
    }

    /// Whether there is enough for one more try.
    pub fn is_enough(&self) -> bool {
        self.until.is_none_or(|until| Instant::now() + self.longest.get() < until)
    }
}

/// What some runs of a plan showed.
#[derive(Clone, Debug, Default)]
pub struct RetrialResult {
    /// How often it broke the property.
    pub tries: Tries,
    /// The first violation in words, or why there is none.
    pub sentence: String,
    /// All that broke in each run that broke the property.
    pub symptoms: BTreeSet<Symptom>,
    /// Why a run could not be judged.
    unjudged: String,
    /// The cause in the first run that failed.
    cause: Option<Cause>,
    /// A crash that came in place of the one that is meant.
    other: Option<Cause>,
}

impl Regression {
    /// Runs it again until it fails, or so often, or until the time is over; `scratch` is for the nodes' files.
    pub fn retry(&self, launch: Result<Launch>, scratch: &Path, times: u32, time: &TimeLeft) -> RegressionLine {
        let (mut identity, name) = (self.identity(), self.name());
        let is_changed = launch.as_ref().is_ok_and(|launch| self.is_changed(launch));
        let tried = launch.and_then(|launch| self.run(&launch, scratch, times, time));
        let (today, evidence) =
            tried.unwrap_or_else(|error| (Today::Unclear, RetrialResult::saying(format!("{error:#}"))));
        if identity.is_small && today == Today::Fails {
            identity.shows = evidence.symptoms;
        }
        if today == Today::FailsOtherwise {
            identity.needs.clear();
        }
        match (today, evidence.cause, evidence.other) {
            // An earlier release kept it without its error.
            (Today::Fails, Some(cause), _) if cause.error.is_some() && identity.error().is_none() => {
                identity.symptom = Symptom::of_cause(&cause)
            }
            (Today::FailsOtherwise, _, Some(other)) => identity.shows = [Symptom::of_cause(&other)].into(),
            _ => {}
        }
        RegressionLine { name, identity, today, is_changed, why: evidence.sentence }
    }

    /// The same for a regression in this folder. It is only fixed if the plans of its other causes and situations pass too.
    pub(crate) fn retry_all(
        &self,
        folder: &Path,
        launch: Result<Launch>,
        scratch: &Path,
        times: u32,
        time: &TimeLeft,
    ) -> RegressionLine {
        let started = launch.as_ref().ok().cloned();
        let mut line = self.retry(launch, scratch, times, time);
        let Some(launch) = started.filter(|_| line.today == Today::Fixed) else { return line };
        let plans = match situations::others(folder, self) {
            Ok(plans) => plans,
            Err(error) => return RegressionLine { today: Today::Unclear, why: format!("{error:#}"), ..line },
        };
        let count = plans.len();
        for (file, plan) in plans {
            progress(&format!("{}: trying {}", line.name, harmless(&file)));
            let other = Self { plan, ..self.clone() }.retry(Ok(launch.clone()), scratch, times, time);
            let (today, why) = match other.today {
                Today::Fixed => continue,
                Today::Unclear if !time.is_enough() => (Today::NotSeen, "time ran out"),
                today => (today, other.why.as_str()),
            };
            return RegressionLine { today, why: format!("its first plan passes, but in {file}: {why}"), ..other };
        }
        if count > 0 {
            line.why += &format!("; {} passed too", counted(count, "other saved plan", "other saved plans"));
        }
        line
    }

    fn run(&self, launch: &Launch, scratch: &Path, times: u32, time: &TimeLeft) -> Result<(Today, RetrialResult)> {
        let system = self.system()?;
        let place = (Subject { system: &system, launch }, scratch);
        let again = self.observe(place, &self.plan, times, time, Until::Fails)?;
        if again.tries.of == 0 {
            let why = format!("it could not be checked: {}", again.unjudged);
            return Ok((Today::Unclear, RetrialResult::saying(why)));
        }
        if let Some(other) = again.other.as_ref().filter(|_| again.tries.failed == 0) {
            return Ok((Today::FailsOtherwise, RetrialResult { sentence: other.sentence.clone(), ..again }));
        }
        if again.tries.failed == 0 {
            let (today, why) = self.holds(again.tries);
            return Ok((today, RetrialResult::saying(why)));
        }
        // The same error is the same failure, whatever it needs today.
        if self.needs_faults && self.identity().error().is_none() {
            let calm = self.observe(place, &calm(&self.plan), self.attempts(), time, Until::Fails)?;
            if calm.tries.failed > 0 {
                return Ok((Today::FailsOtherwise, calm));
            }
        }
        Ok((Today::Fails, again))
    }

    /// What to say if no try has failed.
    fn holds(&self, now: Tries) -> (Today, String) {
        if !self.is_real() {
            return (Today::Fixed, format!("its plan now passes in {}", self.executor));
        }
        let runs = format!("0 of {} failed", counted(now.of, "run", "runs"));
        let before = match self.found {
            Some(then) => format!("{} of {} before", then.failed, then.of),
            None => "its earlier rate is unknown".to_owned(),
        };
        match self.enough() {
            enough if now.of >= enough => (Today::Fixed, format!("{runs}, {before}")),
            enough => (Today::NotSeen, format!("{runs}, {before}; {enough} runs would show whether it is fixed")),
        }
    }

    /// How many runs must hold to call it fixed: if it still failed as often as before, one of them would have failed with a
    /// probability of 95 %.
    pub fn enough(&self) -> u32 {
        if !self.is_real() {
            return 1;
        }
        // A few tries only hint at how often a plan fails. One that never failed again may do so as rarely as the next rare one.
        let Tries { failed, of } = self.found.unwrap_or(Tries { failed: 0, of: FIRST_ATTEMPTS });
        let holds = 1.0 - f64::from(failed.max(1)) / f64::from(of + 1);
        (ATTEMPTS..)
            .find(|runs| holds.powf(f64::from(*runs)) < 0.05)
            .expect("a plan that fails now and then does so at last")
    }

    /// Learns how often a new failure occurs on real processes, and whether it needs its faults. If it does not, they go.
    ///
    /// # Errors
    /// It can't be run.
    pub fn examine(&mut self, launch: &Launch, scratch: &Path, time: &TimeLeft) -> Result<()> {
        let system = self.system()?;
        let place = (Subject { system: &system, launch }, scratch);
        if self.is_real() {
            let evidence = self.observe(place, &self.plan, FIRST_ATTEMPTS, time, Until::Over)?;
            (self.found, self.symptoms) = (Some(evidence.tries).filter(|tries| tries.of > 0), evidence.symptoms);
        }
        // A search shrinks the plan next, and needs no faults to know a crash again.
        let is_known = time.bound.is_some() && self.identity().error().is_some();
        if !self.plan.faults.is_empty() && !is_known {
            let calm = calm(&self.plan);
            let evidence = self.observe(place, &calm, self.attempts(), time, Until::Over)?;
            // A rare failure may miss the runs without faults by chance.
            let is_sure = !self.is_real() || self.found.is_some_and(Tries::is_sure);
            let is_sure = is_sure && evidence.tries.of == self.attempts();
            if evidence.tries.failed == 0 && is_sure {
                self.set_needs_faults();
            }
            if evidence.tries.failed > 0 {
                self.plan = calm;
                (self.found, self.symptoms) = (self.found.map(|_| evidence.tries), evidence.symptoms);
            }
        }
        Ok(())
    }

    /// In virtual time, a plan always gives the same history.
    pub fn attempts(&self) -> u32 {
        if self.is_real() { ATTEMPTS } else { 1 }
    }

    pub(crate) fn trials<'a>(&self, subject: Subject<'a>, scratch: &'a Path) -> Result<Trials<'a>> {
        let executor = Executor::from_str(&self.executor, false)
            .map_err(|_| usage(format!("{} specifies an unknown executor, {}", self.name(), self.executor)))?;
        let trials = match executor {
            Executor::Processes => Trials::on_processes(subject, scratch),
            executor => Trials::new(subject, executor, scratch)?,
        };
        Ok(trials.judged_by(self.judged_by.clone()))
    }

    /// Runs a plan several times.
    fn observe(
        &self,
        (subject, scratch): (Subject<'_>, &Path),
        plan: &Plan,
        times: u32,
        time: &TimeLeft,
        until: Until,
    ) -> Result<RetrialResult> {
        let (trials, cause) = (self.trials(subject, scratch)?, self.identity().symptom.cause());
        let interrupts = Interrupts::listen().context("failed to listen for signals")?;
        let settings = RunSettings {
            system: subject.system.clone(),
            launch: subject.launch.clone(),
            foreign: None,
            executor: trials.executor(),
            init_timeout_us: INIT_TIMEOUT_US,
            options: self.judged_by.clone(),
        };
        let runner = &settings.runner()?;
        let mut tries = Retrial {
            runner,
            scratch,
            regression: self,
            cause,
            plan,
            times,
            begun: 0,
            time,
            until,
            interrupts,
            result: Ok(RetrialResult::default()),
        };
        pool::run(&mut tries)?;
        anyhow::ensure!(tries.interrupts.count() == 0, "interrupted by {}", tries.interrupts.name());
        tries.result
    }
}

/// The tries of one plan.
struct Retrial<'a> {
    runner: &'a Runner,
    scratch: &'a Path,
    regression: &'a Regression,
    cause: Cause,
    plan: &'a Plan,
    times: u32,
    begun: u32,
    time: &'a TimeLeft,
    until: Until,
    interrupts: Interrupts,
    result: Result<RetrialResult>,
}

impl Retrial<'_> {
    /// Takes the verdict of a try, with its folder if it has one.
    fn judge(&mut self, verdict: &Verdict, run: Option<&Path>) {
        let (Self { regression, cause, times, .. }, all) = (&*self, violations(verdict));
        let Some(judged) = verdict.properties.iter().find(|judged| judged.property == cause.property) else {
            self.result =
                Err(usage(format!("{} specifies an unknown property, {}", regression.name(), cause.property)));
            return;
        };
        let first = |is_it: &dyn Fn(Violation<'_>, &Path) -> bool| {
            run.and_then(|run| Some(Cause::of(*all.iter().find(|violation| is_it(**violation, run))?, run)))
        };
        let back = first(&|violation, run| cause.find_in(&[violation], run).is_some());
        let fails = back.is_some() || cause.crash().is_none() && violates(verdict, &cause.property);
        let other = first(&|(of, _), _| !fails && of.property == cause.property);
        let calm = if self.plan.faults == regression.plan.faults { "" } else { " without faults" };
        let word = if fails {
            "failed"
        } else if other.is_some() {
            "failed with another error"
        } else {
            "held"
        };
        let said = format!("of at most {times}{calm} {word}");
        let Ok(result) = &mut self.result else { return };
        if judged.judgement == Judgement::Unknown && !fails {
            result.unjudged = judged.reason.clone().unwrap_or_default();
            return;
        }
        result.tries.of += 1;
        result.other = result.other.take().or(other);
        if self.regression.is_real() {
            progress(&format!("{}: try {} {said}", self.regression.name(), result.tries.of));
        }
        if fails {
            result.add(verdict, judged, back);
        }
    }
}

impl<'a> Source<'a> for Retrial<'a> {
    type Output = Finished;

    fn next(&mut self, running: usize) -> Option<Job<'a, Finished>> {
        let Self { runner, scratch, plan, .. } = *self;
        (running <= self.time.beside && self.begun < self.times && self.wants(0) && self.time.is_enough()).then(|| {
            self.begun += 1;
            Job::new(self.begun.into(), move |stop| runner.run(plan, scratch, stop))
        })
    }

    fn wants(&self, _: u64) -> bool {
        let is_open = self.result.as_ref().is_ok_and(|result| self.until == Until::Over || result.tries.failed == 0);
        is_open && !self.time.is_over() && self.interrupts.count() == 0
    }

    fn finished(&mut self, _: u64, Finished { execution, took, is_stopped, .. }: Finished) {
        self.time.longest.set(self.time.longest.get().max(took));
        match execution {
            _ if is_stopped => {}
            Ok(execution) => {
                self.judge(&execution.verdict, Some(execution.folder.path()));
                // Whatever stays goes with the scratch folder.
                let _ = std::fs::remove_dir_all(execution.folder.path());
            }
            Err(error) => self.result = Err(error),
        }
    }
}

/// When to stop running a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    /// As soon as it has failed.
    Fails,
    /// After all runs.
    Over,
}

impl RetrialResult {
    /// None, for this reason.
    fn saying(sentence: String) -> Self {
        Self { sentence, ..Self::default() }
    }

    fn add(&mut self, verdict: &Verdict, judged: &PropertyVerdict, cause: Option<Cause>) {
        let symptoms: BTreeSet<Symptom> = violations(verdict).into_iter().map(Symptom::of).collect();
        if self.tries.failed == 0 {
            let witnessed = judged.witnesses.first().map(|witness| &witness.sentence);
            self.sentence = cause.as_ref().map(|cause| &cause.sentence).or(witnessed).cloned().unwrap_or_default();
            (self.symptoms, self.cause) = (symptoms, cause);
        } else {
            self.symptoms.retain(|symptom| symptoms.contains(symptom));
        }
        self.tries.failed += 1;
    }
}

/// A plan without its faults.
fn calm(plan: &Plan) -> Plan {
    Plan { faults: Vec::new(), ..plan.clone() }
}

#[cfg(test)]
mod tests {
    use crate::campaign::failures::regressions::tests::regression;
    use crate::campaign::records::identity::Tries;

    #[test]
    fn the_rarer_a_failure_was_the_more_runs_must_hold() {
        let mut regression = regression();
        let of_4 = [None, Some(0), Some(1), Some(2), Some(3), Some(4)];
        let enough = of_4.map(|failed| {
            regression.found = failed.map(|failed| Tries { failed, of: 4 });
            regression.enough()
        });
        assert_eq!(enough, [14, 14, 14, 6, 4, 3]);
    }
}
