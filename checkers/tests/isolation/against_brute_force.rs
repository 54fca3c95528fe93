//! The checker and brute force agree on every level of random histories, and brute force confirms every witness.

use std::collections::BTreeSet;

use temblor_checkers::isolation;
use temblor_checkers::verdict::{Judgement, PropertyVerdict, Witness};

use super::history::{Data, Op, Outcome, Txn, lines};
use super::{Dice, brute_force, judged, level, random};

const HISTORIES: u64 = 700;

#[test]
fn lists() {
    let shapes = compare(Data::Lists);
    let expected = ["G1a", "G1c", "G-single", "G-single-process", "G-single-realtime", "G2-item", "lost-update"];
    assert!(expected.iter().all(|shape| shapes.contains(*shape)), "{shapes:?}");
}

#[test]
fn registers() {
    let shapes = compare(Data::Registers);
    let expected = ["G1a", "G1c", "G-single", "G-single-process", "G-single-realtime", "G2-item", "lost-update"];
    assert!(expected.iter().all(|shape| shapes.contains(*shape)), "{shapes:?}");
}

/// Returns the anomalies that occurred.
fn compare(data: Data) -> BTreeSet<String> {
    let histories = std::env::var("TEMBLOR_ISOLATION").map_or(HISTORIES, |count| count.parse().expect("a number"));
    let mut shapes = BTreeSet::new();
    for seed in 0..histories {
        let dice = &mut Dice(seed);
        let count = 2 + dice.below(if seed < HISTORIES { 3 } else { 5 }) + u32::from(seed % 16 == 0);
        let txns = random::history(dice, data, count);
        let text = lines(data, &txns);
        let (verdict, held) = (judged(&text, &[]), brute_force::levels(data, &txns));
        let is_strong = |name: &&str| name.ends_with("serializable") || name.ends_with("snapshot-isolation");
        let strong = held.iter().copied().filter(is_strong).filter(|name| !name.starts_with("parallel")).collect();
        assert_eq!(brute_force::levels_by_running(data, &txns), strong, "seed {seed}: the definitions differ\n{text}");
        // Read uncommitted says nothing about reads that no order explains.
        let is_explained = !held.is_empty() || brute_force::is_explained(data, &txns);
        let mut confirmed: Vec<&Witness> = Vec::new();
        for name in isolation::levels().filter(|name| is_explained || !name.ends_with("read-uncommitted")) {
            let found = level(&verdict, name);
            assert!(agrees(found, &held), "seed {seed}: {held:?} hold, but {found:#?}\n{text}");
            // Levels come after those that they imply, so the first one with a witness is among the weakest.
            for witness in &found.witnesses {
                if !confirmed.contains(&witness) {
                    let part = brute_force::levels(data, &part(data, &txns, witness));
                    assert!(!part.contains(name), "seed {seed}: this does not break {name}: {witness:#?}\n{text}");
                    assert!(has_its_name(witness), "seed {seed}: the cycle has another name: {witness:#?}\n{text}");
                    confirmed.push(witness);
                    shapes.insert(witness.shape.clone());
                }
            }
        }
    }
    shapes
}

/// Whether the cycle that a witness draws has as many missed writes as its name says.
fn has_its_name(witness: &Witness) -> bool {
    let misses = isolation::cycle(witness).iter().filter(|(_, bar)| bar.is_wrong).count();
    match witness.shape.split('-').take(2).collect::<Vec<_>>()[..] {
        ["G", "single"] => misses == 1,
        ["G", "nonadjacent"] | ["G2", _] => misses > 1,
        _ => true,
    }
}

fn agrees(found: &PropertyVerdict, held: &BTreeSet<&str>) -> bool {
    let name = found.property.as_str();
    match found.judgement {
        Judgement::Valid => held.contains(name),
        Judgement::Invalid => !held.contains(name) && !found.witnesses.is_empty(),
        Judgement::Unknown => false,
    }
}

/// The transactions of a witness, as if the others had never written.
fn part(data: Data, txns: &[Txn], witness: &Witness) -> Vec<Txn> {
    let is_named = |txn: &Txn| witness.steps.iter().any(|step| step.index == txn.ended);
    let (mut named, others): (Vec<Txn>, Vec<Txn>) = txns.iter().cloned().partition(is_named);
    // Other anomalies are in the values that were read. These stay, so their writers may have committed.
    if isolation::cycle(witness).is_empty() {
        return named.into_iter().chain(others.into_iter().map(|txn| Txn { outcome: Outcome::Info, ..txn })).collect();
    }
    let is_gone = |key, value: &u32| others.iter().any(|txn| txn.ops.contains(&Op::Write(key, *value)));
    for txn in &mut named {
        txn.ops.retain_mut(|op| match (op, data) {
            (Op::Read(key, read), Data::Lists) => {
                read.retain(|element| !is_gone(*key, element));
                true
            }
            (Op::Read(key, read), Data::Registers) => !read.iter().any(|value| is_gone(*key, value)),
            (Op::Write(..), _) => true,
        });
    }
    named
}
