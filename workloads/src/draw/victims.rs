//! The nodes that a plan kills for good: how many it may, and who gets their requests.

use std::collections::BTreeMap;

use super::{Draft, REQUESTS_FEW, due_us};
use crate::plan::{Operation, Rule, When};

impl Draft<'_> {
    /// Most requests to a node that is dead by then go to somebody else; of many an eighth stays, to see that they are refused.
    pub(super) fn redirect_from_dead_nodes(&mut self) {
        let few = self.asks_little();
        for at in 0..self.plan.operations.len() {
            let Operation { when, node, .. } = &self.plan.operations[at];
            let dead = matches!(when, When::AtUs(at_us) if self.death_us(node) <= *at_us);
            if dead && (few || !self.one_in(8)) {
                self.plan.operations[at].node = self.survivor();
            }
        }
        self.redirect_chains_from_dead_nodes();
    }

    /// Whether there are so few requests, or bursts of them, that all may meet nodes that are down.
    pub(super) fn asks_little(&self) -> bool {
        (self.plan.operations.len() as u64) < REQUESTS_FEW * self.unit
    }

    /// A chain that begins when one of its nodes is dead by then goes on with somebody else.
    fn redirect_chains_from_dead_nodes(&mut self) {
        let mut begins: BTreeMap<u64, u64> =
            self.plan.operations.iter().map(|operation| (operation.number, due_us(&operation.when))).collect();
        for at in 0..self.plan.rules.len() {
            let Rule { on_deliver, node, broadcast } = &self.plan.rules[at];
            let begin = begins.get(on_deliver).copied().unwrap_or(0);
            begins.insert(*broadcast, begin);
            if self.death_us(node) <= begin && !self.one_in(8) {
                self.plan.rules[at].node = self.survivor();
            }
        }
    }

    /// A node that this plan does not kill.
    pub(super) fn survivor(&mut self) -> String {
        self.alive_at(u64::MAX - 1)
    }

    /// A node that is alive at this time. There is one: not all are killed.
    pub(super) fn alive_at(&mut self, at_us: u64) -> String {
        let alive: Vec<&String> = self.plan.nodes.iter().filter(|node| self.death_us(node) > at_us).collect();
        assert!(!alive.is_empty(), "the plan kills every node");
        alive[self.chance.random_range(0..alive.len())].clone()
    }

    /// When the plan kills this node at the earliest, us; `u64::MAX` if it never does.
    pub(super) fn death_us(&self, node: &str) -> u64 {
        let deaths = self.victims.iter().filter(|(victim, _)| victim == node);
        deaths.map(|(_, since)| *since).min().unwrap_or(u64::MAX)
    }

    /// How many more nodes may be killed: within the model, and two stay alive where there are more.
    pub(super) fn kills_left(&self) -> usize {
        let within = if self.options.beyond_model { usize::MAX } else { self.setting.faulty_max as usize };
        // Where nodes come back, those that a plan leaves down until the heal leave a majority.
        let majority = if self.recovers() { self.plan.nodes.len() / 2 + 1 } else { 1 };
        let alive_min = if self.plan.nodes.len() > 2 { majority.max(2) } else { 1 };
        within.min(self.plan.nodes.len().saturating_sub(alive_min)).saturating_sub(self.victims.len())
    }
}
