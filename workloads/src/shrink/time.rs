//! Cuts stretches of time out of a plan: its end, its beginning, or scenes.

use std::ops::Range;

use super::Shrinker;
use super::list::thin_out;
use super::removal::without_dangling_entries;
use crate::plan::{Anchor, Plan, Scene, Seen, When};

/// Removes scenes with their entries, and then the waits of the remaining ones.
pub(crate) fn remove_scenes(shrinker: &mut Shrinker<'_>) {
    thin_out(shrinker.best.scenes.len(), |range| {
        let plan = cut_period(&shrinker.best, period_of_scenes(&shrinker.best, range));
        shrinker.attempt(plan);
        shrinker.best.scenes.len()
    });
    thin_out(shrinker.best.scenes.len(), |range| {
        let mut plan = shrinker.best.clone();
        plan.scenes.drain(range);
        shrinker.attempt(plan);
        shrinker.best.scenes.len()
    });
}

/// The period that the scenes with these indices cover, us.
pub(crate) fn period_of_scenes(plan: &Plan, scenes: Range<usize>) -> Range<u64> {
    let begin_us = |at: usize| plan.scenes.get(at).map_or(plan.length_us, |scene| scene.at_us.min(plan.length_us));
    begin_us(scenes.start)..begin_us(scenes.end)
}

/// The plan with an earlier end, without later entries.
pub(crate) fn ending_at(plan: &Plan, length_us: u64) -> Plan {
    let mut plan = Plan { length_us, ..plan.clone() };
    let in_time = |when: &When| when.earliest_us().is_none_or(|at_us| at_us < length_us);
    plan.operations.retain(|operation| in_time(&operation.when));
    plan.scenes.retain(|scene| scene.at_us < length_us);
    plan.faults.retain(|fault| in_time(&fault.when));
    without_dangling_entries(plan)
}

/// The part of the plan within `time`.
pub(crate) fn keep_period(plan: &Plan, time: Range<u64>) -> Plan {
    cut_period(&ending_at(plan, time.end), 0..time.start)
}

/// The plan without this time and the entries that begin in it. Later ones move up.
pub(crate) fn cut_period(plan: &Plan, time: Range<u64>) -> Plan {
    let moved = |at_us: u64| if at_us < time.end { at_us.min(time.start) } else { at_us - (time.end - time.start) };

    // Moves a trigger to its new time, and returns whether its entry stays.
    let move_and_keep = |when: &mut When| {
        if let When::After(Anchor { seen: Seen::Input { since_us, .. }, .. }) = when {
            *since_us = moved(*since_us);
        }
        let Some(at_us) = when.earliest_us_mut() else { return true };
        let is_cut_out = time.contains(at_us);
        *at_us = moved(*at_us);
        !is_cut_out
    };

    let mut cut = Plan { length_us: moved(plan.length_us), scenes: Vec::new(), ..plan.clone() };
    cut.operations.retain_mut(|operation| move_and_keep(&mut operation.when));
    cut.faults.retain_mut(|fault| move_and_keep(&mut fault.when));

    for scene in &plan.scenes {
        // If a scene's whole time was cut out, it now begins together with the next one, so the two are merged.
        let emptied = cut.scenes.pop_if(|before| before.at_us == moved(scene.at_us));
        let mut scene = Scene { at_us: moved(scene.at_us), ..scene.clone() };
        if let Some(emptied) = emptied.filter(|_| scene.until.is_some()) {
            // The faults that the earlier scene healed must still end.
            scene.heals.extend(emptied.heals);
            // The node names in a scene with conditions depend on the earlier scene that found the leader.
            if emptied.until.is_none() {
                scene = Scene { heals: scene.heals, ..emptied };
            }
        }
        cut.scenes.push(scene);
    }

    cut.scenes.retain(|scene| scene.at_us < cut.length_us);
    without_dangling_entries(cut)
}

/// Describes a period: `scene 2`, `scenes 2 to 4`, or `1.5 to 4.0 s`.
pub(crate) fn describe_period(plan: &Plan, time: &Range<u64>) -> String {
    match (plan.scenes_until(time.start), plan.scenes_until(time.end.saturating_sub(1))) {
        (0, _) => format!("{:.1} to {:.1} s", time.start as f64 / 1e6, time.end as f64 / 1e6),
        (first, last) if first == last => format!("scene {first}"),
        (first, last) => format!("scenes {first} to {last}"),
    }
}
