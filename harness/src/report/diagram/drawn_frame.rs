//! Chooses the frames that the diagram of a violation draws, and writes their notes. Each becomes a [`DrawnFrame`].
//!
//! A broadcast message travels in many frames. The diagram needs the one that led to each delivery, the first that
//! reached a node that never delivered it, and those that were lost. [`Frames`] has the candidates from the trace, and
//! [`HistoryExcerpt`] the relevant ops and faults from the history.
//!
//! A frame's `key` is its sender's name for it: `relay/17` carries message 17, and `ack/relay/17` acknowledges that.

use super::evidence::{HistoryExcerpt, OpMeaning};
use super::frames::{Frames, Lost, TracedFrame};
use crate::host::text::{counted, time_ms};

/// How far the history's time of an event may be from the trace's, in ns. The history has the time at which temblor
/// read a node's line; the trace has the time at which a frame passed.
pub(crate) const LAG_NS: u64 = 5_000_000;

/// A frame's way from its sender to its receiver, which the diagram draws as an arrow.
#[derive(Clone, Debug)]
pub(crate) struct DrawnFrame {
    /// The broadcast message in the frame, if known.
    pub message: Option<u64>,
    /// The sender, as a position in the history's names.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// When the frame left, in ns; never before its message was broadcast.
    pub sent: u64,
    /// When the frame arrived or was lost, in ns.
    pub ended: u64,
    /// Whether the frame arrived.
    pub arrived: bool,
    /// The delivery that the frame caused, as a position in the history's relevant ops.
    pub delivery: Option<usize>,
    /// The number of the responsible fault in the history.
    pub fault: Option<u64>,
    /// A note for the reader; may be empty.
    pub note: String,
    /// The content: `m17`, `ack of m17`; empty if unknown.
    pub carries: String,
    /// What delayed or dropped the frame, in a few words: `dropped by partition #3`; may be empty.
    pub why: String,
}

/// All frames that matter to the `concerned` nodes, which the violation is about. Their senders may not be drawn.
pub(super) fn all(history: &HistoryExcerpt, frames: &Frames, concerned: &[usize]) -> Vec<DrawnFrame> {
    let mut drawn = Vec::new();
    for ((message, to), arrived) in &frames.arrived {
        let arrivals = arrivals_to_draw(history, *message, *to, arrived);
        // How other nodes got it only matters if they forwarded it; then the drawing has their delivery.
        drawn.extend(arrivals.into_iter().filter(|frame| frame.delivery.is_some() || concerned.contains(to)));
    }
    for ((message, to), lost) in &frames.lost {
        let delivered_ns = deliveries(history, *message, *to).next().map_or(u64::MAX, |(_, time)| time);
        for lost in lost {
            // A lost acknowledgement matters to the node that sent it, because the message comes again. A lost message
            // matters to its receiver, until that has delivered it.
            let matters = if lost.first.key.starts_with("ack/") {
                concerned.contains(&lost.first.from)
            } else {
                concerned.contains(to) && lost.first.sent <= delivered_ns
            };
            if matters {
                drawn.push(lost_frame(history, lost, *message));
            }
        }
    }

    // Add the last frame before each unexplained event, such as a crash. Flows of raw packets are left out: they
    // arrive all the time, so the last one says nothing.
    for frame in frames.last_before.iter().flatten().filter(|frame| !frame.is_flow()) {
        let name = if frame.body.is_empty() { frame.key.clone() } else { super::body::summary(&frame.body) };
        let note = format!("{name} arrives");
        drawn.push(annotated(history, frame, Annotation { message: None, delivery: None, note }));
    }
    drawn
}

/// One arrow for all copies of a message that were lost in the same way.
fn lost_frame(history: &HistoryExcerpt, lost: &Lost, message: u64) -> DrawnFrame {
    let mut note = loss_note(history, &lost.first, message);
    if lost.count != 1 {
        note += &format!(", {} times until {} ms", lost.count, time_ms(lost.last).trim_end_matches(" ms"));
    }
    annotated(history, &lost.first, Annotation { message: Some(message), delivery: None, note })
}

/// The frame that caused each delivery of a message at a node; if there is none, the first frame that arrived.
fn arrivals_to_draw(history: &HistoryExcerpt, message: u64, to: usize, arrived: &[TracedFrame]) -> Vec<DrawnFrame> {
    let mut drawn = Vec::new();
    let mut previous_cause_ns = None;
    for (delivery, time) in deliveries(history, message, to) {
        if let Some(frame) = causing_frame(arrived, previous_cause_ns, time) {
            let note = arrival_note(history, frame, message);
            drawn.push(annotated(
                history,
                frame,
                Annotation { message: Some(message), delivery: Some(delivery), note },
            ));
            previous_cause_ns = frame.arrived;
        }
    }
    // The node that broadcast the message needs no frame to have it.
    let is_origin = broadcast(history, message).is_some_and(|(node, _)| node == to);
    if drawn.is_empty()
        && !is_origin
        && let Some(frame) = arrived.first()
    {
        let note = arrival_note(history, frame, message);
        drawn.push(annotated(history, frame, Annotation { message: Some(message), delivery: None, note }));
    }
    drawn
}

/// The frame that caused the delivery at `delivery_ns`. `previous_cause_ns` is when the cause of the node's previous
/// delivery of the same message arrived.
fn causing_frame(arrived: &[TracedFrame], previous_cause_ns: Option<u64>, delivery_ns: u64) -> Option<&TracedFrame> {
    let mut candidates = arrived
        .iter()
        .enumerate()
        .filter(|(_, frame)| frame.arrived > previous_cause_ns && frame.arrived <= Some(delivery_ns));
    if previous_cause_ns.is_none() {
        return candidates.next().map(|(_, frame)| frame);
    }

    // A node may ignore many copies before one makes it deliver again. Prefer one that arrived at that very time, then
    // a sender's repetition that arrived just before, then the latest.
    let likeliest = candidates.max_by_key(|(at, frame)| {
        let is_repeated = arrived[..*at].iter().any(|first| first.from == frame.from);
        (
            frame.arrived == Some(delivery_ns),
            is_repeated && frame.arrived >= Some(delivery_ns.saturating_sub(LAG_NS)),
            frame.arrived,
        )
    });
    likeliest.map(|(_, frame)| frame)
}

/// The fields of a [`DrawnFrame`] that its frame doesn't determine.
struct Annotation {
    message: Option<u64>,
    delivery: Option<usize>,
    note: String,
}

/// Turns a frame of the trace into one to draw.
fn annotated(
    history: &HistoryExcerpt,
    frame: &TracedFrame,
    Annotation { message, delivery, note }: Annotation,
) -> DrawnFrame {
    // The history may record a broadcast after its frame passed, but an arrow must not begin before it.
    let begun = message.and_then(|message| broadcast(history, message)).filter(|(node, _)| *node == frame.from);
    let sent = frame.sent.max(begun.map_or(0, |(_, time)| time));
    let ended = frame.arrived.unwrap_or(sent).max(sent);
    let ack = if frame.key.starts_with("ack/") { "ack of " } else { "" };
    DrawnFrame {
        message,
        from: frame.from,
        to: frame.to,
        sent,
        ended,
        arrived: frame.arrived.is_some(),
        delivery,
        fault: frame.fault,
        note,
        carries: message.map_or(String::new(), |message| format!("{ack}m{message}")),
        why: why(history, frame),
    }
}

/// What delayed or dropped a frame; empty if nothing did.
pub(crate) fn why(history: &HistoryExcerpt, frame: &TracedFrame) -> String {
    match frame.fate.as_str() {
        "passed" => String::new(),
        "down" => format!("lost: {} is down", history.nodes[frame.to]),
        fate => format!("{fate}{}", by_fault(history, frame.fault)),
    }
}

/// What happened to a frame that arrived, if anything did.
fn arrival_note(history: &HistoryExcerpt, frame: &TracedFrame, message: u64) -> String {
    let by = by_fault(history, frame.fault);
    let delay_ns = frame.arrived.unwrap_or(frame.sent).saturating_sub(frame.sent);
    match frame.fate.as_str() {
        "held" => format!("held {} ms{by}", delay_ns / 1_000_000),
        "delayed" => format!("{} ms late{by}", delay_ns / 1_000_000),
        "doubled" => format!("a second copy{by}"),
        // In an `order` frame, the leader gives the message its sequence number.
        _ if frame.key.split('/').any(|step| step == "order") => format!("ordered by {}", history.nodes[frame.from]),
        _ => match broadcast(history, message) {
            Some((node, time)) if node == frame.from && frame.sent > time + LAG_NS => "sent again".to_owned(),
            _ => String::new(),
        },
    }
}

/// How a frame was lost.
fn loss_note(history: &HistoryExcerpt, frame: &TracedFrame, message: u64) -> String {
    let by = by_fault(history, frame.fault);
    if frame.key.starts_with("ack/") {
        return format!("{} {}{by}", frame.key, frame.fate);
    }
    match frame.fate.as_str() {
        "down" => format!("m{message} lost: {} is down", history.nodes[frame.to]),
        "reset" => format!("m{message} lost in a reset{by}"),
        fate => format!("m{message} {fate}{by}"),
    }
}

/// The suffix ` by partition #3`; empty without a fault.
fn by_fault(history: &HistoryExcerpt, id: Option<u64>) -> String {
    let Some(id) = id else { return String::new() };
    let fault = history.faults.iter().find(|fault| fault.id == id);
    format!(" by {}", fault.map_or_else(|| format!("fault {id}"), super::faults::FaultSpan::name))
}

/// The broadcast of a message: the node and the time, in ns.
pub(super) fn broadcast(history: &HistoryExcerpt, message: u64) -> Option<(usize, u64)> {
    let op = history.ops().iter().find(|op| op.what == OpMeaning::Broadcast(message))?;
    Some((op.node?, op.time))
}

/// The deliveries of a message at a node: their positions in the history's relevant ops, and their times, in ns.
pub(super) fn deliveries(history: &HistoryExcerpt, message: u64, node: usize) -> impl Iterator<Item = (usize, u64)> {
    let ops = history.ops().iter().enumerate();
    let at_node = ops.filter(move |(_, op)| op.what == OpMeaning::Deliver(message) && op.node == Some(node));
    at_node.map(|(at, op)| (at, op.time))
}

/// A number of frames for a note: `4 messages`.
pub(super) fn frames(count: u64) -> String {
    counted(count, "message", "messages")
}

#[cfg(test)]
mod tests {
    use super::{TracedFrame, causing_frame};

    #[test]
    fn a_second_delivery_comes_from_the_repeated_frame_and_not_from_an_earlier_relay() {
        let frames = [(0, 1), (1, 2), (0, 70), (2, 71)].map(|(from, ms)| TracedFrame {
            from,
            arrived: Some(ms * 1_000_000),
            ..TracedFrame::default()
        });
        assert_eq!(causing_frame(&frames, None, 3_000_000), Some(&frames[0]));
        assert_eq!(causing_frame(&frames, frames[0].arrived, 72_000_000), Some(&frames[2]));
    }
}
