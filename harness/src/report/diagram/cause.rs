//! The causes of a violation: the faults that dropped, delayed or duplicated the messages of its witness, one sentence each.

use std::collections::{BTreeMap, BTreeSet};

use super::diagnosis::Opening;
use super::row_kind::RowKind;
use super::{Diagram, Fate, Lasts, Sort, Span};
use crate::host::text::{and_listed, capitalised};

/// The most causes to name; the drawing shows the others.
const NAMED: usize = 3;

impl Diagram {
    /// The likeliest cause in words, such as `Partition #1 dropped m1 on its way from n3 to n1 and n2.`; `None` without faults.
    pub fn cause(&self) -> Option<String> {
        let paragraphs = self.cause_paragraphs();
        (!paragraphs.is_empty()).then(|| paragraphs.join(" "))
    }

    /// The text of [`Self::cause`], in the parts that each begin a line.
    pub(crate) fn cause_paragraphs(&self) -> Vec<String> {
        if let Some(suspicion) = &self.suspicion {
            return vec![suspicion.clone()];
        }

        let paragraphs = match &self.cluster.opening {
            Some(opening) => self.diagnosed(opening),
            None => vec![self.drawn_faults()],
        };
        paragraphs
            .iter()
            .filter(|sentences| !sentences.is_empty())
            .map(|sentences| sentences.join(". ") + ".")
            .collect()
    }

    /// The window, the cause with its effects, and the other suspects.
    fn diagnosed(&self, opening: &Opening) -> Vec<Vec<String>> {
        let mut cause = Vec::from_iter(opening.cause.clone());
        if opening.has_cleared_faults {
            // The arrows would blame those too.
            cause.extend(self.obstacles.clone());
        } else {
            cause.extend([self.effects(), self.given_up(), self.cluster.causes.clone()].concat());
        }

        let window = opening.window.iter().map(|sentence| vec![sentence.clone()]);
        window.chain([cause, Vec::from_iter(opening.others.clone())]).collect()
    }

    /// What the drawing shows of faults, for a diagram without a diagnosis.
    fn drawn_faults(&self) -> Vec<String> {
        let mut sentences = [self.effects(), self.restarts(), self.given_up()].concat();
        if sentences.is_empty() {
            sentences = self.in_force();
        }
        sentences.extend(self.cluster.causes.iter().cloned());
        sentences.extend(self.pauses());
        sentences.extend(self.actions());
        sentences
    }

    /// What faults did to files, calls or messages.
    fn effects(&self) -> Vec<String> {
        if !self.obstacles.is_empty() {
            return self.obstacles.clone();
        }

        let mut causes: Vec<(Key, Vec<usize>)> = Vec::new();
        let touched = self.arrows.iter().filter(|arrow| !arrow.why.is_empty() && arrow.fate != Fate::Inferred);
        for arrow in touched {
            let key = Key { carries: arrow.carries.clone(), from: arrow.from.0, why: arrow.why.clone() };
            match causes.iter_mut().find(|(other, _)| *other == key) {
                Some((_, to)) => to.push(arrow.to.0),
                None => causes.push((key, vec![arrow.to.0])),
            }
        }
        if let Some(blamed) = self.cluster.opening.as_ref().and_then(|opening| opening.fault_name.as_ref()) {
            causes.sort_by_key(|(key, _)| !key.why.ends_with(blamed));
        }
        causes.iter().take(NAMED).map(|(key, to)| self.sentence(key, to)).collect()
    }

    /// The link faults that were in force when the property broke, or else at the latest step that had any.
    fn in_force(&self) -> Vec<String> {
        let links = || self.spans.iter().filter(|span| span.lasts == Lasts::Links);
        let during = |at: usize| links().filter(move |span| span.from < at && span.to.is_none_or(|to| to >= at));
        let steps = self.rows.iter().enumerate().rev().filter(|(_, row)| row.step.is_some() && !row.marks.is_empty());
        let Some((at, row)) = steps.into_iter().find(|(at, _)| during(*at).next().is_some()) else { return Vec::new() };
        let when =
            row.step.filter(|_| at + 1 < self.rows.len()).map_or(String::new(), |step| format!(" at step {step}"));
        let describe = |span: &Span| {
            let (name, place) = match self.row_kind(span.from).into_owned() {
                RowKind::Fault { name, place } => (name, place),
                _ => (self.rows[span.from].note.clone(), String::new()),
            };
            let place = if place.is_empty() { String::new() } else { format!(" ({place})") };
            format!("{} was active{when}{place}", capitalised(&name))
        };
        during(at).map(describe).take(NAMED).collect()
    }

    /// The nodes that were killed and restarted between the first row and the last one. They lost everything that they had not
    /// stored.
    fn restarts(&self) -> Vec<String> {
        // The latest kill first, each with its victims.
        let mut kills: Vec<(&str, BTreeSet<usize>)> = Vec::new();
        for (at, row) in self.rows.iter().enumerate().rev() {
            let RowKind::Kill { is_told_elsewhere } = *self.row_kind(at) else { continue };
            // The crashes of disk faults have sentences of their own, which say what was lost.
            if is_told_elsewhere && !self.obstacles.is_empty() {
                continue;
            }
            let marks = || self.rows[at..].iter().flat_map(|row| &row.marks);
            let returns = |lane: &usize| marks().any(|mark| mark.lane == *lane && mark.sort == Sort::Start);
            for lane in row.marks.iter().filter(|mark| mark.sort == Sort::End).map(|mark| mark.lane).filter(returns) {
                match kills.iter_mut().find(|(note, _)| *note == row.note) {
                    Some((_, lanes)) => drop(lanes.insert(lane)),
                    None => kills.push((&row.note, BTreeSet::from([lane]))),
                }
            }
        }
        kills
            .iter()
            .take(NAMED)
            .rev()
            .map(|(note, lanes)| format!("{} {note}, and then started again", self.were(lanes)))
            .collect()
    }

    /// `n1 was`, `n1 and n2 were`.
    fn were(&self, lanes: &BTreeSet<usize>) -> String {
        let verb = if lanes.len() == 1 { "was" } else { "were" };
        format!("{} {verb}", and_listed(lanes.iter().map(|lane| self.lanes[*lane].as_str())))
    }

    /// The nodes that were paused between the first step of a node or client and the last one.
    fn pauses(&self) -> Option<String> {
        let first = self.rows.iter().position(|row| row.step.is_some() && !row.marks.is_empty()).unwrap_or(0);
        let paused = self.spans.iter().filter_map(|span| match span.lasts {
            Lasts::Paused(lane) if span.to.is_none_or(|to| to > first) => Some(lane),
            _ => None,
        });
        let paused: BTreeSet<usize> = paused.collect();
        (!paused.is_empty()).then(|| format!("{} paused meanwhile", self.were(&paused)))
    }

    /// The actions in the drawing, without their evidence.
    fn actions(&self) -> impl Iterator<Item = String> {
        (0..self.rows.len()).filter_map(|at| match &*self.row_kind(at) {
            RowKind::Action { summary, .. } => Some(format!("{} meanwhile", capitalised(summary))),
            _ => None,
        })
    }

    /// What did not happen after a fault, though it would have helped.
    fn given_up(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        for holders in &self.holders {
            let mut faults: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
            for (fault, node) in &holders.given_up {
                faults.entry(fault).or_default().push(node);
            }
            let message = self.cluster.ids.name(holders.message);
            let sentence = |(fault, nodes): (&str, Vec<&str>)| {
                let nodes = and_listed(nodes.into_iter());
                format!("After the end of {fault}, no node sent {message} to {nodes} again")
            };
            sentences.extend(faults.into_iter().map(sentence));
        }
        sentences.truncate(NAMED);
        sentences
    }

    /// What became of a frame on its way to these lanes, without the full stop.
    fn sentence(&self, key: &Key, to: &[usize]) -> String {
        let lanes: BTreeMap<usize, &str> = to.iter().map(|lane| (*lane, self.lanes[*lane].as_str())).collect();
        let to = and_listed(lanes.into_values());
        let what = if key.carries.is_empty() { "a message" } else { &key.carries };
        let way = format!("on its way from {} to {to}", self.lanes[key.from]);
        match (key.why.split_once(" by "), key.why.strip_prefix("lost: ")) {
            (Some((did, fault)), _) => {
                let did = if did == "doubled" { "duplicated" } else { did };
                format!("{} {did} {what} {way}", capitalised(fault))
            }
            (None, Some(why)) => format!("{} was lost {way}: {why}", capitalised(what)),
            (None, None) => format!("{} was {} {way}", capitalised(what), key.why),
        }
    }
}

/// The key that distinguishes causes.
#[derive(PartialEq, Eq)]
struct Key {
    carries: String,
    from: usize,
    why: String,
}
