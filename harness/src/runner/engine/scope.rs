//! Which promises a command has to test before it may pass, beside those that the user has required by name.

use temblor_checkers::tested::Tested;
use temblor_workloads::draw::{Need, Wishes};

use crate::systems::System;
use crate::systems::needs::{leave_out_impossible, skipped_faults};

/// How many more plans a command may draw to test what its own plans have not.
pub(crate) const FURTHER_PLANS_MAX: u64 = 4;

/// The promises that some run of a command has to test. The default is for an experiment that the user has chosen: a
/// given plan, a stored history or a script.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    /// What the chosen faults can bring about.
    reachable: Vec<Need>,
    /// The bound of `majority-serves`, in us.
    serves_within_us: u64,
    /// Whether the user demands even the promises that the chosen faults can't reach.
    has_all: bool,
    /// Why faults that the system claims to survive are left out, with the remedies.
    pub(super) skipped: Vec<String>,
}

impl Scope {
    /// The scope of plans that temblor draws with these options.
    pub(crate) fn of_drawn_plans(system: &System, nodes: Vec<String>, options: &Wishes) -> Self {
        let mut setting = system.setting(nodes);
        let skipped = skipped_faults(&setting, options);
        let options = &leave_out_impossible(&mut setting, options);

        let serves_within_us = system.real().and_then(|real| real.description.serves_within_us()).unwrap_or(u64::MAX);
        let needs =
            [Need::AnyFault, Need::Restart, Need::FaultyNode, Need::LeaderChange, Need::Outage(serves_within_us)];
        let reachable = needs.into_iter().filter(|need| need.is_reachable(&setting, options)).collect();
        Self { reachable, serves_within_us, has_all: false, skipped }
    }

    /// This scope with all promises, if `--fail-unexercised` asks for that.
    pub(crate) fn with_all(self, has_all: bool) -> Self {
        Self { has_all, ..self }
    }

    /// Makes the promises in scope due.
    pub(crate) fn demand(&self, promises: &mut Tested) {
        promises.demand_where(|property| self.has_all || self.reachable_need(property).is_some());
    }

    /// What the chosen faults can do for these promises.
    pub(crate) fn needs_of(&self, properties: &[&str]) -> Vec<Need> {
        properties.iter().filter_map(|property| self.reachable_need(property)).collect()
    }

    fn reachable_need(&self, property: &str) -> Option<Need> {
        let need = match property {
            "stable-log" => Need::Restart,
            "uniform-agreement" => Need::FaultyNode,
            "one-leader-per-term" | "one-leader-in-the-end" | "one-leader-at-a-time" | "leader-completeness" => {
                Need::LeaderChange
            }
            "majority-serves" => Need::Outage(self.serves_within_us),
            // These take a definite refusal, and no fault can make a system refuse.
            "reads-omit-refused" | "failed-is-not-charged" => return None,
            _ => Need::AnyFault,
        };
        self.reachable.contains(&need).then_some(need)
    }
}
