//! A scripted sequence in which one node leads twice, and frames sent to it in its first term arrive in its second.
//!
//! 1. The node leads. It reaches all others, and no other node reaches a quorum.
//! 2. The node is in a minority. It gets many requests, the replies to it are held, and nothing is decided.
//! 3. The majority elects another leader, and decides a little.
//! 4. All links work for a moment, so that the node learns what it has missed.
//! 5. The node leads again, and gets a few requests. Now the old replies arrive.
//! 6. The node is isolated at once, so another node has to know all that it took for decided. Sometimes it still
//!    receives frames, and the old replies arrive when it gets requests that no other node can have.
//!
//! A leader that takes an old acknowledgement, vote or commit for a new one counts nodes that have nothing. With a
//! fixed order of leaders (views) the others are cut off in turn until it is this node's turn again.

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::templates::Template;
use crate::draw::templates::rotating_quorums::between;
use crate::plan::{Link, PartitionMode, When};

/// The shortest and the longest time for each of those phases, in eighths of the patience.
const PHASES: [(u64, u64); 6] = [(10, 18), (1, 4), (9, 16), (1, 6), (10, 20), (8, 16)];

/// The time of one phase, us.
struct Phase {
    begin_us: u64,
    lasts_us: u64,
}

impl Phase {
    fn middle(&self) -> u64 {
        self.begin_us + self.lasts_us / 2
    }
}

impl PlanBuilder<'_> {
    /// Adds the sequence from `begin_us` on, if the plan has time for it. Returns its end, us.
    pub(in crate::draw) fn add_reelected_leader(&mut self, template: &Template, begin_us: u64) -> Option<u64> {
        let eighth_us = self.setting.assumed_patience_us() / 8;
        let phases = self.draw_phase_lengths(eighth_us);
        let total_us: u64 = phases.iter().sum();
        let has_room = self.plan.length_us > begin_us + total_us && self.plan.nodes.len() > 2 && self.options.rate > 0;
        if !has_room {
            return None;
        }

        let mut end_us = begin_us;
        let [first_term, in_minority, deposed, _reconnected, second_term, isolated] = phases.map(|lasts_us| {
            end_us += lasts_us;
            Phase { begin_us: end_us - lasts_us, lasts_us }
        });

        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.rng);
        let leader = others.remove(0);
        let follower_count = self.rng.random_range(0..=(self.plan.nodes.len() - 1) / 2).min(others.len() - 1);
        let (followers, rest) = others.split_at(follower_count);

        // The partitions up to the second term.
        let minority: Vec<&String> = followers.iter().chain([&leader]).collect();
        let minority_cut = between(&minority, &rest.iter().collect::<Vec<_>>());
        let all_but_leader_links = self.links_except_star(&leader, &others);
        self.add_labelled_partition(
            template,
            PartitionMode::Drop,
            all_but_leader_links.clone(),
            first_term.begin_us,
            first_term.lasts_us,
        );
        let mode = self.draw_partition_mode();
        self.add_labelled_partition(
            template,
            mode,
            minority_cut,
            in_minority.begin_us,
            in_minority.lasts_us + deposed.lasts_us,
        );
        self.add_labelled_partition(
            template,
            PartitionMode::Drop,
            all_but_leader_links,
            second_term.begin_us,
            second_term.lasts_us,
        );

        // The last partition decides when the old replies can arrive.
        let still_receives = self.rng.one_in(2);
        let (cut, replies_arrive_us) = if still_receives {
            let outgoing = others.iter().map(|other| (leader.clone(), other.clone())).collect();
            (outgoing, isolated.begin_us + self.rng.random_range(eighth_us..=3 * eighth_us))
        } else {
            let both_ways = between(&[&leader], &others.iter().collect::<Vec<_>>());
            (both_ways, second_term.begin_us + self.rng.random_range(second_term.lasts_us / 2..=second_term.lasts_us))
        };
        self.add_labelled_partition(template, PartitionMode::Drop, cut, isolated.begin_us, isolated.lasts_us);

        let held_links = self.draw_reply_links(&leader, &others);
        let held_from_us =
            first_term.begin_us + first_term.lasts_us - self.rng.random_range(0..=first_term.lasts_us / 4);
        self.hold_frames(template, held_links, held_from_us, second_term.begin_us, replies_arrive_us);

        // Replace the steady load by the requests of each phase.
        self.keep_quiet(first_term.middle(), end_us);
        if still_receives {
            for nth in 1..=self.rng.random_range(1..=3) {
                self.add_workload_request(&leader, When::AtUs(isolated.begin_us + nth * eighth_us / 4));
            }
        }
        self.add_request_burst(&leader, in_minority.begin_us + in_minority.lasts_us / 4);
        self.add_few_requests(&rest[0], deposed.middle(), deposed.lasts_us / 2);
        self.add_few_requests(&leader, second_term.middle(), second_term.lasts_us / 2);
        Some(end_us)
    }

    /// The length of each phase, in us. `eighth_us` is an eighth of the patience.
    fn draw_phase_lengths(&mut self, eighth_us: u64) -> [u64; PHASES.len()] {
        let mut phases = PHASES.map(|(min, max)| eighth_us * self.rng.random_range(min..=max));
        if self.rng.one_in(3) {
            // Lengthen both terms, because where nodes lead in a fixed order, others have their turn first.
            let turns = self.plan.nodes.len() as u64;
            for term in [0, 4] {
                phases[term] = phases[term] * turns / 3;
            }
        }
        phases
    }

    /// Draws the links from some of the `others` to `leader`.
    fn draw_reply_links(&mut self, leader: &str, others: &[String]) -> Vec<Link> {
        let count = self.rng.random_range(1..=others.len().div_ceil(2));
        others[..count].iter().map(|other| (other.clone(), leader.to_owned())).collect()
    }

    /// Adds up to three requests at `node`, within `lasts_us` from `begin_us`.
    pub(in crate::draw) fn add_few_requests(&mut self, node: &str, begin_us: u64, lasts_us: u64) {
        for _ in 0..self.rng.random_range(0..4) {
            let at_us = begin_us + self.rng.random_range(0..=lasts_us);
            self.add_workload_request(node, When::AtUs(at_us.min(self.plan.length_us - 1)));
        }
    }
}
