//! Resolves the names in `--nemesis` to [`AllowedFault`]s: which roles each fault may hit, and which process or links.

use std::collections::BTreeSet;

use crate::draw::requested::selection;
use crate::draw::{DrawError, Wishes};
use crate::faults::{ADMIN, FAULTS, FaultEntry, MEMBERSHIP, VERSION, find};
use crate::plan::{Aim, Ask};
use crate::setting::Setting;

/// A kind of fault that the user allows for one role.
#[derive(Clone, Debug)]
pub(in crate::draw) struct AllowedFault {
    /// The name in `--nemesis` that allowed the fault, with its complete aim: `kill:db`.
    pub name: String,
    pub fault: &'static FaultEntry,
    /// The position of the role in [`Setting::by_role`].
    pub role: usize,
    /// The aim in that name. Without one, the planner chooses.
    pub aim: Option<Aim>,
}

/// Returns the allowed faults, and the names that the user requested, each of which must have an effect in the run.
pub(in crate::draw) fn choose(
    setting: &Setting,
    options: &Wishes,
) -> Result<(Vec<AllowedFault>, Vec<String>), DrawError> {
    let names: Vec<&str> = options.nemesis.iter().map(|name| name.trim()).filter(|name| !name.is_empty()).collect();
    if names.contains(&"none") {
        return match names.as_slice() {
            ["none"] => Ok((Vec::new(), Vec::new())),
            _ => Err(DrawError("--nemesis none can't be combined with faults".to_owned())),
        };
    }

    let mut all_allowed = Vec::new();
    let mut requested = Vec::new();
    for name in names {
        let allowed_faults = resolve(name, setting, options)?;
        // Nodes that only echo or generate ids need not communicate, so only process faults must have an effect.
        let may_miss = matches!(setting.main_request, Ask::Echo | Ask::Generate)
            && !allowed_faults.iter().all(|allowed| is_process_fault(allowed.fault));
        let must_hit = Aim::split(name).0 != "all" && !may_miss;
        if must_hit
            && let Some(allowed) = allowed_faults.first()
            && !requested.contains(&allowed.name)
        {
            requested.push(allowed.name.clone());
        }
        all_allowed.extend(allowed_faults);
    }

    // Membership changes rule out damage to files, because a damaged node and a replaced one could be a majority.
    if !options.beyond_model && all_allowed.iter().any(|allowed| allowed.fault.class == MEMBERSHIP) {
        all_allowed.retain(|allowed| !allowed.fault.damages());
        if let Some(name) = requested.iter().find(|name| all_allowed.iter().all(|allowed| allowed.name != **name)) {
            let what =
                format!("combining {name} with membership changes could destroy the data on a majority of nodes");
            return Err(DrawError(format!("{what}; choose one of them, or add --beyond-model")));
        }
    }
    Ok((all_allowed, requested))
}

/// The distinct kinds of fault among these.
pub(in crate::draw) fn distinct_kinds<'a>(
    allowed_faults: impl Iterator<Item = &'a AllowedFault>,
) -> Vec<&'static FaultEntry> {
    let mut seen = BTreeSet::new();
    allowed_faults.map(|allowed| allowed.fault).filter(|fault| seen.insert(fault.name)).collect()
}

/// The faults that one name in `--nemesis` allows, in the order of the roles.
fn resolve(text: &str, setting: &Setting, options: &Wishes) -> Result<Vec<AllowedFault>, DrawError> {
    if let Some(correction) = corrected_name(text, setting) {
        return Err(DrawError(format!("{text} is not a fault; write {correction}")));
    }
    let (name, aim) = Aim::split(text);
    let aim =
        aim.map(|aim| complete_aim(aim, setting)).transpose().map_err(|why| DrawError(format!("{text}: {why}")))?;
    let full_name = aim.as_ref().map_or(name.to_owned(), |aim| format!("{name}:{aim}"));

    // An action needs an aim only if several roles have it.
    let roles_with_action = setting.roles.iter().filter(|role| role.actions.iter().any(|action| action == name));
    if aim.is_some() && setting.action(name).is_some() && roles_with_action.count() < 2 {
        return Err(DrawError(format!("{text}: the description already sets where {name} runs; write {name}")));
    }

    // Resolve the name for each role. An error is reported only if no role can have the fault.
    let mut allowed_faults = Vec::new();
    let mut error = None;
    for (role_index, role_setting) in setting.by_role().iter().enumerate() {
        let role = role_setting.roles.first();
        if aim.as_ref().zip(role).is_some_and(|(aim, role)| aim.role != role.name) {
            continue;
        }
        let mut faults = selection::resolve_faults(name, role_setting, options).unwrap_or_else(|DrawError(why)| {
            let crashes = find(name).is_some_and(FaultEntry::is_crash);
            let protected_role = role.filter(|role| setting.has_roles() && crashes && role.faulty_max == 0);
            error.get_or_insert(protected_role.map_or(why, |role| {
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
            faults.retain(|fault| !fault.is_link_fault());
            let system_faults = selection::resolve_faults(name, setting, options).unwrap_or_default();
            faults.extend(system_faults.into_iter().filter(|fault| fault.is_link_fault()));
            // A role without processes consists of clients, which get link faults. Unless the name is aimed at them,
            // their only other faults are the kills that the model allows.
            let are_clients = aim.is_none() && role.is_some_and(|role| role.processes.is_empty());
            faults.retain(|fault| {
                !are_clients || fault.is_link_fault() || fault.class == "kill" && role_setting.faulty_max > 0
            });
        }

        if let Some(aim) = &aim
            && !faults.is_empty()
        {
            faults.retain(|fault| aim.suits(fault));
            if faults.is_empty() {
                error = Some(aim.misfit(name));
            }
        }
        allowed_faults.extend(faults.into_iter().map(|fault| AllowedFault {
            name: full_name.clone(),
            fault,
            role: role_index,
            aim: aim.clone(),
        }));
    }

    // The main role is upgraded, unless others are named.
    allowed_faults.retain(|allowed| allowed.fault.class != VERSION || aim.is_some() || allowed.role == 0);
    match error {
        Some(why) if allowed_faults.is_empty() => Err(DrawError(why)),
        _ => Ok(allowed_faults),
    }
}

/// Suggests the correct form of a misspelt name, such as `kill:db` for `db:kill` or `kill=db`. `None` if the name has
/// no such mistake.
fn corrected_name(text: &str, setting: &Setting) -> Option<String> {
    let is_role = |name: &str| setting.role(name).is_ok();
    let is_fault = |name: &str| {
        FAULTS.iter().any(|fault| fault.name == name || fault.class == name) || setting.action(name).is_some()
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

/// Checks an aim, and adds the role if it names only a process: `patroni` becomes `db.patroni`.
fn complete_aim(aim: Aim, setting: &Setting) -> Result<Aim, String> {
    let mut owners = setting.roles.iter().filter(|role| role.processes.contains(&aim.role));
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

fn is_process_fault(fault: &FaultEntry) -> bool {
    matches!(fault.class, "kill" | "pause" | "clock" | ADMIN | MEMBERSHIP | VERSION)
}
