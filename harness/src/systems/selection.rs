//! A real system under the selection of one plan. A search draws variants and background requests for each run, so a plan may
//! select more than the system that its command was started with.

use std::borrow::Cow;
use std::sync::Arc;

use anyhow::Result;
use temblor_workloads::plan::{Plan, Selection};

use super::daemons::{Choices, Real};
use super::launch::Launch;
use super::{Nodes, System};
use crate::host::exit::usage;

/// What a run of one plan starts.
pub(crate) struct Selected<'a> {
    pub system: Cow<'a, System>,
    pub launch: Launch,
    /// The machines that only send background requests. They are not in the plan.
    pub added_nodes: Vec<String>,
}

impl System {
    /// The variant and the choices of a real system; empty for any other.
    pub(crate) fn selection(&self) -> Selection {
        self.real().map(|real| real.description.selection.clone()).unwrap_or_default()
    }

    /// The same variant with other choices.
    pub(crate) fn with_choices(&self, choices: Choices) -> Result<Self> {
        self.selecting(self.selection().with_choices(choices).to_text().as_deref())
    }

    /// The same system under another selection. Its promises and its model stay as they are.
    fn selecting(&self, over: Option<&str>) -> Result<Self> {
        let Nodes::Daemons(real, workload) = &self.nodes else { return Ok(self.clone()) };
        let real = real.selecting(self.name, over, workload.name)?;
        Ok(Self {
            over: real.description.selection.to_text(),
            nodes: Nodes::Daemons(Arc::new(real), workload),
            ..self.clone()
        })
    }

    /// Checks that these nodes are as many as a pinned size says.
    pub(super) fn check_pinned_size(&self, nodes: &[String]) -> Result<()> {
        let (choices, size) = (self.selection().choices, self.main_size(nodes));
        let name = self.real().and_then(|real| real.description.size_variant());
        match name.and_then(|name| choices.get_key_value(name)) {
            Some((name, value)) if *value != size.to_string() => {
                Err(usage(format!("{name}={value} sets the number of nodes, but --nodes or the plan has {size}")))
            }
            _ => Ok(()),
        }
    }

    /// The value of the drawn size in a run of this plan, if commands or files use it. `--nodes` may have chosen any.
    fn size_choice(&self, plan: &Plan) -> Option<(String, String)> {
        let real = self.real()?;
        let name = real.description.size_variant().filter(|name| real.uses_of_placeholder(name) > 1)?;
        let size = self.main_size(&plan.nodes).to_string();
        (!real.description.is_default(name, &size)).then(|| (name.to_owned(), size))
    }

    /// The system and the command for a run of this plan.
    pub(crate) fn selected_by(&self, plan: &Plan, launch: &Launch) -> Result<Selected<'_>> {
        let mut selected = Selected { system: Cow::Borrowed(self), launch: launch.clone(), added_nodes: Vec::new() };
        if !self.real().is_some_and(|real| real.description.has_choices() && real.description.script.is_none()) {
            return Ok(selected);
        }
        let mut choices = Selection::parse(plan.over.as_deref()).choices;
        choices.extend(self.size_choice(plan));
        let over = self.selection().with_choices(choices).to_text();
        let mut for_run = |real: &Real| -> Result<Arc<Real>> {
            let mut real = real.selecting(self.name, over.as_deref(), &plan.workload)?;
            if !plan.surroundings.closed_loop && !real.description.selected_background(plan.seed).is_empty() {
                selected.added_nodes = real.description.add_background_roles();
            }
            Ok(Arc::new(real))
        };
        if let Nodes::Daemons(real, workload) = &self.nodes {
            let real = for_run(real)?;
            let over = real.description.selection.to_text();
            selected.system = Cow::Owned(Self { over, nodes: Nodes::Daemons(real, workload), ..self.clone() });
        }
        let Launch { real, upgrade, .. } = &mut selected.launch;
        for real in real.iter_mut().chain(upgrade.iter_mut().flat_map(|new| &mut new.real)) {
            // The copies for later runs inherit the identity, once the original has one.
            real.identity();
            *real = for_run(real)?;
        }
        Ok(selected)
    }

    /// The selection for a plan that was written for another variant, or another system. The plan keeps its choices if this one
    /// has them all, except for those that the user has pinned.
    pub(crate) fn selection_for(&self, plan: &Plan) -> Option<String> {
        let mut choices = selection_of(plan).choices;
        choices.extend(self.selection().choices);
        let system = self.with_choices(choices).unwrap_or_else(|_| self.clone());
        system.real().map_or(self.over.clone(), |real| real.description.selection_of_plan(plan.seed).to_text())
    }

    /// The selection of one of its plans with another variant, or with other values for some choices.
    pub(crate) fn varied_for(&self, plan: &Plan, variant: &str) -> Result<Option<String>> {
        // Choices alone leave the variant as it is.
        let is_choice = |part: &str| {
            let name = part.split_once('=').map_or(part, |(name, _)| name);
            self.real().is_some_and(|real| real.description.is_choice(name))
        };
        let base = self.selection().base.filter(|_| variant.split(Selection::SEPARATOR).all(is_choice));
        let over = base.map_or(variant.to_owned(), |base| format!("{base}{}{variant}", Selection::SEPARATOR));
        let other = self.selecting(Some(&over))?;
        // The new values stay even if they are defaults, because they have to override those in the plan's file.
        let choices = selection_of(plan).choices.into_iter().chain(other.selection().choices);
        Ok(other.with_choices(choices.collect()).unwrap_or(other).selection().to_text())
    }

    /// Its name with the selection of a plan.
    pub(crate) fn name_in(&self, plan: &Plan) -> String {
        match &plan.over {
            Some(over) if self.real().is_some() => format!("{} {over}", self.name),
            _ => self.name(),
        }
    }

    /// Its name without choices. Those don't make it another system.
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
    let is_name = |over: &String| {
        Real::find(&plan.algorithm, None).ok().flatten().is_some_and(|real| real.description.variant.contains_key(over))
    };
    if !selection.choices.is_empty() && plan.over.as_ref().is_some_and(is_name) {
        selection.base.clone_from(&plan.over);
        selection.choices.clear();
    }
    selection
}
