//! Files in the encodings that editors and shells save: each is read right, or refused with the cause.

use std::fs;

use serde_json::json;

use crate::command::{Ended, Temblor};
use crate::runner::Need;

const DESCRIPTION: &str = "format = 1\nabout = 'café'\nnodes = 1\ntest = [{ name = 'up', command = ['true'] }]\n\
                           process = [{ name = 'store', command = ['sleep', '600'] }]\n";
const CAMPAIGN: &str = "# café\nseed = 1\nruns = 1\ncanary = false\n\
                        [[scenario]]\nsystems = ['fifo']\nexecutors = ['sim']\nfaults = ['none']\ntime-limit = '1s'\n";
const PATTERNS: &str = "--text 'broadcast=sent <id>' --text 'deliver=got <id>'";
const UNMARKED: &str = "in UTF-16 without a byte order mark";

fn little_endian(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn big_endian(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// A text with each of the three byte order marks.
fn with_marks(text: &str) -> [Vec<u8>; 3] {
    let marked = format!("\u{feff}{text}");
    [little_endian(&marked), big_endian(&marked), marked.into_bytes()]
}

fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(|c| u8::try_from(c).unwrap()).collect()
}

fn compose_file() -> String {
    format!("{:#}", json!({ "services": { "db": { "image": "db", "environment": { "NAME": "café" } } } }))
}

#[track_caller]
fn assert_refused(ended: Ended, code: i32, words: &str) {
    let said = ended.expect(code).said();
    assert!(said.contains(words), "{said}");
}

#[apply(trial!)]
fn a_byte_order_mark_changes_no_result() {
    let temblor = Temblor::new();
    temblor.run("run fifo -x sim --nodes 3 --time-limit 1s --seed 1").expect(0);
    let plan = temblor.read("results/latest/plan.json");
    let history = temblor.read("results/latest/history.jsonl");
    for (name, text, command) in [
        ("s.toml", DESCRIPTION, "temblor plan s.toml --seed 1"),
        ("p.json", &plan, "temblor run fifo -x sim --plan p.json --json"),
        ("h.jsonl", &history, "temblor check h.jsonl --json && temblor diff h.jsonl h.jsonl"),
        ("c.toml", CAMPAIGN, "temblor campaign c.toml >/dev/null && cat results/latest/campaign.toml"),
        ("n1.log", "sent é\ngot é\n", &format!("temblor check n1.log {PATTERNS} --json")),
        (
            "compose.json",
            &compose_file(),
            "rm -rf s-test && temblor new system s --from compose.json >/dev/null && grep café s-test/s.toml",
        ),
    ] {
        temblor.write(name, text);
        let expected = temblor.shell(command).expect(0).out;
        for bytes in with_marks(text) {
            temblor.write(name, bytes);
            assert_eq!(temblor.shell(command).expect(0).out, expected, "{name}");
        }
    }
}

#[apply(trial!)]
fn a_file_that_is_not_utf8_is_refused_with_the_place() {
    let temblor = Temblor::new();
    for (name, text, command, place) in [
        ("s.toml", DESCRIPTION, "plan s.toml", "line 2, column 13"),
        ("p.json", "{\n\"algorithm\": \"é\"}", "run fifo -x sim --plan p.json", "line 2, column 15"),
        ("c.toml", CAMPAIGN, "campaign c.toml", "line 1, column 6"),
        ("compose.json", &compose_file(), "new system s --from compose.json", "line 6, column 21"),
    ] {
        temblor.write(name, latin1(text));
        assert_refused(temblor.run(command), 2, &format!("{place}: byte 0xe9 is not valid UTF-8"));
        assert_refused(temblor.run(command), 2, name);

        temblor.write(name, little_endian(text));
        assert_refused(temblor.run(command), 2, UNMARKED);

        // Half of a surrogate pair takes the place of the accented letter.
        let units = format!("\u{feff}{text}");
        let units = units.encode_utf16().map(|unit| if unit == 0xe9 { 0xd800 } else { unit });
        temblor.write(name, Vec::from_iter(units.flat_map(u16::to_le_bytes)));
        assert_refused(temblor.run(command), 2, &format!("{place}: the text is in UTF-16, and has a broken character"));
    }
}

#[apply(trial!)]
fn an_env_file_that_is_not_utf8_is_refused() {
    let temblor = Temblor::new();
    let json = json!({ "services": { "db": { "image": "db", "env_file": [{ "path": temblor.file("db.env") }] } } });
    temblor.write("script", format!("#!/bin/sh\necho '{json}'\n"));
    // Another thread's child could hold a file open that this process wrote, and then it can't be executed.
    temblor.shell("mkdir bin && cp script bin/docker-compose && chmod +x bin/docker-compose").expect(0);
    temblor.write("compose.yaml", "services:\n");
    for name in [".env", "db.env"] {
        temblor.write(name, latin1("NAME=café\n"));
        let ended = temblor.shell("PATH=$PWD/bin ./temblor new system s --from compose.yaml");
        assert_refused(ended, 2, &format!("{name}: line 1, column 9: byte 0xe9 is not valid UTF-8"));
        fs::remove_file(temblor.file(name)).unwrap();
    }
}

#[apply(trial!)]
fn one_log_in_utf16_without_a_mark_is_refused_among_good_ones() {
    let temblor = Temblor::new();
    fs::create_dir(temblor.file("logs")).unwrap();
    temblor.write("logs/n1.log", "sent a\ngot a\n");
    temblor.write("logs/n2.log", "got a\n");
    let check = || temblor.shell(&format!("temblor check logs {PATTERNS}"));
    check().expect(0);

    for encode in [little_endian, big_endian] {
        let appended = [&b"got a\n"[..], &encode("got a\r\n")].concat();
        for bytes in [encode("got a\ngot a\n"), encode("→ got a\n→ got a\n"), appended] {
            temblor.write("logs/n3.log", bytes);
            assert_refused(check(), 5, &format!("n3.log: the text is {UNMARKED}"));
        }
    }

    // By its name, this file is not chosen as a log. It may still have events.
    fs::remove_file(temblor.file("logs/n3.log")).unwrap();
    temblor.write("logs/n3.txt", little_endian("got a\ngot a\n"));
    crate::described::assert_says(&check().expect(3), UNMARKED);
}

#[apply(trial!)]
fn files_without_patterns_are_refused_in_utf16_without_a_mark() {
    let temblor = Temblor::new();
    temblor.write("history.edn", little_endian(include_str!("histories/stale-read.edn")));
    temblor.write("1.output", little_endian("b 1\nd 1 1\n"));
    temblor.write("2.output", big_endian("d 1 1\n"));
    for command in ["check history.edn", "check 1.output 2.output"] {
        assert_refused(temblor.run(command), 5, UNMARKED);
    }
}

#[apply(trial!)]
fn a_log_may_have_any_bytes() {
    let temblor = Temblor::new();
    temblor.write("n1.log", "sent a\nsent b\ngot a\ngot b\n");
    temblor
        .write("n2.log", b"\0\0\0\0\0\0got a\ncaf\xe9 \xff\0\xfe\nsta\0\0\0\0\0\0\0\0rting\n\0\0\0\0got b\n\0\0\0\0");
    temblor.write("n3.log", b"sta\0\0\0\0\0\0\0\0rting\n");
    let ended = temblor.shell(&format!("temblor check n1.log n2.log n3.log {PATTERNS}")).expect(0);
    crate::described::assert_says(&ended, "4 deliveries");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_run_does_not_pass_on_a_log_in_utf16() {
    let temblor = Temblor::new();
    let command = "'sh', '-c', 'cat {here}/output; : >logged; exec sleep 600'";
    temblor.write("s.toml", DESCRIPTION.replace("'sleep', '600'", command) + "ready = ['test', '-e', 'logged']\n");
    let run = |output: Vec<u8>, code| {
        temblor.write("output", output);
        temblor.run_in_time("run s.toml --nemesis none --time-limit 300ms", code)
    };
    run(b"caf\xe9\n\0\0\0\0payload h\0e\0l\0l\0o\0\n".to_vec(), 0);

    let crash = "panic: out of range\n";
    let [marked, ..] = with_marks(crash);
    for output in [little_endian(crash), big_endian(crash), marked] {
        crate::described::assert_says(&run(output, 5), "n1.store.log is in UTF-16");
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_run_does_not_pass_if_utf16_comes_after_its_end() {
    let temblor = Temblor::new();
    temblor.write("app.sh", "trap 'cat $1; exit' TERM; echo won 1; while :; do sleep 0.05; done");
    temblor.write(
        "s.toml",
        "format = 1\nabout = 'a leader'\nnodes = 1\nmodel.settle = '200ms'\npromises.logs = ['one-leader-per-term']\n\
         process = [{ name = 'app', command = ['sh', '{here}/app.sh', '{here}/output'], leader = ['won <term>'] }]\n",
    );
    for (output, code) in [(b"won 2\n".to_vec(), 0), (little_endian("won 2\n"), 5)] {
        temblor.write("output", output);
        temblor.run_in_time("run s.toml --nemesis none --time-limit 500ms", code);
    }
}
