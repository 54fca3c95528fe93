//! Exit codes, each with what is said: every row of the table of `temblor --help`, and which wins when several apply.

use crate::command::{Ended, Temblor};
use expect_test::{Expect, expect};

/// A clean history of two nodes.
pub(crate) const CLEAN: &str = r#"{"index":0,"time":0,"process":"nemesis","type":"info","f":"run","value":{"format":1,"system":"hand-made","nodes":["n1","n2"],"crashes":"stop","faulty_max":1,"ok":"taken","promises":{"no-creation":"always","agreement":"always"}}}
{"index":1,"time":1,"process":"n1","type":"info","f":"start","value":{"incarnation":1}}
{"index":2,"time":2,"process":"n2","type":"info","f":"start","value":{"incarnation":1}}
{"index":3,"time":3,"process":1,"type":"invoke","f":"broadcast","value":{"node":"n1","message":17}}
{"index":4,"time":4,"process":"n1","type":"info","f":"broadcast","value":17}
{"index":5,"time":5,"process":"n1","type":"info","f":"deliver","value":17}
{"index":6,"time":6,"process":1,"type":"ok","f":"broadcast","value":{"node":"n1","message":17}}
{"index":7,"time":7,"process":"n2","type":"info","f":"deliver","value":17}
{"index":8,"time":8,"process":"nemesis","type":"ok","f":"heal","value":{}}
{"index":9,"time":9,"process":"nemesis","type":"ok","f":"drained","value":{}}
"#;

/// A plan by hand: n1 broadcasts, and a link that carries nothing in best-effort broadcast is cut.
pub(crate) const PLAN: &str = r#"{
  "format": 1,
  "algorithm": "best-effort",
  "seed": 7,
  "nodes": ["n1", "n2", "n3"],
  "length_us": 300000,
  "requested": ["partition"],
  "operations": [
    {"when": {"at_us": 50000}, "node": "n1", "broadcast": 1}
  ],
  "faults": [
    {"id": 1, "when": {"at_us": 0}, "for_us": 200000, "fault": {"partition": {"cut": [["n3", "n2"]]}}}
  ]
}
"#;

/// A folder with histories of every kind.
pub(crate) fn histories() -> Temblor {
    let temblor = Temblor::new();
    temblor.write("clean.jsonl", CLEAN);
    temblor.write("violation.jsonl", CLEAN.replace("\"deliver\",\"value\":17", "\"deliver\",\"value\":18"));
    temblor.write("inconclusive.jsonl", first_lines(9));
    temblor.write("torn.jsonl", &CLEAN[..CLEAN.len() - 10]);
    temblor.write("nothing.jsonl", first_lines(3));
    temblor.write("empty.jsonl", "");
    temblor.write("garbage.jsonl", first_lines(4) + "garbage\n");
    temblor
}

fn first_lines(count: usize) -> String {
    CLEAN.split_inclusive('\n').take(count).collect()
}

/// Runs a command: its exit code, and what it says on stderr, which must fit.
#[track_caller]
pub(crate) fn check(temblor: &Temblor, words: &str, code: i32, said: Expect) -> Ended {
    let ended = temblor.run_in_time(words, code);
    let text = temblor.plain(&ended.err);
    said.assert_eq(&text);
    fits(&text);
    fits(&temblor.plain(&ended.out));
    ended
}

/// Runs commands that all end with this code, and compares what they say.
#[track_caller]
pub(crate) fn check_all(temblor: &Temblor, code: i32, commands: &[&str], said: Expect) {
    let session = commands.iter().map(|words| {
        let text = temblor.plain(&temblor.run_in_time(words, code).err);
        fits(&text);
        format!("$ temblor {words}\n{text}")
    });
    said.assert_eq(&session.collect::<String>());
}

/// At most 80 columns, but for what can't be broken.
#[track_caller]
pub(crate) fn fits(text: &str) {
    let long = text.lines().find(|line| line.chars().count() > 80 && line.trim().contains(' '));
    assert_eq!(long, None, "longer than 80 columns");
}

#[apply(trial!)]
fn a_run_that_is_clean_is_0() {
    let temblor = Temblor::new();
    let words = "run fifo --nodes 2 --nemesis none --seed 1 --rate 20 --time-limit 300ms";
    let ended = check(
        &temblor,
        words,
        0,
        expect![[r#"
        fifo: 2 nodes, 6 operations, 0 faults, 0.3 s, seed 1
        files: results/RUN
    "#]],
    );
    assert!(ended.out_has("OK: every tested promise held"), "{}", ended.out);
    check(&temblor, "explain", 0, expect![[""]]);
}

#[apply(trial!)]
fn what_only_prints_is_0() {
    let temblor = Temblor::new();
    for words in
        ["list algorithms", "list bugs", "list workloads", "list faults", "list checkers", "--help", "--version"]
    {
        check(&temblor, words, 0, expect![[""]]);
    }
    for words in ["run --help", "check --help", "explain --help"] {
        check(&temblor, words, 0, expect![[""]]);
    }
    // Files, not prose: they are as wide as their lines.
    for words in ["schema history", "schema plan", "plan fifo --seed 1"] {
        assert_eq!(temblor.run(words).expect(0).err, "");
    }
    for verb in ["doctor", "demo", "plan", "list", "schema", "node"] {
        check(&temblor, &format!("{verb} --help"), 0, expect![[""]]);
    }
}

#[apply(trial!)]
fn a_plan_without_a_seed_says_which_it_drew() {
    let temblor = Temblor::new();
    let ended = temblor.run("plan fifo").expect(0);
    let seed = ended.err.trim().strip_prefix("seed ").expect("the seed is said").to_owned();
    assert_eq!(temblor.run(&format!("plan fifo --seed {seed}")).expect(0).out, ended.out);
}

#[apply(trial!)]
fn a_run_with_a_violation_is_1() {
    let temblor = Temblor::new();
    let words = "run best-effort --bug wrong-number --nodes 2 --nemesis none --seed 1 --rate 20 --time-limit 300ms";
    let ended = check(
        &temblor,
        words,
        1,
        expect![[r#"
        best-effort, bug wrong-number: 2 nodes, 6 operations, 0 faults, 0.3 s, seed 1
        page:  results/RUN/report.html
        files: results/RUN
        why:   temblor explain results/RUN
    "#]],
    );
    assert!(ended.out_has("VIOLATION of no-creation."), "{}", ended.out);
    let explained = check(&temblor, "explain", 0, expect![[""]]);
    assert!(explained.out.starts_with("no-creation: "), "{}", explained.out);
}

#[apply(trial!)]
fn histories_are_judged_by_what_they_show() {
    let temblor = histories();
    for (name, code) in [("clean", 0), ("violation", 1), ("inconclusive", 3), ("torn", 3), ("nothing", 4), ("empty", 4)]
    {
        check(&temblor, &format!("check {name}.jsonl"), code, expect![[""]]);
        check(&temblor, &format!("explain {name}.jsonl"), 0, expect![[""]]);
    }
    check_all(
        &temblor,
        5,
        &["check garbage.jsonl", "explain garbage.jsonl"],
        expect![[r#"
            $ temblor check garbage.jsonl
            error: failed to read garbage.jsonl: line 5 (byte 505): not an op: every line
            must be a JSON object; found garbage
            $ temblor explain garbage.jsonl
            error: failed to read garbage.jsonl: line 5 (byte 505): not an op: every line
            must be a JSON object; found garbage
        "#]],
    );
}

#[apply(trial!)]
fn the_worst_of_several_histories_wins_unless_it_only_lacks_evidence() {
    let temblor = histories();
    let names = ["clean", "inconclusive", "nothing", "garbage", "violation"];
    let codes = [0, 3, 4, 5, 1];
    for worse in 0..names.len() {
        for better in 0..=worse {
            let (a, b) = (names[better], names[worse]);
            for words in [format!("check {a}.jsonl {b}.jsonl"), format!("check {b}.jsonl {a}.jsonl")] {
                // Another history of the system makes up for an empty one.
                let code = codes[if b == "nothing" { better } else { worse }];
                assert_eq!(temblor.run(&words).code, Some(code), "{words}");
            }
        }
    }
}

#[apply(trial!)]
fn nothing_that_a_stranger_wrote_commands_the_terminal() {
    let temblor = histories();
    let hostile = "\u{1b}[2J\u{9b}2J\u{202e}\u{7}";
    let json = serde_json::to_string(&format!("n{hostile}")).expect("a string");
    temblor.write("names.jsonl", CLEAN.replace("\"n1\"", &json).replace("\"hand-made\"", "\"x\\nOK: all held\""));
    temblor.write(
        "broken.jsonl",
        CLEAN.replace("\"n1\"", &json).replace("\"deliver\",\"value\":17", "\"deliver\",\"value\":18"),
    );
    temblor.write(&format!("file{hostile}.jsonl"), "hello\n");
    temblor.write("plan.json", PLAN.replace("\"n1\"", &json));
    temblor.write("night.toml", format!("[[scenario]]\nalgorithms = ['fifo{hostile}']\n"));
    for words in [
        "check names.jsonl",
        "check names.jsonl --json",
        "check broken.jsonl",
        "check broken.jsonl --json",
        "explain broken.jsonl",
        &format!("check file{hostile}.jsonl"),
        hostile,
        "run best-effort --plan plan.json",
        "campaign night.toml",
        "diff names.jsonl broken.jsonl",
        "export broken.jsonl --format mermaid",
    ] {
        let ended = temblor.run(words);
        let harmful = |c: char| c.is_control() && c != '\n' || c == '\u{202e}';
        assert!(
            !ended.out.contains(harmful) && !ended.err.contains(harmful),
            "{words}: {:?} {:?}",
            ended.out,
            ended.err
        );
        assert!(!ended.out.lines().any(|line| line == "OK: all held"), "{}", ended.out);
    }
    let verdict: serde_json::Value = serde_json::from_str(&temblor.run("check broken.jsonl --json").out).expect("JSON");
    assert!(verdict.to_string().contains('\u{202e}'), "JSON means the same");
}

#[apply(trial!)]
fn a_demo_that_shows_everything_is_0() {
    let temblor = Temblor::new();
    let ended = temblor.run("demo --algorithms retransmit --executor sim").expect(0);
    fits(&temblor.plain(&ended.out));
    fits(&temblor.plain(&ended.err));
}

#[apply(trial!)]
fn a_machine_on_which_nothing_runs_is_5() {
    let temblor = Temblor::new();
    temblor.write("file", "");
    let ended = temblor.run("doctor --out file/results").expect(5);
    fits(&temblor.plain(&ended.out));
    assert_eq!(ended.err, "");
}

#[apply(trial!)]
fn a_requested_fault_that_never_bit_is_3() {
    let temblor = Temblor::new();
    temblor.write("plan.json", PLAN);
    let ended = check(
        &temblor,
        "run best-effort --plan plan.json",
        3,
        expect![[r#"
        best-effort: 3 nodes, 1 operation, 1 fault, 0.3 s, seed 7
        files: results/RUN
    "#]],
    );
    assert!(ended.out.contains("INCONCLUSIVE") && ended.out.contains("partition"), "{}", ended.out);
    temblor.run("check results/latest").expect(3);
    // The cut has no end of its own, so it also meets a message that is sent late.
    let lasting = PLAN.replace("\"for_us\": 200000, ", "").replace("300000", "1500000");
    temblor.write("biting.json", lasting.replace("\"n3\", \"n2\"]]", "\"n1\", \"n2\"]]"));
    temblor.run_in_time("run best-effort --plan biting.json", 0);
}

#[apply(trial!)]
fn a_run_in_which_nothing_is_asked_is_4() {
    let temblor = Temblor::new();
    let words = "run fifo --nodes 2 --nemesis none --seed 1 --rate 0 --time-limit 200ms";
    let ended = check(
        &temblor,
        words,
        4,
        expect![[r#"
        fifo: 2 nodes, 0 operations, 0 faults, 0.2 s, seed 1
        files: results/RUN
    "#]],
    );
    assert!(ended.out_has("NOTHING TO JUDGE"), "{}", ended.out);
}

#[apply(trial!)]
fn results_that_cannot_be_written_are_5() {
    let temblor = Temblor::new();
    temblor.write("file", "");
    let words = "run fifo --nodes 2 --nemesis none --seed 1 --time-limit 200ms";
    check(
        &temblor,
        &format!("{words} --out file"),
        5,
        expect![[r#"
            error: failed to create the results directory file: File exists (os error 17)
        "#]],
    );
    check(
        &temblor,
        &format!("{words} --out /proc/nowhere"),
        5,
        expect![[r#"
            error: failed to create the results directory /proc/nowhere: No such file or
            directory (os error 2)
        "#]],
    );
}

#[apply(trial!)]
fn a_node_that_cannot_be_started_is_5() {
    let temblor = Temblor::new();
    temblor.write("prose", "#!/no/such/interpreter\n");
    // A mistake that shows before anything runs is a usage error.
    let ended = temblor.run("run best-effort --nodes 2 --seed 1 --bin prose").expect(2);
    assert!(ended.said().contains("prose is not executable; try chmod +x prose"), "{}", ended.said());
    let permissions = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(temblor.file("prose"), permissions).unwrap();
    let ended = temblor.run("run best-effort --nodes 2 --seed 1 --bin prose").expect(5);
    // Where the line breaks depends on the length of the folder's name.
    let said = temblor.plain(&ended.said());
    let error = "error: the run in results/RUN failed: failed to start node n1: FOLDER/prose: No such file or directory (os error 2)";
    assert!(said.ends_with(error), "{said}");
}

#[apply(trial!)]
fn good_runs_make_up_for_those_that_tested_little() {
    let temblor = Temblor::new();
    let run = "run zab --nemesis all --time-limit 5s --nodes 3 -w burst --burst-size 40 -x sim";
    let last_line = |words: &str, code| {
        let out = temblor.run(words).expect(code).out;
        out.rsplit("\n\n").next().unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
    };
    // Seeds 700117 and 700123 get hardly any answer.
    let line = last_line(&format!("{run} --seed 700115 --runs 10"), 0);
    assert_eq!(line, "OK: 10 of 10 runs, 0 with a violation, 2 untested");
    temblor.write("plan.json", PLAN);
    let line = last_line("run best-effort --plan plan.json -x sim --runs 2", 3);
    assert!(line.ends_with("no run tested enough for a verdict") && line.contains("`partition` never had"), "{line}");
}

#[apply(trial!)]
fn a_node_keeps_its_exit_code_without_containment_if_sigchld_was_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let output = std::process::Command::new("env")
        .args(["--ignore-signal=CHLD", "TEMBLOR_CONTAINMENT=none", env!("CARGO_BIN_EXE_temblor")])
        .args("run -w echo --nodes 1 --executor processes --bin /bin/sh -- -c".split(' '))
        .arg("read line; exit 7")
        .current_dir(folder.path())
        .output()
        .unwrap();

    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(text.contains("n1 exited by itself (code 7)"), "{text}");
}
