//! Concrete plans: a run on real processes, described frame by frame, so that virtual time can repeat it.
//!
//! The history has the times: when each request was sent, when each process was stopped and for how long, and the last line or
//! frame of each killed node. The trace has every frame: each one that arrived gets its time of arrival, so every node receives
//! its frames in the same order; each lost one is lost again. This replaces all link faults. Frames that a killed node had not
//! sent by then are lost too.
//!
//! Some details are in neither file: the order in which a node's threads read two connections, and the input that a node had
//! read but not yet answered when it was killed. So a concrete plan is only an attempt, and `replay` reports its result.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read};

use serde::Deserialize;
use temblor_checkers::faults::evidence::{self, PauseEvidence};
use temblor_checkers::faults::{Effect, FaultChange, FaultTimeline};
use temblor_checkers::op::{Event, Kind as Stage, Op, Process};
use temblor_checkers::reader::{HistoryError, Reader};
use temblor_workloads::plan::{Anchor, Bite, Fault, Kind, Link, Operation, Plan, PlannedFate, Seen, When};
use temblor_workloads::shrink::Moments as Timetable;

use crate::run::nemesis::fault_ids;

/// The longest line of a trace that temblor writes, in bytes.
const LINE_MAX: u64 = 1 << 20;

/// The times of all events of a run on real processes.
#[derive(Debug, Default)]
struct Moments {
    /// When each message was requested, in ns.
    requests: BTreeMap<u64, u64>,
    /// When each fault began, by its id, and when it ended, ns.
    faults: BTreeMap<u64, (u64, Option<u64>)>,
    /// When each node was killed, ns.
    deaths: BTreeMap<String, u64>,
    /// How many deliveries each node reported, and when the last, ns.
    deliveries: BTreeMap<String, (u64, u64)>,
    /// When all faults ended, in ns.
    healed_ns: u64,
}

/// One frame of the trace.
#[derive(Clone, Debug, Deserialize)]
struct Frame {
    #[serde(rename = "in")]
    sent_ns: u64,
    #[serde(rename = "out")]
    arrived_ns: Option<u64>,
    from: String,
    to: String,
    key: String,
    what: String,
}

/// The concrete plan of a run, from its `plan`, its history and its trace. `begin_ns` is when its main phase began.
///
/// # Errors
/// The history is none, or the trace can't be read.
pub fn concrete(plan: &Plan, begin_ns: u64, history: impl Read, trace: impl Read) -> anyhow::Result<Plan> {
    let moments = moments(history)?;
    let frames = frames(trace, moments.healed_ns)?;
    let us = |at_ns: u64| at_ns.saturating_sub(begin_ns) / 1_000;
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
    concrete.faults.retain_mut(|fault| stays(fault, &moments, &frames, us));
    let bites = Kind::Bites { frames: bites(&frames, us), silent: moments.deaths.keys().cloned().collect() };
    let id = fault_ids::unused(plan, 0);
    concrete.faults.push(Fault { id, when: When::AtUs(0), for_us: None, on: None, fault: bites });
    Ok(concrete)
}

/// The same plan, but with the effects of its link faults in virtual time listed frame by frame; `None` if there were none. A
/// frame that took longer than `usual_ns` was delayed, or was behind a delayed one.
///
/// # Errors
/// The trace can't be read.
pub fn bitten(plan: &Plan, trace: impl Read, usual_ns: u64) -> std::io::Result<Option<Plan>> {
    let frames = frames(trace, u64::MAX)?;
    let mut bites = bites(&frames, |at_ns| at_ns / 1_000);
    for (bite, frame) in bites.iter_mut().zip(&frames) {
        if let (PlannedFate::AtUs(_), Some(arrived_ns)) = (bite.fate, frame.arrived_ns) {
            bite.fate = PlannedFate::LateUs((arrived_ns - frame.sent_ns) / 1_000);
        }
    }
    bites.retain(|bite| !matches!(bite.fate, PlannedFate::LateUs(late_us) if late_us <= usual_ns / 1_000));
    let is_of_processes = |kind: &Kind| kind.ends_lives() || matches!(kind, Kind::Pause { .. } | Kind::Stutter { .. });
    let mut concrete = plan.clone();
    concrete.faults.retain(|fault| is_of_processes(&fault.fault));
    if bites.is_empty() || concrete.faults.len() == plan.faults.len() {
        return Ok(None);
    }
    let id = fault_ids::unused(plan, 0);
    let fault = Kind::Bites { frames: bites, silent: Vec::new() };
    concrete.faults.push(Fault { id, when: When::AtUs(0), for_us: None, on: None, fault });
    Ok(Some(concrete))
}

/// The times of the requests and faults of a run in virtual time.
///
/// # Errors
/// The history is none.
pub fn came_about(history: impl Read) -> Result<Timetable, HistoryError> {
    let Moments { requests, faults, .. } = moments(history)?;
    Ok(Timetable {
        requests: requests.into_iter().map(|(message, asked_ns)| (message, asked_ns / 1_000)).collect(),
        faults: faults
            .into_iter()
            .filter_map(|(id, (began_ns, _))| Some((id.try_into().ok()?, began_ns / 1_000)))
            .collect(),
    })
}

/// Sets a process fault to its actual course. Returns whether it is such a fault and took place.
fn stays(fault: &mut Fault, moments: &Moments, frames: &[Frame], us: impl Fn(u64) -> u64) -> bool {
    let Some((began_ns, ended_ns)) = moments.faults.get(&fault.id.into()) else { return false };
    let comes_back = fault.for_us.is_some();
    match &mut fault.fault {
        Kind::Kill { node } if !comes_back => match moments.deaths.get(node) {
            Some(killed_ns) => fault.when = last_sign(node, moments, frames, us(*killed_ns)),
            None => return false,
        },
        Kind::Pause { .. } | Kind::Stutter { .. } => {
            fault.when = When::AtUs(us(*began_ns));
            fault.for_us = ended_ns.map(|ended_ns| ended_ns.saturating_sub(*began_ns) / 1_000);
        }
        // Its course is fixed; only its beginning depends on the run.
        kind if kind.ends_lives() => {
            if !fault.when.needs_virtual_time() {
                fault.when = When::AtUs(us(*began_ns));
            }
        }
        _ => return false,
    }
    true
}

/// The last sign of a killed node: a delivery, a frame, or just the time.
fn last_sign(node: &str, moments: &Moments, frames: &[Frame], killed_us: u64) -> When {
    let delivered = moments.deliveries.get(node).copied();
    let sent = frames.iter().filter(|frame| frame.from == node && frame.what != "doubled").max_by_key(|f| f.sent_ns);
    let seen = match (delivered, sent) {
        (Some((count, delivered_ns)), sent) if sent.is_none_or(|frame| frame.sent_ns <= delivered_ns) => {
            Seen::Deliveries { node: node.to_owned(), count }
        }
        (_, Some(last)) => {
            let same = |frame: &&Frame| frame.from == node && frame.to == last.to && frame.key == last.key;
            let nth = frames.iter().filter(same).filter(|frame| frame.what != "doubled").count() as u64;
            Seen::Frame { from: node.to_owned(), to: last.to.clone(), key: last.key.clone(), nth }
        }
        (_, None) => return When::AtUs(killed_us),
    };
    When::After(Anchor { seen, delay_us: 0 })
}

/// The fate of each frame. No two frames reach a node in the same microsecond, to keep their order.
fn bites(frames: &[Frame], us: impl Fn(u64) -> u64) -> Vec<Bite> {
    let mut seen: BTreeMap<(&str, &str, &str), u32> = BTreeMap::new();
    let mut arrivals: BTreeMap<(&str, u64, usize), ()> = BTreeMap::new();
    let mut bites = Vec::with_capacity(frames.len());
    for frame in frames {
        let nth = seen.entry((&frame.from, &frame.to, &frame.key)).or_default();
        let link: Link = (frame.from.clone(), frame.to.clone());
        let fate = match frame.arrived_ns {
            _ if frame.what == "doubled" => PlannedFate::Doubled,
            Some(arrived_ns) => {
                arrivals.insert((&frame.to, arrived_ns, bites.len()), ());
                PlannedFate::AtUs(us(arrived_ns))
            }
            None => PlannedFate::Lost,
        };
        *nth += u32::from(frame.what != "doubled");
        bites.push(Bite { link, key: frame.key.clone(), nth: (*nth).max(1), fate });
    }
    let mut last: BTreeMap<&str, u64> = BTreeMap::new();
    for (to, _, at) in arrivals.into_keys() {
        if let (PlannedFate::AtUs(at_us), earliest_us) = (&mut bites[at].fate, last.entry(to).or_default()) {
            *at_us = (*at_us).max(*earliest_us);
            *earliest_us = *at_us + 1;
        }
    }
    bites
}

/// The frames that reached the proxy before the heal, in their order.
fn frames(trace: impl Read, until_ns: u64) -> std::io::Result<Vec<Frame>> {
    let (mut trace, mut frames, mut line) = (BufReader::new(trace), Vec::new(), Vec::new());
    loop {
        line.clear();
        if trace.by_ref().take(LINE_MAX).read_until(b'\n', &mut line)? == 0 {
            frames.sort_by_key(|frame: &Frame| frame.sent_ns);
            return Ok(frames);
        }
        // The first line has the format, and the last one may be incomplete.
        if let Ok(frame) = serde_json::from_slice::<Frame>(&line)
            && frame.sent_ns < until_ns
        {
            frames.push(frame);
        }
    }
}

fn moments(history: impl Read) -> Result<Moments, HistoryError> {
    let (mut reader, mut moments) = (Reader::new(history), Moments { healed_ns: u64::MAX, ..Moments::default() });
    let (mut last_ns, mut over) = (0, BTreeSet::new());
    let mut timeline = FaultTimeline::default();
    while let Some(op) = reader.next()? {
        last_ns = op.time;
        let name = match op.process {
            Process::Node(node) => Some(reader.names().name(node).to_owned()),
            _ => None,
        };
        moments.take(&op, name, &mut over);
        for change in timeline.observe(&op, reader.names()) {
            moments.follow_fault(change, &op);
        }
    }
    moments.healed_ns = moments.healed_ns.min(last_ns.saturating_add(1));
    Ok(moments)
}

impl Moments {
    fn take(&mut self, op: &Op, node: Option<String>, over: &mut BTreeSet<String>) {
        match (&op.event, node) {
            (Event::Request { message, .. }, _) if op.kind == Stage::Invoke => {
                self.requests.entry(*message).or_insert(op.time);
            }
            (Event::Deliver { .. }, Some(node)) if !over.contains(&node) => {
                let (count, last_ns) = self.deliveries.entry(node).or_default();
                (*count, *last_ns) = (*count + 1, op.time);
            }
            (Event::Other(other), Some(node)) if other.f == "exit" => {
                over.insert(node.clone());
                // Faults that end after the heal end with the run.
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
