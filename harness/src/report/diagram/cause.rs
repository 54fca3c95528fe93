//! The sentences above a diagram that say what probably caused a violation.
//!
//! If the run's faults have been ranked, that diagnosis ([`DiagnosisText`]) comes first. The rest is read off the
//! diagram's rows and arrows. Effects that no arrow shows, such as lost writes, come as finished sentences in
//! [`Diagram::obstacles`]. Changes of members or versions, and faults of one process, come in `cluster.causes`.

use std::collections::{BTreeMap, BTreeSet};

use super::diagnosis::DiagnosisText;
use super::row_kind::RowKind;
use super::{Diagram, Fate, MarkKind, Span, SpanKind};
use crate::host::text::{and_listed, capitalised};

/// The most causes to name; the drawing shows the others.
const CAUSES_MAX: usize = 3;

impl Diagram {
    /// The likeliest cause, such as `Partition #1 dropped m1 on its route from n3 to n1 and n2.`; `None` without
    /// faults.
    pub fn cause(&self) -> Option<String> {
        let paragraphs = self.cause_paragraphs();
        (!paragraphs.is_empty()).then(|| paragraphs.join(" "))
    }

    /// The text of [`Self::cause`], in the parts that each begin a line.
    pub(crate) fn cause_paragraphs(&self) -> Vec<String> {
        // A cause that is likelier than any fault, such as reads that never return anything, replaces all others.
        if let Some(suspicion) = &self.suspicion {
            return vec![suspicion.clone()];
        }

        let paragraphs = match &self.diagnosis_text {
            Some(diagnosis_text) => self.diagnosis_paragraphs(diagnosis_text),
            None => vec![self.drawn_faults()],
        };
        paragraphs
            .iter()
            .filter(|sentences| !sentences.is_empty())
            .map(|sentences| sentences.join(". ") + ".")
            .collect()
    }

    /// The paragraphs of a diagnosis: when things went wrong, the cause with its effects, and the other suspects.
    fn diagnosis_paragraphs(&self, diagnosis_text: &DiagnosisText) -> Vec<Vec<String>> {
        let mut cause = Vec::from_iter(diagnosis_text.cause.clone());
        if diagnosis_text.has_cleared_faults {
            // Shrinking has ruled out some faults. Leave out the arrows' sentences, which would blame those too.
            cause.extend(self.obstacles.clone());
        } else {
            cause.extend([self.effects(), self.never_resent(), self.cluster_changes.clone()].concat());
        }

        let window = diagnosis_text.window.iter().map(|sentence| vec![sentence.clone()]);
        window
            .chain([
                cause,
                Vec::from_iter(diagnosis_text.others.clone()),
                Vec::from_iter(diagnosis_text.control.clone()),
            ])
            .collect()
    }

    /// What the drawing shows of faults, for a diagram without a diagnosis.
    fn drawn_faults(&self) -> Vec<String> {
        let mut sentences = [self.effects(), self.restarts(), self.never_resent()].concat();
        if sentences.is_empty() {
            sentences = self.active_link_faults();
        }
        // Add the faults that have no visible effect: changes of members or versions, pauses, and operators' commands.
        sentences.extend(self.cluster_changes.iter().cloned());
        sentences.extend(self.pauses());
        sentences.extend(self.actions());
        sentences
    }

    /// What faults did to files, calls or messages.
    fn effects(&self) -> Vec<String> {
        if !self.obstacles.is_empty() {
            return self.obstacles.clone();
        }

        // Group the arrows that a fault touched, so that messages that differ only in their receivers share a sentence.
        // Inferred arrows stand for no known frame.
        let mut causes: Vec<(FrameOutcome, Vec<usize>)> = Vec::new();
        let touched = self.arrows.iter().filter(|arrow| !arrow.why.is_empty() && arrow.fate != Fate::Inferred);
        for arrow in touched {
            let from = arrow.sender_lane();
            let to = arrow.receiver_lane();
            let outcome = FrameOutcome { carries: arrow.carries.clone(), from, why: arrow.why.clone() };
            match causes.iter_mut().find(|(other, _)| *other == outcome) {
                Some((_, receivers)) => receivers.push(to),
                None => causes.push((outcome, vec![to])),
            }
        }

        // The fault that the diagnosis blames comes first.
        if let Some(blamed) = self.diagnosis_text.as_ref().and_then(|diagnosis_text| diagnosis_text.fault_name.as_ref())
        {
            causes.sort_by_key(|(outcome, _)| !outcome.why.ends_with(blamed));
        }
        causes.iter().take(CAUSES_MAX).map(|(outcome, to)| self.sentence(outcome, to)).collect()
    }

    /// The link faults that were in force when the property broke, or else at the latest step that had any.
    fn active_link_faults(&self) -> Vec<String> {
        for (at, row) in self.rows.iter().enumerate().rev().filter(|(_, row)| !row.marks.is_empty()) {
            let Some(step) = row.step else { continue };
            let when = if at + 1 < self.rows.len() { format!(" at step {step}") } else { String::new() };

            let link_faults = self.spans.iter().filter(|span| span.kind == SpanKind::Links);
            let active = link_faults.filter(|span| span.from < at && span.to.is_none_or(|to| to >= at));
            let sentences = Vec::from_iter(active.take(CAUSES_MAX).map(|span| self.active_fault_sentence(span, &when)));
            if !sentences.is_empty() {
                return sentences;
            }
        }
        Vec::new()
    }

    fn active_fault_sentence(&self, span: &Span, when: &str) -> String {
        let (name, place) = match self.rows[span.from].kind.clone() {
            RowKind::Fault { name, place } => (name, place),
            _ => (self.rows[span.from].note.clone(), String::new()),
        };
        let place = if place.is_empty() { String::new() } else { format!(" ({place})") };
        format!("{} was active{when}{place}", capitalised(&name))
    }

    /// The nodes that were killed and restarted within the diagram. They lost everything that they had not stored.
    fn restarts(&self) -> Vec<String> {
        // The latest kill first, each with its victims.
        let mut kills: Vec<(&str, BTreeSet<usize>)> = Vec::new();
        for (at, row) in self.rows.iter().enumerate().rev() {
            let RowKind::Kill { has_separate_sentence } = row.kind else { continue };
            // The crashes of disk faults have sentences of their own, which say what was lost.
            if has_separate_sentence && !self.obstacles.is_empty() {
                continue;
            }
            let killed = row.marks.iter().filter(|mark| mark.kind == MarkKind::End).map(|mark| mark.lane);
            for lane in killed.filter(|lane| self.restarts_after(at, *lane)) {
                match kills.iter_mut().find(|(note, _)| *note == row.note) {
                    Some((_, lanes)) => {
                        lanes.insert(lane);
                    }
                    None => kills.push((&row.note, BTreeSet::from([lane]))),
                }
            }
        }
        // Name the latest kills, in the order of time.
        kills
            .iter()
            .take(CAUSES_MAX)
            .rev()
            .map(|(note, lanes)| format!("{} {note}, and then started again", self.subject_and_verb(lanes)))
            .collect()
    }

    /// Whether the node of a lane starts at this row or later.
    fn restarts_after(&self, row: usize, lane: usize) -> bool {
        self.rows[row..].iter().flat_map(|row| &row.marks).any(|mark| mark.lane == lane && mark.kind == MarkKind::Start)
    }

    /// The nodes of these lanes with their verb: `n1 was`, `n1 and n2 were`.
    fn subject_and_verb(&self, lanes: &BTreeSet<usize>) -> String {
        let verb = if lanes.len() == 1 { "was" } else { "were" };
        format!("{} {verb}", and_listed(lanes.iter().map(|lane| self.lanes[*lane].as_str())))
    }

    /// The nodes that were paused between the first step of a node or client and the last one.
    fn pauses(&self) -> Option<String> {
        let first = self.rows.iter().position(|row| row.step.is_some() && !row.marks.is_empty()).unwrap_or(0);
        let paused = self.spans.iter().filter_map(|span| match span.kind {
            SpanKind::Paused(lane) if span.to.is_none_or(|to| to > first) => Some(lane),
            _ => None,
        });
        let paused: BTreeSet<usize> = paused.collect();
        (!paused.is_empty()).then(|| format!("{} paused meanwhile", self.subject_and_verb(&paused)))
    }

    /// The operators' commands in the drawing, without their output.
    fn actions(&self) -> impl Iterator<Item = String> {
        self.rows.iter().filter_map(|row| match &row.kind {
            RowKind::Action { summary, .. } => Some(format!("{} meanwhile", capitalised(summary))),
            _ => None,
        })
    }

    /// The messages that a fault dropped, and that no node sent again once it had ended. `holders` has an entry per
    /// message, whose `given_up` pairs each such fault with the receiver.
    fn never_resent(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        for holders in &self.holders {
            let mut faults: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
            for (fault, node) in &holders.given_up {
                faults.entry(fault).or_default().push(node);
            }

            let message = self.ids.name(holders.message);
            for (fault, nodes) in faults {
                let nodes = and_listed(nodes.into_iter());
                sentences.push(format!("After the end of {fault}, no node sent {message} to {nodes} again"));
            }
        }
        sentences.truncate(CAUSES_MAX);
        sentences
    }

    /// What became of a message on its way to these lanes, without the full stop.
    fn sentence(&self, outcome: &FrameOutcome, to: &[usize]) -> String {
        let lanes: BTreeMap<usize, &str> = to.iter().map(|lane| (*lane, self.lanes[*lane].as_str())).collect();
        let to = and_listed(lanes.into_values());
        let what = if outcome.carries.is_empty() { "a message" } else { &outcome.carries };
        let route = format!("on its way from {} to {to}", self.lanes[outcome.from]);

        match (outcome.why.split_once(" by "), outcome.why.strip_prefix("lost: ")) {
            (Some((verb, fault)), _) => {
                let verb = if verb == "doubled" { "duplicated" } else { verb };
                format!("{} {verb} {what} {route}", capitalised(fault))
            }
            (None, Some(why)) => format!("{} was lost {route}: {why}", capitalised(what)),
            (None, None) => format!("{} was {} {route}", capitalised(what), outcome.why),
        }
    }
}

/// What happened to a message of one sender.
#[derive(PartialEq, Eq)]
struct FrameOutcome {
    /// The content, such as `m17`; may be empty.
    carries: String,
    /// The sender's lane.
    from: usize,
    /// `dropped by partition #1`, `lost: n2 is down`, or only a participle.
    why: String,
}
