//! What `temblor run --runs N` prints about all its runs together.

use std::path::Path;

use anyhow::Result;

use super::FinishedRun;
use super::output::{note_on_no_faults, note_reached};
use crate::campaign::records::reached::{self, Reached};
use crate::cli::args::RunArgs;
use crate::host::exit::Exit;
use crate::host::terminal::{answer, note};
use crate::host::text::{counted, wrap};
use crate::runner::engine::class::Class;
use crate::runner::engine::tally::Tally;
use crate::runner::engine::undecided::{NoVerdict, NoVerdictRuns};
use crate::systems::System;

/// The sums that explain the result of a series.
#[derive(Default)]
pub(super) struct Totals {
    /// The total coverage of the runs, with the failures and process exits that were tolerated.
    coverage: Option<Reached>,
    inconclusive: NoVerdictRuns,
}

impl Totals {
    pub(super) fn add(&mut self, run: &mut FinishedRun, class: &Class) {
        if let Some(why) = class.undecided().filter(|why| !why.why.is_empty()) {
            // The reason may itself be an expected failure. Count it under that failure's label.
            run.reached.get_or_insert_default().expected.extend(why.expected.clone().map(|label| (label, 1)));
            self.add_inconclusive(why, run.record.path());
        }
        self.coverage = Reached::sum(self.coverage.iter().chain(&run.reached));
    }

    pub(super) fn add_inconclusive(&mut self, why: NoVerdict, run: &Path) {
        self.inconclusive.add(why, Some(run.display().to_string()));
    }

    /// Prints the result and the sums. The tally learns if a pass would rest on assertions that were never evaluated.
    pub(super) fn print(&self, tally: &mut Tally, args: &RunArgs, system: &System) -> Result<()> {
        // `always_evaluated` counts how often the system evaluated its own `always` assertions, if it has assertions.
        let has_idle_assertions = self.coverage.as_ref().is_some_and(|reached| reached.always_evaluated == Some(0));
        if tally.exit() == Exit::Clean && has_idle_assertions {
            tally.object(reached::UNEVALUATED);
        }

        let mut lines = vec![tally.closing(&counts(tally, args.runs))];
        let untested = Vec::from_iter(tally.promises().flat_map(|(_, promises)| promises.untested()));
        if tally.exit() == Exit::Clean && !untested.is_empty() {
            lines.push(format!("untested: {}", untested.join(", ")));
        }
        lines.extend(note_on_no_faults(args, tally.exit()).map(str::to_owned));
        let text = Vec::from_iter(lines.iter().map(|line| wrap(line, 2))).join("\n");
        if args.judge.json {
            note(&text);
        } else {
            answer(&format!("\n{text}\n"))?;
        }

        note_reached("reached in total", self.coverage.as_ref());
        self.inconclusive.text(Path::new("")).lines().for_each(note);
        self.print_expected_failures(system);
        Ok(())
    }

    /// Prints how often each expected failure has occurred.
    fn print_expected_failures(&self, system: &System) {
        // A failure during the first start is not reported as missing, because only a search has faults that early.
        let mut total = self.coverage.clone().unwrap_or_default();
        for entry in system.expected_failures() {
            if entry.shape.as_deref() == Some("first-start") && total.expected.get(&entry.label()) == Some(&0) {
                total.expected.remove(&entry.label());
            }
        }
        for line in reached::expected(Some(&total)) {
            note(&wrap(&line, 2));
        }
    }
}

/// The counts of all outcomes. `asked` is the number of runs that the user asked for.
fn counts(tally: &Tally, asked: u64) -> String {
    let mut text = format!("{} of {}", tally.runs.min(asked), counted(asked, "run", "runs"));
    if tally.runs > asked {
        text += &format!(" and {} more", tally.runs - asked);
    }
    text += &format!(", {} with a violation", tally.failed);
    let others = [
        (tally.expected, "with an expected failure"),
        (tally.untested, "untested"),
        (tally.starts.failed, "that failed to start"),
        (tally.undecided + tally.late + tally.declared, "inconclusive"),
    ];
    text.extend(others.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}")));
    text
}
