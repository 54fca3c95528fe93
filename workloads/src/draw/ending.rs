//! The ending: whom the heal does not reach, and who gets no push after it.
//!
//! Where everybody is started again, healed and asked for something, whoever is stuck is helped along. So in some plans a minority that
//! the model permits stays down or cut off for good, and the others have to do without it; and some nodes are asked for nothing.

use rand::seq::SliceRandom;

use super::{Draft, due_us};
use crate::plan::{Kind, When};

impl Draft<'_> {
    /// Draws the ending.
    pub(super) fn draw_ending(&mut self) {
        if !self.recovers() {
            return;
        }
        if self.setting.consensus && self.one_in(3) && self.allows_fault("kill") {
            self.leave_behind();
        }
        if self.one_in(4) && self.allows_fault("loss") && self.options.rate > 0 && self.plan.length_us > 1 {
            self.lose_last_words();
        }
        if self.one_in(3) {
            let mut nodes = self.plan.nodes.clone();
            nodes.shuffle(&mut self.chance);
            // Of few requests all may have met nodes that were down, or that forgot them when they crashed: then somebody has to be asked
            // after the heal.
            let few = self.asks_little() && !(self.decides_once() && self.proposes_surely());
            let all = self.plan.nodes.len() - usize::from(few);
            let count = if self.one_in(2) { all } else { self.chance.random_range(0..=all) };
            nodes.truncate(count);
            nodes.sort();
            self.plan.unprobed = nodes;
        }
    }

    /// Whether somebody proposes who never crashes.
    fn proposes_surely(&self) -> bool {
        let hits = |kind: &Kind, node: &String| kind.ends_lives() && kind.victim().is_none_or(|victim| victim == node);
        let crashes = |node: &String| self.plan.faults.iter().any(|fault| hits(&fault.fault, node));
        self.plan.operations.iter().any(|operation| !crashes(&operation.node))
    }

    /// The last messages are partly lost, and no later ones make up for them.
    fn lose_last_words(&mut self) {
        let before = (self.patience_us() / 2).min(self.plan.length_us / 2).max(1);
        let links = self.some_links();
        let chance_ppm = self.chance.random_range(200_000..=800_000);
        self.add(When::AtUs(self.plan.length_us - before), None, Kind::Loss { chance_ppm, links });
        let (node, at_us) = (self.any_node(), self.plan.length_us - 1 - self.chance.random_range(0..before));
        self.broadcast(&node, When::AtUs(at_us));
    }

    /// Fewer than half of the nodes stay down, or cut off where they are up by then.
    fn leave_behind(&mut self) {
        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.chance);
        let most = (self.plan.nodes.len() - 1) / 2;
        let count = if self.one_in(2) { most } else { self.chance.random_range(0..=most) };
        for node in nodes {
            if self.plan.faulty.len() < count && !self.plan.faulty.contains(&node) && self.may_crash(&node) {
                self.count_as_victim(&node);
                self.plan.faulty.push(node);
            }
        }
        self.plan.faulty.sort();
        // A requested fault may target the node that dies for good; then it comes first.
        let kept = self.indispensable();
        let kept = self.plan.faults.iter().filter(|fault| kept.contains(&fault.id));
        let timed = kept.map(|fault| due_us(&fault.when)).filter(|at_us| *at_us < self.plan.length_us);
        let earliest = timed.max().map_or(0, |at_us| (at_us + 1).min(self.last_moment()));
        for node in self.plan.faulty.clone() {
            let dies =
                self.plan.faults.iter().any(|fault| fault.for_us.is_none() && fault.fault.victim() == Some(&node));
            if !dies && self.one_in(2) {
                let at_us = self.chance.random_range(earliest..=self.last_moment());
                self.add(When::AtUs(at_us), None, Kind::Kill { node });
            }
        }
    }
}
