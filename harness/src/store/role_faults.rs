//! Counts how many faults hit each role of a system. An OK says little about a role that no fault has hit.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::host::text::and_listed;

/// The counts of one run, or their sums, by the names of the roles. Empty unless the system has several roles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RoleFaults(pub BTreeMap<String, RoleCounts>);

/// The faults that took effect at one role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RoleCounts {
    /// The faults at the role's nodes or on their links.
    pub faults: u64,
    /// The faults that crashed a node or a daemon.
    pub crashes: u64,
    /// Whether the model lets the role's nodes crash.
    pub may_crash: bool,
}

impl RoleFaults {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add_all(&mut self, other: &Self) {
        for (role, counts) in &other.0 {
            let sum = self.0.entry(role.clone()).or_default();
            sum.faults = sum.faults.saturating_add(counts.faults);
            sum.crashes = sum.crashes.saturating_add(counts.crashes);
            sum.may_crash |= counts.may_crash;
        }
    }

    /// Drops a role. If only one is left, that is dropped too.
    pub(crate) fn leave_out(&mut self, role: &str) {
        self.0.remove(role);
        if self.0.len() < 2 {
            self.0.clear();
        }
    }

    /// The counts, and the roles that may fail but were never hit or crashed. Nothing if there were no faults.
    pub(crate) fn lines(&self) -> Vec<String> {
        if self.0.values().all(|counts| counts.faults == 0) {
            return Vec::new();
        }
        let each = Vec::from_iter(self.0.iter().map(|(role, counts)| format!("{role} {}", counts.faults)));
        let mut lines = vec![format!("faults by role: {}", each.join(", "))];

        lines.extend(self.unaffected_roles_line("hit", |counts| counts.faults == 0));
        // If nothing crashed at all, the user has probably selected no faults that crash.
        if self.0.values().any(|counts| counts.crashes > 0) {
            lines.extend(self.unaffected_roles_line("crashed", |counts| counts.faults > 0 && counts.crashes == 0));
        }
        lines
    }

    /// The line that names the roles which may crash, but which no fault has `verb`: `hit` or `crashed`.
    fn unaffected_roles_line(&self, verb: &str, is_unaffected: fn(&RoleCounts) -> bool) -> Option<String> {
        let unaffected = self.0.iter().filter(|(_, counts)| counts.may_crash && is_unaffected(counts));
        let roles = Vec::from_iter(unaffected.map(|(role, _)| role.as_str()));
        let first = roles.first()?;
        Some(format!(
            "no fault {verb} {}, which may fail; to aim at a role, use --nemesis kill:{first}",
            and_listed(roles.iter().copied())
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::{RoleCounts, RoleFaults};

    fn lines(roles: &[(&str, u64, u64, bool)]) -> Vec<String> {
        let counts = roles
            .iter()
            .map(|&(role, faults, crashes, may_crash)| (role.to_owned(), RoleCounts { faults, crashes, may_crash }));
        RoleFaults(counts.collect()).lines()
    }

    #[test]
    fn only_a_role_that_may_fail_is_named_as_spared() {
        let all = lines(&[("a", 0, 0, true), ("b", 0, 0, false), ("c", 2, 0, true), ("d", 3, 1, true)]);
        assert_eq!(all[0], "faults by role: a 0, b 0, c 2, d 3");
        assert!(all[1].starts_with("no fault hit a, which may fail"));
        assert!(all[2].starts_with("no fault crashed c, which may fail"));
        assert_eq!(all.len(), 3);
    }

    #[test]
    fn faults_that_the_user_left_out_are_not_missed() {
        assert_eq!(lines(&[("a", 1, 0, true), ("b", 1, 0, true)]), ["faults by role: a 1, b 1"]);
        assert!(lines(&[("a", 0, 0, true), ("b", 0, 0, true)]).is_empty());
    }
}
