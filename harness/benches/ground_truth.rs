//! Compares verdicts on real processes with what really happened: `cargo bench --workspace --bench ground_truth [-- ROUNDS [FIRST_SEED]]`.
//!
//! The stand-ins `tests/order/bus.py` and `ground_truth.py` run under generated kills, pauses and partitions. Each has one flaw or
//! none, and records whether the flaw struck. A round runs each flaw once in each view. Logs are also checked as plain files.
//! With the argument `diagnosis` or `shrink`, it measures whether temblor names the cause instead; see [`diagnosis`].
//! With `logs`, it measures brokers and elections that are judged from their clients' logs; see [`from_logs`].
//! With `blame`, it measures whether temblor tells a guilty broker from its clients; see [`from_logs::blame`].
//! `TEMBLOR_BASELINE` names another temblor program to measure instead.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod diagnosis;
mod figures;
mod from_logs;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::{env, fs, thread};

use anyhow::Result;
use temblor_workloads::chance::mix;

const THIS_BUILD: &str = env!("CARGO_BIN_EXE_temblor");
const STAND_IN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/order/bus.py");
const VIEWS: [&str; 3] = ["adapter", "flushed", "buffered"];
const FLAWS: [&str; 10] = ["none", "none", "none", "none", "lost", "swapped", "repeated", "invented", "deaf", "leader"];
const PROMISES: [&str; 7] =
    ["validity", "agreement", "no-creation", "fifo-order", "causal-order", "total-order", "one-leader-per-term"];
const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/ground_truth.py");
/// The views of the store, each with its flaws.
const STORE_VIEWS: [(&str, &[&str]); 4] = [
    ("set", &["none", "none", "none", "none", "lost", "forgotten", "invented", "refused", "crash"]),
    ("registers", &["none", "none", "none", "absent", "invented"]),
    ("queue", &["none", "none", "none", "none", "lost", "lost", "repeated", "invented", "refused"]),
    ("replicas", &["none", "none", "none", "diverged", "diverged", "stuck", "stuck"]),
];
const ODDITIES: [&str; 4] = ["none", "busy", "unsure", "slow"];
/// Where the stand-ins keep what they share and what really happened. Each run of a command needs a folder of its own.
const SHARED: &str = "{data}/..";
const SECONDS: u64 = 8;
/// The runs mostly wait.
const JOBS: usize = 6;

struct Case {
    seed: u64,
    view: &'static str,
    flaw: &'static str,
}

/// How many commands ended with each exit code.
#[derive(Default)]
struct ExitCodes(BTreeMap<i32, u32>);

impl ExitCodes {
    const COLUMNS: &str = "Exit code 0 | 1 | 3 | 4 |\n| --- | --- | --- | --- | --- | --- |";

    fn count(&mut self, code: i32) {
        *self.0.entry(code).or_default() += 1;
    }

    fn cells(&self) -> String {
        [0, 1, 3, 4].map(|code| self.0.get(&code).unwrap_or(&0).to_string()).join(" | ")
    }
}

/// The exit codes by view, and by whether a flaw struck.
type Table = BTreeMap<(&'static str, bool), ExitCodes>;

fn main() {
    if env::args().any(|argument| argument == "diagnosis" || argument == "shrink") {
        return diagnosis::main();
    }

    if env::args().any(|argument| argument == "logs") {
        return from_logs::main();
    }
    if env::args().any(|argument| argument == "blame") {
        return from_logs::blame::main();
    }

    let mut numbers = env::args().filter_map(|argument| argument.parse::<u64>().ok());
    let rounds = numbers.next().unwrap_or(5);
    let first_seed = numbers.next().unwrap_or(1);
    figures::heading(&format!("cargo bench --workspace --bench ground_truth -- {rounds} {first_seed}"));

    let views = (0..rounds).flat_map(|_| VIEWS.map(|view| (view, &FLAWS[..])).into_iter().chain(STORE_VIEWS));
    let kinds = views.flat_map(|(view, flaws)| flaws.iter().map(move |flaw| (view, *flaw)));
    let cases = Vec::from_iter((first_seed..).zip(kinds).map(|(seed, (view, flaw))| Case { seed, view, flaw }));
    let table = Mutex::new(Table::new());
    thread::scope(|scope| {
        for share in cases.chunks(cases.len().div_ceil(JOBS).max(1)) {
            scope.spawn(|| share.iter().for_each(|case| case.measure(&table).expect("a run could not be made")));
        }
    });

    println!("| View | Truth | {}", ExitCodes::COLUMNS);
    for ((view, is_damaged), codes) in table.into_inner().unwrap() {
        let truth = if is_damaged { "damaged" } else { "correct" };
        println!("| {view} | {truth} | {} |", codes.cells());
    }
}

impl Case {
    /// Runs the case and counts its exit codes. Keeps its files if one differs from the truth.
    fn measure(&self, table: &Mutex<Table>) -> Result<()> {
        let mut folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let is_bus = VIEWS.contains(&self.view);
        let at = (10 + mix(self.seed, &[1]) % 100).to_string();
        fs::write(
            folder.path().join("system.toml"),
            if is_bus { self.describe_bus(&at) } else { self.describe_store(&at) },
        )?;

        let run = format!("run system.toml --nemesis kill,pause,partition --time-limit {SECONDS} --seed {}", self.seed);
        let (code, _) = temblor(&run, folder.path())?;
        let has_harm = |run: &Path| run.join("nodes/harm").exists();
        let mut codes = vec![(self.view, code, runs_in(folder.path())?.iter().any(|run| has_harm(run)))];
        if is_bus && self.view != "adapter" {
            let logs = ["n1", "n2", "n3"].map(|node| format!("{node}=results/latest/nodes/{node}.bus.stdout.log"));
            let check = format!("check {} --texts-from system.toml --settled", logs.join(" "));
            let (code, _) = temblor(&check, folder.path())?;
            codes.push(("log files", code, has_harm(&folder.path().join("results/latest"))));
        }

        for (view, code, is_damaged) in codes {
            table.lock().unwrap().entry((view, is_damaged)).or_default().count(code);
            if code != i32::from(is_damaged) {
                println!("{view}, flaw {}: exit code {code} in {}", self.flaw, folder.path().display());
                folder.disable_cleanup(true);
            }
        }
        Ok(())
    }

    fn describe_store(&self, at: &str) -> String {
        let Self { seed, view, flaw } = *self;
        let (workload, promises) = match view {
            "registers" => ("lin-kv", "'linearizable'"),
            "queue" => ("queue", "'acknowledged-survives', 'nothing-invented', 'dequeued-once'"),
            _ => ("g-set", "'reads-complete', 'reads-invent-nothing', 'reads-omit-refused'"),
        };
        let replicas = if view == "replicas" { "replicas.command = ['cat', '{data}/copy']" } else { "" };

        let oddity = ODDITIES[mix(seed, &[0]) as usize % ODDITIES.len()];
        format!(
            "format = 1\nabout = 'a stand-in'\nrate = 30\neach.peers = '{{address}}'\nmodel.settle = '3s'\n\
             model.patience = '500ms'\npromises.{workload} = [{promises}]\n{replicas}\n[adapter]\nasks = ['{workload}']\n\
             command = ['{STORE}', '{SHARED}', '{{name}}', '{{others.peers}}', '{flaw}', '{at}', '{oddity}']\n"
        )
    }

    fn describe_bus(&self, at: &str) -> String {
        let Self { seed, view, flaw } = *self;
        let mut promises = PROMISES.to_vec();
        let replays = flaw != "repeated" && mix(seed, &[0]).is_multiple_of(3);
        if !replays {
            promises.push("no-duplication");
        }

        let restart = if replays { "replays" } else { "remembers" };
        let command = format!(
            "command = ['{STAND_IN}', '{SHARED}', '{{name}}', '{{peers}}', 'view={view}', 'restart={restart}', \
             'seconds={SECONDS}', 'flaw={flaw}', 'at={at}']"
        );
        let program = if view == "adapter" {
            format!("rate = 30\npromises.broadcast = {promises:?}\n[adapter]\nasks = ['broadcast']\n{command}")
        } else {
            format!(
                "settled = true\nready = ['test', '-e', 'ready']\npromises.logs = {promises:?}\n[[process]]\nname = 'bus'\n\
                 broadcast = ['broadcast <id>']\ndeliver = ['deliver <id>']\nleader = ['leader <term>']\n\
                 start = ['started']\n{command}"
            )
        };
        format!("format = 1\nabout = 'a stand-in'\neach.peers = '{{address}}'\nmodel.settle = '3s'\n{program}\n")
    }
}

/// The runs that a command has made in this folder: that of its first plan, and those of any further ones.
fn runs_in(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries: Vec<_> = fs::read_dir(folder.join("results"))?.collect::<Result<_, _>>()?;
    Ok(entries.iter().map(|entry| entry.path()).filter(|run| !run.is_symlink() && run.join("nodes").exists()).collect())
}

fn command(program: &str, arguments: &str, folder: &Path) -> Command {
    let mut command = Command::new(program);
    command.args(arguments.split(' ')).current_dir(folder);
    command
}

/// Runs the baseline, or else this build.
fn temblor(arguments: &str, folder: &Path) -> Result<(i32, String)> {
    output(&env::var("TEMBLOR_BASELINE").unwrap_or(THIS_BUILD.to_owned()), arguments, folder)
}

/// Runs a build of temblor in a folder, and returns its exit code and its output.
fn output(program: &str, arguments: &str, folder: &Path) -> Result<(i32, String)> {
    let output = command(program, arguments, folder).output()?;
    match output.status.code() {
        Some(code @ (0 | 1 | 3 | 4)) => Ok((code, String::from_utf8(output.stdout)?)),
        _ => anyhow::bail!("temblor {arguments}: {}", String::from_utf8_lossy(&output.stderr)),
    }
}
