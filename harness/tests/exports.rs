//! A separate parser reads back the output of `temblor export`: a run is the same in every format.

use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;

use crate::command::Temblor;
use serde_json::Value;

/// A run with a violation, faults, and frames that were lost.
fn violated() -> Temblor {
    let temblor = Temblor::new();
    let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join("../workloads/demonstrations/waits-for-all-but-one.json");
    temblor.run(&format!("run total-lamport --bug waits-for-all-but-one -x sim --plan {}", plan.display())).expect(1);
    temblor
}

fn lines(temblor: &Temblor, name: &str) -> Vec<Value> {
    let text = temblor.read(&format!("results/latest/{name}"));
    text.lines().map(|line| serde_json::from_str(line).expect("a line is JSON")).collect()
}

fn exported(temblor: &Temblor, format: &str) -> String {
    temblor.run(&format!("export --format {format}")).expect(0).out
}

#[test]
fn a_zip_is_checked_explained_and_replayed_like_its_folder() {
    let temblor = violated();
    temblor.run("export --format zip --out run.zip").expect(0);
    for verb in ["check --json", "explain"] {
        let (of_zip, of_folder) =
            (temblor.run(&format!("{verb} run.zip")), temblor.run(&format!("{verb} results/latest")));
        assert_eq!((of_zip.code, of_zip.out), (of_folder.code, of_folder.out));
    }
    assert!(temblor.run("replay run.zip").expect(1).out.contains("identical 5 times"));
    let archive = zip::ZipArchive::new(std::fs::File::open(temblor.file("run.zip")).unwrap()).unwrap();
    let names: BTreeSet<&str> = archive.file_names().collect();
    for name in ["plan.json", "run.json", "verdict.json", "report.html", "history.jsonl", "messages.jsonl"] {
        assert!(names.contains(name), "{names:?}");
    }
    // The same run gives the same archive.
    temblor.run("export --format zip --out again.zip").expect(0);
    assert!(std::fs::read(temblor.file("run.zip")).unwrap() == std::fs::read(temblor.file("again.zip")).unwrap());
}

#[test]
fn an_archive_of_something_else_is_a_mistake_and_nothing_leaves_its_folder() {
    let temblor = violated();
    let file = std::fs::File::create(temblor.file("evil.zip")).unwrap();
    let mut archive = zip::ZipWriter::new(file);
    archive.start_file("../../escaped.txt", zip::write::SimpleFileOptions::default()).unwrap();
    archive.finish().unwrap();
    let ended = temblor.run("check evil.zip").expect(5);
    assert!(ended.said().contains("is not an archive of a run: it has no history.jsonl"), "{}", ended.err);
    temblor.write("torn.zip", b"PK\x03\x04 and then nothing");
    assert!(temblor.run("check torn.zip").expect(5).said().contains("is not an archive of a run"));
    assert!(temblor.run("shrink torn.zip").expect(2).said().contains("unpack it"));
}

#[test]
fn an_export_takes_the_place_of_a_file_only_and_only_when_it_is_whole() {
    let temblor = Temblor::new();
    temblor.run("run fifo -x sim --seed 3 --time-limit 1s --nemesis none").expect(0);
    temblor.write("old", "old");
    let failed = temblor.run("export --format mermaid --out old").expect(2);
    assert!(failed.said().contains("has no violation to draw"), "{}", failed.err);
    assert_eq!(temblor.read("old"), "old");
    nix::unistd::mkfifo(&temblor.file("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    for place in ["pipe", "results", "/dev/null"] {
        for verb in ["export --format zip", "export --format jepsen-edn", "report"] {
            let refused = temblor.run(&format!("{verb} --out {place}"));
            assert!(matches!(refused.code, Some(2 | 5)), "{verb} {place}: {:?}", refused.code);
            assert!(refused.said().contains("exists but is not a regular file"), "{}", refused.err);
        }
    }
    assert!(temblor.file("pipe").exists() && !Path::new("/dev/null").is_file());
    temblor.run("export --format jepsen-edn --out old").expect(0);
    assert!(temblor.read("old").starts_with("{:index 0"));
}

#[test]
fn an_archive_holds_nothing_from_outside_of_the_run() {
    let temblor = Temblor::new();
    temblor.run("run fifo -x sim --seed 3 --time-limit 1s --nemesis none --out a").expect(0);
    temblor.write("secret", "secret");
    crate::command::link(&temblor.file("secret"), &temblor.file("a/latest/report.html"));
    let refused = temblor.run("export a/latest --format zip --out run.zip").expect(5);
    assert!(refused.said().contains("report.html: it is a link that leads out of the folder"), "{}", refused.err);
    assert!(!temblor.file("run.zip").exists());
    std::fs::remove_file(temblor.file("a/latest/report.html")).unwrap();
    nix::unistd::mkfifo(&temblor.file("a/latest/report.html"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    temblor.run("export a/latest --format zip --out run.zip").expect(5);
}

#[test]
fn edn_is_read_by_an_edn_reader_and_judged_like_the_history() {
    let temblor = violated();
    let edn = exported(&temblor, "jepsen-edn");
    let history = lines(&temblor, "history.jsonl");
    assert_eq!(edn.lines().count(), history.len());
    for (line, op) in edn.lines().zip(&history) {
        let read = edn_rs::Edn::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        assert_eq!(read[":f"].to_string(), format!(":{}", op["f"].as_str().unwrap()), "{line}");
        assert_eq!(read[":index"].to_string(), op["index"].to_string(), "{line}");
        assert_eq!(read[":time"].to_string(), op["time"].to_string(), "{line}");
    }
    temblor.write("history.edn", &edn);
    let verdict = temblor.run("check history.edn --json").expect(1).out;
    assert_eq!(verdict, temblor.run("check results/latest --json").expect(1).out);
    let torn = format!("{}{{:index", edn.lines().next().unwrap());
    temblor.write("torn.edn", torn);
    let ended = temblor.run("check torn.edn");
    assert!(ended.code != Some(0) && ended.said().contains("form 2"), "{}", ended.err);
}

#[test]
fn mermaid_draws_the_first_violation() {
    let temblor = violated();
    let text = exported(&temblor, "mermaid");
    let mut rows = text.lines();
    assert_eq!(rows.next(), Some("%% n1 delivered m3 before m1, but n3 delivered m1 before m3"));
    assert_eq!(rows.next(), Some("sequenceDiagram"));
    // Of the grammar of sequence diagrams only these are used.
    for row in rows {
        // The sign before a fault's number is an entity.
        let row = row.trim().replace("#35;", "");
        let sound = row.starts_with("participant L")
            || row.starts_with("Note over L")
            || row.starts_with('L') && row.contains(": ");
        assert!(sound && !row.contains([';', '{', '<']), "{row}");
    }
    assert!(text.contains("L2--xL0: m1 dropped by partition #35;1"), "{text}");
    assert!(text.contains("WRONG: delivers m1"), "{text}");
    temblor.run("run fifo -x sim --seed 3 --time-limit 1s").expect(0);
    assert!(temblor.run("export --format mermaid").expect(2).said().contains("has no violation to draw"));
}
