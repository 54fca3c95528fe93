//! The key `ulimits`. A node inherits the limits of temblor, which has no privilege to raise them.

use std::collections::BTreeMap;

use nix::sys::resource::{Resource, getrlimit};
use serde_json::Value;

use super::project::{Keys, Service};
use super::remarks::Level;

/// The limits that keep daemons from starting, each with the option of `ulimit` and the unit of that.
const LIMITS: [(&str, Resource, char, u64); 5] = [
    ("memlock", Resource::RLIMIT_MEMLOCK, 'l', 1024),
    ("nofile", Resource::RLIMIT_NOFILE, 'n', 1),
    ("nproc", Resource::RLIMIT_NPROC, 'u', 1),
    ("stack", Resource::RLIMIT_STACK, 's', 1024),
    ("rtprio", Resource::RLIMIT_RTPRIO, 'r', 1),
];

/// Compares them with those of this process.
pub(super) fn read(service: &mut Service, keys: &mut Keys) -> Result<(), String> {
    for (name, value) in keys.take::<BTreeMap<String, Value>>("ulimits")? {
        match shortfall(&name, &value) {
            Some(text) => service.remarks.push((Level::Open, text)),
            None => service.drop_key(&format!("ulimits.{name}"), "nodes inherit the host's limits"),
        }
    }
    Ok(())
}

fn shortfall(name: &str, value: &Value) -> Option<String> {
    let (_, resource, option, unit) = LIMITS.into_iter().find(|(its, ..)| *its == name)?;
    let wanted = u64::try_from(value.as_i64().or(value["soft"].as_i64())?).unwrap_or(u64::MAX);
    let (soft, hard) = getrlimit(resource).ok()?;
    // A container raises this one itself.
    let present = if name == "nofile" { hard } else { soft };
    let shown = |unit: u64| if wanted == u64::MAX { "unlimited".to_owned() } else { wanted.div_ceil(unit).to_string() };
    let root = if hard < wanted { " (root has to raise the hard limit first)" } else { "" };
    (present < wanted).then(|| {
        format!(
            "ulimits.{name} is {}, but the host's limit is {present}. Run `ulimit -{option} {}` before temblor{root}, or turn off \
             the setting that needs it",
            shown(1),
            shown(unit)
        )
    })
}
