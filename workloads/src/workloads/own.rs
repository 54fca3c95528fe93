//! The workload whose requests a description defines. Each type of request has a [`RequestTemplate`], from which its
//! fields are drawn. Plans hold those templates, so a plan is still the only input of a run.
//!
//! A final request is one that every node gets at the end of a run.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use serde_json::{Map, Value};

use super::clients::{Clients, Turn};
use super::request::{Effect, Record, RequestType};
use super::{Asked, BASE, Bodies, Finals, Pattern, Workload};
use crate::chance::mix;
use crate::generator::Generator;
use crate::plan::{Ask, Plan, RequestTemplate};
use crate::setting::Setting;

/// The type of a request without a name. The key of each request is the position of its template.
pub(super) const REQUEST: RequestType =
    RequestType { record: Record::Reply, fields, ..RequestType::new("request", "request_ok", "") };

/// The name of the workload without requests, in which only the tests of a description run.
pub const TESTS: &str = "tests";

/// The most different requests that a final template stands for. If it has more, this many are sent, evenly spread.
pub const FINALS_MAX: u64 = 1_000;
/// The key of a final request has the template's index in this many low bits, and its own position, from 1, above them.
const TEMPLATE_BITS: u32 = 32;

pub(super) const OWN: Workload = Workload {
    name: "own",
    what: "clients send the requests that the description defines",
    asks: Ask::Own,
    finals: Finals::Once(finals),
    settles_unseen: true,
    clients: |_| Box::new(Senders),
    pattern: Pattern::Contended,
    bodies: Some(Bodies { draw, check, keys: |_| Vec::new(), smaller: |_| Vec::new() }),
    ..BASE
};

/// The workload of a description, under this name. [`crate::setting::Setting::requests`] has its requests.
pub fn own(name: &str) -> &'static Workload {
    static INTERNED: Mutex<BTreeMap<String, &Workload>> = Mutex::new(BTreeMap::new());
    interned(&INTERNED, name.to_owned(), || Workload { name: name.to_owned().leak(), ..OWN })
}

/// The type of a template's requests.
fn type_of(template: &RequestTemplate, effect: Effect) -> &'static RequestType {
    static INTERNED: Mutex<BTreeMap<(String, u8), &RequestType>> = Mutex::new(BTreeMap::new());
    interned(&INTERNED, (template.name.clone(), effect as u8), || {
        let name = template.name.clone().leak();
        let reply = format!("{}_ok", template.name).leak();
        RequestType { name, f: name, reply, effect, ..REQUEST }
    })
}

/// Creates a value once for each key, and leaks it. A process only meets a few names.
fn interned<K: Ord, T>(known: &Mutex<BTreeMap<K, &'static T>>, key: K, make: impl FnOnce() -> T) -> &'static T {
    known.lock().unwrap_or_else(PoisonError::into_inner).entry(key).or_insert_with(|| Box::leak(Box::new(make())))
}

/// Clients that send the plan's bodies. For a probe they choose a template that writes.
#[derive(Debug)]
struct Senders;

impl Clients for Senders {
    fn request(&mut self, plan: &Plan, turn: Turn) -> Asked {
        let writes = |template: &RequestTemplate| template.weight() > 0 && !template.reads;
        // If nothing writes, any reply shows that the system serves.
        let has_writes = plan.requests.iter().any(writes);
        let index = match plan.bodies.get(&turn.number).filter(|_| turn.is_planned) {
            Some(body) => template_index(plan, body),
            None => choose(&plan.requests, |template| !has_writes || writes(template), mix(plan.seed, &[turn.number])),
        };
        let Some(index) = index else { return turn.to_request() };
        let effect = if has_writes && plan.requests[index].reads { Effect::Read } else { Effect::Write };
        type_of(&plan.requests[index], effect).with(turn.number, index as u64)
    }
}

/// The position of the template that a body names.
fn template_index(plan: &Plan, body: &Value) -> Option<usize> {
    plan.requests.iter().position(|template| body["type"] == template.name)
}

/// Chooses among the templates that fit, by their weights and the number `random`. Returns the index of one.
fn choose(templates: &[RequestTemplate], fits: impl Fn(&RequestTemplate) -> bool, random: u64) -> Option<usize> {
    let weight = |template: &RequestTemplate| if fits(template) { u64::from(template.weight()) } else { 0 };
    let mut roll = random.checked_rem(templates.iter().map(weight).sum())?;
    for (index, template) in templates.iter().enumerate() {
        if roll < weight(template) {
            return Some(index);
        }
        roll -= weight(template);
    }
    None
}

/// Whether this is the key of a final request.
pub(super) fn is_final(key: u64) -> bool {
    key >> TEMPLATE_BITS > 0
}

/// The fields of a request. They are in the plan, except for a probe or a final request.
fn fields(plan: &Plan, number: u64, key: u64) -> Value {
    let drawn = || {
        let template = plan.requests.get(key as u32 as usize)?;

        // A probe gets random values. A final request gets one of the template's combinations, evenly spread.
        let Some(nth) = (key >> TEMPLATE_BITS).checked_sub(1) else {
            return Some(template.instance(number, mix(plan.seed, &[number, key])));
        };
        let count = u128::from(template.combinations());
        Some(template.combination(number, (u128::from(nth) * count / count.min(FINALS_MAX.into())) as u64))
    };
    let mut body = plan.bodies.get(&number).cloned().or_else(drawn).unwrap_or_else(|| Map::new().into());
    body.as_object_mut().map(|fields| fields.shift_remove("type"));
    body
}

/// Each final request goes to every node, with each combination of its fields' values.
fn finals(plan: &Plan) -> Vec<(usize, Asked)> {
    // Far from the numbers of probes, which follow those of the plan.
    let mut number = plan.operations.iter().map(|operation| operation.number).max().unwrap_or(0) + 1_000_000;
    let mut finals = Vec::new();
    for (template, at) in plan.requests.iter().zip(0..).filter(|(template, _)| template.is_final) {
        let request_type = type_of(template, Effect::Read);
        for nth in 1..=template.combinations().min(FINALS_MAX) {
            for node in 0..plan.nodes.len() {
                finals.push((node, request_type.with(number, nth << TEMPLATE_BITS | at)));
                number += 1;
            }
        }
    }
    finals
}

/// Copies the description's templates into the plan, and draws a body for each operation.
fn draw(plan: &mut Plan, setting: &Setting, rng: &mut Generator) {
    plan.requests.clone_from(&setting.requests);
    for operation in &plan.operations {
        if let Some(at) = choose(&plan.requests, |_| true, rng.random_range(0..u64::MAX)) {
            let body = plan.requests[at].instance(operation.number, rng.random_range(0..u64::MAX));
            plan.bodies.insert(operation.number, body);
        }
    }
}

fn check(plan: &Plan, _: Ask, body: Option<&Value>) -> Result<(), String> {
    match body.filter(|body| template_index(plan, body).is_some()).and_then(Value::as_object) {
        Some(fields) => RequestTemplate::check_names(fields),
        None => Err("needs a body whose `type` is one of the plan's `requests`".to_owned()),
    }
}
