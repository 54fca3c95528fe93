//! Somebody else's node: the code from `temblor new node` runs at once in each language, and a plain node, which knows nothing but
//! stdin and stdout, meets every fault and is judged by its reads.
//!
//! A language that is not installed is ignored, unless everything is required.

use serde_json::json;

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use crate::command::Temblor;
use crate::runner::{Need, Trial};

/// A test: the sentence that it proves, the program that it takes, and what it does.
type Case = (&'static str, &'static str, fn());

const CASES: &[Case] = &[
    ("the node in Python is clean", "python3", || is_clean("python", "node.py")),
    ("the node in JavaScript is clean", "node", || is_clean("javascript", "node.mjs")),
    ("the node in Go is clean", "go", || is_clean("go", "node")),
    ("the node in Rust is clean", "cargo", || is_clean("rust", "target/debug/node")),
    ("the store in Python is linearizable", "python3", || is_linearizable("python", "kv.py")),
    ("the store in JavaScript is linearizable", "node", || is_linearizable("javascript", "kv.mjs")),
    ("the store in Go is linearizable", "go", || is_linearizable("go", "node")),
    ("the store in Rust is linearizable", "cargo", || is_linearizable("rust", "target/debug/node")),
    ("the election in Python is clean", "python3", || elects("python")),
    ("the election in JavaScript is clean", "node", || elects("javascript")),
    ("the election in Go is clean", "go", || elects("go")),
    ("the election in Rust is clean", "cargo", || elects("rust")),
    ("an election without a quorum has two leaders", "python3", elects_without_quorum),
    ("an election that saves nothing goes back to an old term", "python3", elects_without_disk),
    ("nothing is overwritten", "true", nothing_is_overwritten),
    ("each class of faults reaches a plain node", "python3", every_class_bites),
    ("a node that reports nothing is judged by its reads alone", "python3", reads_alone),
    ("a message that is not sent again is missed in a read", "python3", lost_in_a_partition),
    ("a message that is kept twice is read twice", "python3", kept_twice),
    ("a value that nobody sent is found in a read", "python3", invented),
    ("echoes and ids of a plain node are judged", "python3", replies),
    ("Maelstrom's words work", "python3", maelstroms_words),
    ("a batch for a peer has a form of its own", "python3", || passes(BATCHES, "broadcast --node-count 3 --rate 20")),
    ("one client asks one node at a time", "python3", || passes(ONE_AT_A_TIME, "g-counter --node-count 2 --rate 200")),
    ("replay says whether a mended node still fails", "python3", mended),
    ("a pause is complete though the kernel holds a process", "python3", held_by_the_kernel),
    ("README's first five minutes are as it says", "python3", five_minutes),
    ("what is owed to the dead starves nobody, Python", "python3", || nobody_starves("python", "node.py")),
    ("what is owed to the dead starves nobody, JavaScript", "node", || nobody_starves("javascript", "node.mjs")),
];

/// A trial for each.
pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(name, program, case): &'static Case| Trial::needing(&[Need::Program(program)], *name, case);
    CASES.iter().map(trial).collect()
}

/// A store keeps its promise while links are cut, and something was put to the test.
fn is_linearizable(language: &str, program: &str) {
    let temblor = written_for(language, "lin-kv");
    let words = format!(
        "test -w lin-kv --bin own/{program} --node-count 3 --time-limit 4 --rate 60 --nemesis partition --settle 1s --seed 5"
    );
    let ended = temblor.run_in_time(&words, 0);
    assert!(ended.out_has("linearizable         held (") && !ended.out_has("held, but"), "{}", ended.out);
}

/// Runs the command that `new` prints, and then restarts all nodes.
fn elects(language: &str) {
    let temblor = written_for(language, "election");
    let told = temblor.run(&format!("new node --lang {language} -w election")).expect(0).out;
    let printed =
        told.lines().find_map(|line| line.strip_prefix("  temblor ")).unwrap().replace("--bin ", "--bin own/");
    temblor.run_in_time(&format!("{printed} --nodes 3 --seed 1"), 0);
    let history = temblor.json_lines("results/latest/history.jsonl");
    for f in ["term", "vote", "leader", "follows", "kill", "partition"] {
        assert!(history.iter().any(|op| op["f"] == f), "no {f}");
    }
    plan_election(&temblor, &restart_of_all());
    temblor.run_in_time(&printed.replace("--nemesis kill,partition", "--plan plan.json"), 0);
}

fn plan_election(temblor: &Temblor, fault: &serde_json::Value) {
    temblor.write_plan("election --nodes 2 --time-limit 3s --rate 1", &json!({ "faults": [fault] }));
}

fn restart_of_all() -> serde_json::Value {
    json!({ "id": 1, "when": { "at_us": 1_500_000 }, "for_us": 100_000, "fault": { "kill-all": {} } })
}

fn elects_without_quorum() {
    let cut = json!({ "partition": { "cut": [["n1", "n2"], ["n2", "n1"]] } });
    let fault = json!({ "id": 1, "when": { "at_us": 0 }, "fault": cut });
    broken_election("len(self.nodes) // 2 + 1", "1", &fault, "both led term 1");
}

fn elects_without_disk() {
    broken_election("self.save()", "pass", &restart_of_all(), "rising-terms:");
}

fn broken_election(from: &str, to: &str, fault: &serde_json::Value, sentence: &str) {
    let temblor = written_for("python", "election");
    temblor.write("own/election.py", temblor.read("own/election.py").replace(from, to));
    plan_election(&temblor, fault);
    temblor.violate_in_time("run election --bin own/election.py --plan plan.json");
    let explained = temblor.run("explain --all").expect(0).out;
    assert!(explained.contains(sentence), "{explained}");
}

/// A folder with the node of a language, built.
fn written(language: &str) -> Temblor {
    written_for(language, "broadcast")
}

fn written_for(language: &str, workload: &str) -> Temblor {
    let temblor = Temblor::new();
    let told = temblor.run(&format!("new node --lang {language} -w {workload} own")).expect(0).out;
    assert!(told.contains("--bin"), "{told}");
    let folder = temblor.file("own");
    match language {
        "go" => build(&folder, &["go", "build", "-o", "node", "."]),
        // The node has this project's dependencies, so nothing has to be fetched.
        "rust" => build(&folder, &["cargo", "build", "--offline", "--target-dir", "target"]),
        _ => {}
    }
    temblor
}

pub(crate) fn build(folder: &Path, words: &[&str]) {
    let mut command = Command::new(words[0]);
    // Programs in Rust share their built dependencies. Some have the same name, so each must be newer than the last build.
    let _turn = (words[0] == "cargo").then(|| {
        let turn = crate::command::lock("cargo");
        File::open(folder.join("src/main.rs")).unwrap().set_modified(SystemTime::now()).unwrap();
        command.env("CARGO_BUILD_BUILD_DIR", concat!(env!("CARGO_TARGET_TMPDIR"), "/rust"));
        command.env("CARGO_PROFILE_DEV_DEBUG", "false");
        turn
    });
    command.args(&words[1..]).current_dir(folder).env_remove("CARGO_TARGET_DIR").env("GOFLAGS", "-mod=mod");
    let output =
        command.env("GOCACHE", concat!(env!("CARGO_TARGET_TMPDIR"), "/go")).output().expect("the program is there");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn is_clean(language: &str, program: &str) {
    let temblor = written(language);
    for system in ["eager", "broadcast"] {
        let words = format!("run {system} --bin own/{program} --nodes 3 --seed 7 --time-limit 2s");
        temblor.run_in_time(&words, 0);
    }
    assert!(temblor.processes().is_empty());
}

/// Under this seed three nodes die while many frames are lost: it exposed a node that resent only what it owed to dead nodes.
fn nobody_starves(language: &str, program: &str) {
    let temblor = written(language);
    temblor.run_in_time(&format!("run broadcast --bin own/{program} --seed 104286532"), 0);
}

fn nothing_is_overwritten() {
    let temblor = written("python");
    temblor.write("own/node.py", "mine");
    let ended = temblor.run("new node --lang python own").expect(2);
    assert!(ended.said().contains("will not be overwritten"), "{}", ended.err);
    assert_eq!(temblor.read("own/node.py"), "mine");
}

fn every_class_bites() {
    let temblor = written("python");
    for class in ["kill", "pause", "partition", "link", "connection"] {
        let words = format!("run eager --bin own/node.py --nemesis {class} --nodes 3 --time-limit 2s --seed 11 --json");
        let out = temblor.run_in_time(&words, 0).out;
        assert!(out.contains(&format!("\"{class}\":")), "{class} did not bite: {out}");
    }
}

/// The node in Python with one thing changed.
fn changed(from: &str, to: &str) -> Temblor {
    let temblor = written("python");
    let text = temblor.read("own/node.py");
    assert!(text.contains(from), "{from}");
    temblor.write("own/node.py", text.replace(from, to));
    temblor
}

/// The first promised property that was violated by some run, and what was said about it.
fn violated(temblor: &Temblor, words: &str, property: &str) -> String {
    temblor.run_in_time(words, 1);
    let explained = temblor.run("explain results/latest").expect(0).out;
    assert!(explained.contains(property), "{explained}");
    explained
}

const SILENT: (&str, &str) = ("& {\"broadcast\", \"deliver\"}", "& set()");

fn reads_alone() {
    let temblor = changed(SILENT.0, SILENT.1);
    temblor.run_in_time("run broadcast --bin own/node.py --nodes 3 --seed 3 --time-limit 2s", 0);
    let history = temblor.read("results/latest/history.jsonl");
    assert!(!history.contains("\"f\":\"deliver\""), "nothing is reported");
    assert!(history.contains("\"f\":\"read\""), "and everybody is read");
}

fn lost_in_a_partition() {
    let temblor = changed("AGAIN = 0.05", "AGAIN = 1e9");
    let text = temblor.read("own/node.py").replace("timeout=AGAIN / 2", "timeout=1");
    temblor.write("own/node.py", text.replace(SILENT.0, SILENT.1));
    let cut =
        json!({ "id": 1, "when": { "at_us": 0 }, "fault": { "partition": { "cut": [["n1", "n2"], ["n2", "n1"]] } } });
    temblor.write_plan("broadcast --nodes 2 --time-limit 1s", &json!({ "faults": [cut] }));
    let words = "run broadcast --bin own/node.py --plan plan.json --settle 2s";
    violated(&temblor, words, "reads-complete");
}

/// A process that starts another one waits in the kernel until that has become a program, which here never happens: it would first open
/// a pipe that nobody writes to.
fn held_by_the_kernel() {
    let held = "import os, tempfile\n\
                if os.fork() == 0:\n    \
                    pipe = os.path.join(tempfile.mkdtemp(dir='own'), 'pipe')\n    \
                    os.mkfifo(pipe)\n    \
                    os.posix_spawn('/bin/true', ['true'], {}, file_actions=[(os.POSIX_SPAWN_OPEN, 0, pipe, os.O_RDONLY, 0)])\n";
    let temblor = changed("import json\n", &format!("import json\n{held}"));
    let words = "run eager --bin own/node.py --nodes 3 --nemesis pause --time-limit 3s --seed 3";
    let ended = temblor.run_in_time(words, 0);
    assert!(ended.out_has("faults that took effect: pause"), "{}", ended.out);
}

fn kept_twice() {
    let temblor = changed("\"messages\": list(seen)", "\"messages\": list(seen) + list(seen)[:1]");
    let words = "run broadcast --bin own/node.py --nemesis none --seed 1 --time-limit 1s";
    let explained = violated(&temblor, words, "reads-repeat-nothing");
    assert!(explained.contains("twice"), "{explained}");
}

fn mended() {
    let report = "    report(\"deliver\", message)\n";
    let temblor = changed(report, &report.repeat(2));
    temblor.run_in_time("run eager --bin own/node.py --nodes 2 --nemesis none --time-limit 300ms", 1);
    assert!(temblor.run_in_time("replay --times 1", 1).out_has("returned in 1 of 1 run"));
    let text = temblor.read("own/node.py");
    temblor.write("own/node.py", text.replace(&report.repeat(2), report));
    let ended = temblor.run_in_time("replay --times 1", 0);
    assert!(ended.out_has("returned in 0 of 1 run") && ended.said().contains("has no virtual clock"), "{}", ended.err);
}

fn invented() {
    let temblor = changed("\"messages\": list(seen)", "\"messages\": [0, *seen]");
    let words = "run broadcast --bin own/node.py --nemesis none --seed 1 --time-limit 1s";
    let explained = violated(&temblor, words, "reads-invent-nothing");
    assert!(explained.contains("holds m0, which no client asked to"), "{explained}");
}

fn replies() {
    let answers = "        case \"echo\":\n            reply(line, {\"type\": \"echo_ok\", \"echo\": body[\"echo\"]})\n        \
                   case \"generate\":\n            reply(line, {\"type\": \"generate_ok\", \"id\": f\"{me}-{line['body']['msg_id']}\"})\n        \
                   case \"read\":";
    let temblor = changed("        case \"read\":", answers);
    temblor.run_in_time("run echo --bin own/node.py --seed 5 --time-limit 1s", 0);
    temblor.run_in_time("run unique-ids --bin own/node.py --seed 5 --time-limit 1s", 0);
    let constant = temblor.read("own/node.py").replace("f\"{me}-{line['body']['msg_id']}\"", "7");
    temblor.write("own/node.py", constant.replace("body[\"echo\"]", "\"please echo 1\""));
    violated(&temblor, "run echo --bin own/node.py --seed 5 --time-limit 1s", "echoes-exact");
    violated(&temblor, "run unique-ids --bin own/node.py --seed 5 --time-limit 1s", "ids-unique");
}

fn maelstroms_words() {
    let temblor = written("python");
    let words = "test -w broadcast --bin own/node.py --node-count 4 --time-limit 3 --rate 20 --nemesis partition \
                 --nemesis-interval 1 --topology line --latency 10 --concurrency 2n --log-stderr --seed 2";
    temblor.run_in_time(words, 0);
    let plan: serde_json::Value = serde_json::from_str(&temblor.read("results/latest/plan.json")).unwrap();
    assert_eq!((&plan["topology"], &plan["clients_max"]), (&"line".into(), &8.into()));
    let history = temblor.read("results/latest/history.jsonl");
    assert!(history.contains("\"partition\""), "{plan}");
}

/// A node that was written for Maelstrom passes there, and here.
fn passes(node: &str, words: &str) {
    let temblor = written("python");
    temblor.write("own/node.py", node);
    let ended = temblor.run_in_time(&format!("test --bin own/node.py --time-limit 2 --seed 1 -w {words}"), 0);
    assert!(!ended.out_has("not promised"), "{}", ended.out);
}

/// It sends its peers lists of messages under the name that clients use for one.
const BATCHES: &str = r#"#!/usr/bin/env python3
import json, sys
seen, me, peers = [], None, []
def send(dest, body):
    print(json.dumps({"src": me, "dest": dest, "body": body}), flush=True)
for line in sys.stdin:
    line = json.loads(line)
    src, body = line["src"], line["body"]
    kind = body["type"]
    if kind == "init":
        me, peers = body["node_id"], [peer for peer in body["node_ids"] if peer != body["node_id"]]
    if kind == "broadcast":
        batch = body["message"] if src in peers else [body["message"]]
        seen += [message for message in batch if message not in seen]
        if src in peers:
            continue
        for peer in peers:
            send(peer, {"type": "broadcast", "message": batch, "term": "first"})
    answer = {"type": kind + "_ok", "in_reply_to": body["msg_id"]}
    send(src, answer | ({"messages": seen} if kind == "read" else {"message": "thanks"}))
"#;

/// It loses one of two additions that it is asked for at the same time. Maelstrom has one client for each node by default.
const ONE_AT_A_TIME: &str = r#"#!/usr/bin/env python3
import json, sys, threading, time
me, total, others, lock = None, 0, {}, threading.Lock()
def send(dest, body):
    with lock:
        print(json.dumps({"src": me, "dest": dest, "body": body}), flush=True)
def add(src, body):
    global total
    after = total + body["delta"]
    time.sleep(0.02)
    total = after
    for peer in others:
        send(peer, {"type": "total", "total": total})
    send(src, {"type": "add_ok", "in_reply_to": body["msg_id"]})
for line in sys.stdin:
    line = json.loads(line)
    src, body = line["src"], line["body"]
    match body["type"]:
        case "init":
            me, others = body["node_id"], {peer: 0 for peer in body["node_ids"] if peer != body["node_id"]}
            send(src, {"type": "init_ok", "in_reply_to": body["msg_id"]})
        case "add":
            threading.Thread(target=add, args=(src, body)).start()
        case "total":
            others[src] = max(others[src], body["total"])
        case "read":
            send(src, {"type": "read_ok", "in_reply_to": body["msg_id"], "value": total + sum(others.values())})
"#;

/// Runs the README's commands.
fn five_minutes() {
    let readme = Path::new(env!("CARGO_MANIFEST_DIR")).join("../README.md");
    let readme = std::fs::read_to_string(readme).expect("README is there");
    let script = readme.split("<!-- five minutes -->\n```sh\n").nth(1).expect("README has the first five minutes");
    let script = script.split("```").next().expect("a block has an end");
    let temblor = Temblor::new();
    let folders = std::env::var("PATH").expect("there is a PATH");
    let beside = temblor.program().parent().expect("a program is in a folder").display().to_string();
    let mut shell = Command::new("sh");
    shell.args(["-euc", script]).current_dir(temblor.folder()).env("PATH", format!("{beside}:{folders}"));
    let output = shell.output().expect("there is a shell");
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{out}\n{err}");
    assert_eq!(out.matches("OK: every promised property held").count(), 2, "{out}\n{err}");
    assert!(out.contains("VIOLATION") && out.contains("the final read of"), "{out}\n{err}");
}
