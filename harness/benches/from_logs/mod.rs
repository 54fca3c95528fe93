//! Compares verdicts from clients' logs with what really happened:
//! `cargo bench --workspace --bench ground_truth -- logs [RUNS] [FIRST_SEED]`.
//!
//! Each seed draws a system, a flaw or none, a harmless habit, a way of logging, and a plan. The systems are `broker.py` in
//! its four modes, `election.py` in its two, `heartbeats.py` and `chat.py`. They keep a journal beside their logs, which tells
//! whether a promise was broken. If `TEMBLOR_EARLIER` names another build, the first correct cases are timed with both.

pub(crate) mod blame;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use std::{env, fs, thread};

use anyhow::Result;
use serde_json::Value;
use temblor_workloads::chance::mix;

use super::{ExitCodes, JOBS, SECONDS, SHARED, THIS_BUILD, figures, output, runs_in, temblor};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/from_logs");
/// The time that a demand should add to a correct run at most.
const SLOW_S: f64 = 2.0;
/// How many cases are timed with an earlier build too.
const TIMED_CASES: usize = 24;
/// The systems, each with its flaws.
const SYSTEMS: [(&str, &[&str]); 8] = [
    ("live", &["drops", "swaps", "deaf", "pretends", "blocks", "late", "refuses"]),
    ("durable", &["drops", "forgets", "swaps", "acks-first", "deaf", "pretends", "blocks", "misroutes", "refuses"]),
    ("queue", &["drops", "forgets", "acks-first", "deaf", "pretends", "blocks", "refuses"]),
    ("election", &["forgets", "stuck", "clings", "retires"]),
    ("group", &["drops", "swaps", "acks-first"]),
    ("lease", &["clings", "straggles", "idles"]),
    ("heartbeats", &["clings"]),
    ("chat", &["drops"]),
];
const LEASE_PROMISES: &str = "'one-leader-at-a-time', 'all-follow-the-leader'";
const LOGGINGS: [Logging; 8] = [
    Logging { name: "flushed, declared", writes: "at-once", key: "flushed = true" },
    Logging { name: "rotated files, declared", writes: "rotated", key: "flushed = true\nlog-file = '{data}/app.log'" },
    Logging { name: "flushed, no key", writes: "at-once", key: "" },
    Logging { name: "plain print, declared", writes: "print", key: "flushed = true" },
    Logging { name: "on a timer, declared", writes: "timer", key: "flushed = '400ms'" },
    Logging { name: "on a timer, declared as buffered", writes: "timer", key: "flushed = false" },
    Logging { name: "in blocks, no key", writes: "blocks", key: "" },
    Logging { name: "in blocks, wrongly declared", writes: "blocks", key: "flushed = true" },
];

/// How the clients write their lines, and what the description says about that.
#[derive(Clone, Copy)]
struct Logging {
    name: &'static str,
    writes: &'static str,
    key: &'static str,
}

struct Case {
    seed: u64,
    system: &'static str,
    flaw: &'static str,
    /// What the system does that is unusual, but correct.
    habit: &'static str,
    logging: Logging,
}

#[derive(Default)]
struct Results {
    /// The exit codes by way of logging, and by whether a promise was broken.
    codes: BTreeMap<(&'static str, bool), ExitCodes>,
    /// How long each demand of a correct run took, in seconds.
    demands_s: Vec<f64>,
}

pub(crate) fn main() {
    let mut numbers = env::args().filter_map(|argument| argument.parse::<u64>().ok());
    let runs = numbers.next().unwrap_or(300);
    let first_seed = numbers.next().unwrap_or(1);
    figures::heading(&format!("cargo bench --workspace --bench ground_truth -- logs {runs} {first_seed}"));

    let next_seed = AtomicU64::new(first_seed);
    let results = Mutex::new(Results::default());
    thread::scope(|scope| {
        for _ in 0..JOBS {
            scope.spawn(|| {
                let seeds = std::iter::repeat_with(|| next_seed.fetch_add(1, Ordering::Relaxed));
                for seed in seeds.take_while(|seed| *seed < first_seed + runs) {
                    Case::draw(seed).measure(&results).expect("a run could not be made");
                }
            });
        }
    });

    let Results { codes, mut demands_s } = results.into_inner().unwrap();
    println!("\n| Logs | Truth | {}", ExitCodes::COLUMNS);
    for ((logging, is_broken), codes) in codes {
        let truth = if is_broken { "broken" } else { "correct" };
        println!("| {logging} | {truth} | {} |", codes.cells());
    }
    let slow = demands_s.iter().filter(|seconds| **seconds > SLOW_S).count();
    let count = demands_s.len();
    let median_s = figures::median(&mut demands_s);
    println!("\nThe demand added {median_s:.1} s to a correct run at the median, and over 2 s to {slow} of {count}.");

    if let Ok(earlier) = env::var("TEMBLOR_EARLIER") {
        let cases = (first_seed..).map(Case::draw).filter(|case| case.flaw == "none");
        let cases = Vec::from_iter(cases.take(TIMED_CASES));
        let added_s = Mutex::new(Vec::new());
        thread::scope(|scope| {
            for share in cases.chunks(TIMED_CASES.div_ceil(JOBS)) {
                scope.spawn(|| {
                    let seconds =
                        Vec::from_iter(share.iter().map(|case| case.added_s(&earlier).expect("a run failed")));
                    added_s.lock().unwrap().extend(seconds);
                });
            }
        });
        let median_s = figures::median(&mut added_s.into_inner().unwrap());
        println!(
            "At the median of {TIMED_CASES} correct cases, this build took {median_s:.1} s longer than the other."
        );
    }
}

impl Case {
    fn draw(seed: u64) -> Self {
        let pick = |label: u64, count: usize| mix(seed, &[label]) as usize % count;
        let (system, flaws) = SYSTEMS[pick(0, SYSTEMS.len())];
        let flaw = if pick(1, 3) == 0 { "none" } else { flaws[pick(2, flaws.len())] };
        let habit = match (system, pick(8, 6)) {
            ("chat", _) => "none",
            (_, 0) => "slow-start",
            ("queue", 1..=3) => "priorities",
            _ => "none",
        };
        Self { seed, system, flaw, habit, logging: LOGGINGS[pick(3, LOGGINGS.len())] }
    }

    /// Runs the case and counts its exit code. Keeps its files if that differs from the truth.
    fn measure(&self, results: &Mutex<Results>) -> Result<()> {
        let mut folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let (code, output) = self.run(folder.path())?;
        fs::write(folder.path().join("output.txt"), output)?;
        let mut is_broken = false;
        for run in runs_in(folder.path())? {
            is_broken |= self.is_broken_in(&run)?;
        }

        let mut results = results.lock().unwrap();
        results.codes.entry((self.logging.name, is_broken)).or_default().count(code);
        if !is_broken {
            results.demands_s.push(demands_s(folder.path())?);
        }
        if code != i32::from(is_broken) {
            let Self { seed, system, flaw, habit, logging } = self;
            let truth = if is_broken { "broken" } else { "correct" };
            println!(
                "seed {seed}, {system}, flaw {flaw}, habit {habit}, {}: {truth}, but exit code {code} in {}",
                logging.name,
                folder.path().display()
            );
            folder.disable_cleanup(true);
        }
        Ok(())
    }

    /// Whether the journal of a run shows a broken promise.
    fn is_broken_in(&self, run: &Path) -> Result<bool> {
        let mut truth = Command::new(self.program());
        truth.args([
            "truth".to_owned(),
            format!("folder={}", run.join("nodes").display()),
            format!("mode={}", self.system),
            format!("sends={}", self.sends()),
        ]);
        Ok(!truth.env("PYTHONDONTWRITEBYTECODE", "1").status()?.success())
    }

    /// Makes the run in this folder. Returns its exit code and its output.
    fn run(&self, folder: &Path) -> Result<(i32, String)> {
        temblor(&self.prepare(folder)?, folder)
    }

    /// How much longer the run takes than with another build, in seconds.
    fn added_s(&self, earlier: &str) -> Result<f64> {
        let time_s = |program: &str| -> Result<f64> {
            let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
            let arguments = self.prepare(folder.path())?;
            let began = Instant::now();
            output(program, &arguments, folder.path())?;
            Ok(began.elapsed().as_secs_f64())
        };
        Ok(time_s(THIS_BUILD)? - time_s(earlier)?)
    }

    /// Writes the description to this folder. Returns the arguments of the run.
    fn prepare(&self, folder: &Path) -> Result<String> {
        let description = match self.system {
            "chat" => self.describe_chat(),
            "heartbeats" => self.describe_heartbeats(),
            "election" | "lease" => self.describe_election(),
            _ => self.describe_broker(),
        };
        fs::write(folder.join("system.toml"), description)?;
        Ok(format!("run system.toml --nemesis kill,pause,partition --time-limit {SECONDS} --seed {}", self.seed))
    }

    fn program(&self) -> String {
        match self.system {
            "chat" | "heartbeats" => format!("{HERE}/{}.py", self.system),
            "election" | "lease" => format!("{HERE}/election.py"),
            _ => format!("{HERE}/broker.py"),
        }
    }

    /// The beginning of a role's process.
    fn process(&self, role: &str, part: &str) -> String {
        let Self { seed, system, flaw, habit, logging } = *self;
        let at = 20 + mix(seed, &[4]) % 100;
        let at_exit = ["flushes", "dies"][mix(seed, &[5]) as usize % 2];
        let others = if part == "peer" { "peers={peers}" } else { "server={server.first.address}" };
        format!(
            "[[role.{role}.process]]\nname = '{part}'\nenvironment.PYTHONDONTWRITEBYTECODE = '1'\n\
             command = ['{}', '{part}', 'folder={SHARED}', 'name={{name}}', '{others}', 'mode={system}', \
             'flaw={flaw}', 'habit={habit}', 'at={at}', 'writes={}', 'at-exit={at_exit}', 'sends={}']",
            self.program(),
            logging.writes,
            self.sends()
        )
    }

    /// How a publisher logs. One that is declared to be flushed does so before it sends.
    fn sends(&self) -> &'static str {
        let styles: &[&str] = if self.logging.key.starts_with("flushed = true") {
            &["before", "outcomes"]
        } else {
            &["before", "outcomes", "after"]
        };
        styles[mix(self.seed, &[6]) as usize % styles.len()]
    }

    fn describe(&self, promises: &str, clients: &str) -> String {
        format!(
            "format = 1\nabout = 'a stand-in'\nmodel = {{ settle = '3s', patience = '600ms' }}\n{promises}\n\
             [role.server]\nready = {{ port = 7000 }}\n{}\n{clients}",
            self.process("server", "server")
        )
    }

    fn describe_broker(&self) -> String {
        let promises = match self.system {
            "live" => "subscriptions = 'from-now'\npromises.logs = ['fifo-order', 'no-creation']",
            "durable" => "promises.logs = ['validity', 'agreement', 'fifo-order', 'no-creation']",
            "group" => "consumer-groups = ['sub']\npromises.logs = ['validity', 'fifo-order', 'no-creation']",
            _ => "promises.logs = ['validity', 'no-creation']",
        };
        let has_filters = ["live", "durable"].contains(&self.system) && mix(self.seed, &[7]).is_multiple_of(2);
        let filters =
            if has_filters { "wildcards = 'mqtt'\nsubscribes = { sub1 = ['shop/+'], sub2 = ['#'] }" } else { "" };
        let session = if self.system == "live" { "subscribed = ['subscribed']" } else { "" };
        let outcomes = match self.sends() {
            "outcomes" => "acknowledged = ['confirmed <id>']\nabandoned = ['gave up <id>']",
            _ => "",
        };

        let key = self.logging.key;
        let clients = format!(
            "[role.sub]\nnodes = 2\nafter = 'server'\n{}\ndeliver = ['got <id> from <group>']\n{session}\n{key}\n\
             [role.pub]\nnodes = 2\nafter = 'sub'\n{}\nbroadcast = ['sending <id> to <group>']\n{outcomes}\n{key}\n",
            self.process("sub", "subscriber"),
            self.process("pub", "publisher")
        );
        self.describe(&format!("{filters}\n{promises}"), &clients)
    }

    fn describe_chat(&self) -> String {
        format!(
            "format = 1\nabout = 'a stand-in'\nmodel = {{ settle = '3s', patience = '600ms' }}\nrestart-forgets = true\n\
             promises.logs = ['agreement', 'no-creation']\n[role.member]\nnodes = 3\neach.peers = '{{address}}'\n{}\n\
             broadcast = ['sending <id>']\ndeliver = ['got <id>']\n{}\n",
            self.process("member", "peer"),
            self.logging.key
        )
    }

    fn describe_heartbeats(&self) -> String {
        format!(
            "format = 1\nabout = 'a stand-in'\nmodel = {{ settle = '3s', patience = '600ms' }}\n\
             promises.logs = ['eventual-leadership', 'one-leader-in-the-end']\n[role.member]\nnodes = 3\n\
             each.peers = '{{address}}'\n{}\nleader = ['leading now']\nfollows = ['following <node>']\n{}\n",
            self.process("member", "peer"),
            self.logging.key
        )
    }

    fn describe_election(&self) -> String {
        let (promises, patterns) = match (self.system, mix(self.seed, &[7]) % 2) {
            ("election", _) => ("'one-leader-per-term', 'eventual-leadership', 'one-leader-in-the-end'", ""),
            (_, 0) if self.flaw != "idles" => (LEASE_PROMISES, "follows = ['following <node>']"),
            _ => (LEASE_PROMISES, "follows = ['following <node>']\nworks = ['working']"),
        };
        let clients = format!(
            "[role.app]\nnodes = 3\nafter = 'server'\n{}\nleader = ['leading in term <term>']\nsteps-down = ['stepping down']\n\
             {patterns}\n{}\n",
            self.process("app", "candidate"),
            self.logging.key
        );
        let has_pace = patterns.contains("works") && mix(self.seed, &[9]).is_multiple_of(2);
        let pace = if has_pace { "leadership.works-every = '2s'" } else { "" };
        self.describe(&format!("{pace}\npromises.logs = [{promises}]"), &clients)
    }
}

/// How long the demands of the run in this folder took together, in seconds.
fn demands_s(folder: &Path) -> Result<f64> {
    let history = fs::read_to_string(folder.join("results/latest/history.jsonl"))?;
    let mut times_ns = Vec::new();
    for line in history.lines() {
        let op: Value = serde_json::from_str(line)?;
        if op["f"] == "demand" {
            times_ns.extend(op["time"].as_f64());
        }
    }
    Ok(times_ns.as_chunks().0.iter().map(|[first, second]| (second - first) / 1e9).sum())
}
