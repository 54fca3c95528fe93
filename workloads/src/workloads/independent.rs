//! The workloads whose requests don't depend on each other: payments, echoes and unique ids.

use super::request::{Effect, Record, RequestType, request};
use super::{Asked, BASE, Finals, Pattern, Workload};
use crate::plan::{Ask, Plan};

pub(super) const CHARGE: RequestType = request!("charge", "acknowledged-is-charged");
pub(super) const LEDGER: RequestType = RequestType {
    f: "ledger",
    effect: Effect::Read,
    result: Some("ledger"),
    record: Record::List,
    ..request!("read", "charged-at-most-once")
};
pub(super) const ECHO: RequestType = RequestType { result: Some("echo"), ..request!("echo", "echoes-exact") };
pub(super) const GENERATE: RequestType = RequestType { result: Some("id"), ..request!("generate", "ids-unique") };

pub(super) const PAYMENTS: Workload = Workload {
    name: "payments",
    what: "clients charge cards through random nodes, at a steady rate; one card in seven is declined",
    asks: Ask::Charge,
    algorithm: "rpc",
    requests: &[&CHARGE, &LEDGER],
    finals: Finals::Once(ledger),
    pattern: Pattern::Clients,
    ..BASE
};

pub(super) const ECHOES: Workload = Workload {
    name: "echo",
    what: "clients ask random nodes to echo a string, at a steady rate",
    asks: Ask::Echo,
    algorithm: "echo",
    requests: &[&ECHO],
    properties: &["echoes-exact"],
    ..BASE
};

pub(super) const UNIQUE_IDS: Workload = Workload {
    name: "unique-ids",
    what: "clients ask random nodes for unique ids, at a steady rate",
    asks: Ask::Generate,
    algorithm: "unique-ids",
    requests: &[&GENERATE],
    properties: &["ids-unique"],
    ..BASE
};

/// The final read of the ledger, at the first node, which is the payment service.
fn ledger(plan: &Plan) -> Vec<(usize, Asked)> {
    plan.operations.first().map(|_| (0, Asked::Ledger)).into_iter().collect()
}
