//! The nodes of a run: their state, their roles, their output, and how they exit.

pub(super) mod cluster;
pub(super) mod crashes;
pub(super) mod offers;
pub(super) mod outputs;
pub(crate) mod restarts;
pub(super) mod state;
