//! Requests for echoes and ids, and lists that clients read in parts.

use serde_json::Value;

use super::Judge;
use crate::ledger::answers::RecordedReply;
use crate::ledger::faults::Moment;
use crate::op::{Kind, Names, Op, Other};

impl Judge {
    /// Takes the first part of a long list that a client reads. The `ok` has the last part.
    pub(super) fn part(&mut self, other: &Other) {
        let list = |name: &str| other.value.get(name).and_then(Value::as_array);
        let client = other.value.get("client").and_then(Value::as_u64).and_then(|client| u32::try_from(client).ok());
        let Some(client) = client else { return };
        if let Some(records) = list("ledger") {
            self.ledger.payments.read_part(client, records);
        }
        if let Some(items) = list("events").or_else(|| list("entries")) {
            self.ledger.watches.part(client, items);
        }
        if let Some(messages) = list("messages").filter(|_| self.judges_reads).or_else(|| list("value")) {
            self.ledger.reads.read_part(client, messages);
        }
    }

    /// Takes a client's op about an echo or an id.
    pub(super) fn answer(&mut self, op: &Op, client: u32, other: &Other, names: &Names) {
        let node = other.value.get("node").and_then(Value::as_str).and_then(|name| names.find(name));
        let Some(node) = node else { return };
        let answer = RecordedReply { at: Moment::of(op), client, node };
        let (answers, value) = (&mut self.ledger.answers, |name| other.value.get(name).unwrap_or(&Value::Null));
        match (other.f.as_str(), op.kind) {
            ("echo", Kind::Invoke) => answers.request_echo(answer.at, client, value("echo")),
            ("echo", Kind::Ok) => answers.receive_echo(answer, value("echo")),
            ("echo", Kind::Fail | Kind::Info) => answers.end_echo(client),
            ("generate", Kind::Ok) => answers.receive_id(answer, value("id")),
            _ => {}
        }
        if matches!(other.f.as_str(), "echo" | "generate") {
            self.counts_request(op.kind);
            let number = value("number").as_u64().unwrap_or_default();
            match op.kind {
                Kind::Invoke => self.ledger.recovery.asked(number, op.time),
                Kind::Ok => self.ledger.recovery.acknowledged(number, op.time),
                Kind::Fail | Kind::Info => {}
            }
        }
    }
}
