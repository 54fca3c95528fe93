//! Puts a diagnosis into sentences. They have no full stops, and a guess is worded as a guess.

use temblor_checkers::steps::Actor;

use super::super::DiagramInputs;
use super::super::evidence::HistoryExcerpt;
use super::observation::Observation;
use super::{Basis, Control, Diagnosis, Suspect, node_name};
use crate::host::text::{and_listed, clipped, counted, harmless};
use crate::report::roster::moment;
use crate::store::replays::Count;
use crate::store::shrunk::Shrunk;

/// The most suspects to name.
const SUSPECTS_MAX: usize = 3;
/// The greatest width of a step in a sentence, in columns.
const STEP_MAX: usize = 140;

/// A diagnosis in sentences, with which the explanation of a violation opens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiagnosisText {
    /// What was last seen right, and what was first seen wrong.
    pub window: Vec<String>,
    /// The likeliest cause; `None` if it is the only fault, and the sentences about the trace name it.
    pub cause: Option<String>,
    /// The next suspects.
    pub others: Option<String>,
    /// What runs without faults have shown, or how to make some.
    pub control: Option<String>,
    /// Whether shrinking has ruled out some faults of the run.
    pub has_cleared_faults: bool,
    /// When the likeliest cause began and ended, in ns.
    pub fault_ns: Option<(u64, u64)>,
    /// The name of the likeliest cause, such as `partition #1`.
    pub fault_name: Option<String>,
}

impl Diagnosis {
    /// The diagnosis in sentences; `None` for a run without faults, which has nothing to diagnose.
    pub(crate) fn diagnosis_text(&self, inputs: DiagramInputs<'_>) -> Option<DiagnosisText> {
        let history = inputs.history;
        if history.faults.is_empty() && self.shrunk.is_none() {
            return None;
        }

        let good = self.window.last_good.iter().map(|good| {
            // A step of the witness need not be the last thing that was right.
            let words = if good.fact.is_some() { "Last seen right" } else { "Still right" };
            format!("{words} {}", describe_observation(good, inputs))
        });
        let window = good
            .chain([format!("First seen wrong {}", describe_observation(&self.window.first_bad, inputs))])
            .collect();

        // A control run outweighs shrinking, which outweighs the ranking.
        let (cause, others) = match &self.shrunk {
            _ if self.needs_no_fault() => (self.control_sentence(), None),
            Some(shrunk) if self.is_shrunk_to_later => {
                (self.likeliest_cause(history), Some(self.later_faults(shrunk, history)))
            }
            Some(shrunk) if self.left_by_shrinking().is_none() => {
                (Some(self.result_of_shrinking(shrunk, history)), self.likeliest_cause(history))
            }
            Some(shrunk) => (Some(self.result_of_shrinking(shrunk, history)), self.doubt_about_shrinking(history)),
            None => (self.likeliest_cause(history), self.other_suspects(history)),
        };

        let fault_ns =
            self.blamed_suspects().first().map(|first| (first.begin_ns, first.end_ns.unwrap_or(self.first_bad_ns())));
        let has_cleared_faults =
            self.needs_no_fault() || self.left_by_shrinking().is_some_and(|left| left.len() < history.faults.len());
        let fault_name = self.blamed_suspects().first().map(|first| history.faults[first.position].name());
        let control = if self.needs_no_fault() { None } else { self.control_sentence() };
        Some(DiagnosisText { window, cause, others, control, has_cleared_faults, fault_ns, fault_name })
    }

    fn control_sentence(&self) -> Option<String> {
        let is_guess = self.suspects.first().is_some_and(|first| first.basis == Basis::Guess);
        match self.control {
            Control::Measured(Count { runs, returned: 0 }) => {
                // Shrinking also changes the requests, so its plan may fail without faults where this one doesn't.
                let is_shrunk_to_no_fault = self.shrunk.as_ref().is_some_and(|shrunk| shrunk.faults.is_empty());
                let plan = if is_shrunk_to_no_fault { "the original plan" } else { "the plan" };
                Some(format!("Without any fault, {plan} passed {runs} of {}", counted(runs, "run", "runs")))
            }
            Control::Measured(Count { runs, returned }) => Some(format!(
                "The bug needs no fault: without any, the plan failed in {returned} of {}",
                counted(runs, "run", "runs")
            )),
            Control::Untried if is_guess && self.shrunk.is_none() => {
                Some("To find out whether the bug needs a fault at all, run `temblor shrink`".to_owned())
            }
            _ => None,
        }
    }

    /// The sentence for a smallest plan whose faults came too late for this violation.
    fn later_faults(&self, shrunk: &Shrunk, history: &HistoryExcerpt) -> String {
        let late = history
            .faults
            .iter()
            .filter(|fault| fault.begin_ns() > self.window.certain_ns && shrunk.has(fault.id, &fault.f));
        let names = Vec::from_iter(late.map(|fault| fault.name()));
        format!(
            "The smallest failing plan so far has {}, but that began after this violation, and so is not its cause",
            and_listed(names.iter().map(String::as_str))
        )
    }

    fn result_of_shrinking(&self, shrunk: &Shrunk, history: &HistoryExcerpt) -> String {
        let name = |(id, kind): &(u64, &str)| match self
            .left_by_shrinking()
            .into_iter()
            .flatten()
            .find(|suspect| suspect.id == *id)
        {
            Some(suspect) => suspect.name(history),
            None => format!("{kind} #{id} of shrunk.json"),
        };
        let names = Vec::from_iter(shrunk.faults.iter().map(name));
        let names = and_listed(names.iter().map(String::as_str));

        match (shrunk.faults.is_empty(), shrunk.is_proven) {
            (true, _) if shrunk.leaves_node_out => {
                "The smallest failing plan only leaves a node out of the heal".to_owned()
            }
            (false, true) if shrunk.leaves_node_out => format!("The smallest failing plan needs {names}"),
            // One failing run proves this.
            (true, _) => "The smallest failing plan needs no fault".to_owned(),
            (false, true) => format!("The smallest failing plan needs {names}, and no other fault"),
            (false, false) if shrunk.has_failed_with_fewer => {
                format!("The shrunk plan has {names}, but it sometimes fails with fewer faults")
            }
            (false, false) => format!("The smallest failing plan so far has only {names}"),
        }
    }

    /// Shrinking accepts any violation of the same property, so it may have ended at another bug.
    fn doubt_about_shrinking(&self, history: &HistoryExcerpt) -> Option<String> {
        let left = self.left_by_shrinking().filter(|left| !left.is_empty())?;
        let guess = self.suspects.get(left.len()).filter(|guess| guess.is_near)?;
        if left.iter().any(|suspect| suspect.is_near) {
            return None;
        }
        Some(format!(
            "That plan hits no node of this violation, so it may show another bug. The closest fault here is {}",
            guess.name(history)
        ))
    }

    fn likeliest_cause(&self, history: &HistoryExcerpt) -> Option<String> {
        let Some(first) = self.suspects.first() else { return Some("No fault had taken effect by then".to_owned()) };
        if first.basis == Basis::Trace {
            return (self.suspects.len() > 1).then(|| format!("The trace points to {}", first.name(history)));
        }

        let fault = format!("{}, {}", first.name(history), first.period());
        Some(if self.may_need_no_fault() {
            format!("No fault stands out, so the bug may need none. The closest is {fault}")
        } else if self.suspects.len() == 1 {
            format!("The only fault up to then was {fault}")
        } else {
            format!("Likeliest cause (a guess): {fault}")
        })
    }

    fn other_suspects(&self, history: &HistoryExcerpt) -> Option<String> {
        let mut names = Vec::from_iter(self.suspects.iter().map(|suspect| suspect.name(history)).take(SUSPECTS_MAX));
        let is_guess = self.suspects.first()?.basis == Basis::Guess;
        if is_guess && (1..names.len()).contains(&self.no_fault_rank) {
            names.insert(self.no_fault_rank, "no fault at all".to_owned());
        }

        match (&names[1..], self.suspects.len().saturating_sub(SUSPECTS_MAX)) {
            ([], _) => None,
            ([name], _) => Some(format!("The other suspect is {name}")),
            (names, 0) => Some(format!("Other suspects: {}", names.join("; "))),
            (names, more) => Some(format!("Other suspects: {}; and {more} more", names.join("; "))),
        }
    }
}

/// An observation in words: `at 2.7 s: n2 had 1`.
fn describe_observation(
    observation: &Observation,
    DiagramInputs { witness, history, .. }: DiagramInputs<'_>,
) -> String {
    let step = witness.steps.iter().find(|step| step.index == observation.index);
    let what = match (&observation.fact, step) {
        (Some(fact), _) => format!("{} {fact}", observation.node.map_or("a node", |node| node_name(history, node))),
        (None, Some(step)) if step.actor() == Actor::Nemesis => "the final check".to_owned(),
        // The headline has said it all.
        (None, Some(step)) if witness.sentence.contains(&step.what) => return format!("at {}", time(observation.time)),
        (None, Some(step)) => clipped(&harmless(&format!("{} {}", step.process, step.what)), STEP_MAX),
        (None, None) => return format!("at {}", time(observation.time)),
    };
    format!("at {}: {what}", time(observation.time))
}

fn time(ns: u64) -> String {
    if ns < 1_000_000_000 { format!("{} ms", ns / 1_000_000) } else { moment(ns) }
}

impl Suspect {
    /// The fault with its place: `kill #3 at n2`, `partition #1 (n1 | n2, n3)`.
    fn name(&self, history: &HistoryExcerpt) -> String {
        let fault = &history.faults[self.position];
        if !self.nodes.is_empty() {
            format!("{} at {}", fault.name(), and_listed(self.nodes.iter().map(|node| node_name(history, *node))))
        } else if !fault.links.is_empty() {
            format!("{} ({})", fault.name(), fault.place(&history.nodes, &[]))
        } else {
            fault.name()
        }
    }

    fn period(&self) -> String {
        let begin = time(self.begin_ns);
        match self.end_ns.map(time) {
            Some(end) if end == begin => format!("at {begin}"),
            Some(end) => format!("from {begin} to {end}"),
            None => format!("from {begin} on"),
        }
    }
}
