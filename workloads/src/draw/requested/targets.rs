//! Resolves the names in `--nemesis` to [`Target`]s: which roles each fault may hit, and which process or links.

use std::collections::BTreeSet;

use crate::draw::requested::selection;
use crate::draw::{DrawError, Wishes};
use crate::faults::{ADMIN, FAULTS, FaultEntry, MEMBERSHIP, VERSION, find};
use crate::plan::{Aim, Ask};
use crate::setting::Setting;

/// A fault that may be drawn for one role.
#[derive(Clone, Debug)]
pub(in crate::draw) struct Target {
    /// The name that asked for the fault, with its complete aim.
    pub name: String,
    pub fault: &'static FaultEntry,
    /// The position of the role in [`Setting::by_role`].
    pub role: usize,
    /// The aim in that name. Without one, the planner chooses.
    pub aim: Option<Aim>,
}

/// The targets to draw from, and the requested names, each of which must have an effect in the run.
pub(in crate::draw) fn choose(setting: &Setting, options: &Wishes) -> Result<(Vec<Target>, Vec<String>), DrawError> {
    let names: Vec<&str> = options.nemesis.iter().map(|name| name.trim()).filter(|name| !name.is_empty()).collect();
    if names.contains(&"none") {
        return match names.as_slice() {
            ["none"] => Ok((Vec::new(), Vec::new())),
            _ => Err(DrawError("--nemesis none can't be combined with faults".to_owned())),
        };
    }

    let mut all_targets = Vec::new();
    let mut requested = Vec::new();
    for name in names {
        let targets = resolve(name, setting, options)?;
        // Nodes that only echo or generate ids need not communicate, so only process faults must have an effect.
        let may_miss = matches!(setting.main_request(), Ask::Echo | Ask::Generate)
            && !targets.iter().all(|target| is_of_processes(target.fault));
        let must_hit = Aim::split(name).0 != "all" && !may_miss;
        if must_hit
            && let Some(target) = targets.first()
            && !requested.contains(&target.name)
        {
            requested.push(target.name.clone());
        }
        all_targets.extend(targets);
    }

    // Membership changes rule out damage to files, because a damaged node and a replaced one could be a majority.
    if !options.beyond_model && all_targets.iter().any(|target| target.fault.class == MEMBERSHIP) {
        all_targets.retain(|target| !target.fault.damages());
        if let Some(name) = requested.iter().find(|name| all_targets.iter().all(|target| target.name != **name)) {
            let what =
                format!("combining {name} with membership changes could destroy the data on a majority of nodes");
            return Err(DrawError(format!("{what}; choose one of them, or add --beyond-model")));
        }
    }
    Ok((all_targets, requested))
}

/// The faults of some targets, each once.
pub(in crate::draw) fn faults_of<'a>(targets: impl Iterator<Item = &'a Target>) -> Vec<&'static FaultEntry> {
    let mut seen = BTreeSet::new();
    targets.map(|target| target.fault).filter(|fault| seen.insert(fault.name)).collect()
}

/// The targets of one name for `--nemesis`, those of the main role first.
fn resolve(text: &str, setting: &Setting, options: &Wishes) -> Result<Vec<Target>, DrawError> {
    if let Some(correction) = corrected_name(text, setting) {
        return Err(DrawError(format!("{text} is not a fault; write {correction}")));
    }
    let (name, aim) = Aim::split(text);
    let aim =
        aim.map(|aim| complete_aim(aim, setting)).transpose().map_err(|why| DrawError(format!("{text}: {why}")))?;
    let full_name = aim.as_ref().map_or(name.to_owned(), |aim| format!("{name}:{aim}"));

    let owners = setting.features.roles.iter().filter(|role| role.actions.iter().any(|action| action == name));
    if aim.is_some() && setting.features.action(name).is_some() && owners.count() < 2 {
        return Err(DrawError(format!("{text}: the description already sets where {name} runs; write {name}")));
    }

    let mut targets = Vec::new();
    let mut refusal = None;
    for (at, of_role) in setting.by_role().iter().enumerate() {
        let role = of_role.features.roles.first();
        if aim.as_ref().zip(role).is_some_and(|(aim, role)| aim.role != role.name) {
            continue;
        }
        let mut faults = selection::resolve_faults(name, of_role, options).unwrap_or_else(|DrawError(why)| {
            let crashes = find(name).is_some_and(FaultEntry::is_crash);
            let protected_role = role.filter(|role| setting.has_roles() && crashes && role.faulty_max == 0);
            refusal.get_or_insert(protected_role.map_or(why, |role| {
                format!(
                    "{full_name} is outside the model: `faulty` does not allow any node of {} to crash; change \
                    it, or add --beyond-model",
                    role.name
                )
            }));
            Vec::new()
        });

        if setting.has_roles() {
            // Even a single node has links, to the other roles.
            faults.retain(|fault| !fault.is_of_links());
            let of_all = selection::resolve_faults(name, setting, options).unwrap_or_default();
            faults.extend(of_all.into_iter().filter(|fault| fault.is_of_links()));
            // Clients are there to be cut off. They crash or stall only on request.
            let are_clients = aim.is_none() && role.is_some_and(|role| role.processes.is_empty());
            faults
                .retain(|fault| !are_clients || fault.is_of_links() || fault.class == "kill" && of_role.faulty_max > 0);
        }

        if let Some(aim) = &aim
            && !faults.is_empty()
        {
            faults.retain(|fault| aim.suits(fault));
            if faults.is_empty() {
                refusal = Some(aim.misfit(name));
            }
        }
        targets.extend(faults.into_iter().map(|fault| Target {
            name: full_name.clone(),
            fault,
            role: at,
            aim: aim.clone(),
        }));
    }

    // The main role is upgraded, unless others are named.
    targets.retain(|target| target.fault.class != VERSION || aim.is_some() || target.role == 0);
    match refusal {
        Some(why) if targets.is_empty() => Err(DrawError(why)),
        _ => Ok(targets),
    }
}

/// The correct form of a name that has a role in the wrong place, or the wrong separators around it.
fn corrected_name(text: &str, setting: &Setting) -> Option<String> {
    let is_role = |name: &str| setting.role(name).is_ok();
    let is_fault = |name: &str| {
        FAULTS.iter().any(|fault| fault.name == name || fault.class == name) || setting.features.action(name).is_some()
    };
    let Some((first, rest)) = text.split_once([':', '=', '@']) else {
        return (is_role(text) && !is_fault(text))
            .then(|| format!("kill:{text} for its nodes, or partition:ROLE/{text} for its links"));
    };

    let splits = rest.match_indices(['-', ':', '+']).map(|(at, _)| (&rest[..at], &rest[at + 1..]));
    match splits.filter(|_| !is_role(rest)).find(|(one, other)| is_role(one) && is_role(other)) {
        Some((one, other)) => Some(format!("{first}:{one}/{other}")),
        None if is_role(first) && !is_fault(first) && is_fault(rest) => Some(format!("{rest}:{first}")),
        None => (is_fault(first) && !text.contains(':')).then(|| format!("{first}:{rest}")),
    }
}

/// The aim, checked, and with its role if it only names a process that a single role has.
fn complete_aim(aim: Aim, setting: &Setting) -> Result<Aim, String> {
    let mut owners = setting.features.roles.iter().filter(|role| role.processes.contains(&aim.role));
    let aim = match (owners.next(), owners.next()) {
        (Some(role), None) if aim == Aim::at(&aim.role) && setting.role(&aim.role).is_err() => {
            Aim { process: Some(aim.role), ..Aim::at(&role.name) }
        }
        _ => aim,
    };
    setting.check_aim(&aim)?;
    let is_alone = aim.peer.as_ref() == Some(&aim.role) && setting.role(&aim.role)?.nodes.len() < 2;
    if is_alone { Err(format!("{} has a single node, so there are no links within it", aim.role)) } else { Ok(aim) }
}

fn is_of_processes(fault: &FaultEntry) -> bool {
    matches!(fault.class, "kill" | "pause" | "clock" | ADMIN | MEMBERSHIP | VERSION)
}
