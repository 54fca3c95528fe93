//! What a campaign file says: its cells, and the cell, seed and shard of each run.

pub(crate) mod cells;
pub(crate) mod definition;
pub(crate) mod explore_settings;
pub(crate) mod file;
pub(crate) mod presets;
pub(crate) mod rotation;
pub(crate) mod schedule;
pub(crate) mod search_settings;
pub(crate) mod shard;
