//! Reads the keys of a Compose service that decide when it starts, when it is healthy, and when it restarts.

use std::collections::BTreeMap;

use serde_json::Value;

use super::keys::UnreadKeys;
use super::service::{Condition, Health, Service};
use crate::config::durations::parse_us;
use crate::host::text::seconds;

/// Reads `depends_on`, `scale`, `deploy`, `restart` and `healthcheck`.
pub(super) fn read(service: &mut Service, keys: &mut UnreadKeys) -> Result<(), String> {
    for (name, dependency) in keys.take::<BTreeMap<String, Value>>("depends_on")? {
        let condition = match dependency["condition"].as_str() {
            Some("service_healthy") => Condition::Healthy,
            Some("service_completed_successfully") => Condition::Completed,
            _ => Condition::Started,
        };
        service.depends_on.insert(name, condition);
    }

    let mut deploy = keys.take_object("deploy")?;
    service.replicas = keys.take::<Option<usize>>("scale")?.or(deploy.take("replicas")?).unwrap_or(1);
    read_restart(service, keys, deploy.take_object("restart_policy")?)?;
    deploy.remaining().for_each(|key| service.drop_key(&format!("deploy.{key}"), "not supported in descriptions"));
    read_health(service, keys.take_object("healthcheck")?)
}

/// Reads the restart policy. As in Compose, `deploy.restart_policy` overrides `restart`.
fn read_restart(service: &mut Service, keys: &mut UnreadKeys, mut policy: UnreadKeys) -> Result<(), String> {
    let mut policy_text = keys.take_text("restart")?.unwrap_or("no".to_owned());
    let mut json_path = format!("{}.restart", keys.json_path);
    if policy.remaining().next().is_some() {
        policy_text = policy.take_text("condition")?.unwrap_or("any".to_owned());
        json_path = format!("{}.condition", policy.json_path);
    }
    let (name, count) = policy_text.split_once(':').unwrap_or((&policy_text, "0"));
    let (when, count) = match (name, count.parse::<u32>()) {
        ("no" | "none", _) => return Ok(()),
        ("always" | "unless-stopped" | "any", Ok(count)) => ("always", count),
        ("on-failure", Ok(count)) => (name, count),
        _ => {
            return Err(format!(
                "{json_path}: \"{policy_text}\" is not one of no, always, unless-stopped or on-failure[:N]"
            ));
        }
    };

    let attempts = policy.take::<Option<u32>>("max_attempts")?.unwrap_or(count);
    let delay = take_time(&mut policy, "delay")?.map(|us| format!(", delay = \"{}s\"", seconds(us)));
    let options =
        String::from_iter(delay.into_iter().chain((attempts > 0).then(|| format!(", attempts = {attempts}"))));
    policy
        .remaining()
        .for_each(|key| service.drop_key(&format!("restart_policy.{key}"), "not supported in descriptions"));

    service.always_restarts = when == "always";
    service.restart =
        Some(if options.is_empty() { format!("\"{when}\"") } else { format!("{{ when = \"{when}\"{options} }}") });
    Ok(())
}

fn read_health(service: &mut Service, mut check: UnreadKeys) -> Result<(), String> {
    let is_given = check.remaining().next().is_some();
    let mut health = Health::default();
    service.disables_health_check = check.take("disable")?;
    match check.take::<Vec<String>>("test")?.split_first() {
        Some((form, words)) if form == "CMD" => health.command = words.to_vec(),
        Some((form, words)) if form == "CMD-SHELL" => {
            // The shell takes further words as arguments of the script, which hardly any script reads.
            let script = words.first().cloned().unwrap_or_default();
            if words.len() > 1 {
                service.drop_key("arguments after the script in healthcheck.test", "Docker does not run them either");
            }
            health.command = vec!["/bin/sh".to_owned(), "-c".to_owned(), script];
            health.is_script = true;
        }
        Some((form, _)) if form == "NONE" => service.disables_health_check = true,
        Some((form, _)) => {
            return Err(format!("{}.test: must start with CMD, CMD-SHELL or NONE, not {form}", check.json_path));
        }
        None => {}
    }

    for key in ["interval", "timeout", "start_period", "start_interval"] {
        health.times.extend(take_time(&mut check, key)?.map(|us| (key.replace('_', "-"), us)));
    }
    health.retries = check.take::<Option<u32>>("retries")?.filter(|count| *count > 0);
    check.remaining().for_each(|key| service.drop_key(&format!("healthcheck.{key}"), "not supported in descriptions"));
    service.health = (is_given && !service.disables_health_check).then_some(health);
    Ok(())
}

/// Takes a duration as Go writes it, `1m30.5s`, in us. For Docker, 0 stands for the default.
fn take_time(keys: &mut UnreadKeys, key: &str) -> Result<Option<u64>, String> {
    let Some(text) = keys.take_text(key)? else { return Ok(None) };
    let plain = text.replace('µ', "u");
    // Split after each unit: `1m30s` gives `1m` and `30s`.
    let mut parts = plain.as_bytes().chunk_by(|one, next| !one.is_ascii_alphabetic() || next.is_ascii_alphabetic());
    let sum = parts.try_fold(0_u64, |sum, part| sum.checked_add(parse_us(&String::from_utf8_lossy(part)).ok()?));
    let sum = sum.ok_or_else(|| format!("{}.{key}: \"{text}\" is not a duration such as 1m30s", keys.json_path))?;
    Ok(Some(sum).filter(|us| *us > 0))
}
