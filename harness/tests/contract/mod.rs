//! Nodes that break the contract of a virtual clock in every way there is: in lockstep the run goes on without them, and says
//! who did what.
//!
//! This test program is the node too: `temblor run best-effort --bin PROGRAM -- clocked NAME` starts it again in one of [`roles`].

mod cases;
mod roles;

pub(crate) use cases::trials;
pub(crate) use roles::play;
