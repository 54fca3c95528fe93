//! The files of a node, and the faults that damage them.

pub mod directory;
pub mod faults;
pub(crate) mod mount;
