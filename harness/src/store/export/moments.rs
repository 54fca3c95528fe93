//! Merges the ops and frames of a run into one sequence in the order of time. Each [`Moment`] is an op, a frame that
//! leaves, or a frame that arrives.
//!
//! The history is in the order of time. The trace is in the order in which the proxy finished with each frame, which
//! differs by as long as a frame was held. Frames therefore wait in a heap until the history has reached their time, or
//! has ended.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::io::{self, Read};

use serde::Deserialize;
use serde_json::Value;
use temblor_checkers::faults::{self, FaultChange, FaultOp, FaultTimeline};
use temblor_checkers::op::Kind;
use temblor_checkers::reader::LINE_MAX;

use crate::store::trace::{LineReader, TraceLine};

/// An op as it is written in a line of the history.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub(crate) struct Op {
    /// The op's line, from 0.
    pub index: u64,
    /// ns since the run began.
    pub time: u64,
    /// A node's name, `nemesis`, or the number of a client.
    pub process: Value,
    /// `invoke`, `ok`, `fail`, `info`.
    #[serde(rename = "type")]
    pub kind: String,
    /// What was done.
    pub f: String,
    /// The op's value.
    #[serde(default)]
    pub value: Value,
}

/// A frame as it is written in a line of the trace.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub(crate) struct Frame {
    /// The frame's line, from 1; the first line is the header.
    #[serde(skip)]
    pub line: u64,
    /// When the frame reached the proxy, in ns since the run began.
    #[serde(rename = "in")]
    pub sent: u64,
    /// When the frame left the proxy; `None` if it was lost.
    #[serde(rename = "out")]
    pub arrived: Option<u64>,
    /// The sender.
    pub from: String,
    /// The receiver.
    pub to: String,
    /// The name that the sender gave the frame.
    #[serde(default)]
    pub key: String,
    /// The frame's length.
    #[serde(default)]
    pub bytes: u64,
    /// The outcome, such as `passed` or `dropped`.
    #[serde(rename = "what", default)]
    pub fate: String,
    /// The id of the fault that caused the outcome.
    #[serde(default)]
    pub fault: Option<u64>,
}

/// One event in the merged sequence.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Moment {
    /// An op.
    Op(Op),
    /// A frame leaves its sender.
    Sent(Frame),
    /// A frame arrives at its receiver.
    Arrived(Frame),
}

impl Op {
    /// The op's process in words: `n1`, `client 3`.
    pub(crate) fn who(&self) -> String {
        match &self.process {
            Value::String(name) => name.clone(),
            Value::Number(client) => format!("client {client}"),
            other => other.to_string(),
        }
    }

    /// The type and the common part of an op of the nemesis.
    pub(crate) fn fault(&self) -> Option<(Kind, FaultOp)> {
        if self.process != "nemesis" {
            return None;
        }
        let kind = match self.kind.as_str() {
            "invoke" => Kind::Invoke,
            "ok" => Kind::Ok,
            "fail" => Kind::Fail,
            _ => Kind::Info,
        };
        Some((kind, FaultOp::read(&self.f, &self.value)))
    }

    /// Passes this op to a timeline, and returns what it does to the faults.
    pub(crate) fn advance(&self, timeline: &mut FaultTimeline) -> Vec<FaultChange> {
        if let Some((kind, fault)) = self.fault() {
            return timeline.observe_nemesis(faults::Moment::new(self.index, self.time), kind, &fault);
        }
        match (self.process.as_str(), self.f.as_str()) {
            (Some(node), "exit") => timeline.observe_exit(node),
            (Some(node), "start") => timeline.observe_start(node, self.value["incarnation"].as_u64().unwrap_or(1)),
            _ => Vec::new(),
        }
    }

    /// The op in a parsed line, in which a missing or mistyped field counts as empty.
    pub(crate) fn of(line: &Value) -> Self {
        Self {
            index: line["index"].as_u64().unwrap_or(0),
            time: line["time"].as_u64().unwrap_or(0),
            process: line["process"].clone(),
            kind: line["type"].as_str().unwrap_or_default().to_owned(),
            f: line["f"].as_str().unwrap_or_default().to_owned(),
            value: line["value"].clone(),
        }
    }

    /// The nodes with their roles, role by role, if this is a header that has any.
    pub(super) fn roles(&self) -> impl Iterator<Item = (&str, &str)> {
        let roles = self.value["roles"].as_array().filter(|_| self.index == 0 && self.f == "run");
        roles.into_iter().flatten().flat_map(|role| {
            let nodes = role["nodes"].as_array().into_iter().flatten();
            nodes.filter_map(|node| node.as_str().zip(role["name"].as_str()))
        })
    }

    /// What was done, in words: `deliver 17`.
    pub(crate) fn what(&self) -> String {
        let kind = if self.kind == "info" { String::new() } else { format!("{} ", self.kind) };
        match &self.value {
            Value::Null => format!("{kind}{}", self.f),
            Value::String(text) => format!("{kind}{} {text}", self.f),
            value => format!("{kind}{} {value}", self.f),
        }
    }
}

impl Frame {
    /// Parses a line of the trace, leaving its number at 0; `None` if the line is not a frame.
    fn parse(line: &[u8]) -> Option<Self> {
        let line: TraceLine<'_> = TraceLine::parse(line)?;
        Some(Self {
            line: 0,
            sent: line.sent_ns.number()?,
            arrived: line.arrived_ns.nullable_number()?,
            from: line.from.text()?.to_owned(),
            to: line.to.text()?.to_owned(),
            key: line.key.text_or_empty()?.to_owned(),
            bytes: line.bytes.number_or_zero()?,
            fate: line.outcome.text_or_empty()?.to_owned(),
            fault: line.fault.nullable_number()?,
        })
    }

    /// The frame in words: `relay/17 to n3, dropped by fault 4`.
    pub(crate) fn what(&self) -> String {
        let fate = match (self.fate.as_str(), self.fault) {
            ("passed", _) => String::new(),
            (fate, Some(fault)) => format!(", {fate} by fault {fault}"),
            (fate, None) => format!(", {fate}"),
        };
        format!("{} to {}{fate}", self.key, self.to)
    }
}

/// Walks over all moments of a run in the order of time.
///
/// # Errors
/// A file can't be read, a line of the history is no op, or `each` fails.
pub(crate) fn walk(
    history: impl Read,
    trace: Option<impl Read>,
    mut each: impl FnMut(Moment) -> io::Result<()>,
) -> io::Result<()> {
    let mut frames = trace.map(|trace| Frames { lines: Lines::new(trace), waiting: BinaryHeap::new(), count: 0 });
    let mut lines = Lines::new(history);
    while let Some(line) = lines.next()? {
        let op: Op = serde_json::from_slice(line).map_err(|error| not_an_op(lines.number, &error))?;
        if let Some(frames) = &mut frames {
            frames.pass_on_until(op.time, &mut each)?;
        }
        each(Moment::Op(op))?;
    }
    frames.map_or(Ok(()), |mut frames| frames.pass_on_until(u64::MAX, &mut each))
}

fn not_an_op(line: u64, error: &serde_json::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("line {line} of the history is not an op: {error}"))
}

/// A frame that waits to leave or to arrive. Frames are ordered by their `turn` alone.
struct WaitingFrame {
    turn: Turn,
    frame: Frame,
}

/// A place in the merged sequence. No two frames have the same.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    time: u64,
    end: FrameEnd,
    /// The frame's number in the trace.
    number: u64,
}

/// The two ends of a frame's way. At equal times, arrivals come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FrameEnd {
    Arrival,
    Departure,
}

impl PartialEq for WaitingFrame {
    fn eq(&self, other: &Self) -> bool {
        self.turn == other.turn
    }
}

impl Eq for WaitingFrame {}

impl PartialOrd for WaitingFrame {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for WaitingFrame {
    fn cmp(&self, other: &Self) -> Ordering {
        self.turn.cmp(&other.turn)
    }
}

/// How far lines of the trace may be out of order, in ns. A line is only written once the frame's outcome is known.
const DISORDER_NS: u64 = 10_000_000_000;

/// Reads the trace ahead of the history, and holds its frames until their time has come.
struct Frames<R> {
    lines: Lines<R>,
    waiting: BinaryHeap<Reverse<WaitingFrame>>,
    /// The number of frames that have been read.
    count: u64,
}

impl<R: Read> Frames<R> {
    /// Passes on the frames that left or arrived before an op at `time`. At equal times, arrivals come before the op
    /// that they cause, and departures after it.
    fn pass_on_until(&mut self, time: u64, each: &mut impl FnMut(Moment) -> io::Result<()>) -> io::Result<()> {
        self.read_ahead(time.saturating_add(DISORDER_NS))?;

        let is_due = |Reverse(WaitingFrame { turn, .. }): &Reverse<WaitingFrame>| {
            turn.time < time || (turn.time == time && turn.end == FrameEnd::Arrival) || time == u64::MAX
        };
        while self.waiting.peek().is_some_and(is_due) {
            let Some(Reverse(WaitingFrame { turn, frame })) = self.waiting.pop() else { break };
            if turn.end == FrameEnd::Arrival {
                each(Moment::Arrived(frame))?;
                continue;
            }

            // A frame that has left waits again, for its arrival.
            if let Some(arrived) = frame.arrived {
                let turn = Turn { time: arrived.max(frame.sent), end: FrameEnd::Arrival, ..turn };
                self.waiting.push(Reverse(WaitingFrame { turn, frame: frame.clone() }));
            }
            each(Moment::Sent(frame))?;
        }
        Ok(())
    }

    /// Reads frames until one was sent after `time`.
    fn read_ahead(&mut self, time: u64) -> io::Result<()> {
        while let Some(line) = self.lines.next()? {
            let Some(mut frame) = Frame::parse(line) else { continue };
            self.count += 1;
            frame.line = self.lines.number;
            let sent = frame.sent;
            let turn = Turn { time: sent, end: FrameEnd::Departure, number: self.count };
            self.waiting.push(Reverse(WaitingFrame { turn, frame }));
            if sent > time {
                break;
            }
        }
        Ok(())
    }
}

/// Reads and counts whole lines. A torn line at the end is ignored, and an overlong one is an error.
struct Lines<R> {
    reader: LineReader<R>,
    number: u64,
}

impl<R: Read> Lines<R> {
    fn new(input: R) -> Self {
        Self { reader: LineReader::new(input, LINE_MAX as u64 + 1), number: 0 }
    }

    fn next(&mut self) -> io::Result<Option<&[u8]>> {
        let line = self.reader.next_line()?.unwrap_or_default();
        self.number += 1;

        let is_whole = line.ends_with(b"\n");
        if !is_whole && line.len() > LINE_MAX {
            let message = format!("line {} is longer than {LINE_MAX} bytes", self.number);
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        Ok(is_whole.then_some(line))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_is_too_long_is_not_the_end() {
        let history = " ".repeat(2 * LINE_MAX) + "\n";
        assert!(walk(history.as_bytes(), None::<&[u8]>, |_| Ok(())).is_err());
    }

    #[test]
    fn moments_come_in_the_order_of_time() {
        let op = |index, time| {
            format!("{{\"index\":{index},\"time\":{time},\"process\":\"n1\",\"type\":\"info\",\"f\":\"x\"}}\n")
        };
        let history = format!("{}{}", op(0, 5), op(1, 30));
        let frame = |sent, arrived: &str, key| {
            format!(
                "{{\"in\":{sent},\"out\":{arrived},\"from\":\"n1\",\"to\":\"n2\",\"key\":\"{key}\",\"bytes\":1,\"what\":\"passed\"}}\n"
            )
        };
        let trace = format!(
            "{{\"format\":1,\"f\":\"messages\"}}\n{}{}{}",
            frame(20, "25", "b"),
            frame(1, "40", "a"),
            frame(3, "null", "c")
        );
        let mut order = Vec::new();
        walk(history.as_bytes(), Some(trace.as_bytes()), |moment| {
            order.push(match moment {
                Moment::Op(op) => format!("op {}", op.index),
                Moment::Sent(frame) => format!("sent {}", frame.key),
                Moment::Arrived(frame) => format!("arrived {}", frame.key),
            });
            Ok(())
        })
        .unwrap();
        assert_eq!(order, ["sent a", "sent c", "op 0", "sent b", "arrived b", "op 1", "arrived a"]);
    }
}
