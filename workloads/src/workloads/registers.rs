//! The `lin-kv` workload: reads, writes and compare-and-sets of registers. A client expects the value that it saw last.

use std::collections::BTreeMap;

use super::clients::{Clients, Completion, EMPTY_CONTEXT, Outcome, Reaction, RunState, Turn};
use super::request::{Effect, RequestType, request};
use super::storage::{Access, SUBSTITUTES_MAX, Storage};
use super::{Asked, BASE, Finals, Pattern, RequestContext, Workload};
use crate::plan::{Ask, Operation, Plan};

pub(super) const READ: RequestType = RequestType {
    effect: Effect::ReadKey,
    result: Some("value"),
    returned: |value| vec![value],
    ..request!("read", "linearizable")
};
pub(super) const WRITE: RequestType = RequestType { large: &["value"], ..request!("write", "linearizable") };
pub(super) const CAS: RequestType = RequestType { large: &["from", "to"], ..request!("cas", "linearizable") };
pub(super) const DELETE: RequestType = request!("delete", "linearizable");

pub(super) const LIN_KV: Workload = Workload {
    name: "lin-kv",
    what: "concurrent clients read, write, and compare-and-set the same few keys",
    asks: Ask::Write,
    algorithm: "kv",
    requests: &[&READ, &WRITE, &CAS, &DELETE],
    properties: &["linearizable"],
    finals: Finals::Keys(Asked::Read),
    clients: |_| Box::<Registers>::default(),
    pattern: Pattern::Contended,
    read: Some(Ask::Read),
    storage: Some(Storage {
        accesses,
        substitutes_max: SUBSTITUTES_MAX,
        has_blind_writes: true,
        ..Storage::cumulative(Asked::Read)
    }),
    ..BASE
};

fn accesses(_: &Plan, asked: Asked) -> Vec<(u64, Access)> {
    match asked {
        Asked::Read(key) => vec![(key, Access::Read)],
        Asked::Write { key, .. } | Asked::Cas { key, .. } => vec![(key, Access::Overwrite)],
        Asked::Delete(key) => vec![(key, Access::Delete)],
        _ => Vec::new(),
    }
}

/// What the clients have learned about the registers.
#[derive(Debug, Default)]
struct Registers {
    /// The last value that a client wrote to a register or read from it, by client and key.
    value_by_client: BTreeMap<(u32, u64), u64>,
    /// For each key, the client that was the last to write or read it, and the value.
    latest_by_key: BTreeMap<u64, (u32, u64)>,
}

impl Clients for Registers {
    fn request(&mut self, plan: &Plan, turn: Turn) -> Asked {
        let Turn { client, number, key, .. } = turn;
        let asked = turn.to_request_with(RequestContext {
            value: self.value_by_client.get(&(client, key)).copied(),
            ..EMPTY_CONTEXT
        });

        // In a strict plan, a cas may expect a value that its client has not seen, as in Maelstrom: a guess, or the
        // latest value that any client saw.
        let guess = number.saturating_sub(1);
        let latest = self.latest_by_key.get(&key).map(|(_, value)| *value);
        match (asked, turn.corner_case(plan).filter(|_| turn.ask == Ask::Cas)) {
            (_, None) | (Asked::Cas { .. }, Some(0..=2)) => asked,
            (_, Some(3..=5)) => Asked::Cas { key, from: guess, to: number },
            (_, Some(_)) => Asked::Cas { key, from: latest.unwrap_or(guess), to: number },
        }
    }

    /// Gives a cas to the client that saw the register last. Otherwise nearly every cas would fail.
    fn preferred(&self, operation: &Operation) -> Option<u32> {
        self.latest_by_key.get(&operation.key).filter(|_| operation.ask == Ask::Cas).map(|(client, _)| *client)
    }

    fn completed(&mut self, &Completion { client, asked, outcome, .. }: &Completion<'_>, _: &RunState<'_>) -> Reaction {
        match (asked, outcome) {
            (Asked::Write { key, value } | Asked::Cas { key, to: value, .. }, Outcome::Done(_)) => {
                self.record_value(client, key, value);
            }
            (Asked::Read(key), Outcome::Done(value)) => {
                if let Some(number) = value.as_u64() {
                    self.record_value(client, key, number);
                }
            }
            // The client reads the register again before its next cas.
            (Asked::Delete(key), Outcome::Done(_)) | (Asked::Cas { key, .. }, Outcome::Refused) => {
                self.value_by_client.remove(&(client, key));
            }
            _ => {}
        }
        Reaction::default()
    }
}

impl Registers {
    fn record_value(&mut self, client: u32, key: u64, value: u64) {
        self.value_by_client.insert((client, key), value);
        self.latest_by_key.insert(key, (client, value));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Ask, Asked, Outcome, Registers};
    use crate::workloads::tests::{asked, complete};

    #[test]
    fn a_cas_expects_what_its_own_client_saw_last() {
        let clients = &mut Registers::default();
        complete(clients, 1, Asked::Read(4), Outcome::Done(&json!(9)));
        complete(clients, 2, Asked::Write { key: 4, value: 10 }, Outcome::Done(&json!(null)));
        let cas = Asked::Cas { key: 4, from: 9, to: 17 };
        assert_eq!(asked(clients, 1, Ask::Cas), cas);
        complete(clients, 1, cas, Outcome::Refused);
        assert_eq!(asked(clients, 1, Ask::Cas), Asked::Read(4));
        assert_eq!(asked(clients, 2, Ask::Cas), Asked::Cas { key: 4, from: 10, to: 17 });
    }
}
