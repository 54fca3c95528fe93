//! Compares the installed version of a system with those in its description.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use regex_lite::Regex;
use serde::{Deserialize, Deserializer};

use super::RealSystem;
use super::process::Process;
use super::upgrades::Downgrade;

/// The numbers of `min-version` or `max-version`. Only that many numbers are compared, so a maximum of 3 allows 3.13.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Bound(Vec<u64>);

/// The numbers of a version, such as 3.4.16. Empty if the version is unknown.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version(Vec<u64>);

impl Version {
    /// Extracts a version from a text: the first run of numbers joined by dots, or else the first number.
    pub(crate) fn find_in(text: &str) -> Self {
        let first = |pattern: &str| Some(Regex::new(pattern).expect("it is a pattern").find(text)?.as_str());
        let digits = first(r"\d+(\.\d+)+").or_else(|| first(r"\d+")).unwrap_or_default();
        Self(digits.split('.').map_while(|number| number.parse().ok()).collect())
    }

    fn is_unknown(&self) -> bool {
        self.0.is_empty()
    }

    /// Compares the version with a bound. Missing numbers count as 0, so version 3 equals the bound 3.0.
    fn compare(&self, Bound(bound): &Bound) -> Ordering {
        self.0.iter().chain(std::iter::repeat(&0)).take(bound.len()).cmp(bound)
    }

    /// The first two numbers, which all patch releases of a series share.
    fn series(&self) -> Option<[u64; 2]> {
        self.0.first_chunk().copied()
    }
}

impl RealSystem {
    /// The version that the description's `version` command prints.
    fn installed_version(&self) -> Version {
        Version::find_in(self.identity()["version"].as_str().unwrap_or_default())
    }

    /// Whether a downgrade from `new` to this version is ruled out by `downgrade = "patch"`, because the two are not
    /// known to be patch releases of one series.
    pub(crate) fn refuses_downgrade_from(&self, new: &Self) -> bool {
        if self.description.upgrade.downgrade != Downgrade::Patch {
            return false;
        }
        self.installed_version().series().is_none_or(|old| new.installed_version().series() != Some(old))
    }

    /// A daemon's `environment`, with the entries of `environment-since` that the installed version has reached.
    pub(super) fn environment_for_version(&self, daemon: &Process) -> BTreeMap<String, String> {
        let mut environment = daemon.environment.clone();
        for (since, variables) in &daemon.environment_since {
            if self.installed_version().compare(since).is_ge() {
                environment.extend(variables.clone());
            }
        }
        environment
    }

    /// A note that the installed version can't show what `breaks` lists, if it has reached `fixed-in`.
    pub(crate) fn already_fixed_note(&self) -> Option<String> {
        let fixed_in = self.description.fixed_in.as_ref()?;
        let installed = self.installed_version();
        if installed.is_unknown() || installed.compare(fixed_in).is_lt() {
            return None;
        }

        let broken = self.description.breaks.join(", ");
        let installed = dotted(&installed.0);
        let fixed_in = dotted(&fixed_in.0);
        Some(format!(
            "version {installed} does not have the bug that breaks {broken}: it was fixed in {fixed_in}; to see it, \
             choose an older version with --bin"
        ))
    }

    /// The promises that the selected variant is meant to break, as opposed to those that the system always may.
    pub(crate) fn broken_by_variant(&self) -> &[String] {
        let description = &self.description;
        let variant = description.selection.base.as_ref().and_then(|name| description.variant.get(name));
        if variant.is_some_and(|changes| changes.contains_key("breaks")) { &description.breaks } else { &[] }
    }

    /// Why the installed version is unsuitable; `None` if it fits or is unknown. The text follows the name of the
    /// system.
    pub(crate) fn wrong_version(&self) -> Option<String> {
        let min = &self.description.min_version;
        let max = &self.description.max_version;
        if min.is_none() && max.is_none() {
            return None;
        }
        let installed = self.installed_version();
        if installed.is_unknown() {
            return None;
        }

        let needed = match (min, max) {
            (Some(min), _) if installed.compare(min).is_lt() => format!("{} or later", dotted(&min.0)),
            (_, Some(max)) if installed.compare(max).is_gt() => format!("{}.x or earlier", dotted(&max.0)),
            _ => return None,
        };
        Some(format!(
            "needs version {needed} with these settings, not {}; use --bin to choose another",
            dotted(&installed.0)
        ))
    }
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
    use super::{RealSystem, Version};

    #[test]
    fn each_version_of_etcd_gets_names_that_it_accepts() {
        for (version, has_new_names) in [("3.4.23", false), ("3.6.12", false), ("3.7.0", true), ("3.10.1", true)] {
            let etcd = RealSystem::find("etcd", Some("compaction-batch=5")).unwrap().unwrap();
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
            let nats = RealSystem::find("nats", Some(variant)).unwrap().unwrap();
            nats.identity.set(serde_json::json!({ "version": version })).unwrap();
            assert_eq!(nats.already_fixed_note().is_some(), lacks_it, "{variant} in {version}");
        }
    }

    #[test]
    fn a_version_is_found_among_other_words() {
        assert_eq!(Version::find_in("etcd Version: 3.4.16; Go Version: go1.12").0, [3, 4, 16]);
        assert_eq!(Version::find_in("s3-store v10.11").0, [10, 11]);
        assert_eq!(Version::find_in("postgres (PostgreSQL) 19beta1").0, [19]);
        assert!(Version::find_in("nightly").is_unknown());
    }
}
