//! Keeps a plan alive although it kills nodes for good. It limits those kills, and moves the requests for dead nodes to
//! survivors. The builder's `victims` say when each node dies.

use std::collections::BTreeMap;

use super::{PlanBuilder, REQUESTS_FEW, due_us};
use crate::plan::{Operation, Rule, When};

impl PlanBuilder<'_> {
    /// Moves the requests for nodes that are dead by then to survivors. If there are many requests, an eighth stays, to
    /// check that they are refused.
    pub(super) fn redirect_from_dead_nodes(&mut self) {
        let has_few_requests = self.has_few_requests();
        for at in 0..self.plan.operations.len() {
            let Operation { when, node, .. } = &self.plan.operations[at];
            let is_dead = matches!(when, When::AtUs(at_us) if self.victims.death_us(node) <= *at_us);
            if is_dead && (has_few_requests || !self.rng.one_in(8)) {
                self.plan.operations[at].node = self.draw_survivor();
            }
        }
        self.redirect_answers_from_dead_nodes();
    }

    /// Whether there are so few requests, or bursts of them, that all may meet nodes that are down.
    pub(super) fn has_few_requests(&self) -> bool {
        (self.plan.operations.len() as u64) < REQUESTS_FEW * self.burst_size
    }

    /// In the `chat` workload, each rule makes a node answer a message. Moves most of these answers to a survivor, if
    /// their node is dead when their conversation begins.
    fn redirect_answers_from_dead_nodes(&mut self) {
        // The time at which the conversation of each message begins, by the message's number.
        let mut begins: BTreeMap<u64, u64> =
            self.plan.operations.iter().map(|operation| (operation.number, due_us(&operation.when))).collect();
        for at in 0..self.plan.rules.len() {
            let Rule { on_deliver, node, broadcast } = &self.plan.rules[at];
            let begin = begins.get(on_deliver).copied().unwrap_or(0);
            begins.insert(*broadcast, begin);
            if self.victims.death_us(node) <= begin && !self.rng.one_in(8) {
                self.plan.rules[at].node = self.draw_survivor();
            }
        }
    }

    /// Draws a node that this plan does not kill.
    pub(super) fn draw_survivor(&mut self) -> String {
        self.draw_node_alive_at(u64::MAX - 1)
    }

    /// Draws a node that is alive at this time. There is one, since a plan never kills all.
    pub(super) fn draw_node_alive_at(&mut self, at_us: u64) -> String {
        let alive: Vec<&String> = self.plan.nodes.iter().filter(|node| self.victims.death_us(node) > at_us).collect();
        assert!(!alive.is_empty(), "the plan kills every node");
        alive[self.rng.random_range(0..alive.len())].clone()
    }

    /// How many more nodes may be killed within the model. Two nodes stay alive if the cluster has more.
    pub(super) fn kills_left(&self) -> usize {
        let model_max = if self.options.beyond_model { usize::MAX } else { self.setting.faulty_max as usize };
        // Where nodes come back, those that a plan leaves down until the heal leave a majority.
        let majority = if self.setting.nodes_restart() { self.plan.nodes.len() / 2 + 1 } else { 1 };
        let alive_min = if self.plan.nodes.len() > 2 { majority.max(2) } else { 1 };
        model_max.min(self.plan.nodes.len().saturating_sub(alive_min)).saturating_sub(self.victims.crash_count())
    }
}
