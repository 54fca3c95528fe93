//! Tracks the promises that were not exercised: they held only because nothing could have violated them.

use std::collections::BTreeMap;

use temblor_checkers::verdict::{Standing, Verdict};

use crate::host::exit::Exit;
use crate::host::terminal::note;
use crate::host::text::wrap;

/// The properties that every system promises without listing them.
pub(crate) const IMPLIED: [&str; 2] = ["survives", "recovers"];

/// Whether each promise was checked, in one run or in several.
#[derive(Debug, Default)]
pub(crate) struct Promises {
    is_exercised: BTreeMap<String, bool>,
}

impl Promises {
    pub(crate) fn of(verdict: &Verdict) -> Self {
        let mut promises = Self::default();
        promises.add_run(verdict);
        promises
    }

    pub(crate) fn add_run(&mut self, verdict: &Verdict) {
        for property in verdict.properties.iter().filter(|property| property.standing == Standing::Promised) {
            self.add(&property.property, property.exercised);
        }
    }

    /// Records that a promise was exercised `checks` times.
    pub(crate) fn add(&mut self, property: &str, checks: u64) {
        if !IMPLIED.contains(&property) {
            *self.is_exercised.entry(property.to_owned()).or_default() |= checks > 0;
        }
    }

    /// The names of the promises without a check.
    pub(crate) fn unexercised(&self) -> Vec<&str> {
        self.is_exercised.iter().filter(|(_, is_checked)| !**is_checked).map(|(name, _)| name.as_str()).collect()
    }

    /// Names all promises without a check, if there are any.
    pub(crate) fn in_words(&self) -> Option<String> {
        let names = self.unexercised();
        (!names.is_empty()).then(|| format!("no run exercised {}", names.join(", ")))
    }

    /// The exit code under `--fail-unexercised`, of a command that would end with `exit`. Says why, if that changes it.
    pub(crate) fn require(&self, exit: Exit) -> Exit {
        let (Exit::Clean, Some(reason)) = (exit, self.in_words()) else { return exit };
        note(&wrap(&format!("INCONCLUSIVE: {reason} (--fail-unexercised)."), 0));
        Exit::Inconclusive
    }
}
