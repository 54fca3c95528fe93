//! What a run reached, for `run.json` and for the search. None of it affects the verdict.

pub(crate) mod behaviours;
pub(crate) mod calls;
pub(super) mod hits;
pub(super) mod reached;
