//! Order and leaders by every way in: a flawed program is red, its twin is OK, and a silent one is not OK.

mod backlogs;
mod connections;
mod consumers;
mod crashes;
mod cuts;
mod demands;
mod drains;
mod files;
mod forms;
mod leaders;
mod leases;
mod logs;
mod messaging;
mod mosquitto;
mod oracle;
mod printer;
mod promises;
mod replicated;
mod rotations;
mod sends;
mod spool;
mod targets;
mod templates;

use serde_json::{Value, json};

use crate::command::{Ended, Temblor};
use crate::runner::{Need, Trial};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/order");
const PROPERTIES: [&str; 4] = ["fifo-order", "causal-order", "total-order", "one-leader-per-term"];
/// What `player.py` plays, the exit code, and the judgement of each property.
const ROWS: [(&str, i32, [&str; 4]); 6] = [
    ("correct", 0, ["valid", "valid", "valid", "valid"]),
    ("fifo", 1, ["invalid", "invalid", "valid", "valid"]),
    ("causal", 1, ["valid", "invalid", "invalid", "valid"]),
    ("total", 1, ["valid", "valid", "invalid", "valid"]),
    ("leaders", 1, ["valid", "valid", "valid", "invalid"]),
    ("silent", 3, ["unknown", "unknown", "unknown", "unknown"]),
];
const TEXTS: &str = "broadcast = ['broadcast <id>'], deliver = ['deliver <id>'], leader = ['leader <term>']";

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials: Vec<Trial> = replicated::trials().chain(spool::trials()).chain(leases::trials()).collect();
    for way in ["node", "adapter", "log", "script", "files"] {
        let needs =
            if ["node", "files"].contains(&way) { &[Need::PYTHON][..] } else { &[Need::PYTHON, Need::Machines] };
        trials.extend(ROWS.map(|(play, code, expected)| {
            // A node's promises are required by name, and only a fault tests the orders.
            let code = if way == "node" && code == 0 { 3 } else { code };
            Trial::needing(needs, format!("{way}: {play}"), move || {
                let temblor = Temblor::new();
                let command = prepare(&temblor, way, play);
                let run = || temblor.shell(&format!("rm -f sent-*; {command}"));
                let ended = temblor.in_time(run, code);
                let verdict = if way == "files" { ended.verdicts().remove(0) } else { verdict(&temblor) };
                assert_eq!(
                    PROPERTIES.map(|name| property(&verdict, name)["judgement"].clone()),
                    expected,
                    "{}",
                    ended.said()
                );
            })
        }));
    }
    trials
}

/// Writes what this way needs, and returns its command.
fn prepare(temblor: &Temblor, way: &str, play: &str) -> String {
    let (player, all) = (format!("{HERE}/player.py"), PROPERTIES.join(","));
    let command = format!("command = ['{player}', '{way}', '{play}', '{{here}}', '{{name}}']");
    let keys = match way {
        "adapter" => format!("adapter = {{ {command}, asks = ['broadcast'] }}\npromises.broadcast"),
        "script" => "process = [{ name = 'p', command = ['sleep', '999'] }]\npromises.tests".to_owned(),
        _ => format!("process = [{{ name = 'p', {command}, {TEXTS} }}]\nready = ['test', '-e', 'done']\npromises.logs"),
    };
    describe(temblor, &format!("{keys} = {PROPERTIES:?}"));
    let plan = json!({ "format": 1, "algorithm": if way == "node" { "eager" } else { "my.toml" }, "workload": "broadcast",
        "seed": 1, "nodes": ["n1", "n2", "n3"], "length_us": 1_500_000, "settle_us": 500_000,
        "operations": [{ "when": { "at_us": 0 }, "node": "n1", "broadcast": 1 }, { "when": { "at_us": 700_000 }, "node": "n1", "broadcast": 2 }],
        "rules": [{ "on_deliver": 1, "node": "n2", "broadcast": 3 }] });
    temblor.write("plan.json", plan.to_string());
    match way {
        "node" => format!("temblor run eager --plan plan.json --require {all} --bin {player} -- node {play} $PWD -"),
        "adapter" => "temblor run my.toml --plan plan.json".to_owned(),
        "log" => "temblor run my.toml --nemesis none --time-limit 0.1".to_owned(),
        "script" => format!("PYTHONPATH={HERE}/../../python temblor up my.toml --plain -- {player} script {play} . -"),
        _ => format!(
            "for n in n1 n2 n3; do {player} files {play} . $n >$n.log; done; temblor check n?.log --texts-from my.toml --json"
        ),
    }
}

fn describe(temblor: &Temblor, keys: &str) {
    temblor.write(
        "my.toml",
        format!("format = 1\nabout = 'a test'\nmodel = {{ settle = '1s', patience = '100ms' }}\n{keys}"),
    );
}

/// For buffered logs, where chance decides whether anything is missing, and so whether there is a doubt.
#[track_caller]
fn assert_no_violation(ended: &Ended) {
    assert!(matches!(ended.code, Some(0 | 3)), "{}{}", ended.out, ended.err);
}

fn verdict(temblor: &Temblor) -> Value {
    serde_json::from_str(&temblor.read("results/latest/verdict.json")).unwrap()
}

fn property<'v>(verdict: &'v Value, name: &str) -> &'v Value {
    verdict["properties"].as_array().unwrap().iter().find(|of| of["property"] == name).unwrap()
}

#[track_caller]
fn assert_says(ended: &Ended, text: &str) {
    let said = format!("{} {}", ended.out, ended.err);
    assert!(Vec::from_iter(said.split_whitespace()).join(" ").contains(text), "no {text:?} in:\n{said}");
}
