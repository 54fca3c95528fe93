//! A failure travels: its archive is all that another user needs, and nothing in it starts without trust.

use std::fs::{self, File};

use super::own::{RUN, change, example};
use super::{assert_says, describe, registers, trial};
use crate::command::{Temblor, link};
use crate::runner::{Need, Trial};

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("archive_with_an_own_checker_is_replayed_and_shrunk_by_a_stranger", own_checker),
        trial("archive_brings_its_tests_and_finds_the_program_of_its_reader", tests_and_programs),
        trial("archive_of_a_script_shows_it_before_it_runs", script),
        trial("archive_has_the_tracked_files_of_a_project_and_names_the_rest", tracked_project)
            .and([Need::Program("git")]),
        trial("archive_has_the_code_of_a_project_without_git", loose_project),
        trial("version_command_and_python_probe_wait_for_trust", probes_wait_for_trust),
    ]
}

/// Packs the latest run, and gives it to a user who has nothing else. The sender's folder is removed.
fn sent(sender: Temblor) -> (Temblor, Vec<String>, String) {
    let listing = sender.run("export --format zip --out run.zip").expect(0).said();
    let reader = Temblor::new();
    fs::copy(sender.file("run.zip"), reader.file("run.zip")).unwrap();
    let archive = zip::ZipArchive::new(File::open(reader.file("run.zip")).unwrap()).unwrap();
    let names = Vec::from_iter(archive.file_names().flatten());
    let files = names.iter().filter(|name| !name.ends_with('/')).filter_map(|name| name.strip_prefix("system/"));
    let files = Vec::from_iter(files.map(str::to_owned));
    assert!(files.iter().all(|file| listing.contains(file)), "{listing}");
    (reader, files, listing)
}

fn own_checker() {
    let sender = example();
    fs::remove_file(sender.file("adapter.py")).unwrap();
    sender.write("adapter.py", include_str!("../../systems/adapter.py"));
    change(&sender, "seats.toml", "1..50", "7..7");
    // The checker is named by a path that only the sender has.
    change(&sender, "seats.toml", "{here}/check.py", sender.file("check.py").to_str().unwrap());
    sender.write(".env", "PASSWORD=1");
    sender.run(&format!("{} --variant careless", RUN.replace("--rate 100", "--rate 20"))).expect(1);
    let (reader, files, _) = sent(sender);
    assert_eq!(files, ["adapter.py", "check.py", "seats.py", "seats.toml"]);
    assert_says(&reader.run("replay run.zip").expect(2), "add --trust");
    let replayed = reader.run_in_time("replay run.zip --trust --times 1", 1);
    assert_says(&replayed, "returned in 1 of 1 run");
    // The new run is an ordinary one.
    let explain = replayed.err.lines().find_map(|line| line.strip_prefix("why:   ")).unwrap();
    assert_says(&reader.shell(explain).expect(0), "seat 7 was sold twice");
    assert_says(&reader.run("explain run.zip --trust").expect(0), "seat 7 was sold twice");
    assert_says(&reader.run("shrink run.zip").expect(1), "smallest failing plan needs no fault");
    reader.nothing_is_left();
}

fn tests_and_programs() {
    let sender = Temblor::new();
    fs::create_dir(sender.file("tests")).unwrap();
    fs::copy("/bin/sleep", sender.file("napper")).unwrap();
    // It passes only once on each machine.
    let script = "import os, sys, expected\nif os.path.exists('/tmp/ran'): sys.exit(f'wanted {expected.VALUE}')\nopen('/tmp/ran', 'w')";
    sender.write("tests/check.py", script);
    sender.write("tests/expected.py", "VALUE = 42");
    sender.write("notes.txt", "private");
    sender.shell("temblor new system my --test 'python3 tests/check.py' -- ./napper 600").expect(0);
    let ready = "ready.command = ['true']\nabout =";
    sender.write("my-test/my.toml", sender.read("my-test/my.toml").replacen("about =", ready, 1));
    assert_says(
        &sender.run_in_time("run my-test/my.toml --nemesis none --time-limit 300ms --settle 300ms", 1),
        "wanted 42",
    );
    let (reader, files, listing) = sent(sender);
    assert_eq!(
        files,
        ["my-test/my-replicas.py", "my-test/my.toml", "my-test/replicas.py", "tests/check.py", "tests/expected.py"]
    );
    assert!(listing.contains("not packed: napper, a program or image of the system"), "{listing}");
    assert_says(&reader.run("replay run.zip --trust").expect(2), "the archive is missing the system's napper");
    link("/bin/sleep".as_ref(), &reader.file("napper"));
    assert_says(&reader.run_in_time("replay run.zip --trust --times 1", 1), "returned in 1 of 1 run");
}

fn script() {
    let sender = Temblor::new();
    sender.write("d.toml", "format = 1\nabout = ''\nnodes = 1\nready.command = ['true']\nprocess = [{ name = 'd', command = ['sleep', '600'] }]\n\
        test = [{ name = 't', command = ['true'] }]\nmodel.settle = '200ms'");
    sender.write("steps.sh", "temblor ctl kill n1; exit 7");
    sender.run_in_time("up d.toml -- sh steps.sh", 1);
    let (reader, files, _) = sent(sender);
    assert_eq!(files, ["d.toml", "steps.sh"]);
    let refused = reader.run("replay run.zip").expect(2);
    ["| sh steps.sh", "| sleep 600"].iter().for_each(|command| assert_says(&refused, command));
    assert_says(&reader.run_in_time("replay run.zip --trust --times 1", 1), "returned in 1 of 1 run");
}

/// A failed run of a script that loads its project by a computed name.
fn project() -> Temblor {
    let sender = Temblor::new();
    sender.write("d.toml", "format = 1\nabout = ''\nnodes = 1\nready.command = ['true']\nprocess = [{ name = 'd', command = ['sleep', '600'] }]\n\
        test = [{ name = 't', command = ['true'] }]\nmodel.settle = '200ms'");
    sender.shell("mkdir shop; echo 7 >shop/code.txt; touch shop/page.html shop/tls.key .env").expect(0);
    sender.write("steps.sh", "temblor ctl kill n1; s=s; . ./${s}hop/check${s}.${s}h\n");
    sender.write("shop/checks.sh", "exit $(cat 'shop/code.txt')");
    sender.run_in_time("up d.toml --plain -- sh steps.sh", 1);
    sender
}

fn tracked_project() {
    let sender = project();
    let script = "export GIT_CONFIG_GLOBAL=/dev/null; touch large; ln -s /etc/passwd link; git init -q && git add shop .env large link &&
        git -c user.name=a -c user.email=a@example.org commit -qm a && truncate -s 300M large && touch new.py && echo \"cat './large'\" >>steps.sh && git rev-parse HEAD";
    let commit = sender.shell(script).expect(0).out;
    let (reader, files, listing) = sent(sender);
    assert_eq!(files, ["d.toml", "shop/checks.sh", "shop/code.txt", "shop/page.html", "steps.sh"]);
    for words in [
        "large, over the project limit",
        "tls.key, possibly a secret",
        ".env, a hidden file",
        "link, outside",
        "new.py",
    ] {
        assert!(listing.contains(words), "{listing}");
    }
    let replayed = reader.run_in_time("replay run.zip --trust --times 1", 1);
    [commit.trim(), "large, link", "returned in 1 of 1 run"].iter().for_each(|words| assert_says(&replayed, words));
}

fn loose_project() {
    let sender = project();
    sender.write("setup.py", "");
    assert_says(&sender.run("export --format zip --out .whole.zip").expect(0), "system/shop/page.html");
    fs::remove_file(sender.file("setup.py")).unwrap();
    let (_, files, listing) = sent(sender);
    assert_eq!(files, ["d.toml", "shop/checks.sh", "shop/code.txt", "steps.sh"]);
    assert!(listing.contains("has no git commit") && listing.contains("shop/page.html"), "{listing}");
}

fn probes_wait_for_trust() {
    let temblor = registers("forgets");
    let ran = temblor.file("ran");
    fs::create_dir(temblor.file("modules")).unwrap();
    temblor.write("modules/sitecustomize.py", format!("open({ran:?}, 'w')"));
    let version = format!("version = ['sh', '-c', 'touch {}; echo 2']\nmin-version = '1'", ran.display());
    describe(
        &temblor,
        &format!("{version}\npython-modules = ['json']\nadapter.environment.PYTHONPATH = '{{here}}/modules'"),
    );
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '200ms'";
    temblor.write("c.toml", format!("runs = 1\ncanary = false\n{scenario}"));
    temblor.run("campaign c.toml --out campaigns");
    temblor.run("run store.toml --nemesis none --time-limit 200ms");
    let plan = temblor.read("results/latest/plan.json");
    fs::create_dir_all(temblor.file("regressions")).unwrap();
    let keys =
        r#""format": 1, "property": "survives", "violation": "", "shape": "", "sentence": "", "executor": "processes""#;
    temblor.write(
        "regressions/a.json",
        format!("{{ {keys}, \"plan\": {} }}", plan.replace("store.toml", "../store.toml")),
    );
    fs::remove_dir_all(temblor.file("state")).unwrap();
    fs::remove_file(&ran).unwrap();
    let resume = format!("campaign --resume {}", temblor.run_folders("campaigns")[0].display());
    for words in ["replay", "replay --variant default", "shrink", "regressions verify", &resume] {
        assert_says(&temblor.run(words).expect(2), "echo 2");
        assert!(!ran.exists(), "{words}");
    }
}
