//! Handles the ops in which nodes report what they applied at each index of a replicated log.
//!
//! The judge stores these reports in `ledger.applied`, and queues a placeholder among the node's held-back lines. At
//! the end of the history it compares the logs of all nodes, and replaces each placeholder by ordinary deliveries.

use super::Judge;
use super::hold_back::{WAITING_MAX, WaitingLine};
use crate::ledger::applied::comparison::Comparison;
use crate::ledger::applied::holdings::Deliveries;
use crate::ledger::logs::events::EventKind;
use crate::op::{Node, Other};
use crate::property::ReportContent;

impl Judge {
    /// Records a node's report of an applied entry, a snapshot or a state hash.
    pub(super) fn record_applied(&mut self, node: Node, Other { f, value }: &Other) {
        self.limits.has_dropped_deliveries |= self.ledger.applied.len >= WAITING_MAX;
        if !self.ledger.members.serves(node) || self.limits.has_dropped_deliveries {
            return;
        }

        self.counts.deliveries += u64::from(f == "deliver");
        if !self.ledger.recovery.is_idle()
            && let Some(message) = value["message"].as_u64()
        {
            self.time_recovery(node, message);
        }

        // If lines may be missing anywhere in the node's output, each report may skip indexes, as after a restart.
        if self.ledger.logs.gaps.is_anywhere(node) {
            self.ledger.applied.restart(node, self.last);
        }
        let report_count = self.ledger.applied.record(node, f, value, self.last);
        self.hold_back.push_applied(node, report_count);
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
        // Without senders, the checkers of broadcasts have nothing to add, so the placeholders are just dropped.
        let has_senders = self.ledger.messages.len() > 0;
        let sent = self.ledger.messages.iter().map(|(_, message)| message.number).collect();
        // If logs don't identify all senders, a message may have been sent without being in that set.
        let all_sent = (!self.ledger.logs.summary.has_unidentified_messages()).then_some(&sent);
        for (&node, reports) in &self.ledger.applied.nodes {
            let mut deliveries = Deliveries::new(node, &comparison, all_sent);
            deliveries.is_member = self.ledger.consumers.is_member(node);

            // Rebuild the node's queue. Each placeholder stands for its reports up to the index `until`.
            let mut first_unread = 0;
            for line in self.hold_back.take_all(node) {
                match line {
                    WaitingLine::AppliedEntries(until) if has_senders => {
                        for report in &reports[first_unread..until] {
                            for message in deliveries.after(report) {
                                self.hold_back.push(node, WaitingLine::Delivery(message, report.at));
                            }
                        }
                        first_unread = until;
                    }
                    WaitingLine::AppliedEntries(_) => {}
                    other => self.hold_back.push(node, other),
                }
            }
        }

        self.ledger.node_with_unknown_snapshot = self.ledger.node_with_unknown_snapshot.or(comparison.unreported);

        // If only snapshots had an index, there are no entries to compare.
        if self.ledger.applied.entries > 0 {
            self.ledger.comparison = Some(comparison);
        } else if self.counts.deliveries > 0 {
            self.limits.lacks_indexes = true;
        }
    }
}
