//! Records what a run has covered, for `run.json` and for searches. None of it affects the verdict.

pub(crate) mod behaviours;
pub(crate) mod calls;
pub(super) mod hits;
pub(super) mod reached;
#[cfg(test)]
mod tests;
