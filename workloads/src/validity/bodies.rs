//! Checks the bodies of requests. Each workload defines which it needs.

use std::collections::BTreeSet;

use super::{Flaw, Place};
use crate::plan::{Ask, Plan};
use crate::workloads;

/// The most bytes of a body, so that its ops fit the lines of a history.
const SIZE_MAX: usize = 256 << 10;

pub(super) fn check(plan: &Plan) -> Result<(), Flaw> {
    plan.requests
        .iter()
        .try_for_each(|template| template.check().map_err(|what| Place::Whole("requests").flaw(what)))?;

    // Each operation's body must suit its request. The errors continue a sentence that begins with the request.
    let workload = workloads::of_plan(plan);
    for (at, operation) in plan.operations.iter().enumerate() {
        let body = plan.bodies.get(&operation.number);
        let checked = match workload.bodies.filter(|_| operation.ask.principal() == workload.asks) {
            _ if body.is_some_and(|body| approximate_size(body) > SIZE_MAX) => {
                Err(format!("is larger than {SIZE_MAX} bytes"))
            }
            Some(bodies) => (bodies.check)(plan, operation.ask, body),
            None if operation.ask == Ask::Renew => body.map_or(Ok(()), check_renewals),
            None if body.is_some() => Err("has no body".to_owned()),
            None => Ok(()),
        };
        checked.map_err(|what| {
            Place::Operation(at).flaw(format!("`{}` {} {what}", operation.ask.name(), operation.number))
        })?;
    }

    // Each body must belong to an operation.
    if plan.bodies.is_empty() {
        return Ok(());
    }
    let numbers: BTreeSet<u64> = plan.operations.iter().map(|operation| operation.number).collect();
    match plan.bodies.keys().find(|number| !numbers.contains(number)) {
        Some(number) => Err(Place::Whole("bodies").flaw(format!("no operation has the number {number}"))),
        None => Ok(()),
    }
}

fn check_renewals(body: &serde_json::Value) -> Result<(), String> {
    let is_right = body.as_object().is_some_and(|fields| fields.len() == 1) && body["renewals"].as_u64() > Some(0);
    if is_right { Ok(()) } else { Err(r#"has a body that is not like {"renewals":30}"#.to_owned()) }
}

/// Roughly the length of a value as JSON, without writing it.
fn approximate_size(value: &serde_json::Value) -> usize {
    match value {
        serde_json::Value::Array(items) => 2 + items.iter().map(approximate_size).sum::<usize>(),
        serde_json::Value::Object(fields) => {
            fields.iter().map(|(name, field)| name.len() + 4 + approximate_size(field)).sum()
        }
        serde_json::Value::String(text) => text.len() + 3,
        _ => 8,
    }
}
