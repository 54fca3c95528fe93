//! What the user chooses, whether on the command line, in a file or in a test.

pub(crate) mod diagnostic;
pub(crate) mod durations;
pub(crate) mod flushed;
pub(crate) mod node_command;
pub(crate) mod options;
pub(crate) mod search;
pub(crate) mod transactions;
