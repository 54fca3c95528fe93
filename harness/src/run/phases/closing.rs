//! The end of a run: which nodes stayed silent, whether the machine was too busy, and the last line of the history.

use serde_json::{Map, Value, json};
use temblor_workloads::plan::Plan;

use super::Phase;
use super::drain::Drain;
use crate::host::text::counted;
use crate::run::conductor::Conductor;
use crate::run::nemesis::Nemesis;
use crate::run::order::{Lateness, Order};
use crate::run::recorder::Type;
use crate::run::requests::TIMEOUT_NS;
use crate::run::requests::clients::Pending;
use crate::store::record::facts::Blame;

/// What the drain and the final reads have shown.
#[derive(Debug)]
pub(in crate::run) struct Conclusion {
    /// Whether nothing is owed.
    met: bool,
    /// The type and the value of the last line.
    pub(super) kind: Type,
    pub(super) value: Value,
}

impl Conductor<'_> {
    /// Ends the final reads. `of_reads` is the lateness during them.
    pub(in crate::run) fn close(&mut self, met: bool, of_reads: Lateness) {
        let of_restart = self.phases.restart_lateness.filter(|_| self.awaits_restart());
        let lateness = of_restart.unwrap_or(self.report.lateness);
        // A node that still works through old requests is overloaded, not silent.
        let is_behind = |node: &usize| self.nodes[*node].served_late_ns.is_some_and(|ns| self.now_ns - ns < TIMEOUT_NS);
        let owes_replies =
            |node: &usize| !self.nodes[*node].ignored.is_empty() || self.requests.clients().is_asked_since(*node, 0);
        let overloaded = (0..self.nodes.len()).filter(is_behind).find(owes_replies);
        let is_late = of_restart.is_some()
            || overloaded.is_some()
            || lateness.excuses(self.task.bound_ms * 1_000_000)
            || of_reads.excuses(TIMEOUT_NS);

        // Lateness may explain why a node is silent, but it doesn't show that the node works.
        let mut maybe_silent = Vec::new();
        if is_late {
            let silent = (0..self.nodes.len()).filter(|node| self.missed_requests(*node) > 0 && !is_behind(node));
            maybe_silent
                .extend(silent.filter(|node| self.nodes[*node].impaired_by.is_none()).map(|node| self.name(node)));
        } else {
            self.report_silence();
        }
        self.abandon(None, ("timeout", "no answer by the end of the drain"));
        if !self.phases.has_request_notes {
            self.phases.has_request_notes = true;
            self.note_errors();
            self.with_nemesis(Nemesis::note_untested_durability);
        }
        let unmet = self.obligations.unmet();
        let (kind, mut value) = match (met && maybe_silent.is_empty(), is_late) {
            (true, _) => (Type::Ok, json!({})),
            (false, false) => (Type::Ok, json!({ "unmet": unmet })),
            (false, true) => {
                let late_us = lateness.worst_us().max(of_reads.worst_us());
                let mut value = json!({ "unmet": unmet, "late_us": late_us });
                match overloaded {
                    Some(node) => value["overloaded"] = json!(self.name(node)),
                    None => _ = self.recorder.blame.get_or_insert(Blame::Host),
                }
                (Type::Info, value)
            }
        };
        self.record_overdue(&mut value);
        if !maybe_silent.is_empty() {
            value["maybe_silent"] = json!(maybe_silent);
        }
        if !self.phases.readiness.unready.is_empty() {
            value["unready"] = json!(self.phases.readiness.unready);
        }
        let publishers = Vec::from_iter(self.publishers().into_iter().map(|node| self.name(node)));
        if !publishers.is_empty() {
            value["senders_only"] = json!(publishers);
        }
        let conclusion = Conclusion { met, kind, value };
        self.decide_return(&conclusion);
        if kind == Type::Ok && self.begin_rewrite() {
            self.compare_and_rewrite(conclusion);
        } else {
            self.conclude_run(conclusion);
        }
    }

    /// Goes on with the final writes.
    pub(super) fn enter_rewrite(&mut self, conclusion: Conclusion) {
        self.orders.push(Order::Watch);
        self.phases.rewrite.begun_ns = self.now_ns;
        self.phases.current = Phase::Rewriting(self.now_ns, conclusion);
    }

    /// Ends the run after its last tests and the comparison of its replicas, if it has those.
    pub(super) fn conclude_run(&mut self, conclusion: Conclusion) {
        if self.layout.tests.is_empty() {
            self.compare_at_end(conclusion)
        } else {
            self.look_at_final_tests(conclusion, None)
        }
    }

    /// Ends the run after its last check, unless it needs another drain.
    pub(super) fn end_checks(&mut self, conclusion: Conclusion) {
        if self.obligations.take_surprise() && !self.obligations.met() {
            // A message has reached its first node since the drain, and may be on its way to the others.
            self.orders.push(Order::Watch);
            self.phases.current = Phase::Draining(Drain::begin(self.now_ns, false));
        } else if self.is_return_due() {
            self.bring_back(conclusion);
        } else {
            self.drained(conclusion);
        }
    }

    /// Ends the run, with notes about everything that is still open.
    pub(in crate::run) fn drained(&mut self, Conclusion { met, kind, mut value }: Conclusion) {
        self.abandon(None, ("timeout", "no answer by the end of the drain"));
        self.end_executions(None, "the run ended");
        self.with_nemesis(Nemesis::note_skipped_faults);
        self.note_forced_scenes();
        self.with_nemesis(Nemesis::note_versions);
        self.note_faulty();
        self.note_idle_background();
        self.report.notes.extend(self.reached.notes(&self.task.plan.requested));
        // The others may serve without it. If they don't, that is the worse finding, which this must not hide.
        if let Some(reason) = self.phases.unready_daemon.take().filter(|_| met) {
            self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        }
        let error = |node: usize| Some((self.name(node).to_owned(), self.nodes[node].error.clone()?.into()));
        let errors: Map<String, Value> = self.unready().into_iter().filter_map(error).collect();
        if !errors.is_empty() {
            value["errors"] = errors.into();
        }
        if let Some(request) = self.unanswered_final() {
            value["unanswered"] = request.into();
        }
        let unkept = self.offers.unkept(self.task.header);
        if !unkept.is_empty() && !self.task.is_real && self.task.plan.settle_us.is_some() {
            value["offered"] = json!(unkept);
        }
        self.own_tests.add_to_drained(&mut value);
        if let Some(delay_us) = self.phases.samples.delay_us() {
            value["delayed_us"] = delay_us.into();
        }
        self.recorder.nemesis(kind, "drained", &value);
        self.phases.current = Phase::Over;
    }

    /// Records the running nodes that have left requests unanswered beyond the bound.
    fn report_silence(&mut self) {
        for node in 0..self.nodes.len() {
            let open = self.missed_requests(node);
            if open > 0 {
                let value = json!({ "reason": "requests had no reply at the end of the run", "requests": open });
                self.recorder.node(self.name(node), "silent", &value);
                self.explain(node, format!("left {} unanswered", counted(open, "request", "requests")));
            }
        }
    }

    /// How many requests a node should have answered, and has not.
    fn missed_requests(&self, node: usize) -> usize {
        // A node that has not answered its first `init` was judged by that.
        let is_known = self.nodes[node].incarnation > 1 || !self.nodes[node].is_awaited();
        if !is_known || self.is_restarting(node) || !self.cluster().is_reached(node) {
            return 0;
        }

        let unanswered = self.requests.clients().unanswered(Some(node));
        unanswered.iter().filter(|(_, pending)| self.is_missed(pending)).count() + self.nodes[node].ignored.len()
    }

    /// Whether an unanswered request counts against its node. A user's node or an adapter may lose a request during a fault, if it
    /// answers later ones.
    pub(in crate::run) fn is_missed(&self, pending: &Pending) -> bool {
        let Plan { maelstrom, settle_us, faults, .. } = self.task.plan;
        let is_early = self.task.is_real && (!self.phases.heals || pending.msg_id <= self.phases.recovery.since);
        let may_lose = *maelstrom || (settle_us.is_some() || is_early) && !faults.is_empty();
        !may_lose || pending.msg_id > self.nodes[pending.node].answered
    }
}
