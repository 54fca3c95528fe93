//! Which frames a diagram draws, with their notes: the frames that brought each message that was delivered or should have been,
//! and those that were lost.
//!
//! **Why does the reading begin in the middle of a long trace?** The lines are almost in the order of time, so a binary search
//! finds a moment. Each message of a witness was broadcast at a known time, and no earlier frame carried it.

use super::evidence::{Evidence, OpMeaning};
use super::frames::{Frames, Lost, TracedFrame};
use crate::host::text::counted;

/// The largest difference between the harness's clocks, in ns. The history has the time at which temblor read a node's line;
/// the trace has the time at which a frame passed.
pub const LAG_NS: u64 = 5_000_000;

/// A frame in the drawing.
#[derive(Clone, Debug)]
pub struct Passage {
    /// Its message, if known.
    pub message: Option<u64>,
    /// The sender, as a position in the history's names.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// When it left, ns; never before its message was broadcast.
    pub sent: u64,
    /// When it arrived or was lost, ns.
    pub ended: u64,
    /// Whether it arrived.
    pub arrived: bool,
    /// The delivery that it caused, as a position in [`Evidence::seen`].
    pub delivery: Option<usize>,
    /// The number of the responsible fault in the history.
    pub fault: Option<u64>,
    /// A note for the reader; may be empty.
    pub note: String,
    /// Its content: `m17`, `ack of m17`; empty if unknown.
    pub carries: String,
    /// What delayed or dropped it, in a few words: `dropped by partition 3`; may be empty.
    pub why: String,
}

/// All frames that matter to the nodes of the argument; their senders may have no lane.
pub fn all(evidence: &Evidence, frames: &Frames, concerned: &[usize]) -> Vec<Passage> {
    let concerned = |node: &usize| concerned.contains(node);
    let mut passages = Vec::new();
    for ((message, to), arrived) in &frames.arrived {
        let carrying = carrying(evidence, *message, *to, arrived);
        // How other nodes got it only matters if they forwarded it; then the drawing has their delivery.
        passages.extend(carrying.into_iter().filter(|passage| passage.delivery.is_some() || concerned(to)));
    }
    for ((message, to), lost) in &frames.lost {
        let delivered = deliveries(evidence, *message, *to).next().map_or(u64::MAX, |(_, time)| time);
        // A lost acknowledgement matters to the node that sent it, because the message comes again.
        let matters = |lost: &&Lost| match lost.first.key.starts_with("ack/") {
            true => concerned(&lost.first.from),
            false => concerned(to) && lost.first.sent <= delivered,
        };
        for lost in lost.iter().filter(matters) {
            let again = match lost.count {
                1 => String::new(),
                count => {
                    format!(
                        ", {count} times until {} ms",
                        crate::host::text::time_ms(lost.last).trim_end_matches(" ms")
                    )
                }
            };
            let note = format!("{}{again}", fate(evidence, &lost.first, *message));
            passages.push(passage(evidence, &lost.first, Told { message: Some(*message), delivery: None, note }));
        }
    }
    // Packets arrive all the time, so the last one before a crash says nothing.
    let before = frames.last_before.iter().flatten().filter(|frame| !super::traffic::is_flow(frame)).map(|frame| {
        let name = if frame.body.is_empty() { frame.key.clone() } else { super::body::summary(&frame.body) };
        passage(evidence, frame, Told { message: None, delivery: None, note: format!("{name} arrives") })
    });
    passages.extend(before);
    passages
}

/// The frame that caused each delivery of a message at a node; if the node never delivered it, the first frame that arrived.
fn carrying(evidence: &Evidence, message: u64, to: usize, arrived: &[TracedFrame]) -> Vec<Passage> {
    let mut passages = Vec::new();
    let mut earlier = None;
    for (delivery, time) in deliveries(evidence, message, to) {
        if let Some(frame) = carrier(arrived, earlier, time) {
            let note = manner(evidence, frame, message);
            passages.push(passage(evidence, frame, Told { message: Some(message), delivery: Some(delivery), note }));
            earlier = frame.arrived;
        }
    }
    let own = broadcast(evidence, message).is_some_and(|(node, _)| node == to);
    if let (true, false, Some(frame)) = (passages.is_empty(), own, arrived.first()) {
        let note = manner(evidence, frame, message);
        passages.push(passage(evidence, frame, Told { message: Some(message), delivery: None, note }));
    }
    passages
}

/// The frame that caused a delivery at `by`. For the first delivery, that is the first frame. A node may ignore many more before one
/// makes it deliver again, so then it is the last one; or a repeated frame, if one came at almost the same time.
fn carrier(arrived: &[TracedFrame], earlier: Option<u64>, by: u64) -> Option<&TracedFrame> {
    let mut new = arrived.iter().enumerate().filter(|(_, frame)| frame.arrived > earlier && frame.arrived <= Some(by));
    let weight = |(at, frame): &(usize, &TracedFrame)| {
        let is_repeated = arrived[..*at].iter().any(|first| first.from == frame.from);
        (frame.arrived == Some(by), is_repeated && frame.arrived >= Some(by.saturating_sub(LAG_NS)), frame.arrived)
    };
    let found = if earlier.is_none() { new.next() } else { new.max_by_key(weight) };
    found.map(|(_, frame)| frame)
}

/// The role of a frame in the argument.
struct Told {
    /// Its message.
    message: Option<u64>,
    /// The delivery that it caused.
    delivery: Option<usize>,
    note: String,
}

fn passage(evidence: &Evidence, frame: &TracedFrame, Told { message, delivery, note }: Told) -> Passage {
    let begun = message.and_then(|message| broadcast(evidence, message)).filter(|(node, _)| *node == frame.from);
    let sent = frame.sent.max(begun.map_or(0, |(_, time)| time));
    let ended = frame.arrived.unwrap_or(sent).max(sent);
    let (from, to, arrived) = (frame.from, frame.to, frame.arrived.is_some());
    let (why, ack) = (why(evidence, frame), if frame.key.starts_with("ack/") { "ack of " } else { "" });
    let carries = message.map_or(String::new(), |message| format!("{ack}m{message}"));
    Passage { message, from, to, sent, ended, arrived, delivery, fault: frame.fault, note, carries, why }
}

/// What delayed or dropped a frame; empty if nothing did.
pub fn why(evidence: &Evidence, frame: &TracedFrame) -> String {
    match frame.fate.as_str() {
        "passed" => String::new(),
        "down" => format!("lost: {} is down", evidence.nodes[frame.to]),
        fate => format!("{fate}{}", by_fault(evidence, frame.fault)),
    }
}

/// What happened to a frame that arrived, if anything did.
fn manner(evidence: &Evidence, frame: &TracedFrame, message: u64) -> String {
    let by = by_fault(evidence, frame.fault);
    let kept = frame.arrived.unwrap_or(frame.sent).saturating_sub(frame.sent);
    match frame.fate.as_str() {
        "held" => format!("held {} ms{by}", kept / 1_000_000),
        "delayed" => format!("{} ms late{by}", kept / 1_000_000),
        "doubled" => format!("a second copy{by}"),
        // Its number comes from the leader.
        _ if frame.key.split('/').any(|step| step == "order") => format!("ordered by {}", evidence.nodes[frame.from]),
        _ => match broadcast(evidence, message) {
            Some((node, time)) if node == frame.from && frame.sent > time + LAG_NS => "sent again".to_owned(),
            _ => String::new(),
        },
    }
}

/// How a frame was lost.
fn fate(evidence: &Evidence, frame: &TracedFrame, message: u64) -> String {
    let by = by_fault(evidence, frame.fault);
    if frame.key.starts_with("ack/") {
        return format!("{} {}{by}", frame.key, frame.fate);
    }
    match frame.fate.as_str() {
        "down" => format!("m{message} lost: {} is down", evidence.nodes[frame.to]),
        "reset" => format!("m{message} lost in a reset{by}"),
        fate => format!("m{message} {fate}{by}"),
    }
}

fn by_fault(evidence: &Evidence, id: Option<u64>) -> String {
    let Some(id) = id else { return String::new() };
    let known = evidence.faults.iter().find(|fault| fault.id == id);
    format!(" by {}", known.map_or_else(|| format!("fault {id}"), super::faults::FaultSpan::name))
}

/// The broadcast of a message: the node and the time, in ns.
pub fn broadcast(evidence: &Evidence, message: u64) -> Option<(usize, u64)> {
    let found = evidence.seen.iter().find(|seen| seen.what == OpMeaning::Broadcast(message))?;
    Some((found.node?, found.time))
}

/// The deliveries of a message at a node: their positions in [`Evidence::seen`], and their times, in ns.
pub fn deliveries(evidence: &Evidence, message: u64, node: usize) -> impl Iterator<Item = (usize, u64)> {
    let seen = evidence.seen.iter().enumerate();
    let here = seen.filter(move |(_, seen)| seen.what == OpMeaning::Deliver(message) && seen.node == Some(node));
    here.map(|(at, seen)| (at, seen.time))
}

/// `4 messages`, for notes.
pub fn frames(count: u64) -> String {
    counted(count, "message", "messages")
}

#[cfg(test)]
mod tests {
    use super::{TracedFrame, carrier};

    #[test]
    fn a_second_delivery_comes_from_the_repeated_frame_and_not_from_an_earlier_relay() {
        let frames = [(0, 1), (1, 2), (0, 70), (2, 71)].map(|(from, ms)| TracedFrame {
            from,
            arrived: Some(ms * 1_000_000),
            ..TracedFrame::default()
        });
        assert_eq!(carrier(&frames, None, 3_000_000), Some(&frames[0]));
        assert_eq!(carrier(&frames, frames[0].arrived, 72_000_000), Some(&frames[2]));
    }
}
