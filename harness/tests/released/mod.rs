//! What was released keeps working. Each folder here has files that one release wrote; never write them anew.
//!
//! `expected.tsv` has commands with their exit codes; one changes only if the changelog lists the result as corrected. `flags.txt` has the flags of each verb, with `=` if they take a value,
//! and after it the values that must parse, with `|` between them.

mod doc_examples;
mod documented_api;
mod upgrades;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::error::ErrorKind;
use temblor_workloads::plan::Plan;

use crate::command::Temblor;
use crate::runner::Need;

const RELEASES: [&str; 9] =
    ["621c35f", "8419b5c", "63564870", "c1b90ba7", "ec1ad2e5", "4d2e14ef", "8d9be70c", "b1e4b539", "a1060bfa"];

fn folder(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(release)
}

/// The binary in a fresh copy of the files of a release.
fn copy_of(release: &str) -> Temblor {
    let temblor = Temblor::new();
    assert!(
        Command::new("cp").arg("-R").arg(folder(release).join(".")).arg(temblor.folder()).status().unwrap().success()
    );
    temblor
}

#[apply(trial!)]
fn stored_files_open_and_stay_as_they_are() {
    for release in RELEASES {
        for row in fs::read_to_string(folder(release).join("expected.tsv")).unwrap().lines() {
            let (temblor, (code, command)) = (copy_of(release), row.split_once('\t').unwrap());
            let ended = temblor.shell(command);
            assert_eq!(ended.code, code.parse().ok(), "{release}: {command}\n{}\n{}", ended.out, ended.err);
            let compared = Command::new("diff").arg("-rq").arg(folder(release)).arg(temblor.folder()).output().unwrap();
            let compared = String::from_utf8(compared.stdout).unwrap();
            // A campaign that goes on extends its journal, and renews its reports.
            let renewed = ["runs.jsonl", "campaign.json", "matrix.txt", "FAILURES.md", "junit.xml"];
            let may_change =
                |line: &str| command.contains("--resume") && renewed.iter().any(|name| line.contains(name));
            assert!(
                compared.lines().filter(|line| line.ends_with(" differ")).all(may_change),
                "{release}: {command}\n{compared}"
            );
        }
    }
}

#[apply(trial!)]
fn every_flag_parses() {
    let command = &mut temblor::internal::command();
    for release in RELEASES {
        for row in fs::read_to_string(folder(release).join("flags.txt")).unwrap().lines() {
            let (verb, flags) = row.split_once(':').unwrap();
            for flag in flags.split_whitespace() {
                let parses = match flag.split_once('=') {
                    None => refusal(command, verb, flag).is_none(),
                    Some((_, "")) => matches!(
                        refusal(command, verb, &format!("{flag}1")),
                        None | Some(ErrorKind::InvalidValue | ErrorKind::ValueValidation)
                    ),
                    Some((name, values)) => {
                        values.split('|').all(|value| refusal(command, verb, &format!("{name}={value}")).is_none())
                    }
                };
                assert!(parses, "{release}: {verb} {flag}");
            }
        }
    }
}

/// Why a word is refused, unless the command only lacks further ones.
fn refusal(command: &mut clap::Command, verb: &str, word: &str) -> Option<ErrorKind> {
    let words = ["temblor"].into_iter().chain(verb.split(' ')).chain([word]);
    let kind = command.try_get_matches_from_mut(words).err()?.kind();
    (!matches!(kind, ErrorKind::MissingRequiredArgument | ErrorKind::MissingSubcommand)).then_some(kind)
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn an_archive_with_sources_replays_and_a_search_goes_on_from_a_learned_file() {
    let temblor = copy_of("c1b90ba7");
    assert!(temblor.run_in_time("replay sources.zip --trust --times 1", 1).out_has("returned in 1 of 1"));
    temblor.shell("python3 -m zipfile -e sources.zip .").expect(0);
    let runs = || {
        temblor.json_lines("learned/search-single.learned.json")[0]["systems"]
            .as_object()
            .unwrap()
            .values()
            .next()
            .unwrap()["runs"]
            .as_u64()
    };
    temblor
        .write("search-single.toml", crate::described::searches::search("system/single.toml", "runs = 1\nsearch = {}"));
    let before = runs();
    temblor.run_in_time("campaign search-single.toml --out learned", 0);
    assert!(before > Some(0) && runs() > before);
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines, Need::Fuse)]
fn a_search_goes_on_from_a_worklist_and_retries_its_saved_failure() {
    let temblor = copy_of("ec1ad2e5");
    let ended = temblor.violate_in_time("run store.toml --nemesis kill --for 1m --fail-fast --out learned");
    for words in ["was saved without some settings", "items (recordings, targeted faults)", "1 known failure"] {
        crate::described::assert_says(&ended, words);
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_saved_plan_leaves_its_faulty_node_out_for_good() {
    let temblor = copy_of("8d9be70c");
    temblor.write("adapter.py", temblor.read("adapter.py.txt"));
    temblor.write("gossip.py", include_str!("../described/gossip.py"));

    let ended = temblor.run_in_time("run set.toml --plan runs/left-out/plan.json", 0);
    crate::described::assert_says(&ended, "n2 was left out of the heal, and was not checked");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_saved_crash_of_a_thread_is_still_the_same_failure() {
    let temblor = copy_of("b1e4b539");
    let ended = temblor.violate_in_time("campaign search.toml --out campaigns");
    crate::described::assert_says(&ended, "1 known failure");
}

/// A copy of the release whose files have faults of calls, with the program that its description starts.
fn orders() -> Temblor {
    let temblor = copy_of("a1060bfa");
    temblor.write("orders.py", include_str!("../stores/orders.py"));
    temblor
}

#[apply(trial!)]
fn plans_with_calls_and_silent_drops_are_written_as_they_were() {
    for fault in ["call", "silent-drop"] {
        let text = fs::read_to_string(folder("a1060bfa").join(format!("runs/{fault}/plan.json"))).unwrap();
        assert_eq!(Plan::parse(&text).unwrap().to_json(), text);
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn stored_calls_and_silent_drops_take_effect() {
    for fault in ["call", "silent-drop"] {
        let ended = orders().run_in_time(&format!("run orders.toml --plan runs/{fault}/plan.json"), 0);
        crate::described::assert_says(&ended, &format!("faults that took effect: {fault}"));
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_search_goes_on_with_the_items_that_its_release_would_try_next() {
    let temblor = orders();
    temblor.run_in_time("campaign search.toml --out learned --seed 2", 0);

    // The stored worklist has two faults of the first call, which held.
    let runs = temblor.json_lines("learned/latest/runs.jsonl");
    let steps = Vec::from_iter(runs.iter().filter_map(|run| run["reached"]["item"]["step"].as_str()));
    assert_eq!(steps, ["done, but closed at #2", "done, but closed at #3"]);
}
