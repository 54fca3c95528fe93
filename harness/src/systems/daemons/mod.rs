//! Real systems: unmodified daemons, with a separate machine for each node ([`crate::testbed::machines`]).
//!
//! A real system consists of a description and an adapter (`harness/docs/systems.md`). Some are bundled with temblor,
//! and the others come from the user's files. The main role is the one whose size `--nodes` sets.
//!
//! Start with `description`, which parses and checks the file. `catalogue` finds a system and loads it as a [`RealSystem`].
//! For a run, `layout` plans the cluster, `machine` builds each node's machine, and `log_watch` follows the logs.

mod antithesis;
mod background;
mod catalogue;
mod commands;
mod containers;
mod description;
mod drawn;
mod environment;
mod features;
mod folders;
mod forbidden;
mod guarantees;
mod host_commands;
mod identity;
mod images;
mod launcher;
mod layout;
mod line_buffering;
mod localhost;
mod log_watch;
mod machine;
mod memory_errors;
mod messaging;
mod mistakes;
mod node_context;
mod nodes;
mod placeholders;
mod probes;
mod process;
mod programs;
mod promises;
mod python;
mod ready;
mod replicas;
mod restart;
mod roles;
mod servers;
mod start_hints;
mod suite;
mod tail;
pub(crate) mod test_commands;
mod upgrades;
mod values;
mod variants;
mod versions;
mod volumes;
mod workload;
mod write_counter;

pub(crate) use antithesis::{ASSERTIONS_HOLD, IN_IMAGE as ANTITHESIS_TESTS, sdk_folder};
pub(crate) use catalogue::files_of;
pub use catalogue::{RealSystem, bundled};
pub use description::{Description, Model};
pub(crate) use drawn::Choices;
pub(crate) use environment::SYSTEM_PATH;
pub(crate) use forbidden::{Excuse, ForbiddenMatch};
pub(crate) use launcher::{LaunchedServer, ServerPattern, Wait};
pub(crate) use layout::{Layout, MemberView};
pub(crate) use log_watch::LogReader;
pub(crate) use log_watch::{Extent, LogEvent, MatchedLine};
pub(crate) use machine::AdminCommand;
pub use machine::Membership;
pub(crate) use memory_errors::MemoryReport;
pub(crate) use process::Process;
#[cfg(test)]
pub(crate) use replicas::ReplicaGroup;
pub(crate) use replicas::ReplicaLayout;
pub(crate) use roles::{NodeSubset, Role, node_name};
pub(crate) use start_hints::{SHARED_LOCALHOST_HINT, names_localhost};
pub(crate) use upgrades::Upgrade;
