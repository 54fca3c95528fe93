//! The reports of a campaign: `campaign.json`, the text, the HTML page, and the files for CI.

pub(crate) mod brief;
pub(crate) mod coverage;
pub(crate) mod explored;
pub(crate) mod junit;
pub(crate) mod matrix;
mod other_wordings;
pub(crate) mod page;
pub(crate) mod report;
pub(crate) mod services;
pub(crate) mod summary;
