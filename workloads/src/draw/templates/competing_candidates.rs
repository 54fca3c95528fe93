//! A template with two candidates that can't reach each other, and whose voters reply late.
//!
//! A vote, a promise or an acknowledgement that is held for about the patience arrives when the next term has begun.
//! Its sender may have voted for the other candidate by then. So elections are broken off half-way, again and again,
//! and a candidate that counts an old reply for a new request believes that it was elected.

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::templates::Template;
use crate::plan::{Link, When};

/// The most times that the frames of one candidate are held.
const HOLDS_MAX: usize = 8;

impl PlanBuilder<'_> {
    /// Lets two nodes compete from `begin_us` on. `timeout_us` is about how long a candidate waits for a reply.
    pub(in crate::draw) fn add_competing_candidates(&mut self, template: &Template, begin_us: u64, timeout_us: u64) {
        let mut voters = self.plan.nodes.clone();
        voters.shuffle(&mut self.rng);
        if voters.len() < 3 {
            return;
        }
        let first = voters.remove(0);
        let second = voters.remove(0);

        let total_us =
            self.rng.random_range(4 * timeout_us..=12 * timeout_us).min(self.plan.length_us - begin_us).max(1);
        let links_between_candidates = vec![(first.clone(), second.clone()), (second.clone(), first.clone())];
        let mode = self.draw_partition_mode();
        self.add_labelled_partition(template, mode, links_between_candidates, begin_us, total_us);

        // Again and again, hold the frames between a candidate and some voters.
        for candidate in [first, second] {
            let mut at_us = begin_us + self.rng.log_uniform(1, timeout_us) - 1;
            for _ in 0..HOLDS_MAX {
                let lasts_us = self.rng.log_uniform(timeout_us / 8, timeout_us * 3);
                if at_us + lasts_us > begin_us + total_us {
                    break;
                }
                voters.shuffle(&mut self.rng);
                let count = self.rng.random_range(1..=voters.len());
                // Usually the voters' replies are late, and sometimes the candidate's requests.
                let holds_requests = self.rng.one_in(4);
                let late_link = |voter: &String| -> Link {
                    if holds_requests { (candidate.clone(), voter.clone()) } else { (voter.clone(), candidate.clone()) }
                };
                let late: Vec<Link> = voters[..count].iter().map(late_link).collect();
                self.hold_frames(template, late, at_us, at_us + lasts_us / 2, at_us + lasts_us);
                at_us += lasts_us + self.rng.log_uniform(timeout_us / 16, timeout_us);
            }
            if self.options.rate > 0 {
                let at_us = begin_us + self.rng.random_range(0..total_us);
                self.add_workload_request(&candidate, When::AtUs(at_us));
            }
        }
    }
}
