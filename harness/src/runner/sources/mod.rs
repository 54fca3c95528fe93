//! Where plans come from: seeds, the feedback of earlier runs, a worklist, or the crash states of a recording.

pub(crate) mod explore;
pub(crate) mod feedback;
pub(crate) mod further;
pub(crate) mod generator;
pub(crate) mod screening;
pub(crate) mod worklist;
