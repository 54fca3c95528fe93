//! When a service starts, when it is healthy, and when it is started again.

use std::collections::BTreeMap;

use serde_json::Value;

use super::project::{Condition, Keys, Service};
use crate::config::durations::parse_us;
use crate::host::text::seconds;

/// The key `healthcheck`. The image supplies what it leaves out.
#[derive(Clone, Debug, Default)]
pub(super) struct Health {
    pub command: Vec<String>,
    /// Whether the last word of the command is for the image's shell.
    pub is_script: bool,
    /// Its times in us, by their keys in a description.
    pub times: BTreeMap<String, u64>,
    pub retries: Option<u32>,
}

pub(super) fn read(service: &mut Service, keys: &mut Keys) -> Result<(), String> {
    for (name, need) in keys.take::<BTreeMap<String, Value>>("depends_on")? {
        let condition = match need["condition"].as_str() {
            Some("service_healthy") => Condition::Healthy,
            Some("service_completed_successfully") => Condition::Completed,
            _ => Condition::Started,
        };
        service.needs.insert(name, condition);
    }
    let mut deploy = keys.take_object("deploy")?;
    service.replicas = keys.take::<Option<usize>>("scale")?.or(deploy.take("replicas")?).unwrap_or(1);
    read_restart(service, keys, deploy.take_object("restart_policy")?)?;
    deploy.left().for_each(|key| service.drop_key(&format!("deploy.{key}"), "not supported in descriptions"));
    read_health(service, keys.take_object("healthcheck")?)
}

/// As in Compose, `deploy.restart_policy` overrules `restart`.
fn read_restart(service: &mut Service, keys: &mut Keys, mut policy: Keys) -> Result<(), String> {
    let (mut written, mut place) =
        (keys.take_text("restart")?.unwrap_or("no".to_owned()), format!("{}.restart", keys.place));
    if policy.left().next().is_some() {
        written = policy.take_text("condition")?.unwrap_or("any".to_owned());
        place = format!("{}.condition", policy.place);
    }
    let (word, count) = written.split_once(':').unwrap_or((&written, "0"));
    let (when, count) = match (word, count.parse::<u32>()) {
        ("no" | "none", _) => return Ok(()),
        ("always" | "unless-stopped" | "any", Ok(count)) => ("always", count),
        ("on-failure", Ok(count)) => (word, count),
        _ => return Err(format!("{place}: \"{written}\" is not one of no, always, unless-stopped or on-failure[:N]")),
    };
    let attempts = policy.take::<Option<u32>>("max_attempts")?.unwrap_or(count);
    let delay = take_time(&mut policy, "delay")?.map(|us| format!(", delay = \"{}s\"", seconds(us)));
    let more = String::from_iter(delay.into_iter().chain((attempts > 0).then(|| format!(", attempts = {attempts}"))));
    policy.left().for_each(|key| service.drop_key(&format!("restart_policy.{key}"), "not supported in descriptions"));
    service.always_restarts = when == "always";
    service.restart =
        Some(if more.is_empty() { format!("\"{when}\"") } else { format!("{{ when = \"{when}\"{more} }}") });
    Ok(())
}

fn read_health(service: &mut Service, mut check: Keys) -> Result<(), String> {
    let (mut health, is_given) = (Health::default(), check.left().next().is_some());
    service.disables_health_check = check.take("disable")?;
    match check.take::<Vec<String>>("test")?.split_first() {
        Some((form, words)) if form == "CMD" => health.command = words.to_vec(),
        Some((form, words)) if form == "CMD-SHELL" => {
            // The shell takes further words as arguments of the script, which hardly any script reads.
            let script = words.first().cloned().unwrap_or_default();
            if words.len() > 1 {
                service.drop_key("arguments after the script in healthcheck.test", "Docker does not run them either");
            }
            (health.command, health.is_script) = (vec!["/bin/sh".to_owned(), "-c".to_owned(), script], true);
        }
        Some((form, _)) if form == "NONE" => service.disables_health_check = true,
        Some((form, _)) => {
            return Err(format!("{}.test: must start with CMD, CMD-SHELL or NONE, not {form}", check.place));
        }
        None => {}
    }
    for key in ["interval", "timeout", "start_period", "start_interval"] {
        health.times.extend(take_time(&mut check, key)?.map(|us| (key.replace('_', "-"), us)));
    }
    health.retries = check.take::<Option<u32>>("retries")?.filter(|count| *count > 0);
    check.left().for_each(|key| service.drop_key(&format!("healthcheck.{key}"), "not supported in descriptions"));
    service.health = (is_given && !service.disables_health_check).then_some(health);
    Ok(())
}

/// Takes a duration as Go writes it, `1m30.5s`, in us. For Docker, 0 stands for the default.
fn take_time(keys: &mut Keys, key: &str) -> Result<Option<u64>, String> {
    let Some(text) = keys.take_text(key)? else { return Ok(None) };
    let plain = text.replace('µ', "u");
    let mut parts = plain.as_bytes().chunk_by(|one, next| !one.is_ascii_alphabetic() || next.is_ascii_alphabetic());
    let sum = parts.try_fold(0_u64, |sum, part| sum.checked_add(parse_us(&String::from_utf8_lossy(part)).ok()?));
    let sum = sum.ok_or_else(|| format!("{}.{key}: \"{text}\" is not a duration such as 1m30s", keys.place))?;
    Ok(Some(sum).filter(|us| *us > 0))
}
