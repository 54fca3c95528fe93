//! What every command that makes many runs has in common.

pub(crate) mod cause;
pub(crate) mod costly;
