//! What people read about a run: summaries, explanations, diagrams and pages.

pub(crate) mod bug_report;
pub mod diagram;
pub(crate) mod excused_losses;
pub mod explanation;
pub mod html;
pub mod log_excerpt;
pub mod mermaid;
pub(crate) mod messages;
pub(crate) mod outages;
pub(crate) mod reading;
pub(crate) mod roster;
pub mod serve;
pub mod summary;
pub(crate) mod unexercised;
pub(crate) mod verdict_json;
pub mod violations;
