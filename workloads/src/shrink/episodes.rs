//! Shrinks a chain by whole episodes.

use std::ops::Range;

use super::candidates::Candidate;
use super::suspects::Suspects;
use super::time::{cut_period, keep_period};
use crate::plan::Plan;

/// The episode at this position alone, and the chain up to its end, since a failure may need the earlier episodes.
pub fn shorter_chains(plan: &Plan, episode: usize) -> Option<[Candidate; 2]> {
    let time = plan.episodes().get(episode)?.clone();
    Some([
        Candidate::new(format!("only episode {}", episode + 1), keep_period(plan, time.clone())),
        Candidate::new(format!("up to episode {}", episode + 1), keep_period(plan, 0..time.end)),
    ])
}

/// The chain without each of these parts.
pub(super) fn fewer_episodes(plan: &Plan, parts: &[Range<usize>]) -> Vec<Candidate> {
    let times = plan.episodes();
    let proper_parts = parts.iter().filter(|part| part.len() < times.len());
    proper_parts
        .map(|part| {
            let what = format!("without episodes {} to {}", part.start + 1, part.end);
            Candidate::new(what, cut_period(plan, times[part.start].start..times[part.end - 1].end))
        })
        .collect()
}

impl Suspects {
    /// The index of the episode in which the violation showed: that of the last suspect before it. `None` if the plan
    /// is not a chain.
    pub(super) fn episode(&self, plan: &Plan) -> Option<usize> {
        let times = plan.episodes();
        let suspects = plan.faults.iter().filter(|fault| self.ranking.iter().any(|ranked| ranked.id == fault.id));
        let begins = suspects.filter_map(|fault| fault.when.earliest_us());
        let latest_us = begins.filter(|at_us| *at_us <= self.first_bad_us).max().unwrap_or(0);
        times.iter().position(|time| time.contains(&latest_us)).filter(|_| times.len() > 1)
    }
}
