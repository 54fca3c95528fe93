//! The workloads of sets and counters, which have a copy on every node that clients read whole.

use serde_json::Value;

use super::clients::{Clients, Completion, EMPTY_CONTEXT, Fact, Outcome, Reaction, RunState, Turn};
use super::request::{Effect, Record, RequestType, items, request};
use super::storage::Storage;
use super::{Asked, BASE, Finals, RequestContext, Workload};
use crate::chance::mix;
use crate::plan::{Ask, Plan};

/// Only this many of the first elements are added again, because a repeat hides the loss of the earlier add.
const REPEATED: usize = 8;
/// One add in this many is a repeat.
const REPEAT_ODDS: u64 = 4;

pub(super) const ADD: RequestType = RequestType { large: &["element"], ..request!("add", "reads-complete") };
pub(super) const COUNT: RequestType = request!("add", "counter-sums");
pub(super) const READ: RequestType = RequestType {
    effect: Effect::Read,
    result: Some("value"),
    record: Record::List,
    returned: |set| set.as_array_mut().into_iter().flatten().collect(),
    ..request!("read", "reads-complete")
};

/// The properties of elements that every node has in the end.
pub(super) const READS: &[&str] = &["reads-complete", "reads-invent-nothing", "reads-repeat-nothing"];

pub(super) const G_SET: Workload = Workload {
    name: "g-set",
    what: "clients add elements to a set, and read it occasionally and at the end",
    asks: Ask::Add,
    algorithm: "g-set",
    requests: &[&ADD, &READ],
    properties: READS,
    finals: Finals::Content(Asked::Content),
    clients: |_| Box::<Adders>::default(),
    read: Some(Ask::Look),
    storage: Some(Storage::cumulative(|_| Asked::Content)),
    ..BASE
};

pub(super) const G_COUNTER: Workload = Workload {
    name: "g-counter",
    what: "clients increment a counter, and read it occasionally and at the end",
    asks: Ask::Increment,
    algorithm: "g-counter",
    requests: &[&COUNT, &READ],
    properties: &["counter-sums"],
    clients: |_| Box::new(Contents(Ask::Add)),
    ..G_SET
};

pub(super) const PN_COUNTER: Workload = Workload {
    name: "pn-counter",
    what: "clients increment and decrement a counter, and read it occasionally and at the end",
    asks: Ask::Change,
    algorithm: "pn-counter",
    ..G_COUNTER
};

/// The clients of a set.
#[derive(Debug, Default)]
struct Adders {
    /// The elements that they may add again.
    repeatable: Vec<u64>,
}

impl Clients for Adders {
    fn request(&mut self, plan: &Plan, turn: Turn) -> Asked {
        let asked = Contents(Ask::Add).request(plan, turn);
        let Asked::Add(element) = asked else { return asked };
        if !turn.is_planned || !plan.surroundings.repeats_elements {
            return asked;
        }

        let hash = mix(plan.seed, &[element]);
        if hash.is_multiple_of(REPEAT_ODDS) && !self.repeatable.is_empty() {
            let index = hash / REPEAT_ODDS % self.repeatable.len() as u64;
            return Asked::Add(self.repeatable[index as usize]);
        }
        if self.repeatable.len() < REPEATED {
            self.repeatable.push(element);
        }
        asked
    }

    fn completed(&mut self, completion: &Completion<'_>, run: &RunState<'_>) -> Reaction {
        Contents(Ask::Add).completed(completion, run)
    }
}

/// Clients that report to the run what each node has. The field is the workload's main request, which decides what they
/// read.
#[derive(Debug)]
pub(super) struct Contents(pub Ask);

impl Clients for Contents {
    fn request(&mut self, plan: &Plan, turn: Turn) -> Asked {
        let delta = turn.ask.delta(turn.number, turn.node, plan.nodes.len());
        let asked = turn.to_request_with(RequestContext { delta, principal: self.0, ..EMPTY_CONTEXT });

        // In a strict plan, some requests add 0 to the counter, as those of Maelstrom's clients do.
        match (asked, turn.corner_case(plan)) {
            (Asked::Count(_), Some(0..=1)) if turn.number > 1 => Asked::Count(0),
            (asked, _) => asked,
        }
    }

    fn completed(&mut self, completion: &Completion<'_>, _: &RunState<'_>) -> Reaction {
        let Outcome::Done(result) = completion.outcome else { return Reaction::default() };
        match completion.asked {
            Asked::Broadcast(element) | Asked::Add(element) => Reaction::of([Fact::Acknowledged(element)]),
            Asked::Count(delta) => Reaction::of([Fact::Added(delta)]),
            _ => {
                // A read returns either a list of elements or the value of a counter.
                let elements = items(result).iter().filter_map(Value::as_u64).map(Fact::Holds);
                Reaction::of(elements.chain(result.as_i64().map(Fact::Sum)))
            }
        }
    }
}
