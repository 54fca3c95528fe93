//! The service for clients: it turns their requests into operations, and the total order broadcast below agrees on them. The
//! node that got the request replies once it has applied the operation.

use serde_json::Value;

use super::CommandBody;
use crate::id::NodeId;
use crate::layer::{Context, Layer, To};
use crate::machines::{Operation, bank, kafka, kv, lock, queue, transactions};
use crate::packet::{Packet, Payload};
use crate::reply::{MALFORMED, Reply};
use crate::request::Request;

/// The machine of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MachineKind {
    /// A key-value store.
    Kv,
    /// Logs with offsets.
    Kafka,
    /// Locks with leases.
    Lock,
    /// Lists and registers with transactions.
    Transactions,
    /// Accounts.
    Bank,
    /// A queue.
    Queue,
}

/// A replicated service.
#[derive(Debug)]
pub(crate) struct ReplicatedService {
    kind: MachineKind,
}

impl ReplicatedService {
    /// A service with this machine, over an algorithm for total order broadcast.
    pub(crate) fn new(kind: MachineKind) -> Self {
        Self { kind }
    }

    /// The operation of a request. Its other fields don't matter.
    fn operation(&self, request: Value) -> Result<Operation, serde_json::Error> {
        Ok(match self.kind {
            MachineKind::Kv => Operation::Kv(serde_json::from_value::<kv::Operation>(request)?),
            MachineKind::Kafka => Operation::Kafka(serde_json::from_value::<kafka::Operation>(request)?),
            MachineKind::Lock => Operation::Lock(serde_json::from_value::<lock::Operation>(request)?),
            MachineKind::Transactions => Operation::Txn(serde_json::from_value(request)?),
            MachineKind::Bank => Operation::Bank(serde_json::from_value(request)?),
            MachineKind::Queue => Operation::Queue(serde_json::from_value(request)?),
        })
    }
}

impl Layer for ReplicatedService {
    fn request(&mut self, to: To, packet: Packet, cx: &mut Context<'_>) {
        let Some(Request { number, kind, mut body }) = Request::read(&packet, cx) else { return };
        if let Some(fields) = body.as_object_mut() {
            fields.insert("type".to_owned(), kind.into());
        }
        match self.operation(body) {
            Ok(operation) => {
                let asked = CommandBody { message: number, operation: Some(Box::new(operation)) };
                cx.send(to, Packet { key: packet.key, payload: Payload::encode(&asked) });
            }
            Err(error) => cx.reply(number, Reply::refused(MALFORMED, error.to_string())),
        }
    }

    fn receive(&mut self, _: NodeId, _: Packet, _: &mut Context<'_>) {}

    fn takes(&self, kind: &str) -> bool {
        let requests = match self.kind {
            MachineKind::Kv => kv::REQUESTS,
            MachineKind::Kafka => kafka::REQUESTS,
            MachineKind::Lock => lock::REQUESTS,
            MachineKind::Transactions => transactions::REQUESTS,
            MachineKind::Bank => bank::REQUESTS,
            MachineKind::Queue => queue::REQUESTS,
        };
        requests.contains(&kind)
    }

    fn broadcasts(&self) -> bool {
        false
    }

    fn answers_later(&self) -> bool {
        true
    }
}
