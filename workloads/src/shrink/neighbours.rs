//! Builds plans close to one whose failure does not recur. That failure may have needed a fault to hit the node that
//! happened to lead.

use std::collections::BTreeMap;

use super::candidates::Candidate;
use super::suspects::Suspects;
use super::time::{describe_period, keep_period};
use crate::plan::{Plan, Scene};
use crate::validity;

/// The most different plans to try.
const NEIGHBOURS_MAX: usize = 3;
/// How often each plan runs.
const RUNS: u64 = 6;

impl Suspects {
    /// The runs to try, in turns: the scene of each blamed fault alone, with the leader that this fault met. `leaders`
    /// has that leader's name in the plan, by the fault's id. A plan without scenes waits at most `wait_us` for one.
    pub fn neighbours(&self, plan: &Plan, leaders: &BTreeMap<u32, String>, wait_us: u64) -> Vec<Candidate> {
        let blamed = plan.faults.iter().filter(|fault| self.faults.contains(&fault.id));
        let mut begins_and_leaders =
            Vec::from_iter(blamed.filter_map(|fault| Some((self.begin_us(fault)?, leaders.get(&fault.id)))));
        begins_and_leaders.sort_unstable();

        // Scenes with a condition (`until`) are only waits within a larger scene, so they don't count.
        let scene_begins = || plan.scenes.iter().filter(|scene| scene.until.is_none()).map(|scene| scene.at_us);
        let mut candidates: Vec<Candidate> = Vec::new();
        for (at_us, leader) in begins_and_leaders {
            let begin_us = scene_begins().rfind(|us| *us <= at_us).unwrap_or(0);
            let time = begin_us..scene_begins().find(|us| *us > at_us).unwrap_or(plan.length_us);

            // Keep only the fault's scene, and make it use that leader.
            let mut alone = keep_period(plan, time.clone());
            alone.requested.clear();
            match (alone.scenes.iter_mut().find(|scene| scene.until.is_none()), leader) {
                (Some(scene), Some(leader)) => scene.leader = Some(leader.clone()),
                (None, Some(leader)) => alone.scenes.insert(0, Scene::new(0, wait_us, Some(leader.clone()))),
                (_, None) => {}
            }

            if candidates.len() < NEIGHBOURS_MAX
                && candidates.iter().all(|known| known.plan != alone)
                && validity::check(&alone).is_ok()
            {
                candidates.push(Candidate::new(
                    format!("only {}, with the same leader", describe_period(plan, &time)),
                    alone,
                ));
            }
        }
        (0..RUNS).flat_map(|_| candidates.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{Plan, Suspects};

    #[test]
    fn a_neighbour_has_one_scene_with_its_steps_and_the_leader_of_the_failing_run() {
        let plan = r#"{"format":1,"algorithm":"raft","seed":1,"nodes":["n1","n2","n3"],"length_us":9000,
            "scenes":[{"at_us":0,"wait_us":9},{"at_us":4000,"wait_us":9,"leader":"n1"},{"at_us":7000,"wait_us":9,"until":["ready"]}],
            "faults":[{"id":7,"when":{"at_us":1000},"for_us":10,"fault":{"pause":{"node":"n1"}}},
                      {"id":8,"when":{"at_us":6000},"for_us":10,"fault":{"pause":{"node":"n3"}}}]}"#;
        let suspects = Suspects { faults: [8].into(), ..Suspects::default() };
        let runs = suspects.neighbours(&Plan::parse(plan).unwrap(), &[(8, "n3".to_owned())].into(), 9);
        let Plan { faults, scenes, length_us, .. } = &runs[0].plan;
        assert_eq!((runs.len(), faults.len(), faults[0].id, scenes.len(), *length_us), (6, 1, 8, 2, 5_000));
        assert_eq!(scenes[0].leader.as_deref(), Some("n3"));
    }
}
