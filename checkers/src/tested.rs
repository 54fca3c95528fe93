//! Adds up which promises have been tested, in one run or in many.
//!
//! One run in which a promise held is enough. A promise is *due* if the runs are not OK without such a run.

use std::collections::{BTreeMap, BTreeSet};

use crate::reason::Reason;
use crate::verdict::{Standing, Status, Verdict};

/// The properties that every system promises without listing them. They say nothing about what a node does.
pub const IMPLIED: [&str; 2] = ["survives", "recovers"];

/// The promises of some runs of one system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tested {
    /// By promise: how often it could have been violated in the runs in which it held.
    checks: BTreeMap<String, u64>,
    due: BTreeSet<String>,
    /// By promise: why a run left it untested, if there is more to say than that nothing happened.
    causes: BTreeMap<String, String>,
}

impl Tested {
    /// The promises of one run. Those that the user has required are due.
    pub fn of(verdict: &Verdict) -> Self {
        let mut tested = Self::default();
        for property in verdict.properties.iter().filter(|property| property.standing == Standing::Promised) {
            if property.status == Some(Status::Held) {
                tested.add_checks(&property.property, property.exercised);
                continue;
            }
            tested.add_checks(&property.property, 0);
            if let Some(cause) = &property.reason {
                tested.add_cause(&property.property, cause);
            }
        }
        for reason in &verdict.reasons {
            if let Reason::Untested { properties, .. } = reason {
                tested.due.extend(properties.iter().cloned());
            }
        }
        tested
    }

    /// Records a promise, and how often it could have been violated in a run in which it held.
    pub fn add_checks(&mut self, property: &str, checks: u64) {
        let sum = self.checks.entry(property.to_owned()).or_default();
        *sum = sum.saturating_add(checks);
    }

    /// Records why a run left a promise untested. An earlier cause wins.
    pub fn add_cause(&mut self, property: &str, cause: &str) {
        self.causes.entry(property.to_owned()).or_insert_with(|| cause.to_owned());
    }

    /// Makes a promise due.
    pub fn demand(&mut self, property: &str) {
        self.due.insert(property.to_owned());
    }

    /// Makes those of the listed promises due that the predicate selects.
    pub fn demand_where(&mut self, is_due: impl Fn(&str) -> bool) {
        let listed = self.checks.keys().filter(|name| !IMPLIED.contains(&name.as_str()));
        self.due.extend(listed.filter(|name| is_due(name)).cloned());
    }

    /// Drops the evidence for the promises that the predicate selects.
    pub fn discount(&mut self, is_void: impl Fn(&str) -> bool) {
        self.checks.iter_mut().filter(|(name, _)| is_void(name)).for_each(|(_, checks)| *checks = 0);
    }

    /// Adds the promises of other runs.
    pub fn add(&mut self, other: &Self) {
        other.checks.iter().for_each(|(property, checks)| self.add_checks(property, *checks));
        other.causes.iter().for_each(|(property, cause)| self.add_cause(property, cause));
        self.due.extend(other.due.iter().cloned());
    }

    /// How often a promise could have been violated.
    pub fn checks(&self, property: &str) -> u64 {
        self.checks.get(property).copied().unwrap_or(0)
    }

    /// Why a run left a promise untested, if that is known.
    pub fn cause(&self, property: &str) -> Option<&str> {
        self.causes.get(property).map(String::as_str)
    }

    /// The listed promises that have held in no run.
    pub fn untested(&self) -> Vec<&str> {
        self.listed().filter(|(_, checks)| *checks == 0).map(|(name, _)| name).collect()
    }

    /// The due promises that have held in no run.
    pub fn missing(&self) -> Vec<&str> {
        self.due.iter().map(String::as_str).filter(|name| self.checks(name) == 0).collect()
    }

    /// Whether the system lists promises, and none of them has held.
    pub fn is_nothing_tested(&self) -> bool {
        let has_promises = self.listed().next().is_some() || !self.missing().is_empty();
        has_promises && self.listed().all(|(_, checks)| checks == 0)
    }

    /// Why the runs are not OK, if a due promise has held in none.
    pub fn shortfall(&self) -> Option<Reason> {
        let missing = self.missing();
        let cause = missing.iter().find_map(|name| self.cause(name));
        let pronoun = if missing.len() == 1 { "it" } else { "them" };
        let why = cause.map_or_else(|| format!("nothing happened that could violate {pronoun}"), str::to_owned);
        let properties = Vec::from_iter(missing.into_iter().map(str::to_owned));
        (!properties.is_empty()).then_some(Reason::Untested { properties, why })
    }

    fn listed(&self) -> impl Iterator<Item = (&str, u64)> {
        self.checks.iter().map(|(name, checks)| (name.as_str(), *checks)).filter(|(name, _)| !IMPLIED.contains(name))
    }
}

#[cfg(test)]
mod tests {
    use super::Tested;

    fn run(checks: &[(&str, u64)]) -> Tested {
        let mut tested = Tested::default();
        checks.iter().for_each(|(property, checks)| tested.add_checks(property, *checks));
        tested.demand_where(|_| true);
        tested
    }

    #[test]
    fn one_run_in_which_a_promise_held_is_enough() {
        let mut all = run(&[("survives", 3), ("fifo-order", 0), ("stable-log", 0)]);
        assert!(all.is_nothing_tested());

        all.add(&run(&[("fifo-order", 7), ("stable-log", 0)]));
        assert!(!all.is_nothing_tested());
        let sentence = "stable-log is untested: nothing happened that could violate it";
        assert_eq!(all.shortfall().unwrap().to_string(), sentence);

        all.add(&run(&[("fifo-order", 0), ("stable-log", 1)]));
        assert_eq!(all.shortfall(), None);
    }

    #[test]
    fn an_implied_promise_is_due_only_by_name() {
        let mut tested = run(&[("survives", 3), ("recovers", 0)]);
        assert!(tested.missing().is_empty() && !tested.is_nothing_tested());
        tested.demand("recovers");
        assert_eq!(tested.missing(), ["recovers"]);
    }
}
