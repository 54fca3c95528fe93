//! The recipes of harness/ci, run step by step as far as one machine allows: `steps.py` plays the service.

use std::path::Path;
use std::process::Command;

use super::CLEAN;
use super::engines::recipe;
use crate::command::Temblor;
use crate::described::upgrades::{ONE_RUN, write_version};

/// The recipes and their jobs. The nightly ones come first.
const RECIPES: &[(&str, &[&str])] = &[
    ("github.yml", &["install", "shard", "whole"]),
    ("gitlab.yml", &["temblor-install", "temblor", "temblor-whole"]),
    ("github-push.yml", &["test"]),
    ("gitlab-push.yml", &["temblor"]),
];

/// Jobs of a workflow, for a project that has a campaign and no temblor; what they print.
fn play(name: &str, jobs: &[&str], campaign: &str) -> String {
    let temblor = Temblor::new();
    std::fs::create_dir_all(temblor.file("project")).unwrap();
    temblor.write("project/campaign.toml", campaign);
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/python/fifo.py");
    // Nodes name their files as they like, and GitHub refuses some names.
    let litter = "mkdir -p results; touch results/n1:7000.log";
    temblor.write("project/build.sh", format!("cp '{}' .\n{litter}\n", source.display()));
    play_in(&temblor, name, jobs)
}

/// The same for the project in the folder `project`.
fn play_in(temblor: &Temblor, name: &str, jobs: &[&str]) -> String {
    play_with(temblor, temblor.program(), name, jobs)
}

fn play_with(temblor: &Temblor, program: &Path, name: &str, jobs: &[&str]) -> String {
    let mut command = Command::new("python3");
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/machines/steps.py")).arg(recipe(name)).args(jobs);
    let output = command.env("PROGRAM", program).current_dir(temblor.folder()).output().unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{said}");
    said
}

fn assert_clean(said: &str, jobs: &[&str]) {
    let outcomes: Vec<String> = jobs.iter().map(|job| format!("{job}=0")).collect();
    assert!(said.contains(&format!("outcomes: {}", outcomes.join(" "))) && said.contains("8 of 8 runs"), "{said}");
}

pub(super) fn run() {
    // On a program that has to be built, and that is not where the shards are joined.
    let campaign = CLEAN.replace("'sim'", "'lockstep'") + "node = { bin = './fifo.py' }\n";
    for (name, jobs) in RECIPES {
        assert_clean(&play(name, jobs, &campaign), jobs);
    }
}

pub(super) fn upgrade_the_last_release() {
    for (name, job) in [("github-upgrade.yml", "upgrade"), ("gitlab-upgrade.yml", "temblor-upgrade")] {
        let temblor = Temblor::new();
        std::fs::create_dir_all(temblor.file("project")).unwrap();
        temblor.write(
            "project/upgrade.toml",
            format!("keep = 'all'\n{ONE_RUN}node = {{ bin = '.release/store', upgrade-to = './store' }}\n"),
        );
        temblor.write("project/build.sh", "cp source store");
        let git =
            "cd project && git init -q && git add . && git -c user.name=test -c user.email= commit -q --no-gpg-sign -m";
        write_version(&temblor, "project/source", "old");
        temblor.shell(&format!("{git} release && git tag --no-sign v1")).expect(0);
        write_version(&temblor, "project/source", "new");
        temblor.shell(&format!("{git} today")).expect(0);
        let said = play_in(&temblor, name, &[job]);
        assert!(said.contains(&format!("outcomes: {job}=0")), "{said}");
        let incarnations = temblor.shell("find jobs -name n1.stderr -exec grep version {} +").expect(0);
        assert_eq!(incarnations.out, "version old\nversion new\n");
    }
}

pub(super) fn need_a_source() {
    for (name, jobs) in RECIPES {
        let said = play(name, &["no-source", jobs[0]], CLEAN);
        assert!(said.contains("TEMBLOR_SOURCE: set it") && !said.contains("built temblor"), "{said}");
    }
}

pub(super) fn fetch_an_archive() {
    for (name, jobs) in RECIPES {
        let temblor = Temblor::new();
        let pack = r#"f=temblor-$(uname -m)-linux; mkdir $f project; printf '#!/bin/sh\nexec "$PROGRAM" "$@"\n' >$f/temblor
            chmod +x $f/temblor; tar -czf release.tar.gz $f; touch project/build.sh; sha256sum release.tar.gz"#;
        let sum = temblor.shell(pack).expect(0).out[..64].to_owned();
        temblor.write("project/campaign.toml", CLEAN);
        let (wrong, right) = (format!("archive={}", "0".repeat(64)), format!("archive={sum}"));
        let said = play_in(
            &temblor,
            name,
            &[&["no-source", &wrong, jobs[0], "next-run", "start-without-cache", &right], *jobs].concat(),
        );
        assert!(said.contains("did NOT match") && !said.contains("built temblor"), "{name}: {said}");
        assert!(
            said.contains("8 of 8 runs") && said.contains(&format!("{}=0", jobs[jobs.len() - 1])),
            "{name}: {said}"
        );
    }
}

pub(super) fn repeat_a_shard() {
    for (name, jobs) in &RECIPES[..2] {
        let again = format!("{}:2", jobs[1]);
        assert_clean(&play(name, &[*jobs, &["retry-tomorrow", &again, jobs[2]]].concat(), CLEAN), jobs);
    }
}

pub(super) fn remember_failures() {
    let campaign = CLEAN.replace("['none']", "['partition']\nbug = 'skips-gap'");
    for (name, jobs) in RECIPES {
        let said = play(name, &[*jobs, &["next-run"], *jobs].concat(), &campaign);
        let (first, second) = said.split_once("== next-run").unwrap();
        let has = |night: &str, word: &str| night.contains(&format!("VIOLATION: 1 {word} failure"));
        assert!(has(first, "new") && has(second, "known") && !second.contains("new failure"), "{name}: {said}");
        assert_eq!(said.matches("built temblor").count(), 1, "{name} keeps no cache after a failure");
    }
}

/// Only the first night's plans hit the bug, so later nights are red only by its regression.
pub(super) fn keep_regressions() {
    let campaign = CLEAN.replace("['none']", "['partition']\nbug = 'skips-gap'");
    let build = "[ -z \"${LATER:-}\" ] || sed -i 's/partition/none/' campaign.toml; [ -z \"${BROKEN:-}\" ]";
    let mishaps = [["BROKEN=1", "BROKEN="], ["hide-caches", "show-caches"]];
    for ((name, jobs), [begin, end]) in RECIPES.iter().flat_map(|recipe| mishaps.map(|mishap| (recipe, mishap))) {
        let temblor = Temblor::new();
        temblor.shell("mkdir project").expect(0);
        temblor.write("project/campaign.toml", &campaign);
        temblor.write("project/build.sh", build);
        let nights = [*jobs, &["next-run", "LATER=1", begin], *jobs, &["next-run", end], *jobs].concat();
        let said = play_in(&temblor, name, &nights);
        let [_, second, third] = Vec::from_iter(said.split("== next-run"))[..] else { panic!("{said}") };
        let is_told = |start| second.lines().any(|line| line.starts_with(start));
        let is_warned =
            ["::warning::No regressions", "WARNING: no regressions", "ERROR: this runner"].into_iter().any(is_told);
        assert!(begin != "hide-caches" || is_warned || is_told("::error::The cached"), "{name}: {said}");
        assert!(is_warned || third.contains("VIOLATION: 1 known failure"), "{name} after {begin}: {said}");
        assert!(begin == "hide-caches" || !is_warned, "{name}: {said}");
    }
}

pub(super) fn notice_an_unsaved_night() {
    let (name, jobs) = RECIPES[0];
    let said = play(name, &[jobs, &["next-run", "next-run"], jobs].concat(), CLEAN);
    assert!(said.contains("\n::error::No run since number 1 has saved") && said.contains("whole=1"), "{said}");
}

pub(super) fn fit_into_an_artifact() {
    let campaign = CLEAN.replace("['none']", "['partition']\nbug = 'skips-gap'");
    let (name, jobs) = RECIPES[1];
    let said = play(name, &[&["ARTIFACT_KB=1"], jobs, &["next-run"], jobs].concat(), &campaign);
    assert!(
        said.lines().any(|line| line.starts_with("WARNING: results/") && line.ends_with("into the artifact")),
        "{said}"
    );
    assert!(said.rsplit("== temblor-whole").next().unwrap().contains("VIOLATION: 1 known failure"), "{said}");
}

pub(super) fn keep_what_was_learned() {
    // In place of temblor: it tells what it finds in its results folder. Only a whole campaign leaves something there.
    let program = r#"#!/bin/sh
out=results; for word; do [ "$last" = --out ] && out=$word; last=$word; done
[ "$1" = campaign ] && [ -f "$out/night.learned.json" ] && echo goes on
case "$*" in *--shard*) ;; *) mkdir -p "$out"; touch "$out/night.learned.json" ;; esac"#;
    for (name, jobs) in RECIPES {
        let temblor = Temblor::new();
        temblor.write("program", program);
        temblor.shell("chmod +x program; mkdir project; touch project/build.sh").expect(0);
        let said = play_with(&temblor, &temblor.file("program"), name, &[*jobs, &["next-run"], *jobs].concat());
        assert_eq!(said.matches("goes on").count(), if jobs.len() > 1 { 4 } else { 1 }, "{name}: {said}");
    }
}

pub(super) fn imitate_artifacts() {
    let said = play("../tests/machines/artifacts.yml", &["upload", "download", "colon", "twice"], "");
    assert!(said.contains("outcomes: upload=0 download=0 colon=1 twice=1"), "{said}");
}
