//! Cuts stretches of time out of a plan: its end, its beginning, or scenes.

use std::ops::Range;

use super::Shrinker;
use super::list::thin_out;
use super::removal::consistent;
use crate::plan::{Anchor, Plan, Scene, Seen, When};

/// Removes scenes with their entries, and then the waits of the remaining ones.
pub fn remove_scenes(shrinker: &mut Shrinker<'_>) {
    thin_out(shrinker.best.scenes.len(), |range| {
        let plan = without(&shrinker.best, of_scenes(&shrinker.best, range));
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

/// The time of these scenes, us.
pub fn of_scenes(plan: &Plan, scenes: Range<usize>) -> Range<u64> {
    let begin_us = |at: usize| plan.scenes.get(at).map_or(plan.length_us, |scene| scene.at_us.min(plan.length_us));
    begin_us(scenes.start)..begin_us(scenes.end)
}

/// The plan with an earlier end, without later entries.
pub fn ending_at(plan: &Plan, length_us: u64) -> Plan {
    let mut plan = Plan { length_us, ..plan.clone() };
    let in_time = |when: &When| when.earliest_us().is_none_or(|at_us| at_us < length_us);
    plan.operations.retain(|operation| in_time(&operation.when));
    plan.scenes.retain(|scene| scene.at_us < length_us);
    plan.faults.retain(|fault| in_time(&fault.when));
    consistent(plan)
}

/// The part of the plan within `time`.
pub fn within(plan: &Plan, time: Range<u64>) -> Plan {
    without(&ending_at(plan, time.end), 0..time.start)
}

/// The plan without this time and the entries that begin in it. Later ones move up.
pub fn without(plan: &Plan, time: Range<u64>) -> Plan {
    let moved = |at_us: u64| if at_us < time.end { at_us.min(time.start) } else { at_us - (time.end - time.start) };
    let stays = |when: &mut When| {
        if let When::After(Anchor { seen: Seen::Input { since_us, .. }, .. }) = when {
            *since_us = moved(*since_us);
        }
        when.earliest_us_mut().is_none_or(|at_us| !time.contains(&std::mem::replace(at_us, moved(*at_us))))
    };

    let mut cut = Plan { length_us: moved(plan.length_us), scenes: Vec::new(), ..plan.clone() };
    cut.operations.retain_mut(|operation| stays(&mut operation.when));
    cut.faults.retain_mut(|fault| stays(&mut fault.when));

    for scene in &plan.scenes {
        // A scene of which nothing is left now begins together with the next one.
        let emptied = cut.scenes.pop_if(|before| before.at_us == moved(scene.at_us));
        let mut scene = Scene { at_us: moved(scene.at_us), ..scene.clone() };
        if let Some(emptied) = emptied.filter(|_| scene.until.is_some()) {
            scene.lifts.extend(emptied.lifts);
            // The node names in a scene with conditions depend on the earlier scene that found the leader.
            if emptied.until.is_none() {
                scene = Scene { lifts: scene.lifts, ..emptied };
            }
        }
        cut.scenes.push(scene);
    }

    cut.scenes.retain(|scene| scene.at_us < cut.length_us);
    consistent(cut)
}

/// Describes a period: `scene 2`, `scenes 2 to 4`, or `1.5 to 4.0 s`.
pub fn name(plan: &Plan, time: &Range<u64>) -> String {
    match (plan.scenes_until(time.start), plan.scenes_until(time.end.saturating_sub(1))) {
        (0, _) => format!("{:.1} to {:.1} s", time.start as f64 / 1e6, time.end as f64 / 1e6),
        (first, last) if first == last => format!("scene {first}"),
        (first, last) => format!("scenes {first} to {last}"),
    }
}
