//! Recognizes the probes that temblor sends after the heal, to see that the nodes still work. Diagrams of whole runs
//! leave them out.

use std::collections::BTreeSet;

use serde_json::Value;
use temblor_checkers::op::{Event, Kind, Message, Op, Other, Process};

/// The probes of a history that is being read.
#[derive(Default)]
pub(super) struct Probes {
    /// Whether the heal has completed.
    is_healed: bool,
    /// The numbers of the messages and card payments that probes asked for.
    numbers: BTreeSet<Message>,
    /// The clients whose latest request is a probe.
    clients: BTreeSet<u32>,
    /// The card and the amount of charges.
    charges: Vec<(Option<Value>, Option<Value>)>,
}

impl Probes {
    /// Records an op, and returns whether it belongs to a probe.
    pub(super) fn observe(&mut self, op: &Op) -> bool {
        match (&op.process, &op.event) {
            (Process::Nemesis, Event::Other(other)) => {
                self.is_healed |= other.f == "heal" && op.kind == Kind::Ok;
                false
            }
            (Process::Client(client), event) => {
                if op.kind == Kind::Invoke {
                    self.record_request(*client, event);
                }
                self.clients.contains(client)
            }
            (_, Event::Broadcast(message) | Event::Deliver { message, .. }) => self.asked_for(*message),
            (_, Event::Other(other)) => other.f == "charged" && self.charges.contains(&card_and_amount(other)),
            _ => false,
        }
    }

    /// Whether a probe asked for the message or the charge with this number.
    pub(crate) fn asked_for(&self, number: Message) -> bool {
        self.numbers.contains(&number)
    }

    /// Records a client's request. A read after the heal is not treated as a probe, since it shows what the nodes hold
    /// in the end.
    fn record_request(&mut self, client: u32, event: &Event) {
        let is_read = matches!(event, Event::Other(other) if matches!(other.f.as_str(), "read" | "ledger"));
        if !self.is_healed || is_read {
            self.clients.remove(&client);
            return;
        }
        self.clients.insert(client);
        match event {
            Event::Request { message, .. } => drop(self.numbers.insert(*message)),
            Event::Other(other) if other.f == "charge" => {
                self.numbers.extend(other.value.get("charge").and_then(Value::as_u64));
                self.charges.push(card_and_amount(other));
            }
            _ => {}
        }
    }
}

fn card_and_amount(other: &Other) -> (Option<Value>, Option<Value>) {
    (other.value.get("card").cloned(), other.value.get("amount").cloned())
}
