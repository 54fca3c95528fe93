//! What the user chooses, whether on the command line, in a file or in a test.

pub mod diagnostic;
pub mod durations;
pub mod node_command;
pub mod options;
pub(crate) mod search;
pub mod transactions;
