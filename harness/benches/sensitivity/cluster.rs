//! A store with one or three replicas in memory. A primary applies each write, and passes it on to the others at once.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::damage::{Damage, Entry};
use super::store::Store;

/// The error of a node that can't reach the primary.
const UNAVAILABLE: i64 = 11;
/// How long the primary may be down before the last node takes over, in ns.
const FAILOVER_NS: u64 = 300_000_000;

/// Which copies get the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Placement {
    SingleNode,
    AllReplicas,
    /// A backup. It later replaces the primary, and the others copy its data.
    Failover,
    /// A backup that stays one. Each node serves reads from its own copy.
    OneReplica,
}

impl Placement {
    pub(crate) const ALL: [Self; 4] = [Self::SingleNode, Self::AllReplicas, Self::Failover, Self::OneReplica];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::SingleNode => "a single node",
            Self::AllReplicas => "all three replicas",
            Self::Failover => "one of three, which becomes the primary later",
            Self::OneReplica => "one of three",
        }
    }

    pub(crate) fn nodes(self) -> usize {
        if self == Self::SingleNode { 1 } else { 3 }
    }

    /// Whether every copy lacks the lost writes in the end.
    pub(crate) fn reaches_all(self) -> bool {
        self != Self::OneReplica
    }

    /// The nodes that crash together, and come back with the damage.
    pub(crate) fn victims(self) -> std::ops::Range<usize> {
        match self {
            Self::SingleNode | Self::AllReplicas => 0..self.nodes(),
            Self::Failover | Self::OneReplica => 2..3,
        }
    }
}

pub(crate) struct Cluster<'a> {
    workload: &'a str,
    placement: Placement,
    /// The damage that is still to come, and the number that decides its details.
    damage: Option<(Damage, u64)>,
    replicas: Vec<Replica<'a>>,
    primary: usize,
    primary_down_since_ns: Option<u64>,
    /// The writes whose replies have not reached their clients.
    unacknowledged: BTreeSet<u64>,
    /// Whether the damage has changed data that was acknowledged.
    pub is_damaged: bool,
}

struct Replica<'a> {
    log: Vec<Entry>,
    store: Store<'a>,
}

impl<'a> Replica<'a> {
    fn of(workload: &'a str, log: Vec<Entry>) -> Self {
        let mut replica = Self { log: Vec::new(), store: Store::new(workload, "none") };
        log.into_iter().for_each(|entry| replica.apply(entry));
        replica
    }

    /// After damage, the store may refuse a write that it accepted the first time.
    fn apply(&mut self, entry: Entry) {
        self.store.serve(kind(&entry.body), &entry.body, entry.at_ns / 1_000_000).ok();
        self.log.push(entry);
    }
}

impl<'a> Cluster<'a> {
    pub(crate) fn new(workload: &'a str, placement: Placement, damage: Damage, chance: u64) -> Self {
        Self {
            workload,
            placement,
            damage: Some((damage, chance)),
            replicas: (0..placement.nodes()).map(|_| Replica::of(workload, Vec::new())).collect(),
            primary: 0,
            primary_down_since_ns: None,
            unacknowledged: BTreeSet::new(),
            is_damaged: false,
        }
    }

    /// The fields of the reply to a request, or the code of an error.
    pub(crate) fn serve(&mut self, node: usize, mut entry: Entry, is_read: bool) -> Result<Value, i64> {
        self.fail_over(entry.at_ns);
        if self.primary_down_since_ns.is_some() {
            return Err(UNAVAILABLE);
        }
        let is_read = is_read && kind(&entry.body) != "dequeue";
        let server = if is_read && self.placement == Placement::OneReplica { node } else { self.primary };
        let reply = self.replicas[server].store.serve(kind(&entry.body), &entry.body, entry.at_ns / 1_000_000)?;
        let has_found_nothing = ["value", "revision"].iter().any(|field| reply.get(field) == Some(&Value::Null));
        if is_read || has_found_nothing {
            return Ok(reply);
        }
        // A backup takes the primary's decision, whatever it has itself.
        if kind(&entry.body) == "cas" {
            entry.body = json!({ "type": "write", "key": entry.body["key"], "value": entry.body["to"] });
        }
        self.unacknowledged.insert(entry.request);
        for (at, replica) in self.replicas.iter_mut().enumerate() {
            if at == server { replica.log.push(entry.clone()) } else { replica.apply(entry.clone()) }
        }
        Ok(reply)
    }

    pub(crate) fn acknowledge(&mut self, request: u64) {
        self.unacknowledged.remove(&request);
    }

    /// The first crash plants the damage. A backup still gets the writes that it misses while it is down.
    pub(crate) fn crash(&mut self, node: usize, now_ns: u64) {
        self.replicas[node].store.restart();
        if node == self.primary {
            self.primary_down_since_ns = Some(now_ns);
        }
        let Some((damage, chance)) = self.damage.take() else { return };
        let log = &self.replicas[node].log;
        let last_acknowledged = log.iter().rposition(|entry| !self.unacknowledged.contains(&entry.request));
        let candidates = damage.candidates(log, last_acknowledged.map_or(0, |at| at + 1), now_ns, chance);
        if let Some(damaged) = candidates.into_iter().find(|damaged| self.differ(log, damaged)) {
            self.is_damaged = true;
            for victim in self.placement.victims() {
                self.replicas[victim] = Replica::of(self.workload, damaged.clone());
            }
        }
    }

    pub(crate) fn recover(&mut self, node: usize, now_ns: u64) {
        self.fail_over(now_ns);
        if node == self.primary {
            self.primary_down_since_ns = None;
        }
    }

    /// Nobody reports this to the clients.
    fn fail_over(&mut self, now_ns: u64) {
        let is_due = self.primary_down_since_ns.is_some_and(|since_ns| now_ns >= since_ns + FAILOVER_NS);
        if is_due && self.placement == Placement::Failover {
            (self.primary, self.primary_down_since_ns) = (2, None);
            for backup in 0..2 {
                self.replicas[backup] = Replica::of(self.workload, self.replicas[2].log.clone());
            }
        }
    }

    /// Whether two logs lead to different data, both with and without the writes that may not have happened.
    fn differ(&self, one: &[Entry], other: &[Entry]) -> bool {
        [true, false].into_iter().all(|has_all| {
            let counts = |entry: &&Entry| has_all || !self.unacknowledged.contains(&entry.request);
            let data = |log: &[Entry]| Replica::of(self.workload, log.iter().filter(counts).cloned().collect()).store;
            !data(one).has_same_data(&data(other))
        })
    }
}

fn kind(body: &Value) -> &str {
    body["type"].as_str().expect("every request has a type")
}
