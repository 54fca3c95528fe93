//! Tries every feature that a run can use on this host.
//!
//! Each check gives one line. If a feature is missing or limited, the line names the command that helps, if there is
//! one. Runs on real processes need only a few of the checks ([`Diagnosis::needed`]).

mod clocks;
mod cores;
mod disks;
mod images;
mod kernel;
mod launchers;
mod limits;
mod machines;
mod network;
mod storage;
mod terminal;

use std::path::Path;
use std::time::Duration;

use serde::Serialize;

use crate::executor::processes::StartCheck;
use crate::host::containment::Probe;

pub(crate) use clocks::clocks;
pub(crate) use disks::disks;
pub(crate) use images::images;
pub(crate) use launchers::launchers;
pub(crate) use limits::{NodesAllowed, nodes_allowed};
pub(crate) use machines::machines;

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Health {
    /// The feature works.
    Ok,
    /// The feature works in part.
    Limited,
    /// The feature does not work.
    Missing,
}

/// One feature that works or doesn't.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Diagnosis {
    /// The feature's name.
    pub name: &'static str,
    /// The result.
    pub state: Health,
    /// Whether runs on real processes need the feature.
    pub needed: bool,
    /// The result in words.
    pub found: String,
    /// The command that enables the feature.
    pub enable: Option<String>,
}

impl Diagnosis {
    /// A feature that works.
    pub(crate) fn ok(name: &'static str, found: impl Into<String>) -> Self {
        Self { name, state: Health::Ok, needed: false, found: found.into(), enable: None }
    }

    /// A feature that partly works.
    pub(crate) fn limited(name: &'static str, found: impl Into<String>) -> Self {
        Self { state: Health::Limited, ..Self::ok(name, found) }
    }

    /// A feature that does not work.
    pub(crate) fn missing(name: &'static str, found: impl Into<String>) -> Self {
        Self { state: Health::Missing, ..Self::ok(name, found) }
    }

    /// Adds the command that would enable the feature.
    pub(crate) fn enabled_by(self, command: impl Into<String>) -> Self {
        Self { enable: Some(command.into()), ..self }
    }

    /// Marks the feature as one that runs on real processes need.
    pub(crate) fn required(self) -> Self {
        Self { needed: true, ..self }
    }

    /// Whether the result prevents runs on real processes.
    pub(crate) fn prevents_runs(&self) -> bool {
        self.needed && self.state == Health::Missing
    }
}

/// All checks that need no node: those of the system, and those of the results folder.
pub(crate) fn examine(probe: &Probe, results: &Path) -> Vec<Diagnosis> {
    let mut checks = vec![network::loopback(), network::sockets(), limits::open_files()];
    checks.extend(storage::results(results));
    checks.extend([kernel::namespaces(probe), kernel::guardian(probe), kernel::network_namespaces(probe)]);
    checks.extend([kernel::fence(probe), kernel::pidfd(probe), kernel::cgroups(), kernel::version()]);
    checks.extend([cores::cores(), cores::timers(), terminal::terminal()]);
    checks
}

/// The checks from a trial with a real node.
pub(crate) fn of_start_check(start_check: &StartCheck) -> Vec<Diagnosis> {
    const SHOW_STDERR: &str = "temblor run retransmit --nodes 3 --nemesis none --log-stderr";
    let node = match &start_check.answered {
        Ok(after) => Diagnosis::ok("node", format!("started, and answered init after {}", ms(*after))),
        Err(reason) => Diagnosis::missing("node", reason.clone()).enabled_by(SHOW_STDERR),
    };
    let stop = match &start_check.stopped {
        Ok((stop, resume)) => {
            Diagnosis::ok("pauses", format!("SIGSTOP works after {}, SIGCONT after {}", ms(*stop), ms(*resume)))
        }
        Err(reason) => {
            Diagnosis::missing("pauses", reason.clone()).enabled_by("temblor run fifo --nemesis kill,partition")
        }
    };
    vec![node.required(), stop]
}

/// A duration in milliseconds, with one decimal.
fn ms(duration: Duration) -> String {
    let tenths = duration.as_micros() / 100;
    format!("{}.{} ms", tenths / 10, tenths % 10)
}

/// The content of a system file without surrounding spaces; empty if it does not exist.
fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

/// A number with commas between thousands.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Diagnosis, Health, grouped, ms};

    #[test]
    fn only_what_is_needed_and_missing_prevents_runs() {
        for (check, prevents) in [
            (Diagnosis::missing("a", "").required(), true),
            (Diagnosis::missing("a", ""), false),
            (Diagnosis::limited("a", "").required(), false),
            (Diagnosis::ok("a", "").required(), false),
        ] {
            assert_eq!(check.prevents_runs(), prevents, "{check:?}");
        }
        assert_eq!(Diagnosis::missing("a", "").enabled_by("b").state, Health::Missing);
    }

    #[test]
    fn numbers_are_easy_to_read() {
        assert_eq!([7, 999, 1_000, 1_234_567].map(grouped), ["7", "999", "1,000", "1,234,567"]);
        assert_eq!(ms(Duration::from_micros(12_345)), "12.3 ms");
    }
}
