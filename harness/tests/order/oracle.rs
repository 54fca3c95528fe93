//! The bundled algorithms as an oracle for the reader of logs: printed as logs, their histories keep their verdicts.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::{Strategy as _, any};
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::Value;
use temblor_node::bugs::BUGS;

use super::printer::{Event, Form};
use super::{property, verdict};
use crate::command::Temblor;

const ALGORITHMS: [&str; 15] = [
    "best-effort",
    "retransmit",
    "eager",
    "eager-uniform",
    "fifo",
    "causal",
    "total-sequencer",
    "total-lamport",
    "fifo-total",
    "election",
    "paxos",
    "multi-paxos",
    "raft",
    "viewstamped",
    "zab",
];
const OF_ELECTIONS: [&str; 2] = ["one-leader-per-term", "one-vote-per-term"];
const OF_ORDER: [&str; 3] = ["total-order", "uniform-total-order", "gap-free-order"];
/// The lost end of a sender's log can excuse these, and no log shows that it is whole.
const OF_SENDERS: [&str; 3] = ["no-creation", "fifo-order", "causal-order"];
const EMPTY_HASH: u64 = 0xCBF2_9CE4_8422_2325;

/// The events of a history.
struct Run {
    events: Vec<Event>,
    /// Each node that was killed, with the number of events by then.
    kills: Vec<(String, usize)>,
    down: BTreeSet<String>,
    has_indexes: bool,
}

impl Run {
    fn of(ops: &[Value]) -> Self {
        let has_indexes = ops[0]["value"]["promises"].get("gap-free-order").is_some()
            && ops.iter().any(|op| op["value"]["pos"].is_u64());
        let mut run = Self { events: Vec::new(), kills: Vec::new(), down: BTreeSet::new(), has_indexes };
        let mut hashes: BTreeMap<(&str, u64), u64> = BTreeMap::new();
        for op in ops {
            let (Some(node), value) = (op["process"].as_str().filter(|name| *name != "nemesis"), &op["value"]) else {
                continue;
            };
            let field = |name: &'static str, key: &str| (name, value[key].to_string().replace('"', ""));
            let message = value.get("message").unwrap_or(value).as_u64().unwrap_or(0);
            let id = ("id", format!("tx:{message}-a"));
            let (key, fields) = match (op["f"].as_str().unwrap(), value["pos"].as_u64()) {
                ("start", _) => {
                    run.down.remove(node);
                    ("start", vec![])
                }
                ("exit", _) => {
                    run.down.insert(node.to_owned());
                    run.kills.push((node.to_owned(), run.events.len()));
                    continue;
                }
                ("leader", _) => ("leader", vec![field("term", "term")]),
                ("follows", _) => ("follows", vec![field("term", "term"), field("node", "leader")]),
                ("vote", _) => ("vote", vec![field("term", "term"), field("node", "for")]),
                ("broadcast", _) => ("broadcast", vec![id]),
                ("deliver", Some(pos)) if has_indexes => {
                    let before = hashes.get(&(node, pos - 1)).copied().unwrap_or(EMPTY_HASH);
                    let hash = message
                        .to_le_bytes()
                        .iter()
                        .fold(before, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3));
                    hashes.insert((node, pos), hash);
                    ("deliver", vec![field("pos", "pos"), id, ("hash", format!("{hash:016x}"))])
                }
                // The positions are the node's own, so a replay is not printed.
                ("deliver", Some(pos)) if hashes.insert((node, pos), 0).is_some() => continue,
                ("deliver", _) => ("deliver", vec![id]),
                ("installed", _) => {
                    hashes.insert(
                        (node, value["through"].as_u64().unwrap()),
                        u64::from_str_radix(value["hash"].as_str().unwrap(), 16).unwrap(),
                    );
                    ("installed", vec![field("hash", "hash"), field("pos", "through")])
                }
                _ => continue,
            };
            run.events.push(Event { node: node.to_owned(), key, fields });
        }
        if run.events.iter().all(|event| event.key != "deliver") {
            run.events.retain(|event| event.key != "broadcast");
        }
        run
    }

    /// The events without the last ones before each kill.
    fn losing(&self, count: usize) -> Vec<Event> {
        let mut lost = BTreeSet::new();
        for (node, end) in &self.kills {
            let own = (0..*end).rev().filter(|at| self.events[*at].node == *node);
            lost.extend(own.take_while(|at| self.events[*at].key != "start").take(count));
        }
        self.events.iter().enumerate().filter(|(at, _)| !lost.contains(at)).map(|(_, event)| event.clone()).collect()
    }

    /// The properties that a verdict calls violated.
    fn violated(&self, verdict: &Value) -> BTreeSet<&'static str> {
        let is_violated = |name: &&str| property(verdict, name)["judgement"] == "invalid";
        let mut violated: BTreeSet<&str> = OF_ELECTIONS.into_iter().filter(is_violated).collect();
        if self.has_indexes && OF_ORDER.iter().chain(&["stable-log"]).any(is_violated) {
            // Once the log has forked, positions and indexes name the consequences differently.
            violated.insert("one log");
        } else {
            violated.extend(OF_ORDER.into_iter().chain(OF_SENDERS).chain(["no-duplication"]).filter(is_violated));
        }
        violated
    }
}

/// Runs an algorithm, and checks its logs with and without lost lines. Returns what the whole logs violate.
fn compare(arguments: &str, random: &mut TestRunner) -> BTreeSet<&'static str> {
    let temblor = Temblor::new();
    let ended = temblor.run(&format!("run {arguments} -x sim"));
    assert!(matches!(ended.code, Some(0 | 1 | 3 | 4)), "{}", ended.said());
    let run = Run::of(&temblor.json_lines("results/latest/history.jsonl"));
    let expected = run.violated(&verdict(&temblor));
    let required = [&OF_ELECTIONS[..], &OF_ORDER, &OF_SENDERS, &["no-duplication"]].concat().join(",");
    let flags =
        run.down.iter().fold(format!("--json --require {required}"), |flags, node| format!("{flags} --crashed {node}"));
    let mut found = BTreeSet::new();
    for lost in [(1..20_usize).new_tree(random).unwrap().current(), 0] {
        let form = Form::of(any::<[u8; 10]>().new_tree(random).unwrap().current());
        let events = run.losing(lost);
        // Paxos delivers one message. Without it, the logs would get a `broadcast` pattern alone, which is refused.
        let has = |key: &str| events.iter().any(|event| event.key == key);
        if has("broadcast") && !has("deliver") {
            continue;
        }
        let command = format!("{} {flags}", form.print(&temblor, &events));
        let checked = temblor.shell(&command);
        let about = format!("{arguments}, {lost} lines lost, {form:?}\n{command}\n{}", checked.err);
        found = run.violated(checked.verdicts().first().expect(&about));
        let is_new = |name: &&&str| !expected.contains("one log") || OF_ELECTIONS.contains(name);
        assert_eq!(found.difference(&expected).find(is_new), None, "a false alarm: {about}");
        let is_decided = |name: &&&str| run.kills.is_empty() || lost == 0 && !OF_SENDERS.contains(name);
        assert_eq!(expected.difference(&found).find(is_decided), None, "a miss: {about}");
    }
    found
}

#[apply(trial!)]
fn the_logs_of_planted_bugs_violate_what_their_histories_do() {
    let random = &mut TestRunner::default();
    let mut seen = BTreeSet::new();
    for bug in BUGS.iter().filter(|bug| ALGORITHMS.contains(&bug.algorithm)) {
        seen.extend(compare(&format!("{} --bug {1} --plan {1}", bug.algorithm, bug.name), random));
    }
    assert_eq!(seen.len(), 10, "{seen:?}");
}

#[apply(trial!)]
fn the_logs_of_correct_algorithms_violate_only_what_their_histories_do() {
    let random = &mut TestRunner::default();
    for algorithm in ALGORITHMS.iter().chain(&["causal --over durable-eager"]).cycle().take(64) {
        let seed = any::<u32>().new_tree(random).unwrap().current();
        compare(&format!("{algorithm} --nemesis all --time-limit 2 --seed {seed}"), random);
    }
}
