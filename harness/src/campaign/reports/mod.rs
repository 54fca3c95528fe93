//! The reports of a campaign: `campaign.json`, the text, the HTML page, and the files for CI.

pub(crate) mod brief;
pub(crate) mod coverage;
pub(crate) mod explored;
pub mod junit;
pub mod matrix;
mod other_wordings;
pub mod page;
pub mod report;
pub mod services;
pub mod summary;
