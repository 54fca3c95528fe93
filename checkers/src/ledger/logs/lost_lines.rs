//! Decides which deliveries can be among a killed program's lost lines. The result is an [`Excuse`] for each.
//!
//! The lines lost at a `log-cut` can hold a message only if both of these are true:
//! - It may have been sent before the kill ([`happens_before`]).
//! - Delivering it there keeps the promised orders ([`delivery_order`]).
//!
//! The checkers take such a message as delivered at the cut, and judge all else as on a node that never crashed.
//!
//! An OK only rests on an excuse that the description declares: a message that was [`in_progress`] in a program that
//! acknowledges first, or one that fits into the delay of a logger on a [`timer`]. Any other excuse is a guess, and
//! puts the property in doubt.

mod constraints;
mod delivery_order;
mod happens_before;
mod in_progress;
mod precedence;
mod receiver;
mod timer;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use self::constraints::{Constraints, RequiredOrders};
use self::delivery_order::{SenderOrder, logged_order};
use self::happens_before::HappensBefore;
use self::receiver::{LogCut, Receiver, Repeats};
use self::timer::{Fit, Timer};
use super::DELIVER;
use super::estimates::send_times::{Certainty, MARGIN_NS, SendTimes};
use crate::header::{Condition, Crashes};
use crate::ledger::Ledger;
use crate::ledger::applied::comparison::Comparison;
use crate::ledger::messages::Id;
use crate::logs::Flushing;
use crate::op::Node;

/// The deliveries that logs may have lost.
#[derive(Default)]
pub(crate) struct LostLines {
    excuses: BTreeMap<(Node, Id), Excuse>,
    /// Whether a line may repeat a lost one: the promises allow redelivery, or the logs show it.
    pub may_repeat: bool,
    /// How many lines are out of order, unless they repeat a lost one.
    pub possible_repeats: u64,
    /// How many deliveries are assumed to be among lost lines, counting only those that a property may require.
    pub assumed: usize,
}

/// A delivery that lost lines can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Excuse {
    /// The line of the first cut at which the delivery fits.
    pub line: u64,
    /// Whether the description declares this excuse, so that an OK may rest on it.
    pub is_declared: bool,
    /// Whether the node logs the message after all, but out of order.
    pub is_logged_later: bool,
    /// Whether a busy thread may have been about to log the message.
    is_in_progress: bool,
}

/// By node and position of a cut: the messages that its lost lines are assumed to hold.
type AssumedDeliveries = BTreeMap<(Node, u32), Vec<Id>>;

/// The inputs of the search for excuses.
struct Context<'a> {
    ledger: &'a Ledger,
    promises: Promises,
    /// The send times; `None` for log files.
    times: Option<SendTimes>,
    receivers: Vec<Receiver>,
    may_repeat: bool,
    /// Whether a message that nobody logged can have been delivered. If deliveries have log indexes, that takes an
    /// index which no log shows.
    has_free_index: bool,
}

/// The promises that limit what lost lines can hold, or that ask about them.
struct Promises {
    sender_order: SenderOrder,
    total_order: TotalOrder,
    at_most_once: bool,
    validity: bool,
    /// Whether a property can depend on the lost lines of a node that stays down. Validity without agreement does: that
    /// node may be the only one that delivered a message.
    needs_last_lines: bool,
}

/// Which nodes have to deliver in one order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TotalOrder {
    None,
    Correct,
    All,
}

impl LostLines {
    /// Finds the excuses, once the ledger has all events of the logs.
    pub(crate) fn find(ledger: &Ledger, promises: &BTreeMap<String, Condition>) -> Self {
        let Some(context) = Context::new(ledger, Promises::new(promises)) else { return Self::default() };
        let mut lost = Self { may_repeat: context.may_repeat, ..Self::default() };

        // The receivers that total order binds constrain each other. The others are independent.
        let (in_one_order, others): (Vec<_>, Vec<_>) =
            context.receivers.iter().partition(|receiver| context.shares_order(receiver.node));
        let mut assumed_deliveries = lost.excuse_receivers(&in_one_order, &in_one_order, &context);
        assumed_deliveries.extend(lost.excuse_receivers(&others, &[], &context));

        // Each excuse fits by itself, but those of different nodes may exclude each other.
        if !assumed_deliveries.is_empty() && !context.fit_together(&assumed_deliveries, &in_one_order) {
            lost.excuses.values_mut().for_each(|excuse| excuse.is_declared = false);
        }
        lost.assumed = assumed_deliveries.values().map(Vec::len).sum();
        lost
    }

    /// The excuse for a message that a node never logged, or logged out of order.
    #[inline]
    pub(crate) fn excuse(&self, node: Node, id: Id) -> Option<Excuse> {
        self.excuses.get(&(node, id)).copied()
    }

    /// Limits the excuses of a group to those that the whole history allows. `ids` has each message's id in that
    /// history.
    pub(crate) fn narrow_to(&mut self, full_history: &LostLines, ids: &[Option<Id>]) {
        self.excuses.retain(|(node, id), excuse| {
            let Some(id) = ids[id.at()].filter(|_| !excuse.is_logged_later && !excuse.is_in_progress) else {
                return true;
            };
            let Some(allowed) = full_history.excuse(*node, id) else { return false };

            excuse.line = excuse.line.max(allowed.line);
            excuse.is_declared &= allowed.is_declared;
            true
        });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.excuses.is_empty()
    }

    /// All excuses of one node, by message.
    pub(crate) fn at_node(&self, node: Node) -> impl Iterator<Item = (Id, Excuse)> {
        self.excuses.range((node, Id(0))..=(node, Id(u32::MAX))).map(|((_, id), excuse)| (*id, *excuse))
    }

    /// Adds the excuses of receivers that have to deliver in the order of these peers. Returns where the declared ones
    /// fit.
    fn excuse_receivers(
        &mut self,
        group: &[&Receiver],
        peers: &[&Receiver],
        context: &Context<'_>,
    ) -> AssumedDeliveries {
        let promised = context.promises.sender_order;

        // Try the promised orders first. If the logs break those anyway, drop total order, then causal, and then FIFO.
        let strongest_first =
            [(promised, peers), (promised, &[]), (promised.min(SenderOrder::Fifo), &[]), (SenderOrder::None, &[])]
                .map(|(senders, peers)| LazyCell::new(move || RequiredOrders::new(senders, peers, context)));

        let mut assumed_deliveries = AssumedDeliveries::new();
        for receiver in group.iter().filter(|receiver| context.needs_excuses(receiver.node)) {
            for (attempt, orders) in strongest_first.iter().enumerate() {
                let constraints = Constraints::new(context, receiver, orders);
                if attempt == 0 && context.ledger.flushing(receiver.node) != Some(Flushing::Declared) {
                    self.excuse_out_of_order(&constraints, orders);
                }

                // An order that the logs visibly break must not be used to convict the system of a loss too.
                if !orders.has_cycle && constraints.out_of_order_lines().next().is_none() {
                    self.excuse_missing(&constraints, &mut assumed_deliveries);
                    break;
                }
            }
        }
        assumed_deliveries
    }

    /// Adds the messages that a receiver never logged.
    fn excuse_missing(&mut self, constraints: &Constraints<'_>, assumed_deliveries: &mut AssumedDeliveries) {
        let Constraints { context, receiver, .. } = constraints;
        let ledger = context.ledger;
        let habits = ledger.habits(receiver.node);
        let in_progress = in_progress::assign(constraints, self);
        let mut timer = habits.delay_ns.map(|delay_ns| Timer::new(constraints, delay_ns));
        for (id, _) in ledger.messages.iter().filter(|(id, _)| !receiver.logged.contains(id.at())) {
            let Some(first) = constraints.first_possible_cut(id) else { continue };

            let declared_cut = match (in_progress.get(&id), &mut timer) {
                (Some(cut), _) => {
                    let is_kill = ledger.logs.is_kill(receiver.node, cut.at.index);
                    (is_kill && habits.acknowledges_first == Some(true)).then_some(*cut)
                }
                (None, Some(timer)) => match timer.fit(id) {
                    Fit::At(cut) => (context.has_free_index || context.is_logged(id)).then_some(cut),
                    Fit::Unlikely => None,
                    Fit::Never => continue,
                },
                // A log that flushes each line can only lack a message that was in progress.
                (None, None) if habits.flushing == Some(Flushing::Declared) => continue,
                (None, None) => None,
            };
            if let Some(cut) = declared_cut
                && context.is_needed(id)
            {
                assumed_deliveries.entry((receiver.node, cut.position)).or_default().push(id);
            }

            let excuse = Excuse {
                line: first.at.index,
                is_declared: declared_cut.is_some(),
                is_logged_later: false,
                is_in_progress: in_progress.contains_key(&id),
            };
            self.excuses.insert((receiver.node, id), excuse);
        }
    }

    /// Adds the messages that a receiver logged out of order.
    fn excuse_out_of_order(&mut self, constraints: &Constraints<'_>, orders: &RequiredOrders) {
        let receiver = constraints.receiver;
        let Some(proven) = &orders.proven else { return };
        let proven = LazyCell::new(|| receiver.bounds_as_logged(proven));

        for line in constraints.out_of_order_lines() {
            if let Some(cut) = constraints.cut_with_original(line, &proven) {
                let excuse =
                    Excuse { line: cut.at.index, is_declared: false, is_logged_later: true, is_in_progress: false };
                self.excuses.insert((receiver.node, line.id), excuse);
                self.possible_repeats += 1;
            }
        }
    }
}

/// Whether no log shows some index between 1 and the highest one.
fn has_free_index(comparison: &Comparison) -> bool {
    let indexes =
        BTreeSet::from_iter(comparison.batches.all.iter().map(|batch| batch.index).filter(|index| *index > 0));
    indexes.last().is_some_and(|last| *last > indexes.len() as u64)
}

impl Promises {
    fn new(promises: &BTreeMap<String, Condition>) -> Self {
        let promises_any = |names: &[&str]| names.iter().any(|name| promises.contains_key(*name));
        let sender_order = if promises_any(&["causal-order"]) {
            SenderOrder::Causal
        } else if promises_any(&["fifo-order"]) {
            SenderOrder::Fifo
        } else {
            SenderOrder::None
        };
        let total_order = if promises_any(&["uniform-total-order", "one-order", "gap-free-order"]) {
            TotalOrder::All
        } else if promises_any(&["total-order"]) {
            TotalOrder::Correct
        } else {
            TotalOrder::None
        };

        Self {
            sender_order,
            total_order,
            at_most_once: promises_any(&["no-duplication"]),
            validity: promises_any(&["validity"]),
            needs_last_lines: promises_any(&["validity"]) && !promises_any(&["agreement", "uniform-agreement"]),
        }
    }
}

impl<'a> Context<'a> {
    /// `None` if no lost line can matter.
    fn new(ledger: &'a Ledger, promises: Promises) -> Option<Self> {
        let mut context =
            Self { ledger, promises, times: None, receivers: Vec::new(), may_repeat: false, has_free_index: true };
        if !ledger.logs.events.iter().any(|(node, _)| context.needs_excuses(node)) {
            return None;
        }

        context.times = ledger.logs.send_times(ledger.messages.len());
        context.receivers = context.read_receivers();
        context.may_repeat = !context.promises.at_most_once
            || context.receivers.iter().any(|receiver| receiver.repeats != Repeats::Never);
        context.has_free_index = ledger.comparison.as_ref().is_none_or(has_free_index);
        Some(context)
    }

    /// Whether the lost lines of a node can matter.
    fn needs_excuses(&self, node: Node) -> bool {
        let logs = &self.ledger.logs;
        let may_have_lost_lines = logs.declares_at(DELIVER, node) && logs.may_lack_deliveries_before(node, u64::MAX);
        may_have_lost_lines
            && (!self.ledger.faulty(node) || self.promises.needs_last_lines || logs.delivers_after_lost_lines(node))
    }

    /// Summarizes the log of each node.
    fn read_receivers(&self) -> Vec<Receiver> {
        let happens_before = HappensBefore::new(self, Certainty::Proven, &AssumedDeliveries::new());
        let mut receivers = Vec::new();
        for (node, events) in self.ledger.logs.events.iter() {
            let mut receiver = Receiver::new(node, events);
            if self.needs_excuses(node) {
                receiver.cuts_before_send = happens_before.cuts_before_send(&receiver, self);
            }
            receivers.push(receiver);
        }
        receivers
    }

    /// Whether a node is bound by total order, and its log shows that order.
    fn shares_order(&self, node: Node) -> bool {
        let is_bound = match self.promises.total_order {
            TotalOrder::None => false,
            TotalOrder::Correct => !self.ledger.faulty(node),
            TotalOrder::All => self.ledger.crashes == Crashes::Recover || self.ledger.nodes.get(node).incarnations <= 1,
        };
        is_bound && self.ledger.logs.are_ordered() && !self.ledger.logs.gaps.is_after(node, 0)
    }

    /// Whether a property may ask for a delivery of this message.
    fn is_needed(&self, id: Id) -> bool {
        self.is_owed(id) || self.is_logged(id)
    }

    /// Whether validity asks for a delivery of this message.
    fn is_owed(&self, id: Id) -> bool {
        let logs = &self.ledger.logs;
        self.promises.validity && !self.ledger.may_be_unsent(id) && logs.is_due(id) && !logs.sends.has_failed(id)
    }

    /// Whether any receiver has logged a delivery of this message.
    fn is_logged(&self, id: Id) -> bool {
        self.receivers.iter().any(|receiver| receiver.logged.contains(id.at()))
    }

    /// Whether these assumed deliveries can all have happened in one run.
    fn fit_together(&self, assumed_deliveries: &AssumedDeliveries, in_one_order: &[&Receiver]) -> bool {
        !HappensBefore::new(self, Certainty::Likely, assumed_deliveries).has_cycle()
            && !logged_order(self.promises.sender_order, in_one_order, assumed_deliveries, self.ledger)
                .forwards()
                .has_cycle()
    }

    /// Whether some log showed a message by about the time of a cut.
    fn was_in_flight(&self, id: Id, cut: LogCut) -> bool {
        self.times.as_ref().is_some_and(|times| times.existed_by(id) < cut.at.time.saturating_add(MARGIN_NS))
    }
}
