//! A scripted sequence in which one node leads twice, and frames sent to it in its first term arrive in its second.
//!
//! 1. The node leads. It reaches all others, and no other node reaches a quorum.
//! 2. The node is in a minority. It gets many requests, the replies to it are held, and nothing is decided.
//! 3. The majority elects another leader, and decides a little.
//! 4. All links work for a moment, so that the node learns what it has missed.
//! 5. The node leads again, and gets a few requests. Now the old replies arrive.
//! 6. The node is isolated at once, so another node has to know all that it took for decided. Sometimes it still
//! receives frames, and the old replies arrive when it gets requests that no other node can have.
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
    begin: u64,
    lasts: u64,
}

impl Phase {
    fn middle(&self) -> u64 {
        self.begin + self.lasts / 2
    }
}

impl PlanBuilder<'_> {
    /// Adds the sequence from `begin` on, if the plan has time for it. Returns its end, us.
    pub(in crate::draw) fn add_reelected_leader(&mut self, template: &Template, begin: u64) -> Option<u64> {
        let eighth = self.setting.assumed_patience_us() / 8;
        let mut phases = PHASES.map(|(min, max)| eighth * self.rng.random_range(min..=max));
        if self.rng.one_in(3) {
            // In a fixed order others have their turn first.
            let turns = self.plan.nodes.len() as u64;
            [0, 4].into_iter().for_each(|term| phases[term] = phases[term] * turns / 3);
        }
        let total_us: u64 = phases.iter().sum();
        let has_room = self.plan.length_us > begin + total_us && self.plan.nodes.len() > 2 && self.options.rate > 0;
        if !has_room {
            return None;
        }

        let mut end = begin;
        let [first_term, in_minority, deposed, _reconnected, second_term, isolated] = phases.map(|lasts| {
            end += lasts;
            Phase { begin: end - lasts, lasts }
        });

        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.rng);
        let hub = others.remove(0);
        let follower_count = self.rng.random_range(0..=(self.plan.nodes.len() - 1) / 2).min(others.len() - 1);
        let (followers, rest) = others.split_at(follower_count);

        // The partitions up to the second term.
        let minority: Vec<&String> = followers.iter().chain([&hub]).collect();
        let apart = between(&minority, &rest.iter().collect::<Vec<_>>());
        let star = self.links_except_star(&hub, &others);
        self.add_labelled_partition(template, PartitionMode::Drop, star.clone(), first_term.begin, first_term.lasts);
        let mode = self.draw_partition_mode();
        self.add_labelled_partition(template, mode, apart, in_minority.begin, in_minority.lasts + deposed.lasts);
        self.add_labelled_partition(template, PartitionMode::Drop, star, second_term.begin, second_term.lasts);

        // The last partition decides when the old replies can arrive.
        let still_receives = self.rng.one_in(2);
        let (cut, replies_arrive) = if still_receives {
            let outgoing = others.iter().map(|other| (hub.clone(), other.clone())).collect();
            (outgoing, isolated.begin + self.rng.random_range(eighth..=3 * eighth))
        } else {
            let both_ways = between(&[&hub], &others.iter().collect::<Vec<_>>());
            (both_ways, second_term.begin + self.rng.random_range(second_term.lasts / 2..=second_term.lasts))
        };
        self.add_labelled_partition(template, PartitionMode::Drop, cut, isolated.begin, isolated.lasts);

        let held = self.draw_reply_links(&hub, &others);
        let held_from = first_term.begin + first_term.lasts - self.rng.random_range(0..=first_term.lasts / 4);
        self.hold_frames(template, held, held_from, second_term.begin, replies_arrive);

        // Replace the steady load by the requests of each phase.
        self.keep_quiet(first_term.middle(), end);
        if still_receives {
            for nth in 1..=self.rng.random_range(1..=3) {
                self.add_workload_request(&hub, When::AtUs(isolated.begin + nth * eighth / 4));
            }
        }
        self.add_request_burst(&hub, in_minority.begin + in_minority.lasts / 4);
        self.add_few_requests(&rest[0], deposed.middle(), deposed.lasts / 2);
        self.add_few_requests(&hub, second_term.middle(), second_term.lasts / 2);
        Some(end)
    }

    /// Draws the links from some of the `others` to `hub`.
    fn draw_reply_links(&mut self, hub: &str, others: &[String]) -> Vec<Link> {
        let count = self.rng.random_range(1..=others.len().div_ceil(2));
        others[..count].iter().map(|other| (other.clone(), hub.to_owned())).collect()
    }

    /// Adds up to three requests at `node`, within `lasts` from `begin`.
    pub(in crate::draw) fn add_few_requests(&mut self, node: &str, begin: u64, lasts: u64) {
        for _ in 0..self.rng.random_range(0..4) {
            let at_us = begin + self.rng.random_range(0..=lasts);
            self.add_workload_request(node, When::AtUs(at_us.min(self.plan.length_us - 1)));
        }
    }
}
