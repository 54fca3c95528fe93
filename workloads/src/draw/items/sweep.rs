//! The sweep: each allowed fault once on each kind of node, at no particular step.

use super::ChainPosition;
use super::ending::PAGE_OF_WRITES;
use super::script::{ABSENCE, Script};
use super::situations::FEW;
use crate::chance::mix;
use crate::draw::faults::links::Sure;
use crate::draw::requested::targets::Target;
use crate::draw::scenes::links::links;
use crate::faults::traits::{ISOLATES, ON_MEMBERS};
use crate::generator::Generator;
use crate::plan::{Condition, Direction, Kind, PartitionMode};

impl Script<'_> {
    /// Where a plain fault may stand in a chain. One that uses up what the model allows needs a plan of its own.
    pub fn plain_position(&self, Target { fault, .. }: &Target) -> ChainPosition {
        let is_error = ["read-error", "fsync-error", "disk-full"].contains(&fault.name);
        let is_counted = (fault.ends_lives() || is_error) && (self.draft.limits_crashes() || !self.draft.recovers());
        if fault.damages() || fault.has(ON_MEMBERS) || is_counted {
            ChainPosition::Alone
        } else if is_error {
            ChainPosition::Last
        } else {
            ChainPosition::Anywhere
        }
    }

    /// Writes the episode of the fault at this position among the targets, and returns its id.
    pub fn play_plain(&mut self, target: usize) -> u32 {
        self.draft.chance = Generator::new(mix(self.draft.plan.seed, &[self.episode as u64]));
        self.open();
        let id = self.add_plain(&self.planner.targets[target]);

        self.contend();
        self.wait_until_it_works(false);
        self.send(self.nodes(), 3 * FEW, None, false);
        self.wait(Condition::Answered(self.nodes().to_vec()), None);
        id
    }

    fn add_plain(&mut self, target: &Target) -> u32 {
        let (fault, victim) = (target.fault, [self.victim.clone()]);
        let lasts_us =
            self.draft.percent(if fault.has(ISOLATES) && self.situation.is_of_leader() { ABSENCE } else { 100 });
        let is_full_disk = fault.name == "disk-full";
        let requests = if is_full_disk { PAGE_OF_WRITES } else { 3 * FEW };
        let filling_us = if is_full_disk { requests * 1_000_000 / u64::from(self.draft.options.rate) } else { 0 };
        let lasts_us = lasts_us.max(filling_us);
        let mut kind = match fault.name {
            "partition" => self.partition(target, &victim, Direction::Both, PartitionMode::Drop),
            name if fault.is_of_links() => {
                let links = links(&victim[0], &self.far_ends(target, &victim), Direction::Both);
                self.draft.disturbance(name, links, lasts_us, Some(Sure { overtaken_us: lasts_us / 2 }))
            }
            _ => self.draft.fault_of_node(fault, &victim[0], lasts_us, true),
        };
        self.draft.ensure_effect(&mut kind, lasts_us);
        if let Kind::StallAtIo { crash, .. } = &mut kind {
            *crash = None;
        }
        let for_us = if kind.is_instant() && !kind.ends_lives() { None } else { self.draft.down_us(&kind, lasts_us) };
        let id = self.add(self.now(), target.aim.clone(), kind);
        self.draft.plan.faults.last_mut().expect("it was just added").for_us = for_us;
        self.draft.add_restart_for(id);
        self.now_us += lasts_us / 20;
        self.send(self.nodes(), requests, Some(lasts_us), is_full_disk);
        id
    }
}
