//! Draws actions: which one runs, where, and how often.
//!
//! `Role` is where an action may run here: on the leader, on a follower or on any node.

use crate::draw::PlanBuilder;
use crate::plan::{Kind, LEADER, When};
use crate::setting::{Action, Role};

/// The shortest and the longest mean time between two runs of a regular action, in percent of the patience.
const PERIOD: (u64, u64) = (100, 800);
/// The most runs of one regular action.
const RUNS_MAX: usize = 500;

impl PlanBuilder<'_> {
    /// Draws the action with this name, or else a random one. It runs on `node` if its role allows that.
    pub(in crate::draw) fn draw_action(&mut self, name: Option<&str>, node: Option<&str>) -> Kind {
        let named = name.and_then(|name| self.setting.action(name));
        let Action { name, on, .. } = named.cloned().unwrap_or_else(|| self.rng.any_of(&self.actions));

        let nodes = self.plan.nodes.clone();
        let node = match (on, node) {
            (Role::Leader, _) => LEADER.to_owned(),
            // In a scene, the first node stands for the leader.
            (Role::Follower, node) if nodes.len() > 1 && node.is_none_or(|node| node == nodes[0]) => {
                self.rng.any_of(&nodes[1..])
            }
            (_, Some(node)) => node.to_owned(),
            (_, None) => self.any_node(),
        };

        let others: Vec<String> = nodes.into_iter().filter(|other| *other != node).collect();
        let peer = (!others.is_empty()).then(|| self.rng.any_of(&others));
        Kind::Action { name, node, peer }
    }

    /// Adds a random action at this time, on `node` if its role allows that.
    pub(in crate::draw) fn add_action_at(&mut self, node: &str, at_us: u64) {
        let kind = self.draw_action(None, Some(node));
        self.add_fault(When::AtUs(at_us), None, kind);
    }

    /// Runs these actions again and again, on nodes that are up and not paused.
    pub(in crate::draw) fn add_maintenance(&mut self, actions: &[Action]) {
        // The last run needs some time to finish.
        let end_us = self.plan.length_us.saturating_sub(self.percent_of_patience(PERIOD.0));
        for action in actions {
            let period_us =
                self.rng.log_uniform(self.percent_of_patience(PERIOD.0), self.percent_of_patience(PERIOD.1));
            let period_us = period_us.max(end_us / RUNS_MAX as u64);
            let mut at_us = 0;
            loop {
                at_us += self.rng.random_range(period_us / 2..=period_us * 3 / 2);
                if at_us >= end_us {
                    break;
                }
                let kind = self.draw_action(Some(&action.name), None);
                let node = kind.target().unwrap_or(LEADER);
                let time = at_us..at_us + 1;
                if !self.timeline().is_down(node, time.clone()) && !self.timeline().is_paused(node, time) {
                    self.add_fault(When::AtUs(at_us), None, kind);
                }
            }
        }
    }
}
