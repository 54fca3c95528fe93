//! Makes a finding unknown if the history lacks the evidence for it. A run is only OK if it has the events that its
//! promises are about.
//!
//! Each checker names the kind of events that it needs, its [`Feed`]. Every [`Finding`] passes through
//! [`Evidence::weaken_by_missing_evidence`], which may set two of its fields:
//! - `unknown`: why the lack of a violation proves nothing, such as missing events. A violation still wins.
//! - `doubt`: why even a violation proves nothing, since the lines that could refute it are lost (see [`doubts`]).

mod doubts;

use crate::header::Header;
use crate::ledger::logs::{BROADCAST, DELIVER};
use crate::ledger::reads::ReadValue;
use crate::ledger::streams::Reporting;
use crate::messaging::{Redelivery, Subscriptions};
use crate::op::Node;
use crate::options::FifoGaps;
use crate::proof::Proof;
use crate::properties::{applied_log, consumers};
use crate::property::{Finding, HistoryEnd, Note, listed};
use crate::table::{Checker, Feed, find};
use crate::unknown::{Unknown, UnknownKind};
use crate::verdict::OTHER_WORKLOAD;

/// The evidence that a history provides for all properties.
pub(super) struct Evidence<'a> {
    pub end: &'a HistoryEnd<'a>,
    pub header: Option<&'a Header>,
    pub limits: &'a EvidenceLimits,
}

/// What limits a history's value as evidence.
#[derive(Default)]
pub(super) struct EvidenceLimits {
    /// Whether the user chose the properties, so that none of them is optional.
    pub are_properties_required: bool,
    /// Why a history that was converted from another tool's format proves nothing.
    pub import_doubt: Option<String>,
    /// Why a converted history proves nothing about liveness.
    pub liveness_doubt: Option<String>,
    /// Whether there are more nodes than the judge supports.
    pub has_too_many_nodes: bool,
    /// Whether the judge stopped checking messages, because it had to hold too many deliveries in memory.
    pub has_dropped_deliveries: bool,
    /// Whether snapshots have indexes, but deliveries don't.
    pub lacks_indexes: bool,
    /// The `f` of each kind of op that the nodes said they could report, but never did.
    pub offered: Vec<String>,
    /// How long after the faults ended a replica still lacked data, if it caught up only in extra time.
    pub replica_lag_us: Option<u64>,
    /// How long after the faults ended reads still failed, if they succeeded only in extra time.
    pub reads_failing_us: Option<u64>,
}

/// The finding for a property that does not apply to this run.
fn not_judged(why: String) -> Finding {
    Finding { unknown: Some(why.clone().into()), note: Some(Note::NotInForce(why)), ..Finding::empty() }
}

/// Whether a run with `other` events has tested enough without those of `feed`. Requests to objects suffice in any
/// case. Messages and leaders suffice in place of the nodes' reports about consensus.
fn makes_optional(other: Feed, feed: Feed) -> bool {
    let is_consensus_report = feed.report().is_some() && !feed.is_of_messages();
    other.is_of_objects() || is_consensus_report && (other.is_of_messages() || other == Feed::Leaders)
}

impl Evidence<'_> {
    /// Adds to a checker's finding all that the history leaves open.
    pub(crate) fn weaken_by_missing_evidence(&self, checker: &Checker, mut finding: Finding) -> Finding {
        // `ledger.comparison` is set if deliveries carry their index in a replicated log. They are then compared by
        // that index, and stand in for commits.
        let is_by_index = self.end.ledger.comparison.is_some() && applied_log::PROPERTIES.contains(&checker.name);
        let is_by_offset = checker.name == "fifo-order" && consumers::judges_offsets(self.end);
        let feed = match checker.feed {
            Feed::Commits if is_by_index => Feed::DeliveryOrder,
            // Offsets show an order without a sender or a second receiver.
            _ if is_by_offset => Feed::Deliveries,
            feed => feed,
        };
        let is_by_index = is_by_index || is_by_offset;
        let checker = &Checker { feed, ..*checker };
        if self.is_promised_only_by_other_workload(checker) {
            return not_judged(OTHER_WORKLOAD.to_owned());
        }

        // Properties of messages need evidence even if not promised, since the verdict classifies the system by them.
        let is_promised = self.end.promises.contains_key(checker.name);
        let is_classified = feed.is_of_messages() && self.end.deliveries > 0;
        if (is_promised || is_classified)
            && let Some(missing) = self.explain_missing(feed)
        {
            let has_violations = finding.tally.total() > 0;
            if is_promised && !has_violations && self.is_optional(feed) {
                return not_judged(missing.why);
            }
            // Keep the reason of doubted violations: a late harness or a truncated history explains more than missing
            // events do. Otherwise, the checker's reason yields only to a missing report, which the user can add.
            let is_explained = has_violations && finding.doubt.is_some();
            if !is_explained && (feed.report().is_some() || finding.unknown.is_none()) {
                finding.unknown = Some(missing);
            }
        }

        if let Some(doubt) = self.why_violations_prove_nothing(checker).map(Unknown::from) {
            finding.unknown = Some(doubt.clone());
            finding.doubt = Some(doubt);
        } else if finding.unknown.is_none() {
            // Look for other limits, such as lines that the judge had to drop.
            finding.unknown = self.why_passing_proves_nothing(checker, is_by_index).map(Unknown::from);
        }

        // An id that was broadcast twice, or a replayed delivery, can fake a violation unless indexes identify the
        // deliveries. `no-duplication` relies on unique ids even then.
        if feed.is_of_messages() && (!is_by_index || checker.name == "no-duplication") {
            finding = finding.unknown_if_violated(self.end.ledger.logs.reused());
        }
        if feed.is_of_order() && !is_by_index {
            let why = "after a restart, a node may have repeated deliveries that are in the missing lines of its log";
            finding = finding.unknown_if_violated(self.end.ledger.logs.gaps.may_replay.then_some(why));
            if checker.name == "fifo-order" {
                finding.tally = finding.tally.map(|proof| self.with_sender(proof));
            }
            let redeliveries = if is_promised { self.redeliveries() } else { None };
            finding = finding.with_notes([self.assumed_publishers(), redeliveries, self.excused_skips(checker)]);
        }
        finding
    }

    /// Names the sender whose order a proof is about. If no log has its numbers, adds a hint on how to allow a gap in
    /// them.
    fn with_sender(&self, mut proof: Proof) -> Proof {
        let ledger = self.end.ledger;
        let Some(id) = proof.messages.first().and_then(|message| ledger.messages.lookup(*message)) else {
            return proof;
        };
        if let Some(last) = proof.cited_ops.last_mut() {
            last.details_mut().sender = Some(self.end.name(ledger.messages.get(id).sender).to_owned());
        }
        if ledger.logs.summary.assumes_numbers && proof.shape == "gap" {
            proof.sentence += consumers::GAPS_HINT;
        }
        proof
    }

    /// Whether only a workload that did not run promises this property.
    pub(crate) fn is_promised_only_by_other_workload(&self, checker: &Checker) -> bool {
        let HistoryEnd { ledger, promises, .. } = self.end;
        let is_promised = promises.contains_key(checker.name);
        let is_listed = match ledger.guarantees.as_ref().and_then(|guarantees| guarantees.other_workloads.as_ref()) {
            Some(names) => names.iter().any(|name| name == checker.name),
            // Older histories of `temblor up`, which runs a user's script against a cluster, have no such list.
            None => {
                is_promised
                    && ledger.executions.has_script
                    && (checker.feed.is_of_objects() || checker.feed == Feed::Assertions)
            }
        };
        if !is_listed || self.limits.are_properties_required {
            return false;
        }

        // A user's script that records such events takes the workload's place.
        let has_events = if checker.feed.is_of_messages() {
            ledger.messages.len() > 0 || ledger.comparison.is_some()
        } else {
            self.has(checker.feed)
        };
        !(is_promised && has_events)
    }

    /// Whether the history has any of these events.
    pub(super) fn has(&self, feed: Feed) -> bool {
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
            // If a description defines its own requests, their names say nothing about their meaning.
            Feed::Requests(kinds) => {
                kinds.iter().any(|f| ledger.service.has_seen(f) || ledger.requests.counts.contains_key(*f))
                    && !ledger.service.has_custom_requests
            }
            Feed::Registers => !ledger.registers.all.is_empty(),
            Feed::Elements => {
                ledger.reads.elements.are_read()
                    || ledger.reads.last.values().any(|read| matches!(read.found, ReadValue::Elements(_)))
            }
            Feed::Sums => !ledger.counters.reads.is_empty(),
            Feed::AnyRequest => self.end.requests.asked > 0,
            // The replicas' data was compared at the end of the run. This is unrelated to `ledger.comparison`.
            Feed::Copies => !ledger.copies.end.comparison.rounds().is_empty(),
            Feed::Tests => !ledger.executions.spans.is_empty(),
        }
    }

    /// Explains which events of this feed are missing, and which log pattern or op would supply them.
    fn explain_missing(&self, feed: Feed) -> Option<Unknown> {
        if self.has(feed) {
            return self.explain_partly_missing(feed).map(Unknown::from);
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
            Some(report) => self.explain_unreported(report),
            None => format!("the history has no {}", feed.events()),
        }))
    }

    /// Explains what is missing although the history has some events of this feed.
    fn explain_partly_missing(&self, feed: Feed) -> Option<String> {
        let end = self.end;
        let logs = &end.ledger.logs;
        let messages = end.ledger.messages.len();

        // Deliveries alone may not be enough. Sequence numbers in them give the order of a sender's messages, but don't
        // show that it sent them.
        let needs_senders = matches!(feed, Feed::Broadcasts | Feed::SenderOrder);
        let lacks_messages = feed.is_of_messages() && messages == 0 && end.ledger.comparison.is_none();
        // `summary.unlogged` counts the messages that have no broadcast line.
        let lacks_senders = needs_senders && messages <= logs.delivery_only_messages;
        let lacks_broadcasts = feed == Feed::Broadcasts && logs.summary.unlogged >= messages as u64;
        if lacks_messages || lacks_senders || lacks_broadcasts {
            return Some(self.explain_unreported(BROADCAST));
        }

        // An order needs deliveries from every receiver. A node passes for a publisher only if enough others deliver.
        let mut silent = self.silent_nodes();
        let receivers = end.processes.iter().filter(|node| self.has_deliveries(**node)).count();
        // Delivery orders are compared between two receivers; a sender's order can be checked at one.
        let receivers_needed = if feed == Feed::DeliveryOrder { 2 } else { 1 };
        if receivers >= receivers_needed {
            silent.retain(|node| !self.seems_to_only_send(*node));
        }
        if feed.is_of_order() && !silent.is_empty() {
            let names = silent.into_iter().map(|node| end.name(node).to_owned()).collect();
            return Some(format!("the `deliver` pattern matched no known message in the log of {}", listed(names)));
        }

        // Log lines that name an unknown node were not understood.
        if needs_senders {
            logs.unknown_name(DELIVER)
        } else if feed.is_of_elections() {
            logs.unknown_name(feed.report()?)
        } else {
            None
        }
    }

    /// The correct nodes whose `deliver` pattern matched no known message, except those whose topics had none.
    fn silent_nodes(&self) -> Vec<Node> {
        let mut nodes = self.end.correct();
        let consumers = &self.end.ledger.consumers;
        nodes.retain(|node| self.end.ledger.logs.declares_at(DELIVER, *node));
        nodes.retain(|node| !consumers.peers(*node).any(|peer| self.has_deliveries(peer)));
        nodes.retain(|node| !self.end.ledger.idle_subscribers.contains(node));
        nodes
    }

    fn has_deliveries(&self, node: Node) -> bool {
        let ledger = self.end.ledger;
        ledger.nodes.get(node).has_delivered() || ledger.applied.nodes.contains_key(&node)
    }

    /// Whether a node without deliveries has logged broadcasts. It may instead be a peer that receives nothing, but
    /// then it breaks no order either.
    fn seems_to_only_send(&self, node: Node) -> bool {
        let ledger = self.end.ledger;
        ledger.logs.declares_at(BROADCAST, node) && ledger.stream(node).reporting == Reporting::Reports
    }

    /// A note on the nodes that the order checkers treat as pure publishers. For log files, their parser prints its
    /// own.
    fn assumed_publishers(&self) -> Option<String> {
        let nodes = self.silent_nodes().into_iter().filter(|node| self.seems_to_only_send(*node));
        let names = Vec::from_iter(nodes.map(|node| self.end.name(node).to_owned()));
        if names.is_empty() || self.end.ledger.logs.summary.is_from_external_files() {
            return None;
        }
        let verb = if names.len() == 1 { "sends" } else { "send" };
        Some(format!("assumed: {} only {verb}", listed(names)))
    }

    /// A note on the deliveries that an order without gaps has to assume among lost lines.
    fn excused_skips(&self, checker: &Checker) -> Option<String> {
        let ledger = self.end.ledger;
        let has_sessions = ledger.guarantees.as_ref()?.messaging.subscriptions == Subscriptions::FromNow;
        let forbids_gaps = match checker.name {
            "causal-order" => self.end.fifo_gaps == FifoGaps::Forbidden && !has_sessions,
            name => name == "gap-free-order",
        };
        let count = ledger.logs.lost.assumed;
        (forbids_gaps && count > 0)
            .then(|| format!("missing deliveries that the lost end of a log can explain: {count}"))
    }

    /// A note on the repeated deliveries of a real system.
    fn redeliveries(&self) -> Option<String> {
        let count = self.end.ledger.redeliveries;
        match self.end.ledger.guarantees.as_ref()?.messaging.redelivery {
            _ if count == 0 => None,
            Redelivery::AnyOrder => Some(format!("redeliveries, whose order is not checked: {count}")),
            Redelivery::InOrder => Some(format!("redeliveries, whose order is checked after each restart: {count}")),
        }
    }

    /// Explains that no node reported the op `f`, with the likely remedy.
    fn explain_unreported(&self, f: &str) -> String {
        let logs = &self.end.ledger.logs;
        // `key` names the log pattern that would supply the op. A `term` pattern yields no op, but votes carry terms.
        let key = if f == "term" { "vote" } else { f };
        if key == DELIVER && logs.summary.ambiguous > 0 {
            return "the number of each delivery fits several incarnations of its sender (log a unique <id>)"
                .to_owned();
        }

        let fact = if f == "leader" { "no node claimed to lead".to_owned() } else { format!("no node reported `{f}`") };
        let is_real_system = self.end.ledger.guarantees.is_some();
        if logs.declares(key) {
            logs.unknown_name(key).unwrap_or_else(|| format!("{fact} (no log line matched the `{key}` pattern)"))
        } else if is_real_system && !["append", "commit"].contains(&f) {
            // No log pattern exists for appends or commits, so they don't get this advice.
            format!("{fact} (report it, or give the log a `{key}` pattern)")
        } else {
            fact
        }
    }

    /// Whether a bundled algorithm can do without these events: they are not its main subject, and no node offered
    /// them.
    fn is_optional(&self, feed: Feed) -> bool {
        // Only temblor's own runs have a checksum, and only real systems have `guarantees`.
        let is_bundled =
            self.header.is_some_and(|header| header.checksum.is_some()) && self.end.ledger.guarantees.is_none();
        let is_offered = feed.report().is_some_and(|f| self.limits.offered.iter().any(|offered| offered == f));

        let mut others = self.end.promises.keys().filter_map(|name| find(name)).map(|checker| checker.feed);
        is_bundled
            && !self.limits.are_properties_required
            && !is_offered
            && others.any(|other| makes_optional(other, feed) && self.has(other))
    }
}
