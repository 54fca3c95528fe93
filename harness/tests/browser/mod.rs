//! The page of a run, in a browser: it asks the network for nothing and complains of nothing, axe finds nothing, keys do all,
//! it fits a telephone and a sheet of paper, and nothing that a node says is more than text.
//!
//! What it needs: chromium, Node.js 26 or later, and `npm install --no-package-lock --prefix harness/tests/browser`.

mod book;
mod hostile;

use std::path::{Path, PathBuf};
use std::process::Command;

use libtest_mimic::Failed;

use crate::command::Temblor;
use crate::runner::{Need, Trial};

/// Each page, with its cases of `page.mjs`. They share one browser.
const PAGES: &[(&str, &[&str])] = &[
    ("total order", &["quiet", "accessible", "narrow", "keyboard", "pointer", "link", "print", "scriptless"]),
    ("consensus", &["quiet", "accessible", "narrow"]),
    ("traffic", &["accessible", "narrow"]),
    ("payments", &["quiet", "accessible"]),
    ("clean", &["quiet", "accessible"]),
    ("campaign", &["quiet", "accessible", "narrow"]),
    ("site", &["quiet", "accessible", "narrow"]),
    ("comparison", &["quiet", "accessible", "narrow"]),
    ("hostile", &["hostile", "quiet", "accessible", "narrow"]),
    ("mermaid", &["every rendering that is kept"]),
];

/// A trial for each page.
pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(name, cases): &'static (&str, &[&str])| {
        Trial::needing(&[Need::Browser], format!("{name}: {}", cases.join(", ")), move || {
            let (temblor, file) = made(name);
            look(name, &temblor, &file, cases)
                .unwrap_or_else(|failed| panic!("{}", failed.message().unwrap_or_default()));
        })
    };
    PAGES.iter().map(trial).collect()
}

fn here() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/browser")
}

fn made(page: &str) -> (Temblor, PathBuf) {
    let temblor = Temblor::new();
    let file = match page {
        "mermaid" => here().join("../renderings"),
        "total order" => shown(&temblor, "total-lamport", "waits-for-all-but-one"),
        "consensus" => shown(&temblor, "raft", "elects-any-log"),
        "traffic" => shown(&temblor, "kv", "reads-at-follower"),
        "payments" => shown(&temblor, "rpc", "charges-declined-card"),
        "hostile" => hostile::page(&temblor),
        "campaign" => campaign(&temblor),
        "site" | "comparison" => {
            shown(&temblor, "total-lamport", "waits-for-all-but-one");
            clean(&temblor)
        }
        _ => clean(&temblor),
    };
    (temblor, file)
}

fn look(name: &str, temblor: &Temblor, file: &Path, cases: &[&str]) -> Result<(), Failed> {
    match name {
        "mermaid" => drawn_by_mermaid(file),
        "site" | "comparison" => served(temblor, name, cases),
        _ => opened(&file.display().to_string(), cases),
    }
}

/// Mermaid itself reads and draws the sequence diagram of every property.
fn drawn_by_mermaid(renderings: &Path) -> Result<(), Failed> {
    let kept = std::fs::read_dir(renderings)?.filter_map(Result::ok).map(|entry| entry.path());
    let diagrams: Vec<PathBuf> = kept.filter(|path| path.extension().is_some_and(|end| end == "mmd")).collect();
    let output = Command::new("node").arg(here().join("mermaid.mjs")).args(diagrams).output()?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned().into()) }
}

fn opened(address: &str, cases: &[&str]) -> Result<(), Failed> {
    let output = Command::new("node").arg(here().join("page.mjs")).arg(address).args(cases).output()?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned().into()) }
}

/// The page of a planted bug's demonstration, which is written without being asked for.
fn shown(temblor: &Temblor, system: &str, bug: &str) -> PathBuf {
    let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../workloads/demonstrations/{bug}.json"));
    temblor.run(&format!("run {system} --bug {bug} -x sim --plan {}", plan.display())).expect(1);
    temblor.file("results/latest/report.html")
}

/// Two campaigns, the second of which knows of the first.
fn campaign(temblor: &Temblor) -> PathBuf {
    let text = "name = \"two\"\ncanary = false\nshrink = 20\n[[scenario]]\nalgorithms = [\"fifo\"]\nbug = \"skips-gap\"\n\
                faults = [\"none\", \"pause\"]\nnodes = [4]\nexecutors = [\"sim\"]\ntime-limit = \"1s\"\n";
    temblor.write("two.toml", text);
    for seed in [1, 2] {
        temblor.run(&format!("campaign two.toml --seed {seed} --runs 6")).expect(1);
    }
    temblor.file("results/latest/index.html")
}

/// The first page of a server, or two runs compared.
fn served(temblor: &Temblor, page: &str, cases: &[&str]) -> Result<(), Failed> {
    let serving = temblor.serve("");
    let names: Vec<String> = temblor
        .run_folders("results")
        .iter()
        .map(|run| run.file_name().unwrap_or_default().to_string_lossy().into_owned())
        .collect();
    let query = if page == "site" { String::new() } else { format!("compare?a={}&b={}", names[0], names[1]) };
    opened(&format!("{}/{query}", serving.url), cases)
}

/// The page of a run with nothing wrong.
fn clean(temblor: &Temblor) -> PathBuf {
    temblor.run("run fifo -x sim --seed 3 --time-limit 1s").expect(0);
    temblor.run("report").expect(0);
    temblor.file("results/latest/report.html")
}
