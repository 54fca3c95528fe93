//! Templates: short scripted sequences of faults and requests, each known to expose a class of bugs. Random plans find
//! what nobody thought of, but rarely get such a sequence right.
//!
//! This file has the table of all templates, chooses among them, and has the helpers that they share. Templates about
//! one broadcast are short, so a plan gets several. Those about elections take the whole plan. All times are in us.
//!
//! The planner calls the `try_add_*` methods, each of which returns whether it added anything.

mod broadcasts;
mod competing_candidates;
mod competing_proposers;
mod disruptive_candidate;
mod double_restart;
mod frame_keys;
mod reelected_leader;
mod rotating_quorums;
mod sole_survivor;
mod unsynced_majority;

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::links::labelled_partition;
use crate::plan::{Kind, Link, PartitionMode, When};

/// A scripted sequence of faults and requests, as a row of [`TEMPLATES`].
#[derive(Debug)]
pub struct Template {
    /// The template's name, which labels its partitions in the plan.
    pub name: &'static str,
    /// What happens.
    pub what: &'static str,
    kind: TemplateKind,
}

/// Every template.
pub const TEMPLATES: &[Template] = &[
    Template {
        name: "orphan",
        what: "a sender that reaches only some nodes broadcasts, and is killed as soon as the first of them has the message",
        kind: TemplateKind::Orphan,
    },
    Template {
        name: "unheard",
        what: "a sender that reaches no other node broadcasts, and is killed once it may have delivered its own message",
        kind: TemplateKind::Unheard,
    },
    Template {
        name: "relay-race",
        what: "the sender is killed, and then the first receiver too, once it has forwarded the message to a single node",
        kind: TemplateKind::RelayRace,
    },
    Template {
        name: "lost-ack",
        what: "data arrives, but acknowledgements do not, so nodes send everything again",
        kind: TemplateKind::LostAcknowledgement,
    },
    Template {
        name: "late-first",
        what: "a receiver misses a message; the cut ends, and the sender's next message overtakes the retransmission",
        kind: TemplateKind::LateFirst,
    },
    Template {
        name: "slow-path",
        what: "one link is slower than all others, so a message arrives before the one that caused it",
        kind: TemplateKind::SlowPath,
    },
    Template {
        name: "crossed",
        what: "two nodes broadcast at the same time, and the others receive the two messages in different orders",
        kind: TemplateKind::Crossed,
    },
    Template {
        name: "regimes",
        what: "a few rivals take turns leading, and one gets replies from its first term during its second",
        kind: TemplateKind::RotatingQuorums,
    },
    Template {
        name: "rivals",
        what: "two candidates can't reach each other, and their voters' replies are held until the next term",
        kind: TemplateKind::CompetingCandidates,
    },
    Template {
        name: "in-turn",
        what: "two nodes that can't reach each other are elected in turn, and each has a message that no other node has",
        kind: TemplateKind::AlternatingLeaders,
    },
];

/// How long before a template's broadcast its cut begins, us.
const LEAD_US: u64 = 5_000;
/// How long each leader lasts in the template `in-turn`, us: a few election time-outs.
const TERM_US: u64 = 550_000;
/// The shortest run that has room for a template, us.
const RUN_MIN_US: u64 = 200_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TemplateKind {
    Orphan,
    Unheard,
    RelayRace,
    LostAcknowledgement,
    LateFirst,
    SlowPath,
    Crossed,
    RotatingQuorums,
    CompetingCandidates,
    AlternatingLeaders,
}

impl PlanBuilder<'_> {
    /// Adds some broadcast templates one after the other. Returns `false` if the allowed faults permit none.
    pub(in crate::draw) fn try_add_broadcast_templates(&mut self) -> bool {
        if !self.allows_fault("partition") || self.options.rate == 0 || self.plan.length_us < RUN_MIN_US {
            return false;
        }

        // One template for each half second, at most six, spread over the run.
        let faults_before = self.plan.faults.len();
        let count = (self.plan.length_us / 500_000).clamp(1, 6);
        for nth in 0..count {
            let begin_us = self.plan.length_us / 20 + self.plan.length_us * 8 / 10 * nth / count;
            let possible: Vec<&Template> =
                TEMPLATES.iter().filter(|template| self.is_possible(template.kind, begin_us)).collect();
            if !possible.is_empty() {
                let template = possible[self.rng.random_range(0..possible.len())];
                self.add_template(template, begin_us);
            }
        }
        self.plan.faults.len() > faults_before
    }

    fn add_template(&mut self, template: &Template, begin_us: u64) {
        match template.kind {
            TemplateKind::Orphan | TemplateKind::RelayRace => self.add_orphan(template, begin_us),
            TemplateKind::Unheard => self.add_unheard(template, begin_us),
            TemplateKind::LostAcknowledgement => self.add_lost_acknowledgement(template, begin_us),
            TemplateKind::LateFirst => self.add_late_first(template, begin_us),
            TemplateKind::SlowPath => self.add_slow_path(template, begin_us),
            TemplateKind::Crossed => self.add_crossed(template, begin_us),
            TemplateKind::AlternatingLeaders => self.add_alternating_leaders(template, begin_us),
            TemplateKind::RotatingQuorums => self.add_tenures(template),
            TemplateKind::CompetingCandidates => {
                // Single-value consensus gets a shorter time-out, because its ballots are short.
                let timeout_us = if self.setting.decides_one_value() {
                    self.setting.assumed_patience_us() / 6
                } else {
                    self.setting.assumed_patience_us()
                };
                self.add_competing_candidates(template, begin_us, timeout_us);
            }
        }
    }

    /// Whether a template that starts at `begin_us` fits the system and the plan so far.
    fn is_possible(&self, kind: TemplateKind, begin_us: u64) -> bool {
        // What is known of a bundled algorithm's frames: whether receivers relay and acknowledge them.
        let keys = frame_keys::of(self.setting);
        let living_count = self.living_nodes().len();

        // With a leader, only its death makes nodes miss a message. It must die late, since little happens afterwards.
        let too_early = self.setting.leader
            && (begin_us < self.plan.length_us / 2 || self.victims.death_us(self.presumed_leader()) < begin_us);
        // These kills wait for a delivery, and a real system reports none.
        let kills_left =
            if self.allows_fault("kill") && !too_early && !self.setting.is_real() { self.kills_left() } else { 0 };
        let may_lose = self.may_drop_frames();

        match kind {
            TemplateKind::Orphan | TemplateKind::Unheard => may_lose && kills_left > 0 && living_count > 2,
            // The relayed frame is waited for, so its key has to be known.
            TemplateKind::RelayRace => {
                may_lose && kills_left > 1 && living_count > 3 && keys.is_some_and(|keys| keys.relays)
            }
            TemplateKind::LostAcknowledgement => {
                may_lose && living_count > 1 && keys.is_none_or(|keys| keys.acknowledges)
            }
            TemplateKind::LateFirst => may_lose && living_count > 1,
            TemplateKind::SlowPath => living_count > 2,
            TemplateKind::Crossed => living_count > 1,
            // These take the whole plan.
            TemplateKind::RotatingQuorums | TemplateKind::CompetingCandidates | TemplateKind::AlternatingLeaders => {
                false
            }
        }
    }

    /// Adds figure 8 of the Raft paper, if leaders are elected and the plan has time for it.
    pub(in crate::draw) fn try_add_figure_8(&mut self) -> bool {
        let elects = self.setting.leader
            && self.setting.nodes_restart()
            && self.may_drop_frames()
            && self.allows_fault("partition");
        let has_room = self.plan.length_us >= 5 * TERM_US && self.options.rate > 0 && self.plan.nodes.len() > 2;
        if !elects || !has_room {
            return false;
        }

        let latest_us = self.plan.length_us - 9 * TERM_US / 2;
        let begin_us = self.rng.random_range(0..=latest_us);
        self.add_whole_plan_template(TemplateKind::AlternatingLeaders, begin_us);
        true
    }

    /// Adds a succession of leaders, if partitions are allowed and the plan has time for it.
    pub(in crate::draw) fn try_add_rotating_quorums(&mut self) -> bool {
        let has_room = self.plan.nodes.len() > 1 && self.plan.length_us >= 2 * self.setting.assumed_patience_us();
        let is_possible = self.allows_fault("partition") && has_room;
        if is_possible {
            self.add_whole_plan_template(TemplateKind::RotatingQuorums, 0);
        }
        is_possible
    }

    /// Adds two competing candidates, if partitions are allowed.
    pub(in crate::draw) fn try_add_competing_candidates(&mut self) -> bool {
        let is_possible = self.allows_fault("partition")
            && self.plan.nodes.len() > 2
            && self.plan.length_us > 2 * self.setting.assumed_patience_us();
        if is_possible {
            let latest_us = if self.setting.decides_one_value() { 0 } else { self.plan.length_us / 4 };
            let begin_us = self.rng.random_range(0..=latest_us);
            self.add_whole_plan_template(TemplateKind::CompetingCandidates, begin_us);
        }
        is_possible
    }

    /// Adds a template that takes the whole plan.
    fn add_whole_plan_template(&mut self, kind: TemplateKind, begin_us: u64) {
        let template = TEMPLATES.iter().find(|template| template.kind == kind);
        self.add_template(template.expect("it stands in the table"), begin_us);
    }

    /// Forces two nodes to lead in turn, by leaving only a star of links: no node but its hub can reach a quorum. While
    /// one hub leads, the other still believes that it does, and gets a message that nobody else has.
    fn add_alternating_leaders(&mut self, template: &Template, begin_us: u64) {
        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.rng);
        let first = nodes.swap_remove(0);
        let second = nodes.swap_remove(0);
        // Both hubs reach their quorum through the same nodes, so each finds what the other left there.
        let quorum = self.plan.nodes.len() / 2;
        let shared: Vec<String> = nodes.iter().take(quorum).cloned().collect();

        let end_us = begin_us + 4 * TERM_US;
        self.keep_quiet(begin_us + TERM_US / 2, end_us);
        let mut at_us = begin_us;
        for (hub, leaves, stale_leader) in [
            (&first, [nodes.clone(), vec![second.clone()]].concat(), None),
            (&second, shared.clone(), Some(&first)),
            (&first, shared.clone(), Some(&second)),
            (&second, shared.clone(), None),
        ] {
            let links = self.links_except_star(hub, &leaves);
            self.add_labelled_partition(template, PartitionMode::Drop, links, at_us, TERM_US);
            if let Some(stale_leader) = stale_leader {
                self.add_workload_request(stale_leader, When::AtUs(at_us + LEAD_US));
            }
            at_us += TERM_US;
        }
    }

    /// All links except those between a hub and its leaves.
    pub(in crate::draw) fn links_except_star(&self, hub: &str, leaves: &[String]) -> Vec<Link> {
        let open = |a: &String, b: &String| a == hub && leaves.contains(b);
        self.every_link().into_iter().filter(|(from, to)| !open(from, to) && !open(to, from)).collect()
    }

    /// The links from each node to each other one.
    pub(in crate::draw) fn every_link(&self) -> Vec<Link> {
        let nodes = &self.plan.nodes;
        let pairs = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (from.clone(), to.clone())));
        pairs.filter(|(from, to)| from != to).collect()
    }

    /// Moves the requests between `begin_us` and `end_us` to the time before `begin_us`, keeping their order.
    pub(in crate::draw) fn keep_quiet(&mut self, begin_us: u64, end_us: u64) {
        for operation in &mut self.plan.operations {
            let When::AtUs(at_us) = &mut operation.when else { continue };
            if (begin_us..end_us).contains(at_us) {
                *at_us = (*at_us - begin_us) * begin_us / (end_us - begin_us);
            }
        }
    }

    /// Adds a partition of these links that is labelled with the template's name, and returns its id.
    pub(in crate::draw) fn add_labelled_partition(
        &mut self,
        template: &Template,
        mode: PartitionMode,
        cut: Vec<Link>,
        begin_us: u64,
        lasts_us: u64,
    ) -> u32 {
        self.add_fault(When::AtUs(begin_us), Some(lasts_us), labelled_partition(template.name, mode, cut))
    }

    /// Holds the frames that are sent over `links` from `begin_us` on, until `end_us`. In half of the cases, those sent
    /// after `drop_from_us` are lost. So a node that asks again after that gets the replies to its old request, and no
    /// others.
    pub(in crate::draw) fn hold_frames(
        &mut self,
        template: &Template,
        links: Vec<Link>,
        begin_us: u64,
        drop_from_us: u64,
        end_us: u64,
    ) {
        if !self.allows_fault("delay") || !self.may_drop_frames() || drop_from_us >= end_us || self.rng.one_in(2) {
            self.add_labelled_partition(template, PartitionMode::Hold, links, begin_us, end_us - begin_us);
            return;
        }

        let delay = Kind::Delay { delay_us: end_us - begin_us, links: links.clone() };
        self.add_fault(When::AtUs(begin_us), Some(end_us - begin_us), delay);
        self.add_labelled_partition(template, PartitionMode::Drop, links, drop_from_us, end_us - drop_from_us);
    }

    fn living_nodes(&self) -> Vec<String> {
        self.plan.nodes.iter().filter(|node| self.victims.survives(node)).cloned().collect()
    }
}
