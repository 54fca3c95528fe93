//! A bank: every read, and every choice of the transfers that may have happened.

use serde_json::Value;

use super::Past;
use super::requests::{Request, healed, requests};

fn balances(map: &Value) -> Vec<i64> {
    map.as_object().expect("tests have maps").values().map(|balance| balance.as_i64().unwrap()).collect()
}

fn opening(past: &Past) -> Vec<i64> {
    balances(past.header.initially.as_ref().expect("tests say how the accounts open"))
}

/// Each successful read, with the place of its reply and its balances.
fn reads<'a>(past: &Past<'a>) -> Vec<(Request<'a>, usize, Vec<i64>)> {
    let read = |read: Request<'a>| read.ok().map(|(at, value)| (read, at, balances(&value["balances"])));
    requests(past).into_iter().filter(|request| request.f == "balances").filter_map(read).collect()
}

pub(super) fn wrong_total(past: &Past) -> bool {
    reads(past).iter().any(|(.., found)| found.iter().sum::<i64>() != opening(past).iter().sum::<i64>())
}

pub(super) fn overdrawn(past: &Past) -> bool {
    reads(past).iter().any(|(.., found)| found.iter().any(|balance| *balance < 0))
}

pub(super) fn misfit(past: &Past) -> bool {
    let (reads, healed) = (reads(past), healed(past).expect("tests heal"));
    let is_final = |read: &Request, at: usize| {
        read.asked > healed && !reads.iter().any(|(other, end, _)| other.node == read.node && *end > at)
    };
    reads.iter().filter(|(read, at, _)| is_final(read, *at)).any(|(read, at, found)| {
        let mut possible = vec![opening(past)];
        for transfer in requests(past).iter().filter(|it| it.f == "transfer" && it.may_be() && it.asked < *at) {
            let [from, to, amount] = ["from", "to", "amount"].map(|name| transfer.part(name).as_i64().unwrap());
            let mut after = possible.clone();
            for balances in &mut after {
                balances[from as usize] -= amount;
                balances[to as usize] += amount;
            }
            if transfer.ok().is_some_and(|(ok, _)| ok < read.asked) {
                possible.clear();
            }
            possible.extend(after);
        }
        (0..found.len()).any(|account| possible.iter().all(|balances| balances[account] != found[account]))
    })
}
