//! Acknowledged writes survive: each of them is looked for in the final read of each node.

use serde_json::Value;
use temblor_checkers::op::Kind;

use super::Past;
use super::reads::final_reads;
use super::requests::{Request, healed, requests};

pub(super) fn lost(past: &Past, drained: Kind) -> usize {
    let all = requests(past);
    let mut writes: Vec<_> = all.iter().filter(|of| ["add", "send"].contains(&of.f)).filter_map(Request::ok).collect();
    writes.sort_by_key(|(at, _)| *at);
    let is_same = |one: &Value, other: &Value| ["element", "key", "msg"].iter().all(|name| one[name] == other[name]);
    let is_first =
        |(at, write): &&(usize, &Value)| !writes.iter().any(|(before, other)| before < at && is_same(write, other));
    let writes = writes.iter().filter(is_first).filter(|(_, write)| write.get("delta").is_none());
    writes.filter(|(at, write)| is_lost(past, drained, *at, write)).count()
}

fn is_lost(past: &Past, drained: Kind, acknowledged: usize, write: &Value) -> bool {
    let all = requests(past);
    let correct: Vec<u16> = past.nodes().into_iter().filter(|node| past.correct(*node)).collect();
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let returns = |read: &Request| {
        read.ok().is_some_and(|(_, found)| match write["key"].as_str() {
            Some(key) => list(&found["msgs"][key]).iter().any(|pair| pair[1] == write["msg"]),
            None => list(&found["value"]).contains(&write["element"]),
        })
    };
    let is_final = |read: &&Request| match (write["key"].as_str(), read.ok()) {
        (Some(key), Some((_, found))) => {
            let (from, offset) = (found["offsets"][key].as_i64(), write["offset"].as_i64());
            let last = list(&found["msgs"][key]).iter().map(|pair| pair[0].as_i64()).max();
            let covers = from.is_some() && from <= offset && last.is_none_or(|last| offset <= last);
            read.f == "poll" && covers && healed(past).is_some_and(|healed| read.asked > healed)
        }
        _ => final_reads(past).iter().any(|(asked, ..)| *asked == read.asked),
    };
    let last_of = |node: &u16| {
        all.iter().filter(|read| read.node == *node).filter(is_final).max_by_key(|read| read.ok().map(|ok| ok.0))
    };
    let finals: Vec<&Request> = correct.iter().filter_map(last_of).collect();
    let later: Vec<usize> = finals.iter().map(|read| read.asked).filter(|asked| *asked > acknowledged).collect();
    let seen = all.iter().filter(|read| returns(read)).map(|read| read.asked).max();
    let since_ns = seen.zip(healed(past)).map(|(seen, healed)| past.ops[seen.max(healed)].time);
    let far_ns = 2_000 * past.header.settle_us.expect("tests have it");
    let is_long_gone = since_ns.is_some_and(|since| later.iter().all(|asked| past.ops[*asked].time > since + far_ns));
    let is_nowhere = drained == Kind::Ok && later.len() == correct.len();
    !finals.iter().any(|read| returns(read)) && !later.is_empty() && (is_nowhere || is_long_gone)
}
