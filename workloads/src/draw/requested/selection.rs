//! The choice: which faults a person named, and whether the system's model allows them.

use std::collections::BTreeSet;

use crate::draw::requested::targets::{self, Target};
use crate::draw::{DrawError, Wishes, nearest};
use crate::faults::{ACTION, ADMIN, BITES, FAULTS, FaultEntry, MEMBERSHIP, VERSION, find, matters};
use crate::plan::{Aim, Ask};
use crate::setting::{Action, Crashes, Setting};
use crate::workloads::{self, WORKLOADS, Workload};

/// The faults to draw from, each with what it may hit, and which of them (as they were named) have to bite.
pub(in crate::draw) fn choose(setting: &Setting, wishes: &Wishes) -> Result<(Vec<Target>, Vec<String>), DrawError> {
    let names: Vec<&str> = wishes.nemesis.iter().map(|name| name.trim()).filter(|name| !name.is_empty()).collect();
    if names.contains(&"none") {
        return match names.as_slice() {
            ["none"] => Ok((Vec::new(), Vec::new())),
            _ => Err(DrawError("--nemesis none can't be combined with faults".to_owned())),
        };
    }
    let (mut chosen, mut requested) = (Vec::new(), Vec::new());
    for name in names {
        let targets = targets::meant(name, setting, wishes)?;
        // Of somebody else's nodes nobody knows whether they speak with each other where they need not.
        let may_be_idle = matches!(setting.asks, Ask::Echo | Ask::Generate)
            && !targets.iter().all(|target| is_of_processes(target.fault));
        let name = targets.first().map(|target| &target.name).filter(|_| Aim::split(name).0 != "all" && !may_be_idle);
        requested.extend(name.filter(|name| !requested.contains(*name)).cloned());
        chosen.extend(targets);
    }
    // A damaged node and a replaced one could be a majority.
    if !wishes.beyond_model && chosen.iter().any(|target| target.fault.class == MEMBERSHIP) {
        chosen.retain(|target| !target.fault.damages());
        if let Some(name) = requested.iter().find(|name| chosen.iter().all(|target| target.name != **name)) {
            let what =
                format!("combining {name} with membership changes could destroy the data on a majority of nodes");
            return Err(DrawError(format!("{what}; choose one of them, or add --beyond-model")));
        }
    }
    Ok((chosen, requested))
}

/// The faults of some targets, each once.
pub(in crate::draw) fn faults_of<'a>(targets: impl Iterator<Item = &'a Target>) -> Vec<&'static FaultEntry> {
    let mut seen = BTreeSet::new();
    targets.map(|target| target.fault).filter(|fault| seen.insert(fault.name)).collect()
}

/// The actions to draw from: those that were named, or all if their fault or class was.
pub(in crate::draw) fn actions(setting: &Setting, wishes: &Wishes) -> Vec<Action> {
    let is_named = |action: &&Action| {
        let is_its = |aim: Aim| setting.role(&aim.role).is_ok_and(|role| role.actions.contains(&action.name));
        let mut named = wishes.nemesis.iter().map(|name| Aim::split(name.trim()));
        named.any(|(name, aim)| ["all", ADMIN, ACTION, &action.name].contains(&name) && aim.is_none_or(is_its))
    };
    setting.features.actions.iter().filter(is_named).cloned().collect()
}

/// The workload of this name, if it is one of this system's.
pub(in crate::draw) fn workload(name: &str, setting: &Setting) -> Result<&'static Workload, DrawError> {
    if setting.asks == Ask::Own {
        // A description's own workload has requests, and hides a bundled one with its name.
        let bundled = workloads::find(name).filter(|of| of.asks == Ask::Own && setting.features.requests.is_empty());
        return Ok(bundled.unwrap_or_else(|| workloads::own(name)));
    }
    let known: Vec<&str> = WORKLOADS.iter().map(|workload| workload.name).collect();
    let found = workloads::find(name).ok_or_else(|| unknown("workload", name, &known))?;
    if found.asks == setting.asks {
        return Ok(found);
    }
    let fit: Vec<&str> = workloads::of(setting.asks).map(|workload| workload.name).collect();
    let system = &setting.algorithm;
    Err(DrawError(format!("the workload {name} does not apply to {system}, which supports: {}", fit.join(", "))))
}

/// The faults that a name, a class or `all` means, as far as they are possible here.
pub(in crate::draw) fn meant(
    name: &str,
    setting: &Setting,
    wishes: &Wishes,
) -> Result<Vec<&'static FaultEntry>, DrawError> {
    let possible = |fault: &FaultEntry| {
        let enough = setting.nodes.len() > 1 || works_alone(fault, setting);
        let has_files = !matches!(fault.class, "disk" | "io") || setting.stores();
        let restarts = fault.ends_lives() && fault.name != "kill" || matches!(fault.class, MEMBERSHIP | VERSION);
        enough && has_files && (!restarts || setting.crashes == Crashes::Recover)
    };
    let name = if setting.features.action(name).is_some() { ACTION } else { name };
    let drawn = FAULTS.iter().filter(|fault| fault.name != BITES);
    let meant = drawn.filter(|fault| fault.name == name || is_among(fault, name, setting));
    let meant: Vec<&'static FaultEntry> = meant.collect();
    if meant.is_empty() {
        return Err(unknown("fault", name, &nameable(setting)));
    }
    if name == crate::faults::Call::NAME && !setting.is_real() {
        return Err(DrawError(format!("{name} needs a real system, and {} is not one", setting.algorithm)));
    }
    let meant: Vec<&'static FaultEntry> = meant.into_iter().filter(|fault| matters(fault, setting)).collect();
    if meant.is_empty() {
        let system = &setting.algorithm;
        if [ADMIN, ACTION, "shutdown"].contains(&name) {
            let why = if setting.is_real() { "its description has no [[action]]" } else { "it is not a real system" };
            return Err(DrawError(format!("{name} is not available for {system}: {why}")));
        }
        if is_of_class(name, MEMBERSHIP) {
            let why = if setting.is_real() { "its description has no [membership]" } else { "it is not a real system" };
            return Err(DrawError(format!("{name} is not available for {system}: {why}")));
        }
        let what = format!("{name} would have no effect: {system} nodes send nothing to each other");
        return Err(DrawError(format!("{what}; use kill or pause")));
    }
    let allowed = |fault: &&FaultEntry| possible(fault) && (wishes.beyond_model || (fault.within)(setting));
    let within: Vec<&'static FaultEntry> = meant.iter().copied().filter(allowed).collect();
    if !within.is_empty() || name == "all" {
        return Ok(within);
    }
    let is_any_possible = meant.iter().copied().any(possible);
    let alone = setting.nodes.len() < 2 && needs_peers(name, setting);
    Err(match alone {
        true if meant.iter().all(|fault| fault.ends_lives() && (fault.class != "disk" || setting.is_real())) => {
            DrawError(format!("{name} needs at least two nodes, or a model in which all nodes may crash and recover"))
        }
        true => DrawError(format!("{name} needs at least two nodes")),
        false if is_any_possible => outside(name, setting),
        false => impossible(name, setting),
    })
}

/// Whether a class or `all` includes a fault. A real system gets what it claims to survive, and any other what every executor has.
fn is_among(fault: &FaultEntry, name: &str, setting: &Setting) -> bool {
    let is_basic = !fault.is_opt_in();
    match (name, setting.is_real()) {
        _ if fault.is_added() => false,
        ("all", true) if fault.is_of_machines() => {
            setting.claims(fault.name) && !setting.features.unavailable.iter().any(|class| class == fault.class)
        }
        ("all", _) => is_basic,
        ("disk", false) => fault.class == name && is_basic,
        _ => fault.class == name,
    }
}

/// Whether this is the name of a fault or a class that can't happen to a single node of this system.
pub fn needs_peers(name: &str, setting: &Setting) -> bool {
    let mut meant = FAULTS.iter().filter(|fault| fault.name == name || fault.class == name).peekable();
    meant.peek().is_some() && !meant.any(|fault| works_alone(fault, setting))
}

/// A single node has no links, and nothing is left to judge unless it comes back.
fn works_alone(fault: &FaultEntry, setting: &Setting) -> bool {
    match fault.ends_lives() {
        true => setting.crashes == Crashes::Recover && setting.faulty_max > 0,
        false => matches!(fault.class, "pause" | ADMIN | VERSION) || fault.is_of_machines(),
    }
}

fn is_of_processes(fault: &FaultEntry) -> bool {
    matches!(fault.class, "kill" | "pause" | "clock" | ADMIN | MEMBERSHIP | VERSION)
}

/// Whether this is the name of the class, or of one of its faults.
fn is_of_class(name: &str, class: &str) -> bool {
    name == class || find(name).is_some_and(|fault| fault.class == class)
}

/// Everything that `--nemesis` takes, in alphabetical order.
fn nameable(setting: &Setting) -> Vec<&str> {
    let names = FAULTS
        .iter()
        .filter(|fault| fault.name != BITES && (![ADMIN, MEMBERSHIP].contains(&fault.class) || matters(fault, setting)))
        .flat_map(|fault| [fault.name, fault.class])
        .chain(setting.features.actions.iter().map(|action| action.name.as_str()))
        .chain(["none", "all"]);
    names.collect::<BTreeSet<_>>().into_iter().collect()
}

fn outside(name: &str, setting: &Setting) -> DrawError {
    if let Some(least) = setting.min_members().filter(|_| is_of_class(name, MEMBERSHIP)) {
        let least = if name == "replace" {
            3
        } else if name == MEMBERSHIP {
            3.min(least + 1)
        } else {
            least + 1
        };
        return DrawError(format!("{name} needs at least {least} nodes, so that {} keeps a quorum", setting.algorithm));
    }
    let over = setting.over.as_ref().map_or(String::new(), |over| format!(" over {over}"));
    let is_claim = setting.is_real() && find(name).is_some_and(FaultEntry::damages);
    let claim = if is_claim { format!(", or \"{name}\" to `survives` in its description") } else { String::new() };
    let claim =
        if name == "downgrade" { ", or `upgrade.downgrade = true` to its description".to_owned() } else { claim };
    DrawError(format!(
        "{name} is outside the system model of {}{over}, which does not claim to tolerate it; \
         add --beyond-model to inject it anyway{claim}",
        setting.algorithm
    ))
}

fn impossible(name: &str, setting: &Setting) -> DrawError {
    let system = &setting.algorithm;
    let lasts = find(name).is_some_and(|fault| !fault.ends_lives() && ![MEMBERSHIP, VERSION].contains(&fault.class));
    DrawError(match setting.crashes == Crashes::Recover || lasts {
        true => format!("{name} would have no effect: {system} nodes store nothing"),
        false => format!("{name} is not available: {system} nodes don't restart after a crash"),
    })
}

fn unknown(what: &str, name: &str, known: &[&str]) -> DrawError {
    let hint = nearest(name, known.iter().copied()).map_or(String::new(), |known| format!("; did you mean {known}?"));
    DrawError(format!("unknown {what} {name}{hint} (known: {})", known.join(", ")))
}
