//! The table of workloads. A workload is one value: its requests, how they are drawn, its clients, its final requests
//! and its properties.
//!
//! To add one: a file in `workloads/`, a line here, and a line for each of its requests in [`Ask`] and in
//! [`Asked::of`].

mod appends;
mod asked;
mod bank;
mod batches;
mod broadcasts;
pub mod clients;
pub(crate) mod evidence;
mod independent;
mod locks;
mod logs;
mod own;
mod queue;
mod registers;
pub mod request;
mod sets;
mod storage;
mod transactions;
mod watches;

use serde_json::Value;

use crate::generator::Generator;
use crate::plan::{Ask, Operation, Plan};
use crate::setting::Setting;
use clients::{Clients, Stateless};
use request::RequestType;
use storage::Storage;

pub use crate::setting::Transactions;
pub use asked::{Asked, RequestContext};
pub use evidence::{Evidence, RequestEnd, Route};
pub use locks::{LEASE_MS, LEASES_MS};
pub use logs::Positions;
pub use own::{FINALS_MAX, TESTS, own};

/// What clients do.
#[derive(Debug)]
pub struct Workload {
    /// The workload's name on the command line.
    pub name: &'static str,
    /// What the workload's clients do.
    pub what: &'static str,
    /// The options that only this workload uses; empty if there are none.
    pub options: &'static str,
    /// The main request of the workload, which is usually its write.
    pub asks: Ask,
    /// The bundled algorithm that the workload implies; empty if the user has to choose one.
    pub algorithm: &'static str,
    /// The types of the workload's requests.
    pub requests: &'static [&'static RequestType],
    /// The properties that any node has to keep, judged by its replies alone. Empty if replies are not enough.
    pub properties: &'static [&'static str],
    /// The requests that end a run.
    pub finals: Finals,
    /// Whether replies don't show when the nodes of a real system agree. Then it gets its whole time to settle.
    pub settles_unseen: bool,
    /// The initial state of the workload's objects, for the header of a history, unless they are empty.
    pub initially: fn() -> Option<Value>,
    /// Creates the clients at the beginning of a run.
    pub clients: fn(&Plan) -> Box<dyn Clients>,
    /// How to draw the workload's operations and rules.
    pub(crate) pattern: Pattern,
    /// The request that shows what a node has, if there is one.
    pub(crate) read: Option<Ask>,
    /// How to treat the bodies of requests, if plans have them.
    pub(crate) bodies: Option<Bodies>,
    /// How the workload stores data, if it does.
    pub(crate) storage: Option<Storage>,
}

/// How operations follow each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pattern {
    /// One by one, at a steady rate.
    Steady,
    /// Like `Steady`, but for all nodes except the first one, which is the server.
    Clients,
    /// Some requests begin conversations, in which nodes answer each other's broadcasts.
    Conversations,
    /// Many at once from one sender, then a pause.
    Bursts,
    /// Several at once to different nodes, for the same object.
    Contended,
}

/// The requests that end a run.
#[derive(Clone, Copy, Debug)]
pub enum Finals {
    /// No requests end the run.
    None,
    /// Each of these requests goes to its node once.
    Once(fn(&Plan) -> Vec<(usize, Asked)>),
    /// Every node gets this read, if a promise is about all that a node has. It is repeated while an obligation is
    /// open.
    Content(Asked),
    /// Every node gets a series of reads for each key, which begins with this one. They are repeated while an
    /// obligation is open.
    Series(fn(u64) -> Asked),
    /// Each key gets this read. The system has not recovered until all have succeeded.
    Keys(fn(u64) -> Asked),
}

/// The functions for a workload whose plans have [`Plan::bodies`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bodies {
    /// Gives the operations their bodies. They are in the order of their times.
    pub draw: fn(&mut Plan, &Setting, &mut Generator),
    /// What is wrong with the body of an operation, or with its absence.
    pub check: fn(&Plan, Ask, Option<&Value>) -> Result<(), String>,
    /// The keys of the objects that a body names.
    pub keys: fn(&Value) -> Vec<u64>,
    /// Smaller forms of a body.
    pub smaller: fn(&Value) -> Vec<Value>,
}

/// The defaults of a workload.
const BASE: Workload = Workload {
    name: "",
    what: "",
    options: "",
    asks: Ask::Broadcast,
    algorithm: "",
    requests: &[],
    properties: &[],
    finals: Finals::None,
    settles_unseen: false,
    initially: || None,
    clients: |_| Box::new(Stateless),
    pattern: Pattern::Steady,
    read: None,
    bodies: None,
    storage: None,
};

/// Every bundled workload.
pub const WORKLOADS: &[Workload] = &[
    broadcasts::STEADY,
    broadcasts::BURST,
    broadcasts::CHAT,
    independent::PAYMENTS,
    independent::ECHOES,
    independent::UNIQUE_IDS,
    registers::LIN_KV,
    sets::G_SET,
    sets::G_COUNTER,
    sets::PN_COUNTER,
    logs::KAFKA,
    locks::LOCK,
    watches::WATCHES,
    transactions::LIST_APPEND,
    transactions::RW_REGISTER,
    bank::BANK,
    queue::QUEUE,
    batches::BATCHES,
    appends::APPENDS,
];

/// The workloads with this main request. The first one is the default.
pub fn of(asks: Ask) -> impl Iterator<Item = &'static Workload> {
    [&own::OWN].into_iter().chain(WORKLOADS).filter(move |workload| workload.asks == asks)
}

/// The bundled workload with this name.
pub fn find(name: &str) -> Option<&'static Workload> {
    WORKLOADS.iter().find(|workload| workload.name == name)
}

/// The workload of a plan, by its requests. If they fit several, or clients only read whole nodes, its name decides.
pub fn of_plan(plan: &Plan) -> &'static Workload {
    let by_name =
        if plan.requests.is_empty() && plan.workload != TESTS { find(&plan.workload) } else { Some(&own::OWN) };
    let first_request = plan.operations.iter().map(|operation| operation.ask).find(|ask| *ask != Ask::Look);
    let by_name = by_name.filter(|workload| first_request.is_none_or(|ask| ask.principal() == workload.asks));
    by_name.or_else(|| of(first_request.unwrap_or_default().principal()).next()).expect("every request has a workload")
}

impl Workload {
    /// The keys of the objects that an operation of this plan uses.
    pub fn keys(&self, plan: &Plan, operation: &Operation) -> Vec<u64> {
        match self.bodies.zip(plan.bodies.get(&operation.number)) {
            Some((bodies, body)) => (bodies.keys)(body),
            None => vec![operation.key],
        }
    }
}

impl Ask {
    /// The entry of an adapter's `supports` that this request needs, if the system lacks it.
    pub(crate) fn unsupported_by(self, setting: &Setting) -> Option<&'static str> {
        match self {
            Ask::Delete if !setting.deletes => Some("delete"),
            Ask::Renew if !setting.renewals => Some("renew"),
            Ask::Update if !setting.updates => Some("update"),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
