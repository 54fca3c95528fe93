//! Divides the faults between servers and their clients, if the system under test has both.
//!
//! Clients usually outnumber their server, and a scene may hit all of them. So the side of each scene depends on how
//! many faults each side has had, and not on chance alone.

use crate::draw::PlanBuilder;
use crate::draw::requested::targets::Target;

/// The servers' share of the faults of nodes, in percent: beside clients whose promises are checked, and beside others.
const SERVERS_SHARE: u64 = 63;
const SERVERS_SHARE_BESIDE_UNCHECKED: u64 = 80;

impl PlanBuilder<'_> {
    /// Keeps only the servers among these targets, or only the clients.
    pub(in crate::draw) fn keep_one_side(&mut self, targets: &mut Vec<Target>) {
        let roles = &self.setting.features.roles;
        let is_server = |target: &Target| roles[target.role].is_server();
        if !self.setting.has_tested_clients() || targets.iter().all(is_server) || !targets.iter().any(is_server) {
            return;
        }

        let has_checked = targets.iter().any(|target| !is_server(target) && roles[target.role].is_checked);
        let hits_servers =
            self.are_servers_next(if has_checked { SERVERS_SHARE } else { SERVERS_SHARE_BESIDE_UNCHECKED });
        targets.retain(|target| is_server(target) == hits_servers);
        if has_checked && !hits_servers && !self.rng.one_in(4) {
            targets.retain(|target| roles[target.role].is_checked);
        }
    }

    fn are_servers_next(&mut self, share: u64) -> bool {
        let roles = &self.setting.features.roles;
        let mut on_servers = 0;
        let mut on_all = 0;
        for fault in self.plan.faults.iter().filter(|fault| fault.fault.links().is_empty()) {
            let Some(role) = fault.on.as_ref().and_then(|aim| self.setting.role(&aim.role).ok()) else { continue };
            on_all += 1;
            if role.is_server() {
                on_servers += 1;
            }
        }

        // Servers that must not crash could only catch up by getting all the pauses.
        let may_fail = roles.iter().any(|role| role.is_server() && role.faulty_max > 0);
        if on_all == 0 || !may_fail {
            return self.rng.random_range(0..100) < share;
        }
        100 * on_servers < share * on_all
    }
}
