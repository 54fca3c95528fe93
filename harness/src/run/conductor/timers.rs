//! Routes what comes due: the entries of the schedule, and the parts' own deadlines.

use temblor_workloads::plan::OPERATIONS_DONE;
use temblor_workloads::workloads::Asked;

use super::Conductor;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::state::{ClusterNode, Stage};
use crate::run::phases::Phase;
use crate::run::phases::conditions::has_awaited_fault_hit;
use crate::run::requests::Requests;
use crate::run::schedule::{ScheduleEntry, position};
use crate::run::user_tests::UserTests;
use crate::testbed::machines::control::CommandId;

impl Conductor<'_> {
    /// The time at which the conductor next has work to do without an event, in ns.
    pub fn next_ns(&self) -> Option<u64> {
        let test_ns =
            if self.run.layout.tests.is_empty() { None } else { self.user_tests.next_test_ns(self.run.now_ns) };
        let background_ns =
            if self.run.layout.background.is_empty() { None } else { self.background.next_ns(self.run.now_ns) };

        [
            self.schedule.next_ns(),
            self.triggers.next_ns(),
            self.lag_samples.next_ns,
            self.command_timers.next_ns(),
            test_ns,
            background_ns,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Handles one schedule entry or command timer that is due. Returns whether there was one.
    pub(super) fn handle_due(&mut self) -> bool {
        // Triggers, lag samples, tests and background load have their own deadlines, outside the schedule.
        self.triggers.end_overdue_waits(&self.run, &mut self.schedule);
        self.lag_samples.sample(&self.run, &mut self.out);
        if !self.run.layout.tests.is_empty() {
            self.advance_scripts();
            self.with_user_tests(UserTests::advance);
        }
        if !self.run.layout.background.is_empty() {
            self.background.advance(&self.run, &self.nodes, &self.nemesis, &mut self.out);
        }

        let Some(due) = self.schedule.pop(self.run.now_ns) else { return self.fire_command_timer() };
        self.run_schedule_entry(due);
        self.dispatch_queued_operations();
        true
    }

    /// Schedules an entry that waited for a node to take its n-th input, in a run in virtual time. A fault without a
    /// delay begins at once.
    pub(super) fn follow_input(&mut self, delay_ns: u64, due: ScheduleEntry) {
        match due {
            ScheduleEntry::Fault(at) if delay_ns == 0 => self.begin_fault(at),
            due => self.schedule.push(self.run.now_ns + delay_ns, due),
        }
    }

    /// Dispatches a schedule entry that is due. Operations, rules and faults are given by their index in the plan.
    fn run_schedule_entry(&mut self, due: ScheduleEntry) {
        let plan = self.run.task.plan;
        match due {
            // An entry with a trigger first waits for its event.
            ScheduleEntry::Operation(_) | ScheduleEntry::Fault(_)
                if self.triggers.begin_wait(due, &self.run, &self.nodes, &mut self.schedule) => {}
            // The fault that the plan waits for has hit, and more requests could repair its damage.
            ScheduleEntry::Operation(_) if has_awaited_fault_hit(&self.run, &self.nemesis, &self.scripts) => {}
            ScheduleEntry::Operation(at) => {
                self.requests.enqueue(self.run.now_ns, position(plan, &plan.operations[at].node), at)
            }

            // A rule makes a node broadcast in reaction to a delivery.
            ScheduleEntry::Rule(at) => {
                let rule = &plan.rules[at];
                self.with_requests(|requests, cx| {
                    requests.send_request(position(plan, &rule.node), Asked::Broadcast(rule.broadcast), cx)
                });
            }

            ScheduleEntry::Probe(node) => self.with_requests(|requests, cx| requests.send_probe(node, cx)),
            ScheduleEntry::Read(node, asked) => self.with_requests(|requests, cx| requests.send_read(node, asked, cx)),
            ScheduleEntry::Release(client) => self.with_requests(|requests, cx| requests.resume_client(client, cx)),
            // A long-running client, such as a watcher, takes its next step.
            ScheduleEntry::Watch(task) => self.with_requests(|requests, cx| requests.wake_task(task, cx)),
            // A client that backed off because its node was down may send again.
            ScheduleEntry::Rested => self.requests.end_backoff(),
            ScheduleEntry::Fault(at) => self.begin_fault(at),
            ScheduleEntry::HealFault(id) => self.with_nemesis(|nemesis, cx| nemesis.heal(id, cx)),
            // A running fault is due to change its state, as a flapping link does.
            ScheduleEntry::Turn(id) => self.with_nemesis(|nemesis, cx| nemesis.on_timer(id, cx)),
            // A slow request stays open until its timeout, but another client may step in meanwhile.
            ScheduleEntry::Overdue(client, msg_id) => {
                self.requests.mark_overdue(client, msg_id, self.end_progress(), &self.run)
            }
            ScheduleEntry::Timeout(client, msg_id) => {
                self.with_requests(|requests, cx| requests.handle_timeout(client, msg_id, cx))
            }
        }
    }

    /// Handles one timer that is due. Returns whether there was one.
    fn fire_command_timer(&mut self) -> bool {
        let Some(job) = self.command_timers.pop(self.run.now_ns) else { return false };
        match job {
            CommandId::SetUp(_) | CommandId::Readiness(_) => self.advance_start(),
            CommandId::Upgrade => self.with_nemesis(Nemesis::on_upgrade_timer),
            CommandId::Fault(_)
            | CommandId::Test(_)
            | CommandId::Copy(_)
            | CommandId::Background(_)
            | CommandId::Probe(_) => {
                unreachable!("{job:?} sets no timer")
            }
        }
        self.dispatch_queued_operations();
        true
    }

    /// Sends the operations that can be sent now, be they queued or the next ones of a closed loop.
    pub(super) fn dispatch_queued_operations(&mut self) {
        if !self.requests.waiting().is_empty() {
            self.with_requests(Requests::send_queued_operations);
        }
        self.advance_closed_loop();
    }

    /// Sends the operations that can be sent, and decides when the main phase ends.
    pub(super) fn advance_closed_loop(&mut self) {
        if !self.run.task.plan.surroundings.closed_loop
            || !self.run.is_in_main_phase()
            || self.run.phases.is_plan_abandoned()
        {
            return;
        }

        let is_ready = |node: &ClusterNode| node.stage == Stage::Ready && node.is_up();
        let can_serve = self.nodes.iter().all(is_ready)
            && !self.run.phases.is_in_first_start()
            && !self.nemesis.is_crash_or_error_pending();
        if can_serve && self.with_requests(Requests::send_next_in_loop) {
            self.fire_event(OPERATIONS_DONE, 0);
        }

        let until_ns = self.requests.loop_deadline_ns(&self.run, &self.nodes, &self.nemesis);
        if until_ns.is_none() {
            self.user_tests.stop_load();
        }
        self.run.phases.current = Phase::Main(until_ns.unwrap_or(self.run.now_ns));
    }
}
