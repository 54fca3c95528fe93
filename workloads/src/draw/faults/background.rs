//! Adds mild link faults that last for much of the run. The planner calls this after a plan's other faults are drawn.
//!
//! Those often only decide which nodes reach each other. So in half of the plans, some frames are also lost, duplicated
//! or delayed. A frame that is delayed for longer than the patience arrives after its own retransmission, and perhaps
//! in a later term.

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::plan::{Kind, When};

/// The background faults. `reorder` is listed twice, because late frames matter most.
const KINDS: &[&str] = &["reorder", "reorder", "loss", "duplicate", "jitter", "delay"];

impl PlanBuilder<'_> {
    /// Adds one or two background faults to half of the plans.
    pub(in crate::draw) fn draw_background_faults(&mut self) {
        let mut kinds: Vec<&'static str> = KINDS.iter().copied().filter(|name| self.allows_fault(name)).collect();
        if kinds.is_empty() || self.plan.nodes.len() < 2 || self.rng.one_in(2) {
            return;
        }

        kinds.shuffle(&mut self.rng);
        kinds.truncate(self.rng.random_range(1..=2));
        for name in kinds {
            let length_us = self.plan.length_us;
            let begin_us = if self.setting.decides_one_value() || self.rng.one_in(2) {
                0
            } else {
                self.rng.random_range(0..=length_us / 2)
            };
            let for_us = if self.rng.one_in(2) { None } else { Some(self.rng.log_uniform(length_us / 8, length_us)) };
            let kind = self.draw_mild_link_fault(name);
            self.add_fault(When::AtUs(begin_us), for_us, kind);
        }
    }

    /// Draws a link fault that a system can tolerate for a long time.
    fn draw_mild_link_fault(&mut self, name: &str) -> Kind {
        let patience_us = self.setting.assumed_patience_us();
        let links = self.draw_links();
        let chance_ppm = u32::try_from(self.rng.log_uniform(10_000, 400_000)).expect("less than a million");
        match name {
            "loss" => Kind::Loss { chance_ppm, links },
            "duplicate" => Kind::Duplicate { chance_ppm, links },
            "reorder" => Kind::Reorder { chance_ppm, delay_us: self.rng.log_uniform(1_000, 4 * patience_us), links },
            "jitter" => Kind::Jitter { delay_max_us: self.rng.log_uniform(1_000, patience_us / 2), mean_us: 0, links },
            _ => Kind::Delay { delay_us: self.rng.log_uniform(1_000, patience_us / 4), links },
        }
    }
}
