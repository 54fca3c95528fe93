//! The reasons why a run is inconclusive. Programs decide on the variant, and [`Outcome`] gets the sentence.
//!
//! A `why` is a text for people, and may change between releases.
//!
//! [`Outcome`]: crate::verdict::Outcome

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::text::listed;

/// The beginning of the reason for a run whose nodes were never ready.
pub const NEVER_STARTED: &str = "the system never started";

/// Starts the sentence of a run that tested too little.
const TOO_LITTLE: &str = "the run tested too little";

/// One reason why a run is inconclusive, or has nothing to judge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Reason {
    /// A node ended, or ran out of time, before the system was ever ready.
    NeverStarted {
        /// What became of that node.
        why: String,
    },
    /// A test that has never passed failed before any fault, or the replicas did not agree before any load.
    WrongSetUp {
        /// The test and its error.
        why: String,
    },
    /// Nothing happened that could break a promise.
    NothingHappened {
        /// What the history lacks.
        why: String,
    },
    /// The nodes answered too few requests.
    TooFewAnswers {
        /// The counts, and what to change.
        why: String,
    },
    /// The plan has faults, and none of them had an effect.
    NoFaultHadEffect {
        /// What became of the faults.
        why: String,
    },
    /// A fault that the user requested had no effect.
    NoEffect {
        /// The fault's name or class, as requested.
        fault: String,
        /// What became of the fault; may be empty.
        why: String,
    },
    /// No fault hit a server while one of the system's own tests was using it.
    FaultsMissedTests {
        /// How they missed each other.
        why: String,
    },
    /// Faults took the replies or reports that would have decided a property.
    HiddenByFaults {
        /// The property's name.
        property: String,
        /// What was lost.
        why: String,
    },
    /// The history lacks the requests or deliveries that a property is about. A longer plan may have them.
    NoEvents {
        /// The property's name.
        property: String,
        /// Which events are missing.
        why: String,
    },
    /// Nothing could have violated promises that had to be tested.
    Untested {
        /// The properties' names.
        properties: Vec<String>,
        /// What the history lacks.
        why: String,
    },
    /// Something looks like a violation, and only a guess could excuse it. A busy host is not the cause.
    InDoubt {
        /// The property's name.
        property: String,
        /// The evidence, and what would decide it.
        why: String,
    },
    /// The history ends early, or the run was interrupted.
    CutShort {
        /// How the history ended.
        why: String,
    },
    /// Something leaves the whole run open: the system did not recover, a change of members did not finish, or the
    /// history is ambiguous.
    Unresolved {
        /// What is unresolved.
        why: String,
    },
    /// The history can't decide a property, for any other cause. It may hide a violation.
    Unknown {
        /// The property's name.
        property: String,
        /// The cause.
        why: String,
    },
}

impl Reason {
    /// Whether the run only tested too little, so that another one can make up for it. Otherwise it may hide a
    /// violation.
    pub fn is_gap(&self) -> bool {
        match self {
            Self::NothingHappened { .. }
            | Self::TooFewAnswers { .. }
            | Self::NoFaultHadEffect { .. }
            | Self::NoEffect { .. }
            | Self::FaultsMissedTests { .. }
            | Self::HiddenByFaults { .. }
            | Self::NoEvents { .. }
            | Self::Untested { .. } => true,
            Self::NeverStarted { .. }
            | Self::WrongSetUp { .. }
            | Self::InDoubt { .. }
            | Self::CutShort { .. }
            | Self::Unresolved { .. }
            | Self::Unknown { .. } => false,
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeverStarted { why } => write!(f, "{NEVER_STARTED}: {why}"),
            Self::WrongSetUp { why }
            | Self::NothingHappened { why }
            | Self::CutShort { why }
            | Self::Unresolved { why } => f.write_str(why),
            Self::TooFewAnswers { why } | Self::FaultsMissedTests { why } => write!(f, "{TOO_LITTLE}: {why}"),
            Self::NoFaultHadEffect { why } => write!(f, "{TOO_LITTLE}: no fault of the plan had an effect ({why})"),
            Self::NoEffect { fault, why } if why.is_empty() => write!(f, "`{fault}` was requested but had no effect"),
            Self::NoEffect { fault, why } => write!(f, "`{fault}` was requested but had no effect ({why})"),
            Self::HiddenByFaults { property, why } => write!(f, "{TOO_LITTLE}: {property} is unknown: {why}"),
            Self::NoEvents { property, why } | Self::Unknown { property, why } => {
                write!(f, "{property} is unknown: {why}")
            }
            Self::InDoubt { property, why } => write!(f, "{property} is in doubt: {why}"),
            Self::Untested { properties, why } => {
                let verb = if properties.len() == 1 { "is" } else { "are" };
                write!(f, "{} {verb} untested: {why}", listed(properties.clone()))
            }
        }
    }
}
