//! Asks the workload what a client does after each request, and runs long-running clients (tasks), such as watchers.
//!
//! The conductor calls `after_request` at each completion. The workload's reaction has facts for the `obligations`, the
//! client's next step, and perhaps a task to wake. Pauses become entries of the `schedule`, which come back to
//! `resume_client` and `wake_task`.

use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::clients::{Clients, Completion, Fact, Next, Outcome, RunState, Step};

use super::clients::Pending;
use crate::run::client_op::Asked;
use crate::run::conductor::Conductor;
use crate::run::phases::Phase;
use crate::run::schedule::ScheduleEntry;

/// How long a task waits while the last requests of a run end, in ns.
const CLOSING_NS: u64 = 100_000_000;

impl Conductor<'_> {
    /// Calls the workload's clients with the state of the run.
    fn with_workload_clients<T>(&mut self, call: impl FnOnce(&mut dyn Clients, &RunState<'_>) -> T) -> T {
        let mut clients = self.requests.workload_clients.take().expect("they don't call the conductor");
        let result = call(
            &mut *clients,
            &RunState::new(self.task.plan, self.phases.has_heal_begun(), &|node| self.cluster().takes_requests(node)),
        );
        self.requests.workload_clients = Some(clients);
        result
    }

    /// The workload's clients.
    pub(in crate::run) fn workload_clients(&mut self) -> &mut dyn Clients {
        self.requests.workload_clients.as_deref_mut().expect("they don't call the conductor")
    }

    /// Decides what becomes of a client whose request has ended.
    pub(super) fn after_request(&mut self, client: u32, pending: Pending, outcome: Outcome<'_>) {
        let completion = Completion::new(client, pending.node, pending.asked, outcome);
        let reaction = self.with_workload_clients(|clients, run| clients.completed(&completion, run));

        // The final writes and reads retry what has failed, and a broadcast with an unknown outcome may still be
        // delivered.
        self.record_final_write_outcome(client, pending.node, outcome);
        if matches!(outcome, Outcome::Refused) {
            self.note_refusal(pending.node, pending.asked);
        }
        if let Asked::Broadcast(message) = pending.asked
            && self.task.is_real
            && !outcome.is_known()
        {
            self.obligations.mark_in_doubt(message);
        }

        // Pass the workload's facts on to the obligations. Those from the final writes are skipped, since nothing reads
        // them, and so are those about logs whose polls are not tracked.
        let counts_facts =
            !self.phases.is_writing_keys() && (self.workload.asks != Ask::Send || self.tracks_log_polls());
        if counts_facts && matches!(outcome, Outcome::Done(_)) && self.is_settling_read(pending.asked) {
            let elements = reaction
                .facts
                .iter()
                .filter_map(|fact| if let Fact::Holds(element) = fact { Some(*element) } else { None });
            self.obligations.record_full_read(pending.node, &elements.collect());
        }
        for fact in reaction.facts.into_iter().filter(|_| counts_facts) {
            match fact {
                Fact::Acknowledged(element) => self.obligations.acknowledged(pending.node, element),
                Fact::Holds(element) => self.obligations.delivered(pending.node, element),
                Fact::Added(delta) => self.obligations.record_counter_add(delta),
                Fact::Sum(sum) => self.obligations.record_counter_read(pending.node, sum),
                _ => self.phases.restart_settling(self.now_ns),
            }
        }

        // Let the client go on, pause, or become free. After an unknown outcome it is never used again.
        match reaction.next {
            Next::Send(asked) => {
                self.prolong_reading();
                self.requests.clients.keep_for_next(client);
                self.send_request_as(client, pending.node, asked);
            }
            Next::Pause(pause_ns) => {
                self.requests.clients.keep_for_next(client);
                self.schedule.push(self.now_ns + pause_ns, ScheduleEntry::Release(client));
            }
            _ if outcome.is_known() => self.requests.clients.release(client),
            _ => self.requests.clients.abandon(client),
        }

        if let Some((task, pause_ns)) = reaction.wake {
            self.schedule.push(self.now_ns + pause_ns, ScheduleEntry::Watch(task));
        }
        self.send_evidence_reads();
    }

    /// Sends the next request of a client whose pause is over.
    pub(in crate::run) fn resume_client(&mut self, client: u32) {
        if self.phases.current().is_after_workload() && !self.phases.compares_before_final_writes() {
            return;
        }
        if let Some((node, asked)) = self.with_workload_clients(|clients, run| clients.resume(client, run)) {
            self.send_request_as(client, node, asked);
        }
    }

    /// Begins the tasks that follow the heal.
    pub(in crate::run) fn begin_final_tasks(&mut self) {
        for task in self.with_workload_clients(|clients, run| clients.healed(run)) {
            self.wake_task(task);
        }
    }

    /// Takes the next step of a task.
    pub(in crate::run) fn wake_task(&mut self, task: u64) {
        // Tasks pause during the final reads and writes. After those they end, unless faulty nodes will return.
        let step = match self.phases.current() {
            Phase::Reading(..) | Phase::LagAfterReads(_) | Phase::FinalWrites(..) => Step::Pause(CLOSING_NS),
            phase if phase.is_after_workload() && self.will_faulty_nodes_return() => Step::Pause(CLOSING_NS),
            phase if phase.is_after_workload() => Step::End,
            _ => self.with_workload_clients(|clients, run| clients.wake(task, run)),
        };
        match step {
            Step::Send(node, asked) => {
                let client = self.take_client(node);
                self.workload_clients().assign(task, client);
                self.send_request_as(client, node, asked);
                self.requests.clients.exempt_from_limit(client);
            }
            Step::Pause(pause_ns) => self.schedule.push(self.now_ns + pause_ns, ScheduleEntry::Watch(task)),
            _ => {}
        }
    }

    /// Whether the tasks have got all that they wait for after the heal.
    pub(in crate::run) fn are_tasks_served(&self) -> bool {
        let takes_requests = |node| self.cluster().takes_requests(node);
        let run = RunState::new(self.task.plan, self.phases.has_heal_begun(), &takes_requests);
        self.requests.workload_clients.as_ref().is_none_or(|clients| clients.are_served(&run))
    }
}
