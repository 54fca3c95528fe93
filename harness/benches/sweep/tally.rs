//! The results of a sweep's runs.

use std::collections::BTreeMap;
use std::fmt;

use temblor::internal::wrap;

use crate::combination::Combination;
use crate::outcome::Ending;

/// All endings, counted.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    runs: u64,
    clean: u64,
    others: BTreeMap<Ending, Found>,
}

/// Runs that ended in the same way.
#[derive(Debug)]
pub(crate) struct Found {
    runs: u64,
    /// The smallest command that does.
    pub smallest: Combination,
}

impl Tally {
    /// One more run. A bad outcome is printed at once, since a sweep may be interrupted.
    pub(crate) fn add(&mut self, nth: u64, combination: Combination, ending: Ending) {
        self.runs += 1;
        if self.runs.is_multiple_of(100) {
            eprintln!("{} runs, up to number {nth}", self.runs);
        }
        if ending == Ending::Clean {
            self.clean += 1;
            return;
        }
        eprintln!("{}", wrap(&format!("number {nth} {ending}"), 2));
        eprintln!("    {combination}");
        let found = self.others.entry(ending).or_insert_with(|| Found { runs: 0, smallest: combination.clone() });
        found.runs += 1;
        if weight(&combination) < weight(&found.smallest) {
            found.smallest = combination;
        }
    }

    /// Each distinct ending that is not clean.
    pub(crate) fn failures(&mut self) -> impl Iterator<Item = (&Ending, &mut Found)> {
        self.others.iter_mut()
    }

    /// Whether any run failed.
    pub(crate) fn failed(&self) -> bool {
        self.others.keys().any(|ending| matches!(ending, Ending::Failed(_)))
    }
}

/// How much a command asks for.
fn weight(combination: &Combination) -> u64 {
    ["--nodes", "--time-limit", "--rate"].iter().map(|name| combination.size_of(name).unwrap_or(50)).product()
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ending::Clean => write!(f, "is clean"),
            Ending::Undecided(reason) => write!(f, "is undecided: {reason}"),
            Ending::Overloaded(reason) => write!(f, "is undecided under more than the host carries: {reason}"),
            Ending::Failed(how) => write!(f, "FAILED: {how}"),
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |is: fn(&Ending) -> bool| {
            self.others.iter().filter(|(ending, _)| is(ending)).map(|(_, found)| found.runs).sum::<u64>()
        };
        let failed = count(|ending| matches!(ending, Ending::Failed(_)));
        let undecided = count(|ending| matches!(ending, Ending::Undecided(_)));
        let overloaded = count(|ending| matches!(ending, Ending::Overloaded(_)));
        let share = undecided as f64 * 100.0 / self.runs.max(1) as f64;
        writeln!(
            f,
            "\n{} runs: {} clean, {undecided} undecided ({share:.1} %), {overloaded} overloaded, {failed} failed",
            self.runs, self.clean
        )?;
        // The worst first.
        for (ending, found) in self.others.iter().rev() {
            writeln!(f, "\n{}", wrap(&format!("{} x {ending}", found.runs), 2))?;
            writeln!(f, "{}", wrap(&format!("  {}", found.smallest), 4))?;
        }
        Ok(())
    }
}
