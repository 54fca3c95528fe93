//! The files of a node, and the faults that damage them.
//!
//! Nodes that report their syncs keep their files in an ordinary [`directory`]. All others get a served disk, on which
//! temblor sees every call, and so knows what is durable.

pub(crate) mod directory;
pub(crate) mod faults;
mod model;
pub(crate) mod mount;
pub(crate) mod served;
mod survival;
