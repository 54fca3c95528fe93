//! The window of a violation, and the ranking of its suspects.

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::command::{Ended, Temblor, until};
use crate::runner::Need;

pub(super) fn op(ms: u64, process: impl Into<Value>, kind: &str, f: &str, value: &Value) -> Value {
    json!({ "time": ms * 1_000_000, "process": process.into(), "type": kind, "f": f, "value": value })
}

pub(super) fn request(ms: u64, f: &str, value: &Value) -> Vec<Value> {
    vec![op(ms, 1, "invoke", f, value), op(ms + 1, 1, "ok", f, value)]
}

fn read(ms: u64, node: &str, elements: &[u64]) -> Vec<Value> {
    request(ms, "read", &json!({ "node": node, "value": elements }))
}

/// A partition of half a second around a node. `completion` says whether it had an effect.
pub(super) fn isolate(id: u64, ms: u64, node: &str, completion: &str) -> Vec<Value> {
    let peers = ["n1", "n2", "n3"].into_iter().filter(|peer| *peer != node);
    let cut = Vec::from_iter(peers.flat_map(|peer| [[node, peer], [peer, node]]));
    let value = json!({ "id": id, "class": "partition", "cut": cut });
    vec![op(ms, "nemesis", "invoke", "partition", &value), op(ms + 500, "nemesis", completion, "partition", &value)]
}

/// A history in which n1 acknowledges 7 after a second. Each node has these elements in the end.
fn lost_element(during: &[Vec<Value>], finally: [&[u64]; 3]) -> Temblor {
    let header = json!({ "format": 1, "system": "set", "nodes": ["n1", "n2", "n3"], "crashes": "recover", "faulty_max": 1,
        "ok": "taken", "promises": { "reads-complete": "always" } });
    let mut ops = vec![op(0, "nemesis", "info", "run", &header)];
    ops.extend(request(1_000, "add", &json!({ "node": "n1", "element": 7 })));
    ops.extend(during.concat());
    ops.push(op(20_000, "nemesis", "ok", "heal", &json!({})));
    ops.extend(
        [read(21_000, "n1", finally[0]), read(21_010, "n2", finally[1]), read(21_020, "n3", finally[2])].concat(),
    );
    ops.push(op(22_000, "nemesis", "ok", "drained", &json!({})));
    stored(ops)
}

/// Writes these ops as a history, in the order of their times.
pub(super) fn stored(mut ops: Vec<Value>) -> Temblor {
    ops.sort_by_key(|op| op["time"].as_u64());
    ops.iter_mut().enumerate().for_each(|(index, op)| op["index"] = json!(index));
    let temblor = Temblor::new();
    temblor.write("history.jsonl", String::from_iter(ops.iter().map(|op| format!("{op}\n"))));
    temblor
}

/// The wrong node, and the ids of the suspects.
pub(super) fn diagnosis(temblor: &Temblor) -> Value {
    let diagnosis = &temblor.run("check . --json").expect(1).verdicts()[0]["diagnosis"];
    json!([
        diagnosis["node"],
        Vec::from_iter(diagnosis["suspects"].as_array().unwrap().iter().map(|fault| &fault["id"]))
    ])
}

#[apply(trial!)]
fn reads_during_the_run_narrow_the_window_and_clear_later_and_idle_faults() {
    let during = [
        isolate(1, 900, "n1", "ok"),
        read(5_000, "n2", &[7]),
        isolate(2, 5_100, "n3", "ok"),
        isolate(3, 5_700, "n2", "info"),
        isolate(4, 6_300, "n2", "ok"),
        read(7_000, "n2", &[]),
        isolate(5, 8_000, "n2", "ok"),
    ];
    let temblor = lost_element(&during, [&[7], &[], &[7]]);
    assert_eq!(diagnosis(&temblor), json!(["n2", [4, 2, 1]]));

    let ended = temblor.run("explain .").expect(0);
    let opening = "Last seen right at 5.0 s: n2 had 7. First seen wrong at 7.0 s: n2 lacked 7. Likeliest cause (a guess): partition #4";
    assert!(ended.out_has(opening), "{}", ended.out);
}

#[apply(trial!)]
fn an_element_that_never_spread_points_to_the_fault_at_its_acknowledgement() {
    let during =
        [isolate(1, 900, "n1", "ok"), read(9_000, "n1", &[7]), isolate(2, 9_100, "n1", "ok"), read(10_000, "n1", &[])];
    assert_eq!(diagnosis(&lost_element(&during, [&[], &[], &[]])), json!(["n1", [1, 2]]));
}

#[apply(trial!)]
fn a_power_failure_that_destroyed_bytes_comes_before_one_that_lost_an_empty_file() {
    let power_failure = |id: u64, ms: u64, bytes: u64| {
        let fault = json!({ "id": id, "class": "disk", "nodes": ["n1"], "node": "n1" });
        let mut effect = fault.clone();
        effect["files"] = json!([{ "file": "log", "bytes": [bytes, 0], "differ": bytes, "node": "n1" }]);
        vec![
            op(ms, "nemesis", "invoke", "power-failure", &fault),
            op(ms + 10, "nemesis", "ok", "power-failure", &effect),
        ]
    };
    let suspects = |later_bytes: u64| {
        let during = [power_failure(1, 1_100, 0), power_failure(2, 9_000, later_bytes)];
        let temblor = lost_element(&during, [&[], &[], &[]]);
        // Only a served disk shows which bytes were lost.
        temblor.write(
            "history.jsonl",
            temblor.read("history.jsonl").replacen(r#""format":1"#, r#""format":1,"disk":"ext4""#, 1),
        );
        diagnosis(&temblor)[1].clone()
    };
    assert_eq!(suspects(500), json!([2, 1]));
    assert_eq!(suspects(0), json!([1, 2]));
}

#[apply(trial!)]
fn a_loss_before_the_first_fault_blames_none() {
    let during = [read(2_000, "n2", &[7]), read(3_000, "n2", &[]), isolate(1, 4_000, "n2", "ok")];
    let temblor = lost_element(&during, [&[7], &[], &[7]]);
    assert_eq!(diagnosis(&temblor), json!(["n2", []]));
    assert!(temblor.run("explain .").out_has("No fault had taken effect by then."));
}

/// n2 has the element every 100 ms in this period.
fn good_reads(period: std::ops::Range<u64>) -> Vec<Value> {
    period.step_by(100).flat_map(|ms| read(ms, "n2", &[7])).collect()
}

#[apply(trial!)]
fn good_replies_clear_a_fault_but_mere_time_does_not() {
    let faults = [isolate(1, 3_000, "n2", "ok"), isolate(2, 9_000, "n3", "ok"), read(9_600, "n2", &[])].concat();
    let with_reads = |period| diagnosis(&lost_element(&[faults.clone(), good_reads(period)], [&[7], &[], &[7]]));
    assert_eq!(with_reads(1_100..3_000), json!(["n2", [1, 2]]));
    assert_eq!(with_reads(1_100..9_600), json!(["n2", [2, 1]]));
}

#[apply(trial!)]
fn a_loss_long_after_the_last_fault_may_need_none() {
    let during = [isolate(1, 2_000, "n2", "ok"), good_reads(1_100..15_000), read(15_000, "n2", &[])];
    let ended = lost_element(&during, [&[7], &[], &[7]]).run("explain .");
    assert!(ended.out_has("so the bug may need none. The closest is partition #1"), "{}", ended.out);
}

/// Describes two nodes that each run this script.
fn two_leaders(script: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("node.sh", format!("echo leads $1; {script}; touch up; while :; do sleep 600 & wait; done"));
    temblor.write(
        "my.toml",
        "format = 1\nabout = 'a test'\nnodes = 2\nmodel.settle = '500ms'\nready = ['test', '-e', 'up']\n\
         promises.logs = ['one-leader-per-term']\n\
         process = [{ name = 'p', command = ['sh', '{here}/node.sh', '{number}'], leader = ['leads <term>'] }]",
    );
    temblor
}

/// Shrinks a run with a pause of n1 and one of n2. The file `node.sh.shrinking` appears after that run.
fn shrunk(script: &str) -> String {
    let temblor = two_leaders(script);
    let pause = |id: u64| json!({ "id": id, "when": { "at_us": id * 400_000 }, "for_us": 200_000, "fault": { "pause": { "node": format!("n{id}") } } });
    temblor.write_plan("my.toml --time-limit 2", &json!({ "faults": [pause(1), pause(2)] }));

    temblor.run_in_time("run my.toml --plan plan.json", 1);
    temblor.write("node.sh.shrinking", "");
    Vec::from_iter(temblor.run("shrink results/latest").expect(1).out.split_whitespace()).join(" ")
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn shrinking_proves_the_one_fault_that_is_needed() {
    let text = shrunk("[ $1 = 1 ] || trap 'echo leads 1' CONT");
    assert!(text.contains("needs pause #2 at n2, and no other fault"), "{text}");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn the_control_clears_a_suspect_that_only_happened_to_be_there() {
    let text = shrunk("trap 'echo leads 7; exit' TERM");
    assert!(text.contains("needs no fault"), "{text}");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_campaign_runs_the_control_and_its_reports_have_the_counts() {
    for (script, text) in [
        ("trap 'echo leads 7; exit' TERM", "The bug needs no fault: without any, the plan failed in 3 of 3 runs"),
        ("[ $1 = 1 ] || trap 'echo leads 1' CONT", "Without any fault, the plan passed 3 of 3 runs"),
    ] {
        let temblor = two_leaders(script);
        let scenario = "[[scenario]]\nsystems = ['my.toml']\nfaults = ['pause']\ntime-limit = '2s'";
        temblor.write("campaign.toml", format!("runs = 1\n{scenario}"));
        temblor.run("campaign campaign.toml --seed 1").expect(1);

        let ended = temblor.run("explain results/latest/runs/000000").expect(0);
        assert!(ended.out_has(text), "{}", ended.out);
        assert!(temblor.read("results/latest/runs/000000/report.html").contains(text));
        assert!(!temblor.run("export --format markdown").expect(0).out_has("Not measured"));
        temblor.run("export --format zip --out run.zip").expect(0);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn shrinking_proves_a_pair_of_faults() {
    let text = shrunk("trap 'echo leads 7' CONT");
    assert!(text.contains("needs pause #1 at n1 and pause #2 at n2, and no other fault"), "{text}");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_plan_that_failed_only_once_is_dropped_and_nothing_is_called_needed() {
    // The candidates run in parallel, so the single failure has to wait for one that does not pause n2.
    let text = shrunk(
        "trap 'echo leads 7; paused=1' CONT; \
         trap '[ $1$paused = 2 ] && rm $0.shrinking && echo leads 1; exit' TERM",
    );
    assert!(text.contains("pause #1 at n1 and pause #2 at n2, but it sometimes fails with fewer faults"), "{text}");
    assert!(!text.contains("needs"), "{text}");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn another_failure_in_a_replay_is_saved_and_listed_as_new() {
    let temblor = two_leaders(
        "trap 'trap - CONT; mkdir $0.once && echo panic: torn page >&2 || echo panic: null pointer >&2; exit 3' CONT; \
         [ $1 = 2 ] || trap - CONT",
    );
    temblor
        .write("campaign.toml", "runs = 1\n[[scenario]]\nsystems = ['my.toml']\nfaults = ['pause']\ntime-limit = '2s'");

    let ended = temblor.run("campaign campaign.toml --seed 1").expect(1);
    assert!(ended.out_has("only in a replay of another failure") && ended.out_has("2 new failures"), "{}", ended.out);
    let saved = temblor.run("regressions list").out;
    assert!(saved.contains("torn page") && saved.contains("null pointer"), "{saved}");
}

/// Stores a smallest plan with the partitions that have these ids, and returns the explanation.
fn explained_after_shrinking(temblor: &Temblor, ids: &[u64], result: &Value) -> Ended {
    let cut = json!({ "partition": { "cut": [["n1", "n2"]] } });
    let faults = Vec::from_iter(ids.iter().map(|id| json!({ "id": id, "when": { "at_us": 0 }, "fault": cut })));
    temblor.write_plan("fifo --nodes 3", &json!({ "faults": faults }));
    temblor.write("shrunk.json", temblor.read("plan.json"));
    temblor.write("shrink-result.json", result.to_string());
    temblor.run("explain .")
}

#[apply(trial!)]
fn a_fault_that_began_after_the_violation_is_not_its_cause_whatever_shrinking_has_left() {
    let during =
        [read(2_000, "n2", &[7]), isolate(1, 2_100, "n2", "ok"), read(3_000, "n2", &[]), isolate(2, 8_000, "n2", "ok")];
    let temblor = lost_element(&during, [&[7], &[], &[7]]);
    let ended = explained_after_shrinking(&temblor, &[2], &json!({ "property": "reads-complete", "needs": [2] }));

    assert_eq!(diagnosis(&temblor), json!(["n2", [1]]));
    assert!(
        ended.out_has("has partition #2, but that began after this violation") && !ended.out_has("needs"),
        "{}",
        ended.out
    );
}

#[apply(trial!)]
fn a_plan_is_said_to_fail_with_fewer_faults_only_if_those_are_its_own() {
    let faults = [1, 2, 3].map(|id| isolate(id, 1_000 + id * 1_000, "n2", "ok")).concat();
    let temblor = lost_element(&[faults, read(5_000, "n2", &[])], [&[7], &[], &[7]]);
    for (failed_with, words) in [(1, "sometimes fails with fewer faults"), (3, "so far has only")] {
        let result = json!({ "property": "reads-complete", "failed_with": [[failed_with]] });
        let ended = explained_after_shrinking(&temblor, &[1, 2], &result);
        assert!(ended.out_has(words), "{}", ended.out);
    }
}

#[apply(trial!)]
fn a_shrunk_plan_that_spares_the_nodes_of_the_violation_may_show_another_bug() {
    let pause = json!({ "id": 1, "class": "pause", "node": "n3" });
    let during = [
        vec![op(1_500, "nemesis", "invoke", "pause", &pause), op(1_600, "nemesis", "ok", "pause", &pause)],
        isolate(2, 2_100, "n2", "ok"),
        read(3_000, "n2", &[]),
    ];
    let temblor = lost_element(&during, [&[7], &[], &[7]]);
    let result = json!({ "property": "reads-complete", "needs": [2] });
    assert!(!explained_after_shrinking(&temblor, &[2], &result).out_has("another bug"));

    let fault = json!({ "id": 1, "when": { "at_us": 0 }, "fault": { "pause": { "node": "n3" } } });
    temblor.write_plan("fifo --nodes 3", &json!({ "faults": [fault] }));
    temblor.write("shrunk.json", temblor.read("plan.json"));
    let ended = temblor.run("explain .");
    assert!(ended.out_has("it may show another bug. The closest fault here is partition #2"), "{}", ended.out);
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_search_notices_a_second_bug_although_every_run_has_the_fault_of_the_first() {
    let temblor = two_leaders("[ $1 = 1 ] || { trap 'echo leads 1' CONT; [ -e seen ] && echo leads 1; touch seen; }");
    let scenario = "[[scenario]]\nsystems = ['my.toml']\nfaults = ['pause', 'restart']\ntime-limit = '2s'\nnemesis-interval = '100ms'";
    temblor.write("campaign.toml", format!("time = '1h'\njobs = 2\ncanary = false\nsearch = {{}}\n{scenario}"));

    let running = temblor.start("campaign campaign.toml --seed 1");
    until("two runs have been isolated", || {
        let journal = std::fs::read_to_string(temblor.file("results/latest/runs.jsonl")).unwrap_or_default();
        let is_outlier = |line: &str| line.contains(r#""is_isolated":true"#) && !line.contains("is_replayed");
        journal.lines().any(is_outlier)
    });
    running.signal(Signal::SIGINT);
    let ended = running.end();
    assert!(ended.out_has("failed without that, so it may be another bug"), "{}", ended.out);
}
