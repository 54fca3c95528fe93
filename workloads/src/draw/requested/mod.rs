//! The faults that the user has named: which they are, and how each gets its chance to have an effect.

pub(super) mod hits;
mod partitions;
mod requests;
mod room;
pub(super) mod selection;
pub(super) mod targets;
