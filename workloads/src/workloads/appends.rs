//! The `appends` workload, for any store that can add a record and list them all. It has the requests of a set, at a
//! rate that suits a slow store.

use serde_json::{Value, json};

use super::clients::{Clients, Completion, Reaction, RunState, Turn};
use super::sets::{ADD, Contents, READ};
use super::storage::Storage;
use super::{Asked, BASE, Bodies, Finals, Pattern, Workload};
use crate::generator::Generator;
use crate::plan::{Ask, Plan};
use crate::setting::Setting;

/// One request in this many is a read.
const REQUESTS_PER_READ: u32 = 8;

pub(super) const APPENDS: Workload = Workload {
    name: "appends",
    what: "a few clients append numbers to a store that may be slow, and list them occasionally and at the end",
    asks: Ask::Own,
    requests: &[&ADD, &READ],
    finals: Finals::Content(Asked::Content),
    clients: |_| Box::new(Appenders),
    pattern: Pattern::Contended,
    bodies: Some(Bodies { draw, check, keys: |_| vec![0], smaller: |_| Vec::new() }),
    storage: Some(Storage::cumulative(|_| Asked::Content)),
    ..BASE
};

#[derive(Debug)]
struct Appenders;

impl Clients for Appenders {
    fn request(&mut self, plan: &Plan, turn: Turn) -> Asked {
        match turn.is_planned && plan.bodies.get(&turn.number) == Some(&body(READ.name)) {
            true => Asked::Content,
            false => Asked::Add(turn.number),
        }
    }

    fn completed(&mut self, completion: &Completion<'_>, run: &RunState<'_>) -> Reaction {
        Contents(Ask::Add).completed(completion, run)
    }
}

fn body(kind: &str) -> Value {
    json!({ "type": kind })
}

fn draw(plan: &mut Plan, _: &Setting, rng: &mut Generator) {
    // A late reply is usual here, and further clients would only pile up behind it.
    plan.overdue_us = None;
    for operation in &plan.operations {
        let reads = operation.number > 1 && rng.random_range(0..REQUESTS_PER_READ) == 0;
        plan.bodies.insert(operation.number, body(if reads { READ.name } else { ADD.name }));
    }
}

fn check(_: &Plan, _: Ask, actual: Option<&Value>) -> Result<(), String> {
    let add = body(ADD.name);
    let read = body(READ.name);
    if actual == Some(&add) || actual == Some(&read) { Ok(()) } else { Err(format!("needs the body {add} or {read}")) }
}
