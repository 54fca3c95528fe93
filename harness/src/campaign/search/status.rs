//! The status line of a search or an exploration.

use std::time::{Duration, Instant};

use crate::campaign::records::entries::Runs;
use crate::campaign::records::reached::in_brief;
use crate::host::terminal::{can_show_status, progress, status};
use crate::host::text::counted;
use crate::runner::engine::cause::Cause;
use crate::runner::sources::explore::ExplorationCounts;

/// The interval between two lines, if they go to a file.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The counts of all invocations.
#[derive(Debug)]
pub(crate) struct Status {
    runs: u64,
    /// How often faults have had an effect.
    faults: u64,
    new_behaviours: u64,
    /// The runs whose failures were all expected.
    expected: u64,
    /// The causes of the other failures.
    failures: Vec<Cause>,
    last_logged: Instant,
}

impl Status {
    pub(crate) fn new() -> Self {
        Self { runs: 0, faults: 0, new_behaviours: 0, expected: 0, failures: Vec::new(), last_logged: Instant::now() }
    }

    pub(crate) fn add(&mut self, Runs { line: run, count }: Runs<'_>) {
        self.runs += count;
        self.faults = run.hits.values().copied().fold(self.faults, u64::saturating_add);
        let new = run.reached().and_then(|reached| reached.new_behaviours).unwrap_or(0);
        self.new_behaviours = self.new_behaviours.saturating_add(new);
        if run.is_expected() {
            self.expected += count;
        }
        for cause in run.causes() {
            if !self.failures.iter().any(|known| known.is_same_failure(&cause)) {
                self.failures.push(cause);
            }
        }
    }

    /// Shows the line on a terminal; elsewhere only if it is time.
    pub(crate) fn show(&mut self, left: Option<Duration>, explored: Option<&ExplorationCounts>) {
        if can_show_status() {
            status(&self.line(left, explored));
        } else if self.last_logged.elapsed() >= LOG_INTERVAL {
            self.last_logged = Instant::now();
            progress(&self.line(left, explored));
        }
    }

    /// Removes the status line from the terminal.
    pub(crate) fn hide() {
        if can_show_status() {
            status("");
        }
    }

    fn line(&self, left: Option<Duration>, explored: Option<&ExplorationCounts>) -> String {
        let counts = match explored {
            Some(explored) => vec![in_brief(explored)],
            None => vec![
                counted(self.runs, "run", "runs"),
                counted(self.faults, "fault", "faults"),
                counted(self.new_behaviours, "new behaviour", "new behaviours"),
            ],
        };
        let failures =
            counted(self.failures.len().max(explored.map_or(0, |counts| counts.failures.len())), "failure", "failures");
        let expected = if self.expected > 0 { format!(", {} expected", self.expected) } else { String::new() };
        let time = left.map_or(String::new(), |left| match left.as_secs() {
            0 => "waiting for the last runs: ".to_owned(),
            _ => format!("{} left: ", clock(left)),
        });
        format!("{time}{}, {failures}{expected}", counts.join(", "))
    }
}

/// A duration as `4:05`, or `1:02:03`.
pub(super) fn clock(time: Duration) -> String {
    let minutes = time.as_secs() / 60;
    let seconds = time.as_secs() % 60;
    if minutes < 60 {
        format!("{minutes}:{seconds:02}")
    } else {
        format!("{}:{:02}:{seconds:02}", minutes / 60, minutes % 60)
    }
}
