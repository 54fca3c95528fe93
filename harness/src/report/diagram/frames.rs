//! Finds the frames in the trace that carried the broadcast messages of a witness. The diagram draws them as arrows.
//!
//! A sender names each frame with a key. A frame belongs to a message if its key ends with the message's number
//! (`relay/17`) and it is not an acknowledgement (`ack/relay/17`). If no frame has such a key, the diagram shows the
//! [traffic](super::traffic) instead.
//!
//! The trace has a line of JSON for each frame, with the times at which it entered and left the proxy:
//! `{"in":3,"out":4,"from":"a","to":"b","key":"send/1","bytes":9,"what":"passed"}`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;

use crate::store::trace::{LineReader, TraceLine, peek_key, peek_sent_ns};

/// The most arrived frames to keep for each message and receiver.
const ARRIVALS_MAX: usize = 64;
/// The longest line of a trace; longer ones are skipped.
const LINE_MAX: u64 = 1 << 16;
/// The precision of a search in a trace, in bytes: a few lines.
const SEARCH_PRECISION: u64 = 1 << 16;
/// How far to read beyond the times of interest, in ns: lines are ordered by arrival or loss, not by sending.
const SLACK_NS: u64 = 1_000_000_000;
/// How long a process may take from a fatal frame to its exit, in ns.
const EXIT_LAG_NS: u64 = 50_000_000;

/// What to look for in a trace.
#[derive(Debug, Default)]
pub(crate) struct Sought {
    /// The messages.
    pub messages: BTreeSet<u64>,
    /// Nodes and times, in ns: find the last frame that arrived at the node by then.
    pub last_before: Vec<(usize, u64)>,
    /// Whether lost acknowledgements matter too: without one, the sender can't know that its message arrived.
    pub acknowledgements: bool,
    /// The latest time that matters, in ns.
    pub until: u64,
}

/// One frame.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TracedFrame {
    /// The sender, as a position in the history's names.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// The frame's key.
    pub key: String,
    /// When the frame reached the proxy, in ns.
    pub sent: u64,
    /// When the frame left the proxy, in ns; `None` if it was lost.
    pub arrived: Option<u64>,
    /// The outcome: `passed`, `dropped`, `held`, `delayed`, `doubled`, `down` or `reset`.
    pub fate: String,
    /// The number of the responsible fault in the history.
    pub fault: Option<u64>,
    /// The length of the frame.
    pub bytes: u64,
    /// The beginning of the body; empty if the sender gave the frame a key.
    pub body: String,
}

/// Frames with the same message, sender and receiver that were lost for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lost {
    /// The first of them.
    pub first: TracedFrame,
    /// How many.
    pub count: u64,
    /// When the last of them was sent, ns.
    pub last: u64,
}

/// The frames that a search of the trace has found.
#[derive(Clone, Debug, Default)]
pub(crate) struct Frames {
    /// The frames that arrived, by message and receiver, in the order of the trace.
    pub arrived: BTreeMap<(u64, usize), Vec<TracedFrame>>,
    /// The frames that were lost, by message and receiver.
    pub lost: BTreeMap<(u64, usize), Vec<Lost>>,
    /// The frame that was found for each entry of [`Sought::last_before`].
    pub last_before: Vec<Option<TracedFrame>>,
}

/// The message types (a key's text before its number) whose number is a term, ballot, view or epoch, not a message.
const TERM_MESSAGE_TYPES: &[&str] = &[
    "request-vote",
    "vote",
    "request-pre-vote",
    "pre-vote",
    "heartbeat",
    "heard",
    "1a",
    "1b",
    "2a",
    "2b",
    "p1a",
    "p1b",
    "start-view-change",
    "do-view-change",
    "start-view",
    "recovery",
    "recovery-response",
    "notification",
    "settled",
    "cepoch",
    "newepoch",
    "ack-e",
    "ack-ld",
    "commit-ld",
    "ping",
];

/// The content of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FrameContent {
    Message(u64),
    Acknowledgement(u64),
    /// A frame of an election or of consensus, which is about a term.
    Consensus,
}

/// Reads a trace; `nodes` are the names in the history. Skips all lines that are not frames between these nodes.
pub(crate) fn read(input: impl Read, nodes: &[String], sought: &Sought) -> io::Result<Frames> {
    let names: BTreeMap<&str, usize> = nodes.iter().enumerate().map(|(at, name)| (name.as_str(), at)).collect();
    let mut frames = Frames { last_before: vec![None; sought.last_before.len()], ..Frames::default() };
    let mut reader = LineReader::new(input, LINE_MAX);
    while let Some(line) = reader.next_line()? {
        if peek_sent_ns(line).is_some_and(|sent| sent > sought.until.saturating_add(SLACK_NS)) {
            break;
        }

        // Most lines are about other messages, and their keys show that without a full parse.
        let content = peek_key(line)
            .and_then(|key| FrameContent::of_key(&key))
            .filter(|content| content.concerns(&sought.messages));
        if content.is_none() && sought.last_before.is_empty() {
            continue;
        }

        let Some(frame) = parse_frame(line, |name| names.get(name).copied()) else { continue };
        frames.update_last_before(&frame, sought);
        match content {
            Some(FrameContent::Message(message)) => frames.record(frame, message),
            Some(FrameContent::Acknowledgement(message)) if sought.acknowledgements && frame.arrived.is_none() => {
                frames.record(frame, message);
            }
            _ => {}
        }
    }
    Ok(frames)
}

/// Passes on every frame between these nodes, in the order of the trace, until `visit` returns false.
///
/// # Errors
/// The trace can't be read.
pub(crate) fn each(input: impl Read, nodes: &[String], mut visit: impl FnMut(TracedFrame) -> bool) -> io::Result<()> {
    let mut reader = LineReader::new(input, LINE_MAX);
    while let Some(line) = reader.next_line()? {
        let Some(frame) = parse_frame(line, |name| nodes.iter().position(|node| node == name)) else { continue };
        if !visit(frame) {
            break;
        }
    }
    Ok(())
}

/// The byte offset at which to start reading for the frames from this time on, in ns. The lines are almost in the order
/// of time, so this is a binary search.
///
/// # Errors
/// The file can't be read.
pub(crate) fn begin(file: &File, from: u64) -> io::Result<u64> {
    let from = from.saturating_sub(SLACK_NS);
    let mut low = 0;
    let mut high = file.metadata()?.len();

    // All lines before `low` are older.
    while high - low > SEARCH_PRECISION {
        let middle = low + (high - low) / 2;
        match first_line_from(file, middle)? {
            Some((line, ended_ns)) if ended_ns < from => low = line,
            _ => high = middle,
        }
    }
    Ok(low)
}

/// The first line from a position on: where it begins, and when its frame arrived or was lost, in ns.
fn first_line_from(file: &File, offset: u64) -> io::Result<Option<(u64, u64)>> {
    let mut bytes = vec![0; SEARCH_PRECISION as usize];
    let count = file.read_at(&mut bytes, offset)?;
    let line_start = if offset == 0 { Some(0) } else { memchr::memchr(b'\n', &bytes[..count]).map(|at| at + 1) };
    let Some(line_start) = line_start else { return Ok(None) };
    // Only the times matter here, so any node's name is accepted.
    let frame = bytes[line_start..count].split(|byte| *byte == b'\n').find_map(|line| parse_frame(line, |_| Some(0)));
    Ok(frame.map(|frame| (offset + line_start as u64, frame.arrived.unwrap_or(frame.sent).max(frame.sent))))
}

/// Parses a line of the trace; `None` if it is damaged, or names a node that `find_node` doesn't know.
fn parse_frame(line: &[u8], find_node: impl Fn(&str) -> Option<usize>) -> Option<TracedFrame> {
    let line = TraceLine::<String>::parse(line)?;
    Some(TracedFrame {
        from: find_node(line.from.text()?)?,
        to: find_node(line.to.text()?)?,
        key: line.key.text()?.to_owned(),
        sent: line.sent_ns.number()?,
        arrived: line.arrived_ns.nullable_number()?,
        fate: line.outcome.text()?.to_owned(),
        fault: line.fault.nullable_number()?,
        bytes: line.bytes.number_or_zero()?,
        body: line.body,
    })
}

/// The lower port in the key of a flow, such as `tcp 41000>2380`.
pub(super) fn flow_port(key: &str) -> Option<u16> {
    let (from, to) = key.split_once(' ')?.1.split_once('>')?;
    Some(from.parse::<u16>().ok()?.min(to.parse().ok()?))
}

impl FrameContent {
    fn of_key(key: &str) -> Option<Self> {
        let (message_type, number) = key.rsplit_once('/')?;
        let number = number.parse().ok()?;
        // A key with two numbers has a term and a log index, so it names no message either.
        if TERM_MESSAGE_TYPES.contains(&message_type) || message_type.split('/').any(|part| part.parse::<u64>().is_ok())
        {
            return Some(FrameContent::Consensus);
        }
        let acknowledges = message_type.split('/').any(|part| part == "ack");
        Some(if acknowledges { FrameContent::Acknowledgement(number) } else { FrameContent::Message(number) })
    }

    /// Whether the frame carries or acknowledges one of these messages.
    fn concerns(self, messages: &BTreeSet<u64>) -> bool {
        match self {
            Self::Message(message) | Self::Acknowledgement(message) => messages.contains(&message),
            Self::Consensus => false,
        }
    }
}

impl TracedFrame {
    /// The message or value that the frame's key names.
    pub(crate) fn message(&self) -> Option<u64> {
        match FrameContent::of_key(&self.key)? {
            FrameContent::Message(message) => Some(message),
            FrameContent::Acknowledgement(_) | FrameContent::Consensus => None,
        }
    }

    /// Whether this line of the trace stands for a flow of packets, and not for one message.
    pub(super) fn is_flow(&self) -> bool {
        flow_port(&self.key).is_some()
    }

    /// Whether two lost frames have the same sender, content and reason.
    fn is_same_loss(&self, other: &Self) -> bool {
        self.from == other.from
            && FrameContent::of_key(&self.key) == FrameContent::of_key(&other.key)
            && self.fate == other.fate
            && self.fault == other.fault
    }

    /// How likely this frame is to have caused what its receiver did at `time`; greater is likelier.
    ///
    /// An arrival at that very time is best. Next comes a recent frame that a fault touched, because a real process
    /// takes a moment to die. Otherwise the latest arrival wins.
    fn likelihood(&self, time: u64) -> impl Ord {
        let was_just_hit = self.fault.is_some() && self.arrived >= Some(time.saturating_sub(EXIT_LAG_NS));
        (self.arrived == Some(time), was_just_hit, self.arrived)
    }
}

impl Frames {
    /// Records a frame that carried or acknowledged `message`.
    fn record(&mut self, frame: TracedFrame, message: u64) {
        let message_and_receiver = (message, frame.to);
        if frame.arrived.is_some() {
            let arrived = self.arrived.entry(message_and_receiver).or_default();
            if arrived.len() < ARRIVALS_MAX {
                arrived.push(frame);
            }
            return;
        }

        let lost = self.lost.entry(message_and_receiver).or_default();
        match lost.iter_mut().find(|lost| lost.first.is_same_loss(&frame)) {
            Some(lost) => {
                lost.count += 1;
                lost.last = frame.sent;
            }
            None => lost.push(Lost { last: frame.sent, first: frame, count: 1 }),
        }
    }

    /// Puts a frame into each entry of `last_before` for which it is the best candidate so far.
    fn update_last_before(&mut self, frame: &TracedFrame, sought: &Sought) {
        let Some(arrived) = frame.arrived else { return };
        for ((node, before), last) in sought.last_before.iter().zip(&mut self.last_before) {
            let is_candidate = *node == frame.to && arrived <= *before;
            if is_candidate && last.as_ref().is_none_or(|last| last.likelihood(*before) <= frame.likelihood(*before)) {
                *last = Some(frame.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_of_a_frame_is_the_number_at_the_end_of_its_key() {
        for (key, content) in [
            ("relay/17", Some(FrameContent::Message(17))),
            ("fifo/relay/17", Some(FrameContent::Message(17))),
            ("ack/relay/17", Some(FrameContent::Acknowledgement(17))),
            ("vote/17", Some(FrameContent::Consensus)),
            ("append/3/17", Some(FrameContent::Consensus)),
            ("545aa8c54f55b7f1", None),
            ("relay/", None),
        ] {
            assert_eq!(FrameContent::of_key(key), content, "{key}");
        }
    }

    #[test]
    fn a_long_trace_is_entered_shortly_before_the_time_that_matters() {
        let mut file = tempfile::tempfile().unwrap();
        let line = |at: u64| {
            let sent = at * 1_000_000;
            let out = at * 1_000_000 + 500_000;
            format!(
                "{{\"in\":{sent},\"out\":{out},\"from\":\"a\",\"to\":\"b\",\"key\":\"send/{at}\",\"bytes\":9,\"what\":\"passed\"}}\n"
            )
        };
        let lines: Vec<String> = (0..20_000).map(line).collect();
        std::io::Write::write_all(&mut file, lines.concat().as_bytes()).unwrap();
        let offset = |at: usize| lines[..at].iter().map(|line| line.len() as u64).sum::<u64>();
        assert_eq!(begin(&file, 0).unwrap(), 0);
        for at in [2_000, 10_000, 19_999] {
            let found = begin(&file, at * 1_000_000).unwrap();
            let earliest = offset(at as usize - 1_000);
            assert!(found <= earliest && earliest - found <= 2 * SEARCH_PRECISION, "{at}: {found}, {earliest}");
        }
        assert!(begin(&file, u64::MAX).unwrap() >= offset(20_000) - 2 * SEARCH_PRECISION);
    }

    #[test]
    fn frames_that_were_lost_alike_are_counted_together() {
        let lines = [(1, "null", "dropped"), (2, "null", "dropped"), (3, "4", "passed")].map(|(sent, out, what)| {
            format!("{{\"in\":{sent},\"out\":{out},\"from\":\"a\",\"to\":\"b\",\"key\":\"send/1\",\"bytes\":9,\"what\":\"{what}\"}}\n")
        });
        let sought =
            Sought { messages: BTreeSet::from([1]), last_before: vec![(1, 4)], until: 10, ..Sought::default() };
        let names = ["a".to_owned(), "b".to_owned()];
        let found = read(format!("garbage\n{}", lines.concat()).as_bytes(), &names, &sought).unwrap();
        assert_eq!(found.lost[&(1, 1)].iter().map(|lost| (lost.count, lost.last)).collect::<Vec<_>>(), [(2, 2)]);
        assert_eq!(found.arrived[&(1, 1)][0].arrived, Some(4));
        assert_eq!(found.last_before[0].as_ref().map(|frame| frame.sent), Some(3));
    }

    #[test]
    fn names_and_keys_may_have_json_escapes() {
        let line = br#"{"in":1,"out":2,"from":"a\"","to":"b\\","key":"\"send\"\/1","what":"passed"}"#;
        let names = ["a\"".to_owned(), "b\\".to_owned()];
        let sought = Sought { messages: BTreeSet::from([1]), until: 10, ..Sought::default() };

        let found = read(&line[..], &names, &sought).unwrap();

        assert_eq!(found.arrived[&(1, 1)][0].key, "\"send\"/1");
    }
}
