//! The runs of `temblor run`: one after the other, or side by side. Either way they are reported in the order of their seeds.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use temblor_workloads::plan::Plan;

use super::series::Series;
use super::{FinishedRun, Plans, advise, announce, brief, finish, note_reached, order, report, run_one};
use crate::campaign::reached::{self, Reached};
use crate::cli::RunArgs;
use crate::config::options::Executor;
use crate::executor::processes::{Interrupts, provide_descriptors};
use crate::host::exit::Exit;
use crate::host::info;
use crate::host::sort::SortCold;
use crate::host::terminal::{answer, note};
use crate::host::text::wrap;
use crate::runner::batch::{self, Batch, Finished};
use crate::runner::execution::block_on;
use crate::runner::expected::sort;
use crate::runner::pace::Pace;
use crate::store::history::options;
use crate::systems::Subject;

/// The runs so far.
struct Runs<'a> {
    args: &'a RunArgs,
    subject: Subject<'a>,
    plans: &'a Plans<'a>,
    interrupts: Interrupts,
    series: Series,
    /// The first violation, or else the last run.
    shown: Option<FinishedRun>,
    reached: Option<Reached>,
    /// Whether no more are wanted.
    is_over: bool,
    /// Side by side: how many have begun, the plans and the ends of those that are not reported yet, and what went wrong.
    begun: u64,
    open: BTreeMap<u64, (Plan, Option<Finished>)>,
    error: Option<anyhow::Error>,
}

/// Makes all runs, so many at a time, and reports them.
pub(super) fn run_all(args: &RunArgs, subject: Subject<'_>, plans: &Plans<'_>, jobs: usize) -> Result<Exit> {
    let interrupts = Interrupts::listen().context("failed to listen for signals")?;
    let (program, series, open) = (info::program(&subject.launch.program)?, Series::default(), BTreeMap::new());
    let mut runs = Runs {
        args,
        subject,
        plans,
        interrupts,
        series,
        shown: None,
        reached: None,
        is_over: false,
        begun: 0,
        open,
        error: None,
    };
    if jobs > 1 && args.runs > 1 {
        let first = plans.plan(subject.system, 0)?;
        if args.executor == Executor::Processes {
            provide_descriptors(first.nodes.len(), jobs)?;
        }
        announce(args, subject.system, &first);
        let (foreign, options) = (args.foreign(), options(&args.judge)?);
        batch::run(&order(args, subject, &program, &first, (foreign.as_ref(), &options)), &Pace::new(jobs), &mut runs)?;
        runs.error.take().map_or(Ok(()), Err)?;
    } else {
        block_on(async {
            while runs.series.finished < args.runs && (runs.series.finished == 0 || runs.wants_more()) {
                let (at, is_announced) = (runs.series.finished, runs.series.finished == 0 || !runs.is_brief());
                let plan = plans.plan(subject.system, at)?;
                let run = run_one(args, subject, &program, &plan, &runs.interrupts, is_announced).await?;
                runs.add(&plan, run)?;
            }
            Ok(())
        })?;
    }
    runs.conclude()
}

impl Runs<'_> {
    fn is_brief(&self) -> bool {
        self.args.runs > 1 && !self.args.judge.json
    }

    fn wants_more(&self) -> bool {
        !self.is_over && self.interrupts.count() == 0
    }

    /// Reports a run, and counts it.
    fn add(&mut self, plan: &Plan, mut run: FinishedRun) -> Result<()> {
        let args = self.args;
        let expected = if args.runs > 1 { self.subject.system.expected_failures() } else { Vec::new() };
        let sorted = sort(&expected, &run.verdict, run.folder.path());
        let undecided = sorted
            .undecided
            .filter(|_| sorted.are_all_expected())
            .map(|why| wrap(&format!("apart from expected failures, {why}"), 2));
        let unexpected = Vec::from_iter(sorted.others.iter().map(|(_, witness)| witness.sentence.clone()));
        let (is_expected, met) = (sorted.are_all_expected(), sorted.met);
        // Only the first few are shown.
        run.verdict
            .properties
            .iter_mut()
            .for_each(|of| of.witnesses.sort_cold_by_key(|witness| !unexpected.contains(&witness.sentence)));
        run.notes.extend(undecided.clone());
        run.reached.get_or_insert_default().expected = met;
        let is_violation = run.exit == Exit::Violation && !is_expected;
        if self.is_brief() {
            answer(&brief(plan, &run))?;
            // The first violation is shown in full, with its notes, at the end.
            if !is_violation || self.series.violations > 0 {
                run.notes.iter().for_each(|text| note(text));
            }
        } else {
            report(args, &run)?;
        }
        // `latest` stays at the first violation.
        if self.series.violations == 0 {
            run.folder.make_latest()?;
        }
        match undecided {
            Some(_) => self.series.add(Exit::Inconclusive, &run.verdict),
            None if is_expected => self.series.add_expected(),
            None => self.series.add(run.exit, &run.verdict),
        }
        self.reached = Reached::sum([&self.reached, &run.reached].into_iter());
        self.is_over = is_violation && !args.keep_going || run.exit == Exit::Failed || self.series.never_starts();
        if !is_expected && self.shown.as_ref().is_none_or(|shown| shown.exit != Exit::Violation) {
            // The sum has them.
            run.reached.iter_mut().for_each(|reached| reached.load_failures = Default::default());
            self.shown = Some(run);
        }
        Ok(())
    }

    /// Reports all of them together.
    fn conclude(self) -> Result<Exit> {
        let (args, series, is_brief) = (self.args, &self.series, self.is_brief());
        let mut exit = series.exit();
        if self.interrupts.count() > 0 && series.finished < args.runs {
            // Some requested runs are missing.
            note(&format!("interrupted by {} before all runs had finished", self.interrupts.name()));
            exit = exit.worst(Exit::Inconclusive);
        }
        if args.runs > 1 {
            let text = wrap(&series.in_words(args.runs), 2);
            if is_brief {
                answer(&format!("\n{text}\n"))?
            } else {
                note(&text)
            }
            note_reached("reached in total", self.reached.as_ref());
            if exit == Exit::Clean && self.reached.as_ref().is_some_and(|reached| reached.always_evaluated == Some(0)) {
                note(&format!("INCONCLUSIVE: {}.", reached::UNEVALUATED));
                exit = Exit::Inconclusive;
            }
            // Only a search has faults during the first start.
            let mut met = self.reached.clone().unwrap_or_default();
            for entry in self.subject.system.expected_failures() {
                if entry.shape.as_deref() == Some("first-start") && met.expected.get(&entry.label()) == Some(&0) {
                    met.expected.remove(&entry.label());
                }
            }
            reached::expected(Some(&met)).iter().for_each(|line| note(&wrap(line, 2)));
        }
        // The first violation, or what to do next.
        match self.shown.filter(|_| is_brief) {
            Some(run) if series.violations > 0 => {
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
            match execution {
                Ok(execution) if self.is_over || is_stopped && execution.exit() != Exit::Violation => {
                    let path = execution.folder.path();
                    std::fs::remove_dir_all(path).with_context(|| format!("failed to remove {}", path.display()))?;
                }
                Err(_) if self.is_over || is_stopped => {}
                execution => {
                    let run = finish(self.args, self.subject, &plan, execution?)?;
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

impl Batch for Runs<'_> {
    fn next(&mut self) -> Option<(usize, Plan)> {
        let at = Some(self.begun).filter(|at| *at < self.args.runs && self.wants_more())?;
        let plan = self.plans.plan(self.subject.system, at).map_err(|error| self.keep_error(Some(error))).ok()?;
        self.begun += 1;
        self.open.insert(at, (plan.clone(), None));
        Some((at as usize, plan))
    }

    fn wants(&self, _: usize) -> bool {
        self.wants_more()
    }

    fn take(&mut self, number: usize, finished: Finished) {
        self.open.entry(number as u64).and_modify(|(_, end)| *end = Some(finished));
        let error = self.take_turns().err();
        self.keep_error(error);
    }
}
