//! The rows and spans for link faults, and for nodes that were paused or down.

use temblor_checkers::steps::Actor;

use std::collections::BTreeSet;

use super::super::evidence::OpMeaning;
use super::super::faults::FaultSpan;
use super::super::{Lasts, Mark, Row, Sort, Span, passage};
use super::{Entry, Origin, Scene};
use crate::host::sort::SortCold;
use crate::host::text::listed;

/// The drawing also shows a fault that ended at most this long before the first event, in ns, because its effects may last.
const RECENT_NS: u64 = 500_000_000;
/// The shortest pause worth showing, in ns.
const SHORT_NS: u64 = 10_000_000;
/// The most link faults to show if their effects are unknown.
const GUESSED: usize = 2;
/// The most actions to show.
const ACTIONS_MAX: usize = 3;

impl Scene<'_> {
    /// Faults that affected the nodes and links in the drawing.
    pub(super) fn add_faults(&mut self) {
        let (first, last) = self.window();
        let end = self.last_step();
        let shown = |(at, fault): &(usize, &FaultSpan)| {
            let recent = fault.ended.is_none_or(|(_, time)| time + RECENT_NS >= first);
            // An action on any node may change what all of them store.
            recent && fault.began.0 <= end && (fault.is_action() || self.concerns(fault) && !self.is_idle(*at))
        };
        let faults = self.evidence.faults.iter().enumerate();
        let (mut actions, others): (Vec<_>, Vec<_>) = faults.clone().filter(shown).partition(|(_, f)| f.is_action());
        actions.sort_cold_by_key(|(_, action)| self.distance_ns(action.began.1));
        let shown: Vec<usize> = actions.into_iter().take(ACTIONS_MAX).chain(others).map(|(at, _)| at).collect();
        for (at, fault) in faults {
            let step = self.step(fault.began.0);
            // The end of its node stands for a kill.
            let is_drawn = || fault.f == "kill" && self.drawn_faults().contains(&at);
            let is_blamed =
                self.blamed.contains(&at) && fault.began.0 <= end && !is_drawn() && !self.shows_kills_of(fault);
            if step.is_none() && !shown.contains(&at) && !is_blamed {
                continue;
            }
            let mut row = Row { time: fault.began.1, step, note: self.begins(fault), ..Row::default() };
            let label = fault.label().or_else(|| fault.is_action().then(String::new));
            let mark = fault.node.and_then(|node| self.lane(node)).zip(label);
            row.marks.extend(mark.map(|(lane, label)| Mark { lane, sort: Sort::Other, label }));
            self.entries.push(Entry { origin: Origin::Begin(at), row });
            // A fault that kills a node ends at that moment.
            let lasts = fault.node.is_none() && fault.nodes.is_empty()
                || fault.pauses()
                || fault.degrades()
                || fault.process.is_some();
            if let (Some((_, time)), true) = (fault.ended, lasts)
                && time <= last
            {
                let row = Row { time, note: ends(fault), ..Row::default() };
                self.entries.push(Entry { origin: Origin::End(at), row });
            }
        }
    }

    /// Whether a fault of the whole cluster has killed a drawn node between the steps. Those kills stand for it.
    fn shows_kills_of(&self, fault: &FaultSpan) -> bool {
        let mut kills = self.evidence.kills.iter().filter(|kill| kill.of == fault.name());
        fault.victims().is_empty()
            && fault.began.1 >= self.window().0
            && kills.any(|kill| self.lanes.contains(&kill.node))
    }

    /// Whether a fault that is not a step had no effect on the drawing. A long run has many of them.
    fn is_idle(&self, at: usize) -> bool {
        let fault = &self.evidence.faults[at];
        if fault.f == "kill" || fault.is_call() || fault.degrades() && fault.ended.is_some() && fault.evidence.is_none()
        {
            return true;
        }
        if fault.is_change || fault.f == "kill-process" {
            return false;
        }
        if fault.node.is_some() {
            return fault.ended.is_some_and(|(_, time)| time - fault.began.1 < SHORT_NS);
        }
        if self.witness.shape == "story" && self.witness.messages.is_empty() {
            return !self.witness.steps.iter().any(|step| self.worst_cut_before(step.time) == Some(fault.id));
        }
        let struck = |id: u64| self.passages.iter().any(|passage| passage.fault == Some(id));
        // If the frames show no fault, or are unknown, the latest faults before the last step are the best guess.
        let end = self.last_step();
        let comes_between = |later: &&FaultSpan| later.node.is_none() && later.began.0 <= end && self.concerns(later);
        let later = self.evidence.faults[at + 1..].iter().filter(comes_between);
        !struck(fault.id) && (later.count() >= GUESSED || self.evidence.faults.iter().any(|fault| struck(fault.id)))
    }

    /// Of the faults that were in force shortly before a time, the one that dropped or held the most frames.
    fn worst_cut_before(&self, time: u64) -> Option<u64> {
        let cuts = self
            .evidence
            .faults
            .iter()
            .filter(|fault| self.concerns(fault) && matches!(fault.did(), "dropped" | "held"));
        let recent =
            cuts.filter(|fault| fault.began.1 < time && fault.ended.is_none_or(|(_, end)| end + RECENT_NS / 2 >= time));
        recent.max_by_key(|fault| fault.struck).map(|fault| fault.id)
    }

    /// The time to the nearest step of a node or client.
    pub(super) fn distance_ns(&self, time: u64) -> Option<u64> {
        self.witness
            .steps
            .iter()
            .filter(|step| step.actor() != Actor::Nemesis)
            .map(|step| step.time.abs_diff(time))
            .min()
    }

    /// The line of the last step, counted from 0.
    pub(super) fn last_step(&self) -> u64 {
        self.witness.steps.iter().map(|step| step.index).max().unwrap_or(0)
    }

    pub(super) fn concerns(&self, fault: &FaultSpan) -> bool {
        let drawn = |node: &usize| self.lanes.contains(node);
        fault.node.as_ref().is_some_and(drawn) || fault.links.iter().any(|(from, to)| drawn(from) && drawn(to))
    }

    fn begins(&self, fault: &FaultSpan) -> String {
        if let Some(node) = fault.node.filter(|_| fault.is_action()) {
            let result = if fault.result.is_empty() { String::new() } else { format!(" ({})", fault.result) };
            return format!("{} ran on {}{result}", fault.name(), self.evidence.nodes[node]);
        }
        if let Some(effect) = fault.effect(&self.evidence.nodes) {
            return format!("{}: {effect}", fault.name());
        }
        if let Some(node) = fault.node {
            let number = if fault.f == "kill" { String::new() } else { format!(" #{}", fault.id) };
            return format!("{}{number} {}", fault.f, self.evidence.nodes[node]);
        }
        if !fault.nodes.is_empty() {
            let nodes: BTreeSet<usize> = fault.nodes.iter().copied().collect();
            return format!(
                "{} {}",
                fault.name(),
                listed(nodes.into_iter().map(|node| self.evidence.nodes[node].as_str()))
            );
        }
        if fault.links.is_empty() {
            return format!("{}{}", fault.name(), fault.aim());
        }
        let what = match (fault.f.as_str(), fault.mode.as_str()) {
            ("partition", "hold") => " holds",
            ("partition", _) => " cuts",
            _ => ":",
        };
        format!("{}{what} {}{}", fault.name(), fault.place(&self.evidence.nodes, &self.lanes), fault.aim())
    }

    /// A kill and the immediate end of the node share a row.
    pub(super) fn merge_kills(&mut self) {
        for at in (1..self.entries.len()).rev() {
            let (Origin::Begin(fault), Origin::Op(op)) = (self.entries[at - 1].origin, self.entries[at].origin) else {
                continue;
            };
            let (fault, seen) = (&self.evidence.faults[fault], &self.evidence.seen[op]);
            if fault.f == "kill" && matches!(seen.what, OpMeaning::Exits(_)) && seen.node == fault.node {
                let begin = self.entries.remove(at - 1).row;
                let end = &mut self.entries[at - 1].row;
                end.step = end.step.or(begin.step);
            }
        }
    }

    pub(super) fn spans(&self) -> Vec<Span> {
        let mut spans = Vec::new();
        for (row, entry) in self.entries.iter().enumerate() {
            let Origin::Begin(at) = entry.origin else { continue };
            let fault = &self.evidence.faults[at];
            let lasts = match fault.node.map(|node| self.lane(node)) {
                Some(Some(lane)) if fault.pauses() => Lasts::Paused(lane),
                Some(_) => continue,
                None if !fault.nodes.is_empty() => continue,
                None => Lasts::Links,
            };
            spans.push(Span { lasts, from: row, to: self.find(Origin::End(at)) });
        }
        (0..self.lanes.len()).for_each(|lane| spans.extend([self.downs(lane), self.absences(lane)].concat()));
        spans
    }

    /// The spans in which nodes were down.
    fn downs(&self, lane: usize) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        let mine = self.evidence.seen.iter().enumerate().filter(|(_, seen)| seen.node == Some(self.lanes[lane]));
        for (at, seen) in mine {
            let row = self.find(Origin::Op(at));
            match seen.what {
                OpMeaning::Exits(_) if row.is_some() || seen.time < self.window().0 => {
                    spans.push(Span { lasts: Lasts::Down(lane), from: row.unwrap_or(0), to: None });
                }
                OpMeaning::Starts(_) => match spans.last_mut().filter(|span| span.to.is_none()) {
                    Some(span) if row.is_some() => span.to = row,
                    Some(_) if seen.time < self.window().0 => drop(spans.pop()),
                    _ => {}
                },
                _ => {}
            }
        }
        spans
    }
}

fn ends(fault: &FaultSpan) -> String {
    if let Some(process) = &fault.process {
        return format!("end of {}: {process} runs again", fault.name());
    }
    if fault.node.is_some() {
        return format!("end of {}", fault.name());
    }
    let struck = if fault.struck > 0 {
        format!(", it {} {}", fault.did(), passage::frames(fault.struck))
    } else {
        String::new()
    };
    format!("{} is healed{struck}", fault.name())
}
