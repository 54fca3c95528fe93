//! The reasons why a history can't decide a property, although it may have the right events.
//!
//! These methods read the finished ledger and the `limits`, and change nothing. The first two are called for each
//! checker, and the others are their rules. Each returns the sentence for the verdict, or `None` if its reason does not
//! apply. The first reason that applies is shown.

use super::Evidence;
use crate::ledger::logs::{BROADCAST, DELIVER, gaps};
use crate::ledger::nodes::MAX_NODES;
use crate::table::{Checker, Feed, PropertyKind};
use crate::text::seconds;

impl Evidence<'_> {
    /// Why even a violation of this property would prove nothing.
    pub(super) fn why_violations_prove_nothing(&self, checker: &Checker) -> Option<String> {
        self.unsuitable_run(checker)
            .or_else(|| self.misread_lines(checker))
            .or_else(|| self.incomplete_history(checker))
            .or_else(|| self.unreliable_logs(checker))
    }

    /// Why the lack of a violation would not prove this property. `is_by_index` is set if deliveries are compared by
    /// their index in a replicated log, or by their offset.
    pub(super) fn why_passing_proves_nothing(&self, checker: &Checker, is_by_index: bool) -> Option<String> {
        self.dropped_at_limit(checker)
            .or_else(|| self.only_one_node_logged(checker))
            .or_else(|| self.logs_cover_too_little(checker, is_by_index))
            .or_else(|| self.caught_up_late(checker))
    }

    /// Why the run, as it was set up, could not test the property.
    fn unsuitable_run(&self, checker: &Checker) -> Option<String> {
        let ledger = self.end.ledger;
        let feed = checker.feed;
        // Some properties make no sense for the kind of subscriptions that the system has.
        if let Some(guarantees) = &ledger.guarantees
            && let Some(why) = guarantees.messaging.conflict(checker.name)
        {
            return Some(why);
        }
        if feed.is_of_messages()
            && let Some(guarantees) = &ledger.guarantees
            && let Some(([first, second], filter)) = guarantees.messaging.undeclared_sharing()
        {
            return Some(format!(
                "{first} and {second} share the messages of {filter} (list their role in `consumer-groups`)"
            ));
        }
        if checker.kind == PropertyKind::Liveness && ledger.service.unstarted.is_some() {
            return Some("the system never started".to_owned());
        }
        // The user gave a log pattern for leaders, but the history has no such event. If an importer doubts liveness
        // anyway, `incomplete_history` gives that reason.
        if feed == Feed::Leaders
            && ledger.logs.declares("leader")
            && !self.has(feed)
            && self.limits.liveness_doubt.is_none()
        {
            return Some(self.explain_unreported("leader"));
        }
        if feed.is_of_messages() && self.limits.lacks_indexes {
            return Some("snapshots are reported with an index, but deliveries are not".to_owned());
        }
        None
    }

    /// Why ambiguous or skipped log lines may have faked a violation.
    fn misread_lines(&self, checker: &Checker) -> Option<String> {
        let ledger = self.end.ledger;
        let feed = checker.feed;
        // The logs may use one number for two messages, of different senders or incarnations.
        if feed.is_of_messages()
            && let Some(why) = ledger.logs.unclear_numbers()
        {
            return Some(why);
        }

        // A skipped line matters only if a violation rests on the absence of a line. Two leaders of a term, and two
        // entries at an index, are wrong whatever other lines say.
        let rests_on_absence = checker.kind == PropertyKind::Liveness
            || feed.is_of_messages()
                && !["total-order", "uniform-total-order", "one-order", "state-machine-safety"].contains(&checker.name);
        // `comparison` exists if nodes reported the log entries that they applied.
        let is_by_index = ledger.comparison.is_some() && ["gap-free-order", "stable-log"].contains(&checker.name);
        if rests_on_absence && !is_by_index { ledger.logs.skipped(feed.report()?) } else { None }
    }

    /// Why lines that could refute a violation may be missing, after an import or at one of the checker's own limits.
    fn incomplete_history(&self, checker: &Checker) -> Option<String> {
        let limits = self.limits;
        let is_liveness = checker.kind == PropertyKind::Liveness;
        if limits.import_doubt.is_some() {
            return limits.import_doubt.clone();
        }
        if is_liveness && limits.liveness_doubt.is_some() {
            return limits.liveness_doubt.clone();
        }

        let needs_dropped_lines = match checker.name {
            "majority-serves" if self.end.ledger.faults.has_dropped => true,
            "reads-invent-nothing" => limits.has_too_many_nodes,
            _ => {
                is_liveness
                    && (limits.has_too_many_nodes || limits.has_dropped_deliveries && checker.feed.is_of_messages())
            }
        };
        if needs_dropped_lines { self.dropped_at_limit(checker) } else { None }
    }

    /// Why the logs as a whole can't be trusted for this property.
    fn unreliable_logs(&self, checker: &Checker) -> Option<String> {
        let logs = &self.end.ledger.logs;
        let feed = checker.feed;
        let is_liveness = checker.kind == PropertyKind::Liveness;

        // A pattern that matches nowhere is more often a typo than a program that delivers nothing.
        if feed.is_of_messages() && logs.declares(DELIVER) && !self.has(feed) {
            return Some(self.explain_unreported(DELIVER));
        }

        // Lines that are spread over several files or pipes have no order.
        let must_be_ordered: &[&str] = match feed {
            Feed::SenderOrder => &[BROADCAST, DELIVER],
            Feed::DeliveryOrder | Feed::Deliveries if !is_liveness => &[DELIVER],
            Feed::Leaders if is_liveness => &["leader"],
            Feed::Terms => &["vote"],
            _ => &[],
        };
        if let Some(why) = must_be_ordered.iter().find_map(|key| logs.unordered(key)) {
            return Some(why);
        }

        // If the logs count nodes from 0 (`misnumbered`), each report names the wrong node. The unread end of a log can
        // only fake a lack of progress.
        match feed.report() {
            Some(_) if is_liveness => logs.misnumbered().or_else(|| logs.unread()),
            Some(_) => logs.misnumbered(),
            None => None,
        }
    }

    /// Why a property that compares nodes is unknown: the log files show only one.
    fn only_one_node_logged(&self, checker: &Checker) -> Option<String> {
        let compares_nodes = checker.feed == Feed::DeliveryOrder
            || [
                "agreement",
                "uniform-agreement",
                "causal-order",
                "consensus-agreement",
                "one-leader-per-term",
                "one-leader-in-the-end",
                "all-follow-the-leader",
            ]
            .contains(&checker.name);
        let why = "it compares nodes, but the logs show only one (if nodes share a file, add --text 'node=PATTERN' with <node>)";
        (compares_nodes && self.end.ledger.logs.summary.single_node).then(|| why.to_owned())
    }

    /// Why a property is unknown: the logs don't cover all that it is about.
    fn logs_cover_too_little(&self, checker: &Checker, is_by_index: bool) -> Option<String> {
        let logs = &self.end.ledger.logs;
        let feed = checker.feed;
        let summary = &logs.summary;

        // With lines missing in the middle of a log, nothing is known to have held throughout.
        if summary.hole.is_some() && feed.report().is_some() {
            return summary.hole.clone();
        }
        if !feed.is_of_messages() || is_by_index {
            return None;
        }

        // In log files from a run that temblor did not make, some delivery has no broadcast, and nothing explains that.
        if summary.is_from_external_files() && summary.has_invention && !self.end.promises.contains_key("no-creation") {
            let why = "it skips deliveries whose broadcast is in no log (if logs lack lines, add --cut; if not, check no-creation)";
            return Some(why.to_owned());
        }

        // Deliveries whose number fits several incarnations of the sender were left out. They may hide a violation if
        // logs lack lines (`gaps`), or if they suggest one of this property (`undecided`).
        if summary.ambiguous > 0 && !logs.gaps.is_empty() {
            return logs.left_out();
        }
        if let Some(why) = summary.undecided.get(checker.name) {
            return Some(why.clone());
        }

        if logs.lost.possible_repeats > 0 && feed.is_of_order() {
            return Some(format!(
                "deliveries after a restart are out of order ({}), unless they repeat lines that the kill cut off (if the \
                 system never delivers a message again, require no-duplication too)",
                logs.lost.possible_repeats
            ));
        }

        // `in_gaps` counts the delivered messages whose broadcast can only be in missing lines. Zero gives `None`.
        let needs_broadcasts = matches!(feed, Feed::Broadcasts | Feed::SenderOrder);
        if needs_broadcasts { gaps::may_hide(summary.in_gaps, "broadcasts") } else { None }
    }

    /// Why a property is unknown: the system caught up only in the extra time that it got because the host was busy.
    fn caught_up_late(&self, checker: &Checker) -> Option<String> {
        if !self.end.promises.contains_key(checker.name) {
            return None;
        }

        let (delay_us, what) = match checker.name {
            "recovers" => (self.limits.reads_failing_us?, "reads still failed"),
            "validity" | "agreement" | "uniform-agreement" | "reads-complete" | "reads-lose-nothing"
            | "counter-sums" | "log-complete" | "watch-complete" => {
                (self.limits.replica_lag_us?, "a replica was still behind")
            }
            _ => return None,
        };
        Some(format!("{what} {} after the heal, but the host was busy", seconds(delay_us.saturating_mul(1_000))))
    }

    /// What the judge has dropped at one of its own limits, if this property needed it.
    fn dropped_at_limit(&self, checker: &Checker) -> Option<String> {
        let ledger = self.end.ledger;
        let feed = checker.feed;
        let why = match checker.name {
            _ if self.limits.has_too_many_nodes => return Some(format!("temblor can check at most {MAX_NODES} nodes")),
            _ if self.limits.has_dropped_deliveries && feed.is_of_messages() => {
                "too many deliveries came before their broadcasts, so the rest was not checked"
            }
            _ if feed == Feed::SenderOrder && ledger.has_late_reporter => {
                "a broadcast was recorded too long after its delivery to check the order there"
            }
            _ if feed == Feed::SenderOrder && ledger.has_too_many_incarnations() => {
                "temblor can order the broadcasts of at most 255 incarnations of a node"
            }
            _ if feed == Feed::Elements && ledger.reads.elements.has_dropped => {
                "reads returned more unknown elements than temblor can keep"
            }
            "recovers" if ledger.parts.has_dropped => "there are more keys, locks and logs than temblor can follow",
            "majority-serves" if ledger.faults.has_dropped => "more faults were in force than temblor can follow",
            _ => return feed.report().and_then(|report| ledger.logs.unread().or_else(|| ledger.logs.skipped(report))),
        };
        Some(why.to_owned())
    }
}
