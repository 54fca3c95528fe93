//! `temblor hunt`: measures how long it takes to find each planted bug, and looks for false alarms.
//!
//! Each bug is searched for with random plans from several starting seeds, and the failing plans are shrunk. Then the
//! correct algorithms are run, where any violation is a false alarm.

mod algorithm;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use temblor_node::algorithms::{ALGORITHMS, Algorithm};
use temblor_node::bugs::{self, BUGS, BugEntry};
use temblor_workloads::plan::Plan;

use super::{answer, note};
use crate::cli::HuntArgs;
use crate::config::options::{Executor, SystemArgs};
use crate::host::exit::{Exit, usage};
use crate::host::files::replace;
use crate::host::text::{counted, seconds, suggested, wrap};
use crate::runner::engine::pool::Pool;
use crate::runner::execution::die_of_panics;
use crate::runner::hunt::{
    Hunt, HuntResult, Quiet, listen as run_and_count, plan, reduce, reduce_in_lockstep, search as hunt_bug,
};
use crate::runner::trial::Trials;
use crate::systems::{Subject, System};

/// The distance between starting seeds, so that no two searches use the same plan.
const SEED_STRIDE: u64 = 1_000_000;
/// The first seed for correct algorithms, away from all starting seeds.
const FIRST_CORRECT_SEED: u64 = 1_000_000_000;
/// The longest time to shrink a plan if all nodes are in this process.
const SHRINK_BUDGET: Duration = Duration::from_secs(30);
/// The longest time to shrink a plan if each attempt starts processes.
const SHRINK_BUDGET_LOCKSTEP: Duration = Duration::from_secs(60);
/// The expected size of shrunk plans.
const EXPECTED_SIZE: PlanSize = PlanSize { operations: 6, faults: 3 };

/// The size of a plan, ordered by its operations first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PlanSize {
    /// The operations, together with the rules that trigger further ones.
    operations: usize,
    faults: usize,
}

impl PlanSize {
    fn new(plan: &Plan) -> Self {
        Self { operations: plan.operations.len() + plan.rules.len(), faults: plan.faults.len() }
    }

    fn is_large(self) -> bool {
        self.operations > EXPECTED_SIZE.operations || self.faults > EXPECTED_SIZE.faults
    }

    /// The operations and the faults in words, with a separator between them.
    fn in_words(self, separator: &str) -> String {
        counted(self.operations, "operation", "operations") + separator + &counted(self.faults, "fault", "faults")
    }
}

/// Searches for bugs and false alarms, and prints one table.
pub fn hunt(args: &HuntArgs) -> Result<Exit> {
    if let Some(name) = &args.algorithm {
        return algorithm::search(args, name);
    }
    let entries = find_bugs(&args.bug)?;
    if args.executor == Executor::Processes {
        die_of_panics();
    }

    let folder = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    let searches = hunt_all(args, &entries, folder.path())?;
    let correct_results = run_correct_algorithms(args, folder.path())?;

    answer(&bug_table(&entries, &searches))?;
    for entry in &entries {
        if let Some(why) = why_large(entry, &searches, shrink_budget(args.executor)) {
            note(&wrap(&why, 0));
        }
    }
    answer(&false_alarm_table(&correct_results))?;
    Ok(exit_code(&searches, &correct_results, runs_per_algorithm(args)))
}

/// Searches for each bug from each starting seed, in parallel, and prints a line as each search ends.
fn hunt_all(args: &HuntArgs, entries: &[&'static BugEntry], folder: &Path) -> Result<Vec<Hunt>> {
    let starts =
        Vec::from_iter(entries.iter().flat_map(|entry| (1..=args.starts).map(move |nth| (*entry, nth * SEED_STRIDE))));
    let searches = Pool::of_width(workers(args), args.executor).map(starts, 1, &|| true, &|(entry, start), _| {
        hunt_one(args, entry, start, folder).inspect(|search| note(&search_line(search, start)))
    })?;
    searches.into_iter().collect()
}

fn shrink_budget(executor: Executor) -> Duration {
    if executor == Executor::Sim { SHRINK_BUDGET } else { SHRINK_BUDGET_LOCKSTEP }
}

/// The bugs in a comma-separated list of names, or `all`.
fn find_bugs(names: &str) -> Result<Vec<&'static BugEntry>> {
    if names == "all" {
        return Ok(BUGS.iter().collect());
    }
    names.split(',').map(find_bug).collect()
}

fn find_bug(name: &str) -> Result<&'static BugEntry> {
    bugs::find(name).ok_or_else(|| {
        let suggestion = suggested(name, BUGS.iter().map(|entry| entry.name));
        usage(format!("unknown bug {name}{suggestion}; see temblor list bugs"))
    })
}

/// Searches for one bug from the seed `start`, and shrinks the plan that shows it.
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
            // Real processes are not deterministic, so their plans are not shrunk.
            Executor::Processes => {}
        }
        if let (Some(folder), Some(plan)) = (&args.save, &found.shrunk) {
            save(folder, entry.name, plan)?;
        }
    }
    Ok(search)
}

/// A runner for plans of this system, on the requested executor.
fn trials<'a>(args: &HuntArgs, subject: Subject<'a>, folder: &'a Path) -> Result<Trials<'a>> {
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
fn save(folder: &Path, bug: &str, plan: &Plan) -> Result<()> {
    std::fs::create_dir_all(folder).with_context(|| format!("failed to create {}", folder.display()))?;
    let path = folder.join(format!("{bug}.json"));
    let saved = std::fs::read_to_string(&path).ok().and_then(|text| Plan::parse(&text).ok());
    if saved.is_some_and(|saved| PlanSize::new(&saved) <= PlanSize::new(plan)) {
        return Ok(());
    }
    replace(&path, plan.to_json().as_bytes()).with_context(|| format!("failed to write {}", path.display()))
}

/// The number of runs for each correct algorithm.
fn runs_per_algorithm(args: &HuntArgs) -> u64 {
    args.quiet_runs.div_ceil(ALGORITHMS.len() as u64)
}

/// Runs the correct algorithms, each with its share of the runs.
fn run_correct_algorithms(args: &HuntArgs, folder: &Path) -> Result<Vec<(&'static Algorithm, Quiet)>> {
    let results = Pool::of_width(workers(args), args.executor).map(
        Vec::from_iter(ALGORITHMS),
        1,
        &|| true,
        &|algorithm, _| run_correct(args, algorithm, folder).map(|counts| (algorithm, counts)),
    )?;
    results.into_iter().collect()
}

/// Runs one correct algorithm, and returns the counts of its runs and false alarms. Saves the plans of those alarms if
/// that was requested.
fn run_correct(args: &HuntArgs, algorithm: &Algorithm, folder: &Path) -> Result<Quiet> {
    let system = system(algorithm.name, algorithm.over, None)?;
    let launch = system.launch(None)?;
    let trials = trials(args, Subject { system: &system, launch: &launch }, folder)?;

    // A run that tests nothing does not count, so there are spare seeds. If too few runs count, the table shows that.
    let runs_per_algorithm = runs_per_algorithm(args);
    let mut counts = Quiet::default();
    for seed in (0..2 * runs_per_algorithm + 20).map(|n| FIRST_CORRECT_SEED + n) {
        if counts.runs >= runs_per_algorithm {
            break;
        }
        run_and_count(&trials, seed, &mut counts)?;
        let is_alarm = counts.alarms.last() == Some(&seed);
        if is_alarm && let Some(folder) = &args.save {
            save(folder, &format!("alarm-{}-{seed}", algorithm.name), &plan(&trials, seed)?)?;
        }
    }
    Ok(counts)
}

/// Looks up a bundled algorithm over the layer `over`, with an optional planted bug.
fn system(algorithm: &str, over: Option<&str>, bug: Option<&str>) -> Result<System> {
    System::find(
        &SystemArgs { algorithm: algorithm.to_owned(), over: over.map(str::to_owned), fanout: None, http: false },
        bug,
    )
}

/// One search, in one line.
fn search_line(search: &Hunt, start: u64) -> String {
    let name = search.entry.name;
    let seconds = seconds(search.took.as_millis() as u64 * 1_000);
    let Some(found) = &search.found else {
        return format!("{name}: not found from seed {start}, {}, {seconds} s", counted(search.runs, "run", "runs"));
    };

    let finding = format!("{name}: {}, seed {}, {seconds} s", found.failure.property, found.plan.seed);
    let Some(shrunk) = &found.shrunk else { return finding };
    let size = PlanSize::new(shrunk).in_words(", ");
    format!("{finding}; shrunk to {size} in {:.1} s", found.shrunk_in.as_secs_f64())
}

/// The first table: a line for each bug, with the median and the worst of the searches that found it.
fn bug_table(entries: &[&'static BugEntry], searches: &[Hunt]) -> String {
    let mut text = String::from(
        "                                   plans       seconds      shrunk to, m/w\n\
         bug                       found median worst median worst   ops  faults\n",
    );
    for entry in entries {
        let bug_searches: Vec<&Hunt> = searches.iter().filter(|search| search.entry.name == entry.name).collect();
        let found: Vec<&Hunt> = bug_searches.iter().copied().filter(|search| search.found.is_some()).collect();
        let (runs, worst_runs) = median_and_worst(found.iter().map(|search| search.runs).collect());
        let (ms, worst_ms) = median_and_worst(found.iter().map(|search| search.took.as_millis() as u64).collect());
        let sizes: Vec<_> = shrunk(&found).map(PlanSize::new).collect();

        text.push_str(&format!(
            "{:<25} {:>2}/{:<2} {runs:>6} {worst_runs:>5} {:>6} {:>5} {:>7} {:>5}\n",
            entry.name,
            found.len(),
            bug_searches.len(),
            seconds_with_tenths(ms),
            seconds_with_tenths(worst_ms),
            size_column(sizes.iter().map(|size| size.operations as u64).collect()),
            size_column(sizes.iter().map(|size| size.faults as u64).collect()),
        ));
    }
    text
}

/// The shrunk plans of some searches.
fn shrunk<'a>(searches: &'a [&Hunt]) -> impl Iterator<Item = &'a Plan> {
    searches.iter().filter_map(|search| search.found.as_ref()?.shrunk.as_ref())
}

fn size_column(sizes: Vec<u64>) -> String {
    if sizes.is_empty() {
        return "-".to_owned();
    }
    let (median, worst) = median_and_worst(sizes);
    format!("{median}/{worst}")
}

fn median_and_worst(mut values: Vec<u64>) -> (u64, u64) {
    values.sort_unstable();
    (values.get(values.len() / 2).copied().unwrap_or(0), values.last().copied().unwrap_or(0))
}

/// A time in seconds, rounded down to one decimal.
fn seconds_with_tenths(ms: u64) -> String {
    format!("{}.{}", ms / 1_000, ms % 1_000 / 100)
}

/// The second table: the correct algorithms.
fn false_alarm_table(results: &[(&Algorithm, Quiet)]) -> String {
    let mut text = String::from("\nunchanged algorithm       runs  operations  deliveries  alarms  unknown  idle\n");
    for (algorithm, counts) in results {
        let name = algorithm.over.map_or(algorithm.name.to_owned(), |over| format!("{} over {over}", algorithm.name));
        text.push_str(&format!(
            "{name:<24} {:>5} {:>11} {:>11} {:>7} {:>8} {:>5}\n",
            counts.runs,
            counts.operations,
            counts.deliveries,
            counts.alarms.len(),
            counts.unknown.len(),
            counts.idle
        ));

        let hits: Vec<String> = counts.bites.iter().map(|(fault, hits)| format!("{fault} {hits}")).collect();
        if !hits.is_empty() {
            text.push_str(&format!("  {}\n", wrap(&format!("bites: {}", hits.join(", ")), 2)));
        }
        for (what, seeds) in [("alarms", &counts.alarms), ("unknown", &counts.unknown)] {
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
    let found =
        searches.iter().filter(|search| search.entry.name == entry.name).filter_map(|search| search.found.as_ref());
    let large: Vec<&HuntResult> =
        found.filter(|found| found.shrunk.as_ref().is_some_and(|plan| PlanSize::new(plan).is_large())).collect();
    let slowest = large.iter().map(|found| found.shrunk_in).max()?;

    let mut promises = ALGORITHMS
        .iter()
        .filter(|algorithm| algorithm.name == entry.algorithm)
        .flat_map(|algorithm| algorithm.promises);
    let why = if promises.any(|promise| *promise == (entry.property, "as-statistic")) {
        "the check is statistical and needs this many messages"
    } else if slowest >= budget {
        "shrinking ran out of time"
    } else {
        "removing any one or two of their entries makes the violation disappear"
    };
    let plans = counted(large.len(), "plan", "plans");
    Some(format!("{}: {plans} with more than {}: {why}", entry.name, EXPECTED_SIZE.in_words(" or ")))
}

/// A false alarm is a violation. A missed bug, or an algorithm with too few runs that count, is inconclusive.
fn exit_code(searches: &[Hunt], correct_results: &[(&Algorithm, Quiet)], runs_per_algorithm: u64) -> Exit {
    if correct_results.iter().any(|(_, counts)| !counts.alarms.is_empty()) {
        return Exit::Violation;
    }
    let missed = searches.iter().any(|search| search.found.is_none());
    let unknown =
        correct_results.iter().any(|(_, counts)| !counts.unknown.is_empty() || counts.runs < runs_per_algorithm);
    if missed || unknown { Exit::Inconclusive } else { Exit::Clean }
}
