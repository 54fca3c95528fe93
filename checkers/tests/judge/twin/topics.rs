//! Logs to which clients append: every offset, message and poll, one by one.

use std::collections::BTreeSet;

use serde_json::Value;

use super::Past;
use super::requests::{Request, binds, healed, requests};

/// A line says that a message stands at an offset of a log.
#[derive(Clone, Debug)]
struct Said {
    key: String,
    offset: i64,
    message: String,
    at: usize,
    node: u16,
    /// Whether that was an acknowledgement; else a poll.
    acknowledged: bool,
}

/// What one poll returned of one log: from which offset it was asked for, and the offsets.
struct Poll<'a> {
    key: String,
    from: Option<i64>,
    offsets: Vec<i64>,
    request: Request<'a>,
}

fn pairs(value: &Value) -> Vec<(i64, String)> {
    let pairs = value.as_array().into_iter().flatten();
    pairs.map(|pair| (pair[0].as_i64().expect("tests have offsets"), pair[1].to_string())).collect()
}

fn polls<'a>(past: &Past<'a>) -> Vec<Poll<'a>> {
    let mut polls = Vec::new();
    for request in requests(past).into_iter().filter(|request| request.f == "poll") {
        let Some((_, value)) = request.ok() else { continue };
        let keys = |name: &str| value[name].as_object().into_iter().flatten().map(|(key, _)| key.clone()).collect();
        let keys: BTreeSet<String> = BTreeSet::union(&keys("offsets"), &keys("msgs")).cloned().collect();
        for key in keys {
            let offsets = pairs(&value["msgs"][&key]).into_iter().map(|(offset, _)| offset).collect();
            polls.push(Poll { from: value["offsets"][&key].as_i64(), offsets, request: request.clone(), key });
        }
    }
    polls
}

fn said(past: &Past) -> Vec<Said> {
    let mut all = Vec::new();
    for request in requests(past) {
        let (node, Some((at, value))) = (request.node, request.ok()) else { continue };
        if request.f == "send" {
            let (key, message) = (value["key"].as_str().expect("tests have keys").to_owned(), value["msg"].to_string());
            let offset = value["offset"].as_i64().expect("tests have offsets");
            all.push(Said { key, offset, message, at, node, acknowledged: true });
        }
        for (key, list) in value["msgs"].as_object().into_iter().flatten().filter(|_| request.f == "poll") {
            let said = |(offset, message)| Said { key: key.clone(), offset, message, at, node, acknowledged: false };
            all.extend(pairs(list).into_iter().map(said));
        }
    }
    all.sort_by_key(|said| said.at);
    all
}

/// Requests to append a message to a log.
fn sends<'a>(past: &Past<'a>, key: &str, message: &str) -> Vec<Request<'a>> {
    let message: Value = serde_json::from_str(message).expect("messages are compared as JSON");
    let mut sends = requests(past);
    sends.retain(|send| send.f == "send" && send.part("key") == key && *send.part("msg") == message);
    sends
}

pub(super) fn offsets_unique(past: &Past) -> Vec<Option<u16>> {
    let all: BTreeSet<(String, i64, String)> =
        said(past).into_iter().map(|said| (said.key, said.offset, said.message)).collect();
    let offsets: BTreeSet<(&str, i64)> = all.iter().map(|(key, offset, _)| (key.as_str(), *offset)).collect();
    let messages: BTreeSet<(&str, &str)> =
        all.iter().map(|(key, _, message)| (key.as_str(), message.as_str())).collect();
    let twice = |(key, message): &(&str, &str)| {
        let offsets = all.iter().filter(|(k, _, m)| (k.as_str(), m.as_str()) == (*key, *message)).count();
        let allowed = sends(past, key, message).iter().filter(|send| send.may_be() && send.question.is_some()).count();
        offsets.saturating_sub(allowed.max(1))
    };
    vec![None; all.len() - offsets.len() + messages.iter().map(twice).sum::<usize>()]
}

pub(super) fn polls_invent_nothing(past: &Past) -> Vec<Option<u16>> {
    let strange = |said: &Said| {
        let sends = sends(past, &said.key, &said.message);
        let is_sent = sends.iter().any(|send| send.question.is_some() && send.asked < said.at);
        let is_aborted = !past.header.promises.contains_key("no-lost-message") && !sends.iter().any(Request::may_be);
        !said.acknowledged && (!is_sent || is_aborted)
    };
    let strange: BTreeSet<(String, String)> =
        said(past).into_iter().filter(strange).map(|said| (said.key, said.message)).collect();
    vec![None; strange.len()]
}

pub(super) fn polls_in_order(past: &Past) -> Vec<Option<u16>> {
    let said = said(past);
    let exists = |key: &str, offset: i64| {
        said.iter().any(|said| said.key == key && said.offset == offset && binds(past, said.node))
    };
    let (mut back, mut skips) = (0, BTreeSet::new());
    for poll in polls(past) {
        let mut highest = poll.from.map(|from| from - 1);
        for offset in poll.offsets {
            match highest {
                Some(highest) if offset <= highest => back += 1,
                Some(highest) if (highest + 1..offset).any(|skipped| exists(&poll.key, skipped)) => {
                    skips.insert((poll.key.clone(), highest, offset));
                }
                _ => {}
            }
            highest = highest.max(Some(offset));
        }
    }
    vec![None; back + skips.len()]
}

/// Of each acknowledged message and correct node: what the last final poll says that says anything of its offset.
fn ends(past: &Past) -> Vec<(Said, Vec<Option<bool>>)> {
    let Some(healed) = healed(past) else { return due(past).into_iter().map(|said| (said, Vec::new())).collect() };
    let mut polls = polls(past);
    polls.retain(|poll| poll.request.asked > healed && past.correct(poll.request.node));
    polls.sort_by_key(|poll| poll.request.ok().map(|(at, _)| at));
    let of_node = |said: &Said, node: u16| {
        let speaks = |poll: &&Poll| {
            let reaches = poll.offsets.iter().max().is_none_or(|last| *last >= said.offset);
            poll.request.node == node
                && poll.key == said.key
                && poll.from.is_some_and(|from| from <= said.offset)
                && reaches
        };
        let last = polls.iter().rfind(speaks)?;
        Some(said.at >= last.request.asked || last.offsets.contains(&said.offset))
    };
    let each = |said: Said| {
        let nodes = past.nodes().into_iter().map(|node| of_node(&said, node)).collect();
        (said, nodes)
    };
    due(past).into_iter().map(each).collect()
}

/// What has to be in the logs in the end: the first message that was said to stand at an offset, if that was acknowledged.
fn due(past: &Past) -> Vec<Said> {
    let all = said(past);
    let same = |a: &Said, b: &Said| (&a.key, a.offset) == (&b.key, b.offset);
    let mut due = Vec::new();
    for (nth, first) in all.iter().enumerate().filter(|(nth, first)| !all[..*nth].iter().any(|said| same(said, first)))
    {
        let ack =
            all[nth..].iter().find(|said| said.acknowledged && same(said, first) && said.message == first.message);
        due.extend(ack.filter(|ack| binds(past, ack.node)).cloned());
    }
    due
}

pub(super) fn log_complete(past: &Past) -> Vec<Option<u16>> {
    let lost = |(said, ends): (Said, Vec<Option<bool>>)| {
        let nodes = ends.into_iter().filter(|end| *end == Some(false)).count();
        vec![Some(said.node); nodes]
    };
    ends(past).into_iter().flat_map(lost).collect()
}

/// Whether nobody polled some message in the end, or would have.
pub(super) fn unpolled(past: &Past) -> bool {
    ends(past).iter().any(|(_, ends)| ends.iter().all(Option::is_none))
}

pub(super) fn commits_never_ahead(past: &Past) -> Vec<Option<u16>> {
    let all = requests(past);
    let mut ahead = Vec::new();
    for list in all.iter().filter(|request| request.f == "list_committed_offsets") {
        let Some((at, value)) = list.ok() else { continue };
        for (key, offset) in value["offsets"].as_object().into_iter().flatten() {
            let commits = all.iter().filter(|request| request.f == "commit_offsets" && request.question.is_some());
            let highest =
                commits.filter(|commit| commit.asked < at).filter_map(|c| c.part("offsets")[key].as_i64()).max();
            if offset.as_i64() > Some(highest.map_or(0, |highest| highest + 1)) {
                ahead.push(None);
            }
        }
    }
    ahead
}

/// Acknowledged messages that no poll returned, each with whether some poll would have.
pub(super) fn unseen(past: &Past) -> Vec<(u16, bool)> {
    let polled: Vec<Said> = said(past).into_iter().filter(|said| !said.acknowledged).collect();
    let is_polled = |due: &Said| {
        polled.iter().any(|said| (&said.key, said.offset, &said.message) == (&due.key, due.offset, &due.message))
    };
    let mut polls = polls(past);
    polls.sort_by_key(|poll| poll.request.ok().map(|(at, _)| at));
    let ends_before = |due: &Said, node: u16| {
        let is_final = |poll: &&Poll| healed(past).is_some_and(|healed| poll.request.asked > healed);
        let last = polls.iter().filter(is_final).rfind(|poll| poll.request.node == node && poll.key == due.key);
        last.is_some_and(|last| {
            last.offsets.is_empty() && last.from.is_some_and(|from| from <= due.offset) && last.request.asked > due.at
        })
    };
    let sends = requests(past).into_iter().filter(|request| request.f == "send");
    let sent = sends.map(|send| send.end.map_or(send.asked, |(_, at, _)| at)).max();
    let ends_empty = polls.last().is_some_and(|last| last.offsets.is_empty() && Some(last.request.asked) > sent);
    let is_lost = |due: &Said| {
        polled.iter().any(|said| said.key == due.key && said.offset > due.offset)
            || past.nodes().into_iter().any(|node| past.correct(node) && ends_before(due, node))
            || healed(past).is_none() && ends_empty
    };
    due(past).iter().filter(|due| !is_polled(due)).map(|due| (due.node, is_lost(due))).collect()
}

pub(super) fn no_lost_message(past: &Past) -> Vec<Option<u16>> {
    unseen(past).into_iter().filter(|(_, is_lost)| *is_lost).map(|(node, _)| Some(node)).collect()
}

pub(super) fn sends_in_order(past: &Past) -> Vec<Option<u16>> {
    let all = requests(past);
    let sends = || all.iter().filter(|request| request.f == "send").filter_map(|send| Some((send, send.ok()?)));
    let falls = |(send, (at, value)): &(&Request, (usize, &Value))| {
        let same = sends().filter(|(other, (_, of))| {
            (other.client, other.node, &of["key"]) == (send.client, send.node, &value["key"])
        });
        let previous = same.map(|(_, reply)| reply).filter(|(other, _)| other < at).max_by_key(|(at, _)| *at);
        previous.is_some_and(|(_, previous)| previous["offset"].as_i64() > value["offset"].as_i64())
    };
    sends().filter(falls).map(|_| None).collect()
}

/// Lists in which a log's committed offset is lower than some commit that was acknowledged before they were asked for.
pub(super) fn commits_never_behind(past: &Past) -> Vec<Option<u16>> {
    let all = requests(past);
    let mut behind = Vec::new();
    for list in all.iter().filter(|request| request.f == "list_committed_offsets") {
        let Some((_, value)) = list.ok() else { continue };
        for key in value["keys"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            let is_higher = |commit: &&Request| {
                let acknowledged = commit.ok().filter(|(ok, _)| *ok < list.asked && binds(past, commit.node));
                commit.f == "commit_offsets"
                    && acknowledged
                        .is_some_and(|(_, commit)| commit["offsets"][key].as_i64() > value["offsets"][key].as_i64())
            };
            if all.iter().any(|commit| is_higher(&commit)) {
                behind.push(None);
            }
        }
    }
    behind
}
