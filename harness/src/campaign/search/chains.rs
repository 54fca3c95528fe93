//! Finds out how far the run of a chain has got, and which of its episodes a violation belongs to.

use std::ops::RangeInclusive;

use temblor_checkers::verdict::Verdict;
use temblor_workloads::draw::items::ItemPlan;

use crate::report::diagram::diagnosis::Diagnosis;
use crate::report::violations::diagnosis;
use crate::run::coverage::behaviours::Observed;
use crate::store::history::History;
use crate::store::ranking::{Violation, violations};

/// The most violations whose times are looked up. Each costs a pass over the history.
const DIAGNOSED_MAX: usize = 4;

/// The span of time in which a run was harmed, in ns: from the first possible cause of its earliest violation, until
/// the earliest unexpected violation showed.
pub(in crate::campaign) fn harm_ns(
    history: &History,
    verdict: &Verdict,
    unexpected: Vec<Violation<'_>>,
) -> Option<RangeInclusive<u64>> {
    let all = violations(verdict);
    let unexpected_harm =
        if unexpected.len() < all.len() { earliest_harm_ns(history, verdict, unexpected) } else { None };
    let first_harm = earliest_harm_ns(history, verdict, all)?;
    Some(*first_harm.start()..=unexpected_harm.map_or(0, |harm| *harm.end()).max(*first_harm.end()))
}

/// The span from the first possible cause of the earliest of these violations until that one showed, in ns.
fn earliest_harm_ns(history: &History, verdict: &Verdict, mut all: Vec<Violation<'_>>) -> Option<RangeInclusive<u64>> {
    all.sort_by_key(|(_, witness)| witness.steps.iter().map(|step| step.index).max());

    let diagnoses =
        all.into_iter().take(DIAGNOSED_MAX).filter_map(|violation| diagnosis(history, verdict, violation).ok());
    let earliest = diagnoses.min_by_key(Diagnosis::first_bad_ns)?;
    Some(earliest.earliest_cause_ns()..=earliest.first_bad_ns())
}

/// The number of episodes that have begun. The first one always counts.
pub(super) fn episodes_played(drawn: &ItemPlan, observed: &Observed) -> usize {
    drawn.episodes.partition_point(|episode| episode.scenes.start < observed.scenes).max(1)
}

/// The positions of the episodes that may have caused the violation of a run. It showed in the last of them.
pub(super) fn blamed_episodes(drawn: &ItemPlan, observed: &Observed) -> RangeInclusive<usize> {
    // An episode is a range of scenes, and `scenes_ns` says when each scene began.
    let episode_at = |time: u64| {
        let scenes = observed.scenes_ns.partition_point(|begun_ns| *begun_ns <= time);
        drawn.episodes.partition_point(|episode| episode.scenes.start < scenes).saturating_sub(1)
    };
    let harm_ns = observed.harm_ns.clone().unwrap_or(0..=u64::MAX);
    episode_at(*harm_ns.start())..=episode_at(*harm_ns.end())
}
