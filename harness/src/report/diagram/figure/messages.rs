//! Chooses and captions the messages in the space-time diagram of a whole short run, for teaching.
//!
//! Even a short run has too many frames. The diagram shows those that caused an [`Act`], such as a delivery or a reply,
//! and those losses and arrivals that explain the algorithm.
//!
//! A frame's key, such as `vote/3`, begins with the name of its message type. A known one has a [`MessageType`] with
//! its captions and its [`DrawRule`]. Any other frame is a payload: it carries a broadcast message. Some types have
//! special rules:
//!
//! - registers: `put` sends a value, `stored` acknowledges it, and `have` answers a query for the latest value;
//! - total order: `stamp` announces a Lamport timestamp, and `submit` and `propose` ask to have a message ordered;
//! - consensus: `vote` and `appended` are Raft's replies, and `1b` and `2a` are Paxos's promise and proposal.

use std::collections::{BTreeMap, BTreeSet};

use super::super::frames::TracedFrame;
use super::acts::{Act, ActKind, Acts};
use super::described_frame::{DescribedFrame, is_virtual_time};
use super::phrases::{CANDIDACIES, DrawRule, FrameSubject, KeyMeaning, MessageType};
use super::stamps::Stamps;

/// On real processes an act is reported at most this long after the message that caused it arrived, ns.
const LAG_NS: u64 = 20_000_000;
/// Events within this time of each other count as one reaction, in ns.
const SOON_NS: u64 = 1_000_000;

/// A message in the drawing.
#[derive(Debug)]
pub(super) struct DrawnMessage {
    /// The first copy that is drawn.
    pub frame: TracedFrame,
    /// The act that the frame caused, as a position in [`Acts::all`].
    pub act: Option<usize>,
    /// The broadcast message that the frame carries.
    pub carries: Option<u64>,
    /// The caption. One that begins with a comma continues the note of the act.
    pub note: String,
}

/// What a frame shares with its retransmissions: key, sender and receiver.
type FrameIdentity = (String, usize, usize);

/// Adds the moments at which a node asks to lead though nobody has asked it: it has waited for a leader in vain.
pub(crate) fn add_timeouts(acts: &mut Acts, frames: &[DescribedFrame]) {
    for (frame, subject) in frames {
        let Some(term) = candidacy_term(subject) else { continue };
        let mut received = frames
            .iter()
            .filter(|(other, _)| other.to == frame.from && other.arrived.is_some_and(|time| time <= frame.sent));
        if received.any(|(_, subject)| candidacy_term(subject) >= Some(term)) {
            continue;
        }

        // A candidate asks several nodes, perhaps repeatedly, which is drawn as one timeout.
        let at = acts.all.partition_point(|act| act.time <= frame.sent);
        let latest = acts.all[..at].iter().rev().find(|act| act.node == frame.from);
        if latest.is_none_or(|act| act.what != ActKind::TimesOut) {
            // A timeout has no history line (`index`), so it takes the previous act's.
            let index = acts.all[..at].last().map_or(0, |act| act.index);
            let note_suffix = String::new();
            acts.all
                .insert(at, Act { index, time: frame.sent, node: frame.from, what: ActKind::TimesOut, note_suffix });
        }
    }
}

/// The term that the sender of a frame asks to lead, if it does.
fn candidacy_term(subject: &FrameSubject) -> Option<u64> {
    CANDIDACIES.contains(&subject.message_type?.name).then_some(subject.term)
}

/// Chooses among the first `drawn_count` of the frames, which are oldest first. `forced_types` are message types to
/// show in any case.
pub(super) fn choose(
    acts: &Acts,
    frames: &[DescribedFrame],
    drawn_count: usize,
    stamps: &Stamps,
    forced_types: &[&str],
) -> Vec<DrawnMessage> {
    let causes = causes(acts, frames);
    let first_had_ns = first_possession_times(acts, frames);
    let mut selection = FrameSelection {
        acts,
        frames,
        stamps,
        forced_types,
        first_had_ns,
        arrived: BTreeSet::new(),
        lost: BTreeSet::new(),
    };

    let mut chosen: Vec<DrawnMessage> = Vec::new();
    for (at, (frame, subject)) in frames[..drawn_count].iter().enumerate() {
        let act = causes.get(&at).copied();
        if act.is_none() && !selection.is_worth_drawing(frame, subject) {
            continue;
        }

        let frame_id = identity(frame, subject);
        // The first row of a lost message covers all its copies.
        if frame.arrived.is_none() && selection.lost.contains(&frame_id) {
            continue;
        }
        let lost = frames.iter().filter(|(other, _)| other.arrived.is_none());
        let losses = lost.filter(|(other, subject)| identity(other, subject) == frame_id).count();
        let note = selection.note(frame, subject, act, losses);
        if frame.arrived.is_some() {
            selection.arrived.insert(frame_id);
        } else {
            selection.lost.insert(frame_id);
        }
        chosen.push(DrawnMessage { frame: frame.clone(), act, carries: subject.payload(), note });
    }
    chosen
}

/// The identity of a frame. All lost log entries on a link share one, since they are sent again with later entries.
fn identity(frame: &TracedFrame, subject: &FrameSubject) -> FrameIdentity {
    let type_name = subject
        .message_type
        .filter(|message_type| message_type.key_meaning == KeyMeaning::Entry && frame.arrived.is_none());
    (type_name.map_or_else(|| frame.key.clone(), |message_type| message_type.name.to_owned()), frame.from, frame.to)
}

/// Maps the position of each frame that caused an act to the position of that act.
fn causes(acts: &Acts, frames: &[DescribedFrame]) -> BTreeMap<usize, usize> {
    let mut causes = BTreeMap::new();
    let lag = if is_virtual_time(acts, frames) { 0 } else { LAG_NS };
    for (at, act) in acts.all.iter().enumerate().filter(|(_, act)| act.what.can_be_caused_by_message()) {
        let earlier = acts.all[..at].iter().rev().find(|earlier| earlier.node == act.node);
        // No frame caused the delivery of a node's own broadcast (`earlier`) if it follows at once: at the same time
        // or, on real processes, in the next line of the history.
        if let Some(earlier) = earlier
            && earlier.what.is_delivered_by(&act.what)
            && (earlier.time == act.time || earlier.index + 1 == act.index)
        {
            continue;
        }

        // The candidates arrived just before the act, and have not caused another.
        let candidates = frames.iter().enumerate().filter(|(position, (frame, _))| {
            let is_recent = frame.arrived.is_some_and(|time| time <= act.time && act.time - time <= lag);
            frame.to == act.node && is_recent && !causes.contains_key(position)
        });
        if let Some(position) = likeliest_cause(act, earlier.map_or(0, |earlier| earlier.time), candidates) {
            causes.insert(position, at);
        }
    }
    causes
}

/// The position of the candidate that caused an act. `previous_ns` is the time of the node's previous act.
fn likeliest_cause<'a>(
    act: &Act,
    previous_ns: u64,
    candidates: impl Iterator<Item = (usize, &'a DescribedFrame)> + Clone,
) -> Option<usize> {
    let is_delivered = |message: Option<u64>| message.is_some_and(|message| act.what == ActKind::Delivers(message));
    let carrier = candidates.clone().find(|(_, (_, subject))| is_delivered(subject.payload()));

    // A delivery never waits for another copy of its own message, so those don't count as the latest frame.
    let others = candidates
        .filter(|(_, (frame, subject))| frame.arrived >= Some(previous_ns) && !is_delivered(subject.payload()));
    let latest = others.max_by_key(|(_, (frame, subject))| (frame.arrived, is_delivered(subject.message)));

    // If another frame came long after the message itself, the delivery waited for that one.
    if let (Some((_, (first, _))), Some((position, (last, _)))) = (carrier, latest)
        && last.arrived > first.arrived.map(|arrived| arrived + SOON_NS)
    {
        return Some(position);
    }
    carrier.or(latest).map(|(position, _)| position)
}

/// When each node first had each message.
fn first_possession_times(acts: &Acts, frames: &[DescribedFrame]) -> BTreeMap<(usize, u64), u64> {
    let from_acts = acts.all.iter().filter_map(|act| match act.what {
        ActKind::Broadcasts(message) | ActKind::Delivers(message) => Some(((act.node, message), act.time)),
        _ => None,
    });
    let arrived = frames.iter().filter_map(|(frame, subject)| Some(((frame.to, subject.payload()?), frame.arrived?)));

    let mut first = BTreeMap::new();
    for (node_and_message, time) in from_acts.chain(arrived) {
        let first_had_ns = first.entry(node_and_message).or_insert(time);
        *first_had_ns = time.min(*first_had_ns);
    }
    first
}

/// The frames that have been chosen so far, and what the choice depends on.
struct FrameSelection<'a> {
    acts: &'a Acts,
    frames: &'a [DescribedFrame],
    /// The logical timestamps of the frames and of their receivers.
    stamps: &'a Stamps,
    /// The message types to draw even if their [`DrawRule`] would leave them out.
    forced_types: &'a [&'a str],
    /// When each node first had each message, in ns.
    first_had_ns: BTreeMap<(usize, u64), u64>,
    /// The chosen frames that arrived.
    arrived: BTreeSet<FrameIdentity>,
    /// The chosen frames that were lost.
    lost: BTreeSet<FrameIdentity>,
}

impl FrameSelection<'_> {
    /// Whether to draw a frame that led to nothing.
    fn is_worth_drawing(&self, frame: &TracedFrame, subject: &FrameSubject) -> bool {
        let is_new = !self.arrived.contains(&identity(frame, subject));
        let Some(message_type) = subject.message_type else {
            // A payload is drawn until its receiver has the message, unless the receiver is down.
            if frame.fate == "down" {
                return false;
            }
            let Some(message) = subject.message else { return false };
            let first = self.first_had_ns.get(&(frame.to, message)).copied().unwrap_or(u64::MAX);
            let is_forced = self.forced_types.iter().any(|type_name| frame.key.starts_with(type_name));
            return is_new && (is_forced || frame.arrived.unwrap_or(frame.sent) <= first);
        };
        // A log entry that is sent before any node has broadcast is the empty one with which a term begins.
        let is_empty_entry = message_type.key_meaning == KeyMeaning::Entry
            && self.acts.all.iter().all(|act| !act.is_broadcast_by(frame.sent));
        match message_type.draw_rule {
            // The diagram already shows that the receiver is down.
            DrawRule::Uncaptioned | DrawRule::Once if frame.fate == "down" => false,
            _ if self.forced_types.contains(&message_type.name) => {
                !is_empty_entry && (is_new || self.is_prompt_acknowledgement(frame))
            }
            DrawRule::Uncaptioned | DrawRule::OnlyAsCause => false,
            DrawRule::IfLost => frame.arrived.is_none() && !is_empty_entry && !self.has_quorum(frame, subject),
            DrawRule::Once if matches!(message_type.name, "have" | "stored") => {
                is_new && self.is_awaited(frame, message_type.name)
            }
            DrawRule::Once if message_type.name == "put" && frame.arrived.is_some() => {
                is_new && self.arrives_in_time(frame)
            }
            DrawRule::Once if message_type.name == "stamp" => {
                is_new && self.holds_back_message(frame.to, frame.arrived)
            }
            DrawRule::Once => is_new,
            DrawRule::Always => true,
        }
    }

    /// Whether a client's request still waits for this answer. A write's query for the latest timestamp is left out.
    fn is_awaited(&self, frame: &TracedFrame, type_name: &str) -> bool {
        let time = frame.arrived.unwrap_or(frame.sent);
        // A client's request is open while it is the node's latest act.
        let is_open = matches!(self.latest_act(frame.to, time), Some(ActKind::Requested(_)));
        is_open && (type_name == "stored" || self.is_reading(frame.to, time))
    }

    /// Whether an entry of a log, or a later one, has reached a quorum, though not with this frame.
    fn has_quorum(&self, frame: &TracedFrame, entry: &FrameSubject) -> bool {
        let reached = self.frames.iter().filter(|(other, subject)| {
            let is_soon = other.arrived.is_some() && other.sent <= frame.sent + SOON_NS;
            let covers_entry = subject.is_proposal() && (subject.term, subject.last) >= (entry.term, entry.last);
            is_soon && other.from == frame.from && covers_entry
        });
        let nodes: BTreeSet<usize> = reached.map(|(other, _)| other.to).collect();
        // The sender itself completes the majority.
        nodes.len() >= self.acts.nodes.len() / 2
    }

    /// Whether a value arrives while its request is open, if requests wait for a quorum.
    fn arrives_in_time(&self, frame: &TracedFrame) -> bool {
        let time = frame.arrived.unwrap_or(frame.sent);
        !self.stamps.uses_quorum || matches!(self.latest_act(frame.from, time), Some(ActKind::Requested(_)))
    }

    /// Whether a node has a message by then that it has not delivered.
    fn holds_back_message(&self, node: usize, time: Option<u64>) -> bool {
        let mut received = self.first_had_ns.iter().filter(|((at, _), first)| *at == node && Some(**first) <= time);
        let acts = self.acts.all.iter().filter(|act| act.node == node && Some(act.time) <= time);
        received.any(|((_, message), _)| acts.clone().all(|act| act.what != ActKind::Delivers(*message)))
    }

    /// Whether a node is serving a client's read at this time.
    fn is_reading(&self, node: usize, time: u64) -> bool {
        matches!(self.latest_act(node, time), Some(ActKind::Requested(note)) if note.contains("reads"))
    }

    /// What a node did last.
    fn latest_act(&self, node: usize, time: u64) -> Option<&ActKind> {
        let before = self.acts.all.iter().rev().find(|act| act.node == node && act.time <= time);
        before.map(|act| &act.what)
    }

    /// Whether a frame acknowledges log entries right after an act of its sender.
    fn is_prompt_acknowledgement(&self, frame: &TracedFrame) -> bool {
        let is_just_before = |time: u64| time <= frame.sent && frame.sent - time < SOON_NS;
        frame.key.starts_with("appended")
            && self.acts.all.iter().any(|act| act.node == frame.from && is_just_before(act.time))
    }

    /// The caption of a frame that caused `act`, if any, and whose copies were lost `losses` times.
    fn note(&self, frame: &TracedFrame, subject: &FrameSubject, act: Option<usize>, losses: usize) -> String {
        let times = if losses > 1 { format!(", {losses} times") } else { String::new() };
        match (frame.arrived, subject.message_type) {
            (None, None) => format!("{} is lost{times}", self.payload_name(subject)),
            (None, Some(message_type)) => format!("{}{times}", self.fill_in(message_type.lost, frame, subject)),
            (Some(_), None) => self.payload_note(frame, subject, act),
            (Some(_), Some(message_type)) => self.protocol_note(frame, subject, message_type, act),
        }
    }

    fn payload_name(&self, subject: &FrameSubject) -> String {
        let message = subject.message.unwrap_or_default();
        if self.acts.is_about_messages() { format!("m{message}") } else { "an update".to_owned() }
    }

    /// The caption of a payload that arrived.
    fn payload_note(&self, frame: &TracedFrame, subject: &FrameSubject, act: Option<usize>) -> String {
        let id = identity(frame, subject);
        let message = subject.message.unwrap_or_default();
        let name = self.payload_name(subject);
        let late = late_suffix(frame);

        match act {
            Some(act) if self.acts.all[act].what != ActKind::Delivers(message) => String::new(),
            Some(_) if self.arrived.contains(&id) => ", again".to_owned(),
            Some(_) if self.lost.contains(&id) => format!(", sent again{late}"),
            Some(_) => late.to_owned(),
            None if self.first_had_ns.get(&(frame.to, message)).copied() < frame.arrived => {
                format!("{} has {name} already", self.acts.nodes[frame.to])
            }
            None => format!("{name} arrives{late}{}", self.hold_back_suffix(frame, message)),
        }
    }

    /// The caption of a protocol's own message that arrived.
    fn protocol_note(
        &self,
        frame: &TracedFrame,
        subject: &FrameSubject,
        message_type: &MessageType,
        act: Option<usize>,
    ) -> String {
        if matches!(message_type.draw_rule, DrawRule::Uncaptioned | DrawRule::IfLost)
            && !self.forced_types.contains(&message_type.name)
        {
            return String::new();
        }

        let nodes = &self.acts.nodes;
        let again = self.arrived.contains(&identity(frame, subject));
        let usual = self.fill_in(message_type.arrives, frame, subject);
        let late = late_suffix(frame);

        match (message_type.name, self.stamps.in_frame.get(&frame.key)) {
            ("propose", _) if again => String::new(),
            ("vote", _) if self.refuses(frame, subject.term) => "\"No, I have voted.\"".to_owned(),
            ("1b", _) if self.has_accepted(frame.from) => "\"I promise. I have accepted this value.\"".to_owned(),
            ("put", _) if self.is_reading(frame.from, frame.sent) => {
                format!("{} writes the value back to {}", nodes[frame.from], nodes[frame.to])
            }
            ("put", Some(_)) => usual + &self.overwrite_suffix(frame),
            ("stamp", Some((time, _))) => format!("timestamp {time} of {}", nodes[frame.from]),
            ("submit", _) if act.is_none() => {
                usual + late + self.hold_back_suffix(frame, subject.message.unwrap_or_default())
            }
            _ if again && message_type.draw_rule == DrawRule::Always => format!("{usual} again"),
            _ => usual + late,
        }
    }

    /// Replaces the placeholders in a caption.
    fn fill_in(&self, template: &str, frame: &TracedFrame, subject: &FrameSubject) -> String {
        template
            .replace("{from}", &self.acts.nodes[frame.from])
            .replace("{to}", &self.acts.nodes[frame.to])
            .replace("{m}", &subject.message.unwrap_or_default().to_string())
            .replace("{t}", &subject.term.to_string())
    }

    /// Says whether a value replaces the one that its receiver has, by their timestamps; empty if it has none.
    fn overwrite_suffix(&self, frame: &TracedFrame) -> String {
        let new = self.stamps.in_frame[&frame.key];
        let old = self.stamps.at_receiver[&(frame.key.clone(), frame.to)];
        let text = |stamp| self.acts.stamp(stamp);
        match old {
            (0, _) => String::new(),
            _ if new > old => format!(", and replaces its own: {} is greater than {}", text(new), text(old)),
            _ => format!(", which keeps its own: {} is greater than {}", text(old), text(new)),
        }
    }

    /// What becomes of a message that a node doesn't deliver at once.
    fn hold_back_suffix(&self, frame: &TracedFrame, message: u64) -> &'static str {
        let delivery =
            self.acts.all.iter().find(|act| (act.node, &act.what) == (frame.to, &ActKind::Delivers(message)));
        match delivery.map(|act| Some(act.time) <= frame.arrived) {
            _ if !self.acts.is_about_messages() => "",
            Some(true) => ", which has it already",
            Some(false) => ", and is held back",
            None => ", and is held back for good",
        }
    }

    /// Whether an acceptor of Paxos had received a value.
    fn has_accepted(&self, node: usize) -> bool {
        self.arrived.iter().any(|(key, _, to)| key.starts_with("2a/") && *to == node)
    }

    /// Whether a voter had given its vote to somebody else.
    fn refuses(&self, frame: &TracedFrame, term: u64) -> bool {
        self.acts.elections.vote(frame.from, term).is_some_and(|candidate| candidate != self.acts.nodes[frame.to])
    }
}

fn late_suffix(frame: &TracedFrame) -> &'static str {
    if matches!(frame.fate.as_str(), "delayed" | "held") { ", late" } else { "" }
}
