//! The systems for requests to objects instead of broadcasts, which are the purpose of the broadcast algorithms.

use super::{Algorithm, CONSENSUS, DURABLE, FAIR_LOSS};
use crate::consensus::multi_paxos::MultiPaxos;
use crate::consensus::raft::{Raft, RaftVariant};
use crate::consensus::viewstamped::Viewstamped;
use crate::consensus::zab::Zab;
use crate::crdts::{Counter, CrdtReplica, GCounter, GSet, Mergeable};
use crate::layer::Layer;
use crate::layers::eager::Eager;
use crate::layers::gossip::Gossip;
use crate::layers::reliable_links::ReliableLinks;
use crate::model::{Crashes, Faulty, Model};
use crate::promises::{
    BY_BALANCES, BY_DEQUEUES, BY_OFFSETS, BY_READS, BY_TRANSACTIONS, COUNTER_SUMS, FENCING, LINEARIZABLE,
    MUTUAL_EXCLUSION, SURVIVES,
};
use crate::registers::{RegisterMode, Registers};
use crate::replication::{MachineKind, ReplicatedService};

const MACHINES: &str = "Schneider 1990; Kleppmann, lectures, Replication";
const CRDTS: &str = "Shapiro, Preguica, Baquero and Zawirski 2011";

/// The model of viewstamped replication.
const AFRESH: Model = Model { crashes: Crashes::RecoverAfresh, faulty: Faulty::Minority, ..CONSENSUS };
/// Gossip may miss a node in any round, and there is a round every quarter of a second. After a dozen rounds, all nodes have
/// everything, with near certainty.
const ROUNDS: Model = Model { bound_ms: 3_000, ..FAIR_LOSS };

/// All of them, grouped by name.
pub(crate) const OBJECTS: &[Algorithm] = &[
    KV,
    Algorithm {
        over: Some("raft-reads"),
        what: "the same, but the leader answers reads as soon as a majority confirms its lead",
        source: "Ongaro 2014, thesis, 6.4",
        build: |_| vec![Box::new(ReplicatedService::new(MachineKind::Kv)), Box::new(Raft::with_reads_by_leader())],
        ..KV
    },
    Algorithm { over: Some("multi-paxos"), build: |_| over_multi_paxos(MachineKind::Kv), ..KV },
    Algorithm { over: Some("viewstamped"), model: AFRESH, build: |_| over_viewstamped(MachineKind::Kv), ..KV },
    Algorithm { over: Some("zab"), build: |_| over_zab(MachineKind::Kv), ..KV },
    REGISTERS,
    Algorithm {
        over: Some("quorums-without-write-back"),
        what: "the same, with reads that write nothing back: a read may miss what an earlier one saw",
        promises: &[SURVIVES],
        build: |_| registers(RegisterMode::WithoutWriteBack),
        ..REGISTERS
    },
    Algorithm {
        over: Some("last-writer-wins"),
        what: "registers that answer at once: one of two concurrent writes is lost",
        source: "Thomas 1979; Kleppmann, lectures, Eventual consistency",
        model: FAIR_LOSS,
        promises: &[SURVIVES],
        build: |_| registers(RegisterMode::AtOnce),
        ..REGISTERS
    },
    KAFKA,
    Algorithm { over: Some("multi-paxos"), build: |_| over_multi_paxos(MachineKind::Kafka), ..KAFKA },
    Algorithm { over: Some("viewstamped"), model: AFRESH, build: |_| over_viewstamped(MachineKind::Kafka), ..KAFKA },
    Algorithm { over: Some("zab"), build: |_| over_zab(MachineKind::Kafka), ..KAFKA },
    LOCK,
    Algorithm { over: Some("multi-paxos"), build: |_| over_multi_paxos(MachineKind::Lock), ..LOCK },
    Algorithm { over: Some("viewstamped"), model: AFRESH, build: |_| over_viewstamped(MachineKind::Lock), ..LOCK },
    Algorithm { over: Some("zab"), build: |_| over_zab(MachineKind::Lock), ..LOCK },
    TXN_STORE,
    Algorithm { over: Some("multi-paxos"), build: |_| over_multi_paxos(MachineKind::Transactions), ..TXN_STORE },
    Algorithm {
        over: Some("viewstamped"),
        model: AFRESH,
        build: |_| over_viewstamped(MachineKind::Transactions),
        ..TXN_STORE
    },
    Algorithm { over: Some("zab"), build: |_| over_zab(MachineKind::Transactions), ..TXN_STORE },
    BANK,
    Algorithm { over: Some("multi-paxos"), build: |_| over_multi_paxos(MachineKind::Bank), ..BANK },
    Algorithm { over: Some("viewstamped"), model: AFRESH, build: |_| over_viewstamped(MachineKind::Bank), ..BANK },
    Algorithm { over: Some("zab"), build: |_| over_zab(MachineKind::Bank), ..BANK },
    QUEUE,
    Algorithm { over: Some("multi-paxos"), build: |_| over_multi_paxos(MachineKind::Queue), ..QUEUE },
    Algorithm { over: Some("viewstamped"), model: AFRESH, build: |_| over_viewstamped(MachineKind::Queue), ..QUEUE },
    Algorithm { over: Some("zab"), build: |_| over_zab(MachineKind::Queue), ..QUEUE },
    G_SET,
    Algorithm { over: Some("gossip"), model: ROUNDS, build: |settings| over_gossip::<GSet>(settings.fanout), ..G_SET },
    Algorithm { over: Some("durable-eager"), model: DURABLE, build: |_| over_durable_eager::<GSet>(), ..G_SET },
    G_COUNTER,
    Algorithm {
        over: Some("gossip"),
        model: ROUNDS,
        build: |settings| over_gossip::<GCounter>(settings.fanout),
        ..G_COUNTER
    },
    Algorithm { over: Some("durable-eager"), model: DURABLE, build: |_| over_durable_eager::<GCounter>(), ..G_COUNTER },
    PN_COUNTER,
    Algorithm {
        over: Some("gossip"),
        model: ROUNDS,
        build: |settings| over_gossip::<Counter>(settings.fanout),
        ..PN_COUNTER
    },
    Algorithm { over: Some("durable-eager"), model: DURABLE, build: |_| over_durable_eager::<Counter>(), ..PN_COUNTER },
];

const KV: Algorithm = Algorithm {
    name: "kv",
    over: Some("raft"),
    what: "a key-value store: every node applies the same operations in one order",
    source: MACHINES,
    model: CONSENSUS,
    promises: &[LINEARIZABLE, SURVIVES],
    leader: true,
    build: |_| over_raft(MachineKind::Kv),
};

/// No leader, and no compare-and-set.
const REGISTERS: Algorithm = Algorithm {
    over: Some("quorums"),
    what: "registers without a leader: a quorum for each read and write; a cas is refused",
    source: "Attiya, Bar-Noy and Dolev 1995",
    model: Model { faulty: Faulty::Minority, ..FAIR_LOSS },
    leader: false,
    build: |_| registers(RegisterMode::WithWriteBack),
    ..KV
};

const KAFKA: Algorithm = Algorithm {
    name: "kafka",
    what: "logs with offsets, for many writers and readers",
    promises: BY_OFFSETS,
    build: |_| over_raft(MachineKind::Kafka),
    ..KV
};

const LOCK: Algorithm = Algorithm {
    name: "lock",
    what: "locks with leases, and a token that identifies the newest holder",
    source: "Gray and Cheriton 1989; Burrows 2006, 2.4",
    promises: &[MUTUAL_EXCLUSION, FENCING, SURVIVES],
    build: |_| over_raft(MachineKind::Lock),
    ..KV
};

const TXN_STORE: Algorithm = Algorithm {
    name: "txn-store",
    what: "transactions over lists or registers: they run on one node, and the log checks them for conflicts",
    source: "Kung and Robinson 1981; Pedone, Guerraoui and Schiper 2003",
    promises: BY_TRANSACTIONS,
    build: |_| over_raft(MachineKind::Transactions),
    ..KV
};

const BANK: Algorithm = Algorithm {
    name: "bank",
    what: "eight accounts, with transfers that never overdraw one",
    promises: BY_BALANCES,
    build: |_| over_raft(MachineKind::Bank),
    ..KV
};

const QUEUE: Algorithm = Algorithm {
    name: "queue",
    what: "a FIFO queue for competing consumers",
    promises: BY_DEQUEUES,
    build: |_| over_raft(MachineKind::Queue),
    ..KV
};

const G_SET: Algorithm = Algorithm {
    name: "g-set",
    over: Some("eager"),
    what: "a set that only grows: each node replies at once, and all nodes converge",
    source: CRDTS,
    model: FAIR_LOSS,
    promises: BY_READS,
    leader: false,
    build: |_| over_eager::<GSet>(),
};

const G_COUNTER: Algorithm = Algorithm {
    name: "g-counter",
    what: "a counter that only goes up: each node counts its own adds, and reads return the sum",
    promises: &[COUNTER_SUMS, SURVIVES],
    build: |_| over_eager::<GCounter>(),
    ..G_SET
};

const PN_COUNTER: Algorithm = Algorithm {
    name: "pn-counter",
    what: "a counter that goes up and down, and keeps both sums separately",
    build: |_| over_eager::<Counter>(),
    ..G_COUNTER
};

fn registers(mode: RegisterMode) -> Vec<Box<dyn Layer>> {
    vec![Box::new(Registers::new(mode)), Box::new(ReliableLinks::default())]
}

fn over_raft(kind: MachineKind) -> Vec<Box<dyn Layer>> {
    vec![Box::new(ReplicatedService::new(kind)), Box::new(Raft::new(RaftVariant::AtOnce))]
}

fn over_multi_paxos(kind: MachineKind) -> Vec<Box<dyn Layer>> {
    vec![Box::new(ReplicatedService::new(kind)), Box::new(MultiPaxos::default())]
}

fn over_viewstamped(kind: MachineKind) -> Vec<Box<dyn Layer>> {
    vec![Box::new(ReplicatedService::new(kind)), Box::new(Viewstamped::default())]
}

fn over_zab(kind: MachineKind) -> Vec<Box<dyn Layer>> {
    vec![Box::new(ReplicatedService::new(kind)), Box::new(Zab::default())]
}

fn over_eager<S: Mergeable + 'static>() -> Vec<Box<dyn Layer>> {
    vec![Box::new(CrdtReplica::<S>::default()), Box::new(Eager::default()), Box::new(ReliableLinks::default())]
}

fn over_durable_eager<S: Mergeable + 'static>() -> Vec<Box<dyn Layer>> {
    vec![Box::new(CrdtReplica::<S>::default()), Box::new(Eager::logged()), Box::new(ReliableLinks::durable())]
}

fn over_gossip<S: Mergeable + 'static>(fanout: u32) -> Vec<Box<dyn Layer>> {
    let gossip = Gossip::new(fanout as usize);
    vec![Box::new(CrdtReplica::<S>::with_exchange()), Box::new(gossip), Box::new(ReliableLinks::default())]
}
