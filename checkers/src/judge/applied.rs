//! Handles the ops of a replicated log with indexes. They wait until the history ends, and then become deliveries.

use super::Judge;
use super::hold_back::{WAITING_MAX, WaitingLine};
use crate::ledger::applied::comparison::Comparison;
use crate::ledger::applied::holdings::Deliveries;
use crate::ledger::logs::events::EventKind;
use crate::op::{Node, Other};
use crate::property::ReportContent;

impl Judge {
    /// Records a node's report of an applied entry, a snapshot or a state hash.
    pub(super) fn applied(&mut self, node: Node, Other { f, value }: &Other) {
        self.limits.has_overflowed |= self.ledger.applied.len >= WAITING_MAX;
        if !self.ledger.members.serves(node) || self.limits.has_overflowed {
            return;
        }
        self.counts.deliveries += u64::from(f == "deliver");
        if !self.ledger.recovery.is_idle()
            && let Some(message) = value["message"].as_u64()
        {
            self.time_recovery(node, message);
        }
        if self.ledger.logs.gaps.is_anywhere(node) {
            self.ledger.applied.restart(node, self.last);
        }
        let reports = self.ledger.applied.record(node, f, value, self.last);
        self.hold_back.push_applied(node, reports);
    }

    /// Records a start that a program reports itself. The program no longer leads, and may apply its log again.
    pub(super) fn program_started(&mut self, node: Node) {
        self.ledger.applied.restart(node, self.last);
        self.ledger.logs.record(node, self.last, EventKind::ProgramStart);
        self.ledger.nodes.get_mut(node).program_starts += 1;
        self.ledger.replicas.restarted(node);
        self.ledger.lose_volatile_state(node, self.last);
        if self.ledger.reported.leaders {
            self.report(node, ReportContent::StepsDown(None));
        }
    }

    /// Compares the replicated logs, and replaces their waiting reports by deliveries.
    pub(super) fn compare_applied(&mut self) {
        if self.ledger.applied.len == 0 {
            return;
        }
        let comparison = Comparison::of(&self.ledger);
        // Without senders, the checkers of broadcasts have nothing to add.
        let has_senders = self.ledger.messages.len() > 0;
        let sent = self.ledger.messages.iter().map(|(_, message)| message.number).collect();
        for (&node, reports) in &self.ledger.applied.nodes {
            let mut deliveries =
                Deliveries::new(node, &comparison, (!self.ledger.logs.summary.anonymous).then_some(&sent));
            deliveries.is_member = self.ledger.consumers.is_member(node);
            let mut done = 0;
            for line in self.hold_back.take_all(node) {
                match line {
                    WaitingLine::Applied(until) if has_senders => {
                        for report in &reports[done..until] {
                            deliveries.after(report).into_iter().for_each(|message| {
                                self.hold_back.push(node, WaitingLine::Delivery(message, report.at))
                            });
                        }
                        done = until;
                    }
                    WaitingLine::Applied(_) => {}
                    other => self.hold_back.push(node, other),
                }
            }
        }
        self.ledger.unreported = self.ledger.unreported.or(comparison.unreported);
        if self.ledger.applied.entries > 0 {
            self.ledger.comparison = Some(comparison);
        } else if self.counts.deliveries > 0 {
            self.limits.lacks_indexes = true;
        }
    }
}
