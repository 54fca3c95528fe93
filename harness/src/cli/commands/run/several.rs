//! Makes the runs of `temblor run`, one by one or in parallel, and reports them in the order of their seeds.
//!
//! A run is *undecided* if it has no verdict, and its *doubt* is the kind of reason. One such reason is a *late* host,
//! which was too busy to keep time. An *expected* failure is one that the user has declared. What a run has *reached*
//! is its coverage, together with the failures and process exits that were tolerated. `answer` prints to stdout, and
//! `note` to stderr.
//!
//! `run_all` hands `Runs` to a thread pool, which calls back the `Source` methods at the end of this file: `next`
//! begins a run, `wants` says whether it may continue, and `finished` reports it through `report_in_order` and `add`.
//! Then `run_all` repeats the late runs and concludes. `Exit::Failed` is an error of temblor, not a violation.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use temblor_workloads::plan::Plan;

use super::output::{advise, announce, brief, note_reached, report};
use super::{FinishedRun, Plans, finish};
use crate::campaign::reached::{self, Reached};
use crate::cli::RunArgs;
use crate::cli::args::search::SearchArgs;
use crate::cli::commands::campaign::Detail;
use crate::config::options::Executor;
use crate::executor::processes::{Interrupts, provide_descriptors};
use crate::host::exit::Exit;
use crate::host::sort::SortCold;
use crate::host::terminal::{answer, complain, note};
use crate::host::text::{counted, wrap};
use crate::report::excused_losses;
use crate::report::summary::fail_if_untested;
use crate::report::unexercised::Promises;
use crate::runner::engine::outcome::{Doubt, RunOutcome};
use crate::runner::engine::pool::{self, Job, Source};
use crate::runner::engine::settings::{Finished, Runner};
use crate::runner::engine::tally::{LATE_ONE_IN, Objection, Tally, Tolerance};
use crate::runner::engine::undecided::{Undecided, UndecidedRuns};
use crate::runner::execution::open;
use crate::runner::expected::sort;
use crate::runner::pace::Pace;

/// The runs so far.
struct Runs<'a> {
    args: &'a RunArgs,
    runner: &'a Runner,
    /// How many runs the user allows at once, and how many the host can handle.
    jobs: usize,
    pace: Pace,
    plans: &'a Plans<'a>,
    interrupts: Interrupts,
    /// The counts of the outcomes, which decide the exit code. Its `failed` runs are those with a violation.
    tally: Tally,
    /// `--fail-untested`: a run does not pass if nothing in it could have violated a promised property.
    fails_untested: bool,
    /// `--fail-unexercised`: the series does not pass if some promised property was exercised by no run.
    fails_unexercised: bool,
    /// `--verbose`: how much is printed of a verdict.
    detail: Detail,
    /// Which of the promised properties the runs have exercised.
    promises: Promises,
    /// The runs that pass only because dequeues without a reply may have taken the missing elements of a queue.
    runs_with_excused_losses: u64,
    /// The first violation, or else the last run.
    shown: Option<FinishedRun>,
    /// The sum of what the runs have reached.
    reached: Option<Reached>,
    undecided: UndecidedRuns,
    /// The runs on a late host that are to be repeated alone, and whether that has begun.
    late: Vec<LateRun>,
    is_alone: bool,
    /// Whether no more runs are wanted.
    is_over: bool,
    /// How many runs have begun.
    begun: u64,
    /// The runs that are not reported yet, by their numbers.
    open: BTreeMap<u64, OpenRun>,
    /// The first error.
    error: Option<anyhow::Error>,
}

struct OpenRun {
    plan: Plan,
    /// `None` while the run is under way.
    finished: Option<Finished>,
}

/// How a run relates to the expected failures.
struct Expectation {
    /// Whether the run has violations, and all are expected.
    is_expected: bool,
    /// What such a run has left undecided apart from them.
    undecided: Option<Undecided>,
}

/// A run that has no verdict, because the host was late.
struct LateRun {
    plan: Plan,
    why: Undecided,
    folder: String,
}

/// Makes all runs and reports them. `many` has the flags for a series, such as `--jobs`.
pub(super) fn run_all(args: &RunArgs, runner: &Runner, plans: &Plans<'_>, many: &SearchArgs) -> Result<Exit> {
    let jobs = if args.runs > 1 { many.jobs.unwrap_or(1) as usize } else { 1 };
    let mut runs = Runs {
        args,
        runner,
        jobs,
        pace: Pace::new(jobs),
        plans,
        interrupts: Interrupts::listen().context("failed to listen for signals")?,
        // This tolerance lets at most one run in ten test nothing.
        tally: Tally::new(Tolerance::RUNS),
        fails_untested: many.fail_untested,
        fails_unexercised: many.fail_unexercised,
        detail: Detail::of(many.verbose),
        promises: Promises::default(),
        runs_with_excused_losses: 0,
        shown: None,
        reached: None,
        undecided: UndecidedRuns::default(),
        late: Vec::new(),
        is_alone: false,
        is_over: false,
        begun: 0,
        open: BTreeMap::new(),
        error: None,
    };

    pool::run(&mut runs)?;
    if let Err(error) = runs.repeat_late_runs() {
        runs.stop_with(error);
    }

    match runs.error.take() {
        // Later trouble never hides a violation.
        Some(error) if runs.tally.failed > 0 => complain(&error),
        Some(error) => return Err(error),
        None => {}
    }
    runs.conclude()
}

impl<'a> Runs<'a> {
    /// Draws the next plan, and creates its run's folder with `open`.
    fn begin(&mut self) -> Result<Job<'a, Finished>> {
        let Self { args, runner, begun: at, .. } = *self;
        let plan = self.plans.plan(&runner.settings.system, at)?;
        if self.jobs > 1 && args.executor == Executor::Processes {
            provide_descriptors(plan.nodes.len(), self.jobs)?;
        }
        let folder = open(&runner.spec(&plan, &args.out))?;
        if at == 0 || self.jobs == 1 && !self.is_brief() {
            announce(args, &runner.settings.system, &plan);
        }

        self.begun += 1;
        self.open.insert(at, OpenRun { plan: plan.clone(), finished: None });
        // Without parallel runs, Ctrl-C goes straight to the run, which still heals its faults and gets a verdict.
        // Otherwise the pool aborts the run through `stop`, which sets `is_stopped`.
        let signals = (self.jobs == 1).then(|| self.interrupts.clone());
        Ok(Job::new(at, move |stop| {
            let finished = runner.run_in(&plan, Ok(folder), signals.as_ref().unwrap_or(stop));
            Finished { is_stopped: finished.is_stopped && signals.is_none(), ..finished }
        }))
    }

    /// Whether each run gets one line instead of a full report.
    fn is_brief(&self) -> bool {
        self.args.runs > 1 && !self.args.judge.json
    }

    fn wants_more(&self) -> bool {
        !self.is_over && self.interrupts.count() == 0
    }

    /// Reports a run, and counts it.
    fn add(&mut self, plan: &Plan, mut run: FinishedRun) -> Result<()> {
        let args = self.args;
        if self.fails_untested && run.exit == Exit::Clean {
            fail_if_untested(&mut run.record.judged.verdict);
            run.exit = Exit::from(run.record.verdict());
        }
        self.promises.add_run(run.record.verdict());
        if excused_losses::of_run(run.record.verdict()).is_some() {
            self.runs_with_excused_losses += 1;
        }

        let expectation = self.apply_expected_failures(&mut run);
        let is_expected = expectation.is_expected;
        let is_violation = run.exit == Exit::Violation && !is_expected;
        if args.runs > 1 {
            // The sum of all runs names an example for each excused exit.
            run.reached.get_or_insert_default().excused_exits.set_run(&run.record.path().display().to_string());
        }

        if self.is_brief() {
            answer(&brief(plan, &run))?;
            // The first violation is shown in full, with its notes, at the end.
            let is_first_violation = is_violation && self.tally.failed == 0;
            if !is_first_violation {
                run.notes.iter().for_each(|text| note(text));
            }
        } else {
            report(args, &run, self.detail)?;
        }
        // The link `latest` stays at the first violation. The run is counted even if linking fails.
        let linked = if self.tally.failed == 0 { run.record.folder.make_latest() } else { Ok(()) };

        self.count(plan, &mut run, expectation);
        // The starts are hopeless once so many have failed that further runs would fail to start too.
        let cannot_go_on = run.exit == Exit::Failed || self.tally.starts.is_hopeless();
        if cannot_go_on || is_violation && !args.keep_going {
            self.is_over = true;
        }
        if !is_expected {
            self.keep_for_conclusion(run);
        }
        linked
    }

    /// Matches a run's violations against the expected failures, and records the matches. A single run expects none.
    fn apply_expected_failures(&self, run: &mut FinishedRun) -> Expectation {
        let system = &self.runner.settings.system;
        let expected = if self.args.runs > 1 { system.expected_failures() } else { Vec::new() };
        // `sort` divides the violations: `met` has 1 or 0 for each expected failure, and `others` has the rest.
        let sorted = sort(&expected, &run.record.judged, run.record.path());
        let is_expected = sorted.are_all_expected();
        let undecided =
            if is_expected { sorted.undecided.map(|why| Undecided::beside_violations(why, system)) } else { None };
        let unexpected = Vec::from_iter(sorted.others.iter().map(|(_, witness)| witness.sentence.clone()));
        run.reached.get_or_insert_default().expected = sorted.met;

        // Unexpected witnesses go first, because only the first few are shown.
        for property in &mut run.record.judged.verdict.properties {
            property.witnesses.sort_cold_by_key(|witness| !unexpected.contains(&witness.sentence));
        }
        if let Some(undecided) = &undecided {
            run.notes.push(wrap(&format!("apart from expected failures, {}", undecided.why), 2));
        }
        Expectation { is_expected, undecided }
    }

    /// Adds the outcome and the coverage of a run to the totals.
    fn count(&mut self, plan: &Plan, run: &mut FinishedRun, Expectation { is_expected, mut undecided }: Expectation) {
        if undecided.is_none() && self.args.runs > 1 && run.exit != Exit::Failed {
            undecided = Undecided::of(&run.record, &self.runner.settings.system);
        }
        let outcome = match undecided {
            Some(why) => RunOutcome::Undecided(self.list_undecided(plan, run, why)),
            None if is_expected => RunOutcome::Expected,
            None => RunOutcome::with_exit(&run.record.judged, run.exit),
        };

        self.tally.add(&outcome);
        self.reached = Reached::sum([&self.reached, &run.reached].into_iter());
    }

    /// Makes this the run that is shown at the end, unless an earlier one had a violation.
    fn keep_for_conclusion(&mut self, mut run: FinishedRun) {
        if self.shown.as_ref().is_some_and(|shown| shown.exit == Exit::Violation) {
            return;
        }
        // These are printed with the totals, and would otherwise appear twice.
        if let Some(reached) = &mut run.reached {
            reached.load_failures = Default::default();
            reached.logged_errors = Default::default();
            reached.excused_exits = Default::default();
        }
        self.shown = Some(run);
    }

    /// Lists a run that has no verdict, or queues it to be repeated. Returns what it counts as.
    fn list_undecided(&mut self, plan: &Plan, run: &mut FinishedRun, mut why: Undecided) -> Doubt {
        // If the host is late even when the run is alone, the run itself is the cause.
        if why.doubt == Doubt::Host && self.is_alone {
            why = Undecided::blame_the_plan(&why.why);
        }
        // The reason for the missing verdict may itself be an expected failure. Count it under that failure's label.
        run.reached.get_or_insert_default().expected.extend(why.expected.clone().map(|label| (label, 1)));

        // Late runs are only repeated while they are at most one in `LATE_ONE_IN`.
        let doubt = why.doubt;
        let folder = run.record.path().display().to_string();
        if doubt == Doubt::Host && (self.tally.late + 1) * LATE_ONE_IN <= self.args.runs {
            self.late.push(LateRun { plan: plan.clone(), why, folder });
        } else {
            self.undecided.add(why, Some(folder));
        }
        doubt
    }

    /// Repeats the few runs on a late host one by one, because a livelock makes the host late too.
    fn repeat_late_runs(&mut self) -> Result<()> {
        self.is_alone = true;
        for LateRun { plan, why, folder } in std::mem::take(&mut self.late) {
            if !self.wants_more() || self.tally.late * LATE_ONE_IN > self.args.runs {
                self.undecided.add(why, Some(folder));
                continue;
            }

            note(&format!("seed {}: running it again, alone, because the host was late", plan.seed));
            let folder = open(&self.runner.spec(&plan, &self.args.out));
            let execution = self.runner.run_in(&plan, folder, &self.interrupts).execution?;
            let run = finish(self.args, &self.runner.settings, &plan, execution)?;
            self.tally.remove_late_run();
            self.add(&plan, run)?;
        }
        Ok(())
    }

    /// Reports all runs together, and returns the exit code.
    fn conclude(self) -> Result<Exit> {
        let args = self.args;
        let tally = &self.tally;
        let mut exit = tally.exit();
        if self.interrupts.count() > 0 && tally.runs - tally.late < args.runs {
            note(&format!("interrupted by {} before all runs had finished", self.interrupts.name()));
            exit = exit.worst(Exit::Inconclusive);
        }
        if args.runs > 1 {
            exit = self.print_totals(exit)?;
        }

        // A property that no run has exercised changes the exit code on request, and is otherwise only mentioned.
        if self.fails_unexercised {
            exit = self.promises.require(exit);
        } else if args.runs > 1
            && exit == Exit::Clean
            && let Some(line) = self.promises.in_words()
        {
            note(&wrap(&line, 2));
        }

        // The first violation, or what to do next.
        if self.is_brief()
            && let Some(run) = &self.shown
        {
            if tally.failed > 0 {
                answer("\n")?;
                report(args, run, self.detail)?;
            } else if exit == Exit::Clean {
                advise(args, run);
            }
        }
        Ok(exit)
    }

    /// Prints the totals of several runs. Returns `exit`, unless a pass rests on assertions that were never evaluated.
    fn print_totals(&self, mut exit: Exit) -> Result<Exit> {
        let text = wrap(&in_words(&self.tally, self.args.runs), 2);
        if self.is_brief() {
            answer(&format!("\n{text}\n"))?;
        } else {
            note(&text);
        }
        note_reached("reached in total", self.reached.as_ref());
        self.undecided.text(Path::new("")).lines().for_each(note);

        // `always_evaluated` counts how often the system evaluated its own `always` assertions, if it has assertions.
        if exit == Exit::Clean && self.reached.as_ref().is_some_and(|reached| reached.always_evaluated == Some(0)) {
            note(&format!("INCONCLUSIVE: {}.", reached::UNEVALUATED));
            exit = Exit::Inconclusive;
        }

        self.print_expected_failures();
        if let Some(line) = excused_losses::of_runs(self.runs_with_excused_losses) {
            note(&wrap(&line, 2));
        }
        Ok(exit)
    }

    /// Prints how often each expected failure has occurred.
    fn print_expected_failures(&self) {
        // A failure during the first start is not reported as missing, because only a search has faults that early.
        let mut total = self.reached.clone().unwrap_or_default();
        for entry in self.runner.settings.system.expected_failures() {
            if entry.shape.as_deref() == Some("first-start") && total.expected.get(&entry.label()) == Some(&0) {
                total.expected.remove(&entry.label());
            }
        }
        for line in reached::expected(Some(&total)) {
            note(&wrap(&line, 2));
        }
    }

    /// Reports the finished runs that wait for no earlier one. Runs that are no longer wanted leave no files behind.
    fn report_in_order(&mut self) -> Result<()> {
        while let Some(entry) = self.open.first_entry().filter(|entry| entry.get().finished.is_some()) {
            let OpenRun { plan, finished } = entry.remove();
            let Some(Finished { execution, is_stopped, .. }) = finished else { continue };
            let is_surplus = self.is_over || is_stopped;
            let execution = match execution {
                Err(_) if is_surplus => continue,
                execution => execution?,
            };

            // The first violation counts even if the series is over, since earlier runs' failed starts may have ended
            // it.
            let wants_violation = !self.is_over || self.tally.failed == 0 && self.error.is_none();
            let is_wanted = if execution.exit() == Exit::Violation { wants_violation } else { !is_surplus };
            if is_wanted {
                let run = finish(self.args, &self.runner.settings, &plan, execution)?;
                self.add(&plan, run)?;
            } else {
                let path = execution.record.path();
                std::fs::remove_dir_all(path).with_context(|| format!("failed to remove {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// Ends the series because of an error. Only the first error is kept.
    fn stop_with(&mut self, error: anyhow::Error) {
        self.is_over = true;
        self.error.get_or_insert(error);
    }
}

impl<'a> Source<'a> for Runs<'a> {
    type Output = Finished;

    fn next(&mut self, running: usize) -> Option<Job<'a, Finished>> {
        // The first run begins even after an interrupt.
        let is_first = self.begun == 0 && !self.is_over;
        if running >= self.pace.now() || self.begun == self.args.runs || !is_first && !self.wants_more() {
            return None;
        }
        self.begin().map_err(|error| self.stop_with(error)).ok()
    }

    fn wants(&self, _: u64) -> bool {
        self.wants_more()
    }

    fn finished(&mut self, at: u64, finished: Finished) {
        // A late host gets fewer runs at once.
        if !finished.is_stopped {
            self.pace.heed(finished.is_late);
        }

        self.open.entry(at).and_modify(|open| open.finished = Some(finished));
        if let Err(error) = self.report_in_order() {
            self.stop_with(error);
        }
    }
}

/// The line with the counts of all outcomes. `runs` is the number that was asked for.
fn in_words(tally: &Tally, runs: u64) -> String {
    let mut text = format!("{} of {}, {} with a violation", tally.runs, counted(runs, "run", "runs"), tally.failed);
    let others = [
        (tally.expected, "with an expected failure"),
        (tally.untested, "hardly tested"),
        (tally.partial, "in which a requested fault had no effect"),
        (tally.starts.failed, "that failed to start"),
        (tally.undecided + tally.late + tally.declared, "that could not be checked"),
    ];
    text.extend(others.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}")));

    // Add the reason against a pass, unless it is the undecided runs, which the counts already show.
    let unnamed = tally.objections().into_iter().find(|objection| !matches!(objection, Objection::Undecided(_)));
    if let (Some(objection), Exit::Inconclusive) = (unnamed, tally.exit()) {
        text += &format!("; inconclusive, because {objection}");
    } else if let Some(problem) = tally.starts.problem() {
        text += &format!("; {problem}");
    }
    text
}
