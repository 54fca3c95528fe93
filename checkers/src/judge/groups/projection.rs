//! Judges one group, by replaying its ops to a separate judge.
//!
//! That judge has only the checkers of messages, and sees no faults. It copies what it needs to know about those from
//! the main judge, which has read the whole history.

use std::collections::{BTreeMap, BTreeSet};

use super::filters::SessionFilters;
use super::recording::{Recording, message_of};
use super::redeliveries;
use super::sessions::Sessions;
use super::silences::Silences;
use crate::guarantees::Guarantees;
use crate::judge::Judge;
use crate::judge::finish::finish_checker;
use crate::ledger::logs::BROADCAST;
use crate::ledger::nodes::OWES_NOTHING;
use crate::messaging::{Group, Messaging, Redelivery, Subscriptions};
use crate::op::{Names, Node, Op};
use crate::options::{FifoGaps, Options};
use crate::properties::consumers;
use crate::property::{Finding, Severity};
use crate::table::{CHECKERS, Checker, Feed, PropertyKind};

/// Findings by property name.
pub(super) type Findings = BTreeMap<&'static str, Finding>;

/// The part of a finished history that concerns one group.
pub(super) struct Projection<'a> {
    /// The judge that has seen all ops.
    pub main_judge: &'a Judge,
    pub recording: &'a Recording,
    pub messaging: &'a Messaging,
    pub filters: &'a SessionFilters<'a>,
    /// The groups whose messages reach a node under another name, each with that node.
    pub rerouted_to: &'a BTreeSet<(&'a str, Node)>,
    /// The group's name; `None` for the messages without a group.
    pub name: Option<&'a str>,
    /// The group's own ops and the shared ones that it needs, in the order of the history.
    pub ops: Vec<&'a Op>,
    pub processes: &'a [Node],
    pub names: &'a Names,
}

pub(super) struct GroupResult {
    pub findings: Findings,
    pub group: Group,
    /// How many deliveries are out of order, unless they repeat lost lines.
    pub possible_repeats: u64,
    /// Which receivers got nothing after the heal.
    pub silences: Silences,
}

impl Projection<'_> {
    /// Replays the group's ops, and applies the rules for sessions and redeliveries.
    pub(super) fn judge(&self) -> GroupResult {
        // A session may begin at any message, so the checkers have to allow gaps.
        let has_sessions = self.messaging.subscriptions == Subscriptions::FromNow;
        let mut judge = self.start(if has_sessions { FifoGaps::Allowed } else { self.main_judge.fifo_gaps });
        let sessions = self.replay(&mut judge);
        let mut findings = self.finish(&mut judge, self.names);

        // Add the gaps that are violations after all: those within a session.
        let mut silences = Silences::default();
        if has_sessions
            && self.main_judge.fifo_gaps == FifoGaps::Forbidden
            && let Some(order_finding) = findings.remove("fifo-order")
        {
            let can_judge_liveness = self.main_judge.limits.liveness_doubt.is_none();
            let finding = judge.with_evidence(self.processes, self.names, |evidence| {
                let finding = order_finding
                    .worst(sessions.missing_between_deliveries(evidence.end))
                    .worst(sessions.missing_before_first_deliveries(evidence.end));
                if !can_judge_liveness {
                    return finding;
                }
                // A run that monitors its logs has a demand instead.
                if evidence.end.ledger.logs.monitor.is_none() {
                    silences = sessions.silences(evidence.end);
                }
                finding
                    .worst(sessions.missing_after_last_deliveries(evidence.end))
                    .unknown_if_held(silences.deafness(self.names))
            });
            findings.insert("fifo-order", finding);
        }

        // The checkers only see first deliveries, so check the order of redeliveries separately.
        if self.messaging.redelivery == Redelivery::InOrder {
            for (property, of_later_incarnations) in redeliveries::judge(self, &sessions) {
                // The finding of later incarnations includes the violations among first deliveries, which must not
                // count twice.
                let of_first_deliveries = findings.remove(property).expect("both judges have the same checkers");
                let is_violated = of_first_deliveries.severity() == Severity::Proven;
                findings.insert(
                    property,
                    if is_violated { of_first_deliveries } else { of_first_deliveries.worst(of_later_incarnations) },
                );
            }
        }

        // That check proves nothing for consumers that log only offsets.
        if self.messaging.redelivery == Redelivery::InOrder
            && judge.with_evidence(self.processes, self.names, |evidence| consumers::judges_offsets(evidence.end))
            && let Some(finding) = findings.remove("fifo-order")
        {
            let why = "offsets alone don't tell a redelivery out of order from a return to the last commit";
            findings.insert("fifo-order", finding.untested_if_held(Some(why.to_owned())));
        }

        self.drop_inapplicable_findings(&mut findings, &judge);
        GroupResult {
            findings,
            group: self.describe(&judge),
            possible_repeats: judge.ledger.logs.lost.possible_repeats,
            silences,
        }
    }

    /// The properties that are judged by group: those of messages, and two more if deliveries carry a log index.
    fn checkers(&self) -> impl Iterator<Item = &'static Checker> {
        let has_indexes = self.main_judge.ledger.comparison.is_some();
        CHECKERS.iter().filter(move |checker| match checker.name {
            "state-machine-safety" | "no-creation" => has_indexes,
            _ => checker.feed.is_of_messages(),
        })
    }

    /// Creates a judge for this group, which has seen no op yet.
    pub(super) fn start(&self, gaps: FifoGaps) -> Judge {
        let full_ledger = &self.main_judge.ledger;
        let options = Options { fifo_gaps: Some(gaps), ..Options::default() };
        let mut judge = Judge::with_checkers(
            self.checkers(),
            self.main_judge.header.clone(),
            self.main_judge.promises.clone(),
            &options,
        );
        judge.tracks_service = false;
        judge.ledger.judges_reads = false;

        // The new judge sees no faults, so tell it whether they have affected any message of the group.
        let mut ids = self.ops.iter().filter_map(|op| full_ledger.messages.lookup(message_of(op)?));
        judge.is_group_disturbed = ids.any(|id| full_ledger.disturbed.contains(id.at()));

        if let Some(guarantees) = &full_ledger.guarantees {
            // The checkers of messages only need to know that this is a real system, and whether its times compare.
            let clock_skew_us = guarantees.clock_skew_us;
            judge.ledger.guarantees = Some(Guarantees { clock_skew_us, ..Guarantees::default() });
            judge.ledger.logs.declare(&guarantees.logs, &self.recording.names);
        }
        judge.ledger.declare(self.messaging, &self.recording.names);
        judge.ledger.consumers.forbids_gaps = full_ledger.consumers.forbids_gaps;

        // A node that only gets rerouted messages, as from a dead-letter topic, owes none of the others.
        for &node in self.processes.iter().filter(|node| !self.is_subscribed(**node)) {
            if self.name.is_some_and(|group| self.rerouted_to.contains(&(group, node))) {
                judge.ledger.nodes.get_mut(node).first_owed_id = OWES_NOTHING;
                judge.ledger.nodes.leave(node);
            }
        }
        judge
    }

    /// Passes the ops to a judge. Returns the sessions, if a rule needs them.
    pub(super) fn replay(&self, judge: &mut Judge) -> Sessions {
        let needs_sessions =
            self.messaging.subscriptions == Subscriptions::FromNow || self.messaging.redelivery == Redelivery::InOrder;
        let mut sessions = Sessions::default();
        for op in &self.ops {
            judge.op(op, &self.recording.names);
            if needs_sessions {
                sessions.observe(op, &judge.ledger.members, self.filters);
            }
        }
        sessions
    }

    /// Copies the final state of the whole history to a group's judge, and collects its checkers' findings.
    pub(super) fn finish(&self, judge: &mut Judge, names: &Names) -> Findings {
        let full_ledger = &self.main_judge.ledger;

        // Copy how the run ended, and what is known about its logs.
        judge.last = self.main_judge.last;
        judge.close.clone_from(&self.main_judge.close);
        judge.ledger.service.overloaded = full_ledger.service.overloaded;
        if !full_ledger.consumers.groups.is_empty() {
            judge.ledger.service.late.clone_from(&full_ledger.service.late);
        }
        judge.ledger.logs.summary.clone_from(&full_ledger.logs.summary);
        judge.ledger.logs.monitor.clone_from(&full_ledger.logs.monitor);

        // This judge has not seen the faults, so it doesn't know which nodes are correct.
        for &node in self.processes {
            let final_state = full_ledger.nodes.get(node);
            let state = judge.ledger.nodes.get_mut(node);
            state.down = final_state.down;
            state.crashes = final_state.crashes;
            state.unprovoked_exits = final_state.unprovoked_exits;
            state.left_gracefully = final_state.left_gracefully;
            state.left_out_by_heal = full_ledger.is_out_of_action(node);
            state.only_sends = !full_ledger.is_receiver(node) || !self.is_subscribed(node);
        }
        self.unsubscribe_logs(judge);
        judge.release_all(Some(full_ledger));

        let states = judge.checkers.take_all();
        judge.with_evidence(self.processes, names, |evidence| {
            let each = self.checkers().zip(states);
            each.map(|(checker, state)| (checker.name, finish_checker(checker, state, evidence.end))).collect()
        })
    }

    /// Stops expecting `deliver` lines from the nodes that neither subscribe to this group nor have delivered from it.
    fn unsubscribe_logs(&self, judge: &mut Judge) {
        for &node in self.processes.iter().filter(|node| !self.is_subscribed(**node)) {
            let is_waiting = judge.hold_back.deliveries().any(|(other, ..)| other == node);
            if !is_waiting && !judge.ledger.nodes.get(node).has_delivered() {
                judge.ledger.logs.unsubscribe(node);
            }
        }
    }

    fn is_subscribed(&self, node: Node) -> bool {
        self.name.is_none_or(|group| self.messaging.is_subscribed(self.names.name(node), group))
    }

    /// Replaces a finding by a note if it would require more of the nodes than they owe in this group.
    fn drop_inapplicable_findings(&self, findings: &mut Findings, judge: &Judge) {
        let ledger = &judge.ledger;
        let has_subscriptions = !self.messaging.subscribes.is_empty();
        let has_receiver = self.processes.iter().any(|node| ledger.members.serves(*node) && ledger.is_receiver(*node));

        // If `broadcast` lines name the groups, the messages without such a line may belong to any of them.
        let has_unknown_groups =
            self.name.is_none() && self.recording.has_named_groups() && ledger.logs.declares(BROADCAST);

        for checker in self.checkers() {
            let is_liveness = checker.kind == PropertyKind::Liveness;
            let depends_on_subscriptions = has_subscriptions && is_liveness && checker.feed == Feed::Deliveries;
            let note = if has_unknown_groups && (checker.feed.is_of_order() || depends_on_subscriptions) {
                format!("messages not compared, since no line shows their group: {}", ledger.messages.len())
            } else if has_subscriptions && !has_receiver && is_liveness {
                "no node subscribes".to_owned()
            } else {
                continue;
            };
            findings.insert(checker.name, Finding::empty().with_notes([Some(note)]));
        }
    }

    /// What a diagram has to know about this group.
    fn describe(&self, judge: &Judge) -> Group {
        let mut messages = Vec::from_iter(judge.ledger.messages.iter().map(|(_, message)| message.number));
        messages.sort_unstable();

        let outsiders = self.processes.iter().filter(|node| !judge.ledger.is_receiver(**node));
        Group { messages, outsiders: outsiders.map(|node| self.names.name(*node).to_owned()).collect() }
    }
}
