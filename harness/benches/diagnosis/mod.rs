//! Does temblor name the fault that really did the harm? `cargo bench --workspace --bench ground_truth -- diagnosis [DRAWS [FIRST]]`
//!
//! Each draw gives the store one flaw, which a drawn kind of fault at a drawn node sets off. The store records when it met that
//! fault. With `shrink` in place of `diagnosis`, each red run is also shrunk. If `TEMBLOR_BASELINE` names an earlier release, that
//! makes the runs, and both builds explain and shrink each one. The ranking was tuned on seeds below 1000.
//!
//! If `TEMBLOR_RUNS` names a folder, the runs stay there, and a later call uses them again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::Result;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use temblor_workloads::chance::mix;
use temblor_workloads::faults;
use temblor_workloads::plan::Plan;

use super::{Case, JOBS, THIS_BUILD, command, figures, output, temblor};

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
/// The chance that a fault of the right kind sets the flaw off.
const CHANCES: [f64; 3] = [1.0, 1.0, 0.5];
const SHRINK_BUDGET: Duration = Duration::from_secs(150);
/// Each call of `shrink` makes several runs in parallel.
const SHRINK_JOBS: usize = 3;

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

/// How one build did on one red run.
struct Score {
    is_baseline: bool,
    cause: Cause,
    /// How many innocent suspects it named before the cause.
    rank: Option<usize>,
    /// The time until only the needed faults were left.
    isolated_after: Option<Duration>,
    /// Whether it was true, if it said that the failure needs some faults.
    claim: Option<bool>,
}

pub(crate) fn main() {
    let mut numbers = env::args().filter_map(|argument| argument.parse::<u64>().ok());
    let draws = numbers.next().unwrap_or(140);
    let first = numbers.next().unwrap_or(1_000);
    let mode = if shrinks() { "shrink" } else { "diagnosis" };
    figures::heading(&format!("cargo bench --workspace --bench ground_truth -- {mode} {draws} {first}"));

    let seeds = Mutex::new(first..first + draws);
    let next_seed = || seeds.lock().unwrap().next();
    let scores = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..if shrinks() { SHRINK_JOBS } else { JOBS } {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    let of_draw = Draw::new(seed).measure().expect("a run could not be made");
                    scores.lock().unwrap().extend(of_draw);
                }
            });
        }
    });

    println!(
        "| Build | Cause | Red runs | Named first | Among three | Isolated | Median seconds | True needs | Untrue |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- | --- |");
    let scores = scores.into_inner().unwrap();
    for (build, is_baseline) in [("baseline", true), ("this", false)] {
        let own = scores.iter().filter(|score| score.is_baseline == is_baseline);
        for cause in BTreeSet::from(CAUSES) {
            print_row(
                &format!("{build} | {cause:?}"),
                &Vec::from_iter(own.clone().filter(|score| score.cause == cause)),
            );
        }
        print_row(&format!("{build} | all"), &Vec::from_iter(own));
    }
}

fn print_row(title: &str, scores: &[&Score]) {
    let mut times = Vec::from_iter(scores.iter().map(|score| score.isolated_after.unwrap_or(Duration::MAX)));
    times.sort_unstable();
    let median = match times.get(times.len() / 2) {
        None => return,
        Some(&Duration::MAX) => "-".to_owned(),
        Some(time) => time.as_secs().to_string(),
    };

    let count = |counts: fn(&Score) -> bool| scores.iter().filter(|score| counts(score)).count();
    println!(
        "| {title} | {} | {} | {} | {} | {median} | {} | {} |",
        scores.len(),
        count(|score| score.rank == Some(0)),
        count(|score| score.rank.is_some_and(|rank| rank < 3)),
        count(|score| score.isolated_after.is_some()),
        count(|score| score.claim == Some(true)),
        count(|score| score.claim == Some(false)),
    );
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
            _ => {
                format!("{victim}/{}/{}/{faults}", LATENCIES[draw(5, LATENCIES.len())], CHANCES[draw(6, CHANCES.len())])
            }
        };
        Self { case: Case { seed, view, flaw }, cause, triggers, at }
    }

    /// Makes the run and scores it, if it is red. Keeps its files if this build made an untrue claim.
    fn measure(&self) -> Result<Vec<Score>> {
        let mut scratch = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let runs = env::var_os("TEMBLOR_RUNS").map_or(scratch.path().to_owned(), PathBuf::from);
        let folder = runs.join(self.case.seed.to_string());
        let is_red = self.run(&folder)?;

        let run = folder.join("results/latest").canonicalize()?;
        let culprits: Option<Vec<u64>> = self.triggers.iter().map(|(class, node)| culprit(&run, class, node)).collect();
        let Some(culprits) = culprits.filter(|_| is_red && run.join("nodes/harm").exists()) else {
            return Ok(Vec::new());
        };

        let mut scores = Vec::new();
        for program in env::var("TEMBLOR_BASELINE").iter().map(String::as_str).chain([THIS_BUILD]) {
            for name in ["shrunk.json", "shrink-result.json"] {
                let _ = fs::remove_file(run.join(name));
            }

            let is_cause = |suspect: &Option<u64>| suspect.map_or(culprits.is_empty(), |id| culprits.contains(&id));
            let rank = named_suspects(&opening(program, &folder)?).iter().position(is_cause);
            let mut score = Score {
                is_baseline: program != THIS_BUILD,
                cause: self.cause,
                rank,
                isolated_after: None,
                claim: None,
            };
            if shrinks() {
                score.isolated_after = self.shrink(program, &folder, &run)?;
                let has_claim = opening(program, &folder)?.contains(" needs ");
                score.claim = has_claim.then(|| self.is_isolated(&run));
                println!("{} {} {}: {program}: {:.0?}", self.case.seed, self.case.flaw, self.at, score.isolated_after);
            }

            if score.claim == Some(false) && !score.is_baseline {
                println!("an untrue claim in {}", folder.display());
                scratch.disable_cleanup(true);
            }
            scores.push(score);
        }
        Ok(scores)
    }

    /// Makes the run, unless the folder has it already. Returns whether it has a violation.
    fn run(&self, folder: &Path) -> Result<bool> {
        let code_file = folder.join("exit-code");
        if !code_file.exists() {
            fs::create_dir_all(folder)?;
            fs::write(folder.join("system.toml"), self.case.describe_store(&self.at))?;
            let seed = self.case.seed;
            let words = format!("run system.toml --nemesis kill,pause,partition --time-limit 12 --seed {seed}");
            fs::write(&code_file, temblor(&words, folder)?.0.to_string())?;
        }
        Ok(fs::read_to_string(code_file)? == "1")
    }

    /// Returns the time until only the needed faults were left. The baseline is stopped then; this build goes on to its claim.
    fn shrink(&self, program: &str, folder: &Path, run: &Path) -> Result<Option<Duration>> {
        let words = format!("shrink results/latest --out shrunk --budget {}s", SHRINK_BUDGET.as_secs());
        let begun = Instant::now();
        let mut child = command(program, &words, folder).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;

        let mut isolated_after = None;
        while child.try_wait()?.is_none() {
            thread::sleep(Duration::from_millis(200));
            if isolated_after.is_none() && self.is_isolated(run) {
                isolated_after = Some(begun.elapsed());
                if program != THIS_BUILD {
                    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM)?;
                }
            }
        }
        // A result that was taken back does not count.
        Ok(isolated_after.filter(|_| self.is_isolated(run)))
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
fn opening(program: &str, folder: &Path) -> Result<String> {
    let (_, text) = output(program, "explain results/latest", folder)?;
    Ok(text.split("\n\n").next().unwrap_or_default().replace('\n', " "))
}

/// The ids of the faults in an opening, without repeats. `None` stands for no fault at all.
fn named_suspects(opening: &str) -> Vec<Option<u64>> {
    let text = opening.replace("may need none", "#").replace("no fault at all", "#");
    let mut suspects = Vec::new();
    for rest in text.split('#').skip(1) {
        let id = rest.split(|c: char| !c.is_ascii_digit()).next().and_then(|digits| digits.parse().ok());
        if !suspects.contains(&id) {
            suspects.push(id);
        }
    }
    if suspects.is_empty() { vec![None] } else { suspects }
}
