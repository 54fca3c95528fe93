//! Runs the test commands of a description: which run when, how each execution ends, and what it shows.
//!
//! The failure of a test with `judges` is a violation. A test without it that runs during the faults is only load.

pub(crate) mod assertions;
mod background;
mod contact;
pub(super) mod execution;
mod executions;
mod results;
mod schedule;
pub(crate) mod suite;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use self::assertions::Assertions;
use self::background::Background;
use self::contact::Contact;
use self::executions::Executions;
use self::schedule::TestSchedule;
use self::suite::Suite;
use super::commands::Outbox;
use super::conductor::Conductor;
use super::nemesis::Nemesis;
use crate::store::record::facts::ReachedFacts;
use crate::systems::daemons::Layout;
use crate::systems::daemons::test_commands::When;

/// The state of a run's tests. Only this folder reaches its fields, except for the public ones.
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
    /// The commands that send background requests.
    pub background: Background,
    /// The servers and the control of a test suite, if the system has one.
    pub suite: Suite,
}

/// What the methods of [`UserTests`] get of the rest of the run.
pub(super) struct Context<'a> {
    now_ns: u64,
    /// The time to settle, in ms.
    bound_ms: u64,
    layout: &'a Layout,
    nemesis: &'a Nemesis,
    outbox: &'a mut Outbox,
}

impl Conductor<'_> {
    /// Calls a method of the tests, and lends it the parts of the run that it needs.
    pub(super) fn with_user_tests<T>(&mut self, call: impl FnOnce(&mut UserTests, &mut Context<'_>) -> T) -> T {
        let mut context = Context {
            now_ns: self.now_ns,
            bound_ms: self.task.bound_ms,
            layout: &self.layout,
            nemesis: &self.nemesis,
            outbox: &mut self.outbox,
        };
        call(&mut self.user_tests, &mut context)
    }
}

impl UserTests {
    /// Records that tests can reach a server without packets, so a lack of packets shows nothing.
    pub fn note_bypass(&mut self) {
        self.contact.has_bypass = true;
    }

    /// When background requests have to be started or ended next, in ns.
    pub fn next_background_ns(&self, now_ns: u64) -> Option<u64> {
        self.background.next_ns(now_ns)
    }

    pub fn note_heal_complete(&mut self, now_ns: u64) {
        self.executions.heal_complete_ns = Some(now_ns);
    }

    /// Excuses the running load, for this reason.
    pub fn excuse_load(&mut self, why: &str) {
        for execution in self.executions.running.values_mut().filter(|execution| execution.test.when == When::During) {
            execution.excuse = Some(why.to_owned());
        }
    }

    /// Starts no more tests during the faults.
    pub fn stop_load(&mut self) {
        self.schedule.is_load_stopped = true;
    }

    /// Whether a test failed before any fault, which points to a mistake in the setup.
    pub fn has_failed_before_faults(&self) -> bool {
        self.schedule.has_failed_before_faults
    }

    pub fn has_any_passed(&self) -> bool {
        !self.schedule.longest_pass_ns.is_empty()
    }

    /// Whether a fault of this node's disk or clock is in force.
    pub fn has_disk_or_clock_fault(&self, node: usize) -> bool {
        self.executions.has_disk_or_clock_fault(node)
    }

    pub fn heal_begun_ns(&self) -> u64 {
        self.schedule.heal_begun_ns
    }

    /// The limit of a test that failed by reaching it.
    pub fn missed_limit_us(&self) -> Option<u64> {
        self.executions.missed_limit_us
    }

    /// The name of the test of each running execution.
    pub fn running_names(&self) -> Vec<String> {
        self.executions.running.values().map(|execution| execution.test.name.clone()).collect()
    }

    /// The number of commands that scripts have running.
    pub fn script_commands(&self) -> usize {
        self.executions
            .running
            .values()
            .filter(|execution| matches!(execution.origin, execution::Origin::Script { .. }))
            .count()
    }

    /// The cases that have passed, by the name of their test.
    pub fn passed_cases(&self) -> &BTreeMap<String, BTreeSet<String>> {
        &self.executions.results.passed_cases
    }

    /// The messages of the assertions that were evaluated.
    pub fn checked_assertions(&self) -> &BTreeSet<String> {
        &self.assertions.checked
    }

    /// Adds assertions and failed load to `reached` in `run.json`.
    pub fn add_reached(&self, reached: &mut ReachedFacts) {
        reached.assertions.clone_from(&self.assertions.reached);
        reached.always_evaluated = self.assertions.evaluated();
        reached.load_failures.clone_from(&self.executions.results.load);
    }

    /// Adds the counts of assertions to the last line of the history.
    pub fn add_to_drained(&self, value: &mut Value) {
        if self.assertions.unparsed_lines > 0 {
            value["unread_assertions"] = self.assertions.unparsed_lines.into();
        }
        if self.assertions.optional_declared > 0 {
            value["declared_assertions"] = self.assertions.optional_declared.into();
        }
    }
}
