//! The *stories* (scripted sequences of faults and requests) that attack the reliability and order of broadcasts.
//!
//! Each cuts some links at `begin`, and broadcasts [`LEAD_US`] later. Its kills wait for an *anchor*, an event of the
//! run, because on loopback a timed kill never falls between two sends of one broadcast. The event is a delivery or a
//! *frame* (a message between nodes). Waiting for a frame needs its key, such as `relay/17`, which [`steps::of`] knows
//! only for some bundled algorithms. All times are in us.
//!
//! The parent module calls one method for each story, after checking that enough nodes live. `cut_off` adds a partition
//! of directed links and returns its id, and `Seen::Fault` waits for its end. `broadcast` adds a client request and
//! returns its message's number. `steps.data` is the key prefix of the frames that carry a message.

use rand::seq::SliceRandom;

use super::{LEAD_US, Story, Template, steps};
use crate::draw::Draft;
use crate::plan::{Anchor, Ask, Kind, Link, PartitionMode, Rule, Seen, When};

/// The nodes of a story in which the sender dies.
struct Cast {
    sender: String,
    /// The nodes that the sender reaches; its death waits for the first.
    receivers: Vec<String>,
    /// In a relay race, the only node that the first receiver reaches.
    next: Option<String>,
}

impl Draft<'_> {
    /// A sender reaches only some nodes, and dies once the first of them, the relay, has the message. In a relay race,
    /// the relay reaches only one more node, and dies too.
    pub(super) fn orphan(&mut self, template: &Template, begin: u64) {
        let Cast { sender, receivers, next } = self.cast(template.story);
        let unreached = self.plan.nodes.iter().filter(|node| **node != sender && !receivers.contains(*node));
        let mut links: Vec<Link> = unreached.map(|node| (sender.clone(), node.clone())).collect();
        let relay = receivers[0].clone();
        if let Some(next) = &next {
            let missed = self.plan.nodes.iter().filter(|node| ![&sender, &relay, next].contains(node));
            links.extend(missed.map(|node| (relay.clone(), node.clone())));
        }
        let lasts = self.log_uniform(50_000, self.plan.length_us / 4);
        self.cut_off(template, PartitionMode::Drop, links, begin, lasts);

        let message = self.broadcast(&sender, When::AtUs(begin + LEAD_US));
        let seen = self.reception(&sender, &relay, message);
        self.kill_after(sender, begin, Anchor { seen, delay_us: 0 });
        if let Some((to, steps)) = next.zip(steps::of(self.setting)) {
            let key = format!("{}/{message}", steps.data);
            let seen = Seen::Frame { from: relay.clone(), to, key, nth: 1 };
            self.kill_after(relay, begin, Anchor { seen, delay_us: 0 });
        }
    }

    /// A sender reaches nobody, and dies. A correct node may never deliver its own message then, so the kill waits for
    /// its first frame if the key is known, plus a moment in which a premature delivery can be reported.
    pub(super) fn unheard(&mut self, template: &Template, begin: u64) {
        let Cast { sender, receivers, .. } = self.cast(Story::Orphan);
        let others = self.plan.nodes.iter().filter(|node| **node != sender);
        let links = others.map(|node| (sender.clone(), node.clone())).collect();
        let lasts = self.log_uniform(50_000, self.plan.length_us / 4);
        self.cut_off(template, PartitionMode::Drop, links, begin, lasts);

        let message = self.broadcast(&sender, When::AtUs(begin + LEAD_US));
        let anchor = match steps::of(self.setting) {
            Some(steps) => {
                let key = format!("{}/{message}", steps.data);
                let seen = Seen::Frame { from: sender.clone(), to: receivers[0].clone(), key, nth: 1 };
                Anchor { seen, delay_us: self.chance.random_range(500..3_000) }
            }
            None => Anchor { seen: Seen::Deliver { node: sender.clone(), message }, delay_us: 0 },
        };
        self.kill_after(sender, begin, anchor);
    }

    /// A sender, one receiver or more (in a relay race one), and at least one node that does not hear the sender.
    fn cast(&mut self, story: Story) -> Cast {
        let mut living = self.living();
        living.shuffle(&mut self.chance);
        if self.setting.leader
            && let Some(at) = living.iter().position(|node| node == self.leader())
        {
            // The leader is the sender, because the others only hand their messages to it.
            living.swap(0, at);
        }

        let mut living = living.into_iter();
        let sender = living.next().expect("a story is told where enough nodes live");
        let mut others: Vec<String> = living.collect();
        if story == Story::RelayRace {
            let next = others.get(1).cloned();
            others.truncate(1);
            return Cast { sender, receivers: others, next };
        }
        let reached = if self.one_in(2) { 1 } else { self.chance.random_range(1..others.len()) };
        others.truncate(reached);
        Cast { sender, receivers: others, next: None }
    }

    /// The sender's death waits until the message has reached the relay: mostly until it is delivered there, sometimes
    /// only until its frame is on the way.
    fn reception(&mut self, sender: &str, relay: &str, message: u64) -> Seen {
        match steps::of(self.setting) {
            Some(steps) if self.one_in(3) => {
                let key = format!("{}/{message}", steps.data);
                Seen::Frame { from: sender.to_owned(), to: relay.to_owned(), key, nth: 1 }
            }
            _ => Seen::Deliver { node: relay.to_owned(), message },
        }
    }

    /// Cuts only the way back from a receiver, so that the sender retransmits what has already arrived.
    pub(super) fn lost_acknowledgement(&mut self, template: &Template, begin: u64) {
        let (sender, receiver) = self.pair();
        let lasts = self.log_uniform(50_000, self.plan.length_us / 4);
        self.cut_off(template, PartitionMode::Drop, vec![(receiver, sender.clone())], begin, lasts);
        self.broadcast(&sender, When::AtUs(begin + LEAD_US));
    }

    /// A receiver misses one message, and the sender's next ones follow right after the cut, before the retransmission.
    pub(super) fn late_first(&mut self, template: &Template, begin: u64) {
        let (sender, receiver) = self.pair();
        let lasts = LEAD_US + self.log_uniform(1_000, 60_000);
        // Where others pass the message on, the receiver misses it only if it hears nobody.
        let relayed = steps::of(self.setting).is_none_or(|steps| steps.relays) && !self.one_in(4);
        let silent = self.plan.nodes.iter().filter(|node| **node == sender || relayed && **node != receiver);
        let links: Vec<Link> = silent.map(|node| (node.clone(), receiver.clone())).collect();

        let id = self.cut_off(template, PartitionMode::Drop, links, begin, lasts);
        self.broadcast(&sender, When::AtUs(begin + LEAD_US));
        for _ in 0..self.chance.random_range(1..=2) {
            let delay_us = self.chance.random_range(0..2_000);
            self.broadcast(&sender, When::After(Anchor { seen: Seen::Fault { id }, delay_us }));
        }
    }

    /// Makes an effect overtake its cause. `first` broadcasts, `second` answers, and all links to `receiver` are held
    /// except the one from `second`.
    pub(super) fn slow_path(&mut self, template: &Template, begin: u64) {
        let mut living = self.living();
        living.shuffle(&mut self.chance);
        let [first, second, receiver] = [living.swap_remove(0), living.swap_remove(0), living.swap_remove(0)];

        let lasts = 4 * LEAD_US + self.log_uniform(1_000, 100_000);
        let slow = self.plan.nodes.iter().filter(|node| ![&second, &receiver].contains(node));
        let slow: Vec<Link> = slow.map(|node| (node.clone(), receiver.clone())).collect();
        self.cut_off(template, PartitionMode::Hold, slow, begin, lasts);
        let cause = self.broadcast(&first, When::AtUs(begin + LEAD_US));

        // If `second` relays the cause as well, that frame has to be dropped before the answer is sent.
        let passes_on = steps::of(self.setting).is_none_or(|steps| steps.relays);
        if !passes_on || !self.may_drop_frames() {
            return self.react(&second, cause);
        }
        let id = self.cut_off(template, PartitionMode::Drop, vec![(second.clone(), receiver)], begin, 2 * LEAD_US);
        let delay_us = self.chance.random_range(0..2_000);
        self.broadcast(&second, When::After(Anchor { seen: Seen::Fault { id }, delay_us }));
    }

    /// Two senders at once. Half of the others, and each sender itself, get one of the two messages late.
    pub(super) fn crossed(&mut self, template: &Template, begin: u64) {
        let (first, second) = self.pair();
        let lasts = 2 * LEAD_US + self.log_uniform(1_000, 100_000);
        let mut late = vec![(first.clone(), second.clone()), (second.clone(), first.clone())];
        for node in self.plan.nodes.clone().into_iter().filter(|node| ![&first, &second].contains(&node)) {
            late.push((if self.one_in(2) { first.clone() } else { second.clone() }, node));
        }
        self.cut_off(template, PartitionMode::Hold, late, begin, lasts);

        for _ in 0..self.chance.random_range(1..=3) {
            let at_us = begin + LEAD_US + self.chance.random_range(0..1_000);
            self.broadcast(&first, When::AtUs(at_us));
            self.broadcast(&second, When::AtUs(at_us));
        }
    }

    /// A node answers a message as soon as it has delivered it.
    fn react(&mut self, node: &str, message: u64) {
        self.request_count += 1;
        self.plan.rules.push(Rule { on_deliver: message, node: node.to_owned(), broadcast: self.request_count });
    }

    /// Kills a node at the `anchor` of a story that starts at `begin`. The node restarts if the model allows it.
    fn kill_after(&mut self, node: String, begin: u64, anchor: Anchor) {
        // Nodes report deliveries of broadcasts only: of anything else, the moment has to be guessed.
        let when = match self.setting.asks {
            Ask::Broadcast => When::After(anchor),
            _ => When::AtUs(begin + LEAD_US + self.log_uniform(50, LEAD_US)),
        };

        if self.recovers() {
            self.count_as_victim(&node);
            let down_us = self.log_uniform(1_000, self.plan.length_us / 4);
            self.add(when, Some(down_us), Kind::Kill { node });
            return;
        }
        // Record the earliest time of the node's death, so that later stories avoid it.
        self.victims.push((node.clone(), begin + LEAD_US + 1));
        self.add(when, None, Kind::Kill { node });
    }

    /// Two different nodes that this plan has not killed so far.
    fn pair(&mut self) -> (String, String) {
        let mut living = self.living();
        living.shuffle(&mut self.chance);
        if let Some(at) = self.centre().and_then(|centre| living.iter().position(|node| node == centre)) {
            // If all nodes talk only to a centre, such as a server, that has to be one of the two.
            living.swap(0, at);
            if self.one_in(2) {
                living.swap(0, 1);
            }
        }
        let second = living.remove(1);
        (living.remove(0), second)
    }
}
