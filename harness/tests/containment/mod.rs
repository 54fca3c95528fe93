//! Containment, tried on real processes: whatever happens to the controller, nothing that it started is left.
//!
//! The controller of these tests starts three nodes, and each node a daemon that leaves its parent and its session. This test
//! program is all of them: it starts itself again in the roles of [`roles`]. Leftovers are counted by a word that is on the
//! command line of every process of one run.

mod cases;
mod roles;
mod stage;

pub(crate) use cases::trials;
pub(crate) use roles::play;
