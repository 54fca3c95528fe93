//! What can be drawn of a long run that broke no promise: how the lead went from node to node, or the message that took longest
//! from its broadcast to its last delivery. Short runs are drawn as a whole ([`super::figure`]).
//!
//! A story is a witness without a culprit, and is drawn as any other.

use std::collections::BTreeMap;
use std::io::Read;

use temblor_checkers::op::{Event, Message, Names, Op, Process};
use temblor_checkers::reader::{HistoryError, Reader};
use temblor_checkers::steps::{TypedStep, TypedSteps};
use temblor_checkers::verdict::{Step, Witness};

use super::probes::Probes;

/// The most changes of the leader to tell.
const LEADERS_MAX: usize = 12;
/// So many messages are on their way at a time; the oldest give way.
const OPEN_MAX: usize = 4_096;

/// The story of a history; `None` where nothing happened that could be drawn.
///
/// # Errors
/// It can't be read.
pub fn read(input: impl Read) -> Result<Option<Witness>, HistoryError> {
    Ok(read_typed(input)?.map(|(witness, _)| witness))
}

/// The same, with its typed steps.
pub(crate) fn read_typed(input: impl Read) -> Result<Option<(Witness, TypedSteps)>, HistoryError> {
    let mut reader = Reader::new(input);
    let mut telling = Telling::default();
    while let Some(op) = reader.next()? {
        telling.take(&op.without_index(), reader.names());
    }
    Ok(telling.into_story())
}

/// A history that is being read.
#[derive(Default)]
struct Telling {
    leaders: Vec<(Step, TypedStep)>,
    open: BTreeMap<Message, Way>,
    longest: Way,
    probes: Probes,
}

/// A message on its way.
#[derive(Clone, Default)]
struct Way {
    message: Message,
    steps: Vec<(Step, TypedStep)>,
}

impl Way {
    /// From its broadcast to its last delivery so far, ns.
    fn length(&self) -> u64 {
        let time = |step: Option<&(Step, TypedStep)>| step.map_or(0, |(step, _)| step.time);
        time(self.steps.last()) - time(self.steps.first())
    }
}

impl Telling {
    fn take(&mut self, op: &Op, names: &Names) {
        let (false, Process::Node(node)) = (self.probes.have(op), op.process) else { return };
        let step = |what: String| {
            let (process, fact) = (names.name(node).to_owned(), String::new());
            (Step { index: op.index, time: op.time, process, what, fact }, TypedStep::of(op))
        };
        match op.event {
            Event::Leader { term } if self.leaders.len() < LEADERS_MAX => {
                self.leaders.push(step(format!("leads term {term}")));
            }
            Event::Other(ref other) if other.f == "leader" && self.leaders.len() < LEADERS_MAX => {
                let group = other.value["group"].as_str().map(|group| format!("leads group {group}"));
                self.leaders.push(step(group.unwrap_or_else(|| "becomes the leader".to_owned())));
            }
            Event::Broadcast(message) => self.carry(message, step(format!("broadcasts m{message}"))),
            // After a crash a node may deliver again.
            Event::Deliver { message, .. } => self.carry(message, step(format!("delivers m{message}"))),
            _ => {}
        }
    }

    /// The next step of a message on its way.
    fn carry(&mut self, message: Message, step: (Step, TypedStep)) {
        if self.open.len() >= OPEN_MAX && !self.open.contains_key(&message) {
            self.open.pop_first();
        }
        let way = self.open.entry(message).or_insert_with(|| Way { message, steps: Vec::new() });
        if way.steps.iter().any(|(known, typed)| known.process == step.0.process && typed.action == step.1.action) {
            return;
        }
        way.steps.push(step);
        if way.length() > self.longest.length() || self.longest.steps.is_empty() {
            self.longest = way.clone();
        }
    }

    fn into_story(self) -> Option<(Witness, TypedSteps)> {
        let Way { message, .. } = self.longest;
        let way = format!("m{message} took longest to reach all nodes, {} ms:", self.longest.length() / 1_000_000);
        let (sentence, steps, messages) = match self.leaders.len() {
            2.. => ("The leader changed:".to_owned(), self.leaders, Vec::new()),
            _ => (way, self.longest.steps, vec![message]),
        };
        let (steps, typed): (Vec<Step>, Vec<TypedStep>) = steps.into_iter().unzip();
        let witness = Witness {
            sentence,
            steps,
            node: None,
            messages,
            shape: "story".to_owned(),
            consequence_of: None,
            bars: Vec::new(),
        };
        (!witness.steps.is_empty()).then(|| (witness, typed.into_iter().collect()))
    }
}
