//! Nodes that misbehave in every way there is: the run ends, with a verdict that names the culprit.
//!
//! This test program is the node too: `temblor run best-effort --bin PROGRAM -- role NAME` starts it again in one of [`roles`].

mod cases;
mod roles;
mod wrappers;

pub(crate) use cases::trials;
pub(crate) use roles::play;
