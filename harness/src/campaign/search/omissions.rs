//! The faults that `all` leaves out of the search of a real system, and what would add each.

use std::collections::BTreeMap;

use temblor_workloads::faults::{FAULTS, FaultEntry};
use temblor_workloads::setting::{Crashes, Setting};

use crate::campaign::settings::cells::Cell;
use crate::systems::needs::can_serve_disks;

/// One sentence for each way to add faults that `all` has left out. `allowed` has the faults that the cell has got.
pub(super) fn of(cell: &Cell, allowed: &[&str], has_worklist: bool) -> Vec<String> {
    let setting = cell.system.setting(cell.nodes_of(0));
    let mut groups = BTreeMap::<&str, Vec<&str>>::new();
    let has_all = cell.faults.iter().any(|name| name.starts_with("all")) && !allowed.is_empty();
    // A kill may come at any moment, so the worklist also aims it at calls on the disk.
    let kills = setting.crashes == Crashes::Recover && ["kill", "restart"].iter().any(|name| allowed.contains(name));
    let is_included =
        |name: &str| allowed.contains(&name) || name == "crash-at-io" && kills && has_worklist && can_serve_disks();
    for fault in FAULTS.iter().filter(|fault| has_all && !is_included(fault.name)) {
        if let Some(remedy) = remedy(fault, &setting, cell) {
            groups.entry(remedy).or_default().push(fault.name);
        }
    }
    groups.iter().map(|(remedy, names)| format!("{} ({remedy})", names.join(", "))).collect()
}

/// The situations that the worklist of a cluster lacks, with what adds them.
pub(super) fn situations(cell: &Cell) -> Option<&'static str> {
    let roles = cell.system.setting(cell.nodes_of(0)).roles;
    let is_cluster = roles.first().is_some_and(|role| role.nodes.len() > 1);
    (is_cluster && roles.iter().all(|role| !role.leader)).then_some(
        "\"leads\", \"is elected\", \"votes\" and \"was deposed\" (if there is a leader, add a `leader` pattern, or report it \
         from an adapter with supports = [\"leader\"])",
    )
}

/// What the user can do to add a fault to the search; `None` if the fault makes no sense here.
fn remedy(fault: &FaultEntry, setting: &Setting, cell: &Cell) -> Option<&'static str> {
    let has_membership = setting.roles.iter().any(|role| role.min_members.is_some());
    Some(match (fault.class, fault.name) {
        (_, "bites" | "downgrade") => return None,
        ("version", _) if cell.has_upgrade() => return None,
        ("version", _) => "use --upgrade-to",
        ("membership", _) if !has_membership => "add [membership] to the description and use --nemesis all,membership",
        ("membership", _) if cell.faults.iter().any(|name| name == "membership") => "use more --nodes",
        ("membership", _) => "use --nemesis all,membership",
        (_, "action") => "add an [[action]] to the description",
        _ if fault.is_link_fault() && setting.nodes.len() == 1 => return None,
        _ if fault.is_only_by_name() => "add it to --nemesis",
        _ if fault.is_link_fault() => "set `model.links`",
        _ if fault.is_disk_or_clock_fault() && !setting.claims(fault.name) => {
            "list the ones that the system should tolerate in `survives`"
        }
        _ if fault.is_disk_or_clock_fault() && (fault.within)(setting) => {
            "not available on this host, or not with membership changes; see `temblor doctor`"
        }
        _ if setting.crashes != Crashes::Recover => "set `model.crashes` to \"recover\"",
        _ => "raise `model.faulty`",
    })
}
