//! A queue: every dequeue against every enqueue.

use std::collections::BTreeMap;

use serde_json::Value;
use temblor_checkers::op::Kind;

use super::Past;
use super::requests::{Request, healed, requests};

/// A successful dequeue.
struct Got<'a> {
    node: u16,
    asked: usize,
    at: usize,
    value: &'a Value,
}

fn enqueues<'a>(asked: &[Request<'a>], value: &Value) -> Vec<Request<'a>> {
    asked.iter().filter(|it| it.f == "enqueue" && it.may_be() && it.part("value") == value).cloned().collect()
}

fn replies<'a>(past: &Past<'a>) -> Vec<Got<'a>> {
    let got = |it: Request<'a>| it.ok().map(|(at, of)| Got { node: it.node, asked: it.asked, at, value: &of["value"] });
    requests(past).into_iter().filter(|request| request.f == "dequeue").filter_map(got).collect()
}

fn elements<'a>(past: &Past<'a>) -> Vec<Got<'a>> {
    replies(past).into_iter().filter(|got| !got.value.is_null()).collect()
}

/// Where the dequeues without a reply began.
fn unanswered(past: &Past) -> Vec<usize> {
    let is_open = |it: &Request| it.f == "dequeue" && it.end.is_none_or(|(kind, ..)| kind == Kind::Info);
    requests(past).into_iter().filter(is_open).map(|request| request.asked).collect()
}

fn copies(asked: &[Request], got: &Got) -> usize {
    enqueues(asked, got.value).iter().filter(|enqueue| enqueue.asked < got.at).count()
}

pub(super) fn invented(past: &Past) -> bool {
    let asked = &requests(past);
    elements(past).iter().any(|got| copies(asked, got) == 0)
}

pub(super) fn repeated(past: &Past) -> bool {
    let (all, asked) = (elements(past), &requests(past));
    let times = |got: &Got| all.iter().filter(|other| other.value == got.value && other.at <= got.at).count();
    all.iter().any(|got| copies(asked, got) > 0 && times(got) > copies(asked, got))
}

pub(super) fn overtaken(past: &Past) -> bool {
    let (all, asked) = (elements(past), &requests(past));
    let is_invented = |value: &Value| all.iter().any(|got| got.value == value && copies(asked, got) == 0);
    let overtakes = |late: &Got, early: &Value| {
        let is_before = |ok: usize| enqueues(asked, late.value).iter().all(|enqueue| ok < enqueue.asked);
        all.iter().filter(|got| got.value == early).all(|got| late.at < got.asked)
            && enqueues(asked, early).iter().filter_map(Request::ok).any(|(ok, _)| is_before(ok))
    };
    let genuine: Vec<&Got> = all.iter().filter(|got| !is_invented(got.value)).collect();
    let first_passed = |early: &Value| genuine.iter().filter(|late| overtakes(late, early)).map(|late| late.at).min();
    let passed: BTreeMap<String, usize> =
        genuine.iter().filter_map(|early| Some((early.value.to_string(), first_passed(early.value)?))).collect();
    // Whether more elements were overtaken by some line than dequeues without a reply can have held.
    let held = |by: &usize| unanswered(past).iter().filter(|asked| *asked < by).count();
    passed.values().any(|by| passed.values().filter(|at| *at <= by).count() > held(by))
}

pub(super) fn lost(past: &Past) -> bool {
    let (replies, healed) = (replies(past), healed(past).expect("tests heal"));
    let last = |node: u16| replies.iter().filter(|got| got.node == node).max_by_key(|got| got.asked);
    let emptied = |node| last(node).filter(|got| got.value.is_null() && got.asked > healed).map(|got| got.asked);
    let Some(emptied) = (0..past.header.nodes.len() as u16).map(emptied).min().flatten() else { return false };
    let is_due = |it: &Request| it.f == "enqueue" && it.ok().is_some_and(|(ok, _)| ok < emptied);
    let mut left: Vec<&Value> = requests(past).iter().filter(|it| is_due(it)).map(|it| it.part("value")).collect();
    for got in &replies {
        if let Some(at) = left.iter().position(|value| *value == got.value) {
            left.remove(at);
        }
    }
    left.len() > unanswered(past).len()
}
