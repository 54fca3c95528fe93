//! The templates that attack the reliability and order of broadcasts.
//!
//! Each cuts some links at `begin_us`, and broadcasts [`LEAD_US`] later. Its kills wait for a delivery or a frame,
//! because on loopback a timed kill never falls between two sends of one broadcast. Waiting for a frame needs its key,
//! such as `relay/17`, which [`frame_keys::of`] knows only for some bundled algorithms. All times are in us.
//!
//! The parent module calls one method for each template, after checking that enough nodes are alive.

use rand::seq::SliceRandom;

use super::{LEAD_US, Template, TemplateKind, frame_keys};
use crate::draw::PlanBuilder;
use crate::plan::{Anchor, Ask, Kind, Link, PartitionMode, Rule, Seen, When};

/// The nodes of a template in which the sender dies.
struct BroadcastNodes {
    sender: String,
    /// The nodes that the sender reaches; its death waits for the first.
    receivers: Vec<String>,
    /// In a relay race, the only node that the first receiver reaches.
    next: Option<String>,
}

impl PlanBuilder<'_> {
    /// A sender reaches only some nodes, and dies once the first of them, the relay, has the message. In a relay race,
    /// the relay reaches only one more node, and dies too.
    pub(super) fn add_orphan(&mut self, template: &Template, begin_us: u64) {
        let BroadcastNodes { sender, receivers, next } = self.draw_broadcast_nodes(template.kind);
        let unreached = self.plan.nodes.iter().filter(|node| **node != sender && !receivers.contains(*node));
        let mut links: Vec<Link> = unreached.map(|node| (sender.clone(), node.clone())).collect();
        let relay = receivers[0].clone();
        if let Some(next) = &next {
            let missed = self.plan.nodes.iter().filter(|node| ![&sender, &relay, next].contains(node));
            links.extend(missed.map(|node| (relay.clone(), node.clone())));
        }
        let lasts_us = self.rng.log_uniform(50_000, self.plan.length_us / 4);
        self.add_labelled_partition(template, PartitionMode::Drop, links, begin_us, lasts_us);

        let message = self.add_workload_request(&sender, When::AtUs(begin_us + LEAD_US));
        let seen = self.draw_reception_event(&sender, &relay, message);
        self.kill_after(sender, begin_us, Anchor { seen, delay_us: 0 });
        if let Some((to, keys)) = next.zip(frame_keys::of(self.setting)) {
            let key = format!("{}/{message}", keys.data);
            let seen = Seen::Frame { from: relay.clone(), to, key, nth: 1 };
            self.kill_after(relay, begin_us, Anchor { seen, delay_us: 0 });
        }
    }

    /// A sender reaches nobody, and dies. A correct node may never deliver its own message then, so the kill waits for
    /// its first frame if the key is known, plus a moment in which a premature delivery can be reported.
    pub(super) fn add_unheard(&mut self, template: &Template, begin_us: u64) {
        let BroadcastNodes { sender, receivers, .. } = self.draw_broadcast_nodes(TemplateKind::Orphan);
        let others = self.plan.nodes.iter().filter(|node| **node != sender);
        let links = others.map(|node| (sender.clone(), node.clone())).collect();
        let lasts_us = self.rng.log_uniform(50_000, self.plan.length_us / 4);
        self.add_labelled_partition(template, PartitionMode::Drop, links, begin_us, lasts_us);

        let message = self.add_workload_request(&sender, When::AtUs(begin_us + LEAD_US));
        let anchor = match frame_keys::of(self.setting) {
            Some(keys) => {
                let key = format!("{}/{message}", keys.data);
                let seen = Seen::Frame { from: sender.clone(), to: receivers[0].clone(), key, nth: 1 };
                Anchor { seen, delay_us: self.rng.random_range(500..3_000) }
            }
            None => Anchor { seen: Seen::Deliver { node: sender.clone(), message }, delay_us: 0 },
        };
        self.kill_after(sender, begin_us, anchor);
    }

    /// Draws a sender, one receiver or more (in a relay race one), and leaves at least one node that the sender does
    /// not reach.
    fn draw_broadcast_nodes(&mut self, kind: TemplateKind) -> BroadcastNodes {
        let mut living = self.living_nodes();
        living.shuffle(&mut self.rng);
        if self.setting.leader
            && let Some(at) = living.iter().position(|node| node == self.presumed_leader())
        {
            // The leader is the sender, because the others only hand their messages to it.
            living.swap(0, at);
        }

        let mut living = living.into_iter();
        let sender = living.next().expect("a story is told where enough nodes live");
        let mut others: Vec<String> = living.collect();
        if kind == TemplateKind::RelayRace {
            let next = others.get(1).cloned();
            others.truncate(1);
            return BroadcastNodes { sender, receivers: others, next };
        }
        let reached = if self.rng.one_in(2) { 1 } else { self.rng.random_range(1..others.len()) };
        others.truncate(reached);
        BroadcastNodes { sender, receivers: others, next: None }
    }

    /// The sender's death waits until the message has reached the relay: mostly until it is delivered there, sometimes
    /// only until its frame is on the way.
    fn draw_reception_event(&mut self, sender: &str, relay: &str, message: u64) -> Seen {
        match frame_keys::of(self.setting) {
            Some(keys) if self.rng.one_in(3) => {
                let key = format!("{}/{message}", keys.data);
                Seen::Frame { from: sender.to_owned(), to: relay.to_owned(), key, nth: 1 }
            }
            _ => Seen::Deliver { node: relay.to_owned(), message },
        }
    }

    /// Cuts only the way back from a receiver, so that the sender retransmits what has already arrived.
    pub(super) fn add_lost_acknowledgement(&mut self, template: &Template, begin_us: u64) {
        let (sender, receiver) = self.draw_pair();
        let lasts_us = self.rng.log_uniform(50_000, self.plan.length_us / 4);
        self.add_labelled_partition(
            template,
            PartitionMode::Drop,
            vec![(receiver, sender.clone())],
            begin_us,
            lasts_us,
        );
        self.add_workload_request(&sender, When::AtUs(begin_us + LEAD_US));
    }

    /// A receiver misses one message, and the sender's next ones follow right after the cut, before the retransmission.
    pub(super) fn add_late_first(&mut self, template: &Template, begin_us: u64) {
        let (sender, receiver) = self.draw_pair();
        let lasts_us = LEAD_US + self.rng.log_uniform(1_000, 60_000);
        // Where others pass the message on, the receiver misses it only if no node reaches it.
        let cuts_relays = frame_keys::of(self.setting).is_none_or(|keys| keys.relays) && !self.rng.one_in(4);
        let cut_senders = self.plan.nodes.iter().filter(|node| **node == sender || cuts_relays && **node != receiver);
        let links: Vec<Link> = cut_senders.map(|node| (node.clone(), receiver.clone())).collect();

        let id = self.add_labelled_partition(template, PartitionMode::Drop, links, begin_us, lasts_us);
        self.add_workload_request(&sender, When::AtUs(begin_us + LEAD_US));
        for _ in 0..self.rng.random_range(1..=2) {
            let delay_us = self.rng.random_range(0..2_000);
            self.add_workload_request(&sender, When::After(Anchor { seen: Seen::Fault { id }, delay_us }));
        }
    }

    /// Makes an effect overtake its cause. `first` broadcasts, `second` answers, and all links to `receiver` are held
    /// except the one from `second`.
    pub(super) fn add_slow_path(&mut self, template: &Template, begin_us: u64) {
        let mut living = self.living_nodes();
        living.shuffle(&mut self.rng);
        let [first, second, receiver] = [living.swap_remove(0), living.swap_remove(0), living.swap_remove(0)];

        let lasts_us = 4 * LEAD_US + self.rng.log_uniform(1_000, 100_000);
        let slow = self.plan.nodes.iter().filter(|node| ![&second, &receiver].contains(node));
        let slow: Vec<Link> = slow.map(|node| (node.clone(), receiver.clone())).collect();
        self.add_labelled_partition(template, PartitionMode::Hold, slow, begin_us, lasts_us);
        let cause = self.add_workload_request(&first, When::AtUs(begin_us + LEAD_US));

        // If `second` relays the cause as well, that frame has to be dropped before the answer is sent.
        let passes_on = frame_keys::of(self.setting).is_none_or(|keys| keys.relays);
        if !passes_on || !self.may_drop_frames() {
            return self.add_answer_rule(&second, cause);
        }
        let id = self.add_labelled_partition(
            template,
            PartitionMode::Drop,
            vec![(second.clone(), receiver)],
            begin_us,
            2 * LEAD_US,
        );
        let delay_us = self.rng.random_range(0..2_000);
        self.add_workload_request(&second, When::After(Anchor { seen: Seen::Fault { id }, delay_us }));
    }

    /// Two nodes broadcast at once. Half of the others, and each sender itself, get one of the two messages late.
    pub(super) fn add_crossed(&mut self, template: &Template, begin_us: u64) {
        let (first, second) = self.draw_pair();
        let lasts_us = 2 * LEAD_US + self.rng.log_uniform(1_000, 100_000);
        let mut late = vec![(first.clone(), second.clone()), (second.clone(), first.clone())];
        for node in self.plan.nodes.clone().into_iter().filter(|node| ![&first, &second].contains(&node)) {
            late.push((if self.rng.one_in(2) { first.clone() } else { second.clone() }, node));
        }
        self.add_labelled_partition(template, PartitionMode::Hold, late, begin_us, lasts_us);

        for _ in 0..self.rng.random_range(1..=3) {
            let at_us = begin_us + LEAD_US + self.rng.random_range(0..1_000);
            self.add_workload_request(&first, When::AtUs(at_us));
            self.add_workload_request(&second, When::AtUs(at_us));
        }
    }

    /// Makes `node` answer a message as soon as it has delivered it.
    fn add_answer_rule(&mut self, node: &str, message: u64) {
        self.request_count += 1;
        self.plan.rules.push(Rule { on_deliver: message, node: node.to_owned(), broadcast: self.request_count });
    }

    /// Kills a node at the `anchor` of a template that starts at `begin_us`. The node restarts if the model allows it.
    fn kill_after(&mut self, node: String, begin_us: u64, anchor: Anchor) {
        // Nodes only report deliveries of broadcasts. For other requests, the moment has to be guessed.
        let when = match self.setting.main_request {
            Ask::Broadcast => When::After(anchor),
            _ => When::AtUs(begin_us + LEAD_US + self.rng.log_uniform(50, LEAD_US)),
        };

        if self.setting.nodes_restart() {
            self.count_as_victim(&node);
            let down_us = self.rng.log_uniform(1_000, self.plan.length_us / 4);
            self.add_fault(when, Some(down_us), Kind::Kill { node });
            return;
        }
        // Record the earliest time of the node's death, so that later templates avoid it.
        self.victims.record_death(&node, begin_us + LEAD_US + 1);
        self.add_fault(when, None, Kind::Kill { node });
    }

    /// Draws two different nodes that this plan has not killed so far.
    fn draw_pair(&mut self) -> (String, String) {
        let mut living = self.living_nodes();
        living.shuffle(&mut self.rng);
        if let Some(at) =
            self.timeline().central_node().and_then(|centre| living.iter().position(|node| node == centre))
        {
            // If all nodes talk only to a centre, such as a server, that has to be one of the two.
            living.swap(0, at);
            if self.rng.one_in(2) {
                living.swap(0, 1);
            }
        }
        let second = living.remove(1);
        (living.remove(0), second)
    }
}
