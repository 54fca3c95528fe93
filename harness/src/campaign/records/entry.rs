//! The lines of a journal together with their typed state.
//!
//! The public types of triage and regression lines are closed, so their state travels beside them. In `runs.jsonl` it is the key `state`.

use serde::Serialize;

use super::line_state::{RetryState, TriageState};
use super::record::{Line, RegressionLine, TriageLine};

/// One line of a journal.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Entry {
    #[serde(flatten)]
    pub line: Line,
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<State>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
enum State {
    Triage(TriageState),
    Retry(RetryState),
}

/// All lines of a journal. Most readers need no state, and take the plain [`Entries::lines`].
#[derive(Debug, Default)]
pub(crate) struct Entries {
    lines: Vec<Line>,
    /// By the position of the line.
    states: Vec<Option<State>>,
}

impl Entry {
    /// A line that is neither a triage nor a regression.
    pub fn plain(line: Line) -> Self {
        Self { line, state: None }
    }

    pub fn triage(line: TriageLine, state: TriageState) -> Self {
        Self { line: Line::Triage(line), state: Some(State::Triage(state)) }
    }

    pub fn regression(line: RegressionLine, state: RetryState) -> Self {
        Self { line: Line::Regression(line), state: Some(State::Retry(state)) }
    }
}

impl Entries {
    pub fn lines(&self) -> &[Line] {
        &self.lines
    }

    pub fn triages(&self) -> impl Iterator<Item = (&TriageLine, &TriageState)> {
        self.lines.iter().zip(&self.states).filter_map(|entry| match entry {
            (Line::Triage(line), Some(State::Triage(state))) => Some((line, state)),
            _ => None,
        })
    }

    pub fn regressions(&self) -> impl Iterator<Item = (&RegressionLine, RetryState)> {
        self.lines.iter().zip(&self.states).filter_map(|entry| match entry {
            (Line::Regression(line), Some(State::Retry(state))) => Some((line, *state)),
            _ => None,
        })
    }
}

impl Extend<Entry> for Entries {
    fn extend<I: IntoIterator<Item = Entry>>(&mut self, entries: I) {
        for Entry { line, state } in entries {
            self.lines.push(line);
            self.states.push(state);
        }
    }
}

impl FromIterator<Entry> for Entries {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let mut all = Self::default();
        all.extend(entries);
        all
    }
}
