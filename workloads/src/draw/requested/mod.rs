//! The faults that the user has named: which they are, and how each gets its chance to have an effect.

mod partitions;
pub(super) mod requests;
mod room;
pub(super) mod selection;
pub(super) mod targets;
