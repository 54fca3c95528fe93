//! Checks that a plan names only actions and events that its system has. `beyond_model` does not relax this.

use super::{Flaw, Place};
use crate::faults::Hold;
use crate::plan::{Behaviour, EVENTS, Kind, OPERATIONS_DONE, Plan, STARTS, When};
use crate::setting::Setting;

/// Checks every entry.
pub(super) fn check(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    if plan.surroundings.from_first_start && !setting.is_real() {
        let what = format!("from_first_start needs a real system, and {} is not one", setting.algorithm);
        return Err(Place::Whole("surroundings").flaw(what));
    }
    if plan.surroundings.faulty_return && !plan.faulty.is_empty() && !setting.is_real() {
        let what = format!("faulty_return needs a real system, and {} is not one", setting.algorithm);
        return Err(Place::Whole("surroundings").flaw(what));
    }
    if plan.surroundings.closed_loop && (!setting.is_real() || !plan.scenes.is_empty()) {
        return Err(Place::Whole("surroundings").flaw("closed_loop needs a real system, and a plan without scenes"));
    }
    for (at, operation) in plan.operations.iter().enumerate() {
        check_event(&operation.when, plan, setting).map_err(|what| Place::Operation(at).flaw(what))?;
    }
    for (at, fault) in plan.faults.iter().enumerate() {
        let checked = check_event(&fault.when, plan, setting).and_then(|()| check_fault(&fault.fault, setting));
        checked.map_err(|what| Place::Fault(at).flaw(what))?;
    }
    Ok(())
}

/// Checks that the system can show the event that a trigger waits for, if it waits for one.
fn check_event(when: &When, plan: &Plan, setting: &Setting) -> Result<(), String> {
    let Some(event) = when.event().filter(|event| *event != STARTS) else { return Ok(()) };
    if event == OPERATIONS_DONE {
        if plan.surroundings.closed_loop {
            return Ok(());
        }
        return Err(format!("{event} needs closed_loop in `surroundings`"));
    }

    if ["log:", "disk:", "packets:"].iter().any(|kind| event.starts_with(kind)) {
        let forms = "write log:TEXT, packets:N, or disk:CALL FILE with write, sync, rename, unlink, create, mkdir, truncate, allocate, link, symlink, mknod, chmod or punch";
        return match Behaviour::parse(event) {
            None => Err(format!("{event:?} is not an event; {forms}")),
            Some(_) if setting.is_real() => Ok(()),
            Some(_) => Err(format!("the event {event} needs a real system, and {} is not one", setting.algorithm)),
        };
    }

    let known = || EVENTS.into_iter().chain(setting.events.iter().map(String::as_str));
    match known().any(|known| known == event) {
        true => Ok(()),
        false => Err(unknown("event", event, known(), setting)),
    }
}

fn check_fault(kind: &Kind, setting: &Setting) -> Result<(), String> {
    // A fault of a remote call may hold its reply until an action has run, and that action must exist too.
    match kind.remote_call().map(|call| call.hold.clone()) {
        Some(_) if !setting.is_real() => {
            return Err(format!("call needs a real system, and {} is not one", setting.algorithm));
        }
        Some(Some(Hold::Action(name))) => {
            return check_fault(&Kind::Action { name, node: String::new(), peer: None }, setting);
        }
        _ => {}
    }
    match kind {
        Kind::Action { name, .. } if setting.action(name).is_none() => {
            Err(unknown("action", name, setting.actions.iter().map(|action| action.name.as_str()), setting))
        }
        Kind::Shutdown { .. } if !setting.is_real() => {
            Err(format!("shutdown stops the daemons of a real system, and {} has none; use kill", setting.algorithm))
        }
        _ => Ok(()),
    }
}

/// The error for an action or event that the system lacks.
fn unknown<'a>(what: &str, name: &str, known: impl Iterator<Item = &'a str>, setting: &Setting) -> String {
    let known: Vec<&str> = known.collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    format!("{} has no {what} {name} (it has {known})", setting.algorithm)
}
