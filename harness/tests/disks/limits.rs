//! What the disks need, how large they get, and what is left of them.

use std::fs;

use nix::sys::signal::{Signal, kill};
use serde_json::{Value, json};

use super::{assert_says, plan, store};
use crate::command::{count_in_history, until};

pub(super) const CASES: [(&str, fn()); 4] = [
    ("beyond its limit a disk ends the run, which is inconclusive", outgrown),
    ("nothing hangs or stays mounted, whoever is killed during a stall", killed),
    ("without /dev/fuse a named fault is refused, and a pass without it is inconclusive", without_device),
    ("all has the faults that a description claims, and others can be named", claims),
];

fn outgrown() {
    let temblor =
        store("fsync", "disk.limit = '2MB'\nprocess = [{ name = 'd', command = ['sh', '-c', 'yes > endless'] }]");
    let ended = temblor.run("run store.toml --nemesis power-failure --time-limit 60s").expect(3);
    assert_says(&ended, "the disk of n1 outgrew its limit of 2 MB");
    assert!(fs::metadata(temblor.file("results/latest/nodes/n1/endless")).unwrap().len() < 3_000_000);
    temblor.nothing_is_left();
}

fn killed() {
    for nth in 0..3 {
        let temblor = store("sync", "");
        plan(
            &temblor,
            &[json!({ "stall-at-io": { "node": "n1", "at": { "call": "sync" }, "stall_us": 600_000_000 } })],
        );
        let mut plan: Value = serde_json::from_str(&temblor.read("plan.json")).unwrap();
        (plan["faults"][0]["for_us"], plan["scenes"], plan["length_us"]) = (Value::Null, json!([]), json!(600_000_000));
        temblor.write("plan.json", plan.to_string());
        let running = temblor.start("run store.toml --plan plan.json");
        until("a request hangs", || count_in_history(&temblor.file("results"), "\"timeout\"") > 0);
        kill(temblor.own_processes()[nth], Signal::SIGKILL).expect("it runs for ten minutes");
        temblor.nothing_is_left();
        assert_ne!(running.end().code, Some(0));
        assert!(!fs::read_to_string("/proc/self/mounts").unwrap().contains(temblor.folder().to_str().unwrap()));
    }
}

fn without_device() {
    let temblor = store("fsync", "");
    let without = |words: &str| {
        temblor.shell(&format!("unshare -rm sh -c 'mount --bind -o nodev /dev/fuse /dev/fuse && temblor {words}'"))
    };
    let ended = without("run store.toml --nemesis power-failure").expect(2);
    assert_says(&ended, "power-failure is not available here: /dev/fuse can't be opened: Permission denied");
    assert_says(&ended, "sudo chmod 666 /dev/fuse");
    assert!(!temblor.file("results").exists());
    let ended = without("run store.toml --time-limit 1s --seed 1").expect(3);
    assert_says(&ended, "INCONCLUSIVE: power-failure, lose-unsynced,");
    assert_says(&ended, "sudo chmod 666 /dev/fuse");
    assert!(!temblor.read("results/latest/plan.json").contains("disk"));
    let nemesis =
        ended.out.split_whitespace().skip_while(|word| *word != "--nemesis").nth(1).unwrap().trim_end_matches('.');
    let plan = without(&format!("plan store.toml --nemesis {nemesis}")).expect(0);
    assert!(!plan.out.contains("disk"), "{}", plan.out);
    let ended = without("run store.toml --nemesis power-failure,pause --time-limit 1s --seed 1").expect(3);
    assert_says(&ended, "to leave it out, use --nemesis pause.");
    assert_says(&without("doctor"), "disks /dev/fuse can't be opened");
}

fn claims() {
    let temblor = store("fsync", "");
    let original = temblor.read("store.toml");
    let plan = |claims: &str, flags: &str| {
        temblor.write("store.toml", original.replace("['disk']", claims));
        temblor.run(&format!("plan store.toml --time-limit 60s --rate 1 {flags}"))
    };
    let all =
        |claims: &str| String::from_iter((1..=8).map(|seed| plan(claims, &format!("--seed {seed}")).expect(0).out));
    let (none, some) = (all("[]"), all("['power-failure', 'io']"));
    assert!(!none.contains("disk") && !none.contains("power-failure") && !none.contains("-at-io"));
    assert!(some.contains("power-failure") && some.contains("stall-at-io") && !some.contains("disk-full"));
    assert!(plan("[]", "--nemesis disk-full").expect(0).out.contains("\"profile\":\"ext4-dioread-nolock\""));
    assert!(plan("[]", "--disk ext4-dioread-lock").expect(0).out.contains("\"profile\":\"ext4\""));
    assert!(plan("[]\ndisk.profile = 'posix'", "--nemesis disk-full").expect(0).out.contains("\"profile\":\"posix\""));
    assert_says(&plan("[]", "--nemesis wipe").expect(2), "or \"wipe\" to `survives` in its description");
    assert_says(
        &plan("['bitflop']", "").expect(2),
        "line 5: bitflop is not a disk or clock fault; did you mean bitflip?",
    );
}
