//! Draws single faults: their nodes, links and parameters.

mod actions;
mod background;
pub(super) mod crash_points;
mod crashes;
pub(super) mod links;
mod machines;
mod random;
mod upgrades;
