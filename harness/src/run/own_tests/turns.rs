//! Which tests run when: one after the other before the faults and after the heal, and side by side in between.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::json;
use temblor_workloads::chance::mix;

use super::executions::Execution;
use super::{Context, OwnTests};
use crate::host::text::seconds;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::order::Order;
use crate::run::phases::Phase;
use crate::run::phases::closing::Conclusion;
use crate::run::recorder::Type;
use crate::systems::daemons::test_commands::{Manner, TestLayout, When};

/// The interval at which a phase of tests checks its condition, in ns.
const LOOK_NS: u64 = 10_000_000;
/// The pause before a test runs again after a success, and after anything else, in ns.
const PAUSES_NS: [u64; 2] = [50_000_000, 200_000_000];

/// Load may take so many times as long as it has taken to pass, and the time to settle.
const SLOWDOWN: u64 = 3;
/// After this time, load without an end has shown what it does, in ns.
const ENDLESS_NS: u64 = 5_000_000_000;

/// One copy of a test on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::run) struct Slot {
    /// Its position in the layout.
    pub test: usize,
    pub node: usize,
    pub copy: usize,
}

/// The progress of a run's tests.
#[derive(Debug, Default)]
pub(in crate::run) struct Turns {
    /// Those that have yet to run before the faults, or after them.
    queue: VecDeque<Slot>,
    /// When each slot may run again, and the next driver, in ns.
    next_ns: BTreeMap<Slot, u64>,
    driver_ns: u64,
    drivers: u64,
    /// The longest time that each has taken to pass, by its name, in ns.
    pub passed: BTreeMap<String, u64>,
    /// Whether no more begin during the faults.
    pub is_closed: bool,
    /// Whether one of those has not ended by itself.
    pub was_cut: bool,
    /// The tests that have ended at least once during the faults.
    repeated: BTreeSet<usize>,
    /// Whether load has failed since the last cleanup.
    is_dirty: bool,
    /// Since when the first of the queue has been tried in vain, and when it is tried again, in ns.
    retry_ns: Option<(u64, u64)>,
    /// Whether it has had its limit.
    pub is_last_attempt: bool,
    pub has_mistake: bool,
    /// Whether the SDK has said that the set-up is complete.
    pub is_set_up: bool,
    /// When the heal began, in ns.
    pub healed_ns: u64,
}

impl OwnTests {
    /// When a test has to be looked at next, in ns.
    pub(in crate::run) fn next_test_ns(&self, now_ns: u64) -> Option<u64> {
        let limits = self.executions.running.values().map(|execution| execution.until_ns);
        let pauses = self
            .turns
            .next_ns
            .values()
            .copied()
            .chain([self.turns.driver_ns])
            .chain(self.turns.retry_ns.map(|(_, next_ns)| next_ns));
        limits.chain(pauses).filter(|at_ns| (now_ns + 1..u64::MAX).contains(at_ns)).min()
    }

    /// Whether a test from the main phase is still running. Load that has never ended by itself gets the time to settle.
    fn awaits_load(&mut self, cx: &mut Context<'_>) -> bool {
        let is_late = cx.now_ns >= self.executions.healed_ns.unwrap_or(0) + cx.bound_ms * 1_000_000;
        let running = self.executions.running.iter();
        let endless = running.filter(|(_, of)| {
            is_late && (of.test.until_end || !of.test.judges && !self.turns.passed.contains_key(&of.test.name))
        });
        Vec::from_iter(endless.map(|(id, _)| *id))
            .into_iter()
            .for_each(|id| self.cancel(cx, id, Some("the faults were over")));
        !self.executions.running.is_empty()
    }
}

impl Conductor<'_> {
    /// Begins the tests that come before the faults.
    pub(in crate::run) fn begin_tests(&mut self) {
        if self.layout.tests.is_empty() {
            return self.begin_main_phase();
        }
        self.own_tests.turns.queue = self.slots(|test| test.when == When::Before).into();
        // A command that never succeeds is a mistake, and must not look like the harm of a fault.
        self.own_tests.turns.queue.extend(self.slots(|test| test.when == When::Settled));
        self.look_at_preparation(self.now_ns);
    }

    /// Goes on with them. The nodes were ready at this time.
    pub(in crate::run) fn look_at_preparation(&mut self, since_ns: u64) {
        self.phases.enter(Phase::Preparing { look_ns: self.now_ns + LOOK_NS, since_ns });
        if self.layout.awaits_setup && !self.own_tests.turns.is_set_up {
            if self.now_ns < since_ns + self.task.ready_ns() {
                return;
            }
            let within = seconds(self.task.ready_ns() / 1_000);
            let advice = "set antithesis.setup-event = false to start the tests without waiting for it";
            self.report.notes.push(format!("no process called setup_complete within {within} s; {advice}"));
            self.own_tests.turns.is_set_up = true;
        }
        if self.own_tests.turns.has_mistake {
            self.recorder.nemesis(Type::Ok, "drained", &json!({}));
            self.phases.enter(Phase::Over);
        } else if !self.run_next_in_turn() {
            self.begin_main_phase();
        }
    }

    /// Begins the next test of the queue if none of it is running. Returns whether any is left then.
    fn run_next_in_turn(&mut self) -> bool {
        let is_busy =
            self.own_tests.executions.running.values().any(|of| !matches!(of.test.when, When::During | When::Script));
        let Some(&slot) = self.own_tests.turns.queue.front().filter(|_| !is_busy) else { return is_busy };
        let (since_ns, next_ns) = self.own_tests.turns.retry_ns.unwrap_or((self.now_ns, 0));
        if next_ns <= self.now_ns && (!self.is_in_main_phase() || self.may_run(slot)) {
            self.own_tests.turns.queue.pop_front();
            self.own_tests.turns.is_last_attempt =
                !self.is_in_main_phase() && (self.now_ns - since_ns) / 1_000 >= self.layout.tests[slot.test].limit_us;
            self.execute_in(slot);
        }
        true
    }

    fn slots(&self, is_meant: impl Fn(&TestLayout) -> bool) -> Vec<Slot> {
        self.slots_of(&self.layout.tests, is_meant)
    }

    /// The copies of these tests on their nodes. After the heal, only nodes that run count.
    pub(super) fn slots_of(&self, tests: &[TestLayout], is_meant: impl Fn(&TestLayout) -> bool) -> Vec<Slot> {
        let mut slots = Vec::new();
        for (test, of) in tests.iter().enumerate().filter(|(_, of)| is_meant(of)) {
            let nodes = self.layout.roles[of.role].nodes.iter().copied();
            let nodes = nodes.filter(|node| {
                self.cluster().is_member(*node) && (!self.phases.heals() || self.cluster().is_reached(*node))
            });
            for (_, node) in nodes.enumerate().filter(|(nth, _)| of.which.has(*nth)) {
                slots.extend((0..of.copies).map(|copy| Slot { test, node, copy }));
            }
        }
        slots
    }

    /// Ends the executions that have had their time, and begins those that run during the faults.
    pub(in crate::run) fn advance_tests(&mut self) {
        self.limit_executions();
        if !self.is_in_main_phase() || self.own_tests.turns.is_closed || self.phases.is_in_first_start() {
            return;
        }
        if self.own_tests.turns.has_mistake {
            self.own_tests.turns.is_closed = true;
            return self.cut_short("a test failed before any fault");
        }
        if self.clean_up() {
            return;
        }
        let is_free =
            |test: &TestLayout| matches!(test.when, When::During | When::Script) && test.manner == Manner::Free;
        for slot in self.slots(is_free) {
            if self.may_run(slot)
                && self.own_tests.turns.next_ns.get(&slot).is_none_or(|next_ns| *next_ns <= self.now_ns)
            {
                self.own_tests.turns.next_ns.insert(slot, u64::MAX);
                self.execute_in(slot);
            }
        }
        while let Some(slot) = self.next_driver() {
            self.own_tests.turns.drivers += 1;
            self.execute_in(slot);
        }
    }

    /// Cleans up after failed load, once all load has ended. Returns whether new load has to wait.
    fn clean_up(&mut self) -> bool {
        let is_busy = |of: &Execution| of.ends_by_itself(self.now_ns) || of.test.when == When::Cleanup;
        if self.own_tests.turns.is_dirty && !self.own_tests.executions.running.values().any(is_busy) {
            (self.own_tests.turns.is_dirty, self.own_tests.turns.queue) =
                (false, self.slots(|test| test.when == When::Cleanup).into());
        }
        self.own_tests.turns.is_dirty || self.run_next_in_turn()
    }

    /// Whether the first execution of some load has not yet run for as long as the same test took before the faults.
    pub(in crate::run) fn has_uncovered_load(&self) -> bool {
        self.own_tests.executions.running.values().any(|of| {
            let alike = self
                .layout
                .tests
                .iter()
                .filter(|test| test.name == of.test.name || test.invocation == of.test.invocation);
            let took_ns = alike.filter_map(|test| self.own_tests.turns.passed.get(&test.name)).max();
            let is_first = of.slot.is_ok_and(|slot| !self.own_tests.turns.repeated.contains(&slot.test));
            is_first
                && of.ends_by_itself(self.now_ns)
                && took_ns.is_some_and(|took_ns| self.now_ns < of.begun_ns + took_ns)
        })
    }

    /// Whether every test of the load has ended once. Those that run for ever, or by chance, get a few seconds.
    pub(in crate::run) fn has_run_its_load(&self) -> bool {
        let is_late = self.now_ns > self.report.main_phase_ns + ENDLESS_NS;
        let mut load = self.layout.tests.iter().enumerate().filter(|(_, test)| test.when == When::During);
        self.own_tests.turns.is_closed
            || self.overdue_test().is_some()
            || load.all(|(at, test)| {
                self.own_tests.turns.repeated.contains(&at)
                    || is_late && (test.until_end || test.manner != Manner::Free)
            })
    }

    /// A test that a fault has held up beyond its limit. That limit counts from the heal, so the fault must not wait for the test.
    pub(in crate::run) fn overdue_test(&self) -> Option<&str> {
        let mut running = self.own_tests.executions.running.values();
        let overdue = running.find(|execution| {
            let test = &execution.test;
            test.when == When::During && test.judges && !test.until_end && !execution.ends_by_itself(self.now_ns)
        });
        overdue.map(|execution| execution.test.name.as_str())
    }

    /// Ends the pauses between executions, because a fault begins. A short one could otherwise meet no test.
    pub(in crate::run) fn resume_load(&mut self) {
        // A crash state replays a run that had no such fault.
        if self.layout.tests.is_empty() || self.task.plan.surroundings.closed_loop {
            return;
        }
        self.own_tests.turns.next_ns.retain(|_, next_ns| *next_ns == u64::MAX);
        self.own_tests.turns.driver_ns = 0;
        self.advance_tests();
    }

    pub(super) fn may_run(&self, Slot { node, .. }: Slot) -> bool {
        let state = &self.nodes[node];
        state.stage == Stage::Ready
            && state.is_up()
            && state.stopped_by.is_none()
            && !self.nemesis.is_shutting_down(node)
    }

    fn execute_in(&mut self, slot: Slot) {
        let mut test = self.layout.tests[slot.test].clone();
        // Load that hangs on a dead connection would leave the next faults without any.
        if let Some(took_ns) =
            self.own_tests.turns.passed.get(&test.name).filter(|_| !test.judges && self.is_in_main_phase())
        {
            test.limit_us =
                test.limit_us.min((SLOWDOWN * took_ns + self.task.bound_ms * 1_000_000) / 1_000_000 * 1_000 + 1_000);
        }
        test.judges |= test.when == When::Settled && self.own_tests.turns.is_last_attempt;
        // A script may look at a cluster that has failed to start.
        test.judges &= !self.scripts.has_failed_start;
        if test.when == When::Script {
            self.announce_cluster();
        }
        self.execute(test, slot.node, Ok(slot));
    }

    /// The driver whose turn it is, if those that are running leave room for it.
    fn next_driver(&self) -> Option<Slot> {
        let drivers = self.slots(|test| test.when == When::During && test.manner != Manner::Free);
        let drivers = Vec::from_iter(drivers.into_iter().filter(|slot| slot.copy == 0));
        let drawn = mix(self.task.plan.seed, &[self.own_tests.turns.drivers]).checked_rem(drivers.len() as u64)?;
        let (slot, running) = (drivers[drawn as usize], self.own_tests.executions.running.values());
        let (test, others) = (&self.layout.tests[slot.test], Vec::from_iter(running.map(|of| of.test.manner)));
        let count = |manner| others.iter().filter(|other| **other == manner).count();
        let has_room = match test.manner {
            Manner::Parallel => count(Manner::Serial) == 0 && count(Manner::Parallel) < test.copies,
            Manner::Serial => count(Manner::Serial) + count(Manner::Parallel) == 0,
            _ => self.own_tests.turns.drivers == 0,
        };
        (has_room && self.may_run(slot) && self.own_tests.turns.driver_ns <= self.now_ns).then_some(slot)
    }

    /// Handles the end of an execution in a slot.
    pub(super) fn end_turn(&mut self, slot: Slot, kind: Type, took_ns: u64) {
        let (test, next_ns) = (&self.layout.tests[slot.test], self.now_ns + PAUSES_NS[usize::from(kind != Type::Ok)]);
        if kind == Type::Ok {
            let longest_ns = self.own_tests.turns.passed.entry(test.name.clone()).or_default();
            *longest_ns = took_ns.max(*longest_ns);
        }
        if test.when == When::During {
            self.own_tests.turns.repeated.insert(slot.test);
            self.own_tests.turns.is_dirty |=
                kind != Type::Ok && self.layout.tests.iter().any(|test| test.when == When::Cleanup);
        }
        match (test.when, test.manner) {
            (When::During, Manner::Free) => _ = self.own_tests.turns.next_ns.insert(slot, next_ns),
            (When::During, _) => self.own_tests.turns.driver_ns = next_ns,
            (When::Script, _) => self.end_script(),
            (When::Cleanup | When::Settled, _) if kind != Type::Ok && !self.own_tests.turns.is_last_attempt => {
                self.own_tests.turns.queue.push_front(slot);
                self.own_tests.turns.retry_ns = Some((
                    self.own_tests.turns.retry_ns.map_or(self.now_ns - took_ns, |(since_ns, _)| since_ns),
                    next_ns,
                ));
            }
            // Tests would only stumble over what is left.
            (When::Cleanup, _) if kind != Type::Ok => self.own_tests.turns.queue.clear(),
            (When::Cleanup | When::Settled, _) => self.own_tests.turns.retry_ns = None,
            _ => {}
        }
    }

    /// Ends the main phase of a script.
    pub(in crate::run) fn end_script(&mut self) {
        self.own_tests.turns.is_closed = true;
        if self.is_in_main_phase() {
            self.phases.enter(Phase::Main(self.now_ns));
        }
    }

    /// Lets no more tests begin, if they ask for faults. Returns whether the main phase goes on for one that still may.
    pub(in crate::run) fn close_tests(&mut self) -> bool {
        self.own_tests.turns.is_closed |= self.scripts.has_faults();
        let is_running =
            self.own_tests.executions.running.values().any(|execution| execution.ends_by_itself(self.now_ns));
        let goes_on = is_running && self.scripts.has_faults() && !self.phases.is_in_a_hurry();
        if goes_on {
            self.phases.enter(Phase::Main(self.now_ns + LOOK_NS));
        }
        goes_on
    }

    /// Ends, at the heal, the tests that must not go on.
    pub(in crate::run) fn heal_tests(&mut self) {
        self.own_tests.turns.healed_ns = self.now_ns;
        let has = |manner| self.layout.tests.iter().any(|test| test.manner == manner);
        let ends_all = has(Manner::Eventually) && !has(Manner::Finally) || self.phases.is_in_a_hurry();
        let ended = self
            .own_tests
            .executions
            .running
            .iter()
            .filter(|(_, of)| ends_all || matches!(of.test.when, When::Script | When::Cleanup));
        Vec::from_iter(ended.map(|(id, _)| *id))
            .into_iter()
            .for_each(|id| self.cancel(id, Some("the faults were over")));
    }

    pub(in crate::run) fn has_final_tests(&self) -> bool {
        self.layout.tests.iter().any(|test| test.when == When::After)
    }

    /// Whether nothing but the passing of time shows that the system has settled for the tests after the heal.
    pub(in crate::run) fn awaits_settling(&self) -> bool {
        let has_final = self.has_final_tests() && self.layout.tests.iter().all(|test| test.when != When::Settled);
        has_final
            && self.own_tests.executions.disturbed_ns.is_some()
            && !self.phases.is_interrupted()
            && !self.own_tests.turns.has_mistake
    }

    /// Waits for the tests that are still running, and then runs those that come after the heal.
    pub(in crate::run) fn look_at_final_tests(&mut self, conclusion: Conclusion, since_ns: Option<u64>) {
        let look_ns = self.now_ns + LOOK_NS;
        if since_ns.is_none() && self.with_own_tests(OwnTests::awaits_load) {
            self.phases.enter(Phase::Judging { look_ns, since_ns, conclusion });
            return;
        }
        let is_dirty = since_ns.is_none()
            && (!std::mem::take(&mut self.own_tests.turns.queue).is_empty() || self.own_tests.turns.is_dirty);
        if since_ns.is_none() && !self.phases.is_interrupted() && !self.own_tests.turns.has_mistake {
            let has_finally = self.layout.tests.iter().any(|test| test.manner == Manner::Finally);
            let left_out =
                if has_finally && !self.own_tests.turns.was_cut { Manner::Eventually } else { Manner::Finally };
            let order = [When::Cleanup, When::Settled, When::After].into_iter().skip(usize::from(!is_dirty));
            self.own_tests.turns.queue =
                order.flat_map(|when| self.slots(|test| test.when == when && test.manner != left_out)).collect();
            self.own_tests.turns.retry_ns = None;
            self.orders.push(Order::Watch);
        }
        let since_ns = since_ns.unwrap_or(self.now_ns);
        if !self.own_tests.turns.has_mistake && self.run_next_in_turn() {
            self.phases.enter(Phase::Judging { look_ns, since_ns: Some(since_ns), conclusion });
        } else {
            self.orders.push(Order::Weigh);
            self.phases.enter(Phase::Judged(since_ns, conclusion));
        }
    }
}
