//! Recovers, key by key: each key that took a `put` before the heal, and that every node refuses after it while others are served.

use std::collections::BTreeSet;

use super::Past;
use super::requests::{Request, healed, requests};

pub(crate) fn gone(past: &Past, settle_ns: u64) -> usize {
    let (healed, time) = (healed(past).expect("these histories have one"), |at: usize| past.ops[at].time);
    let ended = requests(past).into_iter().filter(|of| of.end.is_some());
    let (before, after): (Vec<Request>, Vec<Request>) = ended.partition(|of| of.asked < healed);
    let Some(back) = after.iter().filter_map(|of| Some(of.ok()?.0)).min() else { return 0 };
    let served = BTreeSet::from_iter(before.iter().filter(|of| of.ok().is_some()).map(|of| of.part("key").as_u64()));
    let is_gone = |key: &Option<u64>| {
        let attempts = Vec::from_iter(after.iter().filter(|of| of.part("key").as_u64() == *key));
        let end = |of: &&&Request| of.end.map(|(_, at, _)| at);
        let (Some(first), Some(last)) =
            (attempts.iter().min_by_key(end), attempts.iter().filter_map(|of| end(&of)).max())
        else {
            return false;
        };
        let is_long =
            time(last) >= time(healed) + settle_ns && time(last) >= time(first.asked.max(back)) + settle_ns / 2;
        let is_everywhere = past.nodes().iter().all(|p| attempts.iter().any(|of| of.node == *p));
        is_long && is_everywhere && attempts.iter().all(|of| of.ok().is_none())
    };
    served.into_iter().filter(is_gone).count()
}
