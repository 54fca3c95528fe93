//! Lists the exits and crashes that a fault has excused. They are not violations, but one of them may be a bug in an
//! error path.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use serde::{Deserialize, Serialize};
use temblor_checkers::status::crash_signal;

use super::crashes;
use super::error_line;
use crate::host::pattern::template;
use crate::host::text::{clipped, counted, harmless, wrap};

/// The line above the list.
pub(crate) const HEADING: &str = "Exits that a fault excused (no violation, but check the crashes):";
/// How many different crashes are listed, and how many different other exits.
const LISTED_MAX: usize = 20;
/// The most different exits for which a run is kept. An error with random words is new each time.
pub(crate) const KEPT_EXITS_MAX: usize = 100;
/// How much of an error is kept, in columns.
const ERROR_MAX: usize = 300;

/// An excused exit or crash as the conductor has seen it, before its error is looked up in the logs.
#[derive(Clone, Debug)]
pub(crate) struct ObservedExit {
    pub node: String,
    /// The daemon; `None` for the adapter, or the node as a whole.
    pub daemon: Option<String>,
    /// The name of the fault that excuses it.
    pub fault: &'static str,
    /// The time from the program's start to this end, in ns.
    pub incarnation_ns: Range<u64>,
    /// `None` if only its log shows a crash, as when a server restarts a child.
    pub status: Option<String>,
    /// The first lines of its log that show a crash.
    pub crash_lines: Vec<String>,
}

/// The excused exits of one run or of many, grouped by their errors. Crashes come first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExcusedExits(Vec<ExcusedExit>);

/// All excused exits with the same error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct ExcusedExit {
    /// Whether the exit was a panic, a failed assertion or a fatal signal.
    is_crash: bool,
    /// The exit status. The overflow entry, which counts all exits beyond [`LISTED_MAX`], has neither this nor an
    /// error.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// The names of the faults that excused these exits.
    faults: BTreeSet<String>,
    count: u64,
    /// The folder of a kept run that has this exit.
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<String>,
}

impl ExcusedExit {
    /// What distinguishes the exit from others: its error without numbers, or else its status.
    fn key(&self) -> String {
        let error = self.error.as_deref().map(template);
        format!("{} {:?}", self.is_crash, error.as_ref().or(self.status.as_ref()))
    }

    fn is_overflow(&self) -> bool {
        self.status.is_none() && self.error.is_none()
    }

    fn in_words(&self) -> String {
        let count = match self.is_crash {
            true => counted(self.count, "crash", "crashes"),
            false => counted(self.count, "exit", "exits"),
        };
        if self.is_overflow() {
            return format!("{count} with other errors");
        }
        let signal = self.status.as_deref().and_then(crash_signal).map(|signal| format!(", {signal}"));
        let status = self.status.as_ref().map(|status| format!(" ({status}{})", signal.unwrap_or_default()));
        let faults = Vec::from_iter(self.faults.iter().map(String::as_str)).join(" or ");
        let error = self.error.as_deref().unwrap_or("its log shows no error");
        harmless(&format!("{count}{} after {faults}: {error}", status.unwrap_or_default())).to_string()
    }
}

impl ExcusedExits {
    /// Looks up the errors of these exits in the logs of the run in this folder.
    pub(crate) fn of(exits: &[ObservedExit], run: &Path) -> Self {
        let mut all = Self::default();
        for ObservedExit { node, daemon, fault, incarnation_ns, status, crash_lines } in exits {
            let lines = Vec::from_iter(crash_lines.iter().map(String::as_str));
            let error = match lines.is_empty() {
                true => crashes::error_at_exit(run, node, daemon.as_deref(), incarnation_ns, status.as_deref()),
                false => Some(error_line::read(&lines, 0)),
            };
            let is_crash = !lines.is_empty() || crashes::ends_in_crash(status.as_deref(), error.as_ref());
            let error = error.map(|error| clipped(&error.message, ERROR_MAX));
            let faults = [(*fault).to_owned()].into();
            all.add(ExcusedExit { is_crash, status: status.clone(), error, faults, count: 1, run: None });
        }
        all
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A key for each different exit, so that one run of each can be kept.
    pub(crate) fn keys(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(ExcusedExit::key)
    }

    /// Records that the run with these exits is kept in this folder.
    pub(crate) fn set_run(&mut self, folder: &str) {
        self.0.iter_mut().for_each(|exit| exit.run = Some(folder.to_owned()));
    }

    pub(crate) fn add_all(&mut self, others: &Self) {
        others.0.iter().cloned().for_each(|exit| self.add(exit));
    }

    /// Merges an exit into the entry with the same error, or adds an entry, or else counts it as overflow.
    fn add(&mut self, new: ExcusedExit) {
        let key = new.key();
        let listed_count = self.0.iter().filter(|exit| exit.is_crash == new.is_crash).count();
        match self.0.iter_mut().find(|exit| exit.key() == key) {
            Some(same) => {
                same.count = same.count.saturating_add(new.count);
                same.faults.extend(new.faults);
                same.status = same.status.take().or(new.status);
                same.run = same.run.take().or(new.run);
            }
            None if listed_count < LISTED_MAX || new.is_overflow() => {
                self.0.push(new);
                self.0.sort_by_key(|exit| (!exit.is_crash, exit.is_overflow()));
            }
            None => self.add(ExcusedExit { status: None, error: None, run: None, ..new }),
        }
    }

    /// Each exit in words, with the folder of its run. A relative folder is below `base`.
    pub(crate) fn listed(&self, base: &Path) -> Vec<(String, Option<String>)> {
        let folder = |run: &String| harmless(&base.join(run).display().to_string()).to_string();
        self.0.iter().map(|exit| (exit.in_words(), exit.run.as_ref().map(folder))).collect()
    }

    /// The list for a terminal; empty if there are none.
    pub(crate) fn text(&self, base: &Path) -> String {
        list_with_runs(HEADING, self.listed(base))
    }
}

/// A list for a terminal, in which an item may have the folder of a run; empty without items.
pub(crate) fn list_with_runs(heading: &str, items: Vec<(String, Option<String>)>) -> String {
    let mut text = String::from_iter((!items.is_empty()).then(|| format!("{heading}\n")));
    for (words, run) in items {
        text += &format!("  {}\n", wrap(&words, 4));
        text.extend(run.map(|run| format!("    run: {run}\n")));
    }
    text
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{ExcusedExits, LISTED_MAX, ObservedExit};

    fn stop(status: &str, line: Option<String>) -> ObservedExit {
        let node = "n1".to_owned();
        let status = Some(status.to_owned());
        let crash_lines = Vec::from_iter(line);
        ObservedExit { node, daemon: None, fault: "fsync-error", incarnation_ns: 0..1, status, crash_lines }
    }

    #[test]
    fn exits_are_counted_by_their_error_with_crashes_first() {
        let panic = |page: u32| stop("code 2", Some(format!("panic: page {page} is gone")));
        let mut all = ExcusedExits::of(&[stop("code 1", None), panic(7)], Path::new("none"));
        let mut kept = ExcusedExits::of(&[panic(8)], Path::new("none"));
        kept.set_run("runs/4");
        all.add_all(&kept);
        expect_test::expect![[r#"
            Exits that a fault excused (no violation, but check the crashes):
              2 crashes (code 2) after fsync-error: panic: page 7 is gone
                run: results/runs/4
              1 exit (code 1) after fsync-error: its log shows no error
        "#]]
        .assert_eq(&all.text(Path::new("results")));
    }

    #[test]
    fn many_different_exits_leave_room_for_a_crash() {
        let mut exits = Vec::from_iter((0..LISTED_MAX + 5).map(|code| stop(&format!("code {code}"), None)));
        exits.push(stop("signal 6", None));
        let listed = ExcusedExits::of(&exits, Path::new("none")).listed(Path::new(""));
        assert!(listed[0].0.starts_with("1 crash (signal 6, SIGABRT)"), "{listed:?}");
        assert_eq!((listed.len(), &*listed[LISTED_MAX + 1].0), (LISTED_MAX + 2, "5 exits with other errors"));
    }
}
