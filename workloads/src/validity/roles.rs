//! Checks that a plan fits the roles of its system.
//!
//! Requests must go to nodes with an adapter. A fault must match its [`Aim`], which is the plan's key `on`.

use super::{Flaw, Place};
use crate::faults::traits::{AT_FILE, ON_LINKS};
use crate::faults::{Response, find, name_of};
use crate::plan::{Aim, Call, Fault, IoPoint, Kind, LEADER, Plan, check_pattern};
use crate::setting::{Crashes, RoleSetting, Setting};

/// Checks every entry.
pub(super) fn check(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    if setting.has_roles() {
        check_nodes(plan, setting).map_err(|what| Place::Whole("nodes").flaw(what))?;
        let serving = setting.serving_nodes();
        if let Some(at) = plan.operations.iter().position(|operation| !serving.contains(&operation.node)) {
            let node = &plan.operations[at].node;
            let serving = serving.join(", ");
            return Err(Place::Operation(at).flaw(format!("{node} has no adapter; requests go to {serving}")));
        }
    }

    for (at, fault) in plan.faults.iter().enumerate() {
        check_fault(plan, fault, setting).map_err(|what| Place::Fault(at).flaw(what))?;
    }
    Ok(())
}

fn check_fault(plan: &Plan, fault: &Fault, setting: &Setting) -> Result<(), String> {
    if let Some(aim) = &fault.on {
        check_aim(fault, aim, setting)?;
    }
    // `beyond_model` allows faults that the system does not claim to tolerate.
    if !plan.beyond_model {
        check_killed_callers(&fault.fault, setting)?;
    }
    check_role(plan, fault, setting)
}

/// Checks that each node has a role, and each role a node.
fn check_nodes(plan: &Plan, setting: &Setting) -> Result<(), String> {
    // `algorithm` holds the name of the system, even of a real one.
    let system = &setting.algorithm;
    let roles = &setting.roles;
    if let Some(node) = plan.nodes.iter().find(|node| roles.iter().all(|role| !role.nodes.contains(node))) {
        let names: Vec<&str> = roles.iter().map(|role| &*role.name).collect();
        return Err(format!("{node} has none of the roles of {system} ({})", names.join(", ")));
    }
    match roles.iter().find(|role| !role.nodes.iter().any(|node| plan.nodes.contains(node))) {
        Some(role) => Err(format!("{system} needs a node with the role {}", role.name)),
        None => Ok(()),
    }
}

fn check_aim(fault: &Fault, aim: &Aim, setting: &Setting) -> Result<(), String> {
    let kind = &fault.fault;
    let name = name_of(kind);
    check_file_call_and_ports(kind, aim, setting)?;

    // An aim with only a file, ports or a call needs no role.
    let has_details = aim.file.is_some() || !aim.ports.is_empty() || aim.at.is_some();
    if has_details && aim.role.is_empty() && aim.process.is_none() && aim.peer.is_none() {
        return Ok(());
    }

    // The system must have what the aim names. The fault's entry in the table of faults says whether it can be aimed at
    // a process or a peer, and `misfit` words the error.
    setting.check_aim(aim)?;
    if !find(name).is_some_and(|entry| aim.suits(entry)) {
        return Err(aim.misfit(name));
    }

    // The aim must cover the nodes that the fault kills (`victims`) or otherwise affects (`target`), and its links.
    // `LEADER` means whichever node leads when the fault is due, so it can't be checked here.
    let role = setting.role(&aim.role)?;
    let peer = aim.peer.as_ref().map(|peer| setting.role(peer)).transpose()?;
    if let Some(node) =
        kind.victims().into_iter().chain(kind.target()).find(|node| *node != LEADER && !has_node(role, node))
    {
        return Err(format!("the fault targets {aim}, but {node} has a different role"));
    }
    let is_aimed_link = |from: &str, to: &str| has_node(role, from) && peer.is_none_or(|peer| has_node(peer, to));
    match kind.links().iter().find(|(from, to)| !is_aimed_link(from, to) && !is_aimed_link(to, from)) {
        Some((from, to)) => {
            Err(format!("the fault targets {aim}, which does not include the link from {from} to {to}"))
        }
        None => Ok(()),
    }
}

/// Checks the file, the disk call and the ports of an aim.
fn check_file_call_and_ports(kind: &Kind, aim: &Aim, setting: &Setting) -> Result<(), String> {
    let name = name_of(kind);
    check_pattern(aim.file.as_deref())?;
    if let Some(at) = &aim.at {
        check_call(kind, at)?;
    }

    // `AT_FILE` faults can hit a single file. Those that corrupt it (`damages`) name it in the aim.
    match (&aim.file, aim.ports.as_slice()) {
        (None, []) => Ok(()),
        _ if !setting.is_real() => {
            Err(format!("targeting a file or ports needs a real system, and {} is not one", setting.algorithm))
        }
        (Some(_), _) if !kind.has(AT_FILE) => {
            Err(format!("{name} can't target a file; torn-write, truncate-tail and bitflip can"))
        }
        (Some(_), _) if !kind.damages() => Err(format!("{name} takes its file in its own parameters, not under `on`")),
        // `Bites` lists the individual messages that it drops, duplicates or delays.
        (_, [_, ..]) if !kind.has(ON_LINKS) || matches!(kind, Kind::Bites { .. }) => {
            Err(format!("{name} can't be limited to ports; only network faults other than bites can"))
        }
        _ => Ok(()),
    }
}

/// Checks a disk error that is limited to a single call.
fn check_call(kind: &Kind, at: &IoPoint) -> Result<(), String> {
    at.check()?;
    // `after` would let the call take effect first. The patterns require the default of each parameter but `node`.
    match kind {
        _ if at.after => Err("`after` is not allowed under `on`, because a failed call has no effect".to_owned()),
        Kind::DiskFull { free_bytes: 0, .. } => match at.call {
            Call::Write | Call::Create | Call::Mkdir | Call::Allocate => Ok(()),
            call => Err(format!("{} needs no disk space; use write, create, mkdir or allocate", call.name())),
        },
        Kind::FsyncError { count: None, file: None, .. } => Ok(()),
        _ => {
            Err("only disk-full and fsync-error can target a call, and then `node` must be their only parameter"
                .to_owned())
        }
    }
}

/// Checks that a fault which kills the callers of a remote call hits only nodes that may crash and restart.
fn check_killed_callers(kind: &Kind, setting: &Setting) -> Result<(), String> {
    // `call.caller` says what happens to the caller.
    if kind.remote_call().is_none_or(|call| call.caller != Response::Kill) {
        return Ok(());
    }

    for (caller, _) in kind.links() {
        // `faulty_max` is how many of the role's nodes may fail.
        let never_crashes = setting.roles.iter().any(|role| has_node(role, caller) && role.faulty_max == 0);
        if setting.crashes != Crashes::Recover || never_crashes {
            return Err(format!(
                "the model does not allow {caller} to crash and restart; change `faulty`, or set beyond_model"
            ));
        }
    }
    Ok(())
}

/// Checks that the role of a fault's node supports its action or membership change.
fn check_role(plan: &Plan, fault: &Fault, setting: &Setting) -> Result<(), String> {
    let kind = &fault.fault;
    let roles = &setting.roles;
    // The node may be `leader`. Then the aim decides, or else the first role, which is the main one.
    let by_node = roles.iter().find(|role| kind.target().is_some_and(|node| has_node(role, node)));
    let by_aim = roles.iter().find(|role| fault.on.as_ref().is_some_and(|aim| aim.role == role.name));
    let role = by_node.or(by_aim).or(roles.first());

    match (kind, role) {
        (Kind::Action { name, .. }, Some(role)) if !role.actions.contains(name) => {
            Err(format!("{name} is not an action of the role {}", role.name))
        }
        // A role has `min_members` only if its members can change.
        (kind, role) if kind.changes_members() && role.is_none_or(|role| role.min_members.is_none()) => {
            Err(format!("{} needs [membership] in the description, for the role of its node", name_of(kind)))
        }
        // `plan.faulty` lists the nodes that stay down or cut off after all other faults are healed.
        (kind, _) if kind.changes_members() && !plan.faulty.is_empty() => {
            Err("membership changes need the other nodes, so no node may stay faulty".to_owned())
        }
        (Kind::Join { node }, Some(role)) => {
            // The cluster starts without its spares, the nodes that join later.
            let spares = plan.spares();
            let least = role.min_members.unwrap_or(0);
            let members = role.nodes.iter().filter(|node| !spares.contains(node)).count();
            if members >= least {
                return Ok(());
            }
            Err(format!("without {node} and the other spares, {members} members are left; {least} are needed"))
        }
        _ => Ok(()),
    }
}

fn has_node(role: &RoleSetting, node: &str) -> bool {
    role.nodes.iter().any(|member| member == node)
}
