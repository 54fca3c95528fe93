//! Describes the traffic during a violation, in sentences and in a table of the links.
//!
//! [`Traffic`] has counted the frames on each link by their outcome, such as `dropped by partition #1`. For a real
//! system it has counted the bytes of packet flows instead.
//!
//! If a frame with a value from the witness was late, lost or hit by a fault, the sentences are about that frame.
//! Otherwise they are about the faults that did most to keep the nodes apart. Links to the node of the witness's last
//! step (`target`) come first, since that node usually lacks the value.

use std::collections::BTreeSet;

use super::{IN_FLIGHT, LinkTraffic, NAMED_MAX, TraceDetail, Traffic, UNTOUCHED};
use crate::host::text::{and_listed, capitalised, counted};
use crate::report::diagram::evidence::HistoryExcerpt;
use crate::report::diagram::frames::TracedFrame;
use crate::report::diagram::{Table, TableRow, body};

/// The most links in the table.
const LINKS_MAX: usize = 8;

impl Traffic {
    /// What came between the nodes, in sentences without full stops. At most `NAMED_MAX` frames or faults are named.
    pub(crate) fn causes(&self, history: &HistoryExcerpt) -> Vec<String> {
        if self.has_disturbed_value_frame() {
            let value_frames = self.value_frames().into_iter();
            return value_frames
                .filter_map(|(value, frame)| self.value_frame_sentence(*value, frame, history))
                .take(NAMED_MAX)
                .collect();
        }

        let mut sentences: Vec<String> = self
            .first_hits()
            .into_iter()
            .map(|(outcome, first)| self.fault_sentence(outcome, first, history))
            .collect();
        // `UNTOUCHED` says that the run's link faults hit nothing. Flows can't show that, because a connection that has
        // been cut for a while sends hardly any packets.
        let is_untouched =
            self.links.values().flat_map(|link| link.disturbed.values()).all(|(_, frame)| frame.fault.is_none());
        if is_untouched && self.detail != TraceDetail::Flows && history.faults.iter().any(|f| !f.links.is_empty()) {
            sentences.push(UNTOUCHED.to_owned());
        }
        if let Some(first) = sentences.first_mut() {
            *first = format!("{}, {first}", self.when());
        }
        sentences.iter().map(|sentence| capitalised(sentence)).collect()
    }

    /// What happened to a frame that contains `value`; `None` if it arrived in time and untouched (an empty outcome).
    fn value_frame_sentence(&self, value: u64, frame: &TracedFrame, history: &HistoryExcerpt) -> Option<String> {
        let outcome = self.outcome(frame, history);
        if outcome.is_empty() {
            return None;
        }

        let from = &history.nodes[frame.from];
        let to = &history.nodes[frame.to];
        let name = if frame.body.is_empty() { frame.key.clone() } else { body::kind(&frame.body) };
        let what = format!("a message ({name}) containing {value} on its way from {from} to {to}");
        let sentence = match outcome.split_once(" by ") {
            Some((verb, fault)) => format!("{fault} {verb} {what}"),
            // The frame was only late.
            None if outcome == IN_FLIGHT => {
                format!("at step {}, {}", self.latest_step, what.replace(" on its way", " was still on its way"))
            }
            None => format!("{what} was {outcome}"),
        };

        let repeats = match self.loss_counts.get(&(value, frame.from, frame.to)) {
            Some(lost @ 2..) if frame.arrived.is_none() => format!("; this link lost {lost} such messages in all"),
            _ => String::new(),
        };
        Some(capitalised(&(sentence + &repeats)))
    }

    /// What the fault that hit `first` did: `partition #1 dropped 5 of 6 messages from n1 and n2 to n3`.
    fn fault_sentence(&self, outcome: &str, first: &TracedFrame, history: &HistoryExcerpt) -> String {
        let mut senders = BTreeSet::new();
        let mut receivers = BTreeSet::new();
        let mut hit_amount = 0_u64;
        let mut total = 0_u64;
        for (&(from, to), link) in &self.links {
            // Sum up the links to the target if `first` went there, and otherwise those from its sender.
            let is_alike = if Some(first.to) == self.target { to == first.to } else { from == first.from };
            if !is_alike {
                continue;
            }
            let Some((amount, _)) = link.disturbed.get(outcome) else { continue };
            senders.insert(from);
            receivers.insert(to);
            hit_amount = hit_amount.saturating_add(*amount);
            let disturbed = link.disturbed.values().map(|(amount, _)| *amount).fold(0, u64::saturating_add);
            total = total.saturating_add(disturbed).saturating_add(link.undisturbed);
        }

        let amount = match self.detail {
            TraceDetail::Flows => "packets".to_owned(),
            _ if hit_amount == total => "every message".to_owned(),
            _ => format!("{hit_amount} of {}", counted(total, "message", "messages")),
        };
        let names = |nodes: BTreeSet<usize>| and_listed(nodes.into_iter().map(|node| history.nodes[node].as_str()));
        let (verb, fault) = outcome.split_once(" by ").unwrap_or(("hit", "a fault"));
        format!("{fault} {verb} {amount} from {} to {}", names(senders), names(receivers))
    }

    /// The period of the totals in words. Flows are only timed to the second.
    fn when(&self) -> String {
        let (first, last) = self.step_numbers;
        match self.detail {
            TraceDetail::Flows => format!("around steps {first} to {last}"),
            _ => format!("during steps {first} to {last}"),
        }
    }

    /// The links that matter most, with a row for each outcome. `None` if single frames show the cause, or if the
    /// frames have keys and `first_hits` blames no fault.
    pub(crate) fn table(&self, nodes: &[String]) -> Option<Table> {
        if self.has_disturbed_value_frame() || self.detail == TraceDetail::Keys && self.first_hits().is_empty() {
            return None;
        }

        // Among links that matter equally, those that were disturbed come first.
        let mut links: Vec<_> = self.links.iter().collect();
        links.sort_by_key(|(ends, link)| (self.link_priority(**ends), link.disturbed.is_empty()));
        let counts_bytes = self.detail == TraceDetail::Flows;

        let mut rows = Vec::new();
        for ((from, to), link) in links.iter().take(LINKS_MAX) {
            let mut link_cells = vec![format!("{} → {}", nodes[*from], nodes[*to])];
            if counts_bytes {
                link_cells.push(Vec::from_iter(link.ports.iter().take(2).map(u16::to_string)).join(", "));
            }
            link_cells.push(link.undisturbed.to_string());

            // A link's own cells appear only in its first row.
            for outcome in self.outcome_cells(link) {
                rows.push(TableRow { cells: [link_cells.as_slice(), &[outcome]].concat(), ..TableRow::default() });
                link_cells.fill(String::new());
            }
        }

        let part =
            if links.len() > LINKS_MAX { format!(" ({LINKS_MAX} of {} links)", links.len()) } else { String::new() };
        let title = format!("{} {}{part}", if counts_bytes { "Bytes sent" } else { "Messages sent" }, self.when());
        let head = ["link", "ports", "passed", "others"].into_iter().filter(|title| counts_bytes || *title != "ports");
        Some(Table { title, head: head.map(str::to_owned).collect(), rows })
    }

    /// The main outcomes on a link with their amounts, and the sum of the rest; one empty cell if there are none.
    fn outcome_cells(&self, link: &LinkTraffic) -> Vec<String> {
        if link.disturbed.is_empty() {
            return vec![String::new()];
        }

        // Outcomes that kept a frame from arriving in time come first.
        let mut outcomes = Vec::from_iter(&link.disturbed);
        outcomes.sort_by_key(|(_, (_, frame))| (!self.is_lost_or_late(frame), frame.sent));

        let mut cells =
            Vec::from_iter(outcomes.iter().take(NAMED_MAX).map(|(outcome, (amount, _))| format!("{amount} {outcome}")));
        if let Some(amount) =
            outcomes.iter().skip(NAMED_MAX).map(|(_, (amount, _))| *amount).reduce(u64::saturating_add)
        {
            cells.push(format!("{amount} more"));
        }
        cells
    }

    /// A hint to give frames keys, if temblor had to search their bodies.
    pub(crate) fn advice(&self) -> Option<String> {
        if self.detail != TraceDetail::Bodies {
            return None;
        }

        let value = self.values.first()?;
        Some(format!(
            "These nodes don't name their messages, so temblor searched the beginning of each body. To see exactly the messages \
             that carry {value}, put a name such as \"key\":\"send/{value}\" before \"body\" in their envelopes."
        ))
    }
}
