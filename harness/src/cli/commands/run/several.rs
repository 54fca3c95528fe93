//! The runs of `temblor run`: one after the other, or side by side. Either way they are reported in the order of their seeds.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use temblor_workloads::plan::Plan;

use super::output::{advise, announce, brief, note_reached, report};
use super::{FinishedRun, Plans, finish};
use crate::campaign::reached::{self, Reached};
use crate::cli::RunArgs;
use crate::cli::args::search::SearchArgs;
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
    tally: Tally,
    fails_untested: bool,
    fails_unexercised: bool,
    promises: Promises,
    runs_with_excused_losses: u64,
    /// The first violation, or else the last run.
    shown: Option<FinishedRun>,
    reached: Option<Reached>,
    undecided: UndecidedRuns,
    /// The runs on a late host that are to be repeated alone, and whether that has begun.
    late: Vec<LateRun>,
    is_alone: bool,
    /// Whether no more are wanted.
    is_over: bool,
    /// How many have begun, the plans and the ends of those that are not reported yet, and what went wrong.
    begun: u64,
    open: BTreeMap<u64, (Plan, Option<Finished>)>,
    error: Option<anyhow::Error>,
}

struct LateRun {
    plan: Plan,
    why: Undecided,
    folder: String,
}

/// Makes all runs, so many at a time, and reports them.
pub(super) fn run_all(args: &RunArgs, runner: &Runner, plans: &Plans<'_>, many: &SearchArgs) -> Result<Exit> {
    let jobs = if args.runs > 1 { many.jobs.unwrap_or(1) as usize } else { 1 };
    let mut runs = Runs {
        args,
        runner,
        jobs,
        pace: Pace::new(jobs),
        plans,
        interrupts: Interrupts::listen().context("failed to listen for signals")?,
        tally: Tally::new(Tolerance::RUNS),
        fails_untested: many.fail_untested,
        fails_unexercised: many.fail_unexercised,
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
    let error = runs.repeat_late_runs().err();
    runs.keep_error(error);
    match runs.error.take() {
        // Later trouble never hides a violation.
        Some(error) if runs.tally.failed > 0 => complain(&error),
        Some(error) => return Err(error),
        None => {}
    }
    runs.conclude()
}

impl<'a> Runs<'a> {
    /// Draws the next plan, and creates its folder.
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
        self.open.insert(at, (plan.clone(), None));
        // A run on its own hears Ctrl-C itself, and still heals and drains.
        let signals = (self.jobs == 1).then(|| self.interrupts.clone());
        Ok(Job::new(at, move |stop| {
            let finished = runner.run_in(&plan, Ok(folder), signals.as_ref().unwrap_or(stop));
            Finished { is_stopped: finished.is_stopped && signals.is_none(), ..finished }
        }))
    }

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
        let expected = if args.runs > 1 { self.runner.settings.system.expected_failures() } else { Vec::new() };
        let sorted = sort(&expected, &run.record.judged, run.record.path());
        let system = &self.runner.settings.system;
        let undecided =
            sorted.undecided.filter(|_| sorted.are_all_expected()).map(|why| Undecided::beside_violations(why, system));
        let unexpected = Vec::from_iter(sorted.others.iter().map(|(_, witness)| witness.sentence.clone()));
        let (is_expected, met) = (sorted.are_all_expected(), sorted.met);
        // Only the first few are shown.
        run.record
            .judged
            .verdict
            .properties
            .iter_mut()
            .for_each(|of| of.witnesses.sort_cold_by_key(|witness| !unexpected.contains(&witness.sentence)));
        run.notes.extend(undecided.iter().map(|open| wrap(&format!("apart from expected failures, {}", open.why), 2)));
        let reached = run.reached.get_or_insert_default();
        reached.expected = met;
        if args.runs > 1 {
            reached.excused_exits.set_run(&run.record.path().display().to_string());
        }
        let is_violation = run.exit == Exit::Violation && !is_expected;
        if self.is_brief() {
            answer(&brief(plan, &run))?;
            // The first violation is shown in full, with its notes, at the end.
            if !is_violation || self.tally.failed > 0 {
                run.notes.iter().for_each(|text| note(text));
            }
        } else {
            report(args, &run)?;
        }
        // `latest` stays at the first violation.
        let linked = if self.tally.failed == 0 { run.record.folder.make_latest() } else { Ok(()) };
        let is_listed = args.runs > 1 && run.exit != Exit::Failed;
        let outcome = match undecided.or_else(|| is_listed.then(|| Undecided::of(&run.record, system)).flatten()) {
            Some(why) => RunOutcome::Undecided(self.list(plan, &mut run, why)),
            None if is_expected => RunOutcome::Expected,
            None => RunOutcome::with_exit(&run.record.judged, run.exit),
        };
        self.tally.add(&outcome);
        self.reached = Reached::sum([&self.reached, &run.reached].into_iter());
        self.is_over |= is_violation && !args.keep_going || run.exit == Exit::Failed || self.tally.starts.is_hopeless();
        if !is_expected && self.shown.as_ref().is_none_or(|shown| shown.exit != Exit::Violation) {
            // The sum has them.
            if let Some(reached) = &mut run.reached {
                (reached.load_failures, reached.excused_exits) = Default::default();
            }
            self.shown = Some(run);
        }
        linked
    }

    /// Lists a run that has no verdict. Returns what it counts as.
    fn list(&mut self, plan: &Plan, run: &mut FinishedRun, mut why: Undecided) -> Doubt {
        if why.doubt == Doubt::Host && self.is_alone {
            why = Undecided::blame_the_plan(&why.why);
        }
        run.reached.get_or_insert_default().expected.extend(why.expected.clone().map(|label| (label, 1)));
        let (doubt, folder) = (why.doubt, run.record.path().display().to_string());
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

    /// Reports all of them together.
    fn conclude(self) -> Result<Exit> {
        let (args, tally, is_brief) = (self.args, &self.tally, self.is_brief());
        let mut exit = tally.exit();
        if self.interrupts.count() > 0 && tally.runs - tally.late < args.runs {
            // Some requested runs are missing.
            note(&format!("interrupted by {} before all runs had finished", self.interrupts.name()));
            exit = exit.worst(Exit::Inconclusive);
        }
        if args.runs > 1 {
            let text = wrap(&in_words(tally, args.runs), 2);
            if is_brief {
                answer(&format!("\n{text}\n"))?
            } else {
                note(&text)
            }
            note_reached("reached in total", self.reached.as_ref());
            self.undecided.text(Path::new("")).lines().for_each(note);
            if exit == Exit::Clean && self.reached.as_ref().is_some_and(|reached| reached.always_evaluated == Some(0)) {
                note(&format!("INCONCLUSIVE: {}.", reached::UNEVALUATED));
                exit = Exit::Inconclusive;
            }
            // Only a search has faults during the first start.
            let mut met = self.reached.clone().unwrap_or_default();
            for entry in self.runner.settings.system.expected_failures() {
                if entry.shape.as_deref() == Some("first-start") && met.expected.get(&entry.label()) == Some(&0) {
                    met.expected.remove(&entry.label());
                }
            }
            reached::expected(Some(&met)).iter().for_each(|line| note(&wrap(line, 2)));
        }

        if args.runs > 1
            && let Some(line) = excused_losses::of_runs(self.runs_with_excused_losses)
        {
            note(&wrap(&line, 2));
        }
        if self.fails_unexercised {
            exit = self.promises.require(exit);
        } else if args.runs > 1
            && exit == Exit::Clean
            && let Some(line) = self.promises.in_words()
        {
            note(&wrap(&line, 2));
        }

        // The first violation, or what to do next.
        match self.shown.filter(|_| is_brief) {
            Some(run) if tally.failed > 0 => {
                answer("\n")?;
                report(args, &run)?;
            }
            Some(run) if exit == Exit::Clean => advise(args, &run),
            _ => {}
        }
        Ok(exit)
    }

    /// Reports the runs whose turn has come. After the end, those that were stopped leave nothing behind.
    fn take_turns(&mut self) -> Result<()> {
        while let Some(entry) = self.open.first_entry().filter(|entry| entry.get().1.is_some()) {
            let (plan, Some(Finished { execution, is_stopped, .. })) = entry.remove() else { continue };
            // Failed starts may have ended the series after a later run found a violation.
            let wants_violation = !self.is_over || self.tally.failed == 0 && self.error.is_none();
            let is_wanted =
                |exit: Exit| if exit == Exit::Violation { wants_violation } else { !self.is_over && !is_stopped };
            match execution {
                Ok(execution) if !is_wanted(execution.exit()) => {
                    let path = execution.record.path();
                    std::fs::remove_dir_all(path).with_context(|| format!("failed to remove {}", path.display()))?;
                }
                Err(_) if self.is_over || is_stopped => {}
                execution => {
                    let run = finish(self.args, &self.runner.settings, &plan, execution?)?;
                    self.add(&plan, run)?;
                }
            }
        }
        Ok(())
    }

    fn keep_error(&mut self, error: Option<anyhow::Error>) {
        self.is_over |= error.is_some();
        self.error = self.error.take().or(error);
    }
}

impl<'a> Source<'a> for Runs<'a> {
    type Output = Finished;

    fn next(&mut self, running: usize) -> Option<Job<'a, Finished>> {
        let is_first = self.begun == 0 && !self.is_over;
        if running >= self.pace.now() || self.begun == self.args.runs || !is_first && !self.wants_more() {
            return None;
        }
        self.begin().map_err(|error| self.keep_error(Some(error))).ok()
    }

    fn wants(&self, _: u64) -> bool {
        self.wants_more()
    }

    fn finished(&mut self, at: u64, finished: Finished) {
        if !finished.is_stopped {
            self.pace.heed(finished.is_late);
        }
        self.open.entry(at).and_modify(|(_, end)| *end = Some(finished));
        let error = self.take_turns().err();
        self.keep_error(error);
    }
}

/// The last line, if so many runs were asked for.
fn in_words(tally: &Tally, runs: u64) -> String {
    let mut text = format!("{} of {}, {} with a violation", tally.runs, counted(runs, "run", "runs"), tally.failed);
    let others = [
        (tally.expected, "with an expected failure"),
        (tally.untested, "that tested little or nothing"),
        (tally.partial, "in which a requested fault had no effect"),
        (tally.starts.failed, "that failed to start"),
        (tally.undecided + tally.late + tally.declared, "that could not be checked"),
    ];
    text.extend(others.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}")));
    let unnamed = tally.objections().into_iter().find(|objection| !matches!(objection, Objection::Undecided(_)));
    if let (Some(objection), Exit::Inconclusive) = (unnamed, tally.exit()) {
        text += &format!("; inconclusive, because {objection}");
    } else if let Some(problem) = tally.starts.problem() {
        text += &format!("; {problem}");
    }
    text
}
