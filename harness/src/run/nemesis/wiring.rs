//! Connects the nemesis to the conductor: lends it a [`Context`], and applies its [`Notice`]s.
//!
//! The conductor and the nemesis can't borrow each other. So every call goes through `with_nemesis`, which lends the
//! fields listed in `lend_to_nemesis`, and afterwards carries out what the nemesis has asked for.

use temblor_workloads::plan::Fault;

use super::Nemesis;
use super::context::{Context, Notice};
use crate::run::conductor::Conductor;
use crate::run::phases::Phase;
use crate::testbed::machines::calls::CallNotice;

/// How long daemons may take to end after SIGTERM, in ns.
const STOP_NS: u64 = 10_000_000_000;

impl Conductor<'_> {
    /// Calls the nemesis, and then does what it has asked for.
    pub(in crate::run) fn with_nemesis<T>(&mut self, call: impl FnOnce(&mut Nemesis, &mut Context<'_>) -> T) -> T {
        let (nemesis, mut cx) = self.lend_to_nemesis();
        let result = call(nemesis, &mut cx);
        let notices = cx.notices;
        self.apply_notices(notices);
        result
    }

    /// Begins the fault at this position in the plan, unless it has to wait.
    pub(in crate::run) fn begin_fault(&mut self, at: usize) {
        if self.with_nemesis(|nemesis, cx| nemesis.admit(at, cx)) {
            let fault = &self.task.plan.faults[at];
            self.phases.note_fault_begun(fault.id);
            self.note_leader_at(fault.id);
            self.inject(fault);
        }
    }

    /// Begins a fault under load, or records in the history that it is impossible.
    pub(in crate::run) fn inject(&mut self, fault: &Fault) {
        // Restart the user's tests, so that the fault meets load, and record the fault for those who wait for it.
        self.resume_load();
        self.count_fault_in_closed_loop(&fault.fault);
        if !fault.fault.links().is_empty() {
            self.connections.link_fault_ns = self.now_ns;
        }
        self.with_nemesis(|nemesis, cx| nemesis.inject(fault, cx));
    }

    /// Begins the next version change that the main phase had no time for, and lets the heal wait for it.
    pub(in crate::run) fn change_version_late(&mut self) {
        self.start_measuring_lag();
        self.phases
            .enter(Phase::Healing { until_ns: self.now_ns + STOP_NS + self.task.ready_ns(), is_extra_time: false });

        if let Some(at) = self.with_nemesis(|nemesis, cx| nemesis.rollout.next_late_change(&nemesis.running, cx)) {
            self.begin_fault(at);
        }
    }

    /// Passes what the proxy has seen to the recording of calls, or to the fault that it is about.
    pub(in crate::run) fn handle_call_notice(&mut self, notice: CallNotice) {
        match notice {
            CallNotice::Seen(call) if self.is_in_main_phase() => self.record_call(*call),
            CallNotice::Seen(_) => {}
            CallNotice::Answered { id, latest, likeness, access } => {
                self.coverage.calls.answer(id, likeness, latest, access);
            }
            CallNotice::Held { id, caller } => self.with_nemesis(|nemesis, cx| nemesis.on_call_held(id, caller, cx)),
            CallNotice::Written(id) => self.with_nemesis(|nemesis, cx| nemesis.on_concurrent_write(id, cx)),
            CallNotice::Ended { id, hit } => {
                let hit = hit.map(|hit| hit.named(&self.task.plan.nodes));
                self.with_nemesis(|nemesis, cx| nemesis.on_call_ended(id, hit, cx));
            }
        }
    }

    fn lend_to_nemesis(&mut self) -> (&mut Nemesis, Context<'_>) {
        let cx = Context {
            now_ns: self.now_ns,
            plan_origin_ns: self.run_time_ns(0),
            are_faults_paused: self.are_faults_paused(),
            task: self.task,
            layout: &self.layout,
            recovers_from: &self.guarantees.recovers_from,
            phases: &self.phases,
            leaders: &self.leaders,
            clients: self.requests.clients(),
            scripts: &self.scripts,
            nodes: &mut self.nodes,
            members: &mut self.member_view,
            recorder: &mut self.recorder,
            outbox: &mut self.outbox,
            schedule: &mut self.schedule,
            triggers: &mut self.triggers,
            command_timers: &mut self.command_timers,
            notices: Vec::new(),
        };
        (&mut self.nemesis, cx)
    }

    fn apply_notices(&mut self, notices: Vec<Notice>) {
        for notice in notices {
            match notice {
                Notice::Disruption => self.note_possible_data_loss(),
                Notice::ProlongHeal(until_ns) => self.phases.prolong_heal(until_ns),
                Notice::NodeRestarted => self.reached.restarts += 1,
                Notice::DaemonRestarted => {
                    self.reached.restarts += 1;
                    self.phases.await_daemons_until(self.now_ns + self.task.ready_ns());
                }
                Notice::Left(node) => self.obligations.exempt(node),
                Notice::Joined(node) => self.obligations.record_join(node),
                Notice::Explain { node, what } => self.report_misbehaviour(node, what),
                Notice::Acted { name, result } => self.reached.count_action(&name, result),
                Notice::Crashed(id) => self.coverage.crashes.push(id.into()),
                Notice::Incomplete(id) => self.coverage.incomplete.push(id),
                Notice::NoteOnce(note) if self.report.notes.contains(&note) => {}
                Notice::Note(note) | Notice::NoteOnce(note) => self.report.notes.push(note),
                Notice::Write(node) => self.send_conflicting_write(node),
                Notice::Inject(fault) => self.inject(&fault),
                Notice::Wake(id) => self.with_nemesis(|nemesis, cx| nemesis.on_timer(id, cx)),
            }
        }
    }
}
