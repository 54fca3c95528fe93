//! Tests distributed systems by injecting faults. temblor starts the nodes, crashes, pauses and partitions them, records a history, and
//! checks guarantees such as linearizability, total order or one leader per term.
//!
//! Most people use the `temblor` command. To run it from a `#[test]`, use [`Check`]:
//!
//! ```
//! use temblor::Check;
//! use temblor::testing::Executor;
//!
//! // Five simulated runs of the bundled FIFO broadcast. A violation would panic, with a diagram of it.
//! let passed = Check::by("fifo").executor(Executor::Sim).nemesis("partition,kill").seeds(1..=5).run();
//! assert!(passed.deliveries > 0);
//! ```
//!
//! To test your own system, pass its description, which `temblor new system` generates:
//!
//! ```no_run
//! temblor::Check::by("tests/my-store.toml").nemesis("partition,kill").seeds(1..=5).run();
//! ```
//!
//! # What you need
//! - [`Check`] configures and starts the runs. [`testing`] has more examples, and the types of the results.
//! - [`node`] lets you write an algorithm as a layer, which [`Check::layers`] simulates without any process.

mod campaign;
mod cli;
mod config;
mod executor;
mod host;
#[doc(hidden)]
pub mod internal;
mod report;
mod run;
mod runner;
mod store;
mod systems;
mod testbed;
pub mod testing;

#[doc(hidden)]
pub use cli::main;
/// The building blocks of a node's layers.
pub use temblor_node as node;
pub use testing::Check;
