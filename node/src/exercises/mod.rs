//! Maelstrom's first exercises, as ordinary systems. Nodes only reply to requests and report no deliveries. These are temblor's
//! own nodes, for comparison with the user's.

pub(crate) mod echo;
pub(crate) mod ids;
pub(crate) mod shelf;
