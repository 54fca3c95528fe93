//! `temblor hunt`: measures how long it takes to find each planted bug, and looks for false alarms.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use temblor_node::algorithms::{ALGORITHMS, Algorithm};
use temblor_node::bugs::{self, BUGS, BugEntry};
use temblor_workloads::plan::Plan;

use super::{answer, note, search};
use crate::cli::HuntArgs;
use crate::config::options::{Executor, SystemArgs};
use crate::host::exit::{Exit, usage};
use crate::host::files::replace;
use crate::host::text::{counted, seconds, suggested, wrap};
use crate::runner::engine::pool;
use crate::runner::execution::die_of_panics;
use crate::runner::hunt::{Hunt, HuntResult, Quiet, listen, plan, reduce, reduce_in_lockstep, search as hunt_bug};
use crate::runner::trial::Trials;
use crate::systems::{Subject, System};

/// The distance between starting seeds, so that no two searches use the same plan.
const STRIDE: u64 = 1_000_000;
/// The first seed for correct algorithms, away from all starting seeds.
const QUIET_SEEDS: u64 = 1_000_000_000;
/// The longest time to shrink a plan if all nodes are in this process ...
const SHRINK_BUDGET: Duration = Duration::from_secs(30);
/// ... and if each plan starts processes.
const SHRINK_BUDGET_LOCKSTEP: Duration = Duration::from_secs(60);
/// The expected size of shrunk plans: operations with rules, and faults.
const SMALL: (usize, usize) = (6, 3);

/// Searches for bugs and false alarms, and prints one table.
pub fn hunt(args: &HuntArgs) -> Result<Exit> {
    if let Some(algorithm) = &args.algorithm {
        return search::search(args, algorithm);
    }
    let entries = wanted(&args.bug)?;
    if args.executor == Executor::Processes {
        die_of_panics();
    }
    let folder = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    let starts: Vec<(usize, u64)> =
        (0..entries.len()).flat_map(|at| (1..=args.starts).map(move |k| (at, k * STRIDE))).collect();
    let searches: Vec<Result<Hunt>> = pool::map(starts, workers(args), &|| true, &|(at, start), _| {
        let entry = entries[at];
        let hunted = hunt_one(args, entry, start, folder.path());
        if let Ok(search) = &hunted {
            note(&search_line(search, start));
        }
        hunted
    })?;
    let searches: Result<Vec<Hunt>> = searches.into_iter().collect();
    let searches = searches?;
    let quiet = quiet(args, folder.path())?;
    answer(&table(&entries, &searches))?;
    entries
        .iter()
        .filter_map(|entry| why_large(entry, &searches, shrink_budget(args.executor)))
        .for_each(|why| note(&wrap(&why, 0)));
    answer(&alarms(&quiet))?;
    Ok(exit(&searches, &quiet, share(args)))
}

fn shrink_budget(executor: Executor) -> Duration {
    if executor == Executor::Sim { SHRINK_BUDGET } else { SHRINK_BUDGET_LOCKSTEP }
}

fn wanted(name: &str) -> Result<Vec<&'static BugEntry>> {
    if name == "all" {
        return Ok(BUGS.iter().collect());
    }
    name.split(',')
        .map(|name| {
            let meant = || suggested(name, BUGS.iter().map(|entry| entry.name));
            bugs::find(name).ok_or_else(|| usage(format!("unknown bug {name}{}; see temblor list bugs", meant())))
        })
        .collect()
}

fn hunt_one(args: &HuntArgs, entry: &'static BugEntry, start: u64, folder: &Path) -> Result<Hunt> {
    let system = system(entry.algorithm, None, Some(entry.name))?;
    let launch = system.launch(None)?;
    let subject = Subject { system: &system, launch: &launch };
    let trials = trials(args, subject, folder)?;
    let mut search = hunt_bug(&trials, entry, start, Duration::from_micros(args.budget))?;
    if let Some(found) = &mut search.found {
        let budget = shrink_budget(args.executor);
        match args.executor {
            Executor::Sim => reduce(&trials, found, budget),
            Executor::Lockstep => {
                let simulated = Trials::new(subject, Executor::Sim, folder)?;
                reduce_in_lockstep(&trials, &simulated, found, budget);
            }
            // There, each attempt may have a different result.
            Executor::Processes => {}
        }
        if let (Some(folder), Some(plan)) = (&args.save, &found.shrunk) {
            save(folder, entry.name, plan)?;
        }
    }
    Ok(search)
}

/// How to run the plans.
pub fn trials<'a>(args: &HuntArgs, subject: Subject<'a>, folder: &'a Path) -> Result<Trials<'a>> {
    match args.executor {
        Executor::Processes => Ok(Trials::on_processes(subject, folder)),
        executor => Trials::new(subject, executor, folder),
    }
}

/// The number of simultaneous searches. In real time, a run mostly waits.
fn workers(args: &HuntArgs) -> usize {
    let cores: usize = std::thread::available_parallelism().map_or(1, Into::into);
    if args.executor == Executor::Processes { 2 * cores } else { cores }
}

/// Saves a plan if it is smaller than the saved one.
pub fn save(folder: &Path, bug: &str, plan: &Plan) -> Result<()> {
    std::fs::create_dir_all(folder).with_context(|| format!("failed to create {}", folder.display()))?;
    let path = folder.join(format!("{bug}.json"));
    let kept = std::fs::read_to_string(&path).ok().and_then(|text| Plan::parse(&text).ok());
    if kept.is_some_and(|kept| size(&kept) <= size(plan)) {
        return Ok(());
    }
    replace(&path, plan.to_json().as_bytes()).with_context(|| format!("failed to write {}", path.display()))
}

/// The number of runs for each correct algorithm.
fn share(args: &HuntArgs) -> u64 {
    args.quiet_runs.div_ceil(ALGORITHMS.len() as u64)
}

/// Runs the correct algorithms, each with its share of the runs.
fn quiet(args: &HuntArgs, folder: &Path) -> Result<Vec<(&'static Algorithm, Quiet)>> {
    let share = share(args);
    let all = pool::map(Vec::from_iter(ALGORITHMS), workers(args), &|| true, &|algorithm, _| {
        let system = system(algorithm.name, algorithm.over, None)?;
        let launch = system.launch(None)?;
        let subject = Subject { system: &system, launch: &launch };
        let trials = trials(args, subject, folder)?;
        let mut quiet = Quiet::default();
        // Other runs replace those that show nothing. If too few runs count, the table says so.
        for seed in (0..2 * share + 20).map(|n| QUIET_SEEDS + n) {
            if quiet.runs >= share {
                break;
            }
            listen(&trials, seed, &mut quiet)?;
            if let (Some(folder), true) = (&args.save, quiet.alarms.last() == Some(&seed)) {
                save(folder, &format!("alarm-{}-{seed}", algorithm.name), &plan(&trials, seed)?)?;
            }
        }
        Ok((algorithm, quiet))
    })?;
    all.into_iter().collect()
}

pub fn system(algorithm: &str, over: Option<&str>, bug: Option<&str>) -> Result<System> {
    System::find(
        &SystemArgs { algorithm: algorithm.to_owned(), over: over.map(str::to_owned), fanout: None, http: false },
        bug,
    )
}

/// One search, in one line.
fn search_line(search: &Hunt, start: u64) -> String {
    let (name, seconds) = (search.entry.name, seconds(search.took.as_micros() as u64 / 1_000 * 1_000));
    match &search.found {
        None => format!("{name}: not found from seed {start}, {}, {seconds} s", counted(search.runs, "run", "runs")),
        Some(found) => {
            let plan = found.shrunk.as_ref().unwrap_or(&found.plan);
            let (operations, faults) = sized(size(plan));
            let shrunk_in = found.shrunk_in.as_secs_f64();
            let finding = format!("{name}: {}, seed {}, {seconds} s", found.failure.property, found.plan.seed);
            match found.shrunk {
                Some(_) => format!("{finding}; shrunk to {operations}, {faults} in {shrunk_in:.1} s"),
                None => finding,
            }
        }
    }
}

fn size(plan: &Plan) -> (usize, usize) {
    (plan.operations.len() + plan.rules.len(), plan.faults.len())
}

/// A size in words.
fn sized((operations, faults): (usize, usize)) -> (String, String) {
    (counted(operations, "operation", "operations"), counted(faults, "fault", "faults"))
}

/// The table: a line for each bug.
fn table(entries: &[&'static BugEntry], searches: &[Hunt]) -> String {
    let mut text = String::from(
        "                                   plans       seconds      shrunk to, m/w\n\
         bug                       found median worst median worst   ops  faults\n",
    );
    for entry in entries {
        let of_bug: Vec<&Hunt> = searches.iter().filter(|search| search.entry.name == entry.name).collect();
        let found: Vec<&Hunt> = of_bug.iter().copied().filter(|search| search.found.is_some()).collect();
        let (runs, worst_runs) = middle_and_worst(found.iter().map(|search| search.runs).collect());
        let (ms, worst_ms) = middle_and_worst(found.iter().map(|search| search.took.as_millis() as u64).collect());
        let sizes: Vec<_> = shrunk(&found).map(size).collect();
        let operations = middle_and_worst(sizes.iter().map(|(operations, _)| *operations as u64).collect());
        let faults = middle_and_worst(sizes.iter().map(|(_, faults)| *faults as u64).collect());
        let size = |(median, worst): (u64, u64)| match sizes.is_empty() {
            true => "-".to_owned(),
            false => format!("{median}/{worst}"),
        };
        text.push_str(&format!(
            "{:<25} {:>2}/{:<2} {runs:>6} {worst_runs:>5} {:>6} {:>5} {:>7} {:>5}\n",
            entry.name,
            found.len(),
            of_bug.len(),
            tenths(ms),
            tenths(worst_ms),
            size(operations),
            size(faults),
        ));
    }
    text
}

/// The shrunk plans of some searches.
fn shrunk<'a>(searches: &'a [&Hunt]) -> impl Iterator<Item = &'a Plan> {
    searches.iter().filter_map(|search| search.found.as_ref()?.shrunk.as_ref())
}

fn middle_and_worst(mut values: Vec<u64>) -> (u64, u64) {
    values.sort_unstable();
    (values.get(values.len() / 2).copied().unwrap_or(0), values.last().copied().unwrap_or(0))
}

fn tenths(ms: u64) -> String {
    format!("{}.{}", ms / 1_000, ms % 1_000 / 100)
}

/// The second table: the correct algorithms.
fn alarms(all: &[(&Algorithm, Quiet)]) -> String {
    let mut text = String::from("\nunchanged algorithm       runs  operations  deliveries  alarms  unknown  idle\n");
    for (algorithm, quiet) in all {
        let name = algorithm.over.map_or(algorithm.name.to_owned(), |over| format!("{} over {over}", algorithm.name));
        text.push_str(&format!(
            "{name:<24} {:>5} {:>11} {:>11} {:>7} {:>8} {:>5}\n",
            quiet.runs,
            quiet.operations,
            quiet.deliveries,
            quiet.alarms.len(),
            quiet.unknown.len(),
            quiet.idle
        ));
        let bites: Vec<String> = quiet.bites.iter().map(|(fault, bites)| format!("{fault} {bites}")).collect();
        if !bites.is_empty() {
            text.push_str(&format!("  {}\n", wrap(&format!("bites: {}", bites.join(", ")), 2)));
        }
        for (what, seeds) in [("alarms", &quiet.alarms), ("unknown", &quiet.unknown)] {
            if !seeds.is_empty() {
                let seeds: Vec<String> = seeds.iter().take(10).map(u64::to_string).collect();
                text.push_str(&format!("  {}\n", wrap(&format!("{what} at seeds {}", seeds.join(", ")), 2)));
            }
        }
    }
    text
}

/// Why plans for this bug stay large, if they do.
fn why_large(entry: &BugEntry, searches: &[Hunt], budget: Duration) -> Option<String> {
    let found = searches.iter().filter(|search| search.entry.name == entry.name).filter_map(|s| s.found.as_ref());
    let is_large = |plan: &Plan| size(plan).0 > SMALL.0 || size(plan).1 > SMALL.1;
    let large: Vec<&HuntResult> = found.filter(|found| found.shrunk.as_ref().is_some_and(is_large)).collect();
    let slowest = large.iter().map(|found| found.shrunk_in).max()?;
    let mut promises = ALGORITHMS.iter().filter(|algorithm| algorithm.name == entry.algorithm).flat_map(|a| a.promises);
    let why = if promises.any(|promise| *promise == (entry.property, "as-statistic")) {
        "the check is statistical and needs this many messages"
    } else if slowest >= budget {
        "shrinking ran out of time"
    } else {
        "removing any one or two of their entries makes the violation disappear"
    };
    let plans = counted(large.len(), "plan", "plans");
    let (operations, faults) = sized(SMALL);
    Some(format!("{}: {plans} with more than {operations} or {faults}: {why}", entry.name))
}

/// A false alarm is a violation; a missed bug, or an algorithm with fewer than `share` runs that count, is inconclusive.
fn exit(searches: &[Hunt], quiet: &[(&Algorithm, Quiet)], share: u64) -> Exit {
    if quiet.iter().any(|(_, quiet)| !quiet.alarms.is_empty()) {
        return Exit::Violation;
    }
    let missed = searches.iter().any(|search| search.found.is_none());
    let unknown = quiet.iter().any(|(_, quiet)| !quiet.unknown.is_empty() || quiet.runs < share);
    if missed || unknown { Exit::Inconclusive } else { Exit::Clean }
}
