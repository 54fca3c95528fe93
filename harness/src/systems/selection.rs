//! Configures a real system for the run of one plan.
//!
//! A [`Selection`] names a variant of the description, plus `name=value` choices for drawn variants, the cluster's size
//! or background requests. For example, `serializable+batch-limit=1` has a variant and one choice. Plans and systems
//! store it as text in their field `over`.
//!
//! The user may pin choices, and a search draws the others for each run. So a plan may select more than the command
//! line did, and the runner calls [`System::selected_by`] to read the description again for each run.

use std::borrow::Cow;
use std::sync::Arc;

use anyhow::Result;
use temblor_workloads::plan::{Plan, Selection};

use super::daemons::{Choices, RealSystem};
use super::launch::Launch;
use super::{Nodes, System};
use crate::host::exit::usage;

/// The system and the launch command, as one plan's selection configures them.
pub(crate) struct Selected<'a> {
    pub system: Cow<'a, System>,
    pub launch: Launch,
    /// The nodes that only send background requests. They are not in the plan.
    pub added_nodes: Vec<String>,
}

impl System {
    /// The variant and the choices of a real system; empty for any other.
    pub(crate) fn selection(&self) -> Selection {
        self.real().map(|real| real.description.selection.clone()).unwrap_or_default()
    }

    /// Returns the system with the same variant, and these choices in place of all its own.
    pub(crate) fn with_choices(&self, choices: Choices) -> Result<Self> {
        self.selecting(self.selection().with_choices(choices).to_text().as_deref())
    }

    /// Returns the system under another selection. Its promises and its model stay as they are.
    fn selecting(&self, over: Option<&str>) -> Result<Self> {
        let Nodes::Daemons(real, workload) = &self.nodes else { return Ok(self.clone()) };
        let real = real.selecting(self.name, over, workload.name)?;
        Ok(Self {
            over: real.description.selection.to_text(),
            nodes: Nodes::Daemons(Arc::new(real), workload),
            ..self.clone()
        })
    }

    /// Checks that the main role among these nodes has the pinned size, if there is one.
    pub(super) fn check_pinned_size(&self, nodes: &[String]) -> Result<()> {
        let choices = self.selection().choices;
        let size = self.main_size(nodes);
        // The description declares the choice of a size as a variant with a value; `size_variant` is its name.
        if let Some(name) = self.real().and_then(|real| real.description.size_variant())
            && let Some(value) = choices.get(name)
            && *value != size.to_string()
        {
            return Err(usage(format!("{name}={value} sets the number of nodes, but --nodes or the plan has {size}")));
        }
        Ok(())
    }

    /// The choice that states the plan's number of nodes, if commands or files use it and it is not the default. It is
    /// taken from the plan, because `--nodes` may have chosen any size.
    fn size_choice(&self, plan: &Plan) -> Option<(String, String)> {
        let real = self.real()?;
        // One use of the placeholder is `nodes = "{NAME}"` in the declaration of this choice.
        let name = real.description.size_variant().filter(|name| real.uses_of_placeholder(name) > 1)?;
        let size = self.main_size(&plan.nodes).to_string();
        (!real.description.is_default(name, &size)).then(|| (name.to_owned(), size))
    }

    /// The system and the command for a run of this plan.
    pub(crate) fn selected_by(&self, plan: &Plan, launch: &Launch) -> Result<Selected<'_>> {
        let mut selected = Selected { system: Cow::Borrowed(self), launch: launch.clone(), added_nodes: Vec::new() };
        // Nothing changes if the description offers no choices, or if a user's script replaces its tests.
        if !self.real().is_some_and(|real| real.description.has_choices() && real.description.script.is_none()) {
            return Ok(selected);
        }

        // The variant is the system's, but the plan's choices replace the system's own.
        let mut choices = Selection::parse(plan.over.as_deref()).choices;
        choices.extend(self.size_choice(plan));
        let over = self.selection().with_choices(choices).to_text();

        if let Nodes::Daemons(real, workload) = &self.nodes {
            let real = self.configure_for_run(real, over.as_deref(), plan, &mut selected.added_nodes)?;
            let over = real.description.selection.to_text();
            selected.system = Cow::Owned(Self { over, nodes: Nodes::Daemons(real, workload), ..self.clone() });
        }

        // The launch command has its own description, and a second one if the run upgrades to a new version.
        let Launch { real, upgrade, .. } = &mut selected.launch;
        for real in real.iter_mut().chain(upgrade.iter_mut().flat_map(|new| &mut new.real)) {
            // Cache the identity (such as the version) in the original, so that the copies for later runs inherit it.
            real.identity();
            *real = self.configure_for_run(real, over.as_deref(), plan, &mut selected.added_nodes)?;
        }
        Ok(selected)
    }

    /// Reads a description under a selection. If the run has background requests, adds the nodes that send them, and
    /// stores their names in `added_nodes`.
    fn configure_for_run(
        &self,
        real: &RealSystem,
        selection: Option<&str>,
        plan: &Plan,
        added_nodes: &mut Vec<String>,
    ) -> Result<Arc<RealSystem>> {
        let mut real = real.selecting(self.name, selection, &plan.workload)?;
        // The seed draws the kinds of background requests. A closed-loop run, whose operations follow each other
        // instead of a schedule, gets no background nodes.
        if !plan.surroundings.closed_loop && !real.description.selected_background(plan.seed).is_empty() {
            *added_nodes = real.description.add_background_roles();
        }
        Ok(Arc::new(real))
    }

    /// The selection for a plan that was written for another variant, or another system. The user's pinned choices
    /// override the plan's. If this system rejects the result, only the pinned ones remain.
    pub(crate) fn selection_for(&self, plan: &Plan) -> Option<String> {
        let mut choices = selection_of(plan).choices;
        choices.extend(self.selection().choices);
        let system = self.with_choices(choices).unwrap_or_else(|_| self.clone());
        // `selection_of_plan` lists the kinds of the selected background requests, which the seed may draw.
        system.real().map_or(self.over.clone(), |real| real.description.selection_of_plan(plan.seed).to_text())
    }

    /// The selection of a plan of this system with another variant, or with other values for some choices.
    pub(crate) fn selection_with_variant(&self, plan: &Plan, variant: &str) -> Result<Option<String>> {
        // Choices alone leave the variant as it is.
        let has_only_choices = variant.split(Selection::SEPARATOR).all(|part| self.is_choice(part));
        let over = match self.selection().base {
            Some(base) if has_only_choices => format!("{base}{}{variant}", Selection::SEPARATOR),
            _ => variant.to_owned(),
        };
        let other = self.selecting(Some(&over))?;

        // The new values stay even if they are defaults, because they have to override those in the plan's file.
        let choices = selection_of(plan).choices.into_iter().chain(other.selection().choices);
        Ok(other.with_choices(choices.collect()).unwrap_or(other).selection().to_text())
    }

    /// Whether a part of a selection, `name` or `name=value`, is a choice rather than a variant.
    fn is_choice(&self, part: &str) -> bool {
        let name = part.split_once('=').map_or(part, |(name, _)| name);
        self.real().is_some_and(|real| real.description.is_choice(name))
    }

    /// The system's name with the selection of a plan.
    pub(crate) fn name_in(&self, plan: &Plan) -> String {
        match &plan.over {
            Some(over) if self.real().is_some() => format!("{} {over}", self.name),
            _ => self.name(),
        }
    }

    /// The system's name without choices. Those don't make it another system.
    pub(crate) fn base_name(&self) -> String {
        match self.real().map(|real| &real.description.selection.base) {
            Some(Some(variant)) => format!("{} {variant}", self.name),
            Some(None) => self.name.to_owned(),
            None => self.name(),
        }
    }
}

/// The selection of a plan, whose description may have changed or be gone.
pub(crate) fn selection_of(plan: &Plan) -> Selection {
    let mut selection = Selection::parse(plan.over.as_deref());

    // A text that looks like choices may be the name of a variant.
    if !selection.choices.is_empty()
        && let Some(over) = &plan.over
        && let Ok(Some(real)) = RealSystem::find(&plan.algorithm, None)
        && real.description.variant.contains_key(over)
    {
        selection.base.clone_from(&plan.over);
        selection.choices.clear();
    }
    selection
}
