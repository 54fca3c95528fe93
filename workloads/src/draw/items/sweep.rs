//! The sweep: each allowed fault once on each kind of node, at no particular step. A plan tries several, one after the other.

use super::ending::PAGE_OF_WRITES;
use super::script::{ABSENCE, Script};
use super::situations::FEW;
use super::{Item, Task};
use crate::draw::faults::links::Sure;
use crate::draw::requested::targets::Target;
use crate::draw::scenes::links::links;
use crate::faults::traits::{ISOLATES, ON_MEMBERS};
use crate::generator::Generator;
use crate::plan::{Condition, Direction, Kind, PartitionMode};

impl Script<'_> {
    /// Whether a fault uses up what the model allows, so that it needs a plan of its own.
    pub fn needs_own_plan(&self, Target { fault, .. }: &Target) -> bool {
        let crashes = fault.ends_lives() || ["read-error", "fsync-error", "disk-full"].contains(&fault.name);
        fault.damages() || fault.has(ON_MEMBERS) || crashes && (self.draft.limits_crashes() || !self.draft.recovers())
    }

    /// Writes the plan for these items. Returns the fault of each.
    pub fn sweep(&mut self, items: &[Item]) -> Vec<Vec<u32>> {
        self.draft.chance = Generator::new(self.draft.plan.seed);
        self.open();
        let mut ids = Vec::new();
        for item in items {
            let Task::Sweep { target, .. } = item.task else { unreachable!("only these combine") };
            if !ids.is_empty() {
                self.wait_until_it_works(true);
                self.write(&self.nodes()[..1], FEW);
            }
            ids.push(vec![self.add_plain(&self.planner.targets[target])]);
        }
        self.contend();
        self.wait_until_it_works(false);
        self.send(self.nodes(), 3 * FEW, None, false);
        self.wait(Condition::Answered(self.nodes().to_vec()), None);
        ids
    }

    fn add_plain(&mut self, target: &Target) -> u32 {
        let (fault, victim) = (target.fault, [self.victim.clone()]);
        let lasts_us =
            self.draft.percent(if fault.has(ISOLATES) && self.situation.is_of_leader() { ABSENCE } else { 100 });
        let is_full_disk = fault.name == "disk-full";
        let requests = if is_full_disk { PAGE_OF_WRITES } else { 3 * FEW };
        let filling_us = if is_full_disk { requests * 1_000_000 / u64::from(self.draft.wishes.rate) } else { 0 };
        let lasts_us = lasts_us.max(filling_us);
        let mut kind = match fault.name {
            "partition" => self.partition(target, &victim, Direction::Both, PartitionMode::Drop),
            name if fault.is_of_links() => {
                let links = links(&victim[0], &self.far_ends(target, &victim), Direction::Both);
                self.draft.disturbance(name, links, lasts_us, Some(Sure { overtaken_us: lasts_us / 2 }))
            }
            _ => self.draft.fault_of_node(fault, &victim[0], lasts_us, true),
        };
        self.draft.make_sure(&mut kind, lasts_us);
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
