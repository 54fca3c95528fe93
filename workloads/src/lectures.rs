//! The examples from the lectures. Each is a short plan that shows one problem. `temblor lectures` runs them, and so
//! does `--plan NAME`.

use crate::demonstrations;

pub mod topics;

/// One example from the lectures. It is unrelated to the scenes within a plan.
#[derive(Debug)]
pub struct Scene {
    /// The example's name, which is also the name of its plan.
    pub name: &'static str,
    /// The part of the lectures that the example belongs to.
    pub part: &'static str,
    /// The system, as arguments of `temblor run`.
    pub system: &'static str,
    /// What the example shows.
    pub what: &'static str,
    /// A system that does better under the same plan; may be empty.
    pub better: &'static str,
    /// The property that does not hold here; empty if the whole run is the point.
    pub loses: &'static str,
    /// The steps of the algorithm that this example's diagram shows, although diagrams usually omit them.
    pub steps: &'static [&'static str],
    /// The plan's text.
    pub text: &'static str,
}

/// The defaults of an example.
const DEFAULTS: Scene = Scene { name: "", part: "", system: "", what: "", better: "", loses: "", steps: &[], text: "" };

/// All examples, in the order of the lectures.
pub const SCENES: &[Scene] = &[
    Scene {
        name: "charge-answer-lost",
        part: "Remote procedure calls",
        system: "rpc --over no-retry",
        what: "The reply to a call is lost. The shop never learns whether the card was charged.",
        better: "rpc",
        text: include_str!("../lectures/charge-answer-lost.json"),
        ..DEFAULTS
    },
    Scene {
        name: "charge-repeated",
        part: "Remote procedure calls",
        system: "rpc --over retry",
        what: "The shop calls again, and the card is charged twice.",
        better: "rpc",
        loses: "charged-at-most-once",
        text: include_str!("../lectures/charge-repeated.json"),
        ..DEFAULTS
    },
    Scene {
        name: "charge-repeated-after-crash",
        part: "Remote procedure calls",
        system: "rpc --over memory-keys",
        what: "Each call has an idempotency key, and the service ignores a key that it knows. But it forgets all keys when it crashes, and charges the card twice.",
        better: "rpc",
        loses: "charged-at-most-once",
        text: include_str!("../lectures/charge-repeated-after-crash.json"),
        ..DEFAULTS
    },
    Scene {
        name: "charge-once",
        part: "Remote procedure calls",
        system: "rpc",
        what: "The service stores the key on disk, together with the charge. So it still knows the key after a crash, and charges the card once.",
        text: include_str!("../lectures/charge-once.json"),
        ..DEFAULTS
    },
    Scene {
        name: "two-generals",
        part: "The two generals",
        system: "rpc --over no-retry",
        what: "Like a general who waits for an answer, the shop can't know what happened. First its request is lost, and then the reply. It sees the same both times, but only the second card is charged.",
        text: include_str!("../lectures/two-generals.json"),
        ..DEFAULTS
    },
    Scene {
        name: "logical-clocks",
        part: "Logical time",
        system: "causal",
        what: "Which event happened before which, and which are concurrent? Vector clocks tell. Lamport timestamps only give an order that fits.",
        text: include_str!("../lectures/logical-clocks.json"),
        ..DEFAULTS
    },
    Scene {
        name: "overtaken",
        part: "Orders of delivery",
        system: "eager",
        what: "If no order is promised, m2 overtakes m1, an earlier message from the same node.",
        better: "fifo",
        loses: "fifo-order",
        text: include_str!("../separations/overtaken.json"),
        ..DEFAULTS
    },
    Scene {
        name: "held-back",
        part: "Orders of delivery",
        system: "fifo",
        what: "Receiving isn't delivering: m2 arrives before m1 again, but FIFO broadcast holds it back until m1 is delivered.",
        text: include_str!("../lectures/held-back.json"),
        ..DEFAULTS
    },
    Scene {
        name: "answer-first",
        part: "Orders of delivery",
        system: "fifo",
        what: "An answer (m2) arrives before its question (m1), although every node delivers in FIFO order.",
        better: "causal",
        loses: "causal-order",
        text: include_str!("../separations/answer-first.json"),
        ..DEFAULTS
    },
    Scene {
        name: "answer-held-back",
        part: "Orders of delivery",
        system: "causal",
        what: "Causal broadcast holds the answer back until the question is there.",
        text: include_str!("../lectures/answer-held-back.json"),
        ..DEFAULTS
    },
    Scene {
        name: "crossed",
        part: "Orders of delivery",
        system: "causal",
        what: "Two nodes broadcast at the same time, and each delivers its own message first. Causal order allows that.",
        better: "total-sequencer",
        loses: "total-order",
        text: include_str!("../separations/crossed.json"),
        ..DEFAULTS
    },
    Scene {
        name: "one-order",
        part: "Orders of delivery",
        system: "total-sequencer",
        what: "One leader numbers all messages, so all nodes deliver them in the same order. But n2 sent m1 before m2: total order does not care.",
        better: "fifo-total",
        loses: "fifo-order",
        text: include_str!("../lectures/one-order.json"),
        ..DEFAULTS
    },
    Scene {
        name: "order-of-sending",
        part: "Orders of delivery",
        system: "fifo-total",
        what: "FIFO-total order: the same messages, but the leader holds m2 back until it has m1. So each sender's messages stay in order, at all nodes.",
        text: include_str!("../lectures/order-of-sending.json"),
        ..DEFAULTS
    },
    Scene {
        name: "order-of-timestamps",
        part: "Orders of delivery",
        system: "total-lamport",
        what: "Total order without a leader: all nodes deliver in the order of Lamport timestamps. Here both messages have the timestamp 1, so the name of the sender decides. A node waits until every other node has shown a timestamp that is at least as great.",
        text: include_str!("../lectures/order-of-timestamps.json"),
        ..DEFAULTS
    },
    Scene {
        name: "doubled",
        part: "Broadcast algorithms",
        system: "best-effort",
        what: "The network duplicates a message, and n2 delivers it twice.",
        better: "retransmit",
        loses: "no-duplication",
        text: include_str!("../separations/doubled.json"),
        ..DEFAULTS
    },
    Scene {
        name: "sender-killed-half-way",
        part: "Broadcast algorithms",
        system: "retransmit",
        what: "The sender crashes half-way: n2 delivers m1, but n3 never does.",
        better: "eager",
        loses: "agreement",
        text: include_str!("../lectures/sender-killed-half-way.json"),
        ..DEFAULTS
    },
    Scene {
        name: "relayed",
        part: "Broadcast algorithms",
        system: "eager",
        what: "Eager reliable broadcast: each node sends a message on to all others when it first receives it. For 3 nodes that takes 6 messages (12 with their acknowledgements), and for n nodes O(n²).",
        steps: &["relay"],
        text: include_str!("../lectures/relayed.json"),
        ..DEFAULTS
    },
    Scene {
        name: "half-way",
        part: "Broadcast algorithms",
        system: "eager",
        what: "The same crash with eager reliable broadcast: n2 sends m1 on, so n3 gets it too.",
        text: include_str!("../separations/half-way.json"),
        ..DEFAULTS
    },
    Scene {
        name: "alone",
        part: "Broadcast algorithms",
        system: "eager",
        what: "A node delivers its own message m1, but crashes before anyone else hears it. The others go on with m2, and never deliver m1.",
        better: "eager-uniform",
        loses: "uniform-agreement",
        text: include_str!("../separations/alone.json"),
        ..DEFAULTS
    },
    Scene {
        name: "gossip-misses",
        part: "Broadcast algorithms",
        system: "gossip",
        what: "Each node forwards a message to three others, chosen at random. Usually that reaches all of them, but here nobody chooses n6.",
        better: "eager",
        steps: &["gossip"],
        text: include_str!("../lectures/gossip-misses.json"),
        ..DEFAULTS
    },
    Scene {
        name: "fifo-over-lossy-links",
        part: "Broadcast algorithms",
        system: "fifo --over best-effort",
        what: "m1 is lost on its way to n2, so n2 holds back m2 and m3 forever.",
        better: "fifo",
        loses: "agreement",
        text: include_str!("../lectures/fifo-over-lossy-links.json"),
        ..DEFAULTS
    },
    Scene {
        name: "sequencer-killed",
        part: "Why total order needs consensus",
        system: "total-sequencer",
        what: "One leader numbers all messages. It crashes, and deliveries stop.",
        better: "raft",
        loses: "validity",
        text: include_str!("../lectures/sequencer-killed.json"),
        ..DEFAULTS
    },
    Scene {
        name: "one-node-down",
        part: "Why total order needs consensus",
        system: "total-lamport",
        what: "Without a leader, each node waits for a timestamp from every other. n3 crashes, so n1 and n2 wait forever.",
        better: "raft",
        loses: "validity",
        text: include_str!("../lectures/one-node-down.json"),
        ..DEFAULTS
    },
    Scene {
        name: "one-value",
        part: "Consensus",
        system: "paxos",
        what: "n1 and n2 have accepted m1, but no node has learned of that yet. Then n3 proposes m2. n2 tells it which value it has accepted, so n3 proposes m1 instead, and all nodes decide on m1.",
        steps: &["2b"],
        text: include_str!("../lectures/one-value.json"),
        ..DEFAULTS
    },
    Scene {
        name: "one-vote",
        part: "Consensus",
        system: "election",
        what: "Two nodes want to lead the same term. Each node has only one vote per term, so only one of them can win.",
        steps: &["request-vote", "vote"],
        text: include_str!("../lectures/one-vote.json"),
        ..DEFAULTS
    },
    Scene {
        name: "three-round-trips",
        part: "Consensus",
        system: "raft",
        what: "A leader needs three round trips for its first message: (1) it is elected, (2) it proposes the message, and (3) it tells the others to deliver it. Later messages need no election.",
        steps: &["request-vote", "vote", "propose", "append", "appended", "commit"],
        text: include_str!("../lectures/three-round-trips.json"),
        ..DEFAULTS
    },
    Scene {
        name: "leader-killed",
        part: "Consensus",
        system: "raft",
        what: "The leader crashes. The others hear nothing from it until a timeout, elect a new one, and continue in the same order.",
        steps: &["request-vote", "vote", "propose"],
        text: include_str!("../lectures/leader-killed.json"),
        ..DEFAULTS
    },
    Scene {
        name: "ballots",
        part: "Consensus",
        system: "multi-paxos",
        what: "Multi-Paxos: a leader needs a majority for its ballot only once. Then each message takes one round trip until it is decided. Ballot 1003 is the first one of n3.",
        steps: &["p1a", "p1b", "p2a", "p2b", "decision"],
        text: include_str!("../lectures/ballots.json"),
        ..DEFAULTS
    },
    Scene {
        name: "view-change",
        part: "Consensus",
        system: "viewstamped",
        what: "Viewstamped Replication: the leader of view 1 crashes, and n2 is next in turn. No node stores anything on disk, so n1 learns everything from the others when it is back.",
        steps: &["start-view-change", "do-view-change", "start-view"],
        text: include_str!("../lectures/view-change.json"),
        ..DEFAULTS
    },
    Scene {
        name: "epochs",
        part: "Consensus",
        system: "zab",
        what: "Zab (ZooKeeper atomic broadcast): a new leader begins an epoch. First a majority adopts one log, and only then do new messages follow.",
        steps: &["newepoch", "ack-e", "newleader", "ack-ld", "propose", "ack", "commit"],
        text: include_str!("../lectures/epochs.json"),
        ..DEFAULTS
    },
    Scene {
        name: "split-brain",
        part: "Consensus",
        system: "raft",
        what: "Two leaders at the same time, in different terms. A partition cuts off the old one, so it can't deliver m3. Then it learns of the new term.",
        steps: &["request-vote", "vote", "propose"],
        text: include_str!("../lectures/split-brain.json"),
        ..DEFAULTS
    },
    Scene {
        name: "no-quorum",
        part: "Consensus",
        system: "raft",
        what: "Two of three nodes are down. The third has no quorum, and can't deliver anything until they are back.",
        text: include_str!("../lectures/no-quorum.json"),
        ..DEFAULTS
    },
    Scene {
        name: "stale-read",
        part: "Replicas",
        system: "kv --bug reads-at-follower",
        what: "A follower answers a read by itself, and returns an old value.",
        better: "kv",
        loses: "linearizable",
        text: include_str!("../lectures/stale-read.json"),
        ..DEFAULTS
    },
    Scene {
        name: "seen-and-unseen",
        part: "Replicas",
        system: "kv --over quorums-without-write-back",
        what: "A write has reached only n1. One read finds the new value there, but a later read asks another quorum, and finds nothing.",
        better: "kv --over quorums",
        loses: "linearizable",
        text: include_str!("../lectures/seen-and-unseen.json"),
        ..DEFAULTS
    },
    Scene {
        name: "written-back",
        part: "Replicas",
        system: "kv --over quorums",
        what: "The same requests, but a read first writes the value that it found to a quorum. Now the later read finds it too.",
        text: include_str!("../lectures/written-back.json"),
        ..DEFAULTS
    },
    Scene {
        name: "lost-write",
        part: "Replicas",
        system: "kv --over last-writer-wins",
        what: "Both sides of a partition take a write, and both writes get the timestamp 1. The greater name wins, so both nodes keep the value of n2. The later write is lost, though a client had already read it.",
        better: "kv",
        loses: "linearizable",
        text: include_str!("../lectures/lost-write.json"),
        ..DEFAULTS
    },
    Scene {
        name: "counted-apart",
        part: "Replicas",
        system: "pn-counter",
        what: "A CRDT: both sides of a partition keep counting. Later all replicas have the same sum.",
        text: include_str!("../lectures/counted-apart.json"),
        ..DEFAULTS
    },
];

/// The example with this name.
pub fn find(name: &str) -> Option<&'static Scene> {
    SCENES.iter().find(|scene| scene.name == name)
}

/// The text of the plan with this name: an example from the lectures, or the demonstration of a bug.
pub fn plan(name: &str) -> Option<&'static str> {
    find(name).map(|scene| scene.text).or_else(|| demonstrations::find(name))
}

/// The names of all plans.
pub fn plans() -> impl Iterator<Item = &'static str> {
    SCENES.iter().map(|scene| scene.name).chain(demonstrations::DEMONSTRATIONS.iter().map(|(name, _)| *name))
}

#[cfg(test)]
mod tests {
    use super::{SCENES, plan, plans};
    use crate::plan::Plan;

    #[test]
    fn every_scene_has_a_plan_and_a_name_of_its_own() {
        for scene in SCENES {
            assert!(Plan::parse(plan(scene.name).unwrap()).is_ok(), "{}", scene.name);
            assert_eq!(plans().filter(|name| *name == scene.name).count(), 1, "{}", scene.name);
        }
        assert_eq!(plan("no-such-plan"), None);
    }
}
