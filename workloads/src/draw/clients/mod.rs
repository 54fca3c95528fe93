//! Draws the client requests of a plan.

mod holders;
pub(super) mod objects;
mod operations;
mod targeting;
mod values;
mod watches;
