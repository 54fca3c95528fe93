//! Finds the outages that logs show in a time without faults: no send is accepted, or no leader works any more.

use std::ops::Range;

use crate::ledger::faults::Moment;
use crate::ledger::logs::events::EventKind;
use crate::ledger::logs::monitor::{Demand, LogMonitor};
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, listed};
use crate::tally::{Tally, ViolationKind};
use crate::text::seconds;

/// A time without faults.
struct Calm {
    /// When it began and ended, in ns.
    times: Range<u64>,
    /// The line that ends it; `None` if it is the one after the heal.
    last_line: Option<Moment>,
}

/// A part of a calm time in which the system did not work.
struct Outage {
    /// When it began, in ns.
    since_ns: u64,
    /// The nodes that show it.
    nodes: Vec<Node>,
    proof: Proof,
}

/// Checks each time without faults, in a run that has monitored its logs.
pub(super) fn check(end: &HistoryEnd<'_>) -> Finding {
    let mut finding = Finding::empty();
    let Some(monitor) = end.ledger.logs.monitor.as_ref().filter(|_| !end.ledger.members.is_dynamic) else {
        return finding;
    };

    let mut calms = Vec::from_iter(
        monitor.fault_free_periods.iter().map(|&(from_ns, to)| Calm { times: from_ns..to.time, last_line: Some(to) }),
    );
    if let Some(demand) = monitor.demand {
        calms.push(Calm { times: monitor.heal_ns..monitor.end_of_load(end.last).time, last_line: None });
        finding = check_fresh_message(demand, end);
    }
    for calm in &calms {
        if let Some(outage) = refused_sends(calm, monitor, end) {
            finding = finding.worst(outage.into_finding(calm, end));
        }
        finding = finding.worst(check_work(calm, monitor, end));
    }
    finding
}

/// Recovery from faults is tested if a message arrives that was sent once the system had settled.
fn check_fresh_message(demand: Demand, end: &HistoryEnd<'_>) -> Finding {
    let ledger = end.ledger;
    if !ledger.logs.has_deliveries || end.requests.asked > 0 || ledger.faults.all().next().is_none() {
        return Finding::empty();
    }

    let owed_from = ledger.owed_from();
    let mut delivered = end.correct_receivers().into_iter().flat_map(|node| ledger.logs.events.deliveries(node));
    if delivered.any(|(_, id)| owed_from[id.at()].is_some_and(|sent| sent.time >= demand.began.time)) {
        return Finding::of_safety(Tally::new(), 1);
    }
    Finding::empty()
        .untested_if_held(Some("no fresh message arrived after the faults (a `probe` sends one)".to_owned()))
}

/// Finds twice `settle` at the end of a calm time in which all senders kept trying, and nothing was acknowledged or
/// delivered. One sender is not enough, since a follower may refuse sends. So may a full queue, while it is worked off.
fn refused_sends(calm: &Calm, monitor: &LogMonitor, end: &HistoryEnd<'_>) -> Option<Outage> {
    let logs = &end.ledger.logs;
    let mut last_success_ns = None;
    let mut senders: Vec<(Node, Vec<Moment>)> = Vec::new();
    for node in end.correct() {
        let mut attempts = Vec::new();
        for event in logs.events.of_node(node).iter().take_while(|event| event.at.time <= calm.times.end) {
            match event.kind {
                EventKind::Deliver(_) => last_success_ns = last_success_ns.max(Some(event.at.time)),
                EventKind::Broadcast(id) | EventKind::Send(id) if !logs.sends.is_probe(id) => {
                    // A send that is acknowledged after the calm time has not succeeded in it.
                    let success = match logs.sends.acknowledgement(id) {
                        Some(at) => Some(at.time).filter(|time_ns| *time_ns <= calm.times.end),
                        None if logs.sends.has_failed(id) => None,
                        None => Some(event.at.time),
                    };
                    last_success_ns = last_success_ns.max(success);
                    attempts.push(event.at);
                }
                _ => {}
            }
        }
        if !attempts.is_empty() {
            senders.push((node, attempts));
        }
    }

    // A system that never worked was probably set up wrongly.
    let since_ns = last_success_ns?.max(calm.times.start);
    let last_settle_ns = calm.times.end.checked_sub(monitor.settle_ns)?;
    let keeps_trying = |(_, attempts): &(Node, Vec<Moment>)| {
        attempts.iter().any(|at| (since_ns..last_settle_ns).contains(&at.time))
            && attempts.iter().any(|at| at.time >= last_settle_ns)
    };
    if since_ns.saturating_add(monitor.settle_ns) > last_settle_ns
        || end.correct_receivers().is_empty()
        || !senders.iter().all(keeps_trying)
    {
        return None;
    }

    let attempts = Vec::from_iter(senders.iter().flat_map(|(_, attempts)| attempts).filter(|at| at.time > since_ns));
    let first = attempts.iter().min_by_key(|at| at.index)?;
    let nodes = Vec::from_iter(senders.iter().map(|(node, _)| *node));
    let sentence = format!(
        "{} tried to send {} times in {} without faults, but nothing was acknowledged or delivered",
        names(&nodes, end),
        attempts.len(),
        seconds(calm.times.end - since_ns)
    );
    let cited_ops = vec![
        CitedOp::find(OpRef::Line(first.index), "no send succeeds from here on"),
        calm.cite_end("sends still fail", end),
    ];
    Some(Outage::new(since_ns, nodes, sentence, cited_ops, "refuses-sends"))
}

/// Checks that some leader works again, if one did before a fault.
fn check_work(calm: &Calm, monitor: &LogMonitor, end: &HistoryEnd<'_>) -> Finding {
    let ledger = end.ledger;
    let finding = Finding::empty();
    let works = ledger.tenures.work_periods.iter().flat_map(|period| &period.works);
    let Some(last_work) = works.filter(|at| at.time <= calm.times.end).max_by_key(|at| at.index) else {
        return finding;
    };
    let mut nodes = end.correct();
    nodes.retain(|node| ledger.logs.declares_at("works", *node));
    if nodes.is_empty() {
        return finding;
    }

    let since_ns = last_work.time.max(calm.times.start);
    let silence_ns = calm.times.end.saturating_sub(since_ns);
    let sentence = format!("no leader worked in {} without faults, though one did before", seconds(silence_ns));
    let Some(every_us) = ledger.guarantees.as_ref().and_then(|guarantees| guarantees.works_every_us) else {
        let mut earlier_faults = ledger.faults.all().filter(|fault| fault.began.time < calm.times.end);
        let is_since_fault = earlier_faults.any(|fault| fault.ended.is_none_or(|at| at.time > last_work.time));
        if !is_since_fault || last_work.time > calm.times.start {
            return finding;
        }
        let advice = "say how often a leader works, such as `leadership.works-every = \"1s\"` or `\"1h\"`";
        return finding.in_doubt_if_held(Some(format!("{sentence} ({advice})")));
    };

    // A new leader may need `settle` to take over.
    let every_ns = every_us.saturating_mul(1_000);
    if silence_ns >= monitor.settle_ns.saturating_add(every_ns.max(monitor.settle_ns)) {
        let cited_ops = vec![
            CitedOp::find(OpRef::Line(last_work.index), "the last work of any leader"),
            calm.cite_end("no leader has worked since", end),
        ];
        return Outage::new(since_ns, nodes, sentence, cited_ops, "idle-leader").into_finding(calm, end);
    }
    // The demand waits for work that is due before it ends.
    let is_awaited = calm.last_line.is_none() && last_work.time < calm.times.start && every_ns <= monitor.settle_ns;
    finding.unknown_if_held(is_awaited.then_some(sentence))
}

fn names(nodes: &[Node], end: &HistoryEnd<'_>) -> String {
    listed(nodes.iter().map(|node| end.name(*node).to_owned()).collect())
}

impl Calm {
    fn cite_end(&self, fact: &str, end: &HistoryEnd<'_>) -> CitedOp {
        match self.last_line {
            Some(at) => CitedOp::known(at, "nemesis", "ends a stretch without faults".to_owned(), fact),
            None => end.cite_end(fact.to_owned()),
        }
    }
}

impl Outage {
    fn new(since_ns: u64, nodes: Vec<Node>, sentence: String, cited_ops: Vec<CitedOp>, shape: &'static str) -> Self {
        let proof =
            Proof { sentence, cited_ops, nodes: nodes.clone(), messages: Vec::new(), shape, consequence_of: None };
        Self { since_ns, nodes, proof }
    }

    /// A violation, unless something else may explain the outage.
    fn into_finding(self, calm: &Calm, end: &HistoryEnd<'_>) -> Finding {
        if let Some(why) = self.other_cause(calm, end) {
            return Finding::empty().unknown_if_held(Some(format!("{}, but {why}", self.proof.sentence)));
        }
        let mut tally = Tally::new();
        tally.add(None, ViolationKind::Independent, calm.last_line.unwrap_or(end.last).index, || self.proof);
        end.finding_of_liveness(tally, 0)
    }

    fn other_cause(&self, calm: &Calm, end: &HistoryEnd<'_>) -> Option<String> {
        let ledger = end.ledger;
        let last_line = calm.last_line.unwrap_or(end.last).index;
        let is_incomplete = |node: &Node| {
            ledger.is_buffered(*node)
                || ledger.logs.gaps.is_after(*node, 0)
                || ledger.may_lack_lines_after(*node, last_line)
        };
        if ledger.service.late.iter().any(|&(from_ns, to_ns)| from_ns < calm.times.end && self.since_ns < to_ns) {
            Some("the host was busy".to_owned())
        } else if self.nodes.iter().any(is_incomplete) {
            Some("a log may lack lines (if they are written at once, set `flushed = true`)".to_owned())
        } else {
            super::unavailable_node(end)
        }
    }
}
