//! The isolation levels, and which implies which. Names and meanings are those of Elle (Kingsbury and Alvaro 2020).
//!
//! A level holds if the writes to each key can be put in an order that leaves no cycle of dependencies that the level
//! forbids.

/// An isolation level.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Level {
    /// The name of the level's property.
    pub name: &'static str,
    /// The level's other names in Elle.
    pub aliases: &'static [&'static str],
    /// The cycles that the level forbids.
    pub rule: Rule,
    /// Whether each read must agree with the earlier reads and writes of its own transaction.
    pub is_internally_consistent: bool,
    /// Whether a verdict names the level even if nobody asked for it.
    pub is_common: bool,
    /// The definition, in words.
    pub definition: &'static str,
    /// Where the definition comes from.
    pub source: &'static str,
}

/// The cycles that a level forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    /// The kinds of cycles, by their data dependencies.
    pub cycles: Cycles,
    /// The order that counts as a dependency too.
    pub timing: Timing,
}

/// Kinds of cycles, by their edges: ww (overwrites), wr (reads from) and rw (misses a write).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cycles {
    /// Cycles of ww edges only (G0).
    Writes,
    /// Cycles of ww and wr edges (G1c, circular information flow).
    Flow,
    /// Like `Flow`, plus rw edges from a transaction that goes on to write the key that it read (cursor stability).
    Cursor,
    /// Like `Flow`, plus a read that misses a write of a transaction from which an earlier read has read (monotonic
    /// atomic view).
    Vanishing,
    /// Like `Flow`, plus a read that misses a write of a transaction from which any other read has read (read atomic).
    Fractured,
    /// Like `Flow`, plus one rw edge after any number of wr edges.
    Causal,
    /// Cycles in which each rw edge follows a wr edge. This is snapshot isolation without its ban on concurrent writes
    /// to a key.
    Prefix,
    /// Cycles with at most one rw edge (G-single).
    Single,
    /// Cycles without two rw edges in a row (snapshot isolation).
    Nonadjacent,
    /// All cycles (serializability).
    Any,
}

/// An order of transactions in time. Each includes the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timing {
    /// No order in time counts.
    Unconstrained,
    /// A transaction follows the earlier ones of its client.
    Session,
    /// A transaction follows all that returned before it was sent.
    RealTime,
}

impl Level {
    /// The level with this name.
    pub(crate) fn named(name: &str) -> Option<&'static Level> {
        LEVELS.iter().find(|level| level.name == name)
    }

    /// Whether every history that keeps this level keeps the other one too.
    pub(crate) fn implies(&self, other: &Level) -> bool {
        self.rule.implies(other.rule) && self.is_internally_consistent >= other.is_internally_consistent
    }
}

impl Rule {
    /// Whether this rule forbids all that the other one forbids.
    pub(crate) fn implies(self, other: Rule) -> bool {
        self.timing >= other.timing && self.cycles.include(other.cycles)
    }
}

impl Cycles {
    /// Whether a history without these cycles has none of the others either.
    pub(crate) fn include(self, other: Cycles) -> bool {
        let next_weaker: &[Cycles] = match self {
            Cycles::Writes => &[],
            Cycles::Flow => &[Cycles::Writes],
            Cycles::Cursor | Cycles::Vanishing => &[Cycles::Flow],
            Cycles::Fractured => &[Cycles::Vanishing],
            Cycles::Causal => &[Cycles::Fractured],
            Cycles::Prefix => &[Cycles::Causal],
            Cycles::Single => &[Cycles::Causal, Cycles::Cursor],
            Cycles::Nonadjacent => &[Cycles::Prefix, Cycles::Single],
            Cycles::Any => &[Cycles::Nonadjacent],
        };
        self == other || next_weaker.iter().any(|next_weaker| next_weaker.include(other))
    }
}

const CERONE: &str = "Cerone, Bernardi and Gotsman 2015";
const BISWAS: &str = "Biswas and Enea 2019";
const ELLE: &str = "Kingsbury, Elle's consistency models";

/// Every level, each after all that it implies.
pub(crate) const LEVELS: [Level; 22] = [
    Level {
        name: "read-uncommitted",
        aliases: &["PL-1"],
        rule: Rule { cycles: Cycles::Writes, timing: Timing::Unconstrained },
        is_internally_consistent: false,
        is_common: true,
        definition: "transactions never overwrite each other in a cycle (G0), and no append takes effect twice",
        source: "Adya 1999, PL-1",
    },
    Level {
        name: "read-committed",
        aliases: &["PL-2"],
        rule: Rule { cycles: Cycles::Flow, timing: Timing::Unconstrained },
        is_internally_consistent: false,
        is_common: true,
        definition: "read uncommitted; reads return only final writes of committed transactions (G1a, G1b), and \
                     information never flows in a cycle (G1c)",
        source: "Adya 1999, PL-2",
    },
    Level {
        name: "cursor-stability",
        aliases: &["PL-CS"],
        rule: Rule { cycles: Cycles::Cursor, timing: Timing::Unconstrained },
        is_internally_consistent: false,
        is_common: false,
        definition: "read committed, and no write comes between a transaction's read of a key and its write of that \
                     key",
        source: "Adya 1999, PL-CS",
    },
    Level {
        name: "monotonic-atomic-view",
        aliases: &[],
        rule: Rule { cycles: Cycles::Vanishing, timing: Timing::Unconstrained },
        is_internally_consistent: false,
        is_common: false,
        definition: "read committed, and once a transaction has read from another one, it misses none of its writes",
        source: "Bailis et al. 2013, Highly Available Transactions",
    },
    Level {
        name: "read-atomic",
        aliases: &[],
        rule: Rule { cycles: Cycles::Fractured, timing: Timing::Unconstrained },
        is_internally_consistent: true,
        is_common: false,
        definition: "read committed; a transaction sees its own writes, and all or none of the writes of each other \
                     one, whichever client ran it",
        source: CERONE,
    },
    Level {
        name: "causal-cerone",
        aliases: &[],
        rule: Rule { cycles: Cycles::Causal, timing: Timing::Unconstrained },
        is_internally_consistent: true,
        is_common: false,
        definition: "read atomic, and a transaction that sees another one also sees all that the other one saw; the \
                     order of each client is ignored",
        source: CERONE,
    },
    Level {
        name: "prefix",
        aliases: &[],
        rule: Rule { cycles: Cycles::Prefix, timing: Timing::Unconstrained },
        is_internally_consistent: true,
        is_common: false,
        definition: "read atomic, and each transaction sees a prefix of one order of all transactions",
        source: CERONE,
    },
    Level {
        name: "consistent-view",
        aliases: &["PL-2+"],
        rule: Rule { cycles: Cycles::Single, timing: Timing::Unconstrained },
        is_internally_consistent: false,
        is_common: false,
        definition: "read committed, and no transaction misses a write of one that it depends on (G-single)",
        source: "Adya 1999, PL-2+",
    },
    Level {
        name: "parallel-snapshot-isolation",
        aliases: &[],
        rule: Rule { cycles: Cycles::Single, timing: Timing::Unconstrained },
        is_internally_consistent: true,
        is_common: false,
        definition: "causal, and of two transactions that write the same key, one sees the other",
        source: CERONE,
    },
    Level {
        name: "snapshot-isolation",
        aliases: &["PL-SI"],
        rule: Rule { cycles: Cycles::Nonadjacent, timing: Timing::Unconstrained },
        is_internally_consistent: true,
        is_common: true,
        definition: "each transaction reads from one snapshot, and of two that write the same key, one sees the other",
        source: "Berenson et al. 1995; Cerone and Gotsman 2016",
    },
    Level {
        name: "repeatable-read",
        aliases: &["PL-2.99"],
        rule: Rule { cycles: Cycles::Any, timing: Timing::Unconstrained },
        is_internally_consistent: false,
        is_common: false,
        definition: "read committed, and dependencies form no cycle (G2-item); stronger than most databases' level of \
                     that name",
        source: "Adya 1999, PL-2.99",
    },
    Level {
        name: "serializable",
        aliases: &["PL-3", "conflict-serializable", "view-serializable", "1SR"],
        rule: Rule { cycles: Cycles::Any, timing: Timing::Unconstrained },
        is_internally_consistent: true,
        is_common: true,
        definition: "the transactions could have run one after the other, in some order",
        source: "Papadimitriou 1979; Adya 1999, PL-3",
    },
    Level {
        name: "strong-session-read-uncommitted",
        aliases: &["strong-session-PL-1"],
        rule: Rule { cycles: Cycles::Writes, timing: Timing::Session },
        is_internally_consistent: false,
        is_common: false,
        definition: "read uncommitted, in an order that keeps the order of each client",
        source: ELLE,
    },
    Level {
        name: "strong-session-read-committed",
        aliases: &["strong-session-PL-2"],
        rule: Rule { cycles: Cycles::Flow, timing: Timing::Session },
        is_internally_consistent: false,
        is_common: false,
        definition: "read committed, in an order that keeps the order of each client",
        source: ELLE,
    },
    Level {
        name: "strong-session-read-atomic",
        aliases: &[],
        rule: Rule { cycles: Cycles::Fractured, timing: Timing::Session },
        is_internally_consistent: true,
        is_common: false,
        definition: "read atomic, and each transaction sees the earlier ones of its client",
        source: BISWAS,
    },
    Level {
        name: "strong-session-causal",
        aliases: &[],
        rule: Rule { cycles: Cycles::Causal, timing: Timing::Session },
        is_internally_consistent: true,
        is_common: false,
        definition: "causal, and each transaction sees the earlier ones of its client and all that they saw",
        source: BISWAS,
    },
    Level {
        name: "strong-session-snapshot-isolation",
        aliases: &[],
        rule: Rule { cycles: Cycles::Nonadjacent, timing: Timing::Session },
        is_internally_consistent: true,
        is_common: true,
        definition: "snapshot isolation, and each snapshot has the earlier transactions of its client",
        source: "Daudjee and Salem 2006",
    },
    Level {
        name: "strong-session-serializable",
        aliases: &["session-serializable"],
        rule: Rule { cycles: Cycles::Any, timing: Timing::Session },
        is_internally_consistent: true,
        is_common: true,
        definition: "serializable, in an order that keeps the order of each client",
        source: "Daudjee and Salem 2004",
    },
    Level {
        name: "strong-read-uncommitted",
        aliases: &["strong-PL-1"],
        rule: Rule { cycles: Cycles::Writes, timing: Timing::RealTime },
        is_internally_consistent: false,
        is_common: false,
        definition: "read uncommitted, in an order that agrees with real time",
        source: ELLE,
    },
    Level {
        name: "strong-read-committed",
        aliases: &["strong-PL-2"],
        rule: Rule { cycles: Cycles::Flow, timing: Timing::RealTime },
        is_internally_consistent: false,
        is_common: false,
        definition: "read committed, in an order that agrees with real time",
        source: ELLE,
    },
    Level {
        name: "strong-snapshot-isolation",
        aliases: &[],
        rule: Rule { cycles: Cycles::Nonadjacent, timing: Timing::RealTime },
        is_internally_consistent: true,
        is_common: true,
        definition: "snapshot isolation, and each snapshot has all transactions that returned before its own was sent",
        source: "Daudjee and Salem 2006",
    },
    Level {
        name: "strict-serializable",
        aliases: &["PL-SS", "strong-serializable"],
        rule: Rule { cycles: Cycles::Any, timing: Timing::RealTime },
        is_internally_consistent: true,
        is_common: true,
        definition: "serializable, and each transaction follows all that returned before it was sent",
        source: "Papadimitriou 1979; Herlihy and Wing 1990",
    },
];
