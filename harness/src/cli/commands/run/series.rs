//! Makes the runs of `temblor run`, one by one or in parallel, and reports them in the order of their seeds.
//!
//! [`run_all`] hands [`Series`] to a pool, which calls its [`Source`] methods: `next` begins a run, `wants` decides
//! whether it may continue, and `finished` reports it. Further plans follow while promises in scope are untested.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use temblor_checkers::verdict::Outcome;
use temblor_workloads::plan::Plan;

use super::output::{advise, announce, brief, report};
use super::totals::Totals;
use super::{FinishedRun, Plans, finish};
use crate::cli::args::{RunArgs, SearchArgs};
use crate::cli::commands::campaign::Detail;
use crate::config::options::Executor;
use crate::executor::processes::{Interrupts, provide_descriptors};
use crate::host::exit::Exit;
use crate::host::terminal::{answer, complain, note};
use crate::host::text::wrap;
use crate::runner::engine::class::Class;
use crate::runner::engine::evidence::Evidence;
use crate::runner::engine::outcome::{Doubt, RunOutcome, reason};
use crate::runner::engine::pool::{Job, Pool, Repeated, Source};
use crate::runner::engine::scheduler::{Attempt, Policy, Request, final_class};
use crate::runner::engine::scope::Scope;
use crate::runner::engine::settings::{Finished, Runner};
use crate::runner::engine::tally::Tally;
use crate::runner::engine::undecided::NoVerdict;
use crate::runner::execution::{ExecutedRun, open, store_restated};
use crate::runner::expected::sort;
use crate::runner::sources::further::Further;
use crate::runner::sources::generator;

/// The state of a series of runs: its settings, the runs under way, and the totals so far.
struct Series<'a> {
    args: &'a RunArgs,
    runner: &'a Runner,
    /// How many runs the user allows at once.
    jobs: usize,
    plans: &'a Plans<'a>,
    scope: Scope,
    interrupts: Interrupts,
    /// The counts of the outcomes, which decide the exit code. Its `failed` runs are those with a violation.
    tally: Tally,
    /// `--verbose`: how much is printed of a verdict.
    detail: Detail,
    /// The run to report at the end. In a brief series, it is the first violation or else the last run. Otherwise it is
    /// the one that stands for the last seed and its further plans.
    run_to_show: Option<FinishedRun>,
    totals: Totals,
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
        plans,
        scope: plans.scope(&runner.settings.system).with_all(search_args.fail_unexercised),
        interrupts: Interrupts::listen().context("failed to listen for signals")?,
        tally: Tally::new(search_args.fail_untested),
        detail: Detail::of(search_args.verbose),
        run_to_show: None,
        totals: Totals::default(),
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
    /// The plan of the next seed, or a further plan once all runs have ended; `None` if no run is wanted now.
    fn next_plan(&self) -> Result<Option<Plan>> {
        let Self { args, runner, runs_begun, .. } = *self;
        let system = &runner.settings.system;
        if runs_begun < args.runs {
            return self.plans.plan(system, runs_begun).map(Some);
        }

        let seed = self.plans.last_seed().filter(|_| self.unreported.is_empty());
        let further = seed.and_then(|seed| Further::after(&self.tally, &self.scope, seed, runs_begun - args.runs + 1));
        let Some(further) = further else { return Ok(None) };
        let lacking = if further.promises.is_empty() { "faults".to_owned() } else { further.promises.join(", ") };
        note(&wrap(&format!("drawing another plan, to test {lacking}"), 2));
        generator::drawn_further(system, &args.wishes, args.executor, &further).map(Some)
    }

    /// Draws the next plan, and creates its run's folder with `open`.
    fn begin(&mut self) -> Result<Option<Job<'a, Repeated<Finished>>>> {
        let Self { args, runner, runs_begun: run_number, .. } = *self;
        let Some(plan) = self.next_plan()? else { return Ok(None) };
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
        Ok(Some(Job::new(run_number, move |slot| {
            slot.attempts(Request::new(Policy::RUNS), |stop| {
                let folder = first_folder.take().map_or_else(|| open(&runner.spec(&plan, &args.out)), Ok);
                let finished = runner.run_in(&plan, folder, signals.as_ref().unwrap_or(stop));
                (
                    finished.attempt.clone(),
                    Finished { is_stopped: finished.is_stopped && signals.is_none(), ..finished },
                )
            })
        })))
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
        let class = final_class(&Policy::RUNS, attempts, self.classify(&mut run));
        let is_expected = run.record.verdict().outcome == Outcome::Violation && class.outcome != RunOutcome::Failed;
        let is_violation = run.exit == Exit::Violation && !is_expected;
        if args.runs > 1 {
            // The sum of all runs names an example for each excused exit.
            run.reached.get_or_insert_default().excused_exits.set_run(&run.record.path().display().to_string());
        }

        let is_last_seed = self.tally.runs + 1 >= args.runs;
        if self.is_brief() {
            answer(&brief(plan, &run))?;
            // The first violation is shown in full, with its notes, at the end.
            let is_first_violation = is_violation && self.tally.failed == 0;
            if !is_first_violation {
                run.notes.iter().for_each(|text| note(text));
            }
        } else if !is_last_seed {
            report(args, &run, self.detail)?;
        }
        // The link `latest` stays at the first violation. The run is counted even if linking fails.
        let linked = if self.tally.failed == 0 { run.record.folder.make_latest() } else { Ok(()) };

        self.tally.add(&class.outcome, &Evidence::of(run.record.verdict(), &class.outcome, &self.scope));
        self.totals.add(&mut run, &class);
        // `Exit::Failed` is an error of temblor. The starts are hopeless once so many have failed that further ones
        // would too.
        let cannot_go_on = run.exit == Exit::Failed || self.tally.starts.is_hopeless();
        if cannot_go_on || is_violation && !args.keep_going {
            self.is_over = true;
        }
        if self.is_brief() && !is_expected {
            self.keep_for_conclusion(run);
        } else if !self.is_brief() && is_last_seed {
            self.keep_for_last_seed(run, &class);
        }
        linked
    }

    /// The class of a run. Records which expected failures it has; a single run expects none.
    fn classify(&self, run: &mut FinishedRun) -> Class {
        let system = &self.runner.settings.system;
        let expected = if self.args.runs > 1 { system.expected_failures() } else { Vec::new() };
        // `sort` divides the violations: `met` has 1 or 0 for each expected failure, and `others` has the rest.
        let violations = sort(&expected, &run.record.verdict, run.record.path());
        let mut class = Class::of(&run.record.verdict, &violations, Some(&run.record), system);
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
        self.totals.add_inconclusive(why, run.record.path());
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

    /// Chooses between a run of the last seed and an earlier one. The first that counts stays, unless this is worse.
    fn keep_for_last_seed(&mut self, run: FinishedRun, class: &Class) {
        let counts = |kept: &FinishedRun| RunOutcome::of(kept.record.verdict()).has_evidence();
        let is_harmless = matches!(class.outcome, RunOutcome::Ok | RunOutcome::Untested(_));
        if !is_harmless || !self.run_to_show.as_ref().is_some_and(counts) {
            self.run_to_show = Some(run);
        }
    }

    /// Reports the run of the last seed. Its verdict stands for all runs, unless an earlier one has shown why they fail.
    fn report_last_seed(&mut self) -> Result<()> {
        let Some(mut run) = self.run_to_show.take() else { return Ok(()) };
        let is_only_word = run.exit == Exit::Clean && self.tally.lacks_only_evidence();
        if self.args.runs == 1 || is_only_word {
            let own = run.record.verdict.clone();
            self.tally.restate(&mut run.record.verdict);
            if run.record.verdict != own {
                store_restated(&run.record).unwrap_or_else(|error| complain(&error));
            }
            if run.exit != Exit::Failed {
                run.exit = Exit::from(run.record.verdict());
            }
        }
        report(self.args, &run, self.detail)?;
        if self.tally.failed == 0 && self.tally.runs > self.args.runs {
            run.record.folder.make_latest()
        } else {
            Ok(())
        }
    }

    /// Reports all runs together, and returns the exit code.
    fn conclude(mut self) -> Result<Exit> {
        let args = self.args;
        if !self.is_brief() {
            self.report_last_seed()?;
        }
        if self.interrupts.count() > 0 && self.tally.runs < args.runs {
            note(&format!("interrupted by {} before all runs had finished", self.interrupts.name()));
            self.tally.object("the runs were interrupted");
        }
        if args.runs > 1 {
            self.totals.print(&mut self.tally, args, &self.runner.settings.system)?;
        }

        // The first violation, or what to do next.
        let exit = self.tally.exit();
        if let Some(run) = &self.run_to_show {
            if self.tally.failed > 0 {
                answer("\n")?;
                report(args, run, self.detail)?;
            } else if exit == Exit::Clean {
                advise(args, run);
            }
        }
        Ok(exit)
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
        if !is_first && !self.wants_more() {
            return None;
        }
        self.begin().map_err(|error| self.stop_with(error)).ok()?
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
