//! Begins the plan's faults, and routes what the call proxy has seen.

use temblor_workloads::plan::Fault;

use super::Conductor;
use crate::run::nemesis::Nemesis;
use crate::run::phases::Phase;
use crate::run::user_tests::UserTests;
use crate::testbed::machines::calls::CallNotice;

/// How long daemons may take to end after SIGTERM, in ns.
const STOP_NS: u64 = 10_000_000_000;

impl Conductor<'_> {
    /// Begins the fault at this position in the plan, unless it has to wait.
    pub(super) fn begin_fault(&mut self, at: usize) {
        if self.with_nemesis(|nemesis, cx| nemesis.admit(at, cx)) {
            let fault = &self.run.task.plan.faults[at];
            self.run.phases.scenes.faults.begun.insert(fault.id);
            self.coverage.note_leader_at(fault.id, &self.run, &self.nodes);
            self.inject(fault);
        }
    }

    /// Begins a fault under load, or records in the history that it is impossible.
    pub(super) fn inject(&mut self, fault: &Fault) {
        // Restart the user's tests, so that the fault meets load, and record the fault for those who wait for it.
        self.with_user_tests(UserTests::resume_load);
        self.requests.count_fault_in_closed_loop(&fault.fault, &self.run);
        if !fault.fault.links().is_empty() {
            self.connections.link_fault_ns = self.run.now_ns;
        }
        self.with_nemesis(|nemesis, cx| nemesis.inject(fault, cx));
    }

    /// Begins the next version change that the main phase had no time for, and lets the heal wait for it.
    pub(super) fn change_version_late(&mut self) {
        self.out.start_measuring_lag();
        self.run.phases.current =
            Phase::Healing { until_ns: self.run.now_ns + STOP_NS + self.run.task.ready_ns(), is_extra_time: false };

        if let Some(at) = self.with_nemesis(Nemesis::next_late_change) {
            self.begin_fault(at);
        }
    }

    /// Passes what the proxy has seen to the recording of calls, or to the fault that it is about.
    pub(super) fn handle_call_notice(&mut self, notice: CallNotice) {
        match notice {
            CallNotice::Seen(call) if self.run.is_in_main_phase() => {
                self.coverage.record_call(*call, self.user_tests.running_names(), &self.run, &mut self.out)
            }
            CallNotice::Seen(_) => {}
            CallNotice::Answered { id, latest, likeness, access } => {
                self.coverage.calls.answer(id, likeness, latest, access);
            }
            CallNotice::Held { id, caller } => self.with_nemesis(|nemesis, cx| nemesis.on_call_held(id, caller, cx)),
            CallNotice::Written(id) => self.with_nemesis(|nemesis, cx| nemesis.on_concurrent_write(id, cx)),
            CallNotice::Ended { id, hit } => {
                let hit = hit.map(|hit| hit.named(&self.run.task.plan.nodes));
                self.with_nemesis(|nemesis, cx| nemesis.on_call_ended(id, hit, cx));
            }
        }
    }
}
