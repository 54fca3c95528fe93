//! Checks that a plan fits the roles of its system: requests go to adapters, and faults hit what they aim at.

use super::{Flaw, Place};
use crate::faults::traits::{AT_FILE, ON_LINKS};
use crate::faults::{Response, find, name_of};
use crate::plan::{Aim, Call, Fault, IoPoint, Kind, LEADER, Plan, check_pattern};
use crate::setting::{Crashes, RoleSetting, Setting};

/// Checks every entry.
pub(super) fn check(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    if setting.has_roles() {
        check_nodes(plan, setting).map_err(|what| Place::Whole("nodes").flaw(what))?;
        let serving = setting.serving();
        if let Some(at) = plan.operations.iter().position(|operation| !serving.contains(&operation.node)) {
            let (node, serving) = (&plan.operations[at].node, serving.join(", "));
            return Err(Place::Operation(at).flaw(format!("{node} has no adapter; requests go to {serving}")));
        }
    }
    for (at, fault) in plan.faults.iter().enumerate() {
        let checked = fault.on.as_ref().map_or(Ok(()), |aim| check_aim(fault, aim, setting));
        checked.and_then(|()| check_role(plan, fault, setting)).map_err(|what| Place::Fault(at).flaw(what))?;
    }
    Ok(())
}

fn check_nodes(plan: &Plan, setting: &Setting) -> Result<(), String> {
    let (system, roles) = (&setting.algorithm, &setting.features.roles);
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
    let (kind, name) = (&fault.fault, name_of(&fault.fault));
    check_details(kind, aim, setting)?;
    if aim.role.is_empty()
        && (aim.file.is_some() || !aim.ports.is_empty() || aim.at.is_some())
        && aim.process.is_none()
        && aim.peer.is_none()
    {
        return Ok(());
    }
    setting.check_aim(aim)?;
    if !find(name).is_some_and(|entry| aim.suits(entry)) {
        return Err(aim.misfit(name));
    }
    let has = |role: &RoleSetting, node: &str| role.nodes.iter().any(|its| its == node);
    let (role, peer) = (setting.role(&aim.role)?, aim.peer.as_ref().map(|peer| setting.role(peer)).transpose()?);
    if let Some(node) = kind.victims().into_iter().chain(kind.target()).find(|node| *node != LEADER && !has(role, node))
    {
        return Err(format!("the fault targets {aim}, but {node} has a different role"));
    }
    let joins = |from: &str, to: &str| has(role, from) && peer.is_none_or(|peer| has(peer, to));
    match kind.links().iter().find(|(from, to)| !joins(from, to) && !joins(to, from)) {
        Some((from, to)) => {
            Err(format!("the fault targets {aim}, which does not include the link from {from} to {to}"))
        }
        None => Ok(()),
    }
}

/// Checks the file and the ports of an aim.
fn check_details(kind: &Kind, aim: &Aim, setting: &Setting) -> Result<(), String> {
    let name = name_of(kind);
    check_pattern(aim.file.as_deref())?;
    aim.at.as_ref().map_or(Ok(()), |at| check_call(kind, at))?;
    match (&aim.file, aim.ports.as_slice()) {
        (None, []) => Ok(()),
        _ if !setting.is_real() => {
            Err(format!("targeting a file or ports needs a real system, and {} is not one", setting.algorithm))
        }
        (Some(_), _) if !kind.has(AT_FILE) => {
            Err(format!("{name} can't target a file; torn-write, truncate-tail and bitflip can"))
        }
        (Some(_), _) if !kind.damages() => Err(format!("{name} takes its file in its own parameters, not under `on`")),
        (_, [_, ..]) if !kind.has(ON_LINKS) || matches!(kind, Kind::Bites { .. }) => {
            Err(format!("{name} can't be limited to ports; only network faults other than bites can"))
        }
        _ => Ok(()),
    }
}

/// Checks that the role of a fault's node has the commands for it.
/// An error at a single call.
fn check_call(kind: &Kind, at: &IoPoint) -> Result<(), String> {
    at.check()?;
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

fn check_role(plan: &Plan, fault: &Fault, setting: &Setting) -> Result<(), String> {
    let (kind, roles) = (&fault.fault, &setting.features.roles);
    let stays_up = |(caller, _): &&(String, String)| {
        setting.crashes != Crashes::Recover
            || roles.iter().any(|role| role.nodes.contains(caller) && role.faulty_max == 0)
    };
    let kills = kind.remote_call().is_some_and(|call| call.caller == Response::Kill) && !plan.beyond_model;
    if let Some((caller, _)) = kind.links().iter().filter(|_| kills).find(stays_up) {
        return Err(format!(
            "the model does not allow {caller} to crash and restart; change `faulty`, or set beyond_model"
        ));
    }
    let by_aim = || roles.iter().find(|role| fault.on.as_ref().is_some_and(|aim| aim.role == role.name));
    let by_node = roles.iter().find(|role| role.nodes.iter().any(|node| Some(&**node) == kind.target()));
    let role = by_node.or_else(by_aim).or(roles.first());
    match (kind, role) {
        (Kind::Action { name, .. }, Some(role)) if !role.actions.contains(name) => {
            Err(format!("{name} is not an action of the role {}", role.name))
        }
        (kind, role) if kind.changes_members() && role.is_none_or(|role| role.min_members.is_none()) => {
            Err(format!("{} needs [membership] in the description, for the role of its node", name_of(kind)))
        }
        (kind, _) if kind.changes_members() && !plan.faulty.is_empty() => {
            Err("membership changes need the other nodes, so no node may stay faulty".to_owned())
        }
        (Kind::Join { node }, Some(role)) => {
            let (spares, least) = (plan.spares(), role.min_members.unwrap_or(0));
            let members = role.nodes.iter().filter(|node| !spares.contains(node)).count();
            let what =
                || format!("without {node} and the other spares, {members} members are left; {least} are needed");
            if members < least { Err(what()) } else { Ok(()) }
        }
        _ => Ok(()),
    }
}
