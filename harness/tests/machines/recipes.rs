//! The recipes of harness/ci, run step by step as far as one machine allows: `steps.py` plays the service.
//!
//! The first job of each builds temblor from its repository. The program under test takes the place of what that leaves.

use std::path::Path;
use std::process::Command;

use super::engines::recipe;
use crate::command::Temblor;

/// A campaign that takes a moment, without a bug.
const CAMPAIGN: &str = "runs = 8\ncanary = false\nshrink = 20\n\n[[scenario]]\nalgorithms = ['fifo']\nfaults = ['partition']\n\
                        nodes = [3]\nexecutors = ['sim']\ntime-limit = '300ms'\n";

/// The commit that a recipe installs.
fn revision(name: &str) -> String {
    let text = std::fs::read_to_string(recipe(name)).unwrap();
    let line = text.lines().find_map(|line| line.trim().strip_prefix("TEMBLOR_REVISION: "));
    line.unwrap_or_else(|| panic!("{name} names no revision")).to_owned()
}

pub fn name_one_revision() {
    let revisions = ["github.yml", "gitlab.yml", "github-push.yml", "gitlab-push.yml"].map(revision);
    assert!(revisions.iter().all(|other| *other == revisions[0]), "{revisions:?}");
    assert!(revisions[0].len() == 40 && revisions[0].bytes().all(|byte| byte.is_ascii_hexdigit()), "{revisions:?}");
}

/// The recipes: what the job that installs temblor leaves among the artifacts, and the jobs after it.
const RECIPES: &[(&str, &str, &[&str])] = &[
    ("github.yml", "temblor/temblor", &["shard", "whole"]),
    ("gitlab.yml", "temblor-install-1/.temblor/bin/temblor", &["temblor", "temblor-whole"]),
    ("github-push.yml", "../project/.temblor/bin/temblor", &["test"]),
    ("gitlab-push.yml", "../project/.temblor/bin/temblor", &["temblor"]),
];

/// Jobs of a workflow, for a project that has a campaign and no temblor; what they print.
fn play(name: &str, installed: &str, jobs: &[&str], campaign: &str) -> String {
    let temblor = Temblor::new();
    let program = temblor.file("artifacts").join(installed);
    std::fs::create_dir_all(program.parent().unwrap()).unwrap();
    std::fs::create_dir_all(temblor.file("project")).unwrap();
    std::fs::copy(env!("CARGO_BIN_EXE_temblor"), program).unwrap();
    temblor.write("project/campaign.toml", campaign);
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/python/fifo.py");
    temblor.write("project/build.sh", format!("cp '{}' .\n", source.display()));
    let mut command = Command::new("python3");
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/machines/steps.py")).arg(recipe(name)).args(jobs);
    let output = command.current_dir(temblor.folder()).output().unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{said}");
    said
}

pub fn run() {
    // On a program that has to be built, and that is not where the shards are joined.
    let campaign = CAMPAIGN.replace("'sim'", "'lockstep'") + "node = { bin = './fifo.py' }\n";
    for (name, installed, jobs) in RECIPES {
        let said = play(name, installed, jobs, &campaign);
        let outcomes: Vec<String> = jobs.iter().map(|job| format!("{job}=0")).collect();
        assert!(said.contains(&format!("outcomes: {}", outcomes.join(" "))) && said.contains("8 of 8 runs"), "{said}");
    }
}

pub fn remember_failures() {
    let campaign = CAMPAIGN.replace("['fifo']", "['fifo']\nbug = 'skips-gap'");
    for (name, installed, jobs) in RECIPES {
        // Tonight, and the next night.
        let said = play(name, installed, &[*jobs, *jobs].concat(), &campaign);
        let news = |word: &str| said.matches(&format!("VIOLATION: 1 {word} failure")).count();
        assert!(news("new") > 0 && news("new") == news("known"), "{name}: {said}");
    }
}
