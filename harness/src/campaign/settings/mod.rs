//! What a campaign file says: its cells, and the cell, seed and shard of each run.

pub mod cells;
pub mod definition;
pub(crate) mod explore_settings;
pub mod file;
pub mod presets;
pub(crate) mod rotation;
pub mod schedule;
pub(crate) mod search_settings;
pub mod shard;
