//! The traits of a system, and how temblor watches it.

use temblor_checkers::messaging::{Redelivery, Subscriptions};
use temblor_workloads::chance::mix;

/// Everything about a case that is fixed before it runs.
#[derive(Debug)]
pub(super) struct Setup {
    pub roles: Vec<Role>,
    pub promises: Vec<&'static str>,
    /// Whether FIFO and causal order are promised in their weak forms.
    pub allows_gaps: bool,
    pub restart: Restart,
    pub view: View,
    pub logging: Logging,
    pub names: Names,
    /// Whether clients ask for the broadcasts, and get acknowledgements.
    pub has_requests: bool,
    /// How many messages are broadcast, or how many terms begin.
    pub messages: usize,
    pub kills: usize,
    /// Message m belongs to group m % `groups`. A single group is not named.
    pub groups: usize,
    pub subscriptions: Subscriptions,
    pub redelivery: Redelivery,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Peer,
    Publisher,
    Subscriber,
}

/// What a restarted node does with the messages that it had delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restart {
    Remembers,
    /// It gets them all again, at the usual pace.
    Forgets,
    /// It delivers them all again at once.
    Replays,
    /// It gets the last ones again, which it had not confirmed.
    RepeatsLast,
    /// It gets any of them again, before new ones.
    RepeatsSome,
    /// It gets any of them again, after all new ones.
    RepeatsLate,
}

/// How events reach temblor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum View {
    Adapter,
    Flushed,
    Buffered,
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
pub(super) enum Names {
    Ids,
    Numbers,
    NumbersPerLife,
}

/// A seeded source of choices.
pub(super) struct Dice {
    seed: u64,
    throws: u64,
}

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
    pub fn draw(dice: &mut Dice, messages: usize, names: Names) -> Self {
        use Restart::{Forgets, Remembers, RepeatsLast, RepeatsLate, RepeatsSome, Replays};
        use Role::{Peer, Publisher, Subscriber};

        let roles: [&[Role]; 5] = [
            &[Peer, Peer],
            &[Peer, Peer, Peer],
            &[Publisher, Subscriber, Subscriber],
            &[Publisher, Publisher, Subscriber, Subscriber],
            &[Publisher, Peer, Subscriber],
        ];
        let restart = dice.pick(&[Remembers, Remembers, Forgets, Replays, RepeatsLast, RepeatsSome, RepeatsLate]);
        let view = dice.pick(&[View::Adapter, View::Flushed, View::Buffered, View::Files]);
        let logs_first = view == View::Adapter || dice.one_in(2);

        Self {
            roles: dice.pick(&roles).to_vec(),
            promises: draw_promises(dice, restart),
            allows_gaps: dice.one_in(6),
            restart,
            view,
            logging: if logs_first { Logging::BeforeSending } else { Logging::AfterSending },
            names,
            has_requests: view == View::Adapter,
            messages,
            kills: 1 + dice.below(3),
            groups: 1,
            subscriptions: Subscriptions::FromStart,
            redelivery: Redelivery::AnyOrder,
        }
    }

    /// Draws a system that has groups, sessions or ordered redelivery, as a broker does.
    pub fn draw_broker(dice: &mut Dice, messages: usize, names: Names) -> Self {
        // Numbers that each life reuses can't serve as ids within groups.
        let groups = if names == Names::NumbersPerLife { 1 } else { 1 + dice.below(3) };
        let mut setup = Self { groups, ..Self::draw(dice, messages, names) };

        if dice.one_in(3) {
            setup.subscriptions = Subscriptions::FromNow;
            setup.restart = Restart::Remembers;
            setup.promises.retain(|name| name.ends_with("total-order"));
            setup.promises.extend(["fifo-order", "no-creation", "no-duplication"]);
        } else if setup.restart != Restart::RepeatsLate && dice.one_in(2) {
            setup.redelivery = Redelivery::InOrder;
        }
        setup
    }

    pub fn group(&self, message: usize) -> usize {
        message % self.groups
    }

    pub fn has_sessions(&self) -> bool {
        self.subscriptions == Subscriptions::FromNow
    }

    pub fn promises(&self, property: &str) -> bool {
        self.promises.contains(&property)
    }

    pub fn is_election(&self) -> bool {
        self.promises("one-leader-per-term")
    }

    pub fn has_total_order(&self) -> bool {
        ["total-order", "uniform-total-order", "gap-free-order"].iter().any(|order| self.promises(order))
    }

    pub fn sends(&self, node: usize) -> bool {
        self.roles[node] != Role::Subscriber
    }

    pub fn receives(&self, node: usize) -> bool {
        self.roles[node] != Role::Publisher
    }

    pub fn nodes(&self) -> std::ops::Range<usize> {
        0..self.roles.len()
    }
}

fn draw_promises(dice: &mut Dice, restart: Restart) -> Vec<&'static str> {
    if dice.one_in(12) {
        return vec!["one-leader-per-term"];
    }

    let mut promises = dice.pick(&ORDERS).to_vec();
    promises.push("no-creation");
    if !dice.one_in(4) {
        promises.push(dice.pick(&["agreement", "agreement", "uniform-agreement"]));
    }
    if !dice.one_in(3) {
        promises.push("validity");
    }
    if restart == Restart::Remembers {
        promises.push("no-duplication");
    }
    promises
}

impl Dice {
    pub fn new(seed: u64) -> Self {
        Self { seed, throws: 0 }
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.throws += 1;
        (mix(self.seed, &[self.throws]) % bound as u64) as usize
    }

    pub fn one_in(&mut self, odds: usize) -> bool {
        self.below(odds) == 0
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// One of the choices, if there is any.
    pub fn try_pick<T: Copy>(&mut self, choices: impl IntoIterator<Item = T>) -> Option<T> {
        let choices = Vec::from_iter(choices);
        (!choices.is_empty()).then(|| self.pick(&choices))
    }
}
