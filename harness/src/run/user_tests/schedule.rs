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
//! The conductor queues the first and the final tests, and polls `run_next_queued` for those. In between it calls
//! `advance`. Each execution that `start_execution` starts comes back to `reschedule_test`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use temblor_workloads::chance::mix;

use super::execution::{Execution, Origin, TestInstance};
use super::instances::{instances, may_run};
use super::suite::Suite;
use super::{Context, Notice, UserTests};
use crate::host::text::seconds;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::scripts::Scripts;
use crate::run::state::Run;
use crate::systems::daemons::test_commands::{Overlap, TestLayout, When};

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

    /// Queues the tests that come before the faults.
    pub(crate) fn queue_first_tests(&mut self, run: &Run<'_>, nodes: &Nodes, suite: &Suite) {
        self.schedule.queue =
            instances(|test| test.when == When::Before || suite.is_control_pending(run), run, nodes).into();

        // `Settled` commands run now too: one that never succeeds is a mistake, and must not be blamed on a fault.
        self.schedule.queue.extend(instances(|test| test.when == When::Settled, run, nodes));
    }

    /// Whether the tests still wait for the SDK's event that the set-up is complete. The nodes were ready at
    /// `since_ns`.
    pub(crate) fn awaits_setup_event(&mut self, since_ns: u64, run: &Run<'_>, out: &mut Outputs) -> bool {
        if !run.layout.awaits_setup || self.schedule.is_set_up {
            return false;
        }
        if run.now_ns < since_ns + run.task.ready_ns() {
            return true;
        }

        let within = seconds(run.task.ready_ns() / 1_000);
        let advice = "set antithesis.setup-event = false to start the tests without waiting for it";
        out.notes.push(format!("no process called setup_complete within {within} s; {advice}"));
        self.schedule.is_set_up = true;
        false
    }

    /// Begins the next test of the queue, unless one is running. Returns whether any is running or left.
    pub(crate) fn run_next_queued(&mut self, cx: &mut Context<'_>) -> bool {
        let is_busy = self
            .executions
            .running
            .values()
            .any(|execution| !matches!(execution.test.when, When::During | When::Script));
        if is_busy {
            return true;
        }
        let Some(&instance) = self.schedule.queue.front() else { return false };

        // A test that is being retried waits for its pause. Outside the main phase, its time limit makes this attempt
        // the last.
        let first_attempt = Retry { since_ns: cx.run.now_ns, next_ns: 0 };
        let Retry { since_ns, next_ns } = self.schedule.retry.unwrap_or(first_attempt);
        if next_ns <= cx.run.now_ns && (!cx.run.is_in_main_phase() || may_run(instance, cx.nodes, cx.nemesis)) {
            self.schedule.queue.pop_front();
            self.schedule.is_last_attempt = !cx.run.is_in_main_phase()
                && (cx.run.now_ns - since_ns) / 1_000 >= cx.run.layout.tests[instance.test].limit_us;
            self.execute_instance(instance, cx);
        }
        true
    }

    /// Ends the executions that have had their time, and begins those that run during the faults.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) {
        self.enforce_time_limits(cx);
        cx.suite.check_for_planned_faults(cx.run, cx.nemesis, cx.scripts);
        if !cx.run.is_in_main_phase() || self.schedule.is_load_stopped || cx.run.phases.is_in_first_start() {
            return;
        }
        if self.schedule.has_failed_before_faults {
            self.schedule.is_load_stopped = true;
            return cx.notices.push(Notice::CutShort("a test failed before any fault"));
        }
        if self.clean_up(cx) {
            return;
        }

        // Start each free test that is due, and as many drivers as their overlap allows.
        for instance in instances(
            |test| matches!(test.when, When::During | When::Script) && test.overlap == Overlap::Free,
            cx.run,
            cx.nodes,
        ) {
            if may_run(instance, cx.nodes, cx.nemesis)
                && self.schedule.next_run_ns.get(&instance).is_none_or(|next_ns| *next_ns <= cx.run.now_ns)
            {
                self.schedule.next_run_ns.insert(instance, u64::MAX);
                self.execute_instance(instance, cx);
            }
        }

        while let Some(instance) = self.next_driver(cx.run, cx.nodes, cx.nemesis) {
            self.schedule.drivers_begun += 1;
            self.execute_instance(instance, cx);
        }
    }

    /// Cleans up after failed load. Returns whether new load has to wait. The cleanup waits for each execution that
    /// `ends_by_itself`: load that is meant to finish, and is still within its time limit.
    fn clean_up(&mut self, cx: &mut Context<'_>) -> bool {
        let mut running = self.executions.running.values();
        if self.schedule.needs_cleanup
            && !running.any(|execution| execution.ends_by_itself(cx.run.now_ns) || execution.test.when == When::Cleanup)
        {
            self.schedule.needs_cleanup = false;
            self.schedule.queue = instances(|test| test.when == When::Cleanup, cx.run, cx.nodes).into();
        }
        self.schedule.needs_cleanup || self.run_next_queued(cx)
    }

    /// Whether the first execution of some load has not yet run for as long as the same test took before the faults.
    pub(crate) fn has_long_load_test(&self, run: &Run<'_>) -> bool {
        self.executions.running.values().any(|execution| self.is_early_in_first_execution(execution, run))
    }

    fn is_early_in_first_execution(&self, execution: &Execution, run: &Run<'_>) -> bool {
        let Origin::Test(instance) = execution.origin else { return false };
        if self.schedule.ended_once.contains(&instance.test) || !execution.ends_by_itself(run.now_ns) {
            return false;
        }

        // Any test with the same name or the same command shows how long this one takes.
        let TestLayout { name, invocation, .. } = &execution.test;
        let similar_tests = run.layout.tests.iter().filter(|test| test.name == *name || test.invocation == *invocation);
        let took_ns = similar_tests.filter_map(|test| self.schedule.longest_pass_ns.get(&test.name)).max();
        took_ns.is_some_and(|took_ns| run.now_ns < execution.begun_ns + took_ns)
    }

    /// Whether every test of the load has ended once. Those that run for ever, or by chance, get a few seconds.
    pub(crate) fn has_run_its_load(&self, run: &Run<'_>) -> bool {
        let is_time_up = run.now_ns > run.phases.main_phase_ns + ENDLESS_NS;
        let mut load = run.layout.tests.iter().enumerate().filter(|(_, test)| test.when == When::During);
        self.schedule.is_load_stopped
            || self.overdue_test(run).is_some()
            || load.all(|(at, test)| {
                self.schedule.ended_once.contains(&at)
                    || is_time_up && (test.until_end || test.overlap != Overlap::Free)
            })
    }

    /// A test that a fault has held up beyond its limit. That limit counts from the heal, so the fault must not wait
    /// for the test.
    pub(crate) fn overdue_test(&self, run: &Run<'_>) -> Option<&str> {
        let mut running = self.executions.running.values();
        let overdue = running.find(|execution| {
            let test = &execution.test;
            test.when == When::During && test.judges && !test.until_end && !execution.ends_by_itself(run.now_ns)
        });
        overdue.map(|execution| execution.test.name.as_str())
    }

    /// Ends the pauses between executions, because a fault begins. A short one could otherwise meet no test.
    pub(crate) fn resume_load(&mut self, cx: &mut Context<'_>) {
        // A closed-loop plan (operations back to back, as in `temblor explore`) keeps its pauses, so that the fault
        // does not change the timing of the recorded run that the plan repeats.
        if cx.run.layout.tests.is_empty() || cx.run.task.plan.surroundings.closed_loop {
            return;
        }
        self.schedule.next_run_ns.retain(|_, next_ns| *next_ns == u64::MAX);
        self.schedule.next_driver_ns = 0;
        self.advance(cx);
    }

    /// Starts an execution of a test, after adapting its settings to the state of the run.
    fn execute_instance(&mut self, instance: TestInstance, cx: &mut Context<'_>) {
        let mut test = cx.run.layout.tests[instance.test].clone();

        // A suite's control runs like a test before the faults, and can't be a violation.
        if cx.suite.is_control_pending(cx.run) {
            test.when = When::Before;
            test.judges = false;
        }

        // A test that doesn't judge gets a tighter limit once its duration is known, rounded up to the next whole ms.
        // If it hung on a dead connection, the next faults would meet no load.
        if !test.judges
            && cx.run.is_in_main_phase()
            && let Some(took_ns) = self.schedule.longest_pass_ns.get(&test.name)
        {
            test.limit_us =
                test.limit_us.min((SLOWDOWN * took_ns + cx.run.task.settle_ns()) / 1_000_000 * 1_000 + 1_000);
        }

        // The last attempt of a `Settled` command must pass. Nothing must pass on a cluster that has failed to start,
        // which a script may still look at.
        test.judges |= test.when == When::Settled && self.schedule.is_last_attempt;
        test.judges &= !cx.run.phases.has_failed_start;

        if test.when == When::Script {
            // Show the user the addresses of the ready nodes.
            cx.nodes.announce_cluster(cx.run, cx.out);
        }
        // The command is empty because a test has its own.
        self.start_execution(test, instance.node, Origin::Test(instance), Vec::new(), cx);
    }

    /// The next driver, if those that are running leave room for it.
    fn next_driver(&self, run: &Run<'_>, nodes: &Nodes, nemesis: &Nemesis) -> Option<TestInstance> {
        let drivers = instances(|test| test.when == When::During && test.overlap != Overlap::Free, run, nodes);
        let drivers = Vec::from_iter(drivers.into_iter().filter(|instance| instance.copy == 0));
        let drawn = mix(run.task.plan.seed, &[self.schedule.drivers_begun]).checked_rem(drivers.len() as u64)?;
        let instance = drivers[drawn as usize];
        let test = &run.layout.tests[instance.test];

        let running = &self.executions.running;
        let serial = running.values().filter(|execution| execution.test.overlap == Overlap::Serial).count();
        let parallel = running.values().filter(|execution| execution.test.overlap == Overlap::Parallel).count();
        let has_room = match test.overlap {
            Overlap::Parallel => serial == 0 && parallel < test.copies,
            Overlap::Serial => serial + parallel == 0,
            // A singleton runs once, as the only driver.
            _ => self.schedule.drivers_begun == 0,
        };
        (has_room && may_run(instance, nodes, nemesis) && self.schedule.next_driver_ns <= run.now_ns)
            .then_some(instance)
    }

    /// Handles the end of an execution, and decides when its test runs again.
    pub(super) fn reschedule_test(&mut self, instance: TestInstance, kind: Type, took_ns: u64, cx: &mut Context<'_>) {
        let test = &cx.run.layout.tests[instance.test];
        if kind == Type::Ok {
            let longest_ns = self.schedule.longest_pass_ns.entry(test.name.clone()).or_default();
            *longest_ns = took_ns.max(*longest_ns);
        }
        if test.when == When::During {
            self.schedule.ended_once.insert(instance.test);
            self.schedule.needs_cleanup |=
                kind != Type::Ok && cx.run.layout.tests.iter().any(|test| test.when == When::Cleanup);
        }

        let next_ns = cx.run.now_ns + if kind == Type::Ok { PAUSE_AFTER_SUCCESS_NS } else { PAUSE_AFTER_FAILURE_NS };
        match (test.when, test.overlap) {
            (When::During, Overlap::Free) => _ = self.schedule.next_run_ns.insert(instance, next_ns),
            (When::During, _) => self.schedule.next_driver_ns = next_ns,
            (When::Script, _) => self.end_script(cx),
            (When::Cleanup | When::Settled, _) if kind != Type::Ok && !self.schedule.is_last_attempt => {
                self.schedule.queue.push_front(instance);
                let since_ns = self.schedule.retry.map_or(cx.run.now_ns - took_ns, |retry| retry.since_ns);
                self.schedule.retry = Some(Retry { since_ns, next_ns });
            }
            // After a failed cleanup the remaining tests are dropped: they would only stumble over what is left.
            (When::Cleanup, _) if kind != Type::Ok => self.schedule.queue.clear(),
            (When::Cleanup | When::Settled, _) => self.schedule.retry = None,
            _ => {}
        }
    }

    /// Ends the main phase of a script.
    pub(crate) fn end_script(&mut self, cx: &mut Context<'_>) {
        self.schedule.is_load_stopped = true;
        cx.notices.push(Notice::EndMainPhase);
    }

    /// At the end of the plan, if tests have requested faults of their own: lets no more tests begin, and returns
    /// whether the main phase has to wait for one that is still due to finish.
    pub(crate) fn awaits_scripted_tests(&mut self, run: &Run<'_>, scripts: &Scripts, suite: &Suite) -> bool {
        let has_requests = scripts.has_faults() || suite.asks_for_faults();
        self.schedule.is_load_stopped |= has_requests;
        let is_running = self.executions.running.values().any(|execution| execution.ends_by_itself(run.now_ns));
        is_running && has_requests && !run.phases.is_plan_abandoned()
    }

    /// Ends, at the heal, the tests that must not go on.
    pub(crate) fn stop_at_heal(&mut self, run: &Run<'_>, out: &mut Outputs) {
        self.schedule.heal_begun_ns = run.now_ns;

        // An `Eventually` test ends all others, unless a `Finally` test needs them to end by themselves.
        let ends_all = (run.has_test_with(Overlap::Eventually) && !run.has_test_with(Overlap::Finally))
            || run.phases.is_plan_abandoned()
            // The rest of a suite would start fresh servers, so only its first execution is worth the wait.
            || run.layout.has_suite && !self.schedule.ended_once.is_empty();
        let running = self.executions.running.iter();
        let ended =
            running.filter(|(_, execution)| ends_all || matches!(execution.test.when, When::Script | When::Cleanup));
        for id in Vec::from_iter(ended.map(|(id, _)| *id)) {
            self.cancel(id, Some("the faults were over"), run, out);
        }
    }

    /// Whether nothing but the passing of time shows that the system has settled for the tests after the heal.
    pub(crate) fn awaits_settling(&self, run: &Run<'_>) -> bool {
        let has_final = run.has_final_tests() && run.layout.tests.iter().all(|test| test.when != When::Settled);
        // `last_fault_ns` is `None` if no fault was ever in force.
        has_final
            && self.executions.last_fault_ns.is_some()
            && !run.phases.is_interrupted
            && !self.schedule.has_failed_before_faults
    }

    /// Replaces the queue with the tests after the heal, preceded by a cleanup if one is needed or unfinished.
    pub(crate) fn queue_final_tests(&mut self, run: &Run<'_>, nodes: &Nodes, out: &mut Outputs) {
        let needs_cleanup = !self.schedule.queue.is_empty() || self.schedule.needs_cleanup;
        self.schedule.queue.clear();
        if run.phases.is_interrupted || self.schedule.has_failed_before_faults {
            return;
        }

        // `Finally` tests take the place of `Eventually` tests if all load has ended by itself.
        let runs_finally = run.has_test_with(Overlap::Finally) && !self.schedule.was_interrupted;
        let left_out = if runs_finally { Overlap::Eventually } else { Overlap::Finally };
        for when in [When::Cleanup, When::Settled, When::After] {
            if when != When::Cleanup || needs_cleanup {
                let instances = instances(|test| test.when == when && test.overlap != left_out, run, nodes);
                self.schedule.queue.extend(instances);
            }
        }
        self.schedule.retry = None;

        // A busy host may excuse a test that misses its limit.
        out.start_measuring_lag();
    }

    /// Whether a test from the main phase is still running. Once the time to settle is over, cancels the tests that may
    /// never finish: endless ones, and those that don't judge and have never passed.
    pub(crate) fn awaits_load(&mut self, run: &Run<'_>, out: &mut Outputs) -> bool {
        let is_time_up = run.now_ns >= self.executions.heal_complete_ns.unwrap_or(0) + run.task.settle_ns();
        let running = self.executions.running.iter();
        let endless = running.filter(|(_, execution)| {
            is_time_up
                && (execution.test.until_end
                    || !execution.test.judges && !self.schedule.longest_pass_ns.contains_key(&execution.test.name))
        });
        for id in Vec::from_iter(endless.map(|(id, _)| *id)) {
            self.cancel(id, Some("the faults were over"), run, out);
        }
        !self.executions.running.is_empty()
    }
}
