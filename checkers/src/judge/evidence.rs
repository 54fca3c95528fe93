//! The rule for OK: a promise holds only if the history has the events that it is about.
//!
//! Every finding passes through [`Evidence::weigh`]. Missing events make a property unknown, and a violation still wins. It
//! stops being a proof only if the judge or a log has lost the lines that could refute it.

use crate::header::Header;
use crate::ledger::logs::{BROADCAST, DELIVER, gaps};
use crate::ledger::nodes::MAX_NODES;
use crate::ledger::reads::ReadValue;
use crate::ledger::streams::Reporting;
use crate::messaging::Redelivery;
use crate::op::Node;
use crate::properties::applied_log;
use crate::property::{Ending, Finding, Remark, listed};
use crate::table::{Checker, Feed, PropertyKind, find};
use crate::tally::Tally;
use crate::text::seconds;
use crate::unknown::{Unknown, UnknownKind};
use crate::verdict::OTHER_WORKLOAD;

/// What a history offers to all properties.
pub(super) struct Evidence<'a> {
    pub end: &'a Ending<'a>,
    pub header: Option<&'a Header>,
    pub limits: &'a Limits,
}

/// What limits a history's value as evidence.
#[derive(Default)]
pub(super) struct Limits {
    /// Whether the user chose the properties, so that each of them is owed.
    pub is_required: bool,
    /// Why a converted history proves nothing, and why it proves nothing about liveness.
    pub doubt: Option<String>,
    pub unsettled: Option<String>,
    /// Whether there are more nodes than the judge supports.
    pub is_crowded: bool,
    /// Whether so many lines had to wait that the judge stopped following messages.
    pub has_overflowed: bool,
    /// Whether snapshots have indexes, but deliveries don't.
    pub lacks_indexes: bool,
    /// Reports that the nodes offered, and never made.
    pub offered: Vec<String>,
    /// How long after the heal a replica still lacked data, and served no read, if it caught up only in extra time, us.
    pub behind_us: Option<u64>,
    pub unread_us: Option<u64>,
}

impl Evidence<'_> {
    /// A checker's finding, with all that the history leaves open.
    pub fn weigh(&self, checker: &Checker, mut finding: Finding) -> Finding {
        let is_by_index = self.end.ledger.comparison.is_some() && applied_log::PROPERTIES.contains(&checker.name);
        let feed = if is_by_index && checker.feed == Feed::Commits { Feed::DeliveryOrder } else { checker.feed };
        let checker = &Checker { feed, ..*checker };
        let not_judged = |why: String| Finding {
            unknown: Some(why.clone().into()),
            remark: Some(Remark::NotInForce(why)),
            ..Finding::of_safety(Tally::new(), 0)
        };
        if self.is_of_other_workload(checker) {
            return not_judged(OTHER_WORKLOAD.to_owned());
        }
        let is_promised = self.end.promises.contains_key(checker.name);
        // The classification rests on the properties of messages, promised or not.
        let is_classified = checker.feed.is_of_messages() && self.end.deliveries > 0;
        if let Some(missing) = (is_promised || is_classified).then(|| self.missing(checker.feed)).flatten() {
            if is_promised && finding.tally.count(|_| true) == 0 && self.is_optional(checker.feed) {
                return not_judged(missing.why);
            }
            // A late harness or a cut history explains more than the missing events do.
            let is_excused = finding.doubt.is_some() && finding.tally.count(|_| true) > 0;
            finding.unknown = finding
                .unknown
                .filter(|_| is_excused || checker.feed.report().is_none())
                .or((!is_excused).then_some(missing));
        }
        let doubt = self.doubt(checker).map(Unknown::from);
        finding.unknown = doubt.clone().or(finding.unknown).or_else(|| {
            self.dropped(checker)
                .or_else(|| self.uncompared(checker))
                .or_else(|| self.uncovered(checker, is_by_index))
                .or_else(|| self.overdue(checker).filter(|_| is_promised))
                .map(Unknown::from)
        });
        finding.doubt = doubt.or(finding.doubt);
        if feed.is_of_messages() && (!is_by_index || checker.name == "no-duplication") {
            finding = finding.or_doubt(self.end.ledger.logs.reused());
        }
        if feed.is_of_order() && !is_by_index {
            let why = "after a restart, a node may have repeated deliveries that are in the missing lines of its log";
            finding = finding.or_doubt(self.end.ledger.logs.gaps.may_replay.then_some(why));
            finding = finding.noting([self.assumed_publishers(), self.redeliveries().filter(|_| is_promised)]);
        }
        finding
    }

    /// Whether only a workload that did not run promises this property.
    pub fn is_of_other_workload(&self, checker: &Checker) -> bool {
        let Ending { ledger, promises, .. } = self.end;
        let is_promised = promises.contains_key(checker.name);
        let is_listed = match ledger.guarantees.as_ref().and_then(|of| of.other_workloads.as_ref()) {
            Some(names) => names.iter().any(|name| name == checker.name),
            // Older histories of `up` have no such list.
            None => {
                is_promised
                    && ledger.executions.has_script
                    && (checker.feed.is_of_objects() || checker.feed == Feed::Assertions)
            }
        };
        // A script that records such events takes the workload's place.
        let has_run = || {
            if checker.feed.is_of_messages() {
                ledger.messages.len() > 0 || ledger.comparison.is_some()
            } else {
                self.has(checker.feed)
            }
        };
        is_listed && !self.limits.is_required && !(is_promised && has_run())
    }

    /// Whether the history has any of these events.
    pub fn has(&self, feed: Feed) -> bool {
        let ledger = self.end.ledger;
        let reported = ledger.reported;
        match feed {
            // A system that never started has an outcome of its own.
            Feed::Start => true,
            Feed::Deliveries | Feed::Broadcasts | Feed::DeliveryOrder | Feed::SenderOrder => self.end.deliveries > 0,
            Feed::Leaders => reported.leaders,
            Feed::Terms => reported.terms || reported.votes,
            Feed::Votes => reported.votes,
            Feed::Entries => reported.entries,
            Feed::Commits => reported.commits,
            Feed::Assertions => reported.assertions || ledger.executions.unread_assertions > 0,
            Feed::Requests(kinds) => {
                kinds.iter().any(|f| ledger.service.has_seen(f) || ledger.requests.counts.contains_key(*f))
                    && !ledger.service.has_own_requests
            }
            Feed::Registers => !ledger.registers.all.is_empty(),
            Feed::Elements => {
                ledger.reads.elements.are_read()
                    || ledger.reads.last.values().any(|read| matches!(read.found, ReadValue::Elements(_)))
            }
            Feed::Sums => !ledger.counters.reads.is_empty(),
            Feed::AnyRequest => self.end.requests.asked > 0,
            Feed::Copies => !ledger.copies.end.comparison.rounds().is_empty(),
            Feed::Tests => !ledger.executions.spans.is_empty(),
        }
    }

    /// What is missing of these events, with the key or the report that would bring them.
    fn missing(&self, feed: Feed) -> Option<Unknown> {
        if self.has(feed) {
            return self.partly_missing(feed).map(Unknown::from);
        }
        let ledger = self.end.ledger;
        let kind = match (feed, feed.report()) {
            (Feed::Requests(_), _) => UnknownKind::NoRequests,
            // With a description or log patterns, a mistake in those is the more likely cause.
            (_, Some(DELIVER)) if ledger.guarantees.is_none() && !ledger.logs.declares(DELIVER) => {
                UnknownKind::NoDeliveries
            }
            _ => UnknownKind::Other,
        };
        Some(kind.because(match feed.report() {
            Some(report) => self.unreported(report),
            None => format!("the history has no {}", feed.events()),
        }))
    }

    /// What is missing although the history has some of these events.
    fn partly_missing(&self, feed: Feed) -> Option<String> {
        let (end, logs) = (self.end, &self.end.ledger.logs);
        let needs_senders = matches!(feed, Feed::Broadcasts | Feed::SenderOrder);
        let has_senders = end.ledger.messages.len() > logs.anonymous;
        // Numbers give the order of a sender's messages, but don't show that it sent them.
        let is_inferred = logs.summary.unlogged >= end.ledger.messages.len() as u64;
        if feed.is_of_messages() && end.ledger.messages.len() == 0 && end.ledger.comparison.is_none()
            || needs_senders && !has_senders
            || feed == Feed::Broadcasts && is_inferred
        {
            return Some(self.unreported(BROADCAST));
        }
        let mut silent = self.silent_nodes();
        let receivers = end.processes.iter().filter(|node| self.has_deliveries(**node)).count();
        if receivers >= if feed == Feed::DeliveryOrder { 2 } else { 1 } {
            silent.retain(|node| !self.seems_to_only_send(*node));
        }
        let silent = Vec::from_iter(silent.into_iter().map(|node| end.name(node).to_owned()));
        if feed.is_of_order() && !silent.is_empty() {
            return Some(format!("the `deliver` pattern matched no known message in the log of {}", listed(silent)));
        }
        logs.unknown_name(if needs_senders { DELIVER } else { feed.report().filter(|_| feed.is_of_elections())? })
    }

    /// The correct nodes whose `deliver` pattern matched no known message.
    fn silent_nodes(&self) -> Vec<Node> {
        let mut nodes = self.end.correct();
        nodes.retain(|node| self.end.ledger.logs.declares_at(DELIVER, *node) && !self.has_deliveries(*node));
        nodes.retain(|node| !self.end.ledger.idle_subscribers.contains(node));
        nodes
    }

    fn has_deliveries(&self, node: Node) -> bool {
        let ledger = self.end.ledger;
        ledger.nodes.get(node).has_delivered() || ledger.applied.nodes.contains_key(&node)
    }

    /// Whether a silent node has logged broadcasts. It may be a deaf peer, but then it breaks no order either.
    fn seems_to_only_send(&self, node: Node) -> bool {
        let ledger = self.end.ledger;
        ledger.logs.declares_at(BROADCAST, node) && ledger.stream(node).reporting == Reporting::Reports
    }

    /// A note on the nodes that the orders take for publishers. The reader of log files prints its own.
    fn assumed_publishers(&self) -> Option<String> {
        let nodes = self.silent_nodes().into_iter().filter(|node| self.seems_to_only_send(*node));
        let names = Vec::from_iter(nodes.map(|node| self.end.name(node).to_owned()));
        if names.is_empty() || self.end.ledger.logs.summary.of_files {
            return None;
        }
        let verb = if names.len() == 1 { "sends" } else { "send" };
        Some(format!("assumed: {} only {verb}", listed(names)))
    }

    /// A note on the repeated deliveries of a described system.
    fn redeliveries(&self) -> Option<String> {
        let count = self.end.ledger.redeliveries;
        match self.end.ledger.guarantees.as_ref()?.messaging.redelivery {
            _ if count == 0 => None,
            Redelivery::AnyOrder => Some(format!("redeliveries, whose order is not checked: {count}")),
            Redelivery::InOrder => Some(format!("redeliveries, whose order is checked after each restart: {count}")),
        }
    }

    fn unreported(&self, f: &str) -> String {
        let (ledger, key) = (self.end.ledger, if f == "term" { "vote" } else { f });
        let fact = if f == "leader" { "no node claimed to lead".to_owned() } else { format!("no node reported `{f}`") };
        match ledger.guarantees {
            _ if key == DELIVER && ledger.logs.summary.ambiguous > 0 => {
                "the number of each delivery fits several incarnations of its sender (log a unique <id>)".to_owned()
            }
            _ if ledger.logs.declares(key) => ledger
                .logs
                .unknown_name(key)
                .unwrap_or_else(|| format!("{fact} (no log line matched the `{key}` pattern)")),
            Some(_) if !["append", "commit"].contains(&f) => {
                format!("{fact} (report it, or give the log a `{key}` pattern)")
            }
            _ => fact,
        }
    }

    /// Whether a bundled model can do without these events: they are not its main subject, and no node offered them.
    fn is_optional(&self, feed: Feed) -> bool {
        let is_bundled =
            self.header.is_some_and(|header| header.checksum.is_some()) && self.end.ledger.guarantees.is_none();
        let is_offered = feed.report().is_some_and(|f| self.limits.offered.iter().any(|offered| offered == f));
        let is_more_central = |other: Feed| {
            other.is_of_objects()
                || feed.report().is_some()
                    && !feed.is_of_messages()
                    && (other.is_of_messages() || other == Feed::Leaders)
        };
        let mut others = self.end.promises.keys().filter_map(|name| find(name)).map(|checker| checker.feed);
        is_bundled
            && !self.limits.is_required
            && !is_offered
            && others.any(|other| is_more_central(other) && self.has(other))
    }

    /// Why even a violation of this property would prove nothing.
    fn doubt(&self, checker: &Checker) -> Option<String> {
        let (Limits { doubt, unsettled, is_crowded, has_overflowed, .. }, ledger) = (self.limits, self.end.ledger);
        let (feed, is_liveness) = (checker.feed, checker.kind == PropertyKind::Liveness);
        if let Some(why) = ledger.guarantees.as_ref().and_then(|of| of.messaging.subscriptions.conflict(checker.name)) {
            return Some(why);
        }
        let needs_all_lines = match checker.name {
            "majority-serves" if ledger.faults.has_dropped => true,
            "reads-invent-nothing" => *is_crowded,
            _ => is_liveness && (*is_crowded || *has_overflowed && feed.is_of_messages()),
        };
        // A text that matches nowhere is more often a typo than a program that delivers nothing.
        let is_unmatched = feed.is_of_messages() && ledger.logs.declares(DELIVER) && !self.has(feed);
        if is_liveness && ledger.service.unstarted.is_some() {
            return Some("the system never started".to_owned());
        }
        if feed == Feed::Leaders && ledger.logs.declares("leader") && !self.has(feed) && unsettled.is_none() {
            return Some(self.unreported("leader"));
        }
        if feed.is_of_messages() && self.limits.lacks_indexes {
            return Some("snapshots are reported with an index, but deliveries are not".to_owned());
        }
        if let Some(why) = ledger.logs.unclear_numbers().filter(|_| feed.is_of_messages()) {
            return Some(why);
        }
        // Two leaders of a term, and two entries at an index, are wrong whatever other lines say.
        let rests_on_absence = is_liveness
            || feed.is_of_messages()
                && !["total-order", "uniform-total-order", "one-order", "state-machine-safety"].contains(&checker.name);
        let is_by_index = ledger.comparison.is_some() && ["gap-free-order", "stable-log"].contains(&checker.name);
        if rests_on_absence
            && !is_by_index
            && let Some(why) = feed.report().and_then(|report| ledger.logs.skipped(report))
        {
            return Some(why);
        }
        let ordered: &[&str] = match feed {
            Feed::SenderOrder => &[BROADCAST, DELIVER],
            Feed::DeliveryOrder | Feed::Deliveries if !is_liveness => &[DELIVER],
            Feed::Leaders if is_liveness => &["leader"],
            Feed::Terms => &["vote"],
            _ => &[],
        };
        (doubt.clone())
            .or_else(|| unsettled.clone().filter(|_| is_liveness))
            .or_else(|| self.dropped(checker).filter(|_| needs_all_lines))
            .or_else(|| is_unmatched.then(|| self.unreported(DELIVER)))
            .or_else(|| ordered.iter().find_map(|key| ledger.logs.unordered(key)))
            .or_else(|| {
                feed.report()
                    .and_then(|_| ledger.logs.misnumbered().or_else(|| ledger.logs.unread().filter(|_| is_liveness)))
            })
    }

    /// Why a property that compares nodes can't hold: the log files show only one.
    fn uncompared(&self, checker: &Checker) -> Option<String> {
        let compares_nodes = checker.feed == Feed::DeliveryOrder
            || [
                "agreement",
                "uniform-agreement",
                "causal-order",
                "consensus-agreement",
                "one-leader-per-term",
                "one-leader-in-the-end",
            ]
            .contains(&checker.name);
        let why = "it compares nodes, but the logs show only one (if nodes share a file, add --text 'node=PATTERN' with <node>)";
        (compares_nodes && self.end.ledger.logs.summary.single_node).then(|| why.to_owned())
    }

    /// Why a property can't hold: the logs don't cover all that it is about.
    fn uncovered(&self, checker: &Checker, is_by_index: bool) -> Option<String> {
        let (logs, feed) = (&self.end.ledger.logs, checker.feed);
        let summary = &logs.summary;
        if summary.hole.is_some() && feed.report().is_some() {
            return summary.hole.clone();
        }
        if !feed.is_of_messages() || is_by_index {
            return None;
        }
        if summary.of_files && summary.has_invention && !self.end.promises.contains_key("no-creation") {
            let why = "it skips deliveries whose broadcast is in no log (if logs lack lines, add --cut; if not, check no-creation)";
            return Some(why.to_owned());
        }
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
        let needs_broadcasts = matches!(feed, Feed::Broadcasts | Feed::SenderOrder);
        gaps::unproven(summary.in_gaps, "broadcasts").filter(|_| needs_broadcasts)
    }

    /// Why a property that needs replicas to catch up has not held in time.
    fn overdue(&self, checker: &Checker) -> Option<String> {
        let (us, what) = match checker.name {
            "recovers" => (self.limits.unread_us?, "reads still failed"),
            "validity" | "agreement" | "uniform-agreement" | "reads-complete" | "reads-lose-nothing"
            | "counter-sums" | "log-complete" | "watch-complete" => {
                (self.limits.behind_us?, "a replica was still behind")
            }
            _ => return None,
        };
        Some(format!("{what} {} after the heal, but the machine was busy", seconds(us.saturating_mul(1_000))))
    }

    /// What the judge has dropped at a bound of its own, if this property needed it.
    fn dropped(&self, checker: &Checker) -> Option<String> {
        let (ledger, feed) = (self.end.ledger, checker.feed);
        let why = match checker.name {
            _ if self.limits.is_crowded => return Some(format!("temblor can check at most {MAX_NODES} nodes")),
            _ if self.limits.has_overflowed && feed.is_of_messages() => {
                "too many deliveries came before their broadcasts, so the rest was not checked"
            }
            _ if feed == Feed::SenderOrder && ledger.straggled => {
                "a broadcast was recorded too long after its delivery to check the order there"
            }
            _ if feed == Feed::SenderOrder && ledger.has_too_many_lives() => {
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
