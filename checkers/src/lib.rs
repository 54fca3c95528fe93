//! Checks the history of a distributed system, and reports which guarantees held. Each violation comes with the
//! operations that prove it.
//!
//! A history has one JSON object per line; `HISTORY.md` in this package describes it. This crate does no I/O, and
//! shares no code with the nodes that it checks.
//!
//! ```
//! use temblor_checkers::{check::check, options::Options, verdict::Outcome};
//!
//! let history = r#"{"index":0,"time":0,"process":"n1","type":"info","f":"leader","value":{"term":2}}
//! {"index":1,"time":5,"process":"n2","type":"info","f":"leader","value":{"term":2}}
//! "#;
//! let options = Options { require: Some(vec!["one-leader-per-term".to_owned()]), ..Options::default() };
//! let verdict = check(|| Ok(history.as_bytes()), &options)?;
//!
//! assert_eq!(verdict.outcome, Outcome::Violation);
//! let witness = verdict.properties.iter().find_map(|property| property.witnesses.first()).unwrap();
//! assert_eq!(witness.sentence, "n1 and n2 both led term 2");
//! # Ok::<(), temblor_checkers::check::CheckError>(())
//! ```
//!
//! # What you need
//! - [`check::check`] reads a history and returns a [`verdict::Verdict`].
//! - [`options::Options`] selects the properties, and [`table::CHECKERS`] lists them.
//! - [`foreign`] converts the histories of Jepsen and Maelstrom.
//!
//! Everything else serves the `temblor` command, and may change in any release.

#[doc(hidden)]
pub mod applied;
mod census;
pub mod check;
mod checksum;
#[doc(hidden)]
pub mod colours;
#[doc(hidden)]
pub mod copies;
mod delivery;
mod edn;
#[doc(hidden)]
pub mod encoding;
mod excerpt;
pub mod faults;
mod flight;
pub mod foreign;
#[doc(hidden)]
pub mod guarantees;
#[doc(hidden)]
pub mod header;
#[doc(hidden)]
pub mod isolation;
#[doc(hidden)]
pub mod judge;
mod latencies;
mod ledger;
#[doc(hidden)]
pub mod linearizability;
#[doc(hidden)]
pub mod logs;
#[doc(hidden)]
pub mod messaging;
#[doc(hidden)]
pub mod op;
pub mod options;
mod orders;
pub mod outage;
#[doc(hidden)]
pub mod own;
mod proof;
mod properties;
mod property;
#[doc(hidden)]
pub mod reader;
pub mod reason;
#[doc(hidden)]
pub mod schema;
mod spread;
#[doc(hidden)]
pub mod statistics;
#[doc(hidden)]
pub mod status;
pub mod steps;
mod sums;
pub mod table;
mod tally;
pub mod tested;
mod text;
mod unknown;
pub mod verdict;
mod wording;
