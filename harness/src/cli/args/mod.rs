//! The arguments of the commands. Each file is named after its main command, or after the flags that commands share.

pub(super) mod added_values;
pub(super) mod campaign;
pub(super) mod check;
pub(super) mod demo;
pub(super) mod examples;
pub(super) mod explore;
pub(super) mod foreign_histories;
pub(super) mod headings;
pub(super) mod lectures;
pub(super) mod list;
pub(super) mod log_files;
pub(super) mod new;
pub(super) mod replay;
pub(super) mod report;
pub(super) mod run;
pub(super) mod run_path;
pub(super) mod search;
pub(super) mod test;
pub(super) mod up;
