//! The rows of what nodes and clients did.

use temblor_checkers::status::ProcessStatus;

use super::super::evidence::{Evidence, OpMeaning, RelevantOp};
use super::super::faults::FaultSpan;
use super::super::passage::Passage;
use super::super::{Mark, Row, Sort, lanes, passage};
use super::{Draft, Entry, Origin};
use crate::host::sort::SortCold;
use crate::host::text::{clipped, harmless};

/// The width of the name of an action without a mark, in columns.
const WORD_MAX: usize = 12;
/// The most named events to show.
const EVENTS_MAX: usize = 5;

impl Draft<'_> {
    /// Adds a row for each op that is a step, has the same messages, or starts or ends a node in the drawing.
    pub(super) fn add_ops(&mut self) {
        let (first, last) = self.window();
        for (at, seen) in self.evidence.seen.iter().enumerate() {
            let step = self.step(seen.index);
            let lane = seen.node.and_then(|node| self.lane(node));
            // The broadcast of a message is always interesting, however long ago it was, and so is the node that led.
            let origin = matches!(seen.what, OpMeaning::Broadcast(_) | OpMeaning::Leads(_)) && seen.time < first;
            let within = origin || (first..=last).contains(&seen.time) || seen.time < first && self.is_of_blamed(at);
            if step.is_none() && (lane.is_none() || !within || !self.is_context(seen)) {
                continue;
            }
            let mut row = Row { time: seen.time, step, ..Row::default() };
            row.marks = self.marks(seen, lane);
            row.note = self.note(seen, step);
            row.wrong = step.is_some() && self.is_wrong(seen);
            self.entries.push(Entry { origin: Origin::Op(at), row });
        }
    }

    /// Adds rows for the named events of the nodes in the drawing that are nearest to a step.
    pub(super) fn add_events(&mut self) {
        let named = self.evidence.seen.iter().enumerate().filter_map(|(at, seen)| match &seen.what {
            OpMeaning::Other(name) if self.step(seen.index).is_none() => {
                Some((at, seen.time, self.lane(seen.node?)?, name))
            }
            _ => None,
        });
        let mut named: Vec<_> = named.collect();
        named.sort_cold_by_key(|(_, time, ..)| self.distance_ns(*time));
        for (at, time, lane, name) in named.into_iter().take(EVENTS_MAX) {
            let marks = vec![Mark { lane, sort: Sort::Other, label: String::new() }];
            let row = Row { time, marks, note: format!("event: {name}"), ..Row::default() };
            self.entries.push(Entry { origin: Origin::Op(at), row });
        }
    }

    /// Whether an op that is not a step helps the reader: a delivery does if the node forwarded the message.
    fn is_context(&self, seen: &RelevantOp) -> bool {
        match &seen.what {
            OpMeaning::Deliver(message) => {
                let passed_on = |way: &Passage| Some(way.from) == seen.node && way.message == Some(*message);
                let own = passage::broadcast(self.evidence, *message).is_some_and(|(node, _)| Some(node) == seen.node);
                !own && self.passages.iter().any(passed_on)
            }
            OpMeaning::Starts(incarnation) => *incarnation > 1,
            OpMeaning::Leads(_) => lanes::is_about_requests(self.witness),
            OpMeaning::Broadcast(_) | OpMeaning::Exits(_) => true,
            _ => false,
        }
    }

    fn marks(&self, seen: &RelevantOp, lane: Option<usize>) -> Vec<Mark> {
        let (sort, label) = match &seen.what {
            OpMeaning::Broadcast(message) => (Sort::Broadcast, format!("m{message}")),
            OpMeaning::Deliver(message) => (Sort::Delivery, format!("m{message}")),
            OpMeaning::Client(message) => {
                (Sort::Client, message.map_or(String::new(), |message| format!("m{message}")))
            }
            OpMeaning::Leads(term) => (Sort::Leader, format!("term {term}")),
            OpMeaning::Starts(_) => (Sort::Start, String::new()),
            OpMeaning::Exits(_) => (Sort::End, String::new()),
            OpMeaning::Other(f) => (Sort::Other, clipped(&harmless(f), WORD_MAX)),
            OpMeaning::Drained => return self.balance(),
        };
        lane.map(|lane| Mark { lane, sort, label }).into_iter().collect()
    }

    /// At the end of the judgement: which nodes have the message, and which don't.
    fn balance(&self) -> Vec<Mark> {
        let [message] = self.witness.messages.as_slice() else { return Vec::new() };
        let mut marks = Vec::new();
        for (lane, node) in self.lanes.iter().enumerate() {
            let has = self.has(*node, *message);
            if !self.is_down(*node) && !self.roster.is_backend(*node) {
                let sort = if has { Sort::Has } else { Sort::Lacks };
                marks.push(Mark { lane, sort, label: String::new() });
            }
        }
        marks
    }

    fn note(&self, seen: &RelevantOp, step: Option<usize>) -> String {
        if let OpMeaning::Exits(status) = &seen.what {
            return self.ended_by(seen).map_or_else(|| format!("exits by itself: {status}"), ended);
        }
        match (&seen.what, step) {
            (OpMeaning::Starts(_), None) => self.start(seen),
            (OpMeaning::Drained, _) => "in the end".to_owned(),
            (OpMeaning::Client(_), Some(step)) => {
                format!("{} {}", self.witness.steps[step - 1].process, self.witness.steps[step - 1].what)
            }
            (_, Some(step)) => self.witness.steps[step - 1].what.clone(),
            (OpMeaning::Broadcast(message), _) => format!("broadcasts m{message}"),
            (OpMeaning::Deliver(message), _) => format!("delivers m{message}"),
            (OpMeaning::Leads(term), _) => format!("leads term {term}"),
            _ => String::new(),
        }
    }

    /// The fault that ended a node's life, if this op is such an end.
    pub(super) fn ended_by(&self, seen: &RelevantOp) -> Option<&FaultSpan> {
        let OpMeaning::Exits(status) = &seen.what else { return None };
        let Evidence { faults, kills, .. } = self.evidence;
        let own = faults.iter().filter(|fault| fault.f == "kill" && fault.node == seen.node);
        let of_many = kills.iter().rev().find(|kill| Some(kill.node) == seen.node && kill.index < seen.index);
        let of_many = of_many.and_then(|kill| Some((kill.index, faults.iter().find(|fault| fault.name() == kill.of)?)));
        let all = own.map(|fault| (fault.began.0, fault)).chain(of_many).filter(|(index, _)| *index < seen.index);
        all.max_by_key(|(index, _)| *index)
            .map(|(_, fault)| fault)
            .filter(|_| status.is_empty() || ProcessStatus::parse(status) == ProcessStatus::KILLED)
    }

    /// What is wrong at a step: what the node did to break the property, or failed to do.
    fn is_wrong(&self, seen: &RelevantOp) -> bool {
        let guilty = seen.node.is_some_and(|node| Some(&self.evidence.nodes[node]) == self.witness.node.as_ref());
        match seen.what {
            OpMeaning::Drained => true,
            // The last step may be mere evidence.
            OpMeaning::Client(_)
                if temblor_checkers::isolation::is_level(self.property)
                    || self.witness.bars.iter().any(|bar| bar.is_wrong) =>
            {
                self.witness.bars.iter().any(|bar| bar.is_wrong && bar.lines.contains(&seen.index))
            }
            OpMeaning::Client(_) => {
                lanes::is_about_requests(self.witness) && Some(seen.index) == self.witness.steps.last().map(|s| s.index)
            }
            OpMeaning::Broadcast(_) | OpMeaning::Starts(_) => false,
            // The first of two deliveries of the same message is correct.
            OpMeaning::Deliver(_) if self.witness.shape == "duplicate" => {
                self.witness.steps.iter().all(|s| s.index <= seen.index)
            }
            _ => guilty,
        }
    }
}

/// How a fault ended a node's life, with its evidence.
fn ended(fault: &FaultSpan) -> String {
    let how = match fault.f.as_str() {
        "kill" => "killed".to_owned(),
        "shutdown" => format!("stopped by {} {}", fault.name(), fault.result).trim_end().to_owned(),
        _ if fault.is_change => format!("stops for {}", fault.name()),
        _ => format!("killed by {}", fault.name()),
    };
    if fault.damage.is_empty() { how } else { format!("{how}, which {}", fault.damage) }
}
