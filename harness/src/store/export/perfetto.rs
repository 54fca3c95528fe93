//! `perfetto`: the JSON trace format that Perfetto and Chrome's tracing open: a track for each node with the requests
//! to it, arrows for frames, and bars for faults.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use serde_json::{Value, json};
use temblor_checkers::faults::{EndedBy, FaultChange, FaultInterval, FaultTimeline};

use super::moments::{Moment, Op, walk};

/// The pid under which the nodes' tracks are listed.
const NODES_PID: u64 = 1;
/// The pid under which the faults are listed.
const FAULTS_PID: u64 = 2;

/// Writes a run as Perfetto reads it.
///
/// # Errors
/// The run can't be read, or the output not be written.
pub(crate) fn perfetto(history: impl Read, trace: Option<impl Read>, out: &mut impl Write) -> io::Result<()> {
    let mut tracks = Tracks {
        out,
        track_ids: BTreeMap::new(),
        faults: FaultTimeline::default(),
        latest_ns: 0,
        is_first_event: true,
    };
    tracks.out.write_all(b"{\"displayTimeUnit\":\"ns\",\"traceEvents\":[\n")?;
    tracks.event(&json!({ "ph": "M", "name": "process_name", "pid": NODES_PID, "args": { "name": "nodes" } }))?;
    tracks.event(&json!({ "ph": "M", "name": "process_name", "pid": FAULTS_PID, "args": { "name": "faults" } }))?;
    walk(history, trace, |moment| tracks.write(moment))?;
    tracks.close()?;
    tracks.out.write_all(b"\n]}\n")
}

/// Writes the events of a Perfetto trace.
struct Tracks<W> {
    out: W,
    /// The track of each node.
    track_ids: BTreeMap<String, u64>,
    faults: FaultTimeline,
    latest_ns: u64,
    is_first_event: bool,
}

impl<W: Write> Tracks<W> {
    fn write(&mut self, moment: Moment) -> io::Result<()> {
        match moment {
            Moment::Op(op) => {
                self.latest_ns = op.time;
                self.end_faults(&op)?;
                match op.process.as_str() {
                    Some("nemesis") if op.f == "run" => self.roles(&op),
                    Some("nemesis") => Ok(()),
                    Some(name) => self.instant(name, &op),
                    None => match op.value["node"].as_str().map(str::to_owned) {
                        Some(name) => self.instant(&name, &op),
                        None => self.instant("clients", &op),
                    },
                }
            }
            Moment::Sent(frame) => {
                let tid = self.track(&frame.from)?;
                let what = frame.what();
                let name = format!("send {what}");
                self.slice(
                    (NODES_PID, tid),
                    (frame.sent, 1_000),
                    (&name, json!({ "line": frame.line, "bytes": frame.bytes })),
                )?;
                if frame.arrived.is_some() {
                    let flow = json!({ "ph": "s", "id": frame.line, "cat": "frame", "name": "frame", "pid": NODES_PID, "tid": tid, "ts": us(frame.sent) });
                    self.event(&flow)?;
                }
                Ok(())
            }
            Moment::Arrived(frame) => {
                let tid = self.track(&frame.to)?;
                let at = frame.arrived.unwrap_or(frame.sent);
                let name = format!("receive {} from {}", frame.key, frame.from);
                self.slice((NODES_PID, tid), (at, 1_000), (&name, json!({ "line": frame.line })))?;
                let flow = json!({ "ph": "f", "bp": "e", "id": frame.line, "cat": "frame", "name": "frame", "pid": NODES_PID, "tid": tid, "ts": us(at) });
                self.event(&flow)
            }
        }
    }

    /// Names the role of each node, and keeps the tracks of a role together.
    fn roles(&mut self, header: &Op) -> io::Result<()> {
        header.roles().try_for_each(|(node, role)| self.named_track(node, &format!("{node} ({role})")).map(drop))
    }

    /// Draws the faults that end with this op.
    fn end_faults(&mut self, op: &Op) -> io::Result<()> {
        for change in op.advance(&mut self.faults) {
            match change {
                FaultChange::Ended(fault, EndedBy::Completion | EndedBy::Resume) | FaultChange::NotApplied(fault) => {
                    self.fault(&fault, op.value.clone())?;
                }
                FaultChange::Ended(fault, _) => self.fault(&fault, Value::Null)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Draws the faults that are still in force at the end.
    fn close(&mut self) -> io::Result<()> {
        std::mem::take(&mut self.faults).in_force().try_for_each(|fault| self.fault(fault, Value::Null))
    }

    /// Draws a fault from its beginning to the latest op.
    fn fault(&mut self, fault: &FaultInterval, evidence: Value) -> io::Result<()> {
        let aim = fault.on.as_ref().map_or_else(String::new, |aim| format!(" on {aim}"));
        let name = format!("{} #{}{aim}", fault.f, fault.id);
        let length = self.latest_ns.saturating_sub(fault.began.time);
        self.slice((FAULTS_PID, fault.id), (fault.began.time, length), (&name, evidence))
    }

    fn instant(&mut self, node: &str, op: &Op) -> io::Result<()> {
        let tid = self.track(node)?;
        let name = if op.process.is_string() { op.what() } else { format!("{}: {}", op.who(), op.what()) };
        let args = json!({ "line": op.index.saturating_add(1), "value": op.value });
        self.event(
            &json!({ "ph": "i", "s": "t", "name": name, "pid": NODES_PID, "tid": tid, "ts": us(op.time), "args": args }),
        )
    }

    fn slice(
        &mut self,
        (pid, tid): (u64, u64),
        (at, length): (u64, u64),
        (name, args): (&str, Value),
    ) -> io::Result<()> {
        self.event(&json!({ "ph": "X", "name": name, "pid": pid, "tid": tid, "ts": us(at), "dur": us(length), "args": { "of": args } }))
    }

    fn track(&mut self, node: &str) -> io::Result<u64> {
        self.named_track(node, node)
    }

    fn named_track(&mut self, node: &str, name: &str) -> io::Result<u64> {
        if let Some(track) = self.track_ids.get(node) {
            return Ok(*track);
        }
        let track = self.track_ids.len() as u64 + 1;
        self.track_ids.insert(node.to_owned(), track);
        self.event(
            &json!({ "ph": "M", "name": "thread_name", "pid": NODES_PID, "tid": track, "args": { "name": name } }),
        )?;
        Ok(track)
    }

    fn event(&mut self, event: &Value) -> io::Result<()> {
        if !std::mem::replace(&mut self.is_first_event, false) {
            self.out.write_all(b",\n")?;
        }
        serde_json::to_writer(&mut self.out, event).map_err(Into::into)
    }
}

/// The format counts in us, with a fraction.
#[allow(clippy::cast_precision_loss, reason = "an f64 holds the nanoseconds of 100 days exactly")]
fn us(ns: u64) -> f64 {
    ns as f64 / 1e3
}
