//! The host, on which temblor runs: terminal, files, clock, exit codes, and the containment of processes.

pub(crate) mod apparmor;
mod cgroup;
pub(crate) mod clock;
pub(crate) mod containment;
pub(crate) mod exit;
pub(crate) mod files;
pub(crate) mod info;
pub(crate) mod inotify;
pub(crate) mod limits;
pub(crate) mod load;
pub(crate) mod memory;
pub(crate) mod paths;
pub(crate) mod pattern;
pub(crate) mod proc_stat;
pub(crate) mod programs;
pub(crate) mod relay;
pub(crate) mod size;
pub(crate) mod stop_signals;
pub(crate) mod terminal;
pub(crate) mod text;
pub(crate) mod trusted;
pub(crate) mod wildcard;
