//! *Stories*: short scripted sequences of faults and requests, each known to expose a class of bugs. Random plans find
//! what nobody thought of, but rarely get such a sequence right.
//!
//! This file has the table of all stories, chooses among them, and has the helpers that they share. Stories about one
//! broadcast are short, so a plan gets several. Those about elections take the whole plan. A *frame* is a message
//! between nodes, and the *patience* is how long a node waits before it retries or starts an election. A *real* system
//! is one that a description file defines. All times are in us.
//!
//! The generator calls `add_stories`, `add_in_turn`, `add_regimes` or `add_rivals`, each of which returns whether it
//! added anything. `recovers` means that crashed nodes restart, `may_drop_frames` that links may lose messages, and
//! `decides_once` that the nodes agree on a single value.

mod broadcasts;
mod competing_candidates;
mod competing_proposers;
mod disruptive_candidate;
mod double_restart;
mod reelected_leader;
mod rotating_quorums;
mod sole_survivor;
mod steps;
mod unsynced_majority;

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::plan::{Kind, Link, PartitionMode, When};

/// A story, as a row of [`TEMPLATES`].
#[derive(Debug)]
pub struct Template {
    /// The story's name, which labels its partitions in the plan.
    pub name: &'static str,
    /// What happens.
    pub what: &'static str,
    story: Story,
}

/// Every template.
pub const TEMPLATES: &[Template] = &[
    Template {
        name: "orphan",
        what: "a sender that reaches only some nodes broadcasts, and is killed as soon as the first of them has the message",
        story: Story::Orphan,
    },
    Template {
        name: "unheard",
        what: "a sender that reaches no other node broadcasts, and is killed once it may have delivered its own message",
        story: Story::Unheard,
    },
    Template {
        name: "relay-race",
        what: "the sender is killed, and then the first receiver too, once it has forwarded the message to a single node",
        story: Story::RelayRace,
    },
    Template {
        name: "lost-ack",
        what: "data arrives, but acknowledgements do not, so nodes send everything again",
        story: Story::LostAcknowledgement,
    },
    Template {
        name: "late-first",
        what: "a receiver misses a message; the cut ends, and the sender's next message overtakes the retransmission",
        story: Story::LateFirst,
    },
    Template {
        name: "slow-path",
        what: "one link is slower than all others, so a message arrives before the one that caused it",
        story: Story::SlowPath,
    },
    Template {
        name: "crossed",
        what: "two nodes broadcast at the same time, and the others receive the two messages in different orders",
        story: Story::Crossed,
    },
    Template {
        name: "regimes",
        what: "a few rivals take turns leading, and one gets replies from its first term during its second",
        story: Story::Regimes,
    },
    Template {
        name: "rivals",
        what: "two candidates can't reach each other, and their voters' replies are held until the next term",
        story: Story::Rivals,
    },
    Template {
        name: "in-turn",
        what: "two nodes that can't reach each other are elected in turn, and each has a message that no other node has",
        story: Story::InTurn,
    },
];

/// How long before a story's broadcast its cut begins, us.
const LEAD_US: u64 = 5_000;
/// How long each leader lasts in the story `in-turn`, us: a few election time-outs.
const REIGN_US: u64 = 550_000;
/// The shortest run that has room for a story, us.
const RUN_MIN_US: u64 = 200_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Story {
    Orphan,
    Unheard,
    RelayRace,
    LostAcknowledgement,
    LateFirst,
    SlowPath,
    Crossed,
    Regimes,
    Rivals,
    InTurn,
}

impl Draft<'_> {
    /// Adds some stories one after the other; `false` if the faults to choose from allow none.
    pub(in crate::draw) fn add_stories(&mut self) -> bool {
        if !self.allows_fault("partition") || self.options.rate == 0 || self.plan.length_us < RUN_MIN_US {
            return false;
        }

        // One story for each half second, at most six, spread over the run.
        let before = self.plan.faults.len();
        let count = (self.plan.length_us / 500_000).clamp(1, 6);
        for at in 0..count {
            let begin = self.plan.length_us / 20 + self.plan.length_us * 8 / 10 * at / count;
            let possible: Vec<&Template> =
                TEMPLATES.iter().filter(|template| self.is_possible(template.story, begin)).collect();
            if !possible.is_empty() {
                let template = possible[self.chance.random_range(0..possible.len())];
                self.add_story(template, begin);
            }
        }
        self.plan.faults.len() > before
    }

    fn add_story(&mut self, template: &Template, begin: u64) {
        match template.story {
            Story::Orphan | Story::RelayRace => self.orphan(template, begin),
            Story::Unheard => self.unheard(template, begin),
            Story::LostAcknowledgement => self.lost_acknowledgement(template, begin),
            Story::LateFirst => self.late_first(template, begin),
            Story::SlowPath => self.slow_path(template, begin),
            Story::Crossed => self.crossed(template, begin),
            Story::InTurn => self.in_turn(template, begin),
            Story::Regimes => self.regimes(template),
            Story::Rivals => {
                // Single-value consensus gets a faster pace, because its ballots are short.
                let pace_us = if self.decides_once() { self.patience_us() / 6 } else { self.patience_us() };
                self.compete(template, begin, pace_us);
            }
        }
    }

    /// Whether a story that begins then fits.
    fn is_possible(&self, story: Story, begin: u64) -> bool {
        // What is known of a bundled algorithm's frames: whether receivers relay and acknowledge them.
        let steps = steps::of(self.setting);
        let living = self.living().len();

        // With a leader, only its death makes nodes miss a message. It must die late, since little happens afterwards.
        let too_early =
            self.setting.leader && (begin < self.plan.length_us / 2 || self.death_us(self.leader()) < begin);
        // These kills wait for a delivery, and a real system reports none.
        let kills =
            if self.allows_fault("kill") && !too_early && !self.setting.is_real() { self.kills_left() } else { 0 };
        let may_lose = self.may_drop_frames();

        match story {
            Story::Orphan | Story::Unheard => may_lose && kills > 0 && living > 2,
            // The relayed frame is waited for, so its key has to be known.
            Story::RelayRace => may_lose && kills > 1 && living > 3 && steps.is_some_and(|steps| steps.relays),
            Story::LostAcknowledgement => may_lose && living > 1 && steps.is_none_or(|steps| steps.acknowledges),
            Story::LateFirst => may_lose && living > 1,
            Story::SlowPath => living > 2,
            Story::Crossed => living > 1,
            // These take the whole plan.
            Story::Regimes | Story::Rivals | Story::InTurn => false,
        }
    }

    /// The story of Raft's figure 8, if leaders are elected and the plan has time for it.
    pub(in crate::draw) fn add_in_turn(&mut self) -> bool {
        let elects = self.setting.leader && self.recovers() && self.may_drop_frames() && self.allows_fault("partition");
        let room = self.plan.length_us >= 5 * REIGN_US && self.options.rate > 0 && self.plan.nodes.len() > 2;
        if !elects || !room {
            return false;
        }

        let latest = self.plan.length_us - 9 * REIGN_US / 2;
        let begin = self.chance.random_range(0..=latest);
        self.add_whole_story(Story::InTurn, begin);
        true
    }

    /// Adds a succession of leaders, if partitions are allowed and the plan has time for it.
    pub(in crate::draw) fn add_regimes(&mut self) -> bool {
        let room = self.plan.nodes.len() > 1 && self.plan.length_us >= 2 * self.patience_us();
        let is_drawn = self.allows_fault("partition") && room;
        if is_drawn {
            self.add_whole_story(Story::Regimes, 0);
        }
        is_drawn
    }

    /// Adds two competing candidates, if partitions are allowed.
    pub(in crate::draw) fn add_rivals(&mut self) -> bool {
        let is_drawn =
            self.allows_fault("partition") && self.plan.nodes.len() > 2 && self.plan.length_us > 2 * self.patience_us();
        if is_drawn {
            let latest = if self.decides_once() { 0 } else { self.plan.length_us / 4 };
            let begin = self.chance.random_range(0..=latest);
            self.add_whole_story(Story::Rivals, begin);
        }
        is_drawn
    }

    /// Adds a story that takes the whole plan.
    fn add_whole_story(&mut self, story: Story, begin: u64) {
        let template = TEMPLATES.iter().find(|template| template.story == story);
        self.add_story(template.expect("it stands in the table"), begin);
    }

    /// Forces two nodes to lead in turn, by leaving only a star of links: no node but its hub can reach a quorum. While
    /// one hub leads, the other still believes that it does, and gets a message that nobody else has.
    fn in_turn(&mut self, template: &Template, begin: u64) {
        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.chance);
        let first = nodes.swap_remove(0);
        let second = nodes.swap_remove(0);
        // Both hubs need the same nodes for a quorum, as far as there are enough: each finds what the other left there.
        let quorum = self.plan.nodes.len() / 2;
        let shared: Vec<String> = nodes.iter().take(quorum).cloned().collect();

        let end = begin + 4 * REIGN_US;
        self.keep_quiet(begin + REIGN_US / 2, end);
        let mut at = begin;
        for (hub, leaves, stale_leader) in [
            (&first, [nodes.clone(), vec![second.clone()]].concat(), None),
            (&second, shared.clone(), Some(&first)),
            (&first, shared.clone(), Some(&second)),
            (&second, shared.clone(), None),
        ] {
            let links = self.all_but_star(hub, &leaves);
            self.cut_off(template, PartitionMode::Drop, links, at, REIGN_US);
            if let Some(alone) = stale_leader {
                self.broadcast(alone, When::AtUs(at + LEAD_US));
            }
            at += REIGN_US;
        }
    }

    /// Every link but those between a hub and its leaves.
    pub(in crate::draw) fn all_but_star(&self, hub: &str, leaves: &[String]) -> Vec<Link> {
        let open = |a: &String, b: &String| a == hub && leaves.contains(b);
        self.every_link().into_iter().filter(|(from, to)| !open(from, to) && !open(to, from)).collect()
    }

    /// From each node to each other.
    pub(in crate::draw) fn every_link(&self) -> Vec<Link> {
        let nodes = &self.plan.nodes;
        let pairs = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (from.clone(), to.clone())));
        pairs.filter(|(from, to)| from != to).collect()
    }

    /// Moves the requests between `begin` and `end` to the time before `begin`, keeping their order.
    pub(in crate::draw) fn keep_quiet(&mut self, begin: u64, end: u64) {
        for operation in &mut self.plan.operations {
            let When::AtUs(at_us) = &mut operation.when else { continue };
            if (begin..end).contains(at_us) {
                *at_us = (*at_us - begin) * begin / (end - begin);
            }
        }
    }

    /// The leader where it is fixed: the first node.
    fn leader(&self) -> &str {
        &self.plan.nodes[0]
    }

    /// Adds a partition of these links that is labelled with the story's name, and returns its id.
    pub(in crate::draw) fn cut_off(
        &mut self,
        template: &Template,
        mode: PartitionMode,
        cut: Vec<Link>,
        begin: u64,
        lasts: u64,
    ) -> u32 {
        let shape = template.name.to_owned();
        let kind = Kind::Partition { shape, mode, cut, around_leader: None };
        self.add(When::AtUs(begin), Some(lasts), kind)
    }

    /// A frame sent over these links from `begin` on arrives at `end`; in half of the cases nothing sent after `turn`
    /// does. So whoever asks again after that gets the answers to its old question, and no others.
    pub(in crate::draw) fn hold_over(
        &mut self,
        template: &Template,
        links: Vec<Link>,
        begin: u64,
        turn: u64,
        end: u64,
    ) {
        if !self.allows_fault("delay") || !self.may_drop_frames() || turn >= end || self.one_in(2) {
            self.cut_off(template, PartitionMode::Hold, links, begin, end - begin);
            return;
        }

        let delay = Kind::Delay { delay_us: end - begin, links: links.clone() };
        self.add(When::AtUs(begin), Some(end - begin), delay);
        self.cut_off(template, PartitionMode::Drop, links, turn, end - turn);
    }

    fn living(&self) -> Vec<String> {
        self.plan.nodes.iter().filter(|node| self.survives(node)).cloned().collect()
    }
}
