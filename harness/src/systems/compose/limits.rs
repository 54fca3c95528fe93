//! Reads the `ulimits` of a Compose service. A node inherits temblor's limits, and temblor has no privilege to raise
//! them.

use std::collections::BTreeMap;

use nix::sys::resource::{Resource, getrlimit};
use serde_json::Value;

use super::keys::UnreadKeys;
use super::notes::Level;
use super::service::Service;

/// The limits that can keep daemons from starting, each with its `ulimit` option and that option's unit.
const LIMITS: [(&str, Resource, char, u64); 5] = [
    ("memlock", Resource::RLIMIT_MEMLOCK, 'l', 1024),
    ("nofile", Resource::RLIMIT_NOFILE, 'n', 1),
    ("nproc", Resource::RLIMIT_NPROC, 'u', 1),
    ("stack", Resource::RLIMIT_STACK, 's', 1024),
    ("rtprio", Resource::RLIMIT_RTPRIO, 'r', 1),
];

/// Compares a service's `ulimits` with the limits of this process, and notes those that the host can't meet.
pub(super) fn read(service: &mut Service, keys: &mut UnreadKeys) -> Result<(), String> {
    for (name, value) in keys.take::<BTreeMap<String, Value>>("ulimits")? {
        match shortfall(&name, &value) {
            Some(text) => service.notes.push((Level::ToDo, text)),
            None => service.drop_key(&format!("ulimits.{name}"), "nodes inherit the host's limits"),
        }
    }
    Ok(())
}

/// The note for a limit that is higher than the host's; `None` if the host's suffices.
fn shortfall(name: &str, value: &Value) -> Option<String> {
    let (_, resource, option, unit) = LIMITS.into_iter().find(|(known_name, ..)| *known_name == name)?;
    let wanted = u64::try_from(value.as_i64().or(value["soft"].as_i64())?).unwrap_or(u64::MAX);
    let (soft, hard) = getrlimit(resource).ok()?;
    // A container raises its soft limit of open files by itself.
    let host_limit = if name == "nofile" { hard } else { soft };
    let shown = |unit: u64| if wanted == u64::MAX { "unlimited".to_owned() } else { wanted.div_ceil(unit).to_string() };
    let root_hint = if hard < wanted { " (root has to raise the hard limit first)" } else { "" };
    (host_limit < wanted).then(|| {
        format!(
            "ulimits.{name} is {}, but the host's limit is {host_limit}. Run `ulimit -{option} {}` before temblor{root_hint}, or turn off \
             the setting that needs it",
            shown(1),
            shown(unit)
        )
    })
}
