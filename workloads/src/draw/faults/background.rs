//! Weather: links that are never quite quiet, from the beginning on and for a good part of the run.
//!
//! A story says who hears whom; in half of the plans some frames are lost, doubled or late besides. One that is set aside for longer than its sender
//! is patient comes after its own repetition, and perhaps in a later term: that is what an old frame is.

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::plan::{Kind, When};

/// The parts of weather. Frames that are late out of order matter most.
const KINDS: &[&str] = &["reorder", "reorder", "loss", "duplicate", "jitter", "delay"];

impl Draft<'_> {
    /// Draws the weather, if this plan has any.
    pub(in crate::draw) fn draw_background_faults(&mut self) {
        let mut kinds: Vec<&'static str> = KINDS.iter().copied().filter(|name| self.allows_fault(name)).collect();
        if kinds.is_empty() || self.plan.nodes.len() < 2 || self.one_in(2) {
            return;
        }
        kinds.shuffle(&mut self.chance);
        kinds.truncate(self.chance.random_range(1..=2));
        for name in kinds {
            let length = self.plan.length_us;
            let begin =
                if self.decides_once() || self.one_in(2) { 0 } else { self.chance.random_range(0..=length / 2) };
            let for_us = if self.one_in(2) { None } else { Some(self.log_uniform(length / 8, length)) };
            let kind = self.spell(name);
            self.add(When::AtUs(begin), for_us, kind);
        }
    }

    /// A disturbance that a system can live with for long.
    fn spell(&mut self, name: &str) -> Kind {
        let patience = self.patience_us();
        let links = self.some_links();
        let chance_ppm = u32::try_from(self.log_uniform(10_000, 400_000)).expect("less than a million");
        match name {
            "loss" => Kind::Loss { chance_ppm, links },
            "duplicate" => Kind::Duplicate { chance_ppm, links },
            "reorder" => Kind::Reorder { chance_ppm, delay_us: self.log_uniform(1_000, 4 * patience), links },
            "jitter" => Kind::Jitter { delay_max_us: self.log_uniform(1_000, patience / 2), mean_us: 0, links },
            _ => Kind::Delay { delay_us: self.log_uniform(1_000, patience / 4), links },
        }
    }
}
