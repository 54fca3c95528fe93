//! Draws the configuration of one random test case: the simulated system's roles, promises and restarts, and how
//! temblor learns of its events.

use temblor_checkers::messaging::{Redelivery, Subscriptions};
use temblor_workloads::chance::mix;

/// Everything about a case that is fixed before it runs.
#[derive(Debug)]
pub(super) struct Setup {
    /// The role of each node.
    pub roles: Vec<Role>,
    /// The properties that are checked.
    pub promises: Vec<&'static str>,
    /// Whether FIFO and causal order allow a node to skip messages, as long as it swaps none.
    pub allows_gaps: bool,
    pub restart: Restart,
    pub source: EventSource,
    pub logging: Logging,
    pub naming: MessageNaming,
    /// Whether clients ask for the broadcasts, and get acknowledgements.
    pub has_requests: bool,
    /// How many messages are broadcast, or how many terms begin.
    pub messages: usize,
    /// The most kills during the execution.
    pub kills: usize,
    /// Message m belongs to group m % `groups`. A single group is not named.
    pub groups: usize,
    pub subscriptions: Subscriptions,
    pub redelivery: Redelivery,
}

/// Whether a node sends, receives, or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The node sends and receives.
    Peer,
    Publisher,
    Subscriber,
}

/// What a restarted node does with the messages that it had delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restart {
    /// The node gets none of them again.
    Remembers,
    /// The node gets them all again, at the usual pace.
    Forgets,
    /// The node delivers them all again at once.
    Replays,
    /// The node gets the last ones again, which it had not confirmed.
    RepeatsLast,
    /// The node gets any of them again, before new ones.
    RepeatsSome,
    /// The node gets any of them again, after all new ones.
    RepeatsLate,
}

/// How events reach temblor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EventSource {
    /// An adapter reports each event, so none is lost.
    Adapter,
    /// temblor watches a log whose lines are flushed one by one. A kill may lose the last line.
    Flushed,
    /// temblor watches a buffered log. A kill loses the lines in the buffer.
    Buffered,
    /// `temblor check --text` reads buffered logs after the run, so the lines have no times.
    Files,
}

/// When a sender logs its broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logging {
    BeforeSending,
    AfterSending,
}

/// How logs name a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageNaming {
    /// Each message has a unique id.
    Ids,
    /// Each sender numbers its messages, and keeps counting after a restart.
    Numbers,
    /// Each sender numbers its messages, and starts at 1 again after a restart.
    NumbersPerIncarnation,
}

/// A seeded random number generator.
pub(super) struct Rng {
    seed: u64,
    draws: u64,
}

/// The combinations of ordering properties to draw from. One that is listed twice is twice as likely.
const ORDERS: [&[&str]; 8] = [
    &[],
    &["fifo-order"],
    &["fifo-order"],
    &["causal-order"],
    &["total-order"],
    &["fifo-order", "uniform-total-order"],
    &["fifo-order", "causal-order", "total-order"],
    &["gap-free-order"],
];

impl Setup {
    /// Draws a system of peers, or of publishers and subscribers, that sends this many messages.
    pub(super) fn draw(rng: &mut Rng, messages: usize, naming: MessageNaming) -> Self {
        use Restart::{Forgets, Remembers, RepeatsLast, RepeatsLate, RepeatsSome, Replays};
        use Role::{Peer, Publisher, Subscriber};

        let roles: [&[Role]; 5] = [
            &[Peer, Peer],
            &[Peer, Peer, Peer],
            &[Publisher, Subscriber, Subscriber],
            &[Publisher, Publisher, Subscriber, Subscriber],
            &[Publisher, Peer, Subscriber],
        ];
        let restart = rng.pick(&[Remembers, Remembers, Forgets, Replays, RepeatsLast, RepeatsSome, RepeatsLate]);
        let source = rng.pick(&[EventSource::Adapter, EventSource::Flushed, EventSource::Buffered, EventSource::Files]);
        let logs_first = source == EventSource::Adapter || rng.one_in(2);

        Self {
            roles: rng.pick(&roles).to_vec(),
            promises: draw_promises(rng, restart),
            allows_gaps: rng.one_in(6),
            restart,
            source,
            logging: if logs_first { Logging::BeforeSending } else { Logging::AfterSending },
            naming,
            has_requests: source == EventSource::Adapter,
            messages,
            kills: 1 + rng.below(3),
            groups: 1,
            subscriptions: Subscriptions::FromStart,
            redelivery: Redelivery::AnyOrder,
        }
    }

    /// Draws a system that has groups, sessions or ordered redelivery, as a broker does.
    pub(crate) fn draw_broker(rng: &mut Rng, messages: usize, naming: MessageNaming) -> Self {
        // Numbers that each incarnation reuses can't serve as ids within groups.
        let groups = if naming == MessageNaming::NumbersPerIncarnation { 1 } else { 1 + rng.below(3) };
        let mut setup = Self { groups, ..Self::draw(rng, messages, naming) };

        if rng.one_in(3) {
            setup.subscriptions = Subscriptions::FromNow;
            setup.restart = Restart::Remembers;
            setup.promises.retain(|name| name.ends_with("total-order"));
            setup.promises.extend(["fifo-order", "no-creation", "no-duplication"]);
        } else if setup.restart != Restart::RepeatsLate && rng.one_in(2) {
            setup.redelivery = Redelivery::InOrder;
        }
        setup
    }

    pub(crate) fn group(&self, message: usize) -> usize {
        message % self.groups
    }

    pub(crate) fn has_sessions(&self) -> bool {
        self.subscriptions == Subscriptions::FromNow
    }

    pub(super) fn promises(&self, property: &str) -> bool {
        self.promises.contains(&property)
    }

    pub(crate) fn is_election(&self) -> bool {
        self.promises("one-leader-per-term")
    }

    pub(crate) fn has_total_order(&self) -> bool {
        ["total-order", "uniform-total-order", "gap-free-order"].iter().any(|order| self.promises(order))
    }

    pub(super) fn sends(&self, node: usize) -> bool {
        self.roles[node] != Role::Subscriber
    }

    pub(crate) fn receives(&self, node: usize) -> bool {
        self.roles[node] != Role::Publisher
    }

    pub(super) fn nodes(&self) -> std::ops::Range<usize> {
        0..self.roles.len()
    }
}

fn draw_promises(rng: &mut Rng, restart: Restart) -> Vec<&'static str> {
    if rng.one_in(12) {
        return vec!["one-leader-per-term"];
    }

    let mut promises = rng.pick(&ORDERS).to_vec();
    promises.push("no-creation");
    if !rng.one_in(4) {
        promises.push(rng.pick(&["agreement", "agreement", "uniform-agreement"]));
    }
    if !rng.one_in(3) {
        promises.push("validity");
    }
    if restart == Restart::Remembers {
        promises.push("no-duplication");
    }
    promises
}

impl Rng {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, draws: 0 }
    }

    /// A number from 0 to `bound - 1`.
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.draws += 1;
        (mix(self.seed, &[self.draws]) % bound as u64) as usize
    }

    pub(super) fn one_in(&mut self, odds: usize) -> bool {
        self.below(odds) == 0
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// One of the choices, if there is any.
    pub(crate) fn try_pick<T: Copy>(&mut self, choices: impl IntoIterator<Item = T>) -> Option<T> {
        let choices = Vec::from_iter(choices);
        (!choices.is_empty()).then(|| self.pick(&choices))
    }
}
