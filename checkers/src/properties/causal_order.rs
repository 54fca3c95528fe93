//! Causal order: if the broadcast of m may have caused that of m', no node delivers m' before m.
//!
//! m -> m' if a node broadcast m' after it broadcast or delivered m; this is transitive. In the strict form (the
//! default), if m -> m', a node delivers m' only after m. In the weak form (gaps allowed), a node that delivers both
//! delivers m first. Hadzilacos and Toueg 1994 (causal order, uniform); Cachin, Guerraoui and Rodrigues 2011, module
//! 3.9, CRB5; the lectures, "Causal broadcast".
//!
//! Every message depends on all earlier messages of its sender. So the causal past of a message contains, for each
//! sender, all messages up to some rank, and a vector clock describes it. A broadcast gets a copy of its node's clock.
//! At a delivery we compare that clock with the node's own deliveries without gaps. This takes O(N) per delivery.
//!
//! In crash mode `stop` a restarted node has lost its memory, so we ignore its later incarnations and their broadcasts.
//! If a sender's messages are only partially ordered, vector clocks can't describe their causes, and [`graph`] decides
//! at the end. It also does if a kill may have cut causes off a log.
//!
//! If the history has no `broadcast` ops of a node, only its clients' requests order its messages.

mod graph;
mod witness;

use super::fifo_order::unordered;
use crate::flight::InFlightTable;
use crate::header::Crashes;
use crate::ledger::bits::Bits;
use crate::ledger::faults::Moment;
use crate::ledger::logs::gaps as log_holes;
use crate::ledger::members::UNANNOUNCED;
use crate::ledger::messages::Id;
use crate::ledger::streams::Reporting;
use crate::ledger::{Ledger, StreamPosition};
use crate::op::Node;
use crate::options::FifoGaps;
use crate::property::{Delivery, Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};
use graph::{Causes, Graph};

/// Checks causal order.
struct CausalOrder {
    /// Selects the form: weak if gaps are allowed, otherwise strict.
    gaps: FifoGaps,
    /// The state of each node, by its index.
    nodes: Vec<NodeProgress>,
    /// The vector clock of each message in flight. `add` creates it as zeros, and the last node's `delivered` frees it.
    clocks: InFlightTable,
    /// Messages whose sender had delivered another sender's message since its last broadcast. These test more than FIFO
    /// order.
    with_cross_sender_cause: Bits,
    /// The missing causes of the current delivery: sender and first rank.
    missing_causes: Vec<(Node, u32)>,
    /// The violations, by sender and in the order of the history. Their `ViolationKind` (new, or a consequence) is unrelated to
    /// a message's rank.
    tally: Tally<Inversion>,
    /// How many deliveries put the property to the test: a fault could have reordered a message in
    /// `with_cross_sender_cause`.
    exercised: u64,
    /// Whether a node joined unexpectedly and a delivery found its clock freed. That makes the result unknown.
    freed_clock_too_soon: bool,
    /// How many deliveries lack a cause that may be among the missing lines of their log. They make the result unknown.
    causes_in_log_gaps: u64,
    /// All broadcasts and deliveries, in case [`graph`] needs them; `None` once vector clocks are known to suffice.
    trace: Option<graph::Trace>,
}

/// What one node has delivered, and what its next broadcast will depend on.
#[derive(Default)]
struct NodeProgress {
    /// By sender: how many of its messages are in the causal past of this node's next broadcast.
    past: Vec<u32>,
    /// By sender: how many of its messages this node has delivered without a gap.
    delivered_prefix: Vec<u32>,
    /// By sender, for the weak form: the most that a delivery at this node has required.
    watermarks: Vec<Watermark>,
    /// By sender: the rank of the missing message that was reported last.
    last_reported_missing: Vec<Option<u32>>,
    /// Whether the node delivered another sender's message since its last broadcast.
    has_delivered_from_others: bool,
}

/// The most messages of one sender that any delivery at a node has depended on. If the node delivers one of them
/// afterwards, it comes after its effect.
#[derive(Clone, Copy, Default)]
struct Watermark {
    required: u32,
    /// The delivered message that required them.
    set_by: Option<Id>,
}

/// `cause` precedes `effect`, and `effect` was delivered at `node` without it. Each message comes with the moment of
/// its delivery there, if known.
struct Inversion {
    node: Node,
    effect: (Id, Option<Moment>),
    cause: (Id, Option<Moment>),
    /// Whether an earlier violation already reported the cause as missing.
    is_consequence: bool,
    /// Whether the witness may say that the effect's sender had itself delivered the cause. Only the graph can rule
    /// that out, so the checks in this file always allow it.
    may_have_delivered_cause: bool,
}

/// A checker of causal order: weak if `gaps` are allowed, otherwise strict.
pub(crate) fn causal_order(gaps: FifoGaps) -> Box<dyn Property> {
    Box::new(CausalOrder {
        gaps,
        nodes: Vec::new(),
        clocks: InFlightTable::default(),
        with_cross_sender_cause: Bits::default(),
        missing_causes: Vec::new(),
        tally: Tally::new(),
        exercised: 0,
        freed_clock_too_soon: false,
        causes_in_log_gaps: 0,
        trace: Some(Default::default()),
    })
}

impl Property for CausalOrder {
    fn wants_deliveries(&self) -> bool {
        true
    }

    fn wants_broadcasts(&self) -> bool {
        true
    }

    fn broadcast(&mut self, ledger: &Ledger, node: Node, id: Id) {
        // A message has no position if the history does not show where it belongs in its sender's order.
        let Some(position) = ledger.position(id) else { return };
        if has_lost_memory(ledger, node) {
            return;
        }

        // One of temblor's own algorithms never needs the graph once all its nodes report their broadcasts.
        let is_real_system = ledger.guarantees.is_some();
        let all_report_broadcasts = ledger.size == Some(ledger.reporters);
        if all_report_broadcasts && !is_real_system {
            self.trace = None;
        }
        if let Some(trace) = &mut self.trace {
            trace.broadcast(node, id);
        }

        // The node's causal past becomes the vector clock of the message.
        self.clocks.add(ledger, id, node);
        let progress = progress_of(&mut self.nodes, node);
        progress.widen(node.at() + 1);
        self.clocks.widen(progress.past.len());
        if let Some(clock) = self.clocks.get_mut(id) {
            clock[..progress.past.len()].copy_from_slice(&progress.past);
            // The node's own earlier messages are causes, whether it delivered them or not.
            clock[node.at()] = position.after;
        }

        if std::mem::take(&mut progress.has_delivered_from_others) {
            self.with_cross_sender_cause.insert(id.at());
        }
    }

    #[inline]
    fn delivered(&mut self, ledger: &Ledger, delivery: &Delivery) {
        // A node is no longer judged once it has crashed and lost its memory, or installed a snapshot of unknown
        // deliveries.
        let is_judged = !ledger.nodes.get(delivery.node).gone;
        if !is_judged {
            return;
        }
        if let Some(trace) = &mut self.trace {
            trace.delivered(delivery);
        }

        // Only first deliveries count, and only of messages from a sender's first incarnation. (`position.incarnation`
        // grows only when the sender's order starts over, as after a restart in crash mode `stop`.)
        let Some(position) = delivery.position else { return };
        if delivery.is_repeat || position.incarnation > 0 {
            return;
        }

        // A delivery is `contested` if a fault gave its message a chance to overtake another.
        if delivery.contested && self.with_cross_sender_cause.contains(delivery.id.at()) {
            self.exercised += 1;
        }

        let width = self.clocks.width().max(position.sender.at() + 1);
        progress_of(&mut self.nodes, delivery.node).widen(width);

        // A clock is freed once all known nodes have delivered its message, too soon for an unannounced node.
        self.freed_clock_too_soon |= ledger.joined_unannounced
            && ledger.stream(position.sender).reporting == Reporting::Reports
            && self.clocks.get(delivery.id).is_none();

        let has_all_causes = self.check_delivery(ledger, delivery, position);
        self.extend_past(ledger, delivery, position, has_all_causes);
        self.clocks.delivered(ledger, delivery.id);
    }

    fn finish(mut self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let ledger = end.ledger;
        // Reports are circular if two nodes each delivered the other's message before it was broadcast.
        let mut is_circular = ledger.has_circular_reports;
        // Counts the causes that a killed node lacks, and that are unlikely to be among its lost log lines.
        let mut guessed_losses = 0;

        // Where vector clocks fall short, the graph's result replaces theirs.
        if let Some(trace) = &self.trace
            && clocks_are_insufficient(ledger)
            && end.deliveries > 0
        {
            // `separate_streams` means that a node logs its broadcasts and its deliveries apart, so their order is
            // unknown. `Graph::new` returns `None` if the causes form a cycle.
            let full_graph = if ledger.logs.summary.separate_streams || is_circular {
                None
            } else {
                Graph::new(trace, ledger, Causes::All)
            };
            is_circular = full_graph.is_none();

            // Without a usable order across senders, each sender's own order can still be checked.
            let graph = full_graph
                .or_else(|| Graph::new(trace, ledger, Causes::OfSender))
                .expect("a sender's order has no circle");
            let outcome = graph.check(self.gaps);
            self.tally = outcome.tally;
            self.exercised = outcome.exercised;
            guessed_losses = outcome.guessed;
            self.freed_clock_too_soon = false;
        }

        let unknown = if ledger.logs.summary.separate_streams {
            Some("causes only show if a node's `broadcast` and `deliver` lines are in one stream")
        } else if is_circular {
            Some("by their own reports, nodes delivered each other's messages before they were broadcast")
        } else {
            self.freed_clock_too_soon.then_some(UNANNOUNCED)
        };
        let unknown =
            unknown.map(str::to_owned).or(log_holes::may_hide(self.causes_in_log_gaps, "the causes of deliveries"));

        let tally = self.tally.map(|inversion| inversion.into_proof(end));
        // The two notes count the requests and the deliveries whose order could not be checked.
        Finding::of_safety(tally, self.exercised)
            .unknown_if_held(unknown)
            .in_doubt_if_held(ledger.logs.cut_off(guessed_losses))
            .with_notes([unordered(ledger), ledger.logs.sends.unordered(), ledger.logs.left_out()])
    }
}

/// Whether the causes of some message can't be described as "the first n messages of each sender".
fn clocks_are_insufficient(ledger: &Ledger) -> bool {
    let logs = &ledger.logs;
    let logs_broadcasts_and_deliveries_apart = logs.summary.separate_streams;
    let has_sender_that_starts_over = logs.has_sequences();
    let has_messages_without_place = logs.delivery_only_messages > 0 || logs.sends.has_unordered();
    let logs_show_causal_cycle = ledger.has_circular_reports && logs.has_deliveries;
    let may_have_lost_deliveries = !logs.lost.is_empty();
    if logs_broadcasts_and_deliveries_apart
        || has_sender_that_starts_over
        || has_messages_without_place
        || logs_show_causal_cycle
        || may_have_lost_deliveries
    {
        return true;
    }

    ledger.streams().any(|(_, stream)| {
        // A sender that reports no broadcasts is ordered by its clients' requests, which may overlap.
        let is_ordered_by_requests = !stream.requests.is_empty();
        // A new epoch begins if a sender crashes with unacknowledged broadcasts. Those are no causes of later ones.
        is_ordered_by_requests || stream.epoch(stream.len().saturating_sub(1)) > 0
    })
}

/// Whether a node has lost its memory in a restart.
fn has_lost_memory(ledger: &Ledger, node: Node) -> bool {
    ledger.crashes == Crashes::Stop && ledger.nodes.get(node).is_later_incarnation
}

/// The progress of a node, created on first use.
fn progress_of(nodes: &mut Vec<NodeProgress>, node: Node) -> &mut NodeProgress {
    if node.at() >= nodes.len() {
        nodes.resize_with(node.at() + 1, NodeProgress::default);
    }
    &mut nodes[node.at()]
}

/// Returns the index of a sender and, for each sender from there on, how many of its messages must precede `id`.
/// Without a vector clock we only know this for the message's own sender.
#[inline]
fn required_counts<'a>(clocks: &'a InFlightTable, id: Id, position: &'a StreamPosition) -> (usize, &'a [u32]) {
    clocks.get(id).map_or((position.sender.at(), std::slice::from_ref(&position.after)), |clock| (0, clock))
}

/// Whether no required count exceeds the delivered prefix of its sender. Compares all of them, so that the loop
/// vectorizes.
#[inline]
fn is_covered(required_counts: &[u32], delivered_prefix: &[u32]) -> bool {
    required_counts
        .iter()
        .zip(delivered_prefix)
        .fold(true, |is_covered, (needed, delivered_prefix)| is_covered & (needed <= delivered_prefix))
}

impl NodeProgress {
    /// Makes room for `width` senders.
    #[inline]
    fn widen(&mut self, width: usize) {
        if self.past.len() < width {
            self.past.resize(width, 0);
            self.delivered_prefix.resize(width, 0);
            self.watermarks.resize(width, Watermark::default());
            self.last_reported_missing.resize(width, None);
        }
    }

    /// The rank of the first message that `node` lacks among the `needed` first messages of this sender, if any.
    fn first_missing(&mut self, ledger: &Ledger, node: Node, sender: Node, needed: u32) -> Option<u32> {
        let stream = ledger.stream(sender);
        let delivered_prefix = &mut self.delivered_prefix[sender.at()];

        // A message that was reported missing stays so until `extend_past` counts its delivery. That happens only if
        // its sender reports broadcasts, so for other senders we ask the ledger again.
        let is_known_missing = self.last_reported_missing[sender.at()] == Some(*delivered_prefix)
            && stream.reporting == Reporting::Reports;
        while *delivered_prefix < needed && !is_known_missing && ledger.nodes.has(node, stream.at(*delivered_prefix)) {
            *delivered_prefix += 1;
        }
        (*delivered_prefix < needed).then_some(*delivered_prefix)
    }
}

impl CausalOrder {
    /// Checks a delivery by the form that applies to it. Returns whether the node is known to have all its causes.
    #[inline]
    fn check_delivery(&mut self, ledger: &Ledger, delivery: &Delivery, position: StreamPosition) -> bool {
        match self.gaps {
            // The node joined without a past, or its log lacks lines, so a missing cause proves nothing.
            FifoGaps::Forbidden if delivery.is_partial => {
                let follows_log_gap = ledger.logs.gaps.segment(delivery.node, delivery.at.index) > 0;
                if follows_log_gap && self.lacks_causes(ledger, delivery, position) {
                    self.causes_in_log_gaps += 1;
                }
                self.check_weak(ledger, delivery, position);
                false
            }
            FifoGaps::Forbidden => {
                // If a sender began to report its broadcasts only after its messages were judged, its stream was
                // rebuilt, and the counts from before can't vouch for the causes.
                let was_stream_rebuilt = ledger.has_late_reporter;
                self.check_strict(ledger, delivery, position) && !was_stream_rebuilt
            }
            FifoGaps::Allowed => {
                self.check_weak(ledger, delivery, position);
                false
            }
        }
    }

    /// The strict form: compares a delivery with the vector clock of its message. Returns whether no cause is missing.
    #[inline]
    fn check_strict(&mut self, ledger: &Ledger, delivery: &Delivery, position: StreamPosition) -> bool {
        let lacks_causes = self.lacks_causes(ledger, delivery, position);
        if lacks_causes {
            self.report_missing_cause(ledger, delivery);
        }
        !lacks_causes
    }

    /// Whether a node lacks causes of the message that it delivers. If so, they are in `missing_causes`.
    #[inline]
    fn lacks_causes(&mut self, ledger: &Ledger, delivery: &Delivery, position: StreamPosition) -> bool {
        let (first_sender, required_counts) = required_counts(&self.clocks, delivery.id, &position);
        let progress = &mut self.nodes[delivery.node.at()];
        if is_covered(required_counts, &progress.delivered_prefix[first_sender..]) {
            return false;
        }

        // `delivered_prefix` may lag behind the deliveries, so consult the ledger before calling a cause missing.
        self.missing_causes.clear();
        for (sender, needed) in (first_sender as u16..).map(Node).zip(required_counts.iter().copied()) {
            if progress.delivered_prefix[sender.at()] < needed
                && let Some(rank) = progress.first_missing(ledger, delivery.node, sender, needed)
            {
                self.missing_causes.push((sender, rank));
            }
        }
        !self.missing_causes.is_empty()
    }

    /// Reports one of the causes in `missing_causes`. The violation is only a consequence if all were reported before.
    fn report_missing_cause(&mut self, ledger: &Ledger, delivery: &Delivery) {
        let sender = ledger.messages.get(delivery.id).sender;
        let progress = &mut self.nodes[delivery.node.at()];

        // A missing message of the sender itself makes the shortest proof. We can't tell here which others the sender
        // had delivered by then, because lines of different nodes race.
        let unreported = self
            .missing_causes
            .iter()
            .filter(|(origin, rank)| progress.last_reported_missing[origin.at()] != Some(*rank));
        let new_cause = unreported.min_by_key(|(origin, _)| *origin != sender).copied();
        let (cause_sender, cause_rank) = new_cause.unwrap_or(self.missing_causes[0]);

        for (origin, rank) in &self.missing_causes {
            progress.last_reported_missing[origin.at()] = Some(*rank);
        }

        let is_consequence = new_cause.is_none();
        let kind = if is_consequence { ViolationKind::Consequence } else { ViolationKind::Independent };
        self.tally.add(Some(sender), kind, delivery.at.index, || Inversion {
            node: delivery.node,
            effect: (delivery.id, Some(delivery.at)),
            cause: (ledger.stream(cause_sender).at(cause_rank), None),
            is_consequence,
            may_have_delivered_cause: true,
        });
    }

    /// The weak form: reports a message that is delivered after one of its effects. Missing messages are allowed.
    fn check_weak(&mut self, ledger: &Ledger, delivery: &Delivery, position: StreamPosition) {
        let progress = &mut self.nodes[delivery.node.at()];
        let rank = ledger.rank(delivery.id);
        let watermark = progress.watermarks[position.sender.at()];
        if let Some(effect) = watermark.set_by
            && rank.is_some_and(|rank| rank < watermark.required)
        {
            self.tally.add(Some(position.sender), ViolationKind::Independent, delivery.at.index, || Inversion {
                node: delivery.node,
                effect: (effect, None),
                cause: (delivery.id, Some(delivery.at)),
                is_consequence: false,
                may_have_delivered_cause: true,
            });
        }

        // From now on, any cause of this message is late.
        let (first_sender, required_counts) = required_counts(&self.clocks, delivery.id, &position);
        for (watermark, &needed) in progress.watermarks[first_sender..].iter_mut().zip(required_counts) {
            if needed > watermark.required {
                *watermark = Watermark { required: needed, set_by: Some(delivery.id) };
            }
        }
    }

    /// Adds a delivered message and its causes to the past of the node's next broadcast.
    #[inline]
    fn extend_past(&mut self, ledger: &Ledger, delivery: &Delivery, position: StreamPosition, has_all_causes: bool) {
        let progress = &mut self.nodes[delivery.node.at()];
        let sender = position.sender.at();

        // Causes that the node has delivered are in its past already.
        if !has_all_causes {
            let clock = self.clocks.get(delivery.id).unwrap_or(&[]);
            for (past, needed) in progress.past.iter_mut().zip(clock) {
                *past = (*past).max(*needed);
            }
        }

        // `position.after` counts the messages that precede this one. That is its own rank only if its sender reports
        // its broadcasts.
        if ledger.stream(position.sender).reporting == Reporting::Reports {
            if progress.delivered_prefix[sender] == position.after {
                progress.delivered_prefix[sender] += 1;
            }
            progress.past[sender] = progress.past[sender].max(position.after + 1);
        }
        progress.has_delivered_from_others |= position.sender != delivery.node;
    }
}
