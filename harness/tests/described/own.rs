//! Workloads that a description defines: the example of the docs, checkers that misbehave, stored runs, and mistakes.

use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{assert_says, trial};
use crate::command::{Temblor, link, until};
use crate::runner::Trial;

pub(super) const RUN: &str = "run seats.toml --nemesis none --time-limit 300ms --rate 100 --settle 300ms --seed 1";

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("own_workload_of_the_docs_holds_for_a_correct_store", the_example_holds),
        trial("own_workload_of_the_docs_finds_explains_and_shrinks_a_flaw", the_example_finds_a_flaw),
        trial("own_final_request_covers_its_range", a_final_request_covers_its_range),
        trial("own_workload_runs_in_a_campaign", a_campaign_reports_the_property),
        trial("own_requests_may_have_the_names_of_ours", names_mean_nothing),
        trial("own_checker_that_misbehaves_never_gives_ok", a_misbehaving_checker_is_unknown),
        trial("own_request_has_its_role_and_time_out_and_its_checker_gets_the_logs", roles_time_outs_and_logs),
        trial("own_checker_ends_with_an_interrupt", an_interrupt_ends_the_checker),
        trial("own_checker_of_a_stored_run_needs_trust_and_its_files", a_stored_run_needs_trust),
        trial("own_workload_with_a_mistake_is_refused_with_its_line", mistakes_have_their_line),
    ]
}

/// A folder with the files of the example.
pub(super) fn example() -> Temblor {
    let (temblor, root) = (Temblor::new(), Path::new(env!("CARGO_MANIFEST_DIR")));
    let page = std::fs::read_to_string(root.join("docs/own-workloads.md")).unwrap();
    let blocks = page.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap().1);
    ["seats.toml", "seats.py", "check.py"].into_iter().zip(blocks).for_each(|(name, text)| temblor.write(name, text));
    link(&root.join("systems/adapter.py"), &temblor.file("adapter.py"));
    temblor
}

pub(super) fn change(temblor: &Temblor, file: &str, old: &str, new: &str) {
    let text = temblor.read(file);
    assert!(text.contains(old), "{file} has no {old}");
    temblor.write(file, text.replace(old, new));
}

fn roles_time_outs_and_logs() {
    let temblor = example();
    let text = temblor
        .read("seats.toml")
        .replace("[workload.seats]", "[workload.seats]\non.book = 'desk'\ntimeout.book = '1ms'");
    let desk = "[role.desk]\nnodes = 2\nadapter.asks = ['seats']\nadapter.command = ['python3', '{here}/slow.py']";
    temblor.write("seats.toml", format!("{text}\n{desk}"));
    temblor.write(
        "slow.py",
        "import adapter, time\nadapter.serve(bool, {'book': lambda: time.sleep(0.05), 'guests': dict})",
    );
    temblor.write("check.py", "import os\nos.system(f'ls $TEMBLOR_LOGS >logs.txt')");
    temblor.run(RUN);
    let ops = temblor.json_lines("results/latest/history.jsonl");
    let books = Vec::from_iter(ops.iter().filter(|op| op["f"] == "book" && op["type"] != "invoke"));
    assert!(!books.is_empty() && books.iter().all(|op| op["value"]["node"].as_str().unwrap().starts_with("desk")));
    assert!(books.iter().any(|op| op["error"][1] == "no answer within 0.001 s"), "{books:?}");
    assert!(temblor.read("logs.txt").contains("desk1.stderr"));
    change(&temblor, "seats.toml", "on.book", "on.bok");
    assert_says(&temblor.run(RUN).expect(2), "no request has the type bok; did you mean book?");
}

fn the_example_holds() {
    let temblor = example();
    // Soon every node handle is sold, so no write succeeds after the heal.
    change(&temblor, "seats.toml", "1..50", "1..3");
    assert_says(&temblor.run_in_time(RUN, 0), "OK: every promised property held");
    temblor.run("check results/latest").expect(0);
    change(&temblor, "seats.py", "sql(f\"INSERT", "raise Refused('closed')\n        sql(f\"INSERT");
    change(&temblor, "check.py", "len(sold)", "100");
    assert_says(&temblor.run(RUN).expect(3), "`book` requests succeeded");
    temblor.nothing_is_left();
}

fn a_final_request_covers_its_range() {
    let temblor = super::store("echo", "echoes-exact", "none");
    temblor.write("check.sh", r#"cat >/dev/null; echo '{"valid":true,"checked":1}'"#);
    let finals = |range: &str| {
        let requests = format!(
            "[{{ type = 'tick' }}, {{ type = 'get', final = true, slot = '{range}', of.one_of = ['a', 'b'] }}]"
        );
        let workload = format!("workload.echo = {{ requests = {requests}, check = ['sh', '{{here}}/check.sh'] }}");
        super::describe(&temblor, &format!("nodes = 2\npromises.echo = []\n{workload}"));
        let ended = temblor.run_in_time("run store.toml --nemesis none --time-limit 500ms --settle 300ms --seed 1", 0);
        let history = temblor.json_lines("results/latest/history.jsonl");
        let gets =
            history.iter().filter(|op| op["f"] == "get" && op["type"] == "invoke").map(|op| op["value"].to_string());
        (std::collections::BTreeSet::from_iter(gets).len(), ended)
    };
    assert_eq!(finals("1..50").0, 2 * 50 * 2);
    let (count, ended) = finals("1..5000");
    assert_eq!(count, 2 * 1_000);
    assert_says(&ended, "the final get expands to 10000 requests");
}

fn the_example_finds_a_flaw() {
    let temblor = example();
    change(&temblor, "seats.toml", "1..50", "7..7");
    let run = RUN.replace("--rate 100", "--rate 20");
    assert_says(&temblor.run(&format!("{run} --variant careless")).expect(1), "seats: seat 7 was sold twice");
    assert!(temblor.read("results/latest/report.html").contains("was sold twice"));
    assert_says(&temblor.run("explain").expect(0), "gets ok from n1: book");
    let first = temblor.file("results/latest").canonicalize().unwrap();
    assert_says(&temblor.run("shrink results/latest").expect(1), "was sold twice");
    let shrunk: Value = serde_json::from_slice(&std::fs::read(first.join("shrunk.json")).unwrap()).unwrap();
    assert!(shrunk["operations"].as_array().unwrap().len() <= 2, "{shrunk}");
    let again = |flags: &str| temblor.run(&format!("shrink {} {flags}", first.display())).expect(1);
    assert_says(&again("--budget 1ms"), "run shrink again with --budget");
    assert_says(&again(""), "resuming from shrunk.json");
    temblor.nothing_is_left();
}

fn an_interrupt_ends_the_checker() {
    let temblor = example();
    temblor.write("check.py", "import time\nopen('began', 'w')\ntime.sleep(600)");
    let running = temblor.start(RUN);
    until("the checker has begun", || temblor.file("began").exists());
    running.signal(Signal::SIGINT);
    assert_says(&running.end().expect(3), "its checker was interrupted");
    temblor.nothing_is_left();
}

fn a_campaign_reports_the_property() {
    let temblor = example();
    change(&temblor, "seats.toml", "1..50", "7..7");
    change(&temblor, "seats.toml", "\"2s\"", "\"200ms\"");
    let scenario = "algorithms = ['seats.toml careless']\nworkloads = ['seats']\nfaults = ['none']\nnodes = [1]";
    temblor.write("c.toml", format!("[[scenario]]\n{scenario}\ntime-limit = '200ms'\nrate = 20\n"));
    assert_says(&temblor.run("campaign c.toml --runs 1").expect(1), "seat 7 was sold twice");
    assert!(temblor.read("results/latest/junit.xml").contains("seat 7 was sold twice"));
    assert_says(&temblor.run("regressions list").expect(0), "seats (violation)");
}

fn names_mean_nothing() {
    let temblor = example();
    let names = ["add", "write", "read", "broadcast", "charge", "txn", "poll", "transfer", "dequeue"];
    let fields = "key = 1, value = { one_of = ['a'] }, kind = ['0..0', { at = 'x{number}' }]";
    let requests: String = names.iter().map(|name| format!("{{ type = '{name}', {fields} }}, ")).collect();
    change(&temblor, "seats.toml", "requests = [", &format!("requests = [{requests}"));
    let functions: String =
        names.iter().map(|name| format!("'{name} kind': lambda of: {{'kind': of, 'more': [1.5]}}, ")).collect();
    change(&temblor, "seats.py", "{\"book seat", &format!("{{{functions}\"book seat"));
    temblor.run_in_time(&RUN.replace("--rate 100", "--rate 400"), 0);
    let ops = temblor.json_lines("results/latest/history.jsonl");
    for name in names {
        let value = &ops.iter().find(|op| op["f"] == name && op["type"] == "ok").expect(name)["value"];
        assert_eq!((&value["value"], &value["kind"][0], &value["more"]), (&json!("a"), &json!(0), &json!([1.5])));
    }
    temblor.run("explain").expect(0);
}

/// Writes `history.jsonl`, with one request, and its checker `check.sh`.
fn stored(temblor: &Temblor, script: &str, limit_us: u64) {
    let script = format!("#!/bin/sh\n{script}\n");
    temblor.write("check.txt", &script);
    // A file that this process has written may still be open in a child of another thread, and then it can't start.
    temblor.shell("cp check.txt check.sh && chmod +x check.sh").expect(0);
    let checker = json!({ "property": "mine", "command": ["{here}/check.sh"], "folder": temblor.folder(), "limit_us": limit_us,
        "hashes": { "{here}/check.sh": crate::pinned::hex(&Sha256::digest(&script)) } });
    let header = json!({ "format": 1, "system": "s", "nodes": ["n1"], "crashes": "recover", "faulty_max": 1, "ok": "delivered",
        "promises": { "mine": "always" }, "checker": checker });
    let ops = [
        (json!("nemesis"), "info", "run", header),
        (json!(1), "invoke", "book", json!({ "node": "n1" })),
        (json!(1), "ok", "book", json!({ "node": "n1" })),
        (json!("nemesis"), "ok", "drained", json!({})),
    ];
    let line = |(index, (process, kind, f, value))| {
        format!(
            "{}\n",
            json!({ "index": index, "time": index, "process": process, "type": kind, "f": f, "value": value })
        )
    };
    temblor.write("history.jsonl", ops.into_iter().enumerate().map(line).collect::<String>());
}

const VALID: &str = r#"echo '{"valid":true}'"#;
const MINUTE_US: u64 = 60_000_000;

fn a_misbehaving_checker_is_unknown() {
    let temblor = Temblor::new();
    let violation = r#"echo '{"valid":false,"sentence":"no\u001b[2J","ops":[2]}'"#;
    for (script, code, words) in [
        (format!("test $(wc -l) = 4 && {VALID}"), 0, "OK"),
        (format!("{violation}; exit 1"), 1, "VIOLATION of mine"),
        (format!("{VALID}; echo oops >&2; exit 1"), 3, "its checker ended with code 1 (oops)"),
        (format!("{VALID}; kill -9 $$"), 3, "its checker ended with"),
        ("echo fine".to_owned(), 3, "a verdict is one JSON object"),
        ("yes".to_owned(), 3, "printed more than 4 MB to stdout"),
        (violation.replace("[2]", "[4]"), 3, "named op 4, but the history ends with op 3"),
    ] {
        stored(&temblor, &script, MINUTE_US);
        let ended = temblor.run("check history.jsonl --trust").expect(code);
        assert_says(&ended, words);
        assert!(!ended.out.contains('\u{1b}'));
    }
    // The child has left the session before the checker answers, or hangs.
    let child = "rm -f pid; setsid sh -c 'echo $$ > pid; exec sleep 600' & until test -s pid; do :; done";
    for (rest, limit_us, code) in [(VALID, MINUTE_US, 0), ("sleep 600", 300_000, 3)] {
        stored(&temblor, &format!("{child}; {rest}"), limit_us);
        let ended = temblor.run("check history.jsonl --trust").expect(code);
        assert_says(&ended, if code == 0 { "OK" } else { "did not end within" });
        let pid = std::fs::read_to_string(temblor.file("pid")).unwrap_or_default();
        let command = || std::fs::read_to_string(format!("/proc/{}/cmdline", pid.trim())).unwrap_or_default();
        crate::command::until("the checker's child has ended", || !command().contains("sleep"));
    }
}

fn a_stored_run_needs_trust() {
    let temblor = Temblor::new();
    stored(&temblor, &format!("touch started; {VALID}"), MINUTE_US);
    assert_says(&temblor.run("check history.jsonl").expect(3), "add --trust");
    temblor.run("explain history.jsonl").expect(0);
    temblor.run("report history.jsonl").expect(0);
    assert!(!temblor.file("started").exists());
    assert_says(&temblor.run("check history.jsonl --trust").expect(0), "trusted:");
    temblor.run("check history.jsonl").expect(0);
    // Trust in one command is no trust in another.
    temblor.write("other.jsonl", temblor.read("history.jsonl").replace("check.sh\"]", "check.sh\",\"x\"]"));
    assert_says(&temblor.run("check other.jsonl").expect(3), "add --trust");
    temblor.shell("rm started; echo true >> check.sh").expect(0);
    assert_says(&temblor.run("check history.jsonl --trust").expect(3), "its checker has changed since the run");
    temblor.shell("rm check.sh").expect(0);
    assert_says(&temblor.run("check history.jsonl --trust").expect(3), "check.sh is missing");
    assert!(!temblor.file("started").exists());
}

fn mistakes_have_their_line() {
    let temblor = example();
    let text = temblor.read("seats.toml");
    for (old, new, words) in [
        ("1..50", "50..1", "line 9: the request book has the empty range"),
        ("1..50", "1...50", "line 9: \"1...50\" is not a range"),
        ("{number}", "{unique}", "line 9: unknown placeholder {unique}"),
        ("seat =", "wieght = 2, seat =", "line 9: `wieght` would be sent as a field; did you mean `weight`?"),
        ("final =", "finale =", "did you mean `final`?"),
        ("seat =", "node =", "line 9: the request book has a field `node`"),
        ("type = \"book\", ", "", "line 9: this request has no `type`"),
        ("seat =", "weight = 0, seat =", "line 9: no request would be sent"),
        ("{history}", "{histroy}", "line 10: unknown placeholder {histroy}; did you mean {history}?"),
        ("{history}", "{data}", "line 10: a checker does not run on a node"),
        ("check =", "chek =", "line 10: unknown field `chek`"),
        ("check =", "property = 'fencing'\ncheck =", "line 10: fencing is a built-in property"),
        ("[\"seats\"]", "[\"saets\"]", "line 5: unknown workload saets; did you mean seats?"),
        ("nodes = 1", "promises.seats = ['linearizable']", "line 3: linearizable can't check the requests of seats"),
        ("check.py", "gone.py", "gone.py does not exist"),
    ] {
        temblor.write("seats.toml", text.replace(old, new));
        assert_says(&temblor.run(RUN).expect(2), words);
    }
}
