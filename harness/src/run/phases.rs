//! The phases of a run: the nodes start; the plan's entries are due (the main phase); all faults are lifted; the run waits until
//! nothing is owed (the drain); the nodes' content is read. Each phase ends by a condition, and has a time limit.

use std::collections::BTreeSet;

use serde_json::json;
use temblor_checkers::header::Acknowledges;
use temblor_workloads::plan::{Ask, LEADER, Plan};

use super::clients::Pending;
use super::conductor::Conductor;
use super::node::Stage;
use super::order::{Lateness, Order};
use super::reads::ReadSchedule;
use super::recorder::Type;
use super::requests::TIMEOUT_NS;
use super::schedule::{Schedule, ScheduleEntry};
use crate::asked::Asked;
use crate::render::seconds;
use crate::words::counted;

/// The longest time until all faults are lifted, in ns; only a kernel that does not respond takes longer.
const HEAL_TIMEOUT_NS: u64 = 5_000_000_000;
/// The longest time for reading a node, in ns: that of any request.
const READ_TIMEOUT_NS: u64 = TIMEOUT_NS;
/// The number of registers to read on every node at the end; others are read on one.
const READ_EVERYWHERE: usize = 16;
/// How long nothing may be owed before the drain ends, in ns, if the plan says how long nodes have to agree.
const CALM_NS: u64 = 250_000_000;
/// How often nodes get more time because the machine was too busy for them.
pub(super) const PATIENCE: u32 = 4;
/// The interval at which the drain checks its condition, in ns.
const LOOK_NS: u64 = 10_000_000;

/// The state of a run.
#[derive(Debug)]
pub(super) enum Phase {
    /// The nodes are starting, with this deadline, in ns.
    Starting(u64),
    /// Some are late. The ground was asked whether they had enough processor time.
    Excusing,
    /// The main phase, which ends then, in ns.
    Main(u64),
    /// All faults are being lifted, with this deadline, in ns.
    Healing(u64),
    /// The drain.
    Draining(Drain),
    /// The drain is over. The ground was asked whether harness or nodes were late.
    Weighing {
        /// Whether nothing is owed.
        met: bool,
        /// Whether the drain was one more, after a first one on a busy machine.
        again: bool,
    },
    /// The nodes are being read, with this deadline, in ns. Also holds the result of the drain: whether nothing is owed.
    Reading(u64, bool),
    /// All have been read, or had their time. The ground was asked whether harness or nodes were late.
    Closing(bool),
    /// The run is over.
    Over,
}

/// The state of a drain.
#[derive(Debug)]
pub(super) struct Drain {
    begun_ns: u64,
    /// Whether this is one more, because the machine was busy.
    again: bool,
    /// The time since which nothing is owed, if so.
    met_since: Option<u64>,
    reads: ReadSchedule,
    /// The time of the next check.
    look_ns: u64,
}

impl Drain {
    fn begin(now_ns: u64, again: bool) -> Self {
        Self { begun_ns: now_ns, again, met_since: None, reads: ReadSchedule::begin(now_ns), look_ns: now_ns }
    }
}

impl Conductor<'_> {
    /// Begins the run by starting all nodes.
    pub fn begin(&mut self, now_ns: u64) {
        self.set_time(now_ns);
        (0..self.nodes.len()).for_each(|node| self.begin_life(node));
        self.orders.push(Order::Watch);
        self.phase = Phase::Starting(now_ns.saturating_add(self.task.init_timeout_us.saturating_mul(1_000)));
    }

    /// Whether the run is over.
    pub fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    /// The earliest end of the phase, in ns. Entries and events until then come first.
    pub fn look_ns(&self) -> u64 {
        let (done, until_ns) = match &self.phase {
            Phase::Main(until_ns) => return *until_ns,
            Phase::Draining(drain) => return drain.look_ns,
            Phase::Starting(until_ns) => (self.nodes.iter().all(|node| !node.is_awaited()), *until_ns),
            Phase::Healing(until_ns) => (self.faults.is_empty(), *until_ns),
            Phase::Reading(until_ns, _) => (!self.clients.are_reading(), *until_ns),
            Phase::Excusing | Phase::Weighing { .. } | Phase::Closing(_) | Phase::Over => return u64::MAX,
        };
        let is_idle = self.schedule.next_ns().is_none_or(|next_ns| next_ns > self.now_ns);
        if done && is_idle { self.now_ns.min(until_ns) } else { until_ns }
    }

    /// Continues with the next phase if this one is over. Returns whether anything has changed.
    pub fn look(&mut self, now_ns: u64) -> bool {
        if now_ns < self.look_ns() {
            return false;
        }
        self.set_time(now_ns);
        match std::mem::replace(&mut self.phase, Phase::Over) {
            Phase::Starting(_) => self.end_start(),
            Phase::Main(_) => {
                let dropped = self.schedule.drop_plan().into_iter().chain(self.drop_waiting());
                self.report.notes.extend(dropped.collect::<Vec<_>>());
                self.heal();
            }
            Phase::Healing(_) => self.drain(),
            Phase::Draining(drain) => self.look_at_drain(drain),
            Phase::Reading(_, met) => {
                self.orders.push(Order::Weigh);
                self.phase = Phase::Closing(met);
            }
            phase @ (Phase::Excusing | Phase::Weighing { .. } | Phase::Closing(_) | Phase::Over) => self.phase = phase,
        }
        true
    }

    /// Handles an interrupt. The first one heals the run, so that the history can be judged; the next one ends it at once.
    pub fn interrupt(&mut self, now_ns: u64, reason: &str) {
        self.set_time(now_ns);
        self.schedule.drop_plan();
        self.waiting.clear();
        self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        self.report.notes.push(format!("interrupted by {reason}; temblor judges the history so far"));
        match self.phase {
            Phase::Starting(_) | Phase::Excusing | Phase::Main(_) => self.heal(),
            _ => self.abort(),
        }
    }

    /// Ends the run at once.
    pub fn abort(&mut self) {
        (self.phase, self.report.aborted) = (Phase::Over, true);
    }

    /// Handles the ground's report of its lateness.
    pub(super) fn weighed(&mut self, lateness: Lateness) {
        match self.phase {
            Phase::Excusing => {
                let missing: Vec<usize> = self.missing().collect();
                let span_ns = self.task.init_timeout_us.saturating_mul(1_000);
                // After all that time the processes that it takes to start a node are over.
                let lateness = if self.patience == 0 { lateness.of_settled_nodes() } else { lateness };
                // Nobody blames a real system that never starts, so one excuse is enough.
                if lateness.excuses(span_ns) && (!self.task.is_real || self.patience == PATIENCE) {
                    if self.grant_more_time() {
                        self.phase = Phase::Starting(self.now_ns + span_ns);
                        return;
                    }
                    self.too_busy(&missing, lateness);
                } else {
                    missing.into_iter().for_each(|node| self.not_ready(node));
                }
                self.heal();
            }
            Phase::Weighing { met, again } => {
                let lateness = if again { lateness.of_settled_nodes() } else { lateness };
                if !met && lateness.excuses(self.task.bound_ms * 1_000_000) && self.grant_more_time() {
                    self.phase = Phase::Draining(Drain::begin(self.now_ns, true));
                    return;
                }
                self.report.lateness = lateness;
                self.orders.push(Order::Watch);
                self.read_in_the_end();
                self.phase = Phase::Reading(self.now_ns + READ_TIMEOUT_NS, met);
            }
            Phase::Closing(met) => {
                let is_met = met && self.obligations.met();
                // A node that had no processor for seconds takes up its requests only now.
                if met && !is_met && self.grant_more_time() {
                    self.phase = Phase::Draining(Drain::begin(self.now_ns, true));
                    return;
                }
                self.drained(is_met, lateness.of_settled_nodes());
            }
            _ => {}
        }
    }

    /// Gives nodes that were late on a busy machine their time once more, if that is still allowed. Returns whether it did.
    fn grant_more_time(&mut self) -> bool {
        let is_left = self.patience > 0;
        if is_left {
            self.patience -= 1;
            self.orders.push(Order::Watch);
        }
        is_left
    }

    /// Requests one more broadcast from a node, which is not in the plan.
    pub(super) fn probe(&mut self, node: usize) {
        if self.is_reached(node) {
            let client = self.take_client(node);
            let (number, key) = probe(self.task.plan, node);
            let asked = self.objects.ask(client, node, self.principal, number, key);
            self.ask_as(client, node, asked);
        }
    }

    /// Reads a node's content.
    pub(super) fn read(&mut self, node: usize, asked: Asked) {
        if self.is_reached(node) {
            self.ask(node, asked);
        }
    }

    /// The running nodes that have not answered their introduction.
    fn missing(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].stage == Stage::Starting)
    }

    /// Ends the start, because all nodes are ready or have ended, or because the deadline has passed.
    fn end_start(&mut self) {
        if self.nodes.iter().all(|node| node.stage == Stage::Ready) {
            return self.begin_main_phase();
        }
        if self.missing().any(|node| self.nodes[node].refusal.is_none()) {
            self.orders.push(Order::Weigh);
            self.phase = Phase::Excusing;
            return;
        }
        let refused: Vec<usize> = self.missing().collect();
        refused.into_iter().for_each(|node| self.not_ready(node));
        self.heal();
    }

    /// Ends the run, because a node was not ready in time.
    fn not_ready(&mut self, node: usize) {
        let spans = if self.task.is_real && self.patience < PATIENCE { 2 } else { 1 };
        let late = || format!("did not answer init within {} s", seconds(spans * self.task.init_timeout_us));
        let mut reason = self.nodes[node].refusal.clone().unwrap_or_else(late);
        if self.task.is_real {
            // Nothing was tested, and the cause is more often the description or the adapter than the system.
            reason.push_str(", so the system never started");
            let value = json!({ "reason": format!("{} {reason}", self.name(node)) });
            self.recorder.nemesis(Type::Info, "interrupted", &value);
        } else {
            self.recorder.node(self.name(node), "silent", &json!({ "reason": reason, "requests": 1 }));
        }
        self.explain(node, reason);
    }

    /// The machine was too busy, so it is not the nodes' fault that they are late.
    fn too_busy(&mut self, missing: &[usize], lateness: Lateness) {
        let names: Vec<&str> = missing.iter().map(|node| self.name(*node)).collect();
        let (names, within) = (names.join(", "), seconds(self.task.init_timeout_us));
        let reason = format!(
            "{names} did not answer init within {within} s, but the machine was so busy that this may not be their fault"
        );
        let value = json!({ "reason": reason, "late_us": lateness.worst_us() });
        self.recorder.nemesis(Type::Info, "interrupted", &value);
        self.report.notes.push(format!("{reason}; --init-timeout gives them more time"));
    }

    /// Drops the operations that still wait for a client. Returns a note about them, with the nodes that kept the clients busy.
    fn drop_waiting(&mut self) -> Option<String> {
        let waited = std::mem::take(&mut self.waiting).len();
        let open = (0..self.nodes.len()).map(|node| (self.clients.asked(node), self.name(node)));
        let open: Vec<String> =
            open.filter(|(open, _)| *open > 0).map(|(open, name)| format!("{open} from {name}")).collect();
        let missing = match open.is_empty() {
            true => String::new(),
            false => format!("; replies that were missing at the end: {}", open.join(", ")),
        };
        let requests = counted(waited, "request", "requests");
        let why = "because each client waits for a reply (--concurrency adds clients)";
        // A few requests are often still waiting when the time is up.
        (waited > self.task.plan.operations.len() / 10)
            .then(|| format!("temblor did not send {requests} of the plan, {why}{missing}"))
    }

    fn begin_main_phase(&mut self) {
        self.report.main_phase_ns = self.now_ns;
        self.schedule = Schedule::new(self.task.plan, self.now_ns);
        let anchors: Vec<_> = self.schedule.frame_anchors().cloned().collect();
        if !anchors.is_empty() {
            self.orders.push(Order::LookOut(anchors));
        }
        self.phase = Phase::Main(self.now_ns + self.task.plan.length_us * 1_000);
    }

    /// Lifts all faults, so that all nodes run again.
    fn heal(&mut self) {
        self.leave_faulty();
        for id in self.faults.keys() {
            self.schedule.push(self.now_ns, ScheduleEntry::Lift(*id));
        }
        self.phase = Phase::Healing(self.now_ns + HEAL_TIMEOUT_NS);
    }

    /// Begins the drain. If an acknowledged message must be delivered for certain, each running node gets one more broadcast, which
    /// must be delivered everywhere.
    fn drain(&mut self) {
        let kind = if self.faults.is_empty() { Type::Ok } else { Type::Info };
        let value = self.forget_faulty();
        self.recorder.nemesis(kind, "heal", &value);
        self.orders.push(Order::Watch);
        self.obligations.recount();
        if self.task.header.ok == Acknowledges::Delivered {
            let unprobed = &self.task.plan.unprobed;
            let probed = (0..self.nodes.len()).filter(|node| !unprobed.iter().any(|name| *name == *self.name(*node)));
            probed
                .collect::<Vec<_>>()
                .into_iter()
                .for_each(|node| self.schedule.push(self.now_ns, ScheduleEntry::Probe(node)));
        }
        self.phase = Phase::Draining(Drain::begin(self.now_ns, false));
    }

    /// Ends the drain once nothing has been owed for a while, or the model's bound has passed.
    fn look_at_drain(&mut self, mut drain: Drain) {
        let (now_ns, bound_ns) = (self.now_ns, self.task.bound_ms * 1_000_000);
        // Nobody can see from outside when somebody else's counters, or the logs of a real system, are the same everywhere.
        let is_hidden = self.task.is_real && self.principal == Ask::Send;
        let calm_ns = match self.task.plan.settle_us {
            None if !is_hidden => bound_ns / 10 + 50_000_000,
            Some(_) if !is_hidden && self.obligations.is_exact() => CALM_NS.min(bound_ns),
            _ => bound_ns,
        };
        let is_answered = self.clients.unanswered(None).is_empty();
        let is_met = is_answered && self.obligations.met();
        drain.met_since = if is_met { drain.met_since.or(Some(now_ns)) } else { None };
        if drain.met_since.is_some_and(|since| now_ns - since >= calm_ns) || now_ns - drain.begun_ns >= bound_ns {
            self.orders.push(Order::Weigh);
            self.phase = Phase::Weighing { met: drain.met_since.is_some(), again: drain.again };
            return;
        }
        // Nodes that report nothing are read now and then, to see whether they have what they owe.
        // Maelstrom reads counters once. Further reads could help a node to catch up.
        let may_look = match self.task.plan.settle_us {
            None => self.principal != Ask::Send,
            Some(_) => matches!(self.principal, Ask::Broadcast | Ask::Add | Ask::Send),
        };
        if may_look && !self.obligations.met() && is_answered && drain.reads.is_due(now_ns) {
            self.read_contents();
        }
        drain.look_ns = now_ns + LOOK_NS;
        self.phase = Phase::Draining(drain);
    }

    /// Reads the payment service on the first node, if there is one, and each node whose content is judged.
    fn read_in_the_end(&mut self) {
        if self.task.plan.operations.iter().any(|operation| operation.ask == Ask::Charge) {
            self.schedule.push(self.now_ns, ScheduleEntry::Read(0, Asked::Ledger));
        }
        self.read_contents();
        if self.principal == Ask::Write {
            self.read_registers();
        }
    }

    /// Reads everything that each node has, if that is judged.
    fn read_contents(&mut self) {
        let judges = |name: &&str| self.task.header.promises.contains_key(*name);
        if ["reads-complete", "counter-sums"].iter().any(judges) {
            self.read_all();
        }
        if self.principal == Ask::Send {
            self.read_logs();
        }
    }

    fn read_all(&mut self) {
        let asked = Asked::look(self.principal);
        (0..self.nodes.len()).for_each(|node| self.schedule.push(self.now_ns, ScheduleEntry::Read(node, asked)));
    }

    /// Reads each register once more, the latest ones on every node, because a fault may have destroyed earlier writes.
    fn read_registers(&mut self) {
        for (nth, key) in self.keys().into_iter().rev().enumerate() {
            let all = 0..self.nodes.len();
            let nodes = if nth < READ_EVERYWHERE { all } else { nth % all.end..nth % all.end + 1 };
            nodes.for_each(|node| self.schedule.push(self.now_ns, ScheduleEntry::Read(node, Asked::Read(key))));
        }
    }

    /// Reads each log from beginning to end on every node.
    fn read_logs(&mut self) {
        for key in self.keys() {
            for node in (0..self.nodes.len()).filter(|node| self.is_reached(*node)).collect::<Vec<_>>() {
                let client = self.take_client(node);
                self.objects.begin_final(client, node, key);
                self.ask_as(client, node, Asked::Poll { key, from: 0 });
            }
        }
    }

    /// The keys of the plan's operations.
    fn keys(&self) -> BTreeSet<u64> {
        self.task.plan.operations.iter().map(|operation| operation.key).collect()
    }

    /// Ends the run, with notes about everything that is still open. `of_reads` is the lateness during the last reads.
    fn drained(&mut self, met: bool, of_reads: Lateness) {
        let lateness = self.report.lateness;
        let is_late = lateness.excuses(self.task.bound_ms * 1_000_000) || of_reads.excuses(READ_TIMEOUT_NS);
        if !is_late {
            self.report_silence();
        }
        self.abandon(None, ("timeout", "no answer by the end of the drain"));
        self.note_errors();
        if self.leader.is_none() && self.task.plan.faults.iter().any(|fault| fault.fault.victim() == Some(LEADER)) {
            self.report.notes.push("the plan kills the leader, but no node ever claimed to lead".to_owned());
        }
        let unmet = self.obligations.unmet();
        let (kind, value) = match (met, is_late) {
            (true, _) => (Type::Ok, json!({})),
            (false, false) => (Type::Ok, json!({ "unmet": unmet })),
            (false, true) => {
                let late_us = lateness.worst_us().max(of_reads.worst_us());
                (Type::Info, json!({ "unmet": unmet, "late_us": late_us }))
            }
        };
        self.recorder.nemesis(kind, "drained", &value);
        self.phase = Phase::Over;
    }

    /// The running nodes that have left requests unanswered beyond the bound.
    fn report_silence(&mut self) {
        for node in 0..self.nodes.len() {
            let unanswered = self.clients.unanswered(Some(node));
            let open = unanswered.iter().filter(|(_, pending)| self.is_missed(pending)).count()
                + self.nodes[node].ignored.len();
            // A node that has not answered its first `init` was judged by that.
            let is_known = self.nodes[node].incarnation > 1 || !self.nodes[node].is_awaited();
            if open > 0 && is_known && self.is_reached(node) {
                let value = json!({ "reason": "requests had no reply at the end of the run", "requests": open });
                self.recorder.node(self.name(node), "silent", &value);
                self.explain(node, format!("left {} unanswered", counted(open, "request", "requests")));
            }
        }
    }

    /// Whether an unanswered request counts against its node. A user's node may lose a request during a fault, if it answers later
    /// ones.
    pub(super) fn is_missed(&self, pending: &Pending) -> bool {
        let Plan { maelstrom, settle_us, faults, .. } = self.task.plan;
        let may_lose = *maelstrom || settle_us.is_some() && !faults.is_empty();
        !may_lose || pending.msg_id > self.nodes[pending.node].answered
    }
}

/// The probe for a node: a request that is not in the plan, with its number and key.
fn probe(plan: &Plan, node: usize) -> (u64, u64) {
    let of_operations = plan.operations.iter().map(|operation| operation.number);
    let last = of_operations.chain(plan.rules.iter().map(|rule| rule.broadcast)).max().unwrap_or(0);
    let key = plan.operations.iter().map(|operation| operation.key).max().unwrap_or(0);
    (last + 1 + node as u64, key)
}
