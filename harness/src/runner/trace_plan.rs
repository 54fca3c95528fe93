//! Turns a run on real processes into a *concrete plan*, which fixes the outcome of every frame, so that the
//! deterministic executors can repeat the run in virtual time.
//!
//! The history says when each request was sent, and when each process was paused or killed. The trace lists every
//! frame. One that arrived gets its time of arrival, so every node receives its frames in the same order, and a lost
//! one is lost again. Each such rule is a [`Bite`], and one fault with all of them replaces the plan's link faults.
//! Frames that a killed node had not sent are lost too.
//!
//! Some details are in neither file: the order in which a node's threads read two connections, and the input that a
//! node had read but not yet answered when it was killed. So a concrete plan is only an attempt, and `replay` reports
//! its result.
//!
//! `concrete` is the entry point for that. `bitten` and `came_about` read the same files for a run that was already in
//! virtual time. A request is identified by the number of its message.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use temblor_checkers::faults::evidence::{self, PauseEvidence};
use temblor_checkers::faults::{Effect, FaultChange, FaultTimeline};
use temblor_checkers::op::{Event, Kind as Stage, Op, Process};
use temblor_checkers::reader::{HistoryError, Reader};
use temblor_workloads::plan::{Anchor, Bite, Fault, Kind, Link, Operation, Plan, PlannedFate, Seen, When};
use temblor_workloads::shrink::Moments as Timetable;

use crate::run::nemesis::fault_ids;
use crate::store::trace::{LineReader, TraceLine};

/// The longest line of a trace that temblor writes, in bytes.
const LINE_MAX: u64 = 1 << 20;

/// The times of all events of a run on real processes.
#[derive(Debug, Default)]
struct Moments {
    /// When each message was requested, in ns.
    requests: BTreeMap<u64, u64>,
    /// When each fault began, by its id, and when it ended, in ns.
    faults: BTreeMap<u64, (u64, Option<u64>)>,
    /// When each node was killed, in ns.
    deaths: BTreeMap<String, u64>,
    /// For each node: how many deliveries it reported before its first exit, and the time of the last, in ns.
    deliveries: BTreeMap<String, (u64, u64)>,
    /// The nodes that have exited at least once.
    exited: BTreeSet<String>,
    /// When all faults ended, in ns.
    healed_ns: u64,
}

/// One frame of the trace.
#[derive(Clone, Debug)]
struct Frame {
    sent_ns: u64,
    /// `None` for a lost frame.
    arrived_ns: Option<u64>,
    from: String,
    to: String,
    /// The name of the frame, such as `relay/17`. Retransmissions share it.
    key: String,
    /// Whether a fault made this frame as a second copy, so that no node sent it.
    is_duplicate: bool,
}

impl Frame {
    fn parse(line: &[u8]) -> Option<Self> {
        let line: TraceLine<'_> = TraceLine::parse(line)?;
        Some(Self {
            sent_ns: line.sent_ns.number()?,
            arrived_ns: line.arrived_ns.nullable_number()?,
            from: line.from.text()?.to_owned(),
            to: line.to.text()?.to_owned(),
            key: line.key.text()?.to_owned(),
            is_duplicate: line.outcome.text()? == "doubled",
        })
    }
}

/// The concrete plan of a run, from its `plan`, its history and its trace. `begin_ns` is when its main phase began.
///
/// # Errors
/// The history is invalid, or the trace can't be read.
pub(crate) fn concrete(plan: &Plan, begin_ns: u64, history: impl Read, trace: impl Read) -> anyhow::Result<Plan> {
    let moments = read_moments(history)?;
    let frames = read_frames(trace, moments.healed_ns)?;
    // A plan counts in us from the main phase, which begins after the nodes have started.
    let us = |at_ns: u64| at_ns.saturating_sub(begin_ns) / 1_000;
    // Keep the requests that were sent, at the times at which they were.
    let operations = plan.operations.iter().filter_map(|operation| {
        let asked_ns = moments.requests.get(&operation.number)?;
        Some(Operation { when: When::AtUs(us(*asked_ns)), ..operation.clone() })
    });
    let mut concrete = Plan {
        operations: operations.collect(),
        length_us: us(moments.healed_ns).max(1),
        requested: Vec::new(),
        ..plan.clone()
    };
    concrete.operations.sort_by_key(|operation| match operation.when {
        When::AtUs(at_us) => at_us,
        When::After(_) => u64::MAX,
    });
    // Keep the process faults, and replace all others by the outcomes of the frames.
    concrete.faults.retain_mut(|fault| pin_process_fault(fault, &moments, &frames, us));
    let killed_nodes = moments.deaths.keys().cloned().collect();
    concrete.faults.push(fault_with_rules(plan, frame_rules(&frames, us), killed_nodes));
    Ok(concrete)
}

/// Replaces the link faults of a plan by their effects in a run in virtual time, frame by frame; `None` if there were
/// none. A frame that took longer than `usual_ns` was delayed, or was behind a delayed one.
///
/// # Errors
/// The trace can't be read.
pub(crate) fn bitten(plan: &Plan, trace: impl Read, usual_ns: u64) -> std::io::Result<Option<Plan>> {
    let frames = read_frames(trace, u64::MAX)?;
    // Turn times of arrival into delays, and drop the rules for frames that were on time.
    let mut rules = frame_rules(&frames, |at_ns| at_ns / 1_000);
    for (rule, frame) in rules.iter_mut().zip(&frames) {
        if let (PlannedFate::AtUs(_), Some(arrived_ns)) = (rule.fate, frame.arrived_ns) {
            rule.fate = PlannedFate::LateUs(arrived_ns.saturating_sub(frame.sent_ns) / 1_000);
        }
    }
    rules.retain(|rule| !matches!(rule.fate, PlannedFate::LateUs(late_us) if late_us <= usual_ns / 1_000));

    let mut concrete = plan.clone();
    concrete.faults.retain(|fault| kills_or_pauses(&fault.fault));
    if rules.is_empty() || concrete.faults.len() == plan.faults.len() {
        return Ok(None);
    }

    concrete.faults.push(fault_with_rules(plan, rules, Vec::new()));
    Ok(Some(concrete))
}

fn kills_or_pauses(kind: &Kind) -> bool {
    kind.is_crash() || kind.paused_node().is_some()
}

/// A fault that applies `rules` throughout the run. The `silent` nodes lose every frame that has no rule.
fn fault_with_rules(plan: &Plan, rules: Vec<Bite>, silent: Vec<String>) -> Fault {
    let fault = Kind::Bites { frames: rules, silent };
    Fault { id: fault_ids::unused(plan, 0), when: When::AtUs(0), for_us: None, on: None, fault }
}

/// The times of the requests and faults of a run in virtual time.
///
/// # Errors
/// The history is invalid.
pub(crate) fn came_about(history: impl Read) -> Result<Timetable, HistoryError> {
    let Moments { requests, faults, .. } = read_moments(history)?;
    Ok(Timetable {
        requests: requests.into_iter().map(|(message, asked_ns)| (message, asked_ns / 1_000)).collect(),
        faults: faults
            .into_iter()
            .filter_map(|(id, (began_ns, _))| Some((id.try_into().ok()?, began_ns / 1_000)))
            .collect(),
    })
}

/// Gives a kill or pause the times that it had in the run. Returns false for other faults, and if it never began.
fn pin_process_fault(fault: &mut Fault, moments: &Moments, frames: &[Frame], us: impl Fn(u64) -> u64) -> bool {
    let Some((began_ns, ended_ns)) = moments.faults.get(&fault.id.into()) else { return false };
    // A kill with a duration restarts its node afterwards.
    let comes_back = fault.for_us.is_some();

    match &mut fault.fault {
        Kind::Kill { node } if !comes_back => match moments.deaths.get(node) {
            Some(killed_ns) => fault.when = kill_trigger(node, moments, frames, us(*killed_ns)),
            None => return false,
        },
        kind if kind.paused_node().is_some() => {
            fault.when = When::AtUs(us(*began_ns));
            fault.for_us = ended_ns.map(|ended_ns| ended_ns.saturating_sub(*began_ns) / 1_000);
        }
        // Any other fault that kills nodes has a fixed course; only its beginning depends on the run.
        kind if kind.is_crash() => {
            if !fault.when.needs_virtual_time() {
                fault.when = When::AtUs(us(*began_ns));
            }
        }
        _ => return false,
    }
    true
}

/// The trigger that repeats a kill: the node's last delivery or frame, whichever is later, or else the time.
fn kill_trigger(node: &str, moments: &Moments, frames: &[Frame], killed_us: u64) -> When {
    let delivered = moments.deliveries.get(node).copied();
    let sent = frames.iter().filter(|frame| frame.from == node && !frame.is_duplicate).max_by_key(|f| f.sent_ns);

    let seen = match (delivered, sent) {
        (Some((count, delivered_ns)), sent) if sent.is_none_or(|frame| frame.sent_ns <= delivered_ns) => {
            Seen::Deliveries { node: node.to_owned(), count }
        }
        (_, Some(last)) => {
            let on_link = frames.iter().filter(|frame| frame.from == node && frame.to == last.to);
            let nth = on_link.filter(|frame| frame.key == last.key && !frame.is_duplicate).count() as u64;
            Seen::Frame { from: node.to_owned(), to: last.to.clone(), key: last.key.clone(), nth }
        }
        (_, None) => return When::AtUs(killed_us),
    };
    When::After(Anchor { seen, delay_us: 0 })
}

/// One rule for each frame, which repeats its outcome. `us` converts a time of the run to one of the plan.
fn frame_rules(frames: &[Frame], us: impl Fn(u64) -> u64) -> Vec<Bite> {
    let mut sent_counts: BTreeMap<(&str, &str, &str), u32> = BTreeMap::new();
    // The receiver, the time of arrival and the position of the rule, sorted in that order.
    let mut arrivals: BTreeSet<(&str, u64, usize)> = BTreeSet::new();
    let mut rules = Vec::with_capacity(frames.len());
    for frame in frames {
        // A rule identifies its frame as the nth with that key on the link. A duplicate refers to its original.
        let nth = sent_counts.entry((&frame.from, &frame.to, &frame.key)).or_default();
        if !frame.is_duplicate {
            *nth += 1;
        }

        let outcome = match frame.arrived_ns {
            _ if frame.is_duplicate => PlannedFate::Doubled,
            Some(arrived_ns) => {
                arrivals.insert((&frame.to, arrived_ns, rules.len()));
                PlannedFate::AtUs(us(arrived_ns))
            }
            None => PlannedFate::Lost,
        };
        let link: Link = (frame.from.clone(), frame.to.clone());
        rules.push(Bite { link, key: frame.key.clone(), nth: (*nth).max(1), fate: outcome });
    }

    // Spread out the frames that reach a node in the same microsecond, to keep their order.
    let mut next_free_us: BTreeMap<&str, u64> = BTreeMap::new();
    for (to, _, at) in arrivals {
        let earliest_us = next_free_us.entry(to).or_default();
        if let PlannedFate::AtUs(at_us) = &mut rules[at].fate {
            *at_us = (*at_us).max(*earliest_us);
            *earliest_us = *at_us + 1;
        }
    }
    rules
}

/// The frames that were sent before `until_ns`, oldest first.
fn read_frames(trace: impl Read, until_ns: u64) -> std::io::Result<Vec<Frame>> {
    let mut reader = LineReader::new(trace, LINE_MAX);
    let mut frames = Vec::new();
    while let Some(line) = reader.next_line()? {
        // Lines that don't parse are skipped: the first has the format, and the last may be incomplete.
        if let Some(frame) = Frame::parse(line)
            && frame.sent_ns < until_ns
        {
            frames.push(frame);
        }
    }

    frames.sort_by_key(|frame| frame.sent_ns);
    Ok(frames)
}

fn read_moments(history: impl Read) -> Result<Moments, HistoryError> {
    let mut reader = Reader::new(history);
    let mut moments = Moments { healed_ns: u64::MAX, ..Moments::default() };
    let mut last_ns = 0;
    let mut timeline = FaultTimeline::default();

    while let Some(op) = reader.next()? {
        last_ns = op.time;
        let name = match op.process {
            Process::Node(node) => Some(reader.names().name(node).to_owned()),
            _ => None,
        };
        moments.record(&op, name);
        for change in timeline.observe(&op, reader.names()) {
            moments.follow_fault(change, &op);
        }
    }
    // Without a heal, the faults lasted until just after the last op.
    moments.healed_ns = moments.healed_ns.min(last_ns.saturating_add(1));
    Ok(moments)
}

impl Moments {
    /// Records a request, a delivery, an exit or the heal. `node` is the op's process, if that is a node.
    fn record(&mut self, op: &Op, node: Option<String>) {
        match (&op.event, node) {
            (Event::Request { message, .. }, _) if op.kind == Stage::Invoke => {
                self.requests.entry(*message).or_insert(op.time);
            }
            (Event::Deliver { .. }, Some(node)) if !self.exited.contains(&node) => {
                let (count, last_ns) = self.deliveries.entry(node).or_default();
                *count += 1;
                *last_ns = op.time;
            }
            (Event::Other(other), Some(node)) if other.f == "exit" => {
                self.exited.insert(node.clone());
                // Only an exit before the heal counts as a kill. `healed_ns` is `u64::MAX` until then.
                if self.healed_ns == u64::MAX {
                    self.deaths.insert(node, op.time);
                }
            }
            (Event::Other(other), None) if other.f == "heal" => self.healed_ns = self.healed_ns.min(op.time),
            _ => {}
        }
    }

    /// Records what `op` does to a fault.
    fn follow_fault(&mut self, change: FaultChange, op: &Op) {
        match change {
            FaultChange::Began(fault) => {
                self.faults.insert(fault.id, (op.time, None));
            }
            FaultChange::NotApplied(fault) => {
                self.faults.remove(&fault.id);
            }
            // The evidence of a pause has the time that its node took to stop.
            FaultChange::Completed(id, Effect::Observed) => {
                if let (Some((began_ns, _)), Event::Other(other)) = (self.faults.get_mut(&id), &op.event) {
                    let after_us = evidence::read::<PauseEvidence>(&other.value).after_us.unwrap_or(0);
                    *began_ns = began_ns.saturating_add(after_us.saturating_mul(1_000));
                }
            }
            FaultChange::Ended(fault, _) => {
                let ended_ns = fault.resumed.map_or(op.time, |resumed| resumed.time);
                self.faults.entry(fault.id).and_modify(|(_, end)| *end = Some(ended_ns));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use temblor_workloads::lectures;

    use super::*;

    #[test]
    fn a_frame_that_arrived_before_it_was_sent_is_not_late() {
        let plan = Plan::parse(lectures::plan("acknowledges-gap").unwrap()).unwrap();
        let has_rule = |arrived_ns: u64| {
            let line = format!(r#"{{"in":5000,"out":{arrived_ns},"from":"n1","to":"n2","key":"a","what":"passed"}}"#);
            bitten(&plan, line.as_bytes(), 1_000).unwrap().is_some()
        };

        assert!(has_rule(9_000));
        assert!(!has_rule(4_000));
    }
}
