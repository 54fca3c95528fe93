//! Chooses a run's background requests (`harness/docs/replicas.md`).
//!
//! They come from each `[[test]]` that lists `kinds` of requests ([`Test::is_background`]). A plan's [`Selection`] maps
//! the test's name to a list of kinds such as `"get,scan"`, or to `some`, `all` or `none`.
//!
//! A role that only sends background requests is left out of the plan, so that no fault can be aimed at it. A run that
//! has such requests adds the role when it begins.

use std::collections::BTreeSet;

use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::plan::Selection;

use super::Description;
use super::features::check_name;
use super::roles::Role;
use super::test_commands::{Test, When};
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;

/// The choices besides a list: the kinds that the seed draws, all kinds, and none.
pub(super) const SOME: &str = "some";
pub(super) const ALL: &str = "all";
pub(super) const NONE: &str = "none";
/// The most kinds of one test.
const KINDS_MAX: usize = 200;
/// A salt ("KINDS" in ASCII) that makes this draw independent of the others from the same seed.
const SALT: u64 = 0x4B_49_4E_44_53;

impl Test {
    /// Whether the test sends background requests.
    pub(crate) fn is_background(&self) -> bool {
        self.kinds.is_some()
    }

    fn all_kinds(&self) -> impl Iterator<Item = &str> {
        self.kinds.iter().flatten().map(|kind| kind.get_ref().as_str())
    }

    /// The kinds that a choice stands for, in the order of the description.
    fn kinds_for(&self, choice: &str, seed: u64) -> Vec<&str> {
        match choice {
            ALL => self.all_kinds().collect(),
            SOME => self.draw_kinds(seed),
            // `none` yields nothing here, since no kind may have that name.
            list => self.all_kinds().filter(|kind| list.split(',').any(|listed| listed == *kind)).collect(),
        }
    }

    /// Draws each kind with a chance of one half. The kind with the lowest hash is always drawn, so there is one.
    fn draw_kinds(&self, seed: u64) -> Vec<&str> {
        let lowest = self.all_kinds().map(|kind| self.hash_kind(kind, seed)).min();
        self.all_kinds()
            .filter(|kind| {
                let hash = self.hash_kind(kind, seed);
                hash < u64::MAX / 2 || Some(hash) == lowest
            })
            .collect()
    }

    fn hash_kind(&self, kind: &str, seed: u64) -> u64 {
        mix(seed, &[SALT, of_bytes(self.name.get_ref().as_bytes()), of_bytes(kind.as_bytes())])
    }

    /// Checks that a choice lists only kinds that this test has.
    pub(super) fn check_choice(&self, choice: &str) -> Result<(), String> {
        if [SOME, ALL, NONE].contains(&choice) {
            return Ok(());
        }
        let known = Vec::from_iter(self.all_kinds());
        let Some(kind) = choice.split(',').find(|kind| !known.contains(kind)) else { return Ok(()) };

        let suggestion = suggested(kind, self.all_kinds());
        Err(format!("{} has no kind {kind:?}{suggestion} (it has {})", self.name, known.join(", ")))
    }

    /// Checks the keys of a background test. It must run `during` the faults, and must not affect the verdict, as
    /// `judges` and `fail-on` would.
    pub(super) fn check_background(&self) -> Result<(), Mistake> {
        let refused = |why: &str| Err(Mistake::at(&self.name, format!("the test {} {why}", self.name)));
        let Some(kinds) = &self.kinds else {
            return if self.opt_in { refused("can have `opt-in` only with `kinds`") } else { Ok(()) };
        };

        if self.when != When::During {
            return refused("has `kinds`, so it needs when = \"during\"");
        }
        if self.judges == Some(true) || !self.fail_on.is_empty() {
            return refused("has `kinds`, so its replies are not checked; remove `judges` and `fail-on`");
        }
        if !(1..=KINDS_MAX).contains(&kinds.len()) {
            return refused(&format!("needs 1 to {KINDS_MAX} kinds"));
        }

        let mut seen = BTreeSet::from([SOME, ALL, NONE]);
        for kind in kinds {
            if !seen.insert(check_name(kind)?) {
                let message = format!("the kind {kind} is listed twice, or is one of {SOME}, {ALL} and {NONE}");
                return Err(Mistake::at(kind, message));
            }
        }
        Ok(())
    }
}

impl Description {
    pub(crate) fn background_tests(&self) -> impl Iterator<Item = &Test> {
        self.test.iter().filter(|test| test.is_background())
    }

    pub(super) fn background_test(&self, name: &str) -> Option<&Test> {
        self.background_tests().find(|test| test.name.get_ref() == name)
    }

    /// Checks that a choice can name each background test.
    pub(super) fn check_background_names(&self) -> Result<(), Mistake> {
        for test in self.background_tests() {
            let name = test.name.get_ref();
            if self.variant.contains_key(name)
                || self.test.iter().filter(|other| other.name.get_ref() == name).count() > 1
            {
                return Err(Mistake::at(
                    &test.name,
                    format!("{name} has `kinds`, so no other test or variant can have its name"),
                ));
            }
        }
        Ok(())
    }

    /// Whether only background requests use the system, so that a run without them would test nothing.
    fn has_only_background(&self) -> bool {
        self.adapters().next().is_none() && !self.has_tests()
    }

    /// The selection for the random plan of a seed. Tests that the user has not pinned draw their kinds, unless they
    /// are opt-in.
    pub(crate) fn selection_of_seed(&self, seed: u64) -> Selection {
        self.with_listed_kinds(seed, |test| if test.opt_in { NONE } else { SOME })
    }

    /// The selection for an item of a search. It has background requests only if the user has pinned them, or if they
    /// are the only load.
    pub(crate) fn selection_of_item(&self, seed: u64) -> Selection {
        self.with_listed_kinds(seed, |_| if self.has_only_background() { ALL } else { NONE })
    }

    /// The selection for a plan from a file, which sends no other background requests than those that are named.
    pub(crate) fn selection_of_plan(&self, seed: u64) -> Selection {
        self.with_listed_kinds(seed, |_| NONE)
    }

    /// The description's selection with each choice resolved to a list of kinds. `default_choice` supplies missing
    /// choices.
    fn with_listed_kinds(&self, seed: u64, default_choice: impl Fn(&Test) -> &'static str) -> Selection {
        // The selection also has the values of drawn variants. Omit their defaults.
        let mut choices = self.selection.choices.clone();
        choices.retain(|name, value| self.drawn.get(name).is_some_and(|variant| !variant.is_default(value)));

        for test in self.background_tests() {
            let name = test.name.get_ref();
            let choice = self.selection.choices.get(name).map_or(default_choice(test), String::as_str);
            let kinds = test.kinds_for(choice, seed);
            if !kinds.is_empty() {
                choices.insert(name.clone(), kinds.join(","));
            }
        }
        self.selection.with_choices(choices)
    }

    /// The selected background tests, each with the kinds that it sends in a run with this seed.
    pub(crate) fn selected_background(&self, seed: u64) -> Vec<(&Test, Vec<&str>)> {
        let mut selected = Vec::new();
        for test in self.background_tests() {
            let choice = self.selection.choices.get(test.name.get_ref()).map_or(NONE, String::as_str);
            let kinds = test.kinds_for(choice, seed);
            if !kinds.is_empty() {
                selected.push((test, kinds));
            }
        }
        selected
    }

    /// Moves the roles that only send background requests from `roles` to `background_roles`, out of reach of faults.
    pub(super) fn set_background_roles_aside(&mut self) {
        // The main role, at position 0, always stays.
        let positions = Vec::from_iter((1..self.roles.len()).filter(|at| self.is_background_only(*at)));
        for position in positions.into_iter().rev() {
            let role = self.roles.remove(position);
            self.background_roles.insert(0, Role { is_spared: true, ..role });
        }
    }

    /// Whether a background test runs on the role at this position, and nothing else needs that role.
    fn is_background_only(&self, position: usize) -> bool {
        let role = &self.roles[position];
        if role.adapter.is_some() || self.processes_of(role).next().is_some() {
            return false;
        }

        // `on` is the key that places a test or a set-up step on a role.
        let targets_role = |on| self.target_of_test(on).is_ok_and(|(at, _)| at == position);
        let has_background = self.background_tests().any(|test| targets_role(test.on.as_ref()));
        let has_other_tests = self.targets_of_tests().any(targets_role);
        let is_in_setup =
            self.setup.iter().any(|step| step.on.iter().chain(&step.awaits).any(|on| targets_role(Some(on))));

        let has_commands =
            self.action.iter().any(|action| action.role == role.name) || self.replicas_of(&role.name).is_some();
        let is_awaited =
            self.roles.iter().any(|other| other.after.contains(&role.name) || other.after_start.contains(&role.name));

        has_background && !has_other_tests && !is_in_setup && !has_commands && !is_awaited
    }

    /// Moves `background_roles` back into `roles`, for a run that sends such requests. Returns their nodes' names.
    pub(crate) fn add_background_roles(&mut self) -> Vec<String> {
        let roles = std::mem::take(&mut self.background_roles);
        let names =
            roles.iter().flat_map(|role| (1..=role.nodes.unwrap_or(1)).map(|number| role.node(number))).collect();
        self.roles.extend(roles);
        names
    }
}
