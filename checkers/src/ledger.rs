//! The ledger: the facts from the lines of a history that have been read so far.
//!
//! The ledger holds no verdicts. It keeps only a few bytes per message, so a second pass finds the lines that prove a
//! violation.
//!
//! This file declares the state, mostly as one submodule per workload or subject. The methods that span several of them
//! are in `broadcasts` (the order of each sender's messages) and `incarnations` (starts, exits, and which nodes are
//! faulty).

pub(crate) mod answers;
pub(crate) mod applied;
pub(crate) mod attempts;
pub(crate) mod bits;
mod broadcasts;
pub(crate) mod changes;
pub(crate) mod consumers;
pub(crate) mod contact;
pub(crate) mod copies;
pub(crate) mod counters;
pub(crate) mod delivery_log;
pub(crate) mod elements;
pub(crate) mod executions;
pub(crate) mod fault_free;
pub(crate) mod faults;
mod incarnations;
pub(crate) mod locks;
pub(crate) mod logs;
pub(crate) mod majority;
pub(crate) mod members;
mod message_index;
pub(crate) mod messages;
pub(crate) mod nodes;
pub(crate) mod objects;
pub(crate) mod outages;
pub(crate) mod parts;
pub(crate) mod payments;
pub(crate) mod reads;
pub(crate) mod recovery;
mod refusals;
pub(crate) mod registers;
pub(crate) mod replicas;
pub(crate) mod replicated_log;
pub(crate) mod reply;
pub(crate) mod reports;
pub(crate) mod requests;
pub(crate) mod resources;
pub(crate) mod service;
pub(crate) mod streams;
pub(crate) mod tenures;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod values;
pub(crate) mod volatile_state;
pub(crate) mod watches;

use crate::guarantees::Guarantees;
use crate::header::{Acknowledges, Crashes};
use crate::messaging::Messaging;
use crate::op::{Names, Node};
use answers::Answers;
use applied::AppliedLogs;
use applied::comparison::Comparison;
use attempts::OpenRequests;
use bits::Bits;
pub(crate) use broadcasts::StreamPosition;
use counters::Counters;
use faults::FaultLedger;
use locks::Locks;
use majority::Majorities;
use members::Members;
use messages::Messages;
use nodes::Nodes;
use outages::Outages;
use parts::Parts;
use payments::PaymentLedger;
use reads::Reads;
use recovery::Recovery;
use registers::RegisterLedger;
use replicas::Replicas;
use requests::RequestLedger;
use resources::Resources;
use service::Service;
use streams::Streams;
use topics::Topics;
use transactions::History;
use watches::Watches;

/// The facts read so far.
pub(crate) struct Ledger {
    /// Whether reads are compared with earlier broadcasts.
    pub judges_reads: bool,
    /// The failure model: crash-stop or crash-recovery.
    pub crashes: Crashes,
    /// What the `ok` of a broadcast request promises: that the node took the message, or that it was delivered.
    pub ok: Acknowledges,
    /// Each message that was requested or broadcast.
    pub messages: Messages,
    /// What each node has delivered, and how its incarnations ended.
    pub nodes: Nodes,
    /// Which nodes belong to the system, and in which role (such as broker or client).
    pub members: Members,
    /// Which kinds of events the nodes have reported: leaders, votes, commits and so on.
    pub reported: reports::Reported,
    /// If events were parsed from programs' log output: where lines may be missing or out of order.
    pub logs: logs::Logs,
    /// The consensus terms and replicated logs that the nodes report.
    pub replicas: Replicas,
    /// Who led, worked and followed when.
    pub tenures: tenures::Tenures,
    /// The nodes that share their messages, and what they have delivered.
    pub consumers: consumers::Consumers,
    /// What each node has delivered since its last restart, if a restart forgets everything.
    pub volatile_state: Option<volatile_state::VolatileState>,
    /// Whether `commit-on-quorum` is promised or required.
    pub judges_quorums: bool,
    /// What each node applied at each index of a replicated log.
    pub applied: AppliedLogs,
    /// The comparison of `applied` across nodes. Set at the end of the history, if it has such entries.
    pub comparison: Option<Comparison>,
    /// Requested and completed charges.
    pub payments: PaymentLedger,
    /// Echoes and ids that clients received.
    pub answers: Answers,
    /// Operations on registers.
    pub registers: RegisterLedger,
    /// When clients sent requests, and how many succeeded.
    pub requests: RequestLedger,
    /// Which requests were answered.
    pub service: Service,
    /// The results of the system's own test commands.
    pub executions: executions::Executions,
    /// The nodes' own copies of replicated data.
    pub copies: copies::Copies,
    /// What a real system claims to guarantee; `None` for a bundled algorithm.
    pub guarantees: Option<Guarantees>,
    /// The outstanding requests, if the system must serve again after the heal.
    pub open_requests: OpenRequests,
    /// Which keys, locks and logs were served before and after the heal.
    pub parts: Parts,
    /// The periods in which no node answered any request.
    pub outages: Outages,
    /// When a healthy majority answered nothing.
    pub majorities: Majorities,
    /// What clients read from nodes.
    pub reads: Reads,
    /// Adds to counters.
    pub counters: Counters,
    /// Logs that clients append to and poll.
    pub topics: Topics,
    /// Locks that clients acquire and release.
    pub locks: Locks,
    /// The resources that the locks guard.
    pub resources: Resources,
    /// A store whose changes clients watch.
    pub watches: Watches,
    /// Transactions on lists and registers.
    pub transactions: History,
    /// What the nemesis did.
    pub faults: FaultLedger,
    /// How long the service took to recover from faults.
    pub recovery: Recovery,
    /// The messages whose delivery at another node than the sender may have been affected by a fault.
    pub disturbed: Bits,
    /// How often a node delivered a message again.
    pub redeliveries: u64,
    /// The nodes that subscribe only to groups (such as topics) without messages.
    pub idle_subscribers: Vec<Node>,
    /// The highest term with a leader, and the nodes that claimed to lead it.
    pub highest_term_leaders: Option<(u64, Vec<Node>)>,
    /// How many nodes the system has, if the history says so and no more can join.
    pub size: Option<usize>,
    /// Whether a node joined after deliveries, though the header gave no reason to expect it.
    pub joined_unannounced: bool,
    /// What the objects held at the beginning, if the history says so.
    pub initially: Option<serde_json::Value>,
    /// Whether the reports form a cycle: two nodes each delivered the other's message before it was broadcast.
    pub has_circular_reports: bool,
    /// A node that installed a snapshot of deliveries that no node reported, if any.
    pub node_with_unknown_snapshot: Option<Node>,
    /// The first node that may have crashed without a fault that explains it, and what it did.
    pub suspected_crash: Option<(Node, String)>,
    /// Whether a node reported a broadcast after the judge had classified it as one that reports none. The order that
    /// was assumed for its messages is then unreliable.
    pub has_late_reporter: bool,
    /// How many nodes report their broadcasts.
    pub reporters: usize,
    /// The order of each sender's messages.
    streams: Streams,
}

impl Ledger {
    /// An empty ledger.
    pub(crate) fn new(crashes: Crashes, ok: Acknowledges) -> Ledger {
        Ledger {
            judges_reads: false,
            crashes,
            ok,
            messages: Messages::new(),
            nodes: Nodes::default(),
            members: Members::default(),
            reported: Default::default(),
            logs: Default::default(),
            replicas: Replicas::default(),
            tenures: Default::default(),
            consumers: Default::default(),
            volatile_state: None,
            applied: AppliedLogs::default(),
            judges_quorums: false,
            comparison: None,
            payments: PaymentLedger::default(),
            answers: Answers::default(),
            registers: RegisterLedger::default(),
            requests: RequestLedger::default(),
            service: Service::default(),
            executions: Default::default(),
            copies: Default::default(),
            guarantees: None,
            open_requests: OpenRequests::new(),
            parts: Parts::default(),
            outages: Outages::default(),
            majorities: Majorities::default(),
            reads: Reads::default(),
            counters: Counters::default(),
            topics: Topics::default(),
            locks: Locks::default(),
            resources: Resources::default(),
            transactions: History::default(),
            watches: Watches::default(),
            faults: FaultLedger::default(),
            recovery: Recovery::default(),
            disturbed: Bits::default(),
            redeliveries: 0,
            idle_subscribers: Vec::new(),
            highest_term_leaders: None,
            size: None,
            joined_unannounced: false,
            initially: None,
            has_circular_reports: false,
            node_with_unknown_snapshot: None,
            suspected_crash: None,
            has_late_reporter: false,
            reporters: 0,
            streams: Streams::default(),
        }
    }

    /// Applies the rules of a messaging system that the checkers have to know.
    pub(crate) fn declare(&mut self, messaging: &Messaging, names: &Names) {
        self.consumers.declare(messaging, names);
        self.volatile_state = messaging.restart_forgets.then(Default::default);
    }

    /// How soon a healthy majority must reply (the property `majority-serves`), if the system promises that.
    pub(crate) fn serves_within_ns(&self) -> Option<u64> {
        Some(self.guarantees.as_ref()?.serves_within_us?.saturating_mul(1_000))
    }

    /// Whether this node installed a snapshot of deliveries that no node reported. It may then have any message.
    pub(crate) fn has_unknown_snapshot(&self, node: Node) -> bool {
        self.node_with_unknown_snapshot == Some(node)
    }

    /// Records a node's claim to lead a term. Only the claims for the highest term are kept.
    pub(crate) fn record_leader(&mut self, node: Node, term: u64) {
        match &mut self.highest_term_leaders {
            Some((highest, _)) if *highest > term => {}
            Some((highest, leaders)) if *highest == term => {
                if !leaders.contains(&node) {
                    leaders.push(node);
                }
            }
            outdated => *outdated = Some((term, vec![node])),
        }
    }
}
