//! Resolves the names in `--nemesis` and `--workload`, and explains why a system can't have one.
//!
//! A name stands for a fault, a class of faults such as `disk`, an action or `all`. It may have an aim, as in
//! `kill:db`. The fault `bites`, which lists single messages, can't be requested.
//!
//! [`resolve_faults`] finds the faults of a name. The module `targets` adds the roles that they may hit.

use std::collections::BTreeSet;

use crate::draw::{DrawError, Wishes, nearest};
use crate::faults::{ACTION, ADMIN, BITES, FAULTS, FaultEntry, MEMBERSHIP, VERSION, find, matters};
use crate::plan::{Aim, Ask};
use crate::setting::{Action, Crashes, Setting};
use crate::workloads::{self, WORKLOADS, Workload};

/// The actions to draw from: those that were named, or all if `ACTION` (the fault that runs them) or its class was.
pub(in crate::draw) fn actions(setting: &Setting, options: &Wishes) -> Vec<Action> {
    let mut actions = setting.actions.clone();
    actions.retain(|action| options.nemesis.iter().any(|name| selects_action(name.trim(), action, setting)));
    actions
}

/// Whether a name includes an action. If the name has an aim, the action must belong to that role.
fn selects_action(name: &str, action: &Action, setting: &Setting) -> bool {
    let (name, aim) = Aim::split(name);
    ["all", ADMIN, ACTION, &action.name].contains(&name)
        && aim.is_none_or(|aim| setting.role(&aim.role).is_ok_and(|role| role.actions.contains(&action.name)))
}

/// The workload of this name, if it is one of this system's.
pub(in crate::draw) fn workload(name: &str, setting: &Setting) -> Result<&'static Workload, DrawError> {
    if setting.main_request == Ask::Own {
        // `Own` requests have free-form bodies. Some bundled workloads use them, but if the description defines its own
        // `requests`, its workload takes precedence over a bundled one of the same name.
        let bundled = workloads::find(name)
            .filter(|workload_entry| workload_entry.asks == Ask::Own && setting.requests.is_empty());
        return Ok(bundled.unwrap_or_else(|| workloads::own(name)));
    }

    // A workload applies if its main kind of request (`asks`) is the system's.
    let known: Vec<&str> = WORKLOADS.iter().map(|workload| workload.name).collect();
    let workload_entry = workloads::find(name).ok_or_else(|| unknown_error("workload", name, &known))?;
    if workload_entry.asks == setting.main_request {
        return Ok(workload_entry);
    }
    let fit: Vec<&str> = workloads::of(setting.main_request).map(|workload| workload.name).collect();
    let system = &setting.algorithm;
    Err(DrawError(format!("the workload {name} does not apply to {system}, which supports: {}", fit.join(", "))))
}

/// The faults that a name, a class or `all` means, as far as they are possible here.
pub(in crate::draw) fn resolve_faults(
    name: &str,
    setting: &Setting,
    options: &Wishes,
) -> Result<Vec<&'static FaultEntry>, DrawError> {
    let name = if setting.action(name).is_some() { ACTION } else { name };
    let drawn = FAULTS.iter().filter(|fault| fault.name != BITES);
    let matching = drawn.filter(|fault| fault.name == name || is_included_in(fault, name, setting));
    let matching: Vec<&'static FaultEntry> = matching.collect();
    if matching.is_empty() {
        return Err(unknown_error("fault", name, &valid_names(setting)));
    }
    // This fault hits one remote call, such as an HTTP request.
    if name == crate::faults::Call::NAME && !setting.is_real() {
        return Err(DrawError(format!("{name} needs a real system, and {} is not one", setting.algorithm)));
    }

    // Keep the faults that can disturb this system at all.
    let matching: Vec<&'static FaultEntry> = matching.into_iter().filter(|fault| matters(fault, setting)).collect();
    if matching.is_empty() {
        return Err(irrelevant_error(name, setting));
    }

    // Of those, keep the ones that it can have and that are `within` its fault model.
    let mut allowed = matching.clone();
    allowed.retain(|fault| is_possible(fault, setting) && (options.beyond_model || (fault.within)(setting)));
    if allowed.is_empty() && name != "all" {
        return Err(none_allowed_error(name, &matching, setting));
    }
    Ok(allowed)
}

/// Whether the system has the peers, the files and the ability to restart that a fault needs.
fn is_possible(fault: &FaultEntry, setting: &Setting) -> bool {
    let has_peers = setting.nodes.len() > 1 || works_alone(fault, setting);
    let has_files = !matches!(fault.class, "disk" | "io") || setting.stores();
    let restarts = (fault.is_crash() && fault.name != "kill") || matches!(fault.class, MEMBERSHIP | VERSION);
    has_peers && has_files && (!restarts || setting.crashes == Crashes::Recover)
}

/// The error for a name whose faults have nothing to act on in this system.
fn irrelevant_error(name: &str, setting: &Setting) -> DrawError {
    let system = &setting.algorithm;
    let missing = if [ADMIN, ACTION, "shutdown"].contains(&name) {
        "its description has no [[action]]"
    } else if is_of_class(name, MEMBERSHIP) {
        "its description has no [membership]"
    } else {
        let what = format!("{name} would have no effect: {system} nodes send nothing to each other");
        return DrawError(format!("{what}; use kill or pause"));
    };
    let why = if setting.is_real() { missing } else { "it is not a real system" };
    DrawError(format!("{name} is not available for {system}: {why}"))
}

/// The error for a name whose faults are all impossible or outside the model.
fn none_allowed_error(name: &str, faults: &[&FaultEntry], setting: &Setting) -> DrawError {
    if setting.nodes.len() < 2 && needs_peers(name, setting) {
        // Suggest another crash model only if all these faults are crashes. Disk faults count only for real systems.
        let are_crashes = faults.iter().all(|fault| fault.is_crash() && (fault.class != "disk" || setting.is_real()));
        return DrawError(if are_crashes {
            format!("{name} needs at least two nodes, or a model in which all nodes may crash and recover")
        } else {
            format!("{name} needs at least two nodes")
        });
    }
    if faults.iter().any(|fault| is_possible(fault, setting)) {
        outside_model_error(name, setting)
    } else {
        impossible_error(name, setting)
    }
}

/// Whether the class `name`, or `all`, includes a fault. `all` gives a real system the disk and clock faults that it
/// claims to survive, unless this host can't inject them (`unavailable`). Other opt-in faults, such as changes of
/// members or versions, have to be named.
fn is_included_in(fault: &FaultEntry, name: &str, setting: &Setting) -> bool {
    let is_basic = !fault.is_opt_in();
    match (name, setting.is_real()) {
        _ if fault.is_only_by_name() => false,
        ("all", true) if setting.unavailable.iter().any(|class| class == fault.class) => false,
        ("all", true) if fault.is_disk_or_clock_fault() => setting.claims(fault.name),
        ("all", _) => is_basic,
        // The opt-in disk faults need a real system's machines, or only repeat the basic `lose-unsynced`.
        ("disk", false) => fault.class == name && is_basic,
        _ => fault.class == name,
    }
}

/// Whether this is the name of a fault or a class that can't happen to a single node of this system.
pub fn needs_peers(name: &str, setting: &Setting) -> bool {
    let mut matching = FAULTS.iter().filter(|fault| fault.name == name || fault.class == name).peekable();
    matching.peek().is_some() && !matching.any(|fault| works_alone(fault, setting))
}

/// Whether a fault can hit a system of one node. Such a system has no links, and after a crash nothing is left unless
/// the node restarts. `faulty_max` is the number of nodes that the model lets fail.
fn works_alone(fault: &FaultEntry, setting: &Setting) -> bool {
    if fault.is_crash() {
        setting.crashes == Crashes::Recover && setting.faulty_max > 0
    } else {
        matches!(fault.class, "pause" | ADMIN | VERSION) || fault.is_disk_or_clock_fault()
    }
}

/// Whether this is the name of the class, or of one of its faults.
fn is_of_class(name: &str, class: &str) -> bool {
    name == class || find(name).is_some_and(|fault| fault.class == class)
}

/// Everything that `--nemesis` takes, in alphabetical order.
fn valid_names(setting: &Setting) -> Vec<&str> {
    let names = FAULTS
        .iter()
        .filter(|fault| fault.name != BITES && (![ADMIN, MEMBERSHIP].contains(&fault.class) || matters(fault, setting)))
        .flat_map(|fault| [fault.name, fault.class])
        .chain(setting.actions.iter().map(|action| action.name.as_str()))
        .chain(["none", "all"]);
    names.collect::<BTreeSet<_>>().into_iter().collect()
}

/// The error for a fault outside the system's model, with the ways to allow it.
fn outside_model_error(name: &str, setting: &Setting) -> DrawError {
    if let Some(members_min) = setting.min_members()
        && is_of_class(name, MEMBERSHIP)
    {
        // Replacing a node takes three, because the others must be a majority to remove it. Other changes need one
        // spare member. For the whole class, either is enough.
        let min = match name {
            "replace" => 3,
            MEMBERSHIP => 3.min(members_min + 1),
            _ => members_min + 1,
        };
        return DrawError(format!("{name} needs at least {min} nodes, so that {} keeps a quorum", setting.algorithm));
    }

    // `over` is the protocol below the algorithm, such as `best-effort`.
    let over = setting.over.as_ref().map_or(String::new(), |over| format!(" over {over}"));
    let claim = if name == "downgrade" {
        ", or `upgrade.downgrade = true` to its description".to_owned()
    } else if setting.is_real() && find(name).is_some_and(FaultEntry::damages) {
        format!(", or \"{name}\" to `survives` in its description")
    } else {
        String::new()
    };
    DrawError(format!(
        "{name} is outside the system model of {}{over}, which does not claim to tolerate it; \
         add --beyond-model to inject it anyway{claim}",
        setting.algorithm
    ))
}

/// The error for a fault that needs files or restarts, which the system lacks.
fn impossible_error(name: &str, setting: &Setting) -> DrawError {
    let system = &setting.algorithm;
    let needs_no_restart =
        find(name).is_some_and(|fault| !fault.is_crash() && ![MEMBERSHIP, VERSION].contains(&fault.class));
    DrawError(if setting.crashes == Crashes::Recover || needs_no_restart {
        format!("{name} would have no effect: {system} nodes store nothing")
    } else {
        format!("{name} is not available: {system} nodes don't restart after a crash")
    })
}

fn unknown_error(what: &str, name: &str, known: &[&str]) -> DrawError {
    let hint = nearest(name, known.iter().copied()).map_or(String::new(), |known| format!("; did you mean {known}?"));
    DrawError(format!("unknown {what} {name}{hint} (known: {})", known.join(", ")))
}
