//! Asks the workload what a client does after each request, and runs long-running clients (tasks), such as watchers.
//!
//! `after_request` follows each completion. The workload's reaction has facts for the `obligations`, the client's next
//! step, and perhaps a task to wake. Pauses become entries of the `schedule`, which come back to `resume_client` and
//! `wake_task`.

use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::Asked;
use temblor_workloads::workloads::clients::{Clients, Completion, Fact, Next, Outcome, RunState, Step};

use super::clients::Pending;
use super::full_reads::is_settling_read;
use super::{Completed, Context, Notice, Requests};
use crate::run::nodes::Nodes;
use crate::run::phases::Phase;
use crate::run::schedule::ScheduleEntry;
use crate::run::state::Run;

/// How long a task waits while the last requests of a run end, in ns.
const CLOSING_NS: u64 = 100_000_000;

impl Requests {
    /// Calls the workload's clients with the state of the run.
    fn with_workload_clients<T>(
        &mut self,
        call: impl FnOnce(&mut dyn Clients, &RunState<'_>) -> T,
        run: &Run<'_>,
        nodes: &Nodes,
    ) -> T {
        let takes_requests = |node| nodes.takes_requests(node);
        call(&mut *self.workload_clients, &RunState::new(run.task.plan, run.phases.has_heal_begun, &takes_requests))
    }

    /// Decides what becomes of a client whose request has ended.
    pub(super) fn after_request(&mut self, client: u32, pending: Pending, outcome: Outcome<'_>, cx: &mut Context<'_>) {
        let completion = Completion::new(client, pending.node, pending.asked, outcome);
        let reaction =
            self.with_workload_clients(|clients, state| clients.completed(&completion, state), cx.run, cx.nodes);

        // The final writes and reads retry what has failed, and a broadcast with an unknown outcome may still be
        // delivered.
        cx.notices.push(Notice::Completed(pending, Completed::of(outcome)));
        if matches!(outcome, Outcome::Refused) && self.is_refused_final_read(pending.asked, cx.end_progress, cx.run) {
            cx.notices.push(Notice::FinalReadRefused(pending.node));
        }
        if let Asked::Broadcast(message) = pending.asked
            && cx.run.task.is_real
            && !outcome.is_known()
        {
            cx.obligations.mark_in_doubt(message);
        }

        // Pass the workload's facts on to the obligations. Those from the final writes are skipped, since nothing reads
        // them, and so are those about logs whose polls are not tracked.
        let counts_facts =
            !cx.end_progress.is_writing_keys && (cx.run.workload.asks != Ask::Send || cx.run.tracks_log_polls());
        if counts_facts
            && matches!(outcome, Outcome::Done(_))
            && is_settling_read(pending.asked, cx.end_progress, cx.run)
        {
            let elements = reaction
                .facts
                .iter()
                .filter_map(|fact| if let Fact::Holds(element) = fact { Some(*element) } else { None });
            cx.obligations.record_full_read(pending.node, &elements.collect());
        }
        for fact in reaction.facts.into_iter().filter(|_| counts_facts) {
            match fact {
                Fact::Acknowledged(element) => cx.obligations.acknowledged(pending.node, element),
                Fact::Holds(element) => cx.obligations.delivered(pending.node, element),
                Fact::Added(delta) => cx.obligations.record_counter_add(delta),
                Fact::Sum(sum) => cx.obligations.record_counter_read(pending.node, sum),
                _ => cx.notices.push(Notice::Progress),
            }
        }

        // Let the client go on, pause, or become free. After an unknown outcome it is never used again.
        match reaction.next {
            Next::Send(asked) => {
                cx.notices.push(Notice::SeriesContinues);
                self.clients.keep_for_next(client);
                self.send_request_as(client, pending.node, asked, cx);
            }
            Next::Pause(pause_ns) => {
                self.clients.keep_for_next(client);
                cx.schedule.push(cx.run.now_ns + pause_ns, ScheduleEntry::Release(client));
            }
            _ if outcome.is_known() => self.clients.release(client),
            _ => self.clients.abandon(client),
        }

        if let Some((task, pause_ns)) = reaction.wake {
            cx.schedule.push(cx.run.now_ns + pause_ns, ScheduleEntry::Watch(task));
        }
        self.send_evidence_reads(cx);
    }

    /// Sends the next request of a client whose pause is over.
    pub(crate) fn resume_client(&mut self, client: u32, cx: &mut Context<'_>) {
        if cx.run.phases.current.is_after_workload() && !cx.end_progress.compares_before_final_writes {
            return;
        }
        if let Some((node, asked)) =
            self.with_workload_clients(|clients, state| clients.resume(client, state), cx.run, cx.nodes)
        {
            self.send_request_as(client, node, asked, cx);
        }
    }

    /// Begins the tasks that follow the heal.
    pub(crate) fn begin_final_tasks(&mut self, cx: &mut Context<'_>) {
        for task in self.with_workload_clients(|clients, state| clients.healed(state), cx.run, cx.nodes) {
            self.wake_task(task, cx);
        }
    }

    /// Takes the next step of a task.
    pub(crate) fn wake_task(&mut self, task: u64, cx: &mut Context<'_>) {
        // Tasks pause during the final reads and writes. After those they end, unless faulty nodes will return.
        let step = match &cx.run.phases.current {
            Phase::Reading(..) | Phase::LagAfterReads(_) | Phase::FinalWrites(..) => Step::Pause(CLOSING_NS),
            phase if phase.is_after_workload() && cx.end_progress.will_faulty_nodes_return => Step::Pause(CLOSING_NS),
            phase if phase.is_after_workload() => Step::End,
            _ => self.with_workload_clients(|clients, state| clients.wake(task, state), cx.run, cx.nodes),
        };
        match step {
            Step::Send(node, asked) => {
                let client = self.take_client(node, cx.run);
                self.workload_clients.assign(task, client);
                self.send_request_as(client, node, asked, cx);
                self.clients.exempt_from_limit(client);
            }
            Step::Pause(pause_ns) => cx.schedule.push(cx.run.now_ns + pause_ns, ScheduleEntry::Watch(task)),
            _ => {}
        }
    }

    /// Whether the tasks have got all that they wait for after the heal.
    pub(crate) fn are_tasks_served(&self, run: &Run<'_>, nodes: &Nodes) -> bool {
        let takes_requests = |node| nodes.takes_requests(node);
        let state = RunState::new(run.task.plan, run.phases.has_heal_begun, &takes_requests);
        self.workload_clients.are_served(&state)
    }
}
