//! Selects the properties that a run is checked for, from the `[promises]` table of its description.
//!
//! `[promises]` lists properties by workload. A run without requests to an adapter (it has only tests, a script or
//! logs) can still check some promises of other workloads, if logs or scripts report the events that they need.

use std::collections::BTreeSet;

use temblor_checkers::isolation::is_level;
use temblor_checkers::table::find;
use temblor_workloads::workloads::TESTS;

use super::{ASSERTIONS_HOLD, Description};

/// The key of `[promises]` for the properties that hold in every workload.
pub(super) const LOGS: &str = "logs";

impl Description {
    /// The promises in `[promises]` that a run of this workload has to keep.
    pub(crate) fn stated_promises(&self, workload: &str) -> impl Iterator<Item = &str> {
        let mut promises: Vec<&str> = self.promised(workload).collect();
        // If the description defines a workload named `logs`, that key belongs to the workload.
        if self.own_workload(LOGS).is_none() {
            promises.extend(self.promised(LOGS));
        }
        // Leaders are elected without any workload, so promises about elections hold here too.
        if self.is_test_workload(workload) {
            promises.extend(self.promises_of_logs().filter(|name| report_of(name) != Some("deliver")));
        }
        promises.into_iter()
    }

    /// The promises, of any workload, whose events the daemons' logs show.
    pub(crate) fn promises_of_logs(&self) -> impl Iterator<Item = &str> {
        self.all_promises().filter(|name| match report_of(name) {
            Some("term") => self.has_pattern("vote"),
            Some(report) => self.has_pattern(report),
            None => false,
        })
    }

    /// The promises of other workloads that are checked if a script or an adapter records their events.
    pub(crate) fn recordable_promises(&self, workload: &str) -> Vec<&str> {
        if !self.is_test_workload(workload) {
            return Vec::new();
        }
        let is_scripted = self.script.is_some();
        let is_recordable = |name: &&str| report_of(name).is_some() || (is_scripted && *name == "linearizable");
        let mut promises: Vec<&str> = self.all_promises().filter(is_recordable).collect();
        if is_scripted {
            // Workloads may promise different isolation levels. A script gets those of the first one that has any.
            for asked in &self.adapter.asks {
                let levels: Vec<&str> = self.promised(asked.get_ref()).filter(|name| is_level(name)).collect();
                if !levels.is_empty() {
                    promises.extend(levels);
                    break;
                }
            }
        }
        promises
    }

    /// The properties that only other workloads promise; `None` unless this workload has just tests, a script or logs.
    pub(super) fn of_other_workloads(&self, workload: &str) -> Option<Vec<String>> {
        if !self.is_test_workload(workload) {
            return None;
        }
        let mut others: BTreeSet<&str> = self.all_promises().collect();
        // Test commands may judge by their exit codes alone, and a script need not reach an assertion.
        if let Some(antithesis) = &self.antithesis
            && (antithesis.tests.is_some() || self.script.is_some())
        {
            others.insert(ASSERTIONS_HOLD);
        }
        let implied = ["survives", "recovers", "tests-pass", temblor_checkers::copies::PROPERTY];
        for name in self.stated_promises(workload).chain(implied) {
            others.remove(name);
        }
        Some(others.into_iter().map(str::to_owned).collect())
    }

    /// The line of `[promises]` that would add these properties to a workload.
    pub(crate) fn line_promising(&self, workload: &str, added: &[&str]) -> String {
        // `promises.logs` holds in every workload, so it suits a run that has no entry of its own.
        let uses_logs_key = self.is_test_workload(workload)
            && self.promised(TESTS).next().is_none()
            && (!self.has_tests() || self.script.is_some());
        let key = if uses_logs_key || self.own_workload(workload).is_some() { LOGS } else { workload };
        format!("{key} = {:?}", Vec::from_iter(self.promised(key).chain(added.iter().copied())))
    }

    /// Whether some promise is checked from this kind of report, such as `deliver` or `leader`.
    pub(super) fn promises_about(&self, report: &str) -> bool {
        self.all_promises().any(|name| report_of(name) == Some(report))
    }

    /// The built-in properties that any workload promises. A name may occur several times.
    fn all_promises(&self) -> impl Iterator<Item = &str> {
        self.promises.values().flatten().map(|name| name.get_ref().as_str()).filter(|name| find(name).is_some())
    }
}

/// The kind of report from which a property is checked, such as `deliver`; `None` if it needs no reports of nodes.
fn report_of(property: &str) -> Option<&'static str> {
    // A real system shows its committed entries by applying them.
    if property == "state-machine-safety" { Some("deliver") } else { find(property)?.report() }
}
