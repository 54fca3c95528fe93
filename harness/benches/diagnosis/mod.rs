//! Does temblor name the fault that really did the harm? `cargo bench --workspace --bench ground_truth -- diagnosis [DRAWS [FIRST]]`
//!
//! Each draw gives the store one flaw, which a drawn kind of fault at a drawn node sets off. The store records when it met that
//! fault. With `shrink` in place of `diagnosis`, each red run is also shrunk, one at a time. The measures use only what earlier
//! releases have too, so `TEMBLOR_BASELINE` works. The ranking was developed on seeds below 1000.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::Result;
use serde_json::Value;
use temblor_workloads::chance::mix;
use temblor_workloads::faults;
use temblor_workloads::plan::Plan;

use super::{Case, JOBS, command, figures, temblor};

const HARMS: [(&str, &str); 7] = [
    ("set", "lost"),
    ("set", "forgotten"),
    ("set", "crash"),
    ("registers", "absent"),
    ("queue", "lost"),
    ("queue", "repeated"),
    ("replicas", "diverged"),
];
const CAUSES: [Cause; 5] = [Cause::OneFault, Cause::OtherNode, Cause::OneFault, Cause::TwoFaults, Cause::NoFault];
const CLASSES: [&str; 3] = ["kill", "pause", "partition"];
const NODES: [&str; 3] = ["n1", "n2", "n3"];
/// The time from a fault to its harm, in seconds.
const LATENCIES: [f64; 4] = [0.0, 0.0, 0.2, 1.0];
const SHRINK_BUDGET: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    OneFault,
    /// The fault damages another node than the one that it hits.
    OtherNode,
    TwoFaults,
    NoFault,
}

struct Draw {
    case: Case,
    cause: Cause,
    /// The class and the node of each fault that the flaw needs.
    triggers: Vec<(&'static str, &'static str)>,
    /// The store's argument AT.
    at: String,
}

/// The results of the red runs with one kind of cause.
#[derive(Default)]
struct Scores {
    runs: u32,
    first: u32,
    among_three: u32,
    /// The time until only the needed faults were left, or else the budget.
    shrink_times: Vec<Duration>,
    true_needs: u32,
    untrue_needs: u32,
}

pub fn main() {
    let mut numbers = env::args().filter_map(|argument| argument.parse::<u64>().ok());
    let draws = numbers.next().unwrap_or(140);
    let first = numbers.next().unwrap_or(1_000);
    let mode = if shrinks() { "shrink" } else { "diagnosis" };
    figures::heading(&format!("cargo bench --workspace --bench ground_truth -- {mode} {draws} {first}"));

    let seeds = Mutex::new(first..first + draws);
    let next_seed = || seeds.lock().unwrap().next();
    let table = Mutex::new(BTreeMap::new());
    thread::scope(|scope| {
        for _ in 0..if shrinks() { 1 } else { JOBS } {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    Draw::new(seed).measure(&table).expect("a run could not be made");
                }
            });
        }
    });

    println!("| Cause | Red runs | Named first | Among three | Seconds to isolate | True needs | Untrue needs |");
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    for (cause, scores) in table.into_inner().unwrap() {
        let Scores { runs, first, among_three, mut shrink_times, true_needs, untrue_needs } = scores;
        shrink_times.sort_unstable();
        let median = shrink_times.get(shrink_times.len() / 2).map_or("-".to_owned(), |time| time.as_secs().to_string());
        println!("| {cause:?} | {runs} | {first} | {among_three} | {median} | {true_needs} | {untrue_needs} |");
    }
}

fn shrinks() -> bool {
    env::args().any(|argument| argument == "shrink")
}

impl Draw {
    fn new(seed: u64) -> Self {
        let draw = |purpose: u64, count: usize| mix(seed, &[purpose]) as usize % count;
        let (view, flaw) = HARMS[seed as usize % HARMS.len()];
        let cause = CAUSES[seed as usize % CAUSES.len()];
        let class = draw(2, CLASSES.len());
        let node = draw(3, NODES.len());

        let mut triggers = vec![(CLASSES[class], NODES[node])];
        match cause {
            Cause::TwoFaults => triggers.push((CLASSES[(class + 1) % CLASSES.len()], NODES[draw(4, NODES.len())])),
            Cause::NoFault => triggers.clear(),
            Cause::OneFault | Cause::OtherNode => {}
        }

        let victim = if cause == Cause::OtherNode { NODES[(node + 1) % NODES.len()] } else { NODES[node] };
        let faults = Vec::from_iter(triggers.iter().map(|(class, node)| format!("{class}@{node}"))).join("+");
        let at = match cause {
            Cause::NoFault => (10 + draw(5, 100)).to_string(),
            _ => format!("{victim}/{}/{faults}", LATENCIES[draw(5, LATENCIES.len())]),
        };
        Self { case: Case { seed, view, flaw }, cause, triggers, at }
    }

    /// Makes the run and scores it, if it is red. Keeps its files if the cause was not named first.
    fn measure(&self, table: &Mutex<BTreeMap<Cause, Scores>>) -> Result<()> {
        let mut folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        // Shrinking makes several runs at once, so each needs its own shared files.
        fs::write(folder.path().join("system.toml"), self.case.describe_store("{data}/..", &self.at))?;
        let words = format!("run system.toml --nemesis kill,pause,partition --time-limit 12 --seed {}", self.case.seed);
        let (code, _) = temblor(&words, folder.path())?;

        let run = folder.path().join("results/latest").canonicalize()?;
        let culprits: Option<Vec<u64>> = self.triggers.iter().map(|(class, node)| culprit(&run, class, node)).collect();
        let Some(culprits) = culprits.filter(|_| code == 1 && run.join("nodes/harm").exists()) else { return Ok(()) };

        let named = named_faults(&opening(folder.path())?);
        let is_first = named.first().map_or(culprits.is_empty(), |first| culprits.contains(first));
        let is_among_three =
            if culprits.is_empty() { is_first } else { named.iter().take(3).any(|id| culprits.contains(id)) };
        if !is_first {
            println!("{} {}: named {named:?} for {culprits:?} in {}", self.case.flaw, self.at, folder.path().display());
            folder.disable_cleanup(true);
        }

        let mut table = table.lock().unwrap();
        let scores = table.entry(self.cause).or_default();
        scores.runs += 1;
        scores.first += u32::from(is_first);
        scores.among_three += u32::from(is_among_three);
        if shrinks() { self.shrink(folder.path(), &run, scores) } else { Ok(()) }
    }

    fn shrink(&self, folder: &Path, run: &Path, scores: &mut Scores) -> Result<()> {
        let words = format!("shrink results/latest --out shrunk --budget {}s", SHRINK_BUDGET.as_secs());
        let begun = Instant::now();
        let mut child = command(&words, folder).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let mut isolated = None;
        while child.try_wait()?.is_none() {
            thread::sleep(Duration::from_millis(200));
            isolated = if self.is_isolated(run) { isolated.or(Some(begun.elapsed())) } else { None };
        }
        scores.shrink_times.push(isolated.unwrap_or(SHRINK_BUDGET));

        match (opening(folder)?.contains("this failure needs"), self.is_isolated(run)) {
            (true, true) => scores.true_needs += 1,
            (true, false) => scores.untrue_needs += 1,
            (false, _) => {}
        }
        Ok(())
    }

    /// Whether the smallest plan so far has one fault of each needed class, and no other.
    fn is_isolated(&self, run: &Path) -> bool {
        let plan = fs::read_to_string(run.join("shrunk.json")).ok().and_then(|text| Plan::parse(&text).ok());
        let Some(plan) = plan else { return false };
        let entries =
            Vec::from_iter(plan.faults.iter().filter_map(|fault| faults::find(faults::name_of(&fault.fault))));
        entries.len() == self.triggers.len()
            && self.triggers.iter().all(|(class, _)| entries.iter().any(|entry| entry.class == *class))
    }
}

/// The id of the latest fault of this class at this node when the store recorded one.
fn culprit(run: &Path, class: &str, node: &str) -> Option<u64> {
    let read = |name: &str| fs::read_to_string(run.join(name)).ok();
    let record: Value = serde_json::from_str(&read("run.json")?).ok()?;
    let unix_ms: u64 = read(&format!("nodes/{class}@{node}"))?.parse().ok()?;
    let time = unix_ms.checked_sub(record["run"]["began_unix_ms"].as_u64()?)? * 1_000_000;

    let history = read("history.jsonl")?;
    let op = history.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()).rfind(|op| {
        let mut cut = op["value"]["cut"].as_array().into_iter().flatten();
        let hits_node = op["value"]["node"] == node || cut.any(|link| link[1] == node);
        op["type"] == "invoke" && op["value"]["class"] == class && hits_node && op["time"].as_u64() <= Some(time)
    })?;
    op["value"]["id"].as_u64().or(op["value"]["of"].as_u64())
}

/// The first paragraph of the explanation, in one line.
fn opening(folder: &Path) -> Result<String> {
    let (_, text) = temblor("explain results/latest", folder)?;
    Ok(text.split("\n\n").next().unwrap_or_default().replace('\n', " "))
}

/// The numbers after each `#`, without repeats.
fn named_faults(text: &str) -> Vec<u64> {
    let mut ids = Vec::new();
    for id in text.split('#').skip(1).filter_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok())
    {
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    ids
}
