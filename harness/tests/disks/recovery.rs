//! What a store owes after an error of its disk, and what its machine shows it after a loss of power.

use serde_json::{Value, json};

use super::{assert_says, link, run, store};
use crate::command::Temblor;
use crate::described::describe;

pub(super) const CASES: [(&str, fn()); 10] = [
    ("a generated plan shows that a store has ignored a full disk", ignores_full_disk),
    ("linux: the plan that a script leaves has the profile of its disk", profile_of_a_script),
    (
        "linux: a power failure of a user's node has today's profile, and its plan still runs in lockstep",
        profile_of_a_node,
    ),
    ("a store that refuses writes after a full disk is restarted, and one that goes on is not", restarted),
    ("a store that never opens after a full disk violates recovers", never_opens),
    ("after EIO a store has to open only if it says so", after_eio),
    ("half a last line from a node that stops is no protocol error", half_a_line),
    ("each machine has its own boot id, which only a loss of power changes", boot_ids),
    ("rare calls behave as on ext4", rare_calls),
    ("a plan whose faults all had no effect is inconclusive", no_effect),
];

pub(super) fn script(temblor: &Temblor, name: &str) {
    link(format!("{}/tests/disks/{name}", env!("CARGO_MANIFEST_DIR")).as_ref(), &temblor.file(name));
}

pub(super) fn failing(way: &str, lines: &str) -> Temblor {
    let temblor = store("", lines);
    script(&temblor, "errors.py");
    describe(&temblor, &format!("survives = ['disk', 'io']\nadapter.command = ['{{here}}/errors.py', '{way}']"));
    temblor
}

fn of_n1(name: &str) -> [Value; 1] {
    [json!({ name: { "node": "n1" } })]
}

fn restarted() {
    for (way, starts) in [("read-only", 2), ("goes-on", 1)] {
        let temblor = failing(way, "");
        // The requests have to last for longer than the second in which a node can show that it takes writes.
        super::plan(&temblor, &of_n1("disk-full"));
        temblor.write("plan.json", temblor.read("plan.json").replace("1800000", "500000"));
        let ended = temblor.run_in_time("run store.toml --plan plan.json", 0);
        assert_eq!((ended.out + &ended.err).contains("n1 never restarted after disk-full #1"), starts == 1);
        let history = temblor.json_lines("results/latest/history.jsonl");
        assert_eq!(history.iter().filter(|op| op["f"] == "start").count(), starts, "{way}");
    }
}

fn ignores_full_disk() {
    let words = "run store.toml --nemesis disk-full --time-limit 3s --seed 1";
    assert_says(&failing("swallows", "").violate_in_time(words), "reads-complete");
    failing("goes-on", "").run_in_time(words, 0);
}

fn never_opens() {
    let ended = run(&failing("never-opens", ""), &of_n1("disk-full"), 1);
    assert_says(
        &ended,
        r#"n1 did not come back when it was restarted after disk-full #1: "error: the log is corrupt""#,
    );
}

fn after_eio() {
    let ended = run(&failing("never-opens", ""), &of_n1("fsync-error"), 3);
    assert!(ended.out.split_whitespace().collect::<String>().contains("thestoreisread-only"), "{}", ended.out);
    let temblor = failing("never-opens", "recovers-from = ['fsync-error']");
    assert_says(&run(&temblor, &of_n1("fsync-error"), 1), r#"fsync-error #1: "error: the log is corrupt""#);
}

fn half_a_line() {
    assert_says(
        &run(&failing("stops-in-a-line", ""), &of_n1("disk-full"), 0),
        "n1 stopped (code 1) after disk-full #1",
    );
}

fn boot_ids() {
    let daemon =
        "process = [{ name = 'd', command = ['sh', '-c', 'cat /proc/sys/kernel/random/boot_id; exec sleep 1000'] }]";
    let host = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let ids = |temblor: &Temblor, node: &str| {
        Vec::from_iter(temblor.read(&format!("results/latest/nodes/{node}.d.log")).lines().map(str::to_owned))
    };
    for (fault, code, is_new) in [("kill", 0, false), ("power-failure", 1, true)] {
        let temblor = store("no-fsync", daemon);
        run(&temblor, &[json!({ fault: if is_new { json!({}) } else { json!({ "node": "n1" }) } })], code);
        let ids = ids(&temblor, "n1");
        assert!(
            ids.len() == 2 && ids[0].len() == 36 && ids[0] != host.trim() && (ids[0] != ids[1]) == is_new,
            "{ids:?}"
        );
    }
    let temblor = store("fsync", daemon);
    // The nodes share no data, so the verdict is of no interest.
    temblor.run("run store.toml --nodes 2 --nemesis none --time-limit 200ms --settle 100ms");
    assert_ne!(ids(&temblor, "n1"), ids(&temblor, "n2"));
}

fn rare_calls() {
    let temblor = store("fsync", "prepare = [{ first = ['{here}/rare_calls.py'] }]");
    script(&temblor, "rare_calls.py");
    temblor.run_in_time("run store.toml --disk ext4 --nemesis none --time-limit 500ms --seed 1", 0);
    assert_eq!(temblor.read("results/latest/nodes/n1.prepare-1.log"), "as on ext4\n");
}

fn profile_of_a_script() {
    let temblor = store("fsync", "");
    let program = env!("CARGO_BIN_EXE_temblor");
    temblor.write("steps.sh", format!("'{program}' ctl power-failure n1 && '{program}' ctl heal"));
    // Without requests the disk may have nothing to lose, so the verdict is of no interest.
    temblor.run("up store.toml -- sh steps.sh");
    let plan = temblor.read("results/latest/plan.json");
    assert!(plan.contains("power-failure") && plan.contains(r#""profile":"ext4-dioread-nolock""#), "{plan}");
}

fn profile_of_a_node() {
    let temblor = Temblor::new();
    temblor.run("new node --lang python node").expect(0);
    // This node keeps nothing on its disk, so the verdicts are of no interest.
    temblor.run("run kv --bin node/node.py --nodes 3 --nemesis power-failure --time-limit 1s --seed 1 --settle 1s");
    assert_eq!(temblor.json_lines("results/latest/history.jsonl")[0]["value"]["disk"], "ext4");
    temblor.write("plan.json", temblor.read("results/latest/plan.json"));
    temblor.run("run kv --plan plan.json -x lockstep").expect(0);
    temblor.run("plan sqlite --disk ext4-dioread-nolock").expect(0);
}

fn no_effect() {
    let crash = json!({ "crash-at-io": { "node": "n1", "at": { "call": "unlink" } } });
    assert_says(&run(&store("fsync", ""), &[crash], 3), "no fault of the plan had an effect (no such call came)");
}
