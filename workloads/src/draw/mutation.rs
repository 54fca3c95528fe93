//! Mutates a plan that a search has found promising. Most of the run stays as it was, so a variant gets as far as the
//! original, and then diverges.

use super::faults::crash_points::to_points;
use crate::chance::mix;
use crate::generator::Generator;
use crate::plan::{Anchor, Fault, Kind, Plan, Seen, When};
use crate::setting::Setting;
use crate::validity::{check, check_against};

/// How many variants are tried until one is within the model.
const TRIES: u64 = 8;
/// The most faults of a variant.
const FAULTS_MAX: usize = 200;

/// A variant of a plan for a seed, with some faults of a `donor` with the same nodes. Its changes mostly come after
/// `since_us`. `None` if none was found that the model allows.
pub fn mutate(plan: &Plan, donor: &Plan, setting: &Setting, since_us: u64, seed: u64) -> Option<Plan> {
    let variant = |nth: u64| {
        let mut mutation = Mutation { plan: plan.clone(), rng: Generator::new(mix(seed, &[nth])), since_us };
        for _ in 0..mutation.rng.random_range(1..=3) {
            mutation.mutate_once(donor);
        }
        let mut plan = mutation.plan;

        // Changed faults have fixed times. If the plans crash nodes within an input, move them back into one.
        if donor.faults.iter().chain(&plan.faults).any(|fault| fault.when.needs_virtual_time()) {
            to_points(&mut plan);
        }
        plan.faults.sort_by_key(|fault| (fault.when.earliest_us().unwrap_or(u64::MAX), fault.id));
        plan
    };
    let is_valid =
        |plan: &Plan| plan.faults.len() <= FAULTS_MAX && check(plan).is_ok() && check_against(plan, setting).is_ok();
    (0..TRIES).map(variant).find(|variant| variant != plan && is_valid(variant))
}

/// A plan while it is being mutated.
struct Mutation {
    plan: Plan,
    rng: Generator,
    /// The promising moment, after which most changes come, us.
    since_us: u64,
}

impl Mutation {
    /// Makes one random change.
    fn mutate_once(&mut self, donor: &Plan) {
        let count = self.plan.faults.len();
        let random_fault = (count > 0).then(|| self.rng.random_range(0..count));
        match (self.rng.random_range(0..10), random_fault) {
            (0, _) => self.plan.seed = self.rng.random_range(0..1_000_000_000),
            // Remove a fault.
            (1, Some(at)) => drop(self.plan.faults.remove(at)),
            // Change a fault's length.
            (2, Some(at)) => {
                let percent = self.rng.random_range(30..300);
                let fault = &mut self.plan.faults[at];
                fault.for_us = fault.for_us.map(|for_us| (for_us * percent / 100).max(1));
            }
            // Move a fault.
            (3, Some(at)) => {
                let fault = self.plan.faults.remove(at);
                let near_us = begin_us(&fault.when).unwrap_or(self.since_us).saturating_sub(self.plan.length_us / 64);
                self.insert_soon_after(fault, near_us);
            }
            // Repeat a fault.
            (4..=5, Some(at)) => self.insert_soon_after(self.plan.faults[at].clone(), self.since_us),
            // Take all of the donor's faults, or one of them.
            (6, _) => self.splice_donor(donor),
            _ if donor.faults.is_empty() => {}
            _ => {
                let fault = donor.faults[self.rng.random_range(0..donor.faults.len())].clone();
                self.insert_soon_after(fault, self.since_us);
            }
        }
    }

    /// Adds a fault soon after this time.
    fn insert_soon_after(&mut self, mut fault: Fault, from_us: u64) {
        let from_us = from_us.min(self.plan.length_us.saturating_sub(1));
        let after_us = self.rng.log_uniform(1, (self.plan.length_us - from_us) / 2) - 1;
        // A crash without an end would keep its node down for the rest of the run. Give it one if other crashes have
        // one.
        if fault.for_us.is_none()
            && fault.fault.leaves_down()
            && self.plan.faults.iter().any(|other| other.for_us.is_some() && other.fault.is_crash())
        {
            fault.for_us = Some(self.rng.log_uniform(1_000, self.plan.length_us / 4));
        }
        fault.when = When::AtUs(from_us + after_us);
        self.add_fault(fault);
    }

    /// Replaces the faults after the promising moment by those of the donor, from their beginning on.
    fn splice_donor(&mut self, donor: &Plan) {
        let since_us = self.since_us;
        let length_us = self.plan.length_us;
        self.plan.faults.retain(|fault| begin_us(&fault.when).is_none_or(|at_us| at_us <= since_us));
        let first_us = donor.faults.iter().filter_map(|fault| begin_us(&fault.when)).min().unwrap_or(0);
        for fault in &donor.faults {
            let at_us = begin_us(&fault.when).map(|at_us| at_us - first_us + since_us);
            if let Some(at_us) = at_us.filter(|at_us| *at_us < length_us) {
                self.add_fault(Fault { when: When::AtUs(at_us), ..fault.clone() });
            }
        }
    }

    fn add_fault(&mut self, fault: Fault) {
        // A `Bites` fault lists single frames, which belong to another run.
        if !matches!(fault.fault, Kind::Bites { .. }) {
            let id = 1 + self.plan.faults.iter().map(|fault| fault.id).max().unwrap_or(0);
            self.plan.faults.push(Fault { id, ..fault });
        }
    }
}

/// When a trigger may fire at the earliest, if that is known.
fn begin_us(when: &When) -> Option<u64> {
    match when {
        When::After(Anchor { seen: Seen::Input { since_us, .. }, .. }) => Some(*since_us),
        when => when.earliest_us(),
    }
}
