//! What it all came to: `campaign.json`, the text, the page, and the files for CI.

pub(crate) mod brief;
pub(crate) mod coverage;
pub(crate) mod explored;
pub mod junit;
pub mod matrix;
pub mod page;
pub mod report;
pub mod services;
pub mod summary;
mod wordings;
