//! The table of algorithms: their descriptions, models, promises and layers.

mod lookup;
mod objects;

use serde::Serialize;

use crate::consensus::election::Election;
use crate::consensus::multi_paxos::MultiPaxos;
use crate::consensus::paxos::Paxos;
use crate::consensus::raft::{Raft, RaftVariant};
use crate::consensus::viewstamped::Viewstamped;
use crate::consensus::zab::Zab;
use crate::exercises::echo::Echo;
use crate::exercises::ids::Ids;
use crate::exercises::shelf::Shelf;
use crate::layer::Layer;
use crate::layers::best_effort::BestEffort;
use crate::layers::causal::Causal;
use crate::layers::eager::Eager;
use crate::layers::eager_uniform::EagerUniform;
use crate::layers::fifo::Fifo;
use crate::layers::fifo_links::FifoLinks;
use crate::layers::gossip::Gossip;
use crate::layers::lamport_order::LamportOrder;
use crate::layers::reliable_links::ReliableLinks;
use crate::layers::sequencer::Sequencer;
use crate::model::{Crashes, Faulty, Links, Model, Timing};
use crate::promises::{
    AGREEMENT, AGREEMENT_OF_SENDER, BY_BALLOTS, BY_LOGS, BY_READS, BY_VIEWS, CAUSAL_ORDER, CHARGED, FIFO_ORDER,
    GAP_FREE_ORDER, LEADERSHIP, NO_CREATION, NO_DUPLICATION, NOT_CHARGED, NOTHING_INVENTED, ONE_LEADER, ONE_ORDER,
    ONE_VOTE, Promise, RISING_TERMS, STABLE_LOG, SURVIVES, TOTAL_ORDER, UNIFORM_TOTAL_ORDER, VALIDITY,
};
use crate::rpc::{Rpc, RpcMode};

pub use lookup::{UnknownSystem, system};

/// One line of the table: an algorithm over one layer. The first line with a name is its default.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Algorithm {
    /// Its name on the command line.
    pub name: &'static str,
    /// The layer below, if there is a choice.
    pub over: Option<&'static str>,
    /// Its description, in one line.
    pub what: &'static str,
    /// Its source.
    pub source: &'static str,
    /// Its model.
    pub model: Model,
    /// Its promises.
    pub promises: &'static [Promise],
    /// Whether nodes claim to lead.
    pub leader: bool,
    /// Its layers, from top to bottom.
    #[serde(skip)]
    pub build: fn(Settings) -> Vec<Box<dyn Layer>>,
}

/// The settings of an algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How many nodes gossip forwards each message to.
    pub fanout: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self { fanout: 3 }
    }
}

const FAIR_LOSS: Model = Model {
    links: Links::FairLoss,
    crashes: Crashes::Stop,
    faulty: Faulty::AllButOne,
    timing: Timing::Asynchronous,
    bound_ms: 2_000,
};
/// The crash-recovery model: nodes restart with their stored data, even all of them.
const DURABLE: Model = Model { crashes: Crashes::Recover, faulty: Faulty::All, bound_ms: 3_000, ..FAIR_LOSS };
/// The model of consensus. In the end, a majority must be running for a while; then 30 election time-outs of 300 ms are enough.
const CONSENSUS: Model = Model {
    links: Links::FairLoss,
    crashes: Crashes::Recover,
    faulty: Faulty::All,
    timing: Timing::PartiallySynchronous,
    bound_ms: 9_000,
};
const RELIABLE: Model = Model { links: Links::Reliable, ..FAIR_LOSS };

const CALLS: &str = "Kleppmann, lectures, Remote Procedure Calls; Birrell and Nelson 1984";
const LECTURES: &str = "Kleppmann, lectures, Broadcast algorithms";

/// Every algorithm.
pub const ALGORITHMS: &[Algorithm] = &{
    let mut all = [BROADCASTS[0]; BROADCASTS.len() + objects::OBJECTS.len()];
    let mut at = 0;
    while at < all.len() {
        all[at] = if at < BROADCASTS.len() { BROADCASTS[at] } else { objects::OBJECTS[at - BROADCASTS.len()] };
        at += 1;
    }
    all
};

/// The algorithms for broadcasts, and the exercises.
const BROADCASTS: &[Algorithm] = &[
    Algorithm {
        name: "best-effort",
        over: None,
        what: "sends each message once to every node; links may lose or duplicate it",
        source: "Cachin, Guerraoui and Rodrigues 2011, 3.2",
        model: FAIR_LOSS,
        promises: &[NO_CREATION, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(BestEffort::default())],
    },
    Algorithm {
        name: "retransmit",
        over: None,
        what: "sends over reliable links: acknowledge, retry, deduplicate (the first attempt)",
        source: LECTURES,
        model: FAIR_LOSS,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, AGREEMENT_OF_SENDER, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(BestEffort::default()), Box::new(ReliableLinks::default())],
    },
    Algorithm {
        name: "eager",
        over: None,
        what: "every node relays each message when it first receives it (the second attempt)",
        source: LECTURES,
        model: FAIR_LOSS,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, AGREEMENT, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Eager::default()), Box::new(ReliableLinks::default())],
    },
    Algorithm {
        name: "eager",
        over: Some("durable-links"),
        what: "eager with a log on disk: crashed nodes restart, and no message is lost",
        source: "Cachin, Guerraoui and Rodrigues 2011, 2.4.4 and 3.5",
        model: DURABLE,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, STABLE_LOG, AGREEMENT, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Eager::logged()), Box::new(ReliableLinks::durable())],
    },
    Algorithm {
        name: "fifo",
        over: Some("eager"),
        what: "numbers each sender's messages and holds back those that arrive too early",
        source: LECTURES,
        model: FAIR_LOSS,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, AGREEMENT, FIFO_ORDER, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Fifo::default()), Box::new(Eager::default()), Box::new(ReliableLinks::default())],
    },
    Algorithm {
        name: "fifo",
        over: Some("retransmit"),
        what: "FIFO over the first attempt: if a sender crashes half-way, some nodes miss its message",
        source: LECTURES,
        model: FAIR_LOSS,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, AGREEMENT_OF_SENDER, FIFO_ORDER, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Fifo::default()), Box::new(BestEffort::default()), Box::new(ReliableLinks::default())],
    },
    Algorithm {
        name: "fifo",
        over: Some("best-effort"),
        what: "FIFO without a reliable layer: after a lost message, all later ones are held back",
        source: LECTURES,
        model: RELIABLE,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, AGREEMENT_OF_SENDER, FIFO_ORDER, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Fifo::default()), Box::new(BestEffort::default())],
    },
    Algorithm {
        name: "fifo",
        over: Some("durable-eager"),
        what: "FIFO over eager with a log on disk: crashed nodes restart",
        source: "Cachin, Guerraoui and Rodrigues 2011, 2.4.4 and 3.5",
        model: DURABLE,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, STABLE_LOG, AGREEMENT, FIFO_ORDER, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Fifo::default()), Box::new(Eager::logged()), Box::new(ReliableLinks::durable())],
    },
    Algorithm {
        name: "eager-uniform",
        over: None,
        what: "delivers a message once a majority has it",
        source: "Cachin, Guerraoui and Rodrigues 2011, 3.4.3",
        model: Model { faulty: Faulty::Minority, ..FAIR_LOSS },
        promises: &[
            ("validity", "while-majority-lives"),
            NO_DUPLICATION,
            NO_CREATION,
            ("agreement", "while-majority-lives"),
            ("uniform-agreement", "while-majority-lives"),
            SURVIVES,
        ],
        leader: false,
        build: |_| vec![Box::new(EagerUniform::default()), Box::new(ReliableLinks::default())],
    },
    Algorithm {
        name: "gossip",
        over: None,
        what: "every node forwards each message to k random others (the third attempt)",
        source: LECTURES,
        model: FAIR_LOSS,
        promises: &[NO_DUPLICATION, NO_CREATION, ("agreement", "as-statistic"), SURVIVES],
        leader: false,
        build: |settings| vec![Box::new(Gossip::new(settings.fanout as usize)), Box::new(ReliableLinks::default())],
    },
    Algorithm {
        name: "causal",
        over: Some("eager"),
        what: "holds a message back until every message that its sender had delivered is delivered",
        source: LECTURES,
        model: FAIR_LOSS,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, AGREEMENT, FIFO_ORDER, CAUSAL_ORDER, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Causal::default()), Box::new(Eager::default()), Box::new(ReliableLinks::default())],
    },
    Algorithm {
        name: "causal",
        over: Some("retransmit"),
        what: "causal over the first attempt: if a sender crashes half-way, some nodes miss its message",
        source: LECTURES,
        model: FAIR_LOSS,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, FIFO_ORDER, CAUSAL_ORDER, SURVIVES],
        leader: false,
        build: |_| {
            vec![Box::new(Causal::default()), Box::new(BestEffort::default()), Box::new(ReliableLinks::default())]
        },
    },
    Algorithm {
        name: "causal",
        over: Some("best-effort"),
        what: "causal without a reliable layer: after a lost message, all that depend on it are held back",
        source: LECTURES,
        model: RELIABLE,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, FIFO_ORDER, CAUSAL_ORDER, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Causal::default()), Box::new(BestEffort::default())],
    },
    Algorithm {
        name: "causal",
        over: Some("durable-eager"),
        what: "causal over eager with a log on disk: crashed nodes restart",
        source: "Cachin, Guerraoui and Rodrigues 2011, 2.4.4 and 3.5",
        model: DURABLE,
        promises: &[VALIDITY, NO_DUPLICATION, NO_CREATION, STABLE_LOG, AGREEMENT, FIFO_ORDER, CAUSAL_ORDER, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Causal::default()), Box::new(Eager::logged()), Box::new(ReliableLinks::durable())],
    },
    Algorithm {
        name: "total-sequencer",
        over: None,
        what: "a fixed leader numbers all messages, in the order in which they reach it",
        source: LECTURES,
        model: FAIR_LOSS,
        promises: &[
            ("validity", "while-leader-lives"),
            NO_DUPLICATION,
            NO_CREATION,
            ("agreement", "while-leader-lives"),
            TOTAL_ORDER,
            UNIFORM_TOTAL_ORDER,
            ONE_ORDER,
            GAP_FREE_ORDER,
            ONE_LEADER,
            SURVIVES,
        ],
        leader: true,
        build: |_| vec![Box::new(Sequencer::default()), Box::new(ReliableLinks::default())],
    },
    Algorithm {
        name: "total-lamport",
        over: None,
        what: "delivers in the order of Lamport timestamps, once no earlier message can arrive",
        source: LECTURES,
        model: Model { crashes: Crashes::None, faulty: Faulty::None, ..FAIR_LOSS },
        promises: &[
            ("validity", "while-nobody-crashes"),
            NO_DUPLICATION,
            NO_CREATION,
            ("agreement", "while-nobody-crashes"),
            FIFO_ORDER,
            CAUSAL_ORDER,
            TOTAL_ORDER,
            UNIFORM_TOTAL_ORDER,
            ONE_ORDER,
            GAP_FREE_ORDER,
            SURVIVES,
        ],
        leader: false,
        build: |_| {
            vec![Box::new(LamportOrder::default()), Box::new(FifoLinks::default()), Box::new(ReliableLinks::default())]
        },
    },
    Algorithm {
        name: "fifo-total",
        over: None,
        what: "a fixed leader numbers all messages, and its links are FIFO",
        source: LECTURES,
        model: FAIR_LOSS,
        promises: &[
            ("validity", "while-leader-lives"),
            NO_DUPLICATION,
            NO_CREATION,
            ("agreement", "while-leader-lives"),
            FIFO_ORDER,
            CAUSAL_ORDER,
            TOTAL_ORDER,
            UNIFORM_TOTAL_ORDER,
            ONE_ORDER,
            GAP_FREE_ORDER,
            ONE_LEADER,
            SURVIVES,
        ],
        leader: true,
        build: |_| {
            vec![Box::new(Sequencer::default()), Box::new(FifoLinks::default()), Box::new(ReliableLinks::default())]
        },
    },
    Algorithm {
        name: "election",
        over: None,
        what: "only elects leaders: terms, one vote per term, a quorum",
        source: "Kleppmann, lectures, Consensus",
        model: CONSENSUS,
        promises: &[ONE_LEADER, LEADERSHIP, RISING_TERMS, ONE_VOTE, SURVIVES],
        leader: true,
        build: |_| vec![Box::new(Election::default())],
    },
    Algorithm {
        name: "paxos",
        over: None,
        what: "the nodes agree on a single message out of all proposals",
        source: "Lamport 2001, section 2",
        model: CONSENSUS,
        promises: &[
            NO_DUPLICATION,
            NO_CREATION,
            ("agreement", "while-majority-lives"),
            ("uniform-agreement", "while-majority-lives"),
            STABLE_LOG,
            RISING_TERMS,
            ONE_VOTE,
            ("consensus-agreement", "always"),
            ("consensus-integrity", "always"),
            ("consensus-validity", "always"),
            ("termination", "while-majority-lives"),
            SURVIVES,
        ],
        leader: false,
        build: |_| vec![Box::new(Paxos::default())],
    },
    Algorithm {
        name: "multi-paxos",
        over: None,
        what: "the nodes agree slot by slot, under a leader that stays until it falls silent",
        source: "van Renesse and Altinbuken 2015",
        model: CONSENSUS,
        promises: BY_BALLOTS,
        leader: true,
        build: |_| vec![Box::new(MultiPaxos::default())],
    },
    Algorithm {
        name: "raft",
        over: None,
        what: "an elected leader replicates its log; nodes deliver what a majority has stored",
        source: "Ongaro and Ousterhout 2014",
        model: CONSENSUS,
        promises: BY_LOGS,
        leader: true,
        build: |_| vec![Box::new(Raft::new(RaftVariant::AtOnce))],
    },
    Algorithm {
        name: "raft",
        over: Some("pre-vote"),
        what: "raft, but before a node begins a term, it asks whether it would win the election",
        source: "Ongaro 2014, thesis, 9.6",
        model: CONSENSUS,
        promises: BY_LOGS,
        leader: true,
        build: |_| vec![Box::new(Raft::new(RaftVariant::WithPreVote))],
    },
    Algorithm {
        name: "viewstamped",
        over: None,
        what: "views with a primary, and nothing on disk: restarted nodes learn from the others",
        source: "Liskov and Cowling 2012",
        model: Model { crashes: Crashes::RecoverAfresh, faulty: Faulty::Minority, ..CONSENSUS },
        promises: BY_VIEWS,
        leader: true,
        build: |_| vec![Box::new(Viewstamped::default())],
    },
    Algorithm {
        name: "zab",
        over: None,
        what: "epochs: discovery, synchronisation and broadcast under an elected leader",
        source: "Junqueira, Reed and Serafini 2011",
        model: CONSENSUS,
        promises: BY_LOGS,
        leader: true,
        build: |_| vec![Box::new(Zab::default())],
    },
    Algorithm {
        name: "rpc",
        over: Some("durable-keys"),
        what: "remote procedure calls: a payment service that remembers every charge on disk",
        source: CALLS,
        model: DURABLE,
        promises: &[("charged-at-most-once", "always"), CHARGED, NOT_CHARGED, NOTHING_INVENTED, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Rpc::new(RpcMode::DurableKeys))],
    },
    Algorithm {
        name: "rpc",
        over: Some("memory-keys"),
        what: "the server keeps the calls' keys in memory: it can charge twice after a crash",
        source: CALLS,
        model: DURABLE,
        promises: &[("charged-at-most-once", "while-nobody-crashes"), CHARGED, NOT_CHARGED, NOTHING_INVENTED, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Rpc::new(RpcMode::MemoryKeys))],
    },
    Algorithm {
        name: "rpc",
        over: Some("retry"),
        what: "clients repeat a call until they get a reply: the server can charge twice",
        source: CALLS,
        model: DURABLE,
        promises: &[CHARGED, NOT_CHARGED, NOTHING_INVENTED, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Rpc::new(RpcMode::Retry))],
    },
    Algorithm {
        name: "rpc",
        over: Some("no-retry"),
        what: "clients send each call once: without a reply, they don't know the outcome",
        source: CALLS,
        model: DURABLE,
        promises: &[CHARGED, NOT_CHARGED, NOTHING_INVENTED, SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Rpc::new(RpcMode::NoRetry))],
    },
    Algorithm {
        name: "broadcast",
        over: Some("eager"),
        what: "stores what eager delivers; temblor judges the messages that each node finally has",
        source: "Maelstrom's workload broadcast",
        model: FAIR_LOSS,
        promises: BY_READS,
        leader: false,
        build: |_| vec![Box::new(Shelf::default()), Box::new(Eager::default()), Box::new(ReliableLinks::default())],
    },
    Algorithm {
        name: "broadcast",
        over: Some("durable-eager"),
        what: "the same over eager with a log on disk: crashed nodes restart",
        source: "Maelstrom's workload broadcast",
        model: DURABLE,
        promises: BY_READS,
        leader: false,
        build: |_| vec![Box::new(Shelf::default()), Box::new(Eager::logged()), Box::new(ReliableLinks::durable())],
    },
    Algorithm {
        name: "echo",
        over: None,
        what: "returns the text of each request",
        source: "Maelstrom's workload echo",
        model: FAIR_LOSS,
        promises: &[("echoes-exact", "always"), SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Echo::default())],
    },
    Algorithm {
        name: "unique-ids",
        over: None,
        what: "generates unique ids, even after crashes that lose everything",
        source: "Maelstrom's workload unique-ids",
        model: Model { crashes: Crashes::RecoverAfresh, faulty: Faulty::All, ..FAIR_LOSS },
        promises: &[("ids-unique", "always"), SURVIVES],
        leader: false,
        build: |_| vec![Box::new(Ids::default())],
    },
];
