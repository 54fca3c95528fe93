//! The properties of logs and locks, checked by definition on the clients' replies.

use std::collections::BTreeMap;

use serde_json::Value;

use super::clients::Call;
use super::{MS, Network};

/// What is wrong with the logs. Offsets are dense here, so that a poll has all from the offset that it was asked for.
pub(crate) fn of_logs(network: &Network) -> Vec<String> {
    let (mut wrong, mut messages) = (Vec::new(), BTreeMap::new());
    let mut note = |key: &str, offset: &Value, message: &Value, wrong: &mut Vec<String>| {
        let offset = offset.as_u64().unwrap();
        if *messages.entry((key.to_owned(), offset)).or_insert_with(|| message.clone()) != *message {
            wrong.push(format!("offsets-unique: {key} at {offset}"));
        }
    };
    for (call, answer) in done(network) {
        match call.kind.as_str() {
            "send" => note(call.body["key"].as_str().unwrap(), &answer["offset"], &call.body["msg"], &mut wrong),
            "poll" => {
                for (key, page) in answer["msgs"].as_object().unwrap() {
                    let (from, page) = (call.body["offsets"][key].as_u64().unwrap(), page.as_array().unwrap());
                    page.iter().for_each(|pair| note(key, &pair[0], &pair[1], &mut wrong));
                    if !page.iter().zip(from..).all(|(pair, due)| pair[0] == due) {
                        wrong.push(format!("polls-in-order: {key} from {from} gives {page:?}"));
                    }
                }
            }
            _ => {}
        }
    }
    wrong
}

/// What is wrong with the locks. A client holds one from the answer until it asks to release it, or until its lease has run out.
pub(crate) fn of_locks(network: &Network) -> Vec<String> {
    let mut wrong = Vec::new();
    let acquired: Vec<(&Call, u64, u64)> = done(network)
        .filter(|(call, _)| call.kind == "acquire")
        .map(|(call, answer)| (call, call.answered.as_ref().unwrap().0, answer["token"].as_u64().unwrap()))
        .collect();
    let end = |(call, _, token): &(&Call, u64, u64)| {
        let releases = |other: &&Call| other.kind == "release" && other.body["token"] == *token;
        let released = network.calls.iter().find(releases).map_or(u64::MAX, |release| release.invoked);
        released.min(call.invoked + call.body["lease_ms"].as_u64().unwrap() * MS)
    };
    for one in &acquired {
        for other in
            acquired.iter().filter(|other| !std::ptr::eq(other.0, one.0) && other.0.body["key"] == one.0.body["key"])
        {
            if one.1 <= other.1 && other.1 < end(one) && other.1 < end(other) {
                wrong.push(format!("mutual-exclusion: {} and {}", one.2, other.2));
            }
            if one.1 < other.0.invoked && one.2 >= other.2 {
                wrong.push(format!("fencing: token {} comes after {}", other.2, one.2));
            }
        }
    }
    for (release, _) in done(network).filter(|(call, _)| call.kind == "release") {
        let newer = |(call, at, token): &&(&Call, u64, u64)| {
            call.body["key"] == release.body["key"]
                && *at < release.invoked
                && release.body["token"].as_u64() < Some(*token)
        };
        wrong.extend(acquired.iter().find(newer).map(|newer| format!("fencing: {release:?} after {}", newer.2)));
    }
    wrong
}

/// The calls that took effect, with their answers.
fn done(network: &Network) -> impl Iterator<Item = (&Call, &Value)> {
    let done = network.calls.iter().filter(|call| call.is_ok());
    done.map(|call| (call, &call.answered.as_ref().unwrap().1))
}
