//! A description's own tests: which run when, how each execution ends, and what it shows.

pub(crate) mod assertions;
pub(super) mod contact;
pub(super) mod executions;
pub(super) mod results;
pub(super) mod turns;
