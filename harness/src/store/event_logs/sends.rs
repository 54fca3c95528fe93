//! Decides what became of each send, from the lines of its attempts and of their outcomes.
//!
//! The checker gets one outcome for each message, with the meaning of a client's `ok`, `fail` or `info`. A message
//! keeps its `broadcast` op, and so its place in the sender's order, only if it is known to have been sent there.
//!
//! Attempts and outcomes may be in different streams, such as stdout and stderr. Their order is then uncertain.

use temblor_checkers::logs::{ABANDONED, ACKNOWLEDGED, REFUSED, SEND};

use super::{Arrival, Event, EventKind, EventLogs, HashMap, HashSet, LogSegment};

/// The properties that would hold for lack of sends, if the pattern for acknowledgements were wrong.
const SEND_PROPERTIES: [&str; 4] = ["validity", "uniform-agreement", "fifo-order", "causal-order"];

/// What a line says about a send, unless it is a first attempt that has its place in the sender's order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendStage {
    /// A retry, or a first attempt that has no such place.
    Attempt,
    /// The attempt of the description's probe command.
    Probe,
    Acknowledged,
    /// The send certainly had no effect.
    Refused,
    /// The sender gave up, but the send may still take effect.
    Abandoned,
    /// No line shows an outcome. It counts as abandoned.
    Unanswered,
}

/// The lines about one message, each by its position among those of its node.
#[derive(Default)]
struct SendLines {
    attempts: Vec<Line>,
    failures: Vec<Line>,
    acknowledgement: Option<Line>,
    is_probe: bool,
    /// Whether an attempt may have taken effect although it failed.
    is_in_doubt: bool,
    /// Whether the message was retried, or acknowledged after a failure, when a later message had been sent.
    is_overtaken: bool,
}

/// Where and when one line about a send was read.
#[derive(Clone, Copy)]
struct Line {
    position: usize,
    stream: u8,
    read_ns: u64,
}

/// What the history records about a send.
#[derive(Clone, Copy)]
struct SendResult {
    /// Whether the message keeps its `broadcast` op, and so its place in the sender's order.
    has_place: bool,
    /// The outcome, with the position of its line. That is the last attempt if no line shows it.
    outcome: Option<(SendStage, usize)>,
}

impl SendStage {
    /// The `f` of its op.
    pub(super) fn f(self) -> &'static str {
        match self {
            Self::Attempt | Self::Probe => SEND,
            Self::Acknowledged => ACKNOWLEDGED,
            Self::Refused => REFUSED,
            Self::Abandoned | Self::Unanswered => ABANDONED,
        }
    }
}

/// Distinguishes the retries in a node's log from its other broadcasts, and gives each outcome a first attempt. A
/// number names one message only within a segment, since a restart may begin the numbers anew.
pub(super) fn mark_retries(segments: &mut [LogSegment], has_numbers: bool, logs_acknowledgements: bool) {
    let segments_per_scope = if has_numbers { 1 } else { segments.len().max(1) };
    for segments in segments.chunks_mut(segments_per_scope) {
        let mut logged = HashSet::default();
        let mut failed = HashSet::default();
        let mut has_outcomes = logs_acknowledgements;
        for event in segments.iter().flat_map(|segment| &segment.events) {
            match event.kind {
                EventKind::Broadcast { message_key } | EventKind::Send { message_key, stage: SendStage::Probe } => {
                    _ = logged.insert(message_key)
                }
                EventKind::Send { message_key, stage: SendStage::Refused | SendStage::Abandoned } => {
                    _ = failed.insert(message_key)
                }
                _ => {}
            }
            has_outcomes |= matches!(event.kind, EventKind::Send { .. });
        }
        if has_outcomes {
            rewrite_attempts(segments, logged, &failed, logs_acknowledgements);
        }
    }
}

/// Turns repeated broadcasts into retries, and adds an attempt for each outcome that has none. `logged` has the messages
/// with a line for an attempt, and `failed` those with one for a failure.
///
/// An outcome doesn't show when its message was sent. So such an attempt has no place in the sender's order, and goes
/// where its line was lost, if the log has a gap.
fn rewrite_attempts(
    segments: &mut [LogSegment],
    mut logged: HashSet<u64>,
    failed: &HashSet<u64>,
    logs_acknowledgements: bool,
) {
    let mut attempted = HashSet::default();
    let mut acknowledged = HashSet::default();
    for segment in segments {
        // The events since the latest gap wait here, so that attempts can be added before them.
        let mut since_gap = Vec::new();
        let mut last_gap: Option<Arrival> = None;
        for mut event in std::mem::take(&mut segment.events) {
            match event.kind {
                EventKind::Gap => {
                    segment.events.append(&mut since_gap);
                    last_gap = Some(event.at);
                    segment.events.push(event);
                    continue;
                }
                EventKind::Broadcast { message_key } if !attempted.insert(message_key) => {
                    // A repeated line is a retry while the send is open. After an acknowledgement, it may just as well
                    // be a new message that reuses the id.
                    let is_open = logs_acknowledgements || failed.contains(&message_key);
                    if is_open && !acknowledged.contains(&message_key) {
                        event.kind = EventKind::Send { message_key, stage: SendStage::Attempt };
                    }
                }
                EventKind::Send { message_key, stage } => {
                    if logged.insert(message_key) {
                        let at = last_gap.map_or(event.at, |gap| Arrival { quote: event.at.quote, ..gap });
                        let kind = EventKind::Send { message_key, stage: SendStage::Attempt };
                        segment.events.push(Event { at, kind, ..event });
                    }
                    if stage == SendStage::Acknowledged {
                        acknowledged.insert(message_key);
                    }
                }
                _ => {}
            }
            if last_gap.is_some() {
                since_gap.push(event);
            } else {
                segment.events.push(event);
            }
        }
        segment.events.append(&mut since_gap);
    }
}

impl EventLogs {
    /// Records the attempt or the outcome of the probe command that publishes the message `id` on a node.
    pub(crate) fn push_probe(&mut self, node: usize, at: Arrival, (id, group): (&str, Option<&str>), stage: SendStage) {
        let message_key = self.strings.intern(id).into();
        let group = group.map(|group| self.strings.intern(group));
        let segment = self.nodes[node].segments.last_mut().expect("a probe runs on a node that has started");
        segment.events.push(Event { at, stream: 0, group, kind: EventKind::Send { message_key, stage } });
    }

    /// The groups that messages were sent to, the latest one first.
    pub(crate) fn recent_groups(&self) -> Vec<&str> {
        let mut latest: HashMap<u32, u64> = HashMap::default();
        for event in self.nodes.iter().flat_map(|node| &node.segments).flat_map(|segment| &segment.events) {
            if let (EventKind::Broadcast { .. }, Some(group)) = (&event.kind, event.group) {
                let time_ns = latest.entry(group).or_default();
                *time_ns = event.at.ns.max(*time_ns);
            }
        }
        let mut groups = Vec::from_iter(latest.into_iter().map(|(group, time_ns)| (time_ns, group)));
        groups.sort_unstable();
        groups.into_iter().rev().map(|(_, group)| self.strings.text(group)).collect()
    }

    /// Reduces the lines of each of a node's sends to its attempts and one outcome. The messages must be identified
    /// already, so that each `message_key` means one message.
    pub(super) fn decide_sends(&mut self, node: usize, segments: &mut [LogSegment]) {
        let logs_acknowledgements = self.nodes[node].logs_acknowledgements;
        let mut events = segments.iter().flat_map(|segment| &segment.events);
        if !logs_acknowledgements && !events.any(|event| matches!(event.kind, EventKind::Send { .. })) {
            return;
        }

        let lines = lines_by_message(segments);
        if logs_acknowledgements {
            self.check_acknowledgements(node, &lines);
        }
        let results = HashMap::from_iter(
            lines.iter().map(|(message_key, lines)| (*message_key, lines.result(logs_acknowledgements))),
        );

        let mut position = 0;
        for segment in segments {
            for event in std::mem::take(&mut segment.events) {
                match event.kind {
                    EventKind::Broadcast { message_key } | EventKind::Send { message_key, .. } => {
                        results[&message_key].rewrite(event, position, &mut segment.events);
                    }
                    _ => segment.events.push(event),
                }
                position += 1;
            }
        }
    }

    /// Leaves the properties of sends unknown if a node's sends never have an outcome. A kill can explain one.
    fn check_acknowledgements(&mut self, node: usize, lines: &HashMap<u64, SendLines>) {
        let own_sends = Vec::from_iter(lines.values().filter(|lines| !lines.is_probe));
        if own_sends.len() < 2
            || own_sends.iter().any(|lines| lines.acknowledgement.is_some() || !lines.failures.is_empty())
        {
            return;
        }
        let why = format!("the `acknowledged` pattern matched none of the sends of {}", self.nodes[node].name);
        for property in SEND_PROPERTIES {
            self.summary.undecided.entry(property.to_owned()).or_insert_with(|| why.clone());
        }
    }
}

/// Sorts a node's lines about sends by their message.
fn lines_by_message(segments: &[LogSegment]) -> HashMap<u64, SendLines> {
    let mut by_message: HashMap<u64, SendLines> = HashMap::default();
    let mut latest_message = None;
    for (position, event) in segments.iter().flat_map(|segment| &segment.events).enumerate() {
        let (message_key, stage) = match event.kind {
            EventKind::Broadcast { message_key } => {
                latest_message = Some(message_key);
                (message_key, SendStage::Attempt)
            }
            EventKind::Send { message_key, stage } => (message_key, stage),
            _ => continue,
        };

        let line = Line { position, stream: event.stream, read_ns: event.at.ns };
        let lines = by_message.entry(message_key).or_default();
        let is_latest = latest_message == Some(message_key);
        match stage {
            SendStage::Attempt | SendStage::Probe => {
                lines.is_probe |= stage == SendStage::Probe;
                lines.is_overtaken |= !is_latest;
                lines.attempts.push(line);
            }
            SendStage::Acknowledged => {
                lines.is_overtaken |= !is_latest && !lines.failures.is_empty();
                lines.acknowledgement.get_or_insert(line);
            }
            SendStage::Refused | SendStage::Abandoned | SendStage::Unanswered => {
                lines.is_in_doubt |= stage != SendStage::Refused;
                lines.failures.push(line);
            }
        }
    }
    by_message
}

impl SendLines {
    /// The one outcome that these lines add up to.
    fn result(&self, logs_acknowledgements: bool) -> SendResult {
        if let Some(line) = self.acknowledgement {
            return SendResult {
                has_place: !self.is_overtaken,
                outcome: Some((SendStage::Acknowledged, line.position)),
            };
        }

        let outcome = match (self.last_failure(), self.attempts.last()) {
            (Some(line), _) => {
                // The message certainly wasn't sent only if every attempt was refused.
                let is_certain = !self.is_in_doubt && self.failures.len() >= self.attempts.len();
                Some((if is_certain { SendStage::Refused } else { SendStage::Abandoned }, line.position))
            }
            (None, Some(line)) if self.is_probe => Some((SendStage::Abandoned, line.position)),
            (None, Some(line)) if logs_acknowledgements => Some((SendStage::Unanswered, line.position)),
            (None, _) => None,
        };
        SendResult { has_place: outcome.is_none() && self.failures.is_empty(), outcome }
    }

    /// The last failure, unless a retry has reopened the send.
    fn last_failure(&self) -> Option<Line> {
        let failure = *self.failures.last()?;
        let Some(attempt) = self.attempts.last() else { return Some(failure) };
        // Lines in different streams have no certain order, so there must also be more attempts than failures.
        let is_reopened = if attempt.stream == failure.stream {
            attempt.position > failure.position
        } else {
            attempt.read_ns > failure.read_ns && self.attempts.len() > self.failures.len()
        };
        (!is_reopened).then_some(failure)
    }
}

impl SendResult {
    /// Adds to `events` what stands for the event at this position.
    fn rewrite(self, event: Event, position: usize, events: &mut Vec<Event>) {
        let (EventKind::Broadcast { message_key } | EventKind::Send { message_key, .. }) = event.kind else {
            unreachable!("it is about a send")
        };
        let attempt = match event.kind {
            EventKind::Broadcast { .. } if self.has_place => Some(event.kind.clone()),
            EventKind::Broadcast { .. } => Some(EventKind::Send { message_key, stage: SendStage::Attempt }),
            EventKind::Send { stage: SendStage::Attempt | SendStage::Probe, .. } if !self.has_place => {
                Some(event.kind.clone())
            }
            _ => None,
        };
        let outcome =
            self.outcome.filter(|(_, at)| *at == position).map(|(stage, _)| EventKind::Send { message_key, stage });
        for kind in attempt.into_iter().chain(outcome) {
            events.push(Event { kind, ..event });
        }
    }
}
