//! Which of a description's promises a run has to keep.

use std::collections::BTreeSet;

use temblor_checkers::isolation::is_level;
use temblor_checkers::table::find;
use temblor_workloads::workloads::TESTS;

use super::{ASSERTIONS_HOLD, Description};

/// The key of `[promises]` for those that hold whichever workload runs.
pub(super) const LOGS: &str = "logs";

impl Description {
    /// The written promises that a run of this workload owes. Leaders are elected without any workload.
    pub(crate) fn owed(&self, workload: &str) -> impl Iterator<Item = &str> {
        let is_of_tests = self.is_of_tests(workload);
        let of_elections =
            self.promises_of_logs().filter(move |name| is_of_tests && report_of(name) != Some("deliver"));
        self.promised(workload)
            .chain(self.promised(LOGS).filter(|_| self.own_workload(LOGS).is_none()))
            .chain(of_elections)
    }

    /// The promises of any workload that its texts can feed.
    pub(crate) fn promises_of_logs(&self) -> impl Iterator<Item = &str> {
        self.all_promises()
            .filter(|name| report_of(name).is_some_and(|f| self.has_text(if f == "term" { "vote" } else { f })))
    }

    /// Those of other workloads that are judged if a script or an adapter records their events.
    pub(crate) fn recordable(&self, workload: &str) -> Vec<&str> {
        let is_scripted = self.script.is_some();
        // Workloads may run at different isolation levels, and a script gets the first one.
        let mut levels = self
            .adapter
            .asks
            .iter()
            .map(|name| Vec::from_iter(self.promised(name.get_ref()).filter(|name| is_level(name))));
        let levels = levels.find(|levels| is_scripted && !levels.is_empty()).unwrap_or_default();
        let others =
            self.all_promises().filter(|name| report_of(name).is_some() || is_scripted && *name == "linearizable");
        others.chain(levels).filter(|_| self.is_of_tests(workload)).collect()
    }

    /// What only other workloads promise, if this one has just tests, a script or logs.
    pub(super) fn of_other_workloads(&self, workload: &str) -> Option<Vec<String>> {
        // Test commands may judge by their exit codes alone, and a script need not reach an assertion.
        let implied =
            self.antithesis.iter().filter(|key| key.tests.is_some() || self.script.is_some()).map(|_| ASSERTIONS_HOLD);
        let is_implied = |name: &str| ["survives", "recovers", "tests-pass"].contains(&name);
        let others = self
            .all_promises()
            .chain(implied)
            .filter(|name| !is_implied(name) && self.owed(workload).all(|owed| owed != *name));
        self.is_of_tests(workload).then(|| BTreeSet::from_iter(others).into_iter().map(str::to_owned).collect())
    }

    /// The line of `[promises]` that would add these properties to a workload.
    pub(crate) fn line_promising(&self, workload: &str, more: &[&str]) -> String {
        let is_of_logs = self.is_of_tests(workload)
            && self.promised(TESTS).next().is_none()
            && (!self.has_tests() || self.script.is_some());
        let key = if is_of_logs || self.own_workload(workload).is_some() { LOGS } else { workload };
        format!("{key} = {:?}", Vec::from_iter(self.promised(key).chain(more.iter().copied())))
    }

    /// Whether some promise rests on this kind of report.
    pub(super) fn promises_about(&self, report: &str) -> bool {
        self.all_promises().any(|name| report_of(name) == Some(report))
    }

    fn all_promises(&self) -> impl Iterator<Item = &str> {
        self.promises.values().flatten().map(|name| name.get_ref().as_str()).filter(|name| find(name).is_some())
    }
}

fn report_of(property: &str) -> Option<&'static str> {
    // A real system shows its committed entries by applying them.
    if property == "state-machine-safety" { Some("deliver") } else { find(property)?.report() }
}
