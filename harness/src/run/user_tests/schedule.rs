//! Schedules the user's test commands.
//!
//! - Before the faults and after the heal, tests run one at a time from a queue. `Cleanup` (after failed load) and
//!   `Settled` (which shows that the system has recovered) are retried until they succeed.
//! - In the main phase, the `During` tests run repeatedly. `Free` ones run side by side. The others are Antithesis's
//!   drivers, which are drawn at random, and whose [`Overlap`] limits what may run with them.
//!
//! A test with `until_end` is not meant to finish. A `Script` test runs once in place of a plan, and requests its own
//! faults. `Eventually` and `Finally` are Antithesis's kinds of final test.
//!
//! The conductor calls `begin_tests`, polls `poll_preparation` and then `advance_tests`, calls `stop_tests_at_heal`,
//! and polls `poll_final_tests`. Each execution that `start_execution` starts comes back to `reschedule_test`. Entering
//! a phase sets the time of its next poll.
//!
//! The state is `user_tests.schedule`, and the tests themselves are in `layout.tests`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::json;
use temblor_workloads::chance::mix;

use super::execution::{Execution, Origin, TestInstance};
use super::{Context, UserTests};
use crate::host::text::seconds;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::phases::Phase;
use crate::run::phases::closing::DrainResult;
use crate::run::recorder::Type;
use crate::systems::daemons::test_commands::{Overlap, TestLayout, When};

/// The interval at which a phase of tests checks its condition, in ns.
const POLL_NS: u64 = 10_000_000;
/// The pause before a test runs again after a success, in ns.
const PAUSE_AFTER_SUCCESS_NS: u64 = 50_000_000;
/// The pause before a test runs again after any other outcome, in ns.
const PAUSE_AFTER_FAILURE_NS: u64 = 200_000_000;

/// The time limit of load is at most this multiple of its longest successful execution, plus the time to settle.
const SLOWDOWN: u64 = 3;
/// After this much of the main phase, endless tests and drivers count as having run, in ns.
const ENDLESS_NS: u64 = 5_000_000_000;

/// Decides which test runs next.
#[derive(Debug, Default)]
pub(in crate::run) struct TestSchedule {
    /// The tests that have yet to run one at a time.
    queue: VecDeque<TestInstance>,
    /// When each free test may run again, in ns; `u64::MAX` while it is running.
    next_run_ns: BTreeMap<TestInstance, u64>,
    /// When the next driver may begin, in ns.
    next_driver_ns: u64,
    /// The number of drivers that have begun.
    drivers_begun: u64,
    /// The longest time that each test has taken to pass, by its name, in ns.
    pub longest_pass_ns: BTreeMap<String, u64>,
    /// Whether no more load may begin.
    pub is_load_stopped: bool,
    /// Whether some execution was cancelled or hit by a fault, instead of ending by itself.
    pub was_interrupted: bool,
    /// The tests that have ended at least once during the faults.
    ended_once: BTreeSet<usize>,
    /// Whether load has failed since the last cleanup.
    needs_cleanup: bool,
    /// Set while the first test of the queue is being retried.
    retry: Option<Retry>,
    /// Whether the retried test has used up its time limit, so that its current attempt is the last.
    pub is_last_attempt: bool,
    /// Whether a test has failed before any fault, which points to a mistake in the set-up.
    pub has_failed_before_faults: bool,
    /// Whether the Antithesis SDK has reported that the set-up is complete.
    pub is_set_up: bool,
    /// When the heal began, in ns.
    pub heal_begun_ns: u64,
}

/// The times of a test that is retried until it succeeds.
#[derive(Clone, Copy, Debug)]
struct Retry {
    /// Since when the test has been failing, in ns.
    since_ns: u64,
    /// When it is tried again, in ns.
    next_ns: u64,
}

impl UserTests {
    /// When the tests next need attention, in ns.
    pub(in crate::run) fn next_test_ns(&self, now_ns: u64) -> Option<u64> {
        let limits = self.executions.running.values().map(|execution| execution.until_ns);
        let retry_ns = self.schedule.retry.map(|retry| retry.next_ns);
        let pauses = self.schedule.next_run_ns.values().copied().chain([self.schedule.next_driver_ns]).chain(retry_ns);
        limits.chain(pauses).filter(|at_ns| (now_ns + 1..u64::MAX).contains(at_ns)).min()
    }

    /// Whether a test from the main phase is still running. Once the time to settle is over, cancels the tests that may
    /// never finish: endless ones, and those that don't judge and have never passed.
    fn awaits_load(&mut self, cx: &mut Context<'_>) -> bool {
        let is_time_up = cx.now_ns >= self.executions.heal_complete_ns.unwrap_or(0) + cx.bound_ms * 1_000_000;
        let running = self.executions.running.iter();
        let endless = running.filter(|(_, execution)| {
            is_time_up
                && (execution.test.until_end
                    || !execution.test.judges && !self.schedule.longest_pass_ns.contains_key(&execution.test.name))
        });
        for id in Vec::from_iter(endless.map(|(id, _)| *id)) {
            self.cancel(cx, id, Some("the faults were over"));
        }
        !self.executions.running.is_empty()
    }
}

impl Conductor<'_> {
    /// Begins the tests that come before the faults.
    pub(in crate::run) fn begin_tests(&mut self) {
        if self.layout.tests.is_empty() {
            return self.begin_main_phase();
        }
        self.user_tests.schedule.queue =
            self.instances(|test| test.when == When::Before || self.is_control_pending()).into();

        // `Settled` commands run now too: one that never succeeds is a mistake, and must not be blamed on a fault.
        self.user_tests.schedule.queue.extend(self.instances(|test| test.when == When::Settled));
        self.poll_preparation(self.now_ns);
    }

    /// Advances the tests before the faults, and then begins the main phase. The nodes were ready at `since_ns`.
    pub(in crate::run) fn poll_preparation(&mut self, since_ns: u64) {
        self.phases.enter(Phase::Preparing { poll_ns: self.now_ns + POLL_NS, since_ns });

        if self.layout.awaits_setup && !self.user_tests.schedule.is_set_up {
            if self.now_ns < since_ns + self.task.ready_ns() {
                return;
            }
            let within = seconds(self.task.ready_ns() / 1_000);
            let advice = "set antithesis.setup-event = false to start the tests without waiting for it";
            self.report.notes.push(format!("no process called setup_complete within {within} s; {advice}"));
            self.user_tests.schedule.is_set_up = true;
        }

        if self.user_tests.schedule.has_failed_before_faults {
            // End the run without any fault. `drained` is the last line of a complete history.
            self.recorder.nemesis(Type::Ok, "drained", &json!({}));
            self.phases.enter(Phase::Over);
        } else if !self.run_next_queued() {
            self.begin_main_phase();
            self.record_control();
        }
    }

    /// Begins the next test of the queue, unless one is running. Returns whether any is running or left.
    fn run_next_queued(&mut self) -> bool {
        let is_busy = self
            .user_tests
            .executions
            .running
            .values()
            .any(|execution| !matches!(execution.test.when, When::During | When::Script));
        if is_busy {
            return true;
        }
        let Some(&instance) = self.user_tests.schedule.queue.front() else { return false };

        // A test that is being retried waits for its pause. Outside the main phase, its time limit makes this attempt
        // the last.
        let first_attempt = Retry { since_ns: self.now_ns, next_ns: 0 };
        let Retry { since_ns, next_ns } = self.user_tests.schedule.retry.unwrap_or(first_attempt);
        if next_ns <= self.now_ns && (!self.is_in_main_phase() || self.may_run(instance)) {
            self.user_tests.schedule.queue.pop_front();
            self.user_tests.schedule.is_last_attempt = !self.is_in_main_phase()
                && (self.now_ns - since_ns) / 1_000 >= self.layout.tests[instance.test].limit_us;
            self.execute_instance(instance);
        }
        true
    }

    fn instances(&self, is_selected: impl Fn(&TestLayout) -> bool) -> Vec<TestInstance> {
        self.instances_of(&self.layout.tests, is_selected)
    }

    /// The copies of these tests on their nodes. After the heal, only nodes that run count.
    pub(super) fn instances_of(
        &self,
        tests: &[TestLayout],
        is_selected: impl Fn(&TestLayout) -> bool,
    ) -> Vec<TestInstance> {
        let mut instances = Vec::new();
        for (test, layout) in tests.iter().enumerate().filter(|(_, layout)| is_selected(layout)) {
            let nodes = self.layout.roles[layout.role].nodes.iter().copied();
            let nodes = nodes.filter(|node| {
                self.cluster().is_member(*node)
                    && (!self.phases.has_heal_begun() || self.cluster().is_reachable_member(*node))
            });
            for (_, node) in nodes.enumerate().filter(|(nth, _)| layout.which.has(*nth)) {
                instances.extend((0..layout.copies).map(|copy| TestInstance { test, node, copy }));
            }
        }
        instances
    }

    /// Ends the executions that have had their time, and begins those that run during the faults.
    pub(in crate::run) fn advance_tests(&mut self) {
        self.enforce_time_limits();
        self.check_for_planned_faults();
        if !self.is_in_main_phase() || self.user_tests.schedule.is_load_stopped || self.phases.is_in_first_start() {
            return;
        }
        if self.user_tests.schedule.has_failed_before_faults {
            self.user_tests.schedule.is_load_stopped = true;
            return self.cut_short("a test failed before any fault");
        }
        if self.clean_up() {
            return;
        }

        // Start each free test that is due, and as many drivers as their overlap allows.
        for instance in
            self.instances(|test| matches!(test.when, When::During | When::Script) && test.overlap == Overlap::Free)
        {
            if self.may_run(instance)
                && self.user_tests.schedule.next_run_ns.get(&instance).is_none_or(|next_ns| *next_ns <= self.now_ns)
            {
                self.user_tests.schedule.next_run_ns.insert(instance, u64::MAX);
                self.execute_instance(instance);
            }
        }

        while let Some(instance) = self.next_driver() {
            self.user_tests.schedule.drivers_begun += 1;
            self.execute_instance(instance);
        }
    }

    /// Cleans up after failed load. Returns whether new load has to wait. The cleanup waits for each execution that
    /// `ends_by_itself`: load that is meant to finish, and is still within its time limit.
    fn clean_up(&mut self) -> bool {
        let mut running = self.user_tests.executions.running.values();
        if self.user_tests.schedule.needs_cleanup
            && !running.any(|execution| execution.ends_by_itself(self.now_ns) || execution.test.when == When::Cleanup)
        {
            self.user_tests.schedule.needs_cleanup = false;
            self.user_tests.schedule.queue = self.instances(|test| test.when == When::Cleanup).into();
        }
        self.user_tests.schedule.needs_cleanup || self.run_next_queued()
    }

    /// Whether the first execution of some load has not yet run for as long as the same test took before the faults.
    pub(in crate::run) fn has_long_load_test(&self) -> bool {
        self.user_tests.executions.running.values().any(|execution| self.is_early_in_first_execution(execution))
    }

    fn is_early_in_first_execution(&self, execution: &Execution) -> bool {
        let Origin::Test(instance) = execution.origin else { return false };
        if self.user_tests.schedule.ended_once.contains(&instance.test) || !execution.ends_by_itself(self.now_ns) {
            return false;
        }

        // Any test with the same name or the same command shows how long this one takes.
        let TestLayout { name, invocation, .. } = &execution.test;
        let similar_tests =
            self.layout.tests.iter().filter(|test| test.name == *name || test.invocation == *invocation);
        let took_ns = similar_tests.filter_map(|test| self.user_tests.schedule.longest_pass_ns.get(&test.name)).max();
        took_ns.is_some_and(|took_ns| self.now_ns < execution.begun_ns + took_ns)
    }

    /// Whether every test of the load has ended once. Those that run for ever, or by chance, get a few seconds.
    pub(in crate::run) fn has_run_its_load(&self) -> bool {
        let is_time_up = self.now_ns > self.report.main_phase_ns + ENDLESS_NS;
        let mut load = self.layout.tests.iter().enumerate().filter(|(_, test)| test.when == When::During);
        self.user_tests.schedule.is_load_stopped
            || self.overdue_test().is_some()
            || load.all(|(at, test)| {
                self.user_tests.schedule.ended_once.contains(&at)
                    || is_time_up && (test.until_end || test.overlap != Overlap::Free)
            })
    }

    /// A test that a fault has held up beyond its limit. That limit counts from the heal, so the fault must not wait
    /// for the test.
    pub(in crate::run) fn overdue_test(&self) -> Option<&str> {
        let mut running = self.user_tests.executions.running.values();
        let overdue = running.find(|execution| {
            let test = &execution.test;
            test.when == When::During && test.judges && !test.until_end && !execution.ends_by_itself(self.now_ns)
        });
        overdue.map(|execution| execution.test.name.as_str())
    }

    /// Ends the pauses between executions, because a fault begins. A short one could otherwise meet no test.
    pub(in crate::run) fn resume_load(&mut self) {
        // A closed-loop plan (operations back to back, as in `temblor explore`) keeps its pauses, so that the fault
        // does not change the timing of the recorded run that the plan repeats.
        if self.layout.tests.is_empty() || self.task.plan.surroundings.closed_loop {
            return;
        }
        self.user_tests.schedule.next_run_ns.retain(|_, next_ns| *next_ns == u64::MAX);
        self.user_tests.schedule.next_driver_ns = 0;
        self.advance_tests();
    }

    /// Whether the node of a test instance is ready, and is not paused or shutting down.
    pub(super) fn may_run(&self, TestInstance { node, .. }: TestInstance) -> bool {
        let state = &self.nodes[node];
        state.stage == Stage::Ready
            && state.is_up()
            && state.paused_by.is_none()
            && !self.nemesis.is_shutting_down(node)
    }

    /// Starts an execution of a test, after adapting its settings to the state of the run.
    fn execute_instance(&mut self, instance: TestInstance) {
        let mut test = self.layout.tests[instance.test].clone();

        // A suite's control runs like a test before the faults, and can't be a violation.
        if self.is_control_pending() {
            test.when = When::Before;
            test.judges = false;
        }

        // A test that doesn't judge gets a tighter limit once its duration is known, rounded up to the next whole ms.
        // If it hung on a dead connection, the next faults would meet no load.
        if !test.judges
            && self.is_in_main_phase()
            && let Some(took_ns) = self.user_tests.schedule.longest_pass_ns.get(&test.name)
        {
            test.limit_us = test.limit_us.min((SLOWDOWN * took_ns + self.task.settle_ns()) / 1_000_000 * 1_000 + 1_000);
        }

        // The last attempt of a `Settled` command must pass. Nothing must pass on a cluster that has failed to start,
        // which a script may still look at.
        test.judges |= test.when == When::Settled && self.user_tests.schedule.is_last_attempt;
        test.judges &= !self.phases.has_failed_start;

        if test.when == When::Script {
            // Show the user the addresses of the ready nodes.
            self.announce_cluster();
        }
        // The command is empty because a test has its own.
        self.start_execution(test, instance.node, Origin::Test(instance), Vec::new());
    }

    /// The next driver, if those that are running leave room for it.
    fn next_driver(&self) -> Option<TestInstance> {
        let drivers = self.instances(|test| test.when == When::During && test.overlap != Overlap::Free);
        let drivers = Vec::from_iter(drivers.into_iter().filter(|instance| instance.copy == 0));
        let drawn =
            mix(self.task.plan.seed, &[self.user_tests.schedule.drivers_begun]).checked_rem(drivers.len() as u64)?;
        let instance = drivers[drawn as usize];
        let test = &self.layout.tests[instance.test];

        let running = &self.user_tests.executions.running;
        let serial = running.values().filter(|execution| execution.test.overlap == Overlap::Serial).count();
        let parallel = running.values().filter(|execution| execution.test.overlap == Overlap::Parallel).count();
        let has_room = match test.overlap {
            Overlap::Parallel => serial == 0 && parallel < test.copies,
            Overlap::Serial => serial + parallel == 0,
            // A singleton runs once, as the only driver.
            _ => self.user_tests.schedule.drivers_begun == 0,
        };
        (has_room && self.may_run(instance) && self.user_tests.schedule.next_driver_ns <= self.now_ns)
            .then_some(instance)
    }

    /// Handles the end of an execution, and decides when its test runs again.
    pub(super) fn reschedule_test(&mut self, instance: TestInstance, kind: Type, took_ns: u64) {
        let test = &self.layout.tests[instance.test];
        if kind == Type::Ok {
            let longest_ns = self.user_tests.schedule.longest_pass_ns.entry(test.name.clone()).or_default();
            *longest_ns = took_ns.max(*longest_ns);
        }
        if test.when == When::During {
            self.user_tests.schedule.ended_once.insert(instance.test);
            self.user_tests.schedule.needs_cleanup |=
                kind != Type::Ok && self.layout.tests.iter().any(|test| test.when == When::Cleanup);
        }

        let next_ns = self.now_ns + if kind == Type::Ok { PAUSE_AFTER_SUCCESS_NS } else { PAUSE_AFTER_FAILURE_NS };
        match (test.when, test.overlap) {
            (When::During, Overlap::Free) => _ = self.user_tests.schedule.next_run_ns.insert(instance, next_ns),
            (When::During, _) => self.user_tests.schedule.next_driver_ns = next_ns,
            (When::Script, _) => self.end_script(),
            (When::Cleanup | When::Settled, _) if kind != Type::Ok && !self.user_tests.schedule.is_last_attempt => {
                self.user_tests.schedule.queue.push_front(instance);
                let since_ns = self.user_tests.schedule.retry.map_or(self.now_ns - took_ns, |retry| retry.since_ns);
                self.user_tests.schedule.retry = Some(Retry { since_ns, next_ns });
            }
            // After a failed cleanup the remaining tests are dropped: they would only stumble over what is left.
            (When::Cleanup, _) if kind != Type::Ok => self.user_tests.schedule.queue.clear(),
            (When::Cleanup | When::Settled, _) => self.user_tests.schedule.retry = None,
            _ => {}
        }
    }

    /// Ends the main phase of a script.
    pub(in crate::run) fn end_script(&mut self) {
        self.user_tests.schedule.is_load_stopped = true;
        if self.is_in_main_phase() {
            self.phases.enter(Phase::Main(self.now_ns));
        }
    }

    /// At the end of the plan, if tests have requested faults of their own: lets no more tests begin, and extends the
    /// main phase while one is still due to finish. Returns whether it was extended.
    pub(in crate::run) fn extend_for_scripted_tests(&mut self) -> bool {
        let has_requests = self.scripts.has_faults() || self.user_tests.suite.asks_for_faults();
        self.user_tests.schedule.is_load_stopped |= has_requests;
        let is_running =
            self.user_tests.executions.running.values().any(|execution| execution.ends_by_itself(self.now_ns));
        let is_extended = is_running && has_requests && !self.phases.is_plan_abandoned();
        if is_extended {
            self.phases.enter(Phase::Main(self.now_ns + POLL_NS));
        }
        is_extended
    }

    /// Ends, at the heal, the tests that must not go on.
    pub(in crate::run) fn stop_tests_at_heal(&mut self) {
        self.user_tests.schedule.heal_begun_ns = self.now_ns;

        // An `Eventually` test ends all others, unless a `Finally` test needs them to end by themselves.
        let ends_all = (self.has_test_with(Overlap::Eventually) && !self.has_test_with(Overlap::Finally))
            || self.phases.is_plan_abandoned()
            // The rest of a suite would start fresh servers, so only its first execution is worth the wait.
            || self.layout.has_suite && !self.user_tests.schedule.ended_once.is_empty();
        let running = self.user_tests.executions.running.iter();
        let ended =
            running.filter(|(_, execution)| ends_all || matches!(execution.test.when, When::Script | When::Cleanup));
        for id in Vec::from_iter(ended.map(|(id, _)| *id)) {
            self.cancel(id, Some("the faults were over"));
        }
    }

    fn has_test_with(&self, overlap: Overlap) -> bool {
        self.layout.tests.iter().any(|test| test.overlap == overlap)
    }

    pub(in crate::run) fn has_final_tests(&self) -> bool {
        self.layout.tests.iter().any(|test| test.when == When::After)
    }

    /// Whether nothing but the passing of time shows that the system has settled for the tests after the heal.
    pub(in crate::run) fn awaits_settling(&self) -> bool {
        let has_final = self.has_final_tests() && self.layout.tests.iter().all(|test| test.when != When::Settled);
        // `last_fault_ns` is `None` if no fault was ever in force.
        has_final
            && self.user_tests.executions.last_fault_ns.is_some()
            && !self.phases.is_interrupted()
            && !self.user_tests.schedule.has_failed_before_faults
    }

    /// Waits for the load to end, and then runs the tests after the heal. `since_ns` is when those began, if they have.
    /// `drain_result`, the result of the final reads, is only passed on.
    pub(in crate::run) fn poll_final_tests(&mut self, drain_result: DrainResult, since_ns: Option<u64>) {
        let poll_ns = self.now_ns + POLL_NS;
        if since_ns.is_none() && self.with_user_tests(UserTests::awaits_load) {
            self.phases.enter(Phase::FinalTests { poll_ns, since_ns, drain_result });
            return;
        }
        if since_ns.is_none() {
            self.queue_final_tests();
        }

        let since_ns = since_ns.unwrap_or(self.now_ns);
        if !self.user_tests.schedule.has_failed_before_faults && self.run_next_queued() {
            self.phases.enter(Phase::FinalTests { poll_ns, since_ns: Some(since_ns), drain_result });
        } else {
            // Before the run ends, wait for the measurement of how busy the host was during these tests.
            self.await_lag_report(Phase::LagAfterTests(since_ns, drain_result));
        }
    }

    /// Replaces the queue with the tests after the heal, preceded by a cleanup if one is needed or unfinished.
    fn queue_final_tests(&mut self) {
        let needs_cleanup = !self.user_tests.schedule.queue.is_empty() || self.user_tests.schedule.needs_cleanup;
        self.user_tests.schedule.queue.clear();
        if self.phases.is_interrupted() || self.user_tests.schedule.has_failed_before_faults {
            return;
        }

        // `Finally` tests take the place of `Eventually` tests if all load has ended by itself.
        let runs_finally = self.has_test_with(Overlap::Finally) && !self.user_tests.schedule.was_interrupted;
        let left_out = if runs_finally { Overlap::Eventually } else { Overlap::Finally };
        for when in [When::Cleanup, When::Settled, When::After] {
            if when != When::Cleanup || needs_cleanup {
                let instances = self.instances(|test| test.when == when && test.overlap != left_out);
                self.user_tests.schedule.queue.extend(instances);
            }
        }
        self.user_tests.schedule.retry = None;

        // A busy host may excuse a test that misses its limit.
        self.start_measuring_lag();
    }
}
