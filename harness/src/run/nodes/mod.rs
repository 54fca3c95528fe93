//! The nodes of a run: their state, their roles, their output, and how they exit.

mod cluster;
mod crashes;
mod excuses;
mod groups;
mod lifecycle;
mod logged_errors;
pub(super) mod offers;
mod outputs;
mod publishers;
pub(crate) mod restarts;
pub(super) mod state;
pub(super) mod view;
