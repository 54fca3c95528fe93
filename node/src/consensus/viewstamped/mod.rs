//! Viewstamped replication: a primary orders its clients' operations, a view change replaces it, and nothing is on disk.
//! (Liskov and Cowling 2012, "Viewstamped Replication Revisited". The names are the paper's; n = 2f + 1.)
//!
//! ```text
//! normal operation (4.1)
//! primary, on request m:     op := op + 1; log[op] := m; send (prepare v, m, op, commit) to all others
//! backup, on prepare n:      once the log has all before n: append m, send (prepare-ok v, n) to the primary
//! primary, on f prepare-ok:  commit := n; execute all up to it; answer; tell by the next prepare, or (commit v, k)
//! view change (4.2)
//! on a time-out, or on start-view-change or do-view-change of v > view:
//!     view := v; status := view-change; send (start-view-change v) to all others
//! on f start-view-change v:  send (do-view-change v, log, v', k) to the primary of v
//! primary of v, on f + 1 do-view-change, its own included:
//!     log := that of the largest v', of these of the largest op; commit := the largest k; status := normal
//!     send (start-view v, log, k) to all others; execute what is committed
//! on start-view v:           log := l; status := normal; send (prepare-ok v, n) for what is not committed
//! recovery (4.3)
//! on start of a later incarnation:  status := recovering; send (recovery x) to all others, x a new nonce
//! on recovery x, if normal:  send (recovery-response v, x, and if primary of v: log, k)
//! on f + 1 responses to x, of them one of the primary of the latest view v in them:
//!     view := v; log := its log; status := normal. Until then a replica takes no part in anything.
//! state transfer (5.2)
//! on lacking operations:     send (get-state v, commit); on (new-state v, l, k): log := l
//! ```
//!
//! Where it differs. **Lives**: a `do-view-change` may arrive when its sender has crashed and recovered into an earlier view, and
//! would then vote with a log that is not the sender's any more; committed operations would be lost. So each frame tells of every
//! replica the latest incarnation that its sender knows, and a vote of an earlier incarnation than a known one does not count: crash vectors
//! (Michael, Ports, Sharma and Szekeres 2017, "Recovering Shared Objects Without Stable Storage"). **State transfer** of a later
//! view: the paper has a replica drop what is not committed and then ask, which is a loss if the view changes in between; here
//! the log stays until the new one is there. **Clients** are the nodes themselves, and instead of a client table there is the
//! (sender, incarnation, number) of each command: `crate::replication`. Views count from 1; view v's primary is node v modulo n.
//!
//! A request only counts as accepted once it is delivered here, because nothing else survives a crash.
//!
//! Each rule, the function that implements it, and its test in `node/tests/viewstamped.rs`, or the planted
//! bug that breaks it, whose demonstration is a test:
//!
//! | rule | function | test or bug |
//! | --- | --- | --- |
//! | 4.1 the primary prepares, f answers commit | `propose`, `advance_commit` | `view-quorum-of-half` |
//! | 4.1 a backup acknowledges what it has all before of | `prepare` | `acknowledges-gap` |
//! | 4.2 f others are on their way before a log is brought | `bring` | `a_log_is_brought_into_a_view_only_once_...` |
//! | 4.2 a view begins with f + 1 logs, each once | `collect` | `counts-view-change-twice` |
//! | 4.2 the log of the latest normal view, then the longest | `lead` | `takes-first-log` |
//! | 4.3 nobody takes part before it has recovered | `recovery_response` | `answers-before-caught-up` |
//! | 5.2 state transfer | `get_state`, `new_state` | `a_replica_that_lacks_operations_...`, `a_replica_that_missed_a_view_change_...` |
//!
//! If all replicas crash at the same time, no log is left. No other algorithm here loses data in that case.

mod execution;
mod log;
mod message;
mod normal;
mod recovery;
mod state_transfer;
mod view_change;

use std::collections::{BTreeMap, BTreeSet};

use log::{Entry, Log};
use message::{DoViewChange, Frame, Message};
use recovery::Response;

use crate::bugs::Bug;
use crate::id::NodeId;
use crate::indication::Indication;
use crate::layer::{Context, Layer, Nanos, To};
use crate::packet::Packet;
use crate::replication::{CommandBody, Deliveries, OpenRequests};

/// The shortest silence before a replica suspects the primary, in ns.
pub(crate) const SUSPECT_MIN_NS: Nanos = 150_000_000;
/// The random part of this time, in ns.
pub(crate) const SUSPECT_SPREAD_NS: Nanos = 150_000_000;
/// The pause between two commit messages of an idle primary, in ns.
pub const HEARTBEAT_NS: Nanos = 50_000_000;
/// The pause before an unanswered message is resent, in ns.
pub const RETRY_NS: Nanos = 75_000_000;
/// The number of committed operations to keep after the checkpoint, which moves when there are twice as many.
pub(crate) const KEPT: u64 = 16;

/// The timer after which a replica suspects its primary, or gives up a view that does not begin.
const SUSPECT: u32 = 0;
/// The timer for the primary's commit messages.
const HEARTBEAT: u32 = 1;
/// The timer for resending.
const RETRY: u32 = 2;
/// The purpose of the random time-outs.
const TIMEOUTS: u64 = 0x7669_6577;

/// Viewstamped replication at one node.
#[derive(Debug, Default)]
pub struct Viewstamped {
    status: Status,
    view: u64,
    /// v': the latest view in which the status was normal.
    last_normal: u64,
    log: Log,
    commit: u64,
    /// The state of the service after `commit`.
    state: Deliveries,
    requests: OpenRequests,
    /// The latest known incarnation of each replica, in the order of the configuration.
    incarnations: Vec<u32>,
    /// Primary: the last known operation in each backup's log.
    prepared: BTreeMap<NodeId, u64>,
    /// Operations of this view that arrived too early.
    early: BTreeMap<u64, Entry>,
    /// The latest known operation of this view.
    heard_op: u64,
    /// The view of the requested log.
    asked: Option<(NodeId, u64)>,
    start_view_changes: BTreeSet<NodeId>,
    do_view_changes: Vec<(NodeId, DoViewChange)>,
    responses: BTreeMap<NodeId, Response>,
    /// The number of time-outs, so that each is different.
    timeouts: u64,
}

/// A replica's status (figure 2 of the paper).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Status {
    #[default]
    Normal,
    ViewChange,
    Recovering,
}

impl Layer for Viewstamped {
    fn answers_later(&self) -> bool {
        true
    }

    fn start(&mut self, cx: &mut Context<'_>) {
        self.incarnations = cx.identity.nodes.iter().map(|_| 1).collect();
        let me = cx.place(cx.me()).expect("a node is one of the nodes");
        self.incarnations[me] = cx.identity.incarnation;
        cx.timer(RETRY, RETRY_NS);
        if cx.identity.incarnation > 1 {
            cx.indicate(Indication::Truncate { from: 1 });
            self.begin_recovery(cx);
        } else {
            self.begin(1, cx);
        }
    }

    fn request(&mut self, _: To, packet: Packet, cx: &mut Context<'_>) {
        if let Some(asked) = CommandBody::prepared(&packet, self.state.machines(), cx) {
            self.ask(asked, cx);
        }
    }

    fn receive(&mut self, from: NodeId, packet: Packet, cx: &mut Context<'_>) {
        let Some(frame) = cx.read::<Frame>(from, &packet) else { return };
        if !self.is_of_latest_incarnation(from, &frame.incarnations, cx) {
            return;
        }
        match (self.status, frame.m) {
            (Status::Recovering, Message::RecoveryResponse { view, nonce, log, commit }) => {
                self.recovery_response(from, nonce, Response { view, log, commit }, cx);
            }
            // 4.3: a recovering replica takes no part in anything.
            (Status::Recovering, _) => {}
            (_, message) => self.handle(from, message, cx),
        }
    }

    fn timeout(&mut self, timer: u32, cx: &mut Context<'_>) {
        match timer {
            SUSPECT => self.suspect(cx),
            HEARTBEAT => self.beat(cx),
            RETRY => self.retry(cx),
            other => unreachable!("nobody set timer {other}"),
        }
    }
}

impl Viewstamped {
    fn handle(&mut self, from: NodeId, message: Message, cx: &mut Context<'_>) {
        match message {
            Message::Request { command } => self.propose(command, cx),
            Message::Prepare { view, op, entry, commit } => {
                if self.follows(from, view, cx) {
                    self.prepare(from, op, entry, cx);
                    self.learn_commit(commit, cx);
                }
            }
            Message::PrepareOk { view, op } => self.prepare_ok(from, view, op, cx),
            Message::Commit { view, commit } => {
                if self.follows(from, view, cx) {
                    self.learn_commit(commit, cx);
                }
            }
            Message::StartViewChange { view } => self.start_view_change(from, view, cx),
            Message::DoViewChange(brought) => self.do_view_change(from, brought, cx),
            Message::StartView { view, log, commit } => self.start_view(from, view, log, commit, cx),
            Message::Recovery { nonce } => self.answer_recovery(from, nonce, cx),
            Message::GetState { view, .. } => self.get_state(from, view, cx),
            Message::NewState { view, log, commit } => self.new_state(view, log, commit, cx),
            Message::RecoveryResponse { .. } => {}
        }
    }

    /// Resends unanswered messages, because links lose frames.
    fn retry(&mut self, cx: &mut Context<'_>) {
        match self.status {
            Status::Normal if self.leads(cx) => self.repeat_prepares(cx),
            Status::Normal => self.forward_open(cx),
            Status::ViewChange => self.repeat_view_change(cx),
            Status::Recovering => self.send(To::Others, Message::Recovery { nonce: cx.identity.incarnation }, cx),
        }
        self.ask_again(cx);
        let own = self.requests.due(&self.state, cx);
        own.into_iter().for_each(|asked| self.ask(asked, cx));
        cx.timer(RETRY, RETRY_NS);
    }

    /// Begins normal operation in this view.
    fn begin(&mut self, view: u64, cx: &mut Context<'_>) {
        if view > self.view {
            cx.indicate(Indication::Term { term: view });
        }
        (self.view, self.last_normal, self.status) = (view, view, Status::Normal);
        (self.heard_op, self.asked) = (self.log.op(), None);
        self.early.clear();
        self.prepared.clear();
        self.start_view_changes.clear();
        self.do_view_changes.clear();
        if self.leads(cx) {
            cx.indicate(Indication::Leader { term: view });
            self.beat(cx);
            self.propose_open(cx);
        } else {
            cx.indicate(Indication::Follows { term: view, leader: primary(view, cx) });
            self.forward_open(cx);
        }
        self.await_primary(cx);
    }

    /// Whether this replica is its view's primary.
    fn leads(&self, cx: &Context<'_>) -> bool {
        primary(self.view, cx) == cx.me()
    }

    fn send(&self, to: To, m: Message, cx: &mut Context<'_>) {
        cx.send(to, Frame { incarnations: self.incarnations.clone(), m }.packet());
    }

    /// Records the incarnations that the sender knows. Contributions from an earlier incarnation of a replica don't count any more, neither
    /// this frame nor older ones. (Crash vectors.)
    fn is_of_latest_incarnation(&mut self, from: NodeId, incarnations: &[u32], cx: &mut Context<'_>) -> bool {
        let Some(sender) = cx.place(from).filter(|_| incarnations.len() == self.incarnations.len()) else {
            cx.complain(format!("{from} knows another configuration"));
            return false;
        };
        for (place, node) in cx.identity.nodes.iter().enumerate() {
            if incarnations[place] > self.incarnations[place] && *node != cx.me() {
                self.incarnations[place] = incarnations[place];
                self.prepared.remove(node);
                self.start_view_changes.remove(node);
                self.do_view_changes.retain(|(of, _)| of != node);
                self.responses.remove(node);
            }
        }
        incarnations[sender] == self.incarnations[sender]
    }
}

/// The primary of a view: the replicas take turns.
fn primary(view: u64, cx: &Context<'_>) -> NodeId {
    let nodes = &cx.identity.nodes;
    nodes[((view - 1) % nodes.len() as u64) as usize]
}

/// f + 1: two sets of this size share a replica.
fn quorum(cx: &Context<'_>) -> usize {
    let nodes = cx.identity.nodes.len();
    if cx.bug(Bug::ViewQuorumOfHalf) { (nodes / 2).max(1) } else { nodes / 2 + 1 }
}
