//! What the clients of a plan ask for.

mod holders;
pub(super) mod objects;
mod operations;
mod targeting;
mod values;
mod watches;
