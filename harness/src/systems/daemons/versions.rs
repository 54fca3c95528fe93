//! Compares the installed version of a system with those in its description.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use regex_lite::Regex;
use serde::{Deserialize, Deserializer};

use super::Real;
use super::process::Process;

/// The numbers of `min-version` or `max-version`. Only that many numbers are compared, so a maximum of 3 allows 3.13.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Bound(Vec<u64>);

impl Real {
    /// A daemon's `environment`, with the entries of `environment-since` that the installed version has reached.
    pub(super) fn environment_for_version(&self, daemon: &Process) -> BTreeMap<String, String> {
        let mut environment = daemon.environment.clone();
        for (since, variables) in &daemon.environment_since {
            let found = numbers(self.identity()["version"].as_str().unwrap_or_default());
            if compare(&found, since).is_ge() {
                environment.extend(variables.clone());
            }
        }
        environment
    }

    /// Says that the installed version can't show what `breaks` lists, if it has reached `fixed-in`.
    pub(crate) fn missing_weakness(&self) -> Option<String> {
        let fixed_in = self.description.fixed_in.as_ref()?;
        let found = numbers(self.identity()["version"].as_str()?);
        if found.is_empty() || compare(&found, fixed_in).is_lt() {
            return None;
        }

        let broken = self.description.breaks.join(", ");
        let (found, fixed_in) = (dotted(&found), dotted(&fixed_in.0));
        Some(format!(
            "version {found} does not have the bug that breaks {broken}: it was fixed in {fixed_in}; to see it, \
             choose an older version with --bin"
        ))
    }

    /// The promises that the selected variant is meant to break, as opposed to those that the system always may.
    pub(crate) fn broken_by_variant(&self) -> &[String] {
        let description = &self.description;
        let variant = description.selection.base.as_ref().and_then(|name| description.variant.get(name));
        if variant.is_some_and(|changes| changes.contains_key("breaks")) { &description.breaks } else { &[] }
    }

    /// Why the installed version is unsuitable; `None` if it fits or is unknown. The text follows the name of the system.
    pub(crate) fn wrong_version(&self) -> Option<String> {
        let least = &self.description.min_version;
        let most = &self.description.max_version;
        if least.is_none() && most.is_none() {
            return None;
        }
        let found = numbers(self.identity()["version"].as_str()?);
        if found.is_empty() {
            return None;
        }

        let needed = match (least, most) {
            (Some(least), _) if compare(&found, least).is_lt() => format!("{} or later", dotted(&least.0)),
            (_, Some(most)) if compare(&found, most).is_gt() => format!("{}.x or earlier", dotted(&most.0)),
            _ => return None,
        };
        Some(format!("needs version {needed} with these settings, not {}; use --bin to choose another", dotted(&found)))
    }
}

/// Missing numbers count as 0, so version 3 equals the bound 3.0.
fn compare(version: &[u64], Bound(bound): &Bound) -> Ordering {
    version.iter().chain(std::iter::repeat(&0)).take(bound.len()).cmp(bound)
}

/// Extracts a version from a text: the first run of numbers joined by dots, or else the first number.
pub(super) fn numbers(text: &str) -> Vec<u64> {
    let first = |pattern: &str| Some(Regex::new(pattern).expect("it is a pattern").find(text)?.as_str());
    let found = first(r"\d+(\.\d+)+").or_else(|| first(r"\d+"));
    found.into_iter().flat_map(|found| found.split('.')).map_while(|number| number.parse().ok()).collect()
}

/// Formats a version, such as `3.4.16`.
fn dotted(numbers: &[u64]) -> String {
    Vec::from_iter(numbers.iter().map(u64::to_string)).join(".")
}

impl<'de> Deserialize<'de> for Bound {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer).ok();
        let numbers = text.and_then(|text| text.split('.').map(|number| number.parse().ok()).collect());
        numbers.map(Self).ok_or_else(|| serde::de::Error::custom("this is not a version; write \"3\" or \"10.6.18\""))
    }
}

#[cfg(test)]
mod tests {
    use super::{Real, numbers};

    #[test]
    fn each_version_of_etcd_gets_names_that_it_accepts() {
        for (version, has_new_names) in [("3.4.23", false), ("3.6.12", false), ("3.7.0", true), ("3.10.1", true)] {
            let etcd = Real::find("etcd", Some("compaction-batch=5")).unwrap().unwrap();
            etcd.identity.set(serde_json::json!({ "version": format!("etcd Version: {version}") })).unwrap();

            let environment = etcd.environment_for_version(&etcd.description.process[0]);
            assert_eq!(
                environment.get("ETCD_COMPACTION_BATCH_LIMIT").map(String::as_str),
                has_new_names.then_some("5")
            );
        }
    }

    #[test]
    fn nats_lacks_the_bug_of_its_votes_from_the_version_that_fixed_it() {
        for (variant, version, lacks_it) in [
            ("unsynced-votes", "nats-server: v2.9.10", false),
            ("unsynced-votes", "nats-server: v2.10.22", false),
            ("unsynced-votes", "nats-server: v2.10.23", true),
            ("unsynced-votes", "nats-server: v2.15.1", true),
            ("unsynced-votes", "nightly", false),
            ("many-pending", "nats-server: v2.15.1", false),
        ] {
            let nats = Real::find("nats", Some(variant)).unwrap().unwrap();
            nats.identity.set(serde_json::json!({ "version": version })).unwrap();
            assert_eq!(nats.missing_weakness().is_some(), lacks_it, "{variant} in {version}");
        }
    }

    #[test]
    fn a_version_is_found_among_other_words() {
        assert_eq!(numbers("etcd Version: 3.4.16; Go Version: go1.12"), [3, 4, 16]);
        assert_eq!(numbers("s3-store v10.11"), [10, 11]);
        assert_eq!(numbers("postgres (PostgreSQL) 19beta1"), [19]);
        assert!(numbers("nightly").is_empty());
    }
}
