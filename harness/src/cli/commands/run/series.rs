//! Makes the runs of `temblor run`, one by one or in parallel, and reports them in the order of their seeds.
//!
//! [`run_all`] hands [`Series`] to a pool, which calls its [`Source`] methods: `next` begins a run, `wants` decides
//! whether it may continue, and `finished` reports it.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use temblor_checkers::verdict::Outcome;
use temblor_workloads::plan::Plan;

use super::output::{advise, announce, brief, note_reached, report};
use super::{FinishedRun, Plans, finish};
use crate::campaign::records::reached::{self, Reached};
use crate::cli::args::{RunArgs, SearchArgs};
use crate::cli::commands::campaign::Detail;
use crate::config::options::Executor;
use crate::executor::processes::{Interrupts, provide_descriptors};
use crate::host::exit::Exit;
use crate::host::terminal::{answer, complain, note};
use crate::host::text::{counted, wrap};
use crate::report::excused_losses;
use crate::report::summary::fail_if_untested;
use crate::report::unexercised::Promises;
use crate::runner::engine::class::Class;
use crate::runner::engine::outcome::{Doubt, RunOutcome, reason};
use crate::runner::engine::pool::{Job, Pool, Repeated, Source};
use crate::runner::engine::scheduler::{Attempt, Policy, Request, final_class};
use crate::runner::engine::settings::{Finished, Runner};
use crate::runner::engine::tally::{Objection, Tally, Tolerance};
use crate::runner::engine::undecided::{NoVerdict, NoVerdictRuns};
use crate::runner::execution::{ExecutedRun, open};
use crate::runner::expected::sort;

/// The state of a series of runs: its settings, the runs under way, and the totals so far.
struct Series<'a> {
    args: &'a RunArgs,
    runner: &'a Runner,
    /// How many runs the user allows at once.
    jobs: usize,
    /// When a run that proved nothing is repeated.
    policy: Policy,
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
    run_to_show: Option<FinishedRun>,
    /// The total coverage of the runs, with the failures and process exits that were tolerated.
    total_coverage: Option<Reached>,
    /// The runs without a verdict, grouped by the reason.
    no_verdict_runs: NoVerdictRuns,
    /// Whether no more runs are wanted.
    is_over: bool,
    /// How many runs have begun.
    runs_begun: u64,
    /// The runs that are not reported yet, by their numbers.
    unreported: BTreeMap<u64, UnreportedRun>,
    /// The first error.
    error: Option<anyhow::Error>,
}

/// A run that is under way, or waits for earlier runs to be reported.
struct UnreportedRun {
    plan: Plan,
    /// `None` while the run is under way.
    finished: Option<Repeated<Finished>>,
}

/// Makes all runs and reports them. `search_args` has the flags for a series, such as `--jobs`.
pub(super) fn run_all(args: &RunArgs, runner: &Runner, plans: &Plans<'_>, search_args: &SearchArgs) -> Result<Exit> {
    let jobs = if args.runs > 1 { search_args.jobs.unwrap_or(1) as usize } else { 1 };
    let mut series = Series {
        args,
        runner,
        jobs,
        policy: if args.runs > 1 { Policy::RUNS } else { Policy::ONCE },
        plans,
        interrupts: Interrupts::listen().context("failed to listen for signals")?,
        // This tolerance lets at most one run in ten test nothing.
        tally: Tally::new(Tolerance::RUNS),
        fails_untested: search_args.fail_untested,
        fails_unexercised: search_args.fail_unexercised,
        detail: Detail::of(search_args.verbose),
        promises: Promises::default(),
        runs_with_excused_losses: 0,
        run_to_show: None,
        total_coverage: None,
        no_verdict_runs: NoVerdictRuns::default(),
        is_over: false,
        runs_begun: 0,
        unreported: BTreeMap::new(),
        error: None,
    };

    Pool::of_width(jobs, args.executor).run(&mut series)?;
    match series.error.take() {
        // Later trouble never hides a violation.
        Some(error) if series.tally.failed > 0 => complain(&error),
        Some(error) => return Err(error),
        None => {}
    }
    series.conclude()
}

impl<'a> Series<'a> {
    /// Draws the next plan, and creates its run's folder with `open`.
    fn begin(&mut self) -> Result<Job<'a, Repeated<Finished>>> {
        let Self { args, runner, policy, runs_begun: run_number, .. } = *self;
        let plan = self.plans.plan(&runner.settings.system, run_number)?;
        if self.jobs > 1 && args.executor == Executor::Processes {
            provide_descriptors(plan.nodes.len(), self.jobs)?;
        }
        let folder = open(&runner.spec(&plan, &args.out))?;
        if run_number == 0 || self.jobs == 1 && !self.is_brief() {
            announce(args, &runner.settings.system, &plan);
        }

        self.runs_begun += 1;
        self.unreported.insert(run_number, UnreportedRun { plan: plan.clone(), finished: None });
        // Without parallel runs, Ctrl-C goes straight to the run, which still heals its faults and gets a verdict.
        // Otherwise the pool aborts the run through `stop`, which sets `is_stopped`.
        let signals = (self.jobs == 1).then(|| self.interrupts.clone());
        let mut first_folder = Some(folder);
        Ok(Job::new(run_number, move |slot| {
            slot.attempts(Request::new(policy), |stop| {
                let folder = first_folder.take().map_or_else(|| open(&runner.spec(&plan, &args.out)), Ok);
                let finished = runner.run_in(&plan, folder, signals.as_ref().unwrap_or(stop));
                (
                    finished.attempt.clone(),
                    Finished { is_stopped: finished.is_stopped && signals.is_none(), ..finished },
                )
            })
        }))
    }

    /// Whether each run gets one line instead of a full report.
    fn is_brief(&self) -> bool {
        self.args.runs > 1 && !self.args.judge.json
    }

    fn wants_more(&self) -> bool {
        !self.is_over && self.interrupts.count() == 0
    }

    /// Reports the run of the last of these attempts, and counts it.
    fn report_run(&mut self, plan: &Plan, mut run: FinishedRun, attempts: &[Attempt]) -> Result<()> {
        let args = self.args;
        if self.fails_untested && run.exit == Exit::Clean {
            fail_if_untested(&mut run.record.verdict);
            run.exit = Exit::from(run.record.verdict());
        }
        self.promises.add_run(run.record.verdict());
        if excused_losses::of_run(run.record.verdict()).is_some() {
            self.runs_with_excused_losses += 1;
        }

        let class = final_class(&self.policy, attempts, self.classify(&mut run));
        let is_expected = run.record.verdict().outcome == Outcome::Violation && class.outcome != RunOutcome::Failed;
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

        self.count(&mut run, &class);
        // `Exit::Failed` is an error of temblor. The starts are hopeless once so many have failed that further ones
        // would too.
        let cannot_go_on = run.exit == Exit::Failed || self.tally.starts.is_hopeless();
        if cannot_go_on || is_violation && !args.keep_going {
            self.is_over = true;
        }
        if !is_expected {
            self.keep_for_conclusion(run);
        }
        linked
    }

    /// The class of a run. Records which expected failures it has; a single run expects none.
    fn classify(&self, run: &mut FinishedRun) -> Class {
        let system = &self.runner.settings.system;
        let expected = if self.args.runs > 1 { system.expected_failures() } else { Vec::new() };
        // `sort` divides the violations: `met` has 1 or 0 for each expected failure, and `others` has the rest.
        let violations = sort(&expected, &run.record.verdict, run.record.path());
        let mut class =
            Class::of(&run.record.verdict, &violations, (self.args.runs > 1).then_some(&run.record), system);
        if violations.are_all_expected() && class.outcome != RunOutcome::Expected {
            run.notes.push(wrap(&format!("apart from expected failures, {}", class.why), 2));
        } else if run.exit != Exit::from(run.record.verdict()) {
            // The run was aborted, or has lost files.
            class = Class::new(RunOutcome::with_exit(&run.record.verdict, run.exit), "");
        }

        // Unexpected witnesses go first, because only the first few are shown.
        let unexpected = Vec::from_iter(violations.others.iter().map(|(_, witness)| witness.sentence.clone()));
        run.reached.get_or_insert_default().expected = violations.expected_counts;
        for property in &mut run.record.verdict.properties {
            property.witnesses.sort_by_key(|witness| !unexpected.contains(&witness.sentence));
        }
        class
    }

    /// Adds the class and the coverage of a run to the totals.
    fn count(&mut self, run: &mut FinishedRun, class: &Class) {
        if let Some(why) = class.undecided().filter(|why| !why.why.is_empty()) {
            // The reason for the missing verdict may itself be an expected failure. Count it under that failure's
            // label.
            run.reached.get_or_insert_default().expected.extend(why.expected.clone().map(|label| (label, 1)));
            self.no_verdict_runs.add(why, Some(run.record.path().display().to_string()));
        }
        self.tally.add(&class.outcome);
        self.total_coverage = Reached::sum(self.total_coverage.iter().chain(&run.reached));
    }

    /// Reports an attempt that was repeated. If the host was late, its files are kept: the cause may be a livelock in
    /// the system under test.
    fn add_repeated(&mut self, plan: &Plan, earlier: Finished, attempt: &Attempt) -> Result<()> {
        let Ok(run) = earlier.execution else { return Ok(()) };
        if attempt.is_excused_by_limit() {
            note(&format!("seed {}: it was too close to a limit of the host, so it ran again", plan.seed));
            return remove_run_folder(&run);
        }
        note(&format!("seed {}: the host was late, so it ran again", plan.seed));
        self.tally.late_attempts += 1;
        let why = NoVerdict::new(Doubt::Host, &format!("repeated, because {}", reason(run.record.verdict())));
        self.no_verdict_runs.add(why, Some(run.record.path().display().to_string()));
        Ok(())
    }

    /// Makes this the run that is shown at the end, unless an earlier one had a violation.
    fn keep_for_conclusion(&mut self, mut run: FinishedRun) {
        if self.run_to_show.as_ref().is_some_and(|kept| kept.exit == Exit::Violation) {
            return;
        }
        // These are printed with the totals, and would otherwise appear twice.
        if let Some(reached) = &mut run.reached {
            reached.load_failures = Default::default();
            reached.logged_errors = Default::default();
            reached.excused_exits = Default::default();
        }
        self.run_to_show = Some(run);
    }

    /// Reports all runs together, and returns the exit code.
    fn conclude(self) -> Result<Exit> {
        let args = self.args;
        let tally = &self.tally;
        let mut exit = tally.exit();
        if self.interrupts.count() > 0 && tally.runs < args.runs {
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
            && let Some(run) = &self.run_to_show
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
        let text = wrap(&totals_line(&self.tally, self.args.runs), 2);
        if self.is_brief() {
            answer(&format!("\n{text}\n"))?;
        } else {
            note(&text);
        }
        note_reached("reached in total", self.total_coverage.as_ref());
        self.no_verdict_runs.text(Path::new("")).lines().for_each(note);

        // `always_evaluated` counts how often the system evaluated its own `always` assertions, if it has assertions.
        if exit == Exit::Clean
            && self.total_coverage.as_ref().is_some_and(|reached| reached.always_evaluated == Some(0))
        {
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
        let mut total = self.total_coverage.clone().unwrap_or_default();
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
        while let Some(entry) = self.unreported.first_entry().filter(|entry| entry.get().finished.is_some()) {
            let UnreportedRun { plan, finished } = entry.remove();
            let Some(Repeated { attempts, earlier, last, .. }) = finished else { continue };
            let Finished { execution, is_stopped, .. } = last;
            let is_surplus = self.is_over || is_stopped;
            for (earlier, attempt) in earlier.into_iter().zip(&attempts) {
                if is_surplus {
                    earlier.execution.iter().try_for_each(remove_run_folder)?;
                } else {
                    self.add_repeated(&plan, earlier, attempt)?;
                }
            }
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
                self.report_run(&plan, run, &attempts)?;
            } else {
                remove_run_folder(&execution)?;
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

impl<'a> Source<'a> for Series<'a> {
    type Output = Repeated<Finished>;

    fn next(&mut self, _: usize) -> Option<Job<'a, Self::Output>> {
        // The first run begins even after an interrupt.
        let is_first = self.runs_begun == 0 && !self.is_over;
        if self.runs_begun == self.args.runs || !is_first && !self.wants_more() {
            return None;
        }
        self.begin().map_err(|error| self.stop_with(error)).ok()
    }

    fn wants(&self, _: u64) -> bool {
        self.wants_more()
    }

    fn finished(&mut self, run_number: u64, finished: Self::Output) {
        self.unreported.entry(run_number).and_modify(|run| run.finished = Some(finished));
        if let Err(error) = self.report_in_order() {
            self.stop_with(error);
        }
    }
}

fn remove_run_folder(run: &ExecutedRun) -> Result<()> {
    let path = run.record.path();
    std::fs::remove_dir_all(path).with_context(|| format!("failed to remove {}", path.display()))
}

/// The line with the counts of all outcomes. `runs` is the number that was asked for.
fn totals_line(tally: &Tally, runs: u64) -> String {
    let mut text = format!("{} of {}, {} with a violation", tally.runs, counted(runs, "run", "runs"), tally.failed);
    let others = [
        (tally.expected, "with an expected failure"),
        (tally.ok_but_untested, "untested"),
        (tally.hardly_tested, "hardly tested"),
        (tally.with_missed_fault, "in which a requested fault had no effect"),
        (tally.starts.failed, "that failed to start"),
        (tally.undecided + tally.late + tally.declared, "without a verdict"),
    ];
    text.extend(others.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}")));

    // Add the reason against a pass, unless it is the runs without a verdict, which the counts already show.
    let objection = tally.objections().into_iter().find(|objection| !matches!(objection, Objection::NoVerdict(_)));
    if let (Some(objection), Exit::Inconclusive) = (objection, tally.exit()) {
        text += &format!("; inconclusive, because {objection}");
    } else if let Some(problem) = tally.starts.problem() {
        text += &format!("; {problem}");
    }
    text
}
