//! How often each workload notices damage to a store: `cargo bench -p temblor --bench sensitivity [-- RUNS NAME]`.
//!
//! Each run has a generated plan, to which a kill was added. The kill plants one piece of damage. A cell is the share of violations among
//! the runs in which the damage changed acknowledged data. Time is virtual, so the result does not depend on the machine. NAME selects
//! one workload, or `explore`, which needs real processes and `/dev/fuse`. `SENSITIVITY_MISSES=DIR` saves the histories of misses.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod cluster;
mod damage;
mod explore;
#[path = "../figures/mod.rs"]
mod figures;
mod simulation;
#[path = "../../src/testing/flaws/store.rs"]
mod store;
mod subjects;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;

use anyhow::{Context, Result, ensure};
use temblor::internal::Exit;

use cluster::Placement;
use damage::Damage;
use simulation::Subject;
use subjects::SUBJECTS;

/// The runs of one cell.
#[derive(Clone, Copy, Default)]
struct Count {
    damaged: u64,
    /// The damaged runs with a violation, and those that came out OK. The others have no verdict.
    caught: u64,
    passed: u64,
    undamaged: u64,
    false_alarms: u64,
}

/// The cells of one workload: by placement and damage, and by whether the plan keeps evidence.
type Cells = BTreeMap<(Placement, Damage, bool), Count>;

impl Count {
    fn add(&mut self, is_damaged: bool, exit: Exit) {
        let is_violation = u64::from(exit == Exit::Violation);
        if is_damaged {
            self.damaged += 1;
            self.caught += is_violation;
            self.passed += u64::from(exit == Exit::Clean);
        } else {
            self.undamaged += 1;
            self.false_alarms += is_violation;
        }
    }

    fn sum(all: impl Iterator<Item = Self>) -> Self {
        all.fold(Self::default(), |sum, one| Self {
            damaged: sum.damaged + one.damaged,
            caught: sum.caught + one.caught,
            passed: sum.passed + one.passed,
            undamaged: sum.undamaged + one.undamaged,
            false_alarms: sum.false_alarms + one.false_alarms,
        })
    }

    /// The share of the damaged runs that were caught, rounded down.
    fn percent(self) -> String {
        (self.caught * 100).checked_div(self.damaged).map_or("-".to_owned(), |percent| percent.to_string())
    }
}

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench sensitivity");
    let words = Vec::from_iter(std::env::args().skip(1).filter(|word| word != "--bench"));
    let runs = words.first().map_or(Ok(100), |word| word.parse::<u64>()).context("RUNS is not a number")?;
    let is_meant = |name: &str| words.get(1).is_none_or(|wanted| wanted == name);
    let subjects = Vec::from_iter(SUBJECTS.into_iter().filter(|(_, workload, _)| is_meant(workload)));
    ensure!(!subjects.is_empty() || is_meant("explore"), "no workload that stores something has this name");
    let rows = in_parallel(&subjects, |(label, workload, promises)| Ok((*label, measure(workload, promises, runs)?)))?;
    if !rows.is_empty() {
        Placement::ALL.into_iter().for_each(|placement| print_placement(&rows, placement));
        print_summary(&rows);
    }
    if is_meant("explore") {
        explore::measure(runs.div_ceil(50))?;
    }
    Ok(())
}

fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> Result<R> + Sync) -> Result<Vec<R>> {
    let (waiting, done) = (Mutex::new(items.iter().enumerate()), Mutex::new(BTreeMap::new()));
    let next = || waiting.lock().expect("no thread panics").next();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some((at, item)) = next() {
                    let result = work(item);
                    done.lock().expect("no thread panics").insert(at, result);
                }
            });
        }
    });
    done.into_inner().expect("no thread panics").into_values().collect()
}

fn measure(workload: &str, promises: &str, runs: u64) -> Result<Cells> {
    let (subject, mut cells) = (Subject::new(workload, promises)?, Cells::new());
    for (placement, seed) in Placement::ALL.into_iter().flat_map(|at| (1..=runs).map(move |seed| (at, seed))) {
        let mut plan = subject.plan(placement, seed)?;
        for is_as_generated in [true, false] {
            for damage in Damage::ALL {
                let trial = subject.run(&plan, placement, damage)?;
                cells.entry((placement, damage, is_as_generated)).or_default().add(trial.is_damaged, trial.exit);
                let is_miss = is_as_generated && trial.is_damaged != (trial.exit == Exit::Violation);
                if let Some(folder) = std::env::var_os("SENSITIVITY_MISSES").filter(|_| is_miss) {
                    let name = format!("{workload}-{placement:?}-{}-{seed}.jsonl", damage.name());
                    std::fs::write(Path::new(&folder).join(name), trial.history)?;
                }
            }
            if !std::mem::take(&mut plan.surroundings.keeps_evidence) {
                break;
            }
        }
    }
    Ok(cells)
}

fn print_header(first: &str, columns: &[&str]) {
    println!("\n| {first} | {} |\n|{}", columns.join(" | "), " --- |".repeat(1 + columns.len()));
}

fn print_placement(rows: &[(&str, Cells)], placement: Placement) {
    let damages = Vec::from_iter(Damage::ALL.into_iter().filter(|damage| *damage != Damage::None));
    print_header(&format!("% caught on {}", placement.name()), &Vec::from_iter(damages.iter().map(|it| it.name())));
    for (label, cells) in rows {
        let percents = Vec::from_iter(damages.iter().map(|damage| cells[&(placement, *damage, true)].percent()));
        println!("| {label} | {} |", percents.join(" | "));
    }
}

fn print_summary(rows: &[(&str, Cells)]) {
    let columns = [
        "lost on every copy",
        "in the worst cell",
        "without keeps_evidence",
        "damaged but OK",
        "lost on one of three",
        "applied twice",
        "false alarms",
    ];
    print_header("% caught", &columns);
    for (label, cells) in rows {
        let of = |fits: fn(Placement, Damage) -> bool, is_as_generated: bool| {
            let is_meant = move |key: &(Placement, Damage, bool)| fits(key.0, key.1) && key.2 == is_as_generated;
            cells.iter().filter(move |(key, _)| is_meant(key)).map(|(_, count)| *count)
        };
        let is_lost: fn(Placement, Damage) -> bool = |placement, damage| placement.reaches_all() && damage.is_loss();
        let (lost, all) = (Count::sum(of(is_lost, true)), Count::sum(of(|_, _| true, true)));
        let worst = of(is_lost, true).filter_map(|count| (count.caught * 100).checked_div(count.damaged)).min();
        let figures = [
            lost.percent(),
            worst.unwrap_or(0).to_string(),
            Count::sum(of(is_lost, false)).percent(),
            format!("{} of {}", lost.passed, lost.damaged),
            Count::sum(of(|placement, damage| !placement.reaches_all() && damage.is_loss(), true)).percent(),
            Count::sum(of(|_, damage| damage == Damage::AppliedTwice, true)).percent(),
            format!("{} of {}", all.false_alarms, all.undamaged),
        ];
        println!("| {label} | {} |", figures.join(" | "));
    }
}
