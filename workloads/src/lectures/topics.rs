//! The lectures' topics in order, each with its examples and algorithms, or the reason why it has none.

/// A topic of the lectures.
#[derive(Debug)]
pub struct Topic {
    /// The topic's name, with the other words by which people look for it.
    pub name: &'static str,
    /// The names of the topic's examples.
    pub scenes: &'static [&'static str],
    /// The algorithms that illustrate the topic.
    pub algorithms: &'static [&'static str],
    /// A note, which is usually empty.
    pub remark: &'static str,
}

const fn topic(
    name: &'static str,
    scenes: &'static [&'static str],
    algorithms: &'static [&'static str],
    remark: &'static str,
) -> Topic {
    Topic { name, scenes, algorithms, remark }
}

/// All topics.
pub const TOPICS: &[Topic] = &[
    topic(
        "Remote procedure calls (RPC), retries, idempotence",
        &["charge-answer-lost", "charge-repeated", "charge-repeated-after-crash", "charge-once"],
        &["rpc"],
        "",
    ),
    topic("The two generals problem", &["two-generals"], &["rpc"], ""),
    topic("The Byzantine generals problem", &[], &[], "Not covered: nodes crash and forget, but they never lie."),
    topic(
        "System models: links, crashes, timing",
        &[],
        &[],
        "`temblor list algorithms` shows the model of each algorithm, and `temblor list faults` the faults.",
    ),
    topic("Failure detectors, timeouts", &["leader-killed", "view-change"], &["election"], ""),
    topic("Physical clocks, clock synchronisation", &[], &[], "Not covered: no algorithm here needs the time of day."),
    topic(
        "Happens-before, Lamport timestamps, vector clocks",
        &["logical-clocks", "order-of-timestamps"],
        &["causal", "total-lamport"],
        "",
    ),
    topic("Receiving versus delivering, hold-back queues", &["held-back", "answer-held-back"], &["fifo", "causal"], ""),
    topic("FIFO broadcast", &["overtaken", "held-back"], &["fifo"], ""),
    topic("Causal broadcast", &["answer-first", "answer-held-back"], &["causal"], ""),
    topic(
        "Total order broadcast (atomic broadcast)",
        &["crossed", "one-order", "order-of-timestamps", "sequencer-killed", "one-node-down"],
        &["total-sequencer", "total-lamport"],
        "",
    ),
    topic("FIFO-total order broadcast", &["order-of-sending"], &["fifo-total"], ""),
    topic(
        "Relationship between the broadcast models",
        &["doubled", "half-way", "alone", "overtaken", "answer-first", "crossed"],
        &[],
        "Each one separates a model from the next. `temblor run` says which models the deliveries of a run fit.",
    ),
    topic(
        "Reliable broadcast, first attempt: send to every node, retransmit",
        &["doubled", "sender-killed-half-way", "fifo-over-lossy-links"],
        &["best-effort", "retransmit"],
        "",
    ),
    topic(
        "Eager reliable broadcast, second attempt",
        &["relayed", "half-way", "alone"],
        &["eager", "eager-uniform"],
        "It needs O(n²) messages: compare `cost:` below `temblor run eager --nodes 8 --nemesis none -x sim` and the same with `retransmit`.",
    ),
    topic("Gossip (epidemic protocol), third attempt", &["gossip-misses"], &["gossip"], ""),
    topic("Quorums, read repair", &["seen-and-unseen", "written-back", "no-quorum"], &["kv --over quorums"], ""),
    topic("State machine replication", &["stale-read"], &["kv", "kafka", "lock"], ""),
    topic(
        "Consensus on one value (Paxos)",
        &["one-value"],
        &["paxos"],
        "The same as total order broadcast, where the next message is the value.",
    ),
    topic(
        "Consensus on many messages: Multi-Paxos, Raft, Viewstamped Replication, ZAB",
        &["three-round-trips", "ballots", "view-change", "epochs", "leader-killed", "split-brain", "no-quorum"],
        &["multi-paxos", "raft", "viewstamped", "zab"],
        "",
    ),
    topic(
        "The FLP result (Fischer, Lynch, Paterson)",
        &[],
        &[],
        "Not covered: it is a proof, and no run can show it. It is the reason why Paxos and Raft need timeouts.",
    ),
    topic("Leader election, terms, one vote per term", &["one-vote", "leader-killed"], &["election", "raft"], ""),
    topic("Two leaders (split brain)", &["split-brain"], &["raft"], ""),
    topic("Two-phase commit, distributed transactions", &[], &[], "Not covered."),
    topic("Linearizability", &["stale-read", "seen-and-unseen", "written-back", "lost-write"], &["kv"], ""),
    topic(
        "Eventual consistency, last writer wins, CRDTs",
        &["lost-write", "counted-apart"],
        &["kv --over last-writer-wins", "g-set", "g-counter", "pn-counter", "broadcast"],
        "",
    ),
    topic("Collaborative editing; Spanner and TrueTime", &[], &[], "Not covered."),
];

/// The topics with all these words, in any case, in their name, algorithms or scenes.
pub fn search(words: &str) -> impl Iterator<Item = &'static Topic> {
    TOPICS.iter().filter(move |topic| {
        let text = [&[topic.name], topic.scenes, topic.algorithms].concat().join(" ");
        has(&text, words)
    })
}

/// Whether a text has all these words, in any case.
pub fn has(text: &str, words: &str) -> bool {
    let text = text.to_lowercase();
    words.split_whitespace().all(|word| text.contains(&word.to_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::{TOPICS, search};
    use crate::lectures::{SCENES, find};

    #[test]
    fn every_scene_has_its_topic() {
        let all = || TOPICS.iter().flat_map(|topic| topic.scenes);
        assert!(all().all(|scene| find(scene).is_some()));
        for scene in SCENES {
            assert!(all().any(|name| *name == scene.name), "{}", scene.name);
        }
    }

    #[test]
    fn topics_are_found_by_the_words_of_the_lectures() {
        for word in ["consensus", "CRDT", "gossip", "raft", "atomic broadcast", "total order", "byzantine", "flp"] {
            assert!(search(word).next().is_some(), "{word}");
        }
        assert!(search("pancakes").next().is_none());
    }
}
