//! Writes the plans of sweep items, which try each allowed fault once on each kind of node, at no particular step.
//!
//! A [`Script`] writes the plan: its methods add entries at the plan's current time, and nothing runs here.

use super::ChainPosition;
use super::ending::PAGE_OF_WRITES;
use super::script::{FAILURE_DETECTED, RequestMix, Script};
use super::situations::FEW_WRITES;
use crate::chance::mix;
use crate::draw::faults::links::Strength;
use crate::draw::links::links_between;
use crate::draw::requested::targets::AllowedFault;
use crate::faults::traits::{ISOLATES, ON_MEMBERS};
use crate::generator::Generator;
use crate::plan::{Condition, Direction, Kind, PartitionMode};

impl Script<'_> {
    /// Where a plain fault may stand in a chain. One that uses up what the model allows needs a plan of its own.
    pub(crate) fn sweep_position(&self, AllowedFault { fault, .. }: &AllowedFault) -> ChainPosition {
        let is_disk_error = ["read-error", "fsync-error", "disk-full"].contains(&fault.name);
        let uses_up_crash_limit = (fault.is_crash() || is_disk_error)
            && (self.builder.limits_crashes() || !self.builder.setting.nodes_restart());
        if fault.damages() || fault.has(ON_MEMBERS) || uses_up_crash_limit {
            ChainPosition::Alone
        } else if is_disk_error {
            ChainPosition::Last
        } else {
            ChainPosition::Anywhere
        }
    }

    /// Writes the episode of the fault at this index in `allowed_faults`, and returns its id.
    pub(crate) fn add_sweep_episode(&mut self, fault_index: usize) -> u32 {
        self.builder.rng = Generator::new(mix(self.builder.plan.seed, &[self.episode as u64]));
        self.warm_up();
        let id = self.add_sweep_fault(&self.planner.allowed_faults[fault_index]);

        self.contend_for_locks();
        self.wait_until_it_works();
        self.send(self.nodes(), 3 * FEW_WRITES, None, RequestMix::Usual);
        self.wait(Condition::Answered(self.nodes().to_vec()), None);
        id
    }

    /// Adds a fault at the victim, and requests for as long as it lasts. Returns its id.
    fn add_sweep_fault(&mut self, allowed: &AllowedFault) -> u32 {
        let fault = allowed.fault;
        let victim = [self.victim.clone()];

        // An isolated leader must stay away until it is replaced, and a full disk until the writes need a new page.
        let lasts_us = self.builder.percent_of_patience(if fault.has(ISOLATES) && self.situation.starts_as_leader() {
            FAILURE_DETECTED
        } else {
            100
        });
        let is_full_disk = fault.name == "disk-full";
        let requests = if is_full_disk { PAGE_OF_WRITES } else { 3 * FEW_WRITES };
        let filling_us = if is_full_disk { requests * 1_000_000 / u64::from(self.builder.options.rate) } else { 0 };
        let lasts_us = lasts_us.max(filling_us);

        let mut kind = match fault.name {
            "partition" => self.partition(allowed, &victim, Direction::Both, PartitionMode::Drop),
            name if fault.is_link_fault() => {
                let links = links_between(&victim[0], &self.far_ends(allowed, &victim), Direction::Both);
                self.builder.draw_link_fault(name, links, lasts_us, Strength::Fixed { reorder_delay_us: lasts_us / 2 })
            }
            _ => self.builder.fault_of_node(fault, &victim[0], lasts_us, true),
        };

        // The fault must have an effect, and a stall must not end in a crash.
        self.builder.ensure_effect(&mut kind, lasts_us);
        if let Kind::StallAtIo { crash, .. } = &mut kind {
            *crash = None;
        }

        let for_us =
            if kind.is_instant() && !kind.is_crash() { None } else { self.builder.fault_length_us(&kind, lasts_us) };
        let id = self.add_fault(self.now(), allowed.aim.clone(), kind);
        self.builder.plan.faults.last_mut().expect("it was just added").for_us = for_us;
        self.builder.add_restart_for(id);

        self.now_us += lasts_us / 20;
        let request_mix = if is_full_disk { RequestMix::WritesOnly } else { RequestMix::Usual };
        self.send(self.nodes(), requests, Some(lasts_us), request_mix);
        id
    }
}
