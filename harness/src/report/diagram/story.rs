//! Picks something to draw from a long run without a violation: the changes of the leader, or else the message that
//! took longest from its broadcast to its last delivery. Short runs are drawn as a whole ([`super::figure`]).
//!
//! The result is a [`Witness`] with the shape `story` that blames no node, so it is drawn like any other.

use std::collections::BTreeMap;
use std::io::Read;

use temblor_checkers::op::{Event, Message, Names, Op, Process};
use temblor_checkers::reader::{HistoryError, Reader};
use temblor_checkers::verdict::{Step, Witness};

use super::probes::Probes;

/// The most changes of the leader to show.
const LEADERS_MAX: usize = 12;
/// The most messages to follow at a time; the oldest are dropped.
const MESSAGES_MAX: usize = 4_096;

/// The witness to draw for a history; `None` if nothing happened that could be drawn.
///
/// # Errors
/// The history can't be read.
pub(crate) fn read(input: impl Read) -> Result<Option<Witness>, HistoryError> {
    let mut reader = Reader::new(input);
    let mut highlights = Highlights::default();
    while let Some(op) = reader.next()? {
        highlights.record(&op.without_index(), reader.names());
    }
    Ok(highlights.into_witness())
}

/// The changes of the leader and the slowest message, collected op by op.
#[derive(Default)]
struct Highlights {
    leaders: Vec<Step>,
    in_flight: BTreeMap<Message, MessageSteps>,
    slowest: MessageSteps,
    probes: Probes,
}

/// The broadcast and the deliveries of one message.
#[derive(Clone, Default)]
struct MessageSteps {
    message: Message,
    steps: Vec<Step>,
}

impl MessageSteps {
    /// The time from the message's broadcast to its last delivery so far, in ns.
    fn latency_ns(&self) -> u64 {
        let time = |step: Option<&Step>| step.map_or(0, |step| step.time);
        time(self.steps.last()) - time(self.steps.first())
    }
}

impl Highlights {
    fn record(&mut self, op: &Op, names: &Names) {
        let (false, Process::Node(node)) = (self.probes.observe(op), op.process) else { return };
        let step = |what: String| Step::of(op, names.name(node).to_owned(), what, String::new());
        match op.event {
            Event::Leader { term } if self.leaders.len() < LEADERS_MAX => {
                self.leaders.push(step(format!("leads term {term}")));
            }
            Event::Other(ref other) if other.f == "leader" && self.leaders.len() < LEADERS_MAX => {
                let group = other.value["group"].as_str().map(|group| format!("leads group {group}"));
                self.leaders.push(step(group.unwrap_or_else(|| "becomes the leader".to_owned())));
            }
            Event::Broadcast(message) => self.add_message_step(message, step(format!("broadcasts m{message}"))),
            // After a crash a node may deliver again.
            Event::Deliver { message, .. } => self.add_message_step(message, step(format!("delivers m{message}"))),
            _ => {}
        }
    }

    /// Adds a broadcast or a delivery to its message, unless that node has reported it before.
    fn add_message_step(&mut self, message: Message, step: Step) {
        if self.in_flight.len() >= MESSAGES_MAX && !self.in_flight.contains_key(&message) {
            self.in_flight.pop_first();
        }
        let message_steps =
            self.in_flight.entry(message).or_insert_with(|| MessageSteps { message, steps: Vec::new() });
        if message_steps.steps.iter().any(|earlier| earlier.process == step.process && earlier.action == step.action) {
            return;
        }
        message_steps.steps.push(step);
        if message_steps.latency_ns() > self.slowest.latency_ns() || self.slowest.steps.is_empty() {
            self.slowest = message_steps.clone();
        }
    }

    fn into_witness(self) -> Option<Witness> {
        let MessageSteps { message, .. } = self.slowest;
        let slowest_sentence =
            format!("m{message} took longest to reach all nodes, {} ms:", self.slowest.latency_ns() / 1_000_000);
        let (sentence, steps, messages) = match self.leaders.len() {
            2.. => ("The leader changed:".to_owned(), self.leaders, Vec::new()),
            _ => (slowest_sentence, self.slowest.steps, vec![message]),
        };
        (!steps.is_empty()).then(|| Witness {
            sentence,
            steps,
            messages,
            shape: "story".to_owned(),
            ..Witness::default()
        })
    }
}
