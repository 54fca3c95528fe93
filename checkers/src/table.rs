//! The table of checkers: every property, in the order of the reports.
//!
//! To add one: a file in `properties/`, and a line here.

mod of_nodes;

use crate::isolation::levels::{LEVELS, Level};
use crate::options::FifoGaps;
use crate::properties::{
    assertions, availability, bank, batches, counter_bounds, counter_sums, durability, isolation_levels, leases,
    linearizable, locks, majority, offsets, payments, polls, queue, reads, recovers, replies, survives, test_commands,
    updates, watch_contents, watch_streams,
};
use crate::property::Property;
use of_nodes::OF_NODES;

#[doc(hidden)]
pub use crate::compat::Kind;

/// One line of the table.
pub struct Checker {
    /// The property's name in files.
    pub name: &'static str,
    /// What can break it.
    pub kind: PropertyKind,
    /// The definition, in words.
    pub definition: &'static str,
    /// Where the definition comes from.
    pub source: &'static str,
    /// What `exercised` counts: the occasions on which the property could have failed.
    pub exercise: &'static str,
    /// Starts a checker on a new history, for this form of FIFO order.
    pub(crate) start: fn(FifoGaps) -> Box<dyn Property>,
}

/// What can break a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PropertyKind {
    /// A bad event breaks it. That is a proof, whatever comes later.
    Safety,
    /// A missing good event breaks it. Judged at the `drained` line.
    Liveness,
    /// Either.
    Both,
}

impl PropertyKind {
    /// The word for it.
    pub fn name(self) -> &'static str {
        match self {
            PropertyKind::Safety => "safety",
            PropertyKind::Liveness => "liveness",
            PropertyKind::Both => "both",
        }
    }
}

/// Every checker, in the order of the reports.
pub const CHECKERS: &[Checker] = &{
    let mut all = [const { Checker { ..OF_NODES[0] } }; OF_NODES.len() + OF_CLIENTS.len()];
    let mut at = 0;
    while at < all.len() {
        let line = if at < OF_NODES.len() { &OF_NODES[at] } else { &OF_CLIENTS[at - OF_NODES.len()] };
        all[at] = Checker { ..*line };
        at += 1;
    }
    all
};

/// The line of the isolation level at this position.
const fn level<const AT: usize>() -> Checker {
    let Level { name, definition, source, .. } = LEVELS[AT];
    let exercise = "reads in acknowledged transactions that returned a written value";
    Checker { name, kind: PropertyKind::Safety, definition, source, exercise, start: |_| isolation_levels::level(AT) }
}

/// The checkers of what clients get.
const OF_CLIENTS: &[Checker] = &[
    Checker {
        name: "charged-at-most-once",
        kind: PropertyKind::Safety,
        definition: "the payment service makes a charge no more often than its clients requested it",
        source: "Birrell and Nelson 1984; Spector 1982; Kleppmann, lectures, Remote Procedure Calls",
        exercise: "charges that did not fail, with a fault in force when their request began or ended",
        start: |_| payments::at_most_once(),
    },
    Checker {
        name: "acknowledged-is-charged",
        kind: PropertyKind::Safety,
        definition: "the payment service has made every charge that it acknowledged",
        source: "Birrell and Nelson 1984; Kleppmann, lectures, Remote Procedure Calls",
        exercise: "acknowledged charges, with a fault in force when their request began or ended",
        start: |_| payments::acknowledged(),
    },
    Checker {
        name: "failed-is-not-charged",
        kind: PropertyKind::Safety,
        definition: "the payment service has not made any charge that definitely failed",
        source: "Birrell and Nelson 1984; Kleppmann, lectures, Remote Procedure Calls",
        exercise: "failed charges",
        start: |_| payments::failed(),
    },
    Checker {
        name: "no-invented-charge",
        kind: PropertyKind::Safety,
        definition: "a client requested every charge that the payment service made",
        source: "Birrell and Nelson 1984",
        exercise: "charges in the ledger",
        start: |_| payments::invented(),
    },
    Checker {
        name: "reads-complete",
        kind: PropertyKind::Liveness,
        definition: "the final read of every correct node returns all elements that correct nodes acknowledged or \
                     return in their own final reads",
        source: "Kingsbury, Jepsen's set-full checker; Maelstrom's broadcast and g-set workloads",
        exercise: "elements that the final read of a node had to return, though another node received them, if \
                   there is one",
        start: |_| reads::complete(),
    },
    Checker {
        name: "reads-invent-nothing",
        kind: PropertyKind::Safety,
        definition: "a read only returns elements that a client had added or broadcast by then",
        source: "Kingsbury, Jepsen's set-full checker; Maelstrom's broadcast and g-set workloads",
        exercise: "elements in reads",
        start: |_| reads::invented(),
    },
    Checker {
        name: "reads-repeat-nothing",
        kind: PropertyKind::Safety,
        definition: "no read returns an element twice",
        source: "Kingsbury, Jepsen's set-full checker; Maelstrom's broadcast and g-set workloads",
        exercise: "elements in reads",
        start: |_| reads::repeated(),
    },
    Checker {
        name: "reads-lose-nothing",
        kind: PropertyKind::Liveness,
        definition: "the final read of every correct node returns each element that an earlier read returned, though its \
                     add was not acknowledged",
        source: "Kingsbury, Jepsen's set-full checker (lost)",
        exercise: "such elements in final reads, if this is promised",
        start: |_| reads::kept(),
    },
    Checker {
        name: "counter-bounds",
        kind: PropertyKind::Safety,
        definition: "every read of a counter lies between the least and the greatest sum of the adds that were \
                     acknowledged before it began and any others that began before it ended",
        source: "Kingsbury, Jepsen's counter checker",
        exercise: "reads of a counter, if this is promised",
        start: |_| counter_bounds::counter_bounds(),
    },
    Checker {
        name: "counter-sums",
        kind: PropertyKind::Liveness,
        definition: "the final read of each correct node is the sum of all adds that correct nodes acknowledged, plus \
                     any of the adds without a reply",
        source: "Maelstrom's g-counter and pn-counter workloads",
        exercise: "adds whose loss or repetition a final read would show",
        start: |_| counter_sums::counter_sums(),
    },
    Checker {
        name: "offsets-unique",
        kind: PropertyKind::Safety,
        definition: "an offset of a log has one message, and each send of a message has one offset",
        source: "Kingsbury, Jepsen's kafka checker (inconsistent offsets, duplicates); Maelstrom's kafka workload",
        exercise: "offsets of messages, after the first one",
        start: |_| offsets::unique(),
    },
    Checker {
        name: "sends-in-order",
        kind: PropertyKind::Safety,
        definition: "the offsets that a node gives to a client's messages in one log never fall",
        source: "Kingsbury, Jepsen's kafka checker (nonmonotonic sends)",
        exercise: "acknowledged messages after one of the same client, node and log",
        start: |_| offsets::sends_in_order(),
    },
    Checker {
        name: "polls-invent-nothing",
        kind: PropertyKind::Safety,
        definition: "a poll only returns messages that a client had sent by then",
        source: "Maelstrom's kafka workload",
        exercise: "messages in polls",
        start: |_| offsets::invented(),
    },
    Checker {
        name: "polls-in-order",
        kind: PropertyKind::Safety,
        definition: "a poll returns rising offsets from the requested one on, and skips no message",
        source: "Kingsbury, Jepsen's kafka checker (nonmonotonic polls, skips); Maelstrom's kafka workload",
        exercise: "messages in polls",
        start: |_| polls::in_order(),
    },
    Checker {
        name: "log-complete",
        kind: PropertyKind::Liveness,
        definition: "the final polls of each correct node return every message that a correct node acknowledged",
        source: "Kingsbury, Jepsen's kafka checker (lost writes, unseen); Maelstrom's kafka workload",
        exercise: "messages that final polls had to return",
        start: |_| polls::complete(),
    },
    Checker {
        name: "no-lost-message",
        kind: PropertyKind::Liveness,
        definition: "some poll returns every message that a correct node acknowledged",
        source: "Kingsbury, Jepsen's kafka checker (lost writes, unseen); Maelstrom's kafka workload",
        exercise: "acknowledged messages that polls have reached",
        start: |_| polls::none_lost(),
    },
    Checker {
        name: "acknowledged-survives",
        kind: PropertyKind::Safety,
        definition: "in the end some correct node returns each acknowledged element of a set or a queue, or message \
                     of a log, even if the node that acknowledged it is gone",
        source: "Kingsbury, Jepsen's set-full and total-queue checkers (lost)",
        exercise: "acknowledged elements and messages, if this is promised",
        start: |_| durability::acknowledged_survives(),
    },
    Checker {
        name: "commits-never-ahead",
        kind: PropertyKind::Safety,
        definition: "no node lists a committed offset more than one above the highest that a client has committed",
        source: "Maelstrom's kafka workload",
        exercise: "listed committed offsets",
        start: |_| offsets::commits(),
    },
    Checker {
        name: "commits-never-behind",
        kind: PropertyKind::Safety,
        definition: "no node lists a lower committed offset than one that a correct node had acknowledged before the \
                     request",
        source: "Kreps, Narkhede and Rao 2011 (offsets that survive a consumer)",
        exercise: "listed committed offsets, after an acknowledged commit",
        start: |_| offsets::lasting_commits(),
    },
    Checker {
        name: "mutual-exclusion",
        kind: PropertyKind::Safety,
        definition: "no two clients hold a lock at the same time, each from its grant to its release or the end of its \
                     lease, which a renewal extends",
        source: "Dijkstra 1965; Gray and Cheriton 1989 (leases)",
        exercise: "granted requests for a lock that another client held in the meantime",
        start: |_| locks::mutual_exclusion(),
    },
    Checker {
        name: "fencing",
        kind: PropertyKind::Safety,
        definition: "each grant of a lock has a token of its own, higher than all before, and nodes refuse a token once \
                     there is a higher one",
        source: "Kleppmann 2016, How to do distributed locking",
        exercise: "grants of a lock after the first one, and replies to releases and renewals with an old token",
        start: |_| locks::fencing(),
    },
    Checker {
        name: "lease-kept",
        kind: PropertyKind::Safety,
        definition: "until a holder releases its lock or its lease ends, no node refuses its token or grants the lock again",
        source: "Gray and Cheriton 1989",
        exercise: "replies to a holder's token within its lease, and requests for a lock that another client held",
        start: |_| leases::lease_kept(),
    },
    Checker {
        name: "no-lost-update",
        kind: PropertyKind::Safety,
        definition: "no two stores to the resource of a lock take effect that are based on the same loaded value, and a \
                     load only returns what a client stored",
        source: "Berenson et al. 1995 (lost update); Kleppmann 2016, How to do distributed locking",
        exercise: "stores to a resource that took effect, after the first one",
        start: |_| updates::no_lost_update(),
    },
    Checker {
        name: "watch-order",
        kind: PropertyKind::Safety,
        definition: "a watcher gets rising revisions, none twice, and none before the one that it asked for",
        source: "etcd's API guarantees (ordered, unique, resumable)",
        exercise: "changes that watchers got",
        start: |_| watch_streams::order(),
    },
    Checker {
        name: "watch-complete",
        kind: PropertyKind::Both,
        definition: "a watcher skips no change that was acknowledged or that another watcher got, and in the end \
                     watchers on correct nodes have all changes",
        source: "etcd's API guarantees (reliable)",
        exercise: "changes that watchers got",
        start: |_| watch_streams::complete(),
    },
    Checker {
        name: "watch-consistent",
        kind: PropertyKind::Safety,
        definition: "acknowledgements, watches and listings agree on one history of changes, each requested and not \
                     refused",
        source: "etcd's API guarantees (revisions)",
        exercise: "changes that watchers got, and listings",
        start: |_| watch_contents::consistent(),
    },
    Checker {
        name: "total-constant",
        kind: PropertyKind::Safety,
        definition: "the balances in every read of a bank add up to what its accounts opened with",
        source: "Kingsbury, Jepsen's bank test",
        exercise: "reads after the first successful transfer",
        start: |_| bank::total_constant(),
    },
    Checker {
        name: "no-overdraft",
        kind: PropertyKind::Safety,
        definition: "no read of a bank has a negative balance",
        source: "Kingsbury, Jepsen's bank test",
        exercise: "reads after clients had asked for more from an account than it opened with",
        start: |_| bank::no_overdraft(),
    },
    Checker {
        name: "transfers-survive",
        kind: PropertyKind::Liveness,
        definition: "in the final read of each correct node, every account has changed by all acknowledged transfers, \
                     plus any of those without a reply",
        source: "Härder and Reuter 1983 (durability)",
        exercise: "acknowledged transfers whose loss a final read would show",
        start: |_| bank::transfers_survive(),
    },
    Checker {
        name: "batches-survive",
        kind: PropertyKind::Safety,
        definition: "a scan has what the latest acknowledged batch put under each key, or a later write, and nothing that no batch \
                     wrote there",
        source: "Härder and Reuter 1983 (durability)",
        exercise: "batches whose loss a scan would show",
        start: |_| batches::batches_survive(),
    },
    Checker {
        name: "batches-atomic",
        kind: PropertyKind::Safety,
        definition: "a scan that shows a part of a batch has all its other writes too, or later ones",
        source: "Härder and Reuter 1983 (atomicity)",
        exercise: "batches of several keys that a scan shows",
        start: |_| batches::batches_atomic(),
    },
    Checker {
        name: "deletes-stay",
        kind: PropertyKind::Safety,
        definition: "after an acknowledged delete, no scan has an older value of that key",
        source: "Härder and Reuter 1983 (durability)",
        exercise: "deletes of a value whose return a scan would show",
        start: |_| batches::deletes_stay(),
    },
    Checker {
        name: "nothing-invented",
        kind: PropertyKind::Safety,
        definition: "a dequeue only returns an element that a client had enqueued by then, and that was not refused",
        source: "Kingsbury, Jepsen's total-queue checker (unexpected)",
        exercise: "dequeued elements",
        start: |_| queue::nothing_invented(),
    },
    Checker {
        name: "dequeued-once",
        kind: PropertyKind::Safety,
        definition: "no element is dequeued more often than it was enqueued",
        source: "Kingsbury, Jepsen's total-queue checker (duplicated)",
        exercise: "dequeued elements",
        start: |_| queue::dequeued_once(),
    },
    Checker {
        name: "dequeued-in-order",
        kind: PropertyKind::Safety,
        definition: "no element leaves a queue while one that was acknowledged before it was sent is still waiting",
        source: "Henzinger, Sezgin and Vafeiadis 2013",
        exercise: "elements that were still in the queue when a later one was sent",
        start: |_| queue::dequeued_in_order(),
    },
    Checker {
        name: "echoes-exact",
        kind: PropertyKind::Safety,
        definition: "an echo returns exactly the text of its request",
        source: "Maelstrom's echo workload",
        exercise: "completed echoes",
        start: |_| replies::echoes(),
    },
    Checker {
        name: "ids-unique",
        kind: PropertyKind::Safety,
        definition: "no id is generated twice, across all nodes, clients and crashes",
        source: "Kingsbury, Jepsen's unique-ids checker; Maelstrom's unique-ids workload",
        exercise: "generated ids, after the first one",
        start: |_| replies::ids(),
    },
    Checker {
        name: "linearizable",
        kind: PropertyKind::Safety,
        definition: "the operations on each register could have taken effect one after the other, each between its \
                     call and its return",
        source: "Herlihy and Wing 1990",
        exercise: "reads and successful compare-and-set operations that could have returned a stale value",
        start: |_| linearizable::linearizable(),
    },
    level::<0>(),
    level::<1>(),
    level::<2>(),
    level::<3>(),
    level::<4>(),
    level::<5>(),
    level::<6>(),
    level::<7>(),
    level::<8>(),
    level::<9>(),
    level::<10>(),
    level::<11>(),
    level::<12>(),
    level::<13>(),
    level::<14>(),
    level::<15>(),
    level::<16>(),
    level::<17>(),
    level::<18>(),
    level::<19>(),
    level::<20>(),
    level::<21>(),
    Checker {
        name: "tests-pass",
        kind: PropertyKind::Safety,
        definition: "no test that judges fails, and no test that has passed fails before the first fault",
        source: "the system's own tests",
        exercise: "executions that judge and ran to their ends, after the first fault if there was one",
        start: |_| test_commands::tests_pass(),
    },
    Checker {
        name: "assertions-hold",
        kind: PropertyKind::Safety,
        definition: "no assertion that must always hold is false, and nothing unreachable is reached",
        source: "the assertions of the Antithesis SDK",
        exercise: "such assertions that were evaluated",
        start: |_| assertions::assertions_hold(),
    },
    Checker {
        name: "availability",
        kind: PropertyKind::Safety,
        definition: "at least the required share of all requests succeeds: all of them, unless the run says otherwise",
        source: "Maelstrom's --availability",
        exercise: "requests, if this is required",
        start: |_| availability::availability(),
    },
    Checker {
        name: "majority-serves",
        kind: PropertyKind::Liveness,
        definition: "while a majority is healthy and all other nodes are away, some request to it succeeds within a bound",
        source: "the availability that quorum systems claim: Ongaro and Ousterhout 2014",
        exercise: "healthy majorities that got requests for longer than the bound",
        start: |_| majority::majority_serves(),
    },
    Checker {
        name: "recovers",
        kind: PropertyKind::Liveness,
        definition: "after the heal, every restarted node gets ready, and every key, lock and log is served again in time",
        source: "every real system promises it",
        exercise: "heals after which clients kept asking",
        start: |_| recovers::recovers(),
    },
    Checker {
        name: "survives",
        kind: PropertyKind::Both,
        definition: "no node exits, crashes, hangs, logs a forbidden text or breaks the protocol, unless a fault caused it",
        source: "every node promises it",
        exercise: "nodes in the history",
        start: |_| survives::survives(),
    },
];
