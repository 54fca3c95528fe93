//! Seeded runs of real systems, against the twins of crashes, single keys and healthy majorities. A line takes 1 ms.

use serde_json::json;
use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::{Crashes, Header};
use temblor_checkers::options::{FifoGaps, Options};

use crate::judge::script::{header, judge, ops};
use crate::judge::twin::{Past, majority, parts, survives};
use crate::linearizability::dice::Dice;

const SEEDS: u64 = 400;
const BOUND_US: u64 = 8_000;

/// Holds a checker to its twin. Many of the runs have to violate the property, and many must not.
fn agrees(name: &str, run: fn(&mut Dice) -> Vec<String>, twin: fn(&Past) -> usize) {
    let guarantees = Guarantees { serves_within_us: Some(BOUND_US), memory_safe: true, ..Guarantees::default() };
    let header = Header {
        crashes: Crashes::Recover,
        settle_us: Some(BOUND_US),
        guarantees: Some(guarantees),
        ..header(3, &[name])
    };
    let first = "nemesis info run {}\nn1 n2 n3 start";
    let mut violated = 0;
    for seed in 0..quick_tier::cases(SEEDS) {
        let script = format!("{first}\n{}\nnemesis ok drained", run(&mut Dice(seed)).join("\n"));
        let ops = ops(&script);
        let verdict = judge(Some(&header), &ops, &Options::default());
        let found = verdict.properties.iter().find(|found| found.property == name).unwrap().violations;
        assert_eq!(found, twin(&Past::new(&header, &ops, FifoGaps::default())) as u64, "seed {seed}:\n{script}");
        violated += u64::from(found > 0);
    }
    assert!((quick_tier::cases(SEEDS) / 10..quick_tier::cases(SEEDS) * 9 / 10).contains(&violated), "{violated}");
}

/// Clients that put keys.
#[derive(Default)]
struct Clients {
    open: Vec<(u32, u32, u32)>,
    made: u32,
}

impl Clients {
    /// A request or a reply. `serves` has the chance of success for a key, in percent.
    fn step(&mut self, dice: &mut Dice, serves: impl Fn(u32) -> u32) -> String {
        let at = dice.below(3) as usize;
        if at >= self.open.len() {
            self.made += 1;
            let (node, key) = (1 + dice.below(3), dice.below(3));
            self.open.push((self.made, node, key));
            return format!("c{} invoke put n{node} {}", self.made, json!({ "key": key, "value": self.made }));
        }
        let (client, node, key) = self.open.remove(at);
        let kind = if dice.chance(serves(key)) { "ok" } else { ["fail", "info"][dice.below(2) as usize] };
        format!("c{client} {kind} put n{node} {}", json!({ "key": key, "value": client, "revision": client }))
    }
}

#[test]
fn a_healthy_majority_is_judged_as_by_its_twin() {
    let run = |dice: &mut Dice| {
        let (mut clients, mut lines, mut endings) = (Clients::default(), Vec::new(), Vec::<String>::new());
        let (serves, mut down) = ([5, 20, 90][dice.below(3) as usize], None);
        for id in 1..dice.below(150) {
            let (p, q, r) =
                (format!("n{}", 1 + id % 3), format!("n{}", 1 + (id + 1) % 3), format!("n{}", 1 + (id + 2) % 3));
            let (f, value) = match dice.below(100) {
                0..2 => ("partition", json!({ "id": id, "cut": [[p, q], [q, p], [p, r], [r, p]] })),
                2 => ("partition", json!({ "id": id, "cut": [[p, q], [p, r], [r, p]] })),
                3 => ("loss", json!({ "id": id, "links": [[p, q]] })),
                4 => ("disk-slow", json!({ "id": id, "node": p })),
                5..7 => {
                    lines.push(down.take().unwrap_or_else(|| {
                        down = Some(format!("{p} starts"));
                        format!("nemesis kills {p} #{id}")
                    }));
                    continue;
                }
                14..17 => {
                    // A pause excuses its node also without a proven effect.
                    let value = json!({ "id": id, "node": p });
                    lines.push(format!("nemesis invoke pause {value}"));
                    lines.push(format!("nemesis {} pause {value}", ["ok", "info"][dice.below(2) as usize]));
                    endings.push(format!("nemesis ok resume {value}"));
                    continue;
                }
                7..14 => {
                    lines.extend(endings.pop());
                    continue;
                }
                _ => {
                    lines.push(clients.step(dice, |_| serves));
                    continue;
                }
            };
            lines.push(format!("nemesis invoke {f} {value}"));
            endings.push(format!("nemesis ok {f} {value}"));
        }
        [lines, vec!["nemesis ok heal {}".to_owned()]].concat()
    };
    agrees(majority::NAME, run, |past| majority::stalls(past, BOUND_US * 1_000));
}

#[test]
fn single_keys_are_judged_as_by_their_twin() {
    let run = |dice: &mut Dice| {
        let (mut clients, serves) =
            (Clients::default(), [[0, 0, 90], [0, 50, 50], [10, 90, 90]][dice.below(3) as usize]);
        let mut lines = Vec::from_iter((0..dice.below(40)).map(|_| clients.step(dice, |_| 80)));
        lines.push("nemesis ok heal {}".to_owned());
        lines.extend(
            [r#"c0 invoke put n1 {"key":9,"value":0}"#, r#"c0 ok put n1 {"key":9,"value":0,"revision":999}"#]
                .map(str::to_owned),
        );
        lines.extend((0..dice.below(80)).map(|_| clients.step(dice, |key| serves[key as usize])));
        lines
    };
    agrees("recovers", run, |past| parts::gone(past, BOUND_US * 1_000));
}

#[test]
fn crashes_and_forbidden_lines_are_judged_as_by_their_twin() {
    let run = |dice: &mut Dice| {
        let line = |id: u32| {
            let node = format!("n{}", 1 + dice.below(2));
            let status =
                format!("{} {}", ["signal", "code"][dice.below(2) as usize], dice.below(16) + 128 * dice.below(2));
            match dice.below(8) {
                0 => format!("nemesis info impaired {}", json!({ "of": id, "node": node })),
                1 => format!("{node} logs panic: at {id}"),
                2 => format!("nemesis invoke shutdown {}", json!({ "id": id, "node": node })),
                3 => format!("{node} quits"),
                4 => format!("{node} panics"),
                _ => format!(
                    "nemesis ok shutdown {}",
                    json!({ "id": id, "node": node, "statuses": { "store": status } })
                ),
            }
        };
        (1..7).map(line).collect()
    };
    agrees("survives", run, |past| survives::survives(past).len());
}

#[test]
fn memory_errors_after_faults_of_disks_are_judged_as_by_their_twin() {
    let run = |dice: &mut Dice| {
        let mut lines = Vec::new();
        for id in 1..6 {
            let node = format!("n{}", id.min(1 + dice.below(2)));
            let f = ["disk-full", "fsync-error", "read-error", "fsync-error", "bitflip"][dice.below(5) as usize];
            lines.push(format!("nemesis invoke {f} {}", json!({ "id": id, "class": "disk", "node": node })));
            lines.push(format!("nemesis info impaired {}", json!({ "of": id, "node": node })));
            let status = ["signal 11", "code 139", "signal 7", "signal 6", "code 1", "code 2"][dice.below(6) as usize];
            let report = dice.chance(10);
            let (f, mut value) = match dice.below(3) {
                0 => ("exit", json!({ "status": status })),
                1 => ("process-exit", json!({ "process": "store", "status": status })),
                _ => ("forbidden-line", json!({ "process": "store", "text": "panic: ", "lines": ["panic: nil"] })),
            };
            if report {
                value["memory_error"] = if f == "forbidden-line" { true.into() } else { "nil".into() };
            }
            lines.push(format!("{node} info {f} {value}"));
            lines.extend((f == "exit").then(|| format!("{node} starts")));
        }
        lines
    };
    agrees("survives", run, survives::memory_errors);
}

#[test]
fn exits_under_a_restart_policy_are_judged_as_by_their_twin() {
    let run = |dice: &mut Dice| {
        let (heal, length) = (dice.below(5), 5 + dice.below(20));
        let line = |at| match (format!("n{}", 1 + dice.below(3)), dice.below(80)) {
            _ if at == heal => "nemesis ok heal {}".to_owned(),
            (node, 0) => format!("nemesis info impaired {}", json!({ "of": 1, "node": node })),
            (node, 1..30) => format!("{node} quits"),
            (node, _) => format!("{node} in 1"),
        };
        (0..length).map(line).collect()
    };
    agrees("recovers", run, |past| crate::judge::twin::recovers::exiting(past, BOUND_US * 1_000));
}

#[test]
fn crashes_in_a_join_are_counted_as_by_their_twin() {
    let run = |dice: &mut Dice| {
        let of = json!({ "id": 1, "class": "membership", "node": "n3" });
        let join = format!(
            "nemesis invoke leave {of}\nn3 exits code 0\nnemesis ok leave {of}\nnemesis invoke join {of}\nn3 starts"
        );
        let lines = [
            "n3 aborts",
            "n3 logs its own text",
            "n3 quits",
            "n3 exits code 2\nn3 starts",
            "n3 exits signal 6\nn3 starts",
        ];
        std::iter::once(join).chain((0..5).map(|_| lines[dice.below(5) as usize].to_owned())).collect()
    };
    agrees("survives", run, survives::crashes_in_join);
}
