//! Background requests: tests with `kinds`, whose replies nobody checks (`harness/docs/replicas.md`).
//!
//! A plan names the kinds that its run sends. A machine that only sends them is not in the plan, so no fault can be aimed at it: the
//! run adds it when it begins.

use std::collections::BTreeSet;

use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::plan::Selection;

use super::Description;
use super::features::check_name;
use super::roles::Role;
use super::test_commands::{Test, When};
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;

/// In place of a list of kinds: those that the seed draws, all of them, and none.
pub(super) const SOME: &str = "some";
pub(super) const ALL: &str = "all";
pub(super) const NONE: &str = "none";
/// The most kinds of one test.
const KINDS_MAX: usize = 200;
/// Sets the draw of kinds apart from all others.
const PURPOSE: u64 = 0x4B_49_4E_44_53;

impl Test {
    pub(crate) fn is_background(&self) -> bool {
        self.kinds.is_some()
    }

    fn all_kinds(&self) -> impl Iterator<Item = &str> {
        self.kinds.iter().flatten().map(|kind| kind.get_ref().as_str())
    }

    /// The kinds that a choice stands for, in the order of the description.
    fn kinds_for(&self, choice: &str, seed: u64) -> Vec<&str> {
        let all = Vec::from_iter(self.all_kinds());
        let chance =
            |kind: &str| mix(seed, &[PURPOSE, of_bytes(self.name.get_ref().as_bytes()), of_bytes(kind.as_bytes())]);
        // The least chance stands in, so that no draw is empty.
        let least = all.iter().map(|kind| chance(kind)).min();
        let is_chosen = |kind: &&str| match choice {
            ALL => true,
            SOME => chance(kind) < u64::MAX / 2 || Some(chance(kind)) == least,
            list => list.split(',').any(|listed| listed == *kind),
        };
        all.iter().copied().filter(is_chosen).collect()
    }

    /// Checks a choice of its kinds.
    pub(super) fn check_choice(&self, choice: &str) -> Result<(), String> {
        let mut listed = choice.split(',').filter(|_| ![SOME, ALL, NONE].contains(&choice));
        let Some(kind) = listed.find(|kind| !self.all_kinds().any(|known| known == *kind)) else { return Ok(()) };
        let (meant, known) = (suggested(kind, self.all_kinds()), Vec::from_iter(self.all_kinds()).join(", "));
        Err(format!("{} has no kind {kind:?}{meant} (it has {known})", self.name))
    }

    /// Checks the keys of background requests.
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

    /// The selection for the random plan of a seed. Tests that the user has not pinned draw their kinds, unless they are opt-in.
    pub(crate) fn selection_of_seed(&self, seed: u64) -> Selection {
        self.with_listed_kinds(seed, |test| if test.opt_in { NONE } else { SOME })
    }

    /// The selection for an item of a worklist. It has background requests only if they are pinned, or the only load.
    pub(crate) fn selection_of_item(&self, seed: u64) -> Selection {
        self.with_listed_kinds(seed, |_| if self.has_only_background() { ALL } else { NONE })
    }

    /// The selection for a plan from a file, which sends no other background requests than those that are named.
    pub(crate) fn selection_of_plan(&self, seed: u64) -> Selection {
        self.with_listed_kinds(seed, |_| NONE)
    }

    /// Its selection with the kinds written out, and without the choices that change nothing.
    fn with_listed_kinds(&self, seed: u64, unpinned: impl Fn(&Test) -> &'static str) -> Selection {
        let mut choices = self.selection.choices.clone();
        choices.retain(|name, value| self.drawn.get(name).is_some_and(|variant| !variant.is_default(value)));
        for test in self.background_tests() {
            let name = test.name.get_ref();
            let kinds = test.kinds_for(self.selection.choices.get(name).map_or(unpinned(test), String::as_str), seed);
            choices.extend((!kinds.is_empty()).then(|| (name.clone(), kinds.join(","))));
        }
        self.selection.with_choices(choices)
    }

    /// The background tests that its selection names, each with the kinds that it sends in a run with this seed.
    pub(crate) fn selected_background(&self, seed: u64) -> Vec<(&Test, Vec<&str>)> {
        let choice = |test: &Test| self.selection.choices.get(test.name.get_ref()).map_or(NONE, String::as_str);
        let all = self.background_tests().map(|test| (test, test.kinds_for(choice(test), seed)));
        all.filter(|(_, kinds)| !kinds.is_empty()).collect()
    }

    /// Sets the roles aside on which nothing but background tests runs.
    pub(super) fn set_background_roles_aside(&mut self) {
        let is_spared = |position: usize, role: &Role| {
            let is_here = |on| self.place_of_test(on).is_ok_and(|(at, _)| at == position);
            let is_awaited = |other: &Role| other.after.contains(&role.name) || other.after_start.contains(&role.name);
            position > 0
                && role.adapter.is_none()
                && self.processes_of(role).next().is_none()
                && self.background_tests().any(|test| is_here(test.on.as_ref()))
                && !self.places_of_tests().any(is_here)
                && !self.setup.iter().any(|step| step.on.iter().chain(&step.awaits).any(|on| is_here(Some(on))))
                && !self.action.iter().any(|action| action.role == role.name)
                && !self.roles.iter().any(is_awaited)
                && self.replicas_of(&role.name).is_none()
        };
        let spared = Vec::from_iter((0..self.roles.len()).filter(|at| is_spared(*at, &self.roles[*at])));
        for position in spared.into_iter().rev() {
            let role = self.roles.remove(position);
            self.background_roles.insert(0, Role { is_spared: true, ..role });
        }
    }

    /// Brings those roles back for a run that sends background requests. Returns the names of their nodes.
    pub(crate) fn add_background_roles(&mut self) -> Vec<String> {
        let roles = std::mem::take(&mut self.background_roles);
        let names =
            roles.iter().flat_map(|role| (1..=role.nodes.unwrap_or(1)).map(|number| role.node(number))).collect();
        self.roles.extend(roles);
        names
    }
}
