//! Sends the clients' requests, and records how each ends: by a reply, by a time-out, or without being sent.
//!
//! A request becomes an `invoke` in the history, and then `ok`, `fail` or `info`. The workload chooses each request (an
//! `Asked`), and learns its outcome through `after_request`, which also decides what the client does next. Error codes
//! are Maelstrom's, and a plan with `strict` follows Maelstrom's rules for clients.
//!
//! The conductor calls `send_operation` when an operation is due. `send_request_as` queues the request, which usually
//! ends in `handle_reply` or `handle_timeout`. The `layout` may set a role and a time-out for each type of request.
//!
//! Each completion updates its node's record of missed requests and the drain's obligations. The checks learn of it by
//! [`Notice`]s.

pub(super) mod clients;
mod closed_loop;
mod completions;
mod evidence;
mod full_reads;
pub(crate) mod large_values;
pub(super) mod late;
mod probes;
mod publishers;
mod replies;
mod sending;
pub(super) mod silence;
mod tasks;
#[cfg(test)]
mod tests;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::clients::Outcome;
use temblor_workloads::workloads::{self, Evidence, RequestEnd};

use self::clients::{Clients, Pending};
use self::closed_loop::ClosedLoop;
use self::probes::Probes;
use self::waiting::Waiting;
use super::nodes::Nodes;
use super::outputs::Outputs;
use super::phases::obligations::Obligations;
use super::schedule::Schedule;
use super::state::Run;

/// The time-out of a request, in ns; then it ends as `info`.
pub(super) const TIMEOUT_NS: u64 = 5_000_000_000;

/// The error of a node that doesn't know a kind of request.
const NOT_SUPPORTED: &str = "code 10";
/// The error of a node that can't serve now.
const UNAVAILABLE: &str = "code 11";
/// The error for a key that does not exist.
const NO_SUCH_KEY: &str = "code 20";
/// The errors that a node gives because of its data.
const DATA_ERRORS: [&str; 3] = [NO_SUCH_KEY, "code 21", "code 22"];

/// The clients of a run and their requests.
pub(super) struct Requests {
    /// The clients and their open requests.
    pub clients: Clients,
    /// The values and keys of the probes.
    pub probes: Probes,
    /// The workload's logic for its clients, which chooses their requests.
    workload_clients: Box<dyn workloads::clients::Clients>,
    /// Operations that are due and wait for a free client.
    waiting: Waiting,
    /// Whether some operation of the plan is a broadcast.
    has_broadcasts: bool,
    /// The progress of a plan whose operations follow each other without waiting for the clock.
    closed_loop: ClosedLoop,
    /// Which keys must be read after a fault before they may be overwritten; see `evidence.rs`.
    evidence: Option<Evidence>,
    /// The errors of a real system, by their texts without digits.
    errors: BTreeMap<String, ErrorCount>,
    /// The note about the most frequent of those errors.
    pub error_note: Option<String>,
    /// The completed requests, by their type.
    completions: BTreeMap<&'static str, Completions>,
    /// The positions of the roles that have refused a broadcast as not supported, and leave that to other roles.
    subscribing_roles: BTreeSet<usize>,
}

/// What the requests borrow from the rest of a run.
pub(super) struct Context<'a> {
    pub run: &'a Run<'a>,
    pub end_progress: EndProgress,
    pub nodes: &'a mut Nodes,
    pub obligations: &'a mut Obligations,
    pub schedule: &'a mut Schedule,
    pub out: &'a mut Outputs,
    pub notices: &'a mut Vec<Notice>,
}

/// How far the checks at the end of a run have got, as far as that changes what clients do.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EndProgress {
    /// The number of the last request before the heal.
    pub last_request_before_heal: u64,
    pub have_final_reads_begun: bool,
    /// Whether the replicas are being compared, and the final writes are still to come.
    pub compares_before_final_writes: bool,
    /// Whether keys that have been read are being written again.
    pub is_writing_keys: bool,
    pub will_faulty_nodes_return: bool,
}

/// What has become of a request, for the checks and the coverage. None of it changes what the requests do next.
#[derive(Debug, PartialEq)]
pub(super) enum Notice {
    /// The request has succeeded, which may show that the system has recovered.
    Succeeded(Pending),
    /// The node has answered from its data, also with an error such as "no such key".
    Answered(Pending),
    /// A request to a real system has ended in this way.
    Classified(Pending, RequestEnd),
    /// The request is over, and its client goes on.
    Completed(Pending, Completed),
    /// This node has refused its final read of all that it has.
    FinalReadRefused(usize),
    /// The system has made progress, so its time to settle begins again.
    Progress,
    /// A client has gone on with its next request at once, as in a series of polls.
    SeriesContinues,
}

/// What a client knows about the effect of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Completed {
    Done,
    WithoutEffect,
    Unknown,
}

impl Completed {
    fn of(outcome: Outcome<'_>) -> Self {
        match outcome {
            Outcome::Done(_) => Self::Done,
            _ if outcome.is_known() => Self::WithoutEffect,
            _ => Self::Unknown,
        }
    }
}

/// How often requests ended with one kind of error.
struct ErrorCount {
    count: u64,
    first_text: String,
}

/// How many requests of one type have ended, and how many of them were refused as not supported.
#[derive(Default)]
struct Completions {
    ended: u64,
    unsupported: u64,
    last_refusal: String,
}

impl Requests {
    pub(super) fn new(run: &Run<'_>) -> Self {
        let Run { task, workload, .. } = run;
        let mut workload_clients = (workload.clients)(task.plan);
        let mut judged = task.header.promises.keys().chain(task.header.require.iter().flatten());
        if judged.any(|name| name == "acknowledged-survives") {
            workload_clients.await_acknowledged_writes(); // After the heal, wait until reads show them.
        }
        Self {
            clients: Clients::default(),
            probes: Probes::new(task.plan, workload),
            workload_clients,
            waiting: Waiting::default(),
            has_broadcasts: task.plan.operations.iter().any(|operation| operation.ask == Ask::Broadcast),
            closed_loop: ClosedLoop::default(),
            evidence: evidence::of(task, workload),
            errors: BTreeMap::new(),
            error_note: None,
            completions: BTreeMap::new(),
            subscribing_roles: BTreeSet::new(),
        }
    }

    /// Whether no request is open, except for those of watchers.
    pub(crate) fn are_all_answered(&self) -> bool {
        self.clients.open_except_watchers().next().is_none()
    }

    pub(crate) fn waiting(&self) -> &Waiting {
        &self.waiting
    }

    /// Lets the operation at this position of the plan wait for a free client.
    pub(crate) fn enqueue(&mut self, now_ns: u64, node: usize, operation: usize) {
        self.waiting.push(now_ns, node, operation);
    }

    pub(crate) fn clear_queue(&mut self) {
        self.waiting.clear();
    }

    /// Ends the pause of a client whose node was down.
    pub(crate) fn end_backoff(&mut self) {
        self.clients.end_backoff();
    }

    /// Whether the role at this position takes no broadcasts.
    pub(crate) fn is_subscriber_role(&self, role: usize) -> bool {
        self.subscribing_roles.contains(&role)
    }

    /// The types of request that a node has refused as not supported.
    pub(crate) fn unsupported_types(&self) -> Vec<&'static str> {
        self.completions.iter().filter(|(_, counts)| counts.unsupported > 0).map(|(name, _)| *name).collect()
    }
}
