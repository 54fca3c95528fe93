//! What the faults that a person named may hit: which roles, and perhaps which process or which links.

use crate::draw::requested::selection;
use crate::draw::{DrawError, Wishes};
use crate::faults::{FAULTS, FaultEntry, VERSION, find};
use crate::plan::Aim;
use crate::setting::Setting;

/// A fault that may be drawn for one role.
#[derive(Clone, Debug)]
pub(in crate::draw) struct Target {
    /// The name that asked for it, with its whole aim.
    pub name: String,
    pub fault: &'static FaultEntry,
    /// The position of the role in [`Setting::by_role`].
    pub role: usize,
    /// The aim in that name. Without one, the planner chooses.
    pub aim: Option<Aim>,
}

/// The targets of one name for `--nemesis`, those of the main role first.
pub(in crate::draw) fn meant(text: &str, setting: &Setting, wishes: &Wishes) -> Result<Vec<Target>, DrawError> {
    if let Some(meant) = rephrased(text, setting) {
        return Err(DrawError(format!("{text} is not a fault; write {meant}")));
    }
    let (name, aim) = Aim::split(text);
    let aim = aim.map(|aim| completed(aim, setting)).transpose().map_err(|why| DrawError(format!("{text}: {why}")))?;
    let whole_name = aim.as_ref().map_or(name.to_owned(), |aim| format!("{name}:{aim}"));
    let owners = setting.features.roles.iter().filter(|role| role.actions.iter().any(|action| action == name));
    if aim.is_some() && setting.features.action(name).is_some() && owners.count() < 2 {
        return Err(DrawError(format!("{text}: the description already sets where {name} runs; write {name}")));
    }
    let (mut targets, mut refusal) = (Vec::new(), None);
    for (at, of_role) in setting.by_role().iter().enumerate() {
        let role = of_role.features.roles.first();
        if aim.as_ref().zip(role).is_some_and(|(aim, role)| aim.role != role.name) {
            continue;
        }
        let mut faults = selection::meant(name, of_role, wishes).unwrap_or_else(|DrawError(why)| {
            let crashes = find(name).is_some_and(FaultEntry::ends_lives);
            let place = role.filter(|role| setting.has_roles() && crashes && role.faulty_max == 0);
            refusal.get_or_insert(place.map_or(why, |role| {
                format!(
                    "{whole_name} is outside the model: `faulty` does not allow any node of {} to crash; change \
                    it, or add --beyond-model",
                    role.name
                )
            }));
            Vec::new()
        });
        if setting.has_roles() {
            // Even a single node has links, to the other roles.
            faults.retain(|fault| !fault.is_of_links());
            let of_all = selection::meant(name, setting, wishes).unwrap_or_default();
            faults.extend(of_all.into_iter().filter(|fault| fault.is_of_links()));
            // Clients are there to be cut off. They crash or stall only on request.
            let are_clients = aim.is_none() && role.is_some_and(|role| role.processes.is_empty());
            faults
                .retain(|fault| !are_clients || fault.is_of_links() || fault.class == "kill" && of_role.faulty_max > 0);
        }
        if let Some(aim) = aim.as_ref().filter(|_| !faults.is_empty()) {
            faults.retain(|fault| aim.suits(fault));
            refusal = faults.is_empty().then(|| aim.misfit(name)).or(refusal);
        }
        targets.extend(faults.into_iter().map(|fault| Target {
            name: whole_name.clone(),
            fault,
            role: at,
            aim: aim.clone(),
        }));
    }
    // The main role is upgraded, unless others are named.
    targets.retain(|target| target.fault.class != VERSION || aim.is_some() || target.role == 0);
    refusal.filter(|_| targets.is_empty()).map_or(Ok(targets), |why| Err(DrawError(why)))
}

/// The right form of a name that has a role in the wrong place, or the wrong signs around it.
fn rephrased(text: &str, setting: &Setting) -> Option<String> {
    let is_role = |name: &str| setting.role(name).is_ok();
    let is_fault = |name: &str| {
        FAULTS.iter().any(|fault| fault.name == name || fault.class == name) || setting.features.action(name).is_some()
    };
    let Some((first, rest)) = text.split_once([':', '=', '@']) else {
        return (is_role(text) && !is_fault(text))
            .then(|| format!("kill:{text} for its nodes, or partition:ROLE/{text} for its links"));
    };
    let signs = rest.match_indices(['-', ':', '+']).map(|(at, _)| (&rest[..at], &rest[at + 1..]));
    match signs.filter(|_| !is_role(rest)).find(|(one, other)| is_role(one) && is_role(other)) {
        Some((one, other)) => Some(format!("{first}:{one}/{other}")),
        None if is_role(first) && !is_fault(first) && is_fault(rest) => Some(format!("{rest}:{first}")),
        None => (is_fault(first) && !text.contains(':')).then(|| format!("{first}:{rest}")),
    }
}

/// The aim, checked, and with its role if it only names a process that a single role has.
fn completed(aim: Aim, setting: &Setting) -> Result<Aim, String> {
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
