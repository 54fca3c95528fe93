//! Whole runs of temblor's own nodes, each in a machine.

use std::env;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use serde_json::Value;

use super::Case;
use crate::command::{Temblor, until};

pub(super) const CASES: [Case; 7] = [
    ("a run between machines is judged like any other, and its faults bite on packets", is_judged),
    ("a plain node speaks over the packets of its machine", plain_node),
    ("nothing is left of a run between machines, whoever in it is killed", killed),
    ("connections between machines are reset, and machines lose their power", reset_and_unplugged),
    ("a requested reset finds an open connection of HTTP between machines", reset_of_http),
    ("where namespaces are refused one sentence says what helps, and nothing is left", is_refused),
    ("a host needs no /etc/group or /etc/passwd, and a missing /etc/hosts is named", minimal_host),
];

fn is_judged() {
    let temblor = Temblor::new();
    let ended = temblor.run_in_time(
        "run fifo --over durable-eager --machines --nodes 3 --time-limit 3s --nemesis partition,kill,pause,link --seed 7",
        0,
    );
    assert!(ended.err.contains("files: "), "{}", ended.err);
    let record: Value = serde_json::from_str(&temblor.read("results/latest/run.json")).unwrap();
    assert_eq!(record["in_machines"], true);
    assert_eq!(record["run"]["network"]["lost_by_harness"]["overrun"], 0);
    let history = temblor.json_lines("results/latest/history.jsonl");
    let bitten = |class: &str| history.iter().any(|op| op["value"]["class"] == class && op["type"] == "ok");
    assert!(["partition", "kill", "pause"].into_iter().all(bitten));
    let journal = temblor.read("results/latest/messages.jsonl");
    assert!(journal.contains(r#""what":"passed""#), "{journal}");
    temblor.nothing_is_left();
}

fn plain_node() {
    let temblor = Temblor::new();
    temblor.run("new node --lang python node").expect(0);
    temblor.run_in_time("run broadcast --bin node/node.py --machines --nodes 3 --time-limit 1s --nemesis none", 0);
    temblor.nothing_is_left();
}

/// `TEMBLOR_KILLS=50` repeats it 50 times.
fn killed() {
    let times = env::var("TEMBLOR_KILLS").map_or(3, |times| times.parse().expect("it is a number"));
    for nth in 0..times {
        let temblor = Temblor::new();
        let running = temblor.start("run toy --nemesis none --time-limit 60s");
        until("temblor has started", || !temblor.own_processes().is_empty());
        // From the first moments of its machines until they are at work.
        sleep(Duration::from_millis(50 + 150 * (nth as u64 % 20)));
        let own = temblor.own_processes();
        // It may have ended by itself meanwhile, which is a mistake of its own.
        kill(own[nth % own.len()], Signal::SIGKILL).expect("it runs for a minute");
        temblor.nothing_is_left();
        assert_ne!(running.end().code, Some(0));
    }
}

fn reset_and_unplugged() {
    let temblor = Temblor::new();
    let faults = ["reset-connections", "half-open", "lose-unsynced"];
    let words = format!(
        "run fifo --over durable-eager --machines --nodes 3 --time-limit 3s --nemesis {} --seed 3",
        faults.join(",")
    );
    temblor.run_in_time(&words, 0);
    let history = temblor.json_lines("results/latest/history.jsonl");
    for fault in faults {
        let has_bitten = history.iter().any(|op| op["process"] == "nemesis" && op["f"] == fault && op["type"] == "ok");
        assert!(has_bitten, "{fault}");
    }
    temblor.nothing_is_left();
}

fn reset_of_http() {
    for seed in 4..=6 {
        Temblor::new().run_in_time(
            &format!("run rpc --http --machines --nemesis reset-connections --time-limit 3s --seed {seed}"),
            0,
        );
    }
}

fn is_refused() {
    let temblor = Temblor::new();
    let refuse = "echo 0 > /proc/sys/user/max_user_namespaces && exec \"$0\" run fifo --machines";
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "sh", "-c", refuse]).arg(temblor.program());
    let output = command.current_dir(temblor.folder()).output().expect("unshare can be started");
    let said = String::from_utf8(output.stderr).unwrap().replace('\n', " ");
    let sentence = "error: nodes can't have their own machines here, because this user may not create a user namespace (the limit has been \
                    reached); to allow it, run: sudo sysctl -w user.max_user_namespaces=10000";
    assert!(said.contains(sentence), "{said}");
    assert_eq!(output.status.code(), Some(2));
    assert!(temblor.run_folders("results").is_empty());
}

fn minimal_host() {
    let temblor = Temblor::new();
    let run = |setup: &str| {
        let run = "temblor run fifo --machines --nodes 2 --nemesis none --time-limit 1s --seed 1";
        temblor.shell(&format!("unshare -rm sh -c 'mount -t tmpfs none /etc && {setup} && {run}'"))
    };
    temblor.unless_delayed(|| run("touch /etc/hosts"), |ended| ended.code != Some(3)).expect(0);
    let said = Vec::from_iter(run("true").expect(2).err.split_whitespace()).join(" ");
    assert!(said.ends_with("because /etc/hosts does not exist on this host; create it, even if empty"), "{said}");
}
