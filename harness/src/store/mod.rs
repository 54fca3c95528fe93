//! What runs leave on disk: their folders, histories and logs, and exports of them.

pub(crate) mod backtrace;
pub(crate) mod checker;
pub(crate) mod crash_texts;
pub(crate) mod crashes;
pub(crate) mod decompression;
pub mod diff;
pub(crate) mod error_line;
pub(crate) mod event_logs;
pub(crate) mod excused_exits;
pub mod export;
pub(crate) mod failure_kinds;
pub mod folder;
pub(crate) mod free_space;
pub mod history;
pub(crate) mod late_replies;
pub(crate) mod load_failures;
pub mod logs;
pub(crate) mod manifest;
pub mod ranking;
pub(crate) mod record;
pub(crate) mod roster;
pub(crate) mod shrunk;
pub(crate) mod sparse;
pub(crate) mod test_cases;
pub(crate) mod test_output;
pub(crate) mod trace;
