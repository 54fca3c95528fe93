//! Draws the steady requests of each workload, before any fault is drawn. In the `chat` workload a broadcast begins a
//! conversation, in which each answer is a [`Rule`]: a node broadcasts it when it delivers the previous message.
//!
//! Single requests, groups of conversations and bursts are spread evenly over the run. If a fault needs frames on its
//! links, a whole burst is later moved to one of their senders ([`PlanBuilder::steer_requests_to_faults`]).

use rand::seq::SliceRandom;

use crate::draw::{PlanBuilder, steady_request_count};
use crate::plan::{Ask, Rule, When};
use crate::workloads::Pattern;

/// This many conversations begin at about the same time, so that their messages meet on the way.
const CONVERSATIONS_AT_ONCE: u64 = 3;
/// The time within which the conversations of a group begin, us.
const CONVERSATION_SPREAD_US: u64 = 1_000;
/// The longest gap between two messages of a burst, us.
const GAP_MAX_US: u64 = 200;

impl PlanBuilder<'_> {
    /// Draws the requests that the options' rate asks for.
    pub(in crate::draw) fn draw_operations(&mut self, pattern: Pattern) {
        self.draw_requests(pattern, steady_request_count(self.options));
    }

    /// Draws `count` requests.
    pub(in crate::draw) fn draw_requests(&mut self, pattern: Pattern, count: u64) {
        match pattern {
            Pattern::Steady => {
                self.draw_steady(count, Self::any_node);
                self.shuffle_echo_numbers();
            }
            Pattern::Clients => self.draw_steady(count, Self::any_client),
            Pattern::Conversations => self.draw_conversations(count),
            Pattern::Bursts => self.draw_bursts(count),
            Pattern::Contended => self.draw_contended(count),
        }
    }

    /// In a third of the plans with faults, turns all dequeues into enqueues, so that the queue is emptied only after
    /// the heal. Otherwise each dequeue without a reply would excuse a lost element.
    pub(in crate::draw) fn maybe_postpone_dequeues(&mut self) {
        let plan = &mut self.plan;
        if plan.surroundings.keeps_evidence && !plan.faults.is_empty() && plan.seed.is_multiple_of(3) {
            for operation in plan.operations.iter_mut().filter(|operation| operation.ask == Ask::Dequeue) {
                operation.ask = Ask::Enqueue;
            }
        }
    }

    /// Draws requests at a steady rate, one at a random moment of each interval. `draw_node` chooses their nodes.
    fn draw_steady(&mut self, count: u64, draw_node: fn(&mut Self) -> String) {
        for at in 0..count {
            let at_us = self.time_in_interval(at, count);
            let node = draw_node(self);
            self.add_workload_request(&node, When::AtUs(at_us));
        }
        self.steady_count = count;
    }

    /// Shuffles the numbers of echo requests. An echo's text contains its number, so long texts then come before short
    /// ones too. That exposes a node that reuses a buffer without clearing it.
    fn shuffle_echo_numbers(&mut self) {
        if self.setting.main_request == Ask::Echo {
            let mut numbers: Vec<u64> = self.plan.operations.iter().map(|operation| operation.number).collect();
            numbers.shuffle(&mut self.rng);
            self.plan.operations.iter_mut().zip(numbers).for_each(|(operation, number)| operation.number = number);
        }
    }

    /// Draws groups of conversations. Each begins with a broadcast, and each answer comes from another node than the
    /// message that it answers.
    fn draw_conversations(&mut self, count: u64) {
        let depth = u64::from(self.options.chain_depth);
        let conversations = count.div_ceil(1 + depth);
        let groups = conversations.div_ceil(CONVERSATIONS_AT_ONCE);
        for group in 0..groups {
            let begin_us = self.time_in_interval(group, groups);
            for _ in 0..CONVERSATIONS_AT_ONCE.min(conversations - group * CONVERSATIONS_AT_ONCE) {
                let at_us = (begin_us + self.rng.random_range(0..CONVERSATION_SPREAD_US)).min(self.last_moment_us());
                let node = self.any_node();
                self.add_workload_request(&node, When::AtUs(at_us));
            }
        }
        self.steady_count = self.request_count;
        for conversation in 0..conversations {
            self.add_answers(conversation, depth);
        }
    }

    /// Adds `depth` answers to the operation at index `conversation`.
    fn add_answers(&mut self, conversation: u64, depth: u64) {
        let opening = &self.plan.operations[usize::try_from(conversation).expect("the operation is in memory")];
        let mut node = opening.node.clone();
        let mut message = opening.number;
        for _ in 0..depth {
            node = self.another_node(&node);
            self.request_count += 1;
            self.plan.rules.push(Rule { on_deliver: message, node: node.clone(), broadcast: self.request_count });
            message = self.request_count;
        }
    }

    /// Draws bursts. Each has one sender, or sometimes two that alternate.
    fn draw_bursts(&mut self, count: u64) {
        self.burst_size = u64::from(self.options.burst_size.max(1));
        let bursts = count.div_ceil(self.burst_size);
        for burst in 0..bursts {
            let mut at_us = self.time_in_interval(burst, bursts);
            let gap_us = self.rng.random_range(0..=GAP_MAX_US);
            let first = self.any_node();
            let second = if self.rng.one_in(4) { self.another_node(&first) } else { first.clone() };
            for nth in 0..self.burst_size.min(count - burst * self.burst_size) {
                let node = if nth % 2 == 0 { &first } else { &second };
                self.add_workload_request(&node.clone(), When::AtUs(at_us.min(self.last_moment_us())));
                at_us += gap_us;
            }
        }
        self.steady_count = count;
    }

    /// Divides the run into `count` equal intervals, and draws a time within the one at index `index`, us.
    pub(in crate::draw) fn time_in_interval(&mut self, index: u64, count: u64) -> u64 {
        let length_us = u128::from(self.plan.length_us);
        let count = u128::from(count);
        let boundary_us = |index: u64| (length_us * u128::from(index) / count) as u64;
        let begin_us = boundary_us(index);
        let end_us = boundary_us(index + 1);
        if end_us > begin_us { self.rng.random_range(begin_us..end_us) } else { begin_us }
    }

    /// The last microsecond of the main phase. Later entries are not played.
    pub(in crate::draw) fn last_moment_us(&self) -> u64 {
        self.plan.length_us.saturating_sub(1)
    }

    /// Any node but the first, which is the server.
    pub(in crate::draw) fn any_client(&mut self) -> String {
        let server = self.plan.nodes[0].clone();
        self.another_node(&server)
    }

    /// Any node but this one, if there is another.
    fn another_node(&mut self, node: &str) -> String {
        let others = self.plan.nodes.iter().filter(|other| *other != node).count();
        if others == 0 {
            return node.to_owned();
        }
        let at = self.rng.random_range(0..others);
        let mut others = self.plan.nodes.iter().filter(|other| *other != node);
        others.nth(at).expect("so many others were counted").clone()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use crate::draw::tests::setting;
    use crate::draw::{Wishes, draw, due_us};
    use crate::plan::Plan;

    /// A plan of this workload, of 2,000 broadcasts and no faults.
    fn of_workload(workload: &str) -> Plan {
        let options = Wishes {
            workload: workload.to_owned(),
            length_us: 40_000_000,
            nemesis: vec!["none".to_owned()],
            ..Wishes::default()
        };
        draw(&setting(5), &options, 7).unwrap()
    }

    #[test]
    fn a_chat_is_chains_of_the_chosen_depth_in_which_nobody_answers_himself() {
        let plan = of_workload("chat");
        let depth = Wishes::default().chain_depth as usize;
        assert_eq!((plan.operations.len(), plan.rules.len()), (400, 400 * depth));
        let mut senders: BTreeMap<u64, (&str, usize)> =
            plan.operations.iter().map(|op| (op.number, (op.node.as_str(), 0))).collect();
        for rule in &plan.rules {
            let (answered, place) = senders[&rule.on_deliver];
            assert_ne!(answered, rule.node);
            assert!(senders.insert(rule.broadcast, (&rule.node, place + 1)).is_none());
        }
        assert_eq!(senders.values().map(|(_, place)| *place).max(), Some(depth));
        assert_eq!(senders.len(), 2_000);
    }

    #[test]
    fn chains_of_a_chat_begin_several_at_a_time() {
        let begins: Vec<u64> = of_workload("chat").operations.iter().map(|op| due_us(&op.when)).collect();
        let together = begins.windows(3).filter(|times| times[2] - times[0] <= 1_000).count();
        assert!(together >= 130, "{together}");
    }

    #[test]
    fn a_burst_is_many_broadcasts_at_once_of_one_sender_or_of_two_in_turn() {
        let plan = of_workload("burst");
        assert_eq!((plan.operations.len(), plan.rules.len()), (2_000, 0));
        let mut of_one = 0;
        for burst in plan.operations.chunk_by(|a, b| (a.number - 1) / 20 == (b.number - 1) / 20) {
            assert_eq!(burst.len(), 20);
            assert!(due_us(&burst[19].when) - due_us(&burst[0].when) <= 19 * 200);
            let senders: BTreeSet<&str> = burst.iter().map(|op| op.node.as_str()).collect();
            assert!(senders.len() <= 2);
            of_one += u32::from(senders.len() == 1);
        }
        assert!((50..95).contains(&of_one), "{of_one}");
    }
}
