//! Actions: which command of an operator runs, where, and how often.

use crate::draw::Draft;
use crate::plan::{Kind, LEADER, When};
use crate::setting::{Action, Role};

/// The mean time between two runs of a regular action, in percent of the pace: the shortest and the longest.
const PERIOD: (u64, u64) = (100, 800);
/// The most runs of one regular action.
const RUNS_MAX: usize = 500;

impl Draft<'_> {
    /// The action with this name, or else any. It runs on this node if it may.
    pub(in crate::draw) fn action(&mut self, name: Option<&str>, node: Option<&str>) -> Kind {
        let named = name.and_then(|name| self.setting.features.action(name));
        let Action { name, on, .. } = named.cloned().unwrap_or_else(|| self.any_of(&self.actions.clone()));
        let nodes = self.plan.nodes.clone();
        let node = match (on, node) {
            (Role::Leader, _) => LEADER.to_owned(),
            // In a scene, the first node stands for the leader.
            (Role::Follower, node) if nodes.len() > 1 && node.is_none_or(|node| node == nodes[0]) => {
                self.any_of(&nodes[1..])
            }
            (_, Some(node)) => node.to_owned(),
            (_, None) => self.any_node(),
        };
        let others: Vec<String> = nodes.into_iter().filter(|other| *other != node).collect();
        let peer = (!others.is_empty()).then(|| self.any_of(&others));
        Kind::Action { name, node, peer }
    }

    /// Any action at this time, on this node if it may.
    pub(in crate::draw) fn add_action_at(&mut self, node: &str, at_us: u64) {
        let kind = self.action(None, Some(node));
        self.add(When::AtUs(at_us), None, kind);
    }

    /// Runs these actions again and again, on nodes that are up and not paused.
    pub(in crate::draw) fn add_maintenance(&mut self, actions: &[Action]) {
        // The last one needs some time.
        let end_us = self.plan.length_us.saturating_sub(self.percent(PERIOD.0));
        for action in actions {
            let period_us = self.log_uniform(self.percent(PERIOD.0), self.percent(PERIOD.1));
            let (period_us, mut at_us) = (period_us.max(end_us / RUNS_MAX as u64), 0);
            loop {
                at_us += self.chance.random_range(period_us / 2..=period_us * 3 / 2);
                if at_us >= end_us {
                    break;
                }
                let kind = self.action(Some(&action.name), None);
                let (node, time) = (kind.target().unwrap_or(LEADER), at_us..at_us + 1);
                if !self.is_down(node, time.clone()) && !self.is_paused(node, time) {
                    self.add(When::AtUs(at_us), None, kind);
                }
            }
        }
    }
}
