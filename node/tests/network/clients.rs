//! Clients of a replicated service: what they ask, when they are answered, and whether some order of it all makes sense.

use std::collections::{BTreeMap, HashSet};

use serde_json::{Value, json};

use super::{MS, Network};
use temblor_node::request::Request;

/// A client's request and its result.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub kind: String,
    pub body: Value,
    pub invoked: u64,
    /// When it was answered, and with which body.
    pub answered: Option<(u64, Value)>,
}

impl Call {
    /// Whether it is known to have taken effect.
    pub(crate) fn is_ok(&self) -> bool {
        self.answered.as_ref().is_some_and(|(_, body)| body["type"] != "error")
    }

    /// The error's code, if it is known to have had no effect.
    fn refused(&self) -> Option<u64> {
        let (_, body) = self.answered.as_ref()?;
        body["code"].as_u64().filter(|code| *code != 0 && *code != 13)
    }

    /// Whether nobody knows what became of it.
    fn is_open(&self) -> bool {
        !self.is_ok() && self.refused().is_none()
    }
}

impl Network {
    /// A client asks a node for something; the number of its request.
    pub(crate) fn ask(&mut self, node: u32, kind: &str, body: Value) -> usize {
        self.calls.push(Call { kind: kind.to_owned(), body: body.clone(), invoked: self.now, answered: None });
        let number = self.calls.len() - 1;
        let request = Request { number: number as u64, kind: kind.to_owned(), body };
        self.step(node, |stack, now| stack.ask(now, request.packet()));
        number
    }

    /// Asks, and waits for the answer, for two seconds at most.
    pub(crate) fn ask_and_wait(&mut self, node: u32, kind: &str, body: Value) -> Value {
        let number = self.ask(node, kind, body);
        for _ in 0..2_000 {
            match &self.calls[number].answered {
                Some((_, body)) => return body.clone(),
                None => self.run_for(MS),
            }
        }
        Value::Null
    }

    /// A client writes a key, and waits.
    pub(crate) fn write(&mut self, node: u32, value: u64) -> Value {
        self.ask_and_wait(node, "write", json!({ "key": 4, "value": value }))
    }

    /// A client reads a key, and waits.
    pub(crate) fn read(&mut self, node: u32) -> Value {
        self.ask_and_wait(node, "read", json!({ "key": 4 }))["value"].clone()
    }
}

/// Whether the calls that concern each key have an order that respects time, and in which every answer is right (Herlihy and Wing
/// 1990), by trying all orders.
pub(crate) fn linearizable(network: &Network) -> Result<(), String> {
    let mut by_key: BTreeMap<String, Vec<&Call>> = BTreeMap::new();
    for call in &network.calls {
        by_key.entry(call.body["key"].to_string()).or_default().push(call);
    }
    for (key, calls) in by_key {
        let calls: Vec<&Call> = calls.into_iter().filter(|call| !(call.is_open() && call.kind == "read")).collect();
        assert!(calls.len() <= 128, "too many calls for brute force");
        let mut tried = HashSet::new();
        if !goes_on(&calls, 0, &Value::Null, &mut tried) {
            let calls: Vec<String> = calls.iter().map(|call| format!("{call:?}")).collect();
            return Err(format!("linearizable: key {key}\n{}", calls.join("\n")));
        }
    }
    Ok(())
}

/// Whether those that are not in `done` fit behind a state.
fn goes_on(calls: &[&Call], done: u128, state: &Value, tried: &mut HashSet<(u128, String)>) -> bool {
    let left = || (0..calls.len()).filter(|at| done & 1 << at == 0);
    if left().all(|at| calls[at].is_open()) {
        return true;
    }
    if !tried.insert((done, state.to_string())) {
        return false;
    }
    let first_end = left().filter(|at| !calls[*at].is_open()).map(|at| calls[at].answered.as_ref().unwrap().0).min();
    let next: Vec<usize> = left().filter(|at| first_end.is_none_or(|end| calls[*at].invoked <= end)).collect();
    next.into_iter()
        .any(|at| after(calls[at], state).is_some_and(|state| goes_on(calls, done | 1 << at, &state, tried)))
}

/// The register after a call; none where the call's answer does not fit.
fn after(call: &Call, state: &Value) -> Option<Value> {
    let (body, refused) = (&call.body, call.refused());
    match call.kind.as_str() {
        "read" => (call.answered.as_ref()?.1["value"] == *state).then(|| state.clone()),
        "write" => Some(body["value"].clone()),
        _ if refused == Some(20) => state.is_null().then(|| state.clone()),
        _ if refused == Some(22) => (!state.is_null() && body["from"] != *state).then(|| state.clone()),
        _ => (body["from"] == *state).then(|| body["to"].clone()),
    }
}
