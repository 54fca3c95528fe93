//! Plans for temblor's runs. A plan lists every request and every fault of one run, so the run can be repeated and
//! shrunk.
//!
//! Plans are generated from a seed or written by hand; `PLAN.md` in this package describes the file. All functions here
//! are pure.
//!
//! ```
//! use temblor_workloads::plan::Plan;
//!
//! // n1 broadcasts a message, and is killed as soon as n2 has delivered it.
//! let plan = Plan::parse(r#"{
//!     "format": 1, "algorithm": "eager", "seed": 7, "nodes": ["n1", "n2", "n3"], "length_us": 800000,
//!     "operations": [{"when": {"at_us": 20000}, "node": "n1", "broadcast": 1}],
//!     "faults": [{"id": 1, "when": {"after": {"seen": {"deliver": {"node": "n2", "message": 1}}}},
//!                 "fault": {"kill": {"node": "n1"}}}]
//! }"#).unwrap();
//!
//! // The same run without the fault, as a file for `temblor run --plan`.
//! let json = Plan { faults: Vec::new(), ..plan }.to_json();
//! assert!(Plan::parse(&json).unwrap().faults.is_empty());
//! ```
//!
//! # What you need
//! - [`plan::Plan`] is a plan, and reads and writes its JSON.
//! - [`draw::draw`] generates one for a system ([`setting::Setting`]) from your options ([`draw::Wishes`]) and a seed.
//! - [`faults::FAULTS`] and [`workloads::WORKLOADS`] list what a plan can contain.
//!
//! Everything else serves the `temblor` command, and may change in any release.

#[doc(hidden)]
pub mod chance;
#[doc(hidden)]
pub mod demonstrations;
pub mod draw;
pub mod faults;
#[doc(hidden)]
pub mod generator;
#[doc(hidden)]
pub mod lectures;
#[doc(hidden)]
pub mod link;
#[doc(hidden)]
pub mod occurrences;
#[doc(hidden)]
pub mod payments;
pub mod plan;
#[doc(hidden)]
pub mod reboot;
#[doc(hidden)]
pub mod schema;
pub mod setting;
#[doc(hidden)]
pub mod shapes;
#[doc(hidden)]
pub mod shrink;
mod spelling;
#[doc(hidden)]
pub mod text;
#[doc(hidden)]
pub mod topology;
#[doc(hidden)]
pub mod validity;
pub mod workloads;
