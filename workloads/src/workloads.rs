//! The table of workloads: what clients do.

use crate::plan::Ask;
use crate::setting::Features;

/// One line of the table.
#[derive(Debug)]
pub struct Workload {
    /// Its name on the command line.
    pub name: &'static str,
    /// What its clients do.
    pub what: &'static str,
    /// The options that only this workload uses; empty if there are none.
    pub options: &'static str,
    /// The principal request of its clients.
    pub asks: Ask,
    /// How to draw its operations and rules.
    pub(crate) pattern: Pattern,
}

/// How operations follow each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pattern {
    /// One by one, at a steady rate.
    Steady,
    /// The same, for all nodes except the first one, which is the server.
    Clients,
    /// Some begin chains of replies.
    Chains,
    /// Many at once from one sender, then a pause.
    Bursts,
    /// Several at once to different nodes, for the same object.
    Contended,
}

/// Every workload.
pub const WORKLOADS: &[Workload] = &[
    Workload {
        name: "broadcast",
        what: "clients ask random nodes to broadcast, at a steady rate",
        options: "",
        asks: Ask::Broadcast,
        pattern: Pattern::Steady,
    },
    Workload {
        name: "burst",
        what: "clients ask one node for many broadcasts at once; sometimes two nodes in turn",
        options: "--burst-size",
        asks: Ask::Broadcast,
        pattern: Pattern::Bursts,
    },
    Workload {
        name: "chat",
        what: "nodes reply to messages with new broadcasts: several causal chains at the same time",
        options: "--chain-depth",
        asks: Ask::Broadcast,
        pattern: Pattern::Chains,
    },
    Workload {
        name: "payments",
        what: "clients charge cards through random nodes, at a steady rate; one card in seven is declined",
        options: "",
        asks: Ask::Charge,
        pattern: Pattern::Clients,
    },
    Workload {
        name: "echo",
        what: "clients ask random nodes to echo a text, at a steady rate",
        options: "",
        asks: Ask::Echo,
        pattern: Pattern::Steady,
    },
    Workload {
        name: "unique-ids",
        what: "clients ask random nodes for unique ids, at a steady rate",
        options: "",
        asks: Ask::Generate,
        pattern: Pattern::Steady,
    },
    Workload {
        name: "lin-kv",
        what: "several clients at a time read, write, and compare-and-set the same few keys",
        options: "",
        asks: Ask::Write,
        pattern: Pattern::Contended,
    },
    Workload {
        name: "g-set",
        what: "clients add elements to a set, and read it now and then and at the end",
        options: "",
        asks: Ask::Add,
        pattern: Pattern::Steady,
    },
    Workload {
        name: "g-counter",
        what: "clients increase a counter, and read it now and then and at the end",
        options: "",
        asks: Ask::Increment,
        pattern: Pattern::Steady,
    },
    Workload {
        name: "pn-counter",
        what: "clients increase and decrease a counter, and read it now and then and at the end",
        options: "",
        asks: Ask::Change,
        pattern: Pattern::Steady,
    },
    Workload {
        name: "kafka",
        what: "clients append messages to logs, and poll the logs from their own positions on",
        options: "",
        asks: Ask::Send,
        pattern: Pattern::Contended,
    },
    Workload {
        name: "lock",
        what: "several clients at a time request the same lock, hold it briefly, and release it",
        options: "",
        asks: Ask::Acquire,
        pattern: Pattern::Contended,
    },
    Workload {
        name: "watch",
        what: "clients put and remove a few keys, while watchers follow the changes on every node",
        options: "",
        asks: Ask::Put,
        pattern: Pattern::Contended,
    },
];

/// The workloads for systems with this principal request. The first one is the default.
pub fn of(asks: Ask) -> impl Iterator<Item = &'static Workload> {
    WORKLOADS.iter().filter(move |workload| workload.asks == asks)
}

/// The workload with this name.
pub fn find(name: &str) -> Option<&'static Workload> {
    WORKLOADS.iter().find(|workload| workload.name == name)
}

impl Ask {
    /// The word in an adapter's `supports` that it needs, if the system lacks that.
    pub(crate) fn unsupported_by(self, features: &Features) -> Option<&'static str> {
        match self {
            Ask::Delete if !features.deletes => Some("delete"),
            Ask::Renew if !features.renewals => Some("renew"),
            Ask::Update if !features.updates => Some("update"),
            _ => None,
        }
    }
}
