//! Small random histories, many of which break only the stronger levels.

use super::Dice;
use super::history::{Data, Op, Outcome, Txn};

/// So many transactions on a few keys. The order of their commits is drawn first, and each read looks at some part of it.
pub(super) fn history(dice: &mut Dice, data: Data, count: u32) -> Vec<Txn> {
    let mut txns = requests(dice, count);
    let (blur, mischief) = ([1, 1, 20][dice.below(3) as usize], dice.below(8));
    let mut commits: Vec<(u64, usize)> = Vec::new();
    for (at, txn) in txns.iter().enumerate() {
        let commits_anyway = txn.outcome == Outcome::Info && dice.chance(70) || mischief >= 6;
        if txn.outcome == Outcome::Ok || commits_anyway {
            commits.push((txn.called + u64::from(dice.below((txn.ended - txn.called) as u32 + blur)), at));
        }
    }
    commits.sort_unstable();
    let order: Vec<Txn> = commits.iter().map(|(_, at)| txns[*at].clone()).collect();
    for (place, (_, at)) in commits.into_iter().enumerate() {
        let earlier = |dice: &mut Dice| (0..dice.below(place as u32 + 1) as usize).collect::<Vec<_>>();
        let snapshot: Vec<usize> = match mischief {
            0 => (0..place).collect(),
            1 | 2 => earlier(dice),
            _ => (0..place).filter(|_| dice.chance(65)).collect(),
        };
        for position in 0..order[place].ops.len() {
            let Op::Read(key, _) = order[place].ops[position] else { continue };
            let seen = match mischief {
                5 => earlier(dice),
                6 | 7 if dice.chance(40) => (0..dice.below(order.len() as u32 + 1) as usize).collect(),
                _ => snapshot.clone(),
            };
            let mut read = looked_up(&order, &seen, (place, position), key);
            if mischief == 7 && dice.chance(25) {
                spoil(dice, &mut read);
            }
            let hidden = if data == Data::Lists { 0 } else { read.len().saturating_sub(1) };
            txns[at].ops[position] = Op::Read(key, read.split_off(hidden));
        }
    }
    txns
}

/// Transactions whose reads are still empty.
fn requests(dice: &mut Dice, count: u32) -> Vec<Txn> {
    let (clients, keys, length) = (1 + dice.below(count), 1 + dice.below(3), 1 + dice.below(3));
    let (mut txns, mut values): (Vec<Txn>, _) = (Vec::new(), 1..);
    let mut index = 1;
    while index <= 2 * u64::from(count) {
        let client = dice.below(clients);
        if let Some(open) = txns.iter_mut().find(|txn| txn.client == client && txn.ended == 0) {
            open.ended = index;
        } else if txns.len() < count as usize {
            let op = |_| match (dice.below(keys), dice.chance(50)) {
                (key, true) => Op::Read(key, Vec::new()),
                (key, false) => Op::Write(key, values.next().unwrap_or_default()),
            };
            let ops = (0..length + index as u32 % 2).map(op).collect();
            let outcome = [Outcome::Fail, Outcome::Info].get(dice.below(14) as usize).copied().unwrap_or(Outcome::Ok);
            txns.push(Txn { client, called: index, ended: 0, outcome, ops });
        } else {
            continue;
        }
        index += 1;
    }
    txns
}

/// The writes to a key up to the last one that the micro-operation at a place has seen.
fn looked_up(order: &[Txn], seen: &[usize], (place, position): (usize, usize), key: u32) -> Vec<u32> {
    let (mut all, mut length) = (Vec::new(), 0);
    for (writer, txn) in order.iter().enumerate() {
        for (at, op) in txn.ops.iter().enumerate() {
            if let Op::Write(to, value) = *op
                && to == key
            {
                all.push(value);
                if seen.contains(&writer) || writer == place && at < position {
                    length = all.len();
                }
            }
        }
    }
    all[..length].to_vec()
}

fn spoil(dice: &mut Dice, read: &mut Vec<u32>) {
    match dice.below(4) {
        0 => read.push(1 + dice.below(6)),
        1 => read.reverse(),
        _ => drop(read.pop()),
    }
}
