//! Checks that a system works again once it has had `settle` without faults.
//!
//! The checkers only find the messages that never arrived. This module looks at each fault-free [`Period`], and adds:
//! - [`overdue`]: messages that were owed in the period, even if a later restart has delivered them, unless [`progress`]
//!   shows that they only waited for their turn;
//! - [`deafness`]: running subscribers that got no fresh message;
//! - [`senders`]: senders and groups without a fresh message, so that the run has not shown that messages arrive;
//! - [`freed`]: messages that only arrived because the run stopped a program.
//!
//! [`durability`] finds another run that has shown too little: one whose queue was empty whenever its server crashed.
//!
//! During the demand, a run repeatedly checks its history so far, and [`owed`] decides whether it goes on waiting.

mod deafness;
mod durability;
mod freed;
mod overdue;
mod progress;
mod senders;

use std::collections::BTreeMap;
use std::ops::Range;

use super::evidence::Evidence;
use super::groups::Recording;
use super::outcome::{JudgedProperty, outside_the_model};
use crate::ledger::faults::Moment;
use crate::ledger::logs::absence::{Absence, Absences};
use crate::ledger::logs::events::EventKind;
use crate::ledger::logs::monitor::LogMonitor;
use crate::ledger::logs::queued::Queued;
use crate::ledger::messages::Id;
use crate::logs::Owed;
use crate::messaging::{Messaging, Subscriptions};
use crate::op::Node;
use crate::options::FifoGaps;
use crate::proof::{CitedOp, Proof};
use crate::properties::recovers;
use crate::property::{Finding, HistoryEnd};
use crate::tally::{Tally, ViolationKind};
use crate::text::seconds;
use crate::verdict::{Judgement, Standing};

pub(super) const DELIVERY_PROPERTIES: [&str; 3] = ["validity", "agreement", "uniform-agreement"];
const LEADER_PROPERTIES: [&str; 3] = ["eventual-leadership", "one-leader-in-the-end", "all-follow-the-leader"];
const FIFO_ORDER: &str = "fifo-order";

/// A time without faults: either a long one in the main phase, or the final one from the heal to the end.
struct Period {
    /// When the period began and ended, in ns.
    times: Range<u64>,
    /// When the system has had `settle` to recover, in ns. A message is fresh if it is sent later, and then has another
    /// `settle` to arrive.
    settled_ns: u64,
    /// The line that ends the period; `None` for the final one.
    last_line: Option<Moment>,
}

/// The messages of a history, with their times.
struct Traffic<'a> {
    end: &'a HistoryEnd<'a>,
    monitor: &'a LogMonitor,
    messaging: &'a Messaging,
    /// The messages that count as broadcast.
    sent: Vec<SentMessage<'a>>,
    /// The sends that failed, each with its group and the time of its last attempt, in ns.
    failed: Vec<(Option<&'a str>, u64)>,
    /// By message id: the first line that shows that the system has it.
    owed_from: Vec<Option<Moment>>,
    /// By receiver and message id: the line of the first delivery.
    deliveries: BTreeMap<Node, Vec<Option<Moment>>>,
    /// By receiver: the time of its very first delivery, in ns.
    first_deliveries_ns: BTreeMap<Node, u64>,
}

#[derive(Clone, Copy)]
struct SentMessage<'a> {
    id: Id,
    sender: Node,
    group: Option<&'a str>,
    /// From when on the system has the message, in ns.
    time_ns: u64,
    /// When a crash of the sender ended the obligation to deliver the message, in ns; `u64::MAX` if none did.
    obligation_end_ns: u64,
}

/// What the fault-free periods show about one property.
struct PeriodFindings {
    tally: Tally<Proof>,
    /// The missing deliveries that something else can explain.
    absences: Absences,
    /// Why the property is unknown, if it has no violation.
    unknown: Option<String>,
    /// A backlog that lasted for a whole period. Its messages are still owed later.
    backlog: Option<String>,
}

/// Judges the fault-free periods, for each promised property. Empty if the run did not monitor its logs.
pub(super) fn judge(evidence: &Evidence<'_>, recording: Option<&Recording>) -> BTreeMap<&'static str, Finding> {
    let end = evidence.end;
    let mut findings = BTreeMap::new();
    let properties = Vec::from_iter(delivery_promises(end));
    let is_within_model = evidence.header.is_none_or(|header| outside_the_model(header, end).is_none());
    if properties.is_empty() || !is_within_model || evidence.limits.has_dropped_deliveries {
        return findings;
    }
    let Some(traffic) = Traffic::new(end, recording) else { return findings };

    for property in properties {
        let unknown = senders::describe_failing_group(&traffic)
            .or_else(|| senders::describe_silent(&traffic))
            .or_else(|| freed::describe(&traffic, property));
        let mut period_findings = PeriodFindings::new(unknown);
        for period in traffic.periods() {
            // The ordinary checkers cover the other properties in the final period.
            if property == FIFO_ORDER {
                deafness::add(&traffic, &period, &mut period_findings);
            } else if !period.is_final() {
                overdue::add(&traffic, &period, property, &mut period_findings);
            }
        }
        let untested = if property == "validity" { durability::describe_untested(&traffic) } else { None };
        findings.insert(property, period_findings.into_finding(end).untested_if_held(untested));
    }
    findings
}

/// What the demand still waits for, if the history ends in the middle of it.
pub(super) fn owed(judged: &[JudgedProperty], end: &HistoryEnd<'_>) -> Option<Owed> {
    let ledger = end.ledger;
    let monitor = ledger.logs.monitor.as_ref()?;
    let demand = monitor.demand.filter(|demand| demand.ended.is_none())?;
    let is_unmet = |property: &str| {
        let Some(JudgedProperty { verdict, proofs, .. }) =
            judged.iter().find(|judged| judged.verdict.property == property)
        else {
            return false;
        };
        // Waiting can't repair deliveries out of order, or a message that a session has skipped.
        let is_beyond_repair =
            property == FIFO_ORDER && proofs.iter().any(|proof| !["missing", "deaf"].contains(&proof.shape));
        verdict.standing == Standing::Promised && verdict.judgement != Judgement::Valid && !is_beyond_repair
    };

    // Logs that have shown nothing so far may only be written at the end, so waiting would not help.
    let awaits_deliveries = end.deliveries > 0 && delivery_promises(end).next().is_some();
    let lacks_delivery = awaits_deliveries && delivery_promises(end).any(is_unmet);
    let lacks_work = ledger.logs.declares("works") && is_unmet(recovers::NAME);
    let lacks_leader = ledger.logs.declares("leader")
        && ledger.reported.leaders
        && (lacks_work || LEADER_PROPERTIES.into_iter().any(is_unmet));

    if let Some(stopped) = &monitor.stopped_senders {
        let until_ns = if lacks_delivery { monitor.drain_end_ns(stopped, ledger) } else { 0 };
        return Some(Owed { until_ns, lacks_delivery, may_have_backlog: false, lacks_leader });
    }

    // Wait for the senders' fresh messages, and then give whatever is still missing another `settle`.
    let mut until_ns = 0;
    let mut may_have_backlog = false;
    if awaits_deliveries && let Some(traffic) = Traffic::new(end, None) {
        until_ns = senders::awaited_until_ns(&traffic, demand);
        may_have_backlog = lacks_delivery && traffic.lacks_due_message();
    }
    if lacks_leader {
        until_ns = until_ns.max(demand.began.time.saturating_add(monitor.settle_ns));
    }
    if lacks_delivery {
        let latest_ns = ledger.awaited_until_ns(monitor, demand, &ledger.owed_from());
        until_ns = until_ns.max(latest_ns.saturating_add(monitor.settle_ns));
    }
    Some(Owed { until_ns, lacks_delivery, may_have_backlog, lacks_leader })
}

/// The promises that require deliveries, if deliveries are parsed from logs.
fn delivery_promises(end: &HistoryEnd<'_>) -> impl Iterator<Item = &'static str> {
    let guarantees = end.ledger.guarantees.as_ref();
    let has_sessions =
        guarantees.is_some_and(|guarantees| guarantees.messaging.subscriptions == Subscriptions::FromNow);
    let session_order = (has_sessions && end.fifo_gaps == FifoGaps::Forbidden).then_some(FIFO_ORDER);
    let all = DELIVERY_PROPERTIES.into_iter().chain(session_order);
    all.filter(|property| end.ledger.logs.has_deliveries && end.promises.contains_key(*property))
}

impl<'a> Traffic<'a> {
    /// Collects the sends and deliveries. `None` unless the history is of a real system whose logs were monitored.
    fn new(end: &'a HistoryEnd<'a>, recording: Option<&'a Recording>) -> Option<Self> {
        let ledger = end.ledger;
        let monitor = ledger.logs.monitor.as_ref()?;
        let messaging = &ledger.guarantees.as_ref()?.messaging;

        let mut deliveries = BTreeMap::new();
        let mut first_deliveries_ns = BTreeMap::new();
        let mut crashes: BTreeMap<Node, Vec<u64>> = BTreeMap::new();
        for (node, events) in ledger.logs.events.iter() {
            for event in events {
                match event.kind {
                    EventKind::Deliver(id) => {
                        let first_deliveries =
                            deliveries.entry(node).or_insert_with(|| vec![None; ledger.messages.len()]);
                        first_deliveries[id.at()].get_or_insert(event.at);
                        first_deliveries_ns.entry(node).or_insert(event.at.time);
                    }
                    EventKind::BroadcastLogCut | EventKind::Start => {
                        crashes.entry(node).or_default().push(event.at.time)
                    }
                    _ => {}
                }
            }
        }

        let group_of = recording.map(Recording::groups_of_messages);
        let owed_from = ledger.owed_from();
        let group = |id: Id| group_of.as_ref().and_then(|group_of| group_of(ledger.messages.get(id).number));
        let failures = ledger.messages.iter().filter(|(id, _)| ledger.logs.sends.has_failed(*id));
        let failed = Vec::from_iter(failures.filter_map(|(id, _)| Some((group(id), owed_from[id.at()]?.time))));

        let mut sent = Vec::new();
        for (id, sender, time_ns) in ledger.timed_sends(&owed_from) {
            let later_crash = crashes.get(&sender).and_then(|times| times.iter().copied().find(|ns| *ns >= time_ns));
            // A message that may never have left its sender is owed only until that sender's next crash. If it was
            // first seen after the crash, it is never owed.
            let obligation_end_ns = if ledger.may_be_unsent(id) { later_crash.unwrap_or(0) } else { u64::MAX };
            sent.push(SentMessage { id, sender, group: group(id), time_ns, obligation_end_ns });
        }
        Some(Self { end, monitor, messaging, sent, failed, owed_from, deliveries, first_deliveries_ns })
    }

    /// The periods that can be judged. If members change or deliveries are compared by index, only the final one can.
    fn periods(&self) -> Vec<Period> {
        let ledger = self.end.ledger;
        let mut periods = Vec::new();
        if !ledger.members.is_dynamic && ledger.comparison.is_none() {
            for &(from_ns, to) in &self.monitor.fault_free_periods {
                let settled_ns = from_ns.saturating_add(self.monitor.settle_ns);
                periods.push(Period { times: from_ns..to.time, settled_ns, last_line: Some(to) });
            }
        }
        if let Some(demand) = self.monitor.demand {
            let times = self.monitor.heal_ns..demand.ended.unwrap_or(self.end.last).time;
            periods.push(Period { times, settled_ns: demand.began.time, last_line: None });
        }
        periods
    }

    /// The first delivery of a message by a node, or by another member of its consumer group.
    fn delivery(&self, node: Node, id: Id) -> Option<Moment> {
        let by_peers = self.end.ledger.consumers.peers(node).filter_map(|peer| self.deliveries.get(&peer)?[id.at()]);
        by_peers.min_by_key(|at| at.index)
    }

    /// Whether a receiver lacks a message that is due. Under validity alone, any one delivery is enough.
    fn lacks_due_message(&self) -> bool {
        let receivers = self.end.correct_receivers();
        let is_one_enough = delivery_promises(self.end).eq(["validity"]);
        self.sent.iter().filter(|message| self.end.ledger.logs.is_due(message.id)).any(|message| {
            let count = receivers.iter().filter(|node| self.delivery(**node, message.id).is_some()).count();
            count < if is_one_enough { 1 } else { receivers.len() }
        })
    }

    fn is_subscribed(&self, node: Node, message: &SentMessage<'_>) -> bool {
        let name = self.end.name(node);
        match message.group {
            Some(group) => self.messaging.is_subscribed(name, group),
            None => !self.messaging.subscribes.contains_key(name),
        }
    }

    /// Whether a message that is owed since this time had a full `settle` to arrive, after the period's first `settle`.
    fn is_overdue(&self, since_ns: u64, period: &Period) -> bool {
        since_ns.max(period.settled_ns).saturating_add(self.monitor.settle_ns) <= period.times.end
    }

    /// The backlogs at the end of a period before the heal. Their messages are still owed later.
    /// In the final period, such messages leave the result unknown instead, as [`Absence::Queued`].
    fn postponed(&self, period: &Period) -> Queued {
        if period.is_final() {
            Queued::default()
        } else {
            Queued::at(period.times.end, self.end.ledger, &self.owed_from)
        }
    }

    /// Whether a node has delivered anything by the end of a period. A first start may take longer than a recovery.
    fn has_started(&self, node: Node, period: &Period) -> bool {
        let mut first_deliveries_ns =
            self.end.ledger.consumers.peers(node).filter_map(|peer| self.first_deliveries_ns.get(&peer));
        first_deliveries_ns.any(|first_ns| *first_ns <= period.times.end)
    }

    /// Whether a busy host may have delayed the system in a period before the heal.
    fn was_host_busy(&self, period: &Period) -> bool {
        let late = &self.end.ledger.service.late;
        !period.is_final()
            && late.iter().any(|&(from_ns, to_ns)| from_ns < period.times.end && period.times.start < to_ns)
    }
}

impl Period {
    fn is_final(&self) -> bool {
        self.last_line.is_none()
    }

    /// The period as part of a sentence: `in 8.0 s without faults`.
    fn describe(&self) -> String {
        format!("in {} without faults", seconds(self.times.end.saturating_sub(self.times.start)))
    }

    /// The end of the period, as the last op of a proof.
    fn cite_end(&self, traffic: &Traffic<'_>, fact: String) -> CitedOp {
        match self.last_line {
            Some(at) => CitedOp::known(at, "nemesis", "ends a stretch without faults".to_owned(), fact),
            None => traffic.end.cite_end(fact),
        }
    }
}

impl PeriodFindings {
    fn new(unknown: Option<String>) -> Self {
        Self { tally: Tally::new(), absences: Absences::default(), unknown, backlog: None }
    }

    /// Counts a delivery that a period lacks. `proof` is only called if nothing excuses that.
    fn add(&mut self, absence: Absence, traffic: &Traffic<'_>, period: &Period, proof: impl FnOnce() -> Proof) {
        match absence {
            Absence::InFlight => {}
            Absence::Proven if traffic.was_host_busy(period) => {
                self.unknown.get_or_insert_with(|| format!("{}, but the host was busy", proof().sentence));
            }
            Absence::Proven => self.tally.add(None, ViolationKind::Independent, period.times.end, proof),
            other => self.absences.add(other),
        }
    }

    /// Records that these receivers were excused in a period, because they were working through older messages.
    fn add_backlog(&mut self, names: impl FnOnce() -> String, period: &Period) {
        self.backlog.get_or_insert_with(|| format!("{} did not clear a backlog {}", names(), period.describe()));
    }

    fn into_finding(self, end: &HistoryEnd<'_>) -> Finding {
        Finding::of_safety(self.tally, 0)
            .unknown_if_violated(end.excuse_for_unmet_obligations())
            .unknown_if_held(self.unknown)
            .with_notes([self.backlog])
            .with_absences(&self.absences, &end.ledger.logs)
    }
}
