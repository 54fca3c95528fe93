//! Runs the test commands of a description: which run when, how each execution ends, and what it shows.
//!
//! The failure of a test with `judges` is a violation. A test without it that runs during the faults is only load.

pub(crate) mod assertions;
pub(super) mod background;
mod conclusions;
mod contact;
pub(super) mod execution;
mod executions;
mod instances;
mod results;
mod schedule;
pub(crate) mod suite;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use self::assertions::Assertions;
use self::contact::Contact;
use self::executions::Executions;
use self::schedule::TestSchedule;
use self::suite::Suite;
use super::nemesis::Nemesis;
use super::nodes::Nodes;
use super::outputs::Outputs;
use super::phases::lag::LagSamples;
use super::requests::clients::Clients;
use super::scripts::Scripts;
use super::state::Run;
use crate::store::record::facts::ReachedFacts;
use crate::systems::daemons::test_commands::When;

/// The state of a run's tests.
#[derive(Debug, Default)]
pub(super) struct UserTests {
    /// The running executions, and the results of earlier ones.
    executions: Executions,
    /// Decides which test runs next.
    schedule: TestSchedule,
    /// When the tests have used the system.
    contact: Contact,
    /// The assertions that the Antithesis SDK has reported.
    assertions: Assertions,
}

/// What the tests borrow from the rest of a run.
pub(super) struct Context<'a> {
    pub run: &'a Run<'a>,
    pub nemesis: &'a Nemesis,
    pub scripts: &'a Scripts,
    /// Only a suite changes the nodes, by the crashes of its servers.
    pub nodes: &'a mut Nodes,
    pub suite: &'a mut Suite,
    /// Each execution is an op of a new client.
    pub clients: &'a mut Clients,
    pub lag_samples: &'a mut LagSamples,
    pub out: &'a mut Outputs,
    pub notices: Vec<Notice>,
}

/// A change of the phase that the tests ask for. They start no more load after any of them.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Notice {
    /// End the main phase now, if it is under way.
    EndMainPhase,
    /// Begin no more scenes.
    SkipScenes,
    /// Skip the rest of the plan, and give the user this reason.
    CutShort(&'static str),
    /// The set-up is wrong.
    FailedStart,
    /// The history has its last line.
    RunOver,
}

impl UserTests {
    /// Records that tests can reach a server without packets, so a lack of packets shows nothing.
    pub(crate) fn note_bypass(&mut self) {
        self.contact.has_bypass = true;
    }

    pub(crate) fn note_heal_complete(&mut self, now_ns: u64) {
        self.executions.heal_complete_ns = Some(now_ns);
    }

    /// Excuses the running load, for this reason.
    pub(crate) fn excuse_load(&mut self, why: &str) {
        for execution in self.executions.running.values_mut().filter(|execution| execution.test.when == When::During) {
            execution.excuse = Some(why.to_owned());
        }
    }

    /// Starts no more tests during the faults.
    pub(crate) fn stop_load(&mut self) {
        self.schedule.is_load_stopped = true;
    }

    /// Whether a test failed before any fault, which points to a mistake in the setup.
    pub(crate) fn has_failed_before_faults(&self) -> bool {
        self.schedule.has_failed_before_faults
    }

    pub(crate) fn has_any_passed(&self) -> bool {
        !self.schedule.longest_pass_ns.is_empty()
    }

    /// Whether a fault of this node's disk or clock is in force.
    pub(crate) fn has_disk_or_clock_fault(&self, node: usize) -> bool {
        self.executions.has_disk_or_clock_fault(node)
    }

    pub(crate) fn heal_begun_ns(&self) -> u64 {
        self.schedule.heal_begun_ns
    }

    /// The limit of a test that failed by reaching it.
    pub(crate) fn missed_limit_us(&self) -> Option<u64> {
        self.executions.missed_limit_us
    }

    /// The name of the test of each running execution.
    pub(crate) fn running_names(&self) -> Vec<String> {
        self.executions.running.values().map(|execution| execution.test.name.clone()).collect()
    }

    /// The number of commands that scripts have running.
    pub(crate) fn script_commands(&self) -> usize {
        self.executions
            .running
            .values()
            .filter(|execution| matches!(execution.origin, execution::Origin::Script { .. }))
            .count()
    }

    /// The cases that have passed, by the name of their test.
    pub(crate) fn passed_cases(&self) -> &BTreeMap<String, BTreeSet<String>> {
        &self.executions.results.passed_cases
    }

    /// The messages of the assertions that were evaluated.
    pub(crate) fn checked_assertions(&self) -> &BTreeSet<String> {
        &self.assertions.checked
    }

    /// Adds assertions and failed load to `reached` in `run.json`.
    pub(crate) fn add_reached(&self, reached: &mut ReachedFacts) {
        reached.assertions.clone_from(&self.assertions.reached);
        reached.always_evaluated = self.assertions.evaluated();
        reached.load_failures.clone_from(&self.executions.results.load);
    }

    /// Adds the counts of assertions to the last line of the history.
    pub(crate) fn add_to_drained(&self, value: &mut Value) {
        if self.assertions.unparsed_lines > 0 {
            value["unread_assertions"] = self.assertions.unparsed_lines.into();
        }
        if self.assertions.optional_declared > 0 {
            value["declared_assertions"] = self.assertions.optional_declared.into();
        }
    }
}
