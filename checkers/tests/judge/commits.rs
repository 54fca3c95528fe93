//! The durability of transactions at random, against its twin.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Judgement;

use crate::judge::script::{header, judge, ops};
use crate::linearizability::dice::Dice;

const NAME: &str = "acknowledged-survives";
const SEEDS: u64 = 600;
const KEYS: u32 = 2;

/// A write, with the lines of its request and its end.
struct Write {
    key: u32,
    value: u32,
    /// What its transaction read from the register, if it did.
    base: Option<Value>,
    lines: (usize, usize),
    is_acknowledged: bool,
}

/// The twin: whether some acknowledged write is missing from every final read of its key.
fn is_lost(writes: &[Write], finals: &[(u32, Value)], is_list: bool) -> bool {
    let shows = |found: &Value, write: &Write| {
        if is_list {
            return found.as_array().is_some_and(|list| list.contains(&write.value.into()));
        }
        let Some(source) = writes.iter().find(|source| *found == source.value) else { return false };
        let is_earlier = source.is_acknowledged && source.lines.1 < write.lines.0;
        let has_read = |other: &Write| other.is_acknowledged && other.base.as_ref() == Some(found);
        let was_read = writes.iter().any(|other| has_read(other) && other.lines.1 < write.lines.0);
        !is_earlier && !was_read && write.base.as_ref() != Some(found)
    };
    let is_shown = |write: &Write| finals.iter().any(|(key, found)| *key == write.key && shows(found, write));
    writes.iter().any(|write| write.is_acknowledged && !is_shown(write))
}

/// Rounds of concurrent transactions. With this chance in percent, the store then goes back to an earlier state.
fn run(dice: &mut Dice, is_list: bool, forgets: u32) -> (Vec<String>, Vec<Write>, Vec<(u32, Value)>) {
    let (mut lines, mut writes, mut states) = (Vec::new(), Vec::new(), vec![BTreeMap::<u32, Value>::new()]);
    for _ in 0..1 + dice.below(5) {
        let (mut ends, first) = (Vec::new(), writes.len());
        for _ in 0..1 + dice.below(2) {
            let (key, value, mut state) = (dice.below(KEYS), 1 + writes.len() as u32, states[states.len() - 1].clone());
            let old = state.remove(&key).unwrap_or_default();
            let base = (!is_list && dice.chance(60)).then(|| old.clone());
            let txn = |read: Option<Value>| {
                let write = json!([if is_list { "append" } else { "w" }, key, value]);
                json!({ "txn": Vec::from_iter(read.map(|read| json!(["r", key, read])).into_iter().chain([write])) })
            };
            let is_acknowledged = dice.chance(85);
            let asked = txn(base.as_ref().map(|_| Value::Null));
            lines.push(format!("c{value} invoke txn n1 {asked}"));
            ends.push(match is_acknowledged {
                true => format!("c{value} ok txn n1 {}", txn(base.clone())),
                false => format!("c{value} info txn n1 {asked}"),
            });
            let appended = old.as_array().into_iter().flatten().cloned().chain([value.into()]).collect();
            state.insert(key, if is_list { appended } else { value.into() });
            states.extend((is_acknowledged || dice.chance(50)).then_some(state));
            writes.push(Write { key, value, base, lines: (lines.len(), 0), is_acknowledged });
        }
        for (end, write) in ends.into_iter().zip(&mut writes[first..]) {
            lines.push(end);
            write.lines.1 = lines.len();
        }
        if dice.chance(forgets) {
            states.truncate(1 + dice.below(states.len() as u32) as usize);
        }
    }
    lines.push("nemesis ok heal {}".to_owned());
    // The second node may be behind.
    let copies = [&states[states.len() - 1], &states[dice.below(states.len() as u32) as usize]];
    let mut finals = Vec::new();
    for (node, key) in (0..2).flat_map(|node| (0..KEYS).map(move |key| (node, key))) {
        let found = copies[node].get(&key).cloned().unwrap_or_default();
        lines.push(format!("c99 invoke txn n{} {}", node + 1, json!({ "txn": [["r", key, null]] })));
        lines.push(format!("c99 ok txn n{} {}", node + 1, json!({ "txn": [["r", key, found]] })));
        finals.push((key, found));
    }
    (lines, writes, finals)
}

#[test]
fn lost_commits_are_judged_as_by_their_twin() {
    let mut violated = [0; 2];
    for seed in 0..quick_tier::cases(SEEDS) {
        let (is_list, forgets) = (seed % 2 == 0, if seed % 3 == 0 { 0 } else { 30 });
        let (lines, writes, finals) = run(&mut Dice(seed), is_list, forgets);
        let script = lines.join("\n") + "\nnemesis ok drained";
        let verdict = judge(Some(&header(2, &[NAME])), &ops(&script), &Options::default());
        let judgement = verdict.properties.iter().find(|found| found.property == NAME).unwrap().judgement;
        let is_lost = is_lost(&writes, &finals, is_list);
        assert_eq!(judgement, if is_lost { Judgement::Invalid } else { Judgement::Valid }, "seed {seed}:\n{script}");
        assert!(forgets > 0 || !is_lost, "a false alarm, seed {seed}:\n{script}");
        violated[usize::from(is_list)] += u64::from(is_lost);
    }
    assert!(violated.iter().all(|count| *count >= quick_tier::cases(SEEDS) / 20), "{violated:?}");
}
