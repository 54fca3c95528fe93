//! Divides the faults between servers and their clients, if the system under test has both.
//!
//! Clients usually outnumber their server, so by chance alone they would get most faults. Instead, each scene or storm
//! counts the faults in the plan so far, and hits the side that is below its share.

use crate::draw::PlanBuilder;
use crate::draw::requested::targets::AllowedFault;

/// The servers' share of the faults of nodes, in percent, if the clients' promises are checked.
const SERVERS_SHARE: u64 = 63;
/// The servers' share if no client's promises are checked.
const SERVERS_SHARE_BESIDE_UNCHECKED: u64 = 80;

impl PlanBuilder<'_> {
    /// Keeps only the servers' faults in the list, or only the clients' faults, if it has both.
    pub(in crate::draw) fn keep_servers_or_clients(&mut self, allowed_faults: &mut Vec<AllowedFault>) {
        let roles = &self.setting.roles;
        let is_server = |allowed: &AllowedFault| roles[allowed.role].is_server();
        if !self.setting.has_tested_clients()
            || allowed_faults.iter().all(is_server)
            || !allowed_faults.iter().any(is_server)
        {
            return;
        }

        let has_checked_clients =
            allowed_faults.iter().any(|allowed| !is_server(allowed) && roles[allowed.role].is_checked);
        let hits_servers =
            self.are_servers_next(if has_checked_clients { SERVERS_SHARE } else { SERVERS_SHARE_BESIDE_UNCHECKED });
        allowed_faults.retain(|allowed| is_server(allowed) == hits_servers);

        // Among clients, usually prefer those whose promises are checked.
        if has_checked_clients && !hits_servers && !self.rng.one_in(4) {
            allowed_faults.retain(|allowed| roles[allowed.role].is_checked);
        }
    }

    /// Whether the servers have had less than `share` percent of the faults that hit nodes, as opposed to links.
    fn are_servers_next(&mut self, share: u64) -> bool {
        let roles = &self.setting.roles;
        let mut server_faults = 0;
        let mut all_faults = 0;
        for fault in self.plan.faults.iter().filter(|fault| fault.fault.links().is_empty()) {
            let Some(role) = fault.on.as_ref().and_then(|aim| self.setting.role(&aim.role).ok()) else { continue };
            all_faults += 1;
            if role.is_server() {
                server_faults += 1;
            }
        }

        // Servers that must not crash could reach their share only by getting all the pauses, so chance decides.
        let servers_may_crash = roles.iter().any(|role| role.is_server() && role.faulty_max > 0);
        if all_faults == 0 || !servers_may_crash {
            return self.rng.random_range(0..100) < share;
        }
        100 * server_faults < share * all_faults
    }
}
