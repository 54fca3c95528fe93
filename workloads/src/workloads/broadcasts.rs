//! The broadcast workloads: at a steady rate, in bursts, or in conversations of replies.

use super::request::{Effect, Record, RequestType, request};
use super::sets::{Contents, READS};
use super::{Asked, BASE, Finals, Pattern, Workload};
use crate::plan::Ask;

pub(super) const BROADCAST: RequestType = request!("broadcast", "validity");
pub(super) const READ: RequestType = RequestType {
    effect: Effect::Read,
    result: Some("messages"),
    record: Record::List,
    returned: |result| result.as_array_mut().into_iter().flatten().collect(),
    ..request!("read", "reads-complete")
};

pub(super) const STEADY: Workload = Workload {
    name: "broadcast",
    what: "clients ask random nodes to broadcast, at a steady rate",
    algorithm: "broadcast",
    requests: &[&BROADCAST, &READ],
    properties: READS,
    finals: Finals::Content(Asked::Messages),
    clients: |_| Box::new(Contents(Ask::Broadcast)),
    read: Some(Ask::Look),
    ..BASE
};

pub(super) const BURST: Workload = Workload {
    name: "burst",
    what: "clients ask one node for many broadcasts at once; sometimes two nodes in turn",
    options: "--burst-size",
    algorithm: "",
    properties: &[],
    pattern: Pattern::Bursts,
    ..STEADY
};

pub(super) const CHAT: Workload = Workload {
    name: "chat",
    what: "nodes reply to messages with new broadcasts, forming several concurrent causal chains",
    options: "--chain-depth",
    algorithm: "",
    properties: &[],
    pattern: Pattern::Conversations,
    ..STEADY
};
