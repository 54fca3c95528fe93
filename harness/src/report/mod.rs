//! What people read about a run: summaries, explanations, diagrams and pages.

pub(crate) mod bug_report;
pub(crate) mod diagram;
pub(crate) mod explanation;
pub(crate) mod html;
pub(crate) mod log_excerpt;
pub(crate) mod mermaid;
pub(crate) mod messages;
pub(crate) mod outages;
pub(crate) mod reading;
pub(crate) mod roster;
pub(crate) mod serve;
pub(crate) mod summary;
pub(crate) mod verdict_json;
pub(crate) mod violations;
