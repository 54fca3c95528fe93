//! Decides by brute force whether some correct execution looks like an observation.
//!
//! The oracle inserts every possible sequence of deliveries before every kill, and then applies the definitions of the
//! properties to the complete logs. A message whose `broadcast` line is lost has no known sender, so no FIFO or causal
//! order binds it.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::messaging::Redelivery;

use super::execution::Action;
use super::observation::{Observation, ObservedStep};
use super::setup::{EventSource, Setup};

/// What the lost lines may hold.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LostLines {
    /// Deliveries that the node never logs, and broadcasts from after its last `broadcast` line.
    Plain,
    /// Also deliveries that it repeats later, and broadcasts that it was slow to log.
    Any,
}

/// The state of the search for a correct execution.
struct Oracle<'a> {
    observation: &'a Observation,
    setup: &'a Setup,
    lost_lines: LostLines,
    /// The logged broadcasts, by message.
    broadcasts: BTreeMap<usize, Broadcast>,
    /// The pairs of messages whose order FIFO or causal order fixes.
    precedes: BTreeSet<(usize, usize)>,
}

/// What the observation shows about the broadcast of one message.
struct Broadcast {
    sender: usize,
    is_acknowledged: bool,
    /// Whether the incarnation that sent it ran until the end.
    has_survived: bool,
}

/// All that one node did, lost lines included.
type Log = Vec<ObservedStep>;

pub(super) fn can_be_correct(observation: &Observation, setup: &Setup, lost_lines: LostLines) -> bool {
    if setup.is_election() {
        return has_one_leader_per_term(observation, setup);
    }
    // The smaller search usually succeeds.
    if lost_lines == LostLines::Any && can_be_correct(observation, setup, LostLines::Plain) {
        return true;
    }

    let mut oracle = Oracle { observation, setup, lost_lines, broadcasts: BTreeMap::new(), precedes: BTreeSet::new() };
    for node in setup.nodes() {
        oracle.read_broadcasts(node);
    }
    oracle.close_transitively();

    let candidates = Vec::from_iter(setup.nodes().map(|node| oracle.completions(node)));
    oracle.creates_nothing() && oracle.has_correct_choice(&candidates, &mut Vec::new())
}

/// Lost lines can only add claims, so the visible ones decide.
fn has_one_leader_per_term(observation: &Observation, setup: &Setup) -> bool {
    let mut leaders = BTreeMap::new();
    let mut incarnations = BTreeMap::new();
    setup.nodes().all(|node| {
        let mut incarnation = 0;
        observation.at_node(node).all(|observed| match observed.action {
            Action::Lead { term } => {
                *leaders.entry(term).or_insert(node) == node
                    && *incarnations.entry(term).or_insert(incarnation) == incarnation
            }
            Action::Follow { term, leader } => *leaders.entry(term).or_insert(leader) == leader,
            _ => {
                incarnation += 1;
                true
            }
        })
    })
}

impl Oracle<'_> {
    fn read_broadcasts(&mut self, node: usize) {
        let is_causal = self.setup.promises("causal-order");
        let is_fifo = is_causal || self.setup.promises("fifo-order");
        let actions = Vec::from_iter(self.observation.at_node(node).map(|observed| observed.action));

        for (at, action) in actions.iter().enumerate() {
            let Action::Broadcast(message) = *action else { continue };
            let is_acknowledged = actions.contains(&Action::Acknowledge(message));
            let has_survived = !actions[at..].contains(&Action::Kill);
            self.broadcasts.insert(message, Broadcast { sender: node, is_acknowledged, has_survived });

            for earlier in 0..at {
                let is_same_incarnation = !actions[earlier..at].contains(&Action::Kill);
                let cause = match actions[earlier] {
                    Action::Broadcast(cause) if is_fifo && is_same_incarnation => cause,
                    Action::Acknowledge(cause) if is_fifo => cause,
                    Action::Deliver(cause)
                        if is_causal && (is_same_incarnation || self.setup.source == EventSource::Adapter) =>
                    {
                        cause
                    }
                    _ => continue,
                };
                if self.setup.group(cause) == self.setup.group(message) {
                    self.precedes.insert((cause, message));
                }
            }
        }
    }

    fn close_transitively(&mut self) {
        for middle in 0..self.observation.messages.len() {
            let pairs = self.precedes.clone();
            for (first, _) in pairs.iter().filter(|(_, second)| *second == middle) {
                self.precedes.extend(pairs.range((middle, 0)..(middle + 1, 0)).map(|(_, last)| (*first, *last)));
            }
        }
    }

    /// Whether each delivered message has a `broadcast` line, or a kill that may have lost it.
    fn creates_nothing(&self) -> bool {
        self.observation.steps.iter().all(|observed| match observed.action {
            Action::Deliver(message) if !self.broadcasts.contains_key(&message) => {
                self.setup.nodes().any(|node| self.may_lack_broadcast(node, observed.second))
            }
            _ => true,
        })
    }

    /// Whether a kill of this node can have cut off the line of a message that was sent by this time.
    fn may_lack_broadcast(&self, node: usize, second: usize) -> bool {
        let source = self.setup.source;
        if source == EventSource::Adapter || source != EventSource::Files && !self.setup.sends(node) {
            return false;
        }

        let mut earliest = 0;
        for observed in self.observation.at_node(node) {
            match observed.action {
                Action::Start if source != EventSource::Files => earliest = observed.second,
                Action::Broadcast(_) if source == EventSource::Flushed && self.lost_lines == LostLines::Plain => {
                    earliest = observed.second
                }
                Action::Kill if earliest <= second => return true,
                _ => {}
            }
        }
        false
    }

    /// Every way to fill in the lost lines of a node that keeps its own promises.
    fn completions(&self, node: usize) -> Vec<Log> {
        let visible = Vec::from_iter(self.observation.at_node(node));
        let mut hidden =
            BTreeSet::from_iter(self.broadcasts.keys().copied().chain(deliveries(&self.observation.steps)));
        if self.setup.source == EventSource::Adapter || !self.setup.receives(node) {
            hidden.clear();
        }
        if self.lost_lines == LostLines::Plain {
            hidden.retain(|message| !delivers(&visible, *message));
        }

        let mut logs = vec![Log::new()];
        for observed in visible {
            if observed.action == Action::Kill {
                add_lost_lines(&mut logs, observed, &hidden);
            }
            logs.iter_mut().for_each(|log| log.push(observed));
        }
        logs.retain(|log| self.is_correct_alone(log));
        logs
    }

    /// No duplication, FIFO order and causal order.
    fn is_correct_alone(&self, log: &Log) -> bool {
        let order = first_deliveries(log);
        if self.setup.promises("no-duplication") && order.len() < deliveries(log).count() {
            return false;
        }

        let has_gap = self.precedes.iter().any(|(cause, effect)| order.contains(effect) && !order.contains(cause));
        let lacks_message = if self.setup.has_sessions() { self.session_lacks_message(log) } else { has_gap };
        let has_swap = self.orders(log).iter().any(|order| {
            self.precedes
                .iter()
                .any(|(cause, effect)| position(order, *effect).is_some_and(|at| order[at..].contains(cause)))
        });
        !has_swap && (self.setup.allows_gaps || !lacks_message) && self.share_order(log, log)
    }

    /// The sequences of a node that have to keep the promised orders.
    fn orders(&self, log: &Log) -> Vec<Vec<usize>> {
        let mut orders = vec![first_deliveries(log)];
        if self.setup.redelivery == Redelivery::InOrder {
            orders.extend(incarnations(log).map(first_deliveries));
        }
        orders
    }

    /// Whether a session lacks a message after its first delivery: before its last one or, if it stays open, at all.
    fn session_lacks_message(&self, log: &Log) -> bool {
        let missing = Vec::from_iter(self.broadcasts.iter().filter(|(message, _)| !delivers(log, **message)));
        incarnations(log).enumerate().any(|(nth, incarnation)| {
            missing.iter().any(|&(&message, broadcast)| {
                let is_due = (broadcast.is_acknowledged || broadcast.has_survived)
                    && self.observation.is_correct(broadcast.sender);
                let has_later = deliveries(incarnation).any(|later| self.precedes.contains(&(message, later)));
                let is_open = nth + 1 == incarnations(log).count();
                incarnation.iter().any(|step| self.shows_session(step, message)) && (has_later || is_open && is_due)
            })
        })
    }

    /// Whether this step delivers a message that the same sender had sent to the same group before that one.
    fn shows_session(&self, step: &ObservedStep, message: usize) -> bool {
        let Action::Deliver(earlier) = step.action else { return false };
        let Broadcast { sender, has_survived, .. } = self.broadcasts[&message];
        let is_related = self.setup.group(earlier) == self.setup.group(message)
            && self.broadcasts.get(&earlier).is_some_and(|other| other.sender == sender);
        let starts_later =
            self.observation.at_node(sender).any(|other| other.action == Action::Start && other.second > step.second);

        self.precedes.contains(&(earlier, message))
            || is_related && has_survived && starts_later && self.setup.source != EventSource::Files
    }

    /// The messages of one group in a sequence.
    fn restricted(&self, order: &[usize], group: usize) -> Vec<usize> {
        order.iter().copied().filter(|message| self.setup.group(*message) == group).collect()
    }

    /// Whether two logs have their common messages in the same order, if that is promised.
    fn share_order(&self, log: &Log, other: &Log) -> bool {
        let setup = self.setup;
        let are_correct = self.owes_deliveries(log) && self.owes_deliveries(other);
        if !setup.has_total_order() || setup.promises("total-order") && !are_correct {
            return true;
        }

        let others = self.orders(other);
        self.orders(log).iter().flat_map(|ours| (0..setup.groups).map(|group| self.restricted(ours, group))).all(
            |ours| others.iter().all(|theirs| ours.iter().filter_map(|message| position(theirs, *message)).is_sorted()),
        )
    }

    /// Whether the chosen logs of the first nodes extend to a correct execution.
    fn has_correct_choice<'l>(&self, candidates: &'l [Vec<Log>], chosen: &mut Vec<&'l Log>) -> bool {
        let Some(logs) = candidates.get(chosen.len()) else {
            return self.is_valid(chosen) && self.can_happen(chosen);
        };

        for log in logs {
            if !chosen.iter().all(|other| self.agrees(log, other) && self.agrees(other, log)) {
                continue;
            }
            chosen.push(log);
            if self.has_correct_choice(candidates, chosen) {
                return true;
            }
            chosen.pop();
        }
        false
    }

    fn owes_deliveries(&self, log: &Log) -> bool {
        self.observation.is_correct(log[0].node) && self.setup.receives(log[0].node)
    }

    /// Agreement and total order: whether `log` does what the deliveries of `other` require.
    fn agrees(&self, log: &Log, other: &Log) -> bool {
        let setup = self.setup;
        let ours = first_deliveries(log);
        let theirs = first_deliveries(other);

        let obliges = setup.promises("uniform-agreement") || setup.promises("agreement") && self.owes_deliveries(other);
        if obliges && self.owes_deliveries(log) && !theirs.iter().all(|message| ours.contains(message)) {
            return false;
        }

        let has_fork = setup.promises("gap-free-order")
            && (0..setup.groups).any(|group| {
                self.restricted(&ours, group)
                    .into_iter()
                    .zip(self.restricted(&theirs, group))
                    .any(|(one, other)| one != other)
            });
        !has_fork && self.share_order(log, other)
    }

    /// Validity, and what uniform agreement says about acknowledged messages.
    fn is_valid(&self, logs: &[&Log]) -> bool {
        let setup = self.setup;
        let is_uniform = setup.promises("uniform-agreement");

        self.broadcasts.iter().all(|(&message, broadcast)| {
            let is_kept = logs.iter().any(|log| self.owes_deliveries(log) && delivers(log, message));
            if is_uniform && broadcast.is_acknowledged && !is_kept {
                return false;
            }

            let own_log = logs[broadcast.sender];
            if !setup.promises("validity") || !broadcast.is_acknowledged && !broadcast.has_survived {
                true
            } else if self.owes_deliveries(own_log) {
                delivers(own_log, message)
            } else if setup.receives(broadcast.sender) || is_uniform || setup.promises("agreement") {
                is_kept
            } else {
                logs.iter().any(|log| delivers(log, message))
            }
        })
    }

    /// Whether the logs can be interleaved so that each message is sent before it is delivered.
    fn can_happen(&self, logs: &[&Log]) -> bool {
        let mut done = vec![0; logs.len()];
        loop {
            let can_step = |node: &usize| {
                logs[*node].get(done[*node]).is_some_and(|next| match next.action {
                    Action::Deliver(message) => self.can_be_sent(message, next.second, logs, &done),
                    _ => true,
                })
            };
            match self.setup.nodes().find(can_step) {
                Some(node) => done[node] += 1,
                None => return logs.iter().zip(done).all(|(log, done)| log.len() == done),
            }
        }
    }

    /// Whether a message can have left by this time, when each node has done so many steps.
    fn can_be_sent(&self, message: usize, second: usize, logs: &[&Log], done: &[usize]) -> bool {
        let Some(&Broadcast { sender, .. }) = self.broadcasts.get(&message) else { return true };
        let line = logs[sender].iter().position(|step| step.action == Action::Broadcast(message)).unwrap();
        let earlier = &logs[sender][..line];

        // A sender may log after it sends, but it does so before it sends the next message.
        let start = earlier.iter().rposition(|step| step.action == Action::Start).unwrap();
        let previous = earlier.iter().rposition(|step| matches!(step.action, Action::Start | Action::Broadcast(_)));
        let previous = previous.unwrap();
        let is_in_time = match self.setup.source {
            EventSource::Flushed => earlier[previous].second <= second,
            EventSource::Buffered => earlier[start].second <= second,
            EventSource::Adapter | EventSource::Files => true,
        };

        let cause = earlier.iter().rposition(|step| match step.action {
            Action::Deliver(cause) => {
                self.setup.promises("causal-order") && self.setup.group(cause) == self.setup.group(message)
            }
            _ => false,
        });
        let needed = previous.max(cause.unwrap_or(0)) + 1;
        is_in_time && done[sender] >= needed
    }
}

/// Adds a copy of each log for every sequence of these messages that it can deliver for the first time before a kill.
fn add_lost_lines(logs: &mut Vec<Log>, kill: ObservedStep, messages: &BTreeSet<usize>) {
    let mut next = 0;
    while let Some(log) = logs.get(next).cloned() {
        for &message in messages.iter().filter(|message| !delivers(&log, **message)) {
            logs.push([&log[..], &[ObservedStep { action: Action::Deliver(message), ..kill }]].concat());
        }
        next += 1;
    }
}

fn incarnations(log: &[ObservedStep]) -> impl Iterator<Item = &[ObservedStep]> {
    log.split(|observed| observed.action == Action::Kill)
}

fn deliveries(log: &[ObservedStep]) -> impl Iterator<Item = usize> {
    log.iter().filter_map(|observed| match observed.action {
        Action::Deliver(message) => Some(message),
        _ => None,
    })
}

fn delivers(log: &[ObservedStep], message: usize) -> bool {
    deliveries(log).any(|delivered| delivered == message)
}

fn first_deliveries(log: &[ObservedStep]) -> Vec<usize> {
    let mut known = BTreeSet::new();
    deliveries(log).filter(|message| known.insert(*message)).collect()
}

fn position(order: &[usize], message: usize) -> Option<usize> {
    order.iter().position(|other| *other == message)
}
