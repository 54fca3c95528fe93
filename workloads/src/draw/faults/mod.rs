//! Single faults: their nodes, links and numbers.

mod actions;
mod background;
pub(super) mod crash_points;
mod crashes;
pub(super) mod links;
mod machines;
pub(super) mod random;
mod upgrades;
