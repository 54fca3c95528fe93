//! Does temblor name the role that lost or swapped a message? `cargo bench --workspace --bench ground_truth -- blame [RUNS] [FIRST_SEED]`
//!
//! Each seed draws a mode of `broker.py`, one of its flaws and a plan. If `TEMBLOR_RUNS` names a folder, the runs stay there,
//! and a later call only diagnoses them again. The rules were tuned on seeds below 1000.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;
use std::{env, fs, thread};

use anyhow::Result;
use serde_json::Value;
use temblor_workloads::chance::mix;

use super::{Case, LOGGINGS, SYSTEMS};
use crate::{JOBS, figures, temblor};

const MODES: [&str; 4] = ["live", "durable", "queue", "group"];
/// Each flaw with the role that has it.
const GUILTY: [(&str, &str); 7] = [
    ("drops", "server"),
    ("forgets", "server"),
    ("swaps", "server"),
    ("late", "server"),
    ("acks-first", "sub"),
    ("deaf", "sub"),
    ("pretends", "pub"),
];

/// How often each role was named, by the guilty role and its flaw.
type Named = BTreeMap<(&'static str, &'static str), BTreeMap<String, u32>>;

pub(crate) fn main() {
    let mut numbers = env::args().filter_map(|argument| argument.parse::<u64>().ok());
    let runs = numbers.next().unwrap_or(120);
    let first = numbers.next().unwrap_or(1_000);
    figures::heading(&format!("cargo bench --workspace --bench ground_truth -- blame {runs} {first}"));

    let seeds = Mutex::new(first..first + runs);
    let next_seed = || seeds.lock().unwrap().next();
    let named = Mutex::new(Named::new());
    thread::scope(|scope| {
        for _ in 0..JOBS {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    let (case, guilty) = draw(seed);
                    if let Some(role) = named_role(&case).expect("a run could not be made") {
                        *named.lock().unwrap().entry((guilty, case.flaw)).or_default().entry(role).or_default() += 1;
                    }
                }
            });
        }
    });

    println!(
        "| Guilty | Flaw | Red runs | server | sub | pub | No node |\n| --- | --- | --- | --- | --- | --- | --- |"
    );
    for ((guilty, flaw), counts) in named.into_inner().unwrap() {
        let each = ["server", "sub", "pub", ""].map(|role| counts.get(role).unwrap_or(&0).to_string());
        println!("| {guilty} | {flaw} | {} | {} |", counts.values().sum::<u32>(), each.join(" | "));
    }
}

/// A case with flushed logs, and its guilty role.
fn draw(seed: u64) -> (Case, &'static str) {
    let (flaw, guilty) = GUILTY[seed as usize % GUILTY.len()];
    let modes = Vec::from_iter(SYSTEMS.iter().filter(|(mode, flaws)| MODES.contains(mode) && flaws.contains(&flaw)));
    let (system, _) = modes[mix(seed, &[0]) as usize % modes.len()];
    (Case { seed, system, flaw, habit: "none", logging: LOGGINGS[0] }, guilty)
}

/// The role of the node that the diagnosis names, or an empty text; `None` if the run is not red.
fn named_role(case: &Case) -> Result<Option<String>> {
    let scratch = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let runs = env::var_os("TEMBLOR_RUNS").map_or(scratch.path().to_owned(), PathBuf::from);
    let folder = runs.join(case.seed.to_string());
    if !folder.exists() {
        fs::create_dir_all(&folder)?;
        case.run(&folder)?;
    }

    let (code, output) = temblor("check results/latest --json", &folder)?;
    if code != 1 {
        return Ok(None);
    }
    let verdict: Value = serde_json::from_str(&output)?;
    Ok(Some(verdict["diagnosis"]["node"].as_str().unwrap_or_default().trim_end_matches(char::is_numeric).to_owned()))
}
