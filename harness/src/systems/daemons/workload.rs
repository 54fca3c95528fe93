//! A workload that a description defines itself, `[workload.NAME]` (`harness/docs/own-workloads.md`).
//!
//! It consists of templates for the requests that the adapter gets, and a checker program that judges the history.
//! This file validates both, and prepares them for a run.

mod request;

use std::collections::BTreeMap;
use std::env;

use serde::Deserialize;
use temblor_checkers::own::OwnChecker;
use temblor_checkers::table::CHECKERS;
use temblor_workloads::plan::RequestTemplate;
use toml::Spanned;

use super::commands::is_relative;
use super::description::duration;
use super::features::check_name;
use super::layout::RequestLayout;
use super::placeholders::{in_braces, is_built_in};
use super::{Description, RealSystem};
use crate::config::diagnostic::Mistake;
use crate::host::programs;
use crate::host::text::suggested;
use crate::store::checker::{HERE, HISTORY, LIMIT_MAX_US, Program};
use request::Request;

/// The variable that tells the adapter which requests only read.
const READS_VARIABLE: &str = "TEMBLOR_READS";
/// The most requests of a workload.
const REQUESTS_MAX: usize = 64;
/// How long a client of a slow store waits for a reply, in us.
const SLOW_TIMEOUT_US: u64 = 30_000_000;
/// The bundled properties that need not know what the requests mean.
const GENERIC_PROPERTIES: [&str; 5] =
    ["availability", "recovers", "survives", "one-leader-per-term", "eventual-leadership"];

/// One `[workload.NAME]` table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct OwnWorkload {
    requests: Spanned<Vec<Spanned<Request>>>,
    /// The checker program and its arguments.
    check: Spanned<Vec<String>>,
    /// The name of the property, if it differs from the workload's name.
    property: Option<Spanned<String>>,
    /// How long the checker may take, in us.
    #[serde(default = "check_limit", deserialize_with = "limit")]
    check_limit: u64,
    /// The only role that gets a type of request.
    #[serde(default)]
    on: BTreeMap<Spanned<String>, Spanned<String>>,
    /// How long a client waits for the reply to a type of request.
    #[serde(default)]
    timeout: BTreeMap<Spanned<String>, Limit>,
}

/// A limit of at most an hour, in us.
#[derive(Clone, Copy, Debug, Deserialize)]
struct Limit(#[serde(deserialize_with = "limit")] u64);

impl OwnWorkload {
    /// The templates of the workload's requests.
    pub(crate) fn templates(&self) -> Vec<RequestTemplate> {
        let template = |request| request::template(request).expect("the description was checked");
        self.requests.get_ref().iter().map(template).collect()
    }

    /// Validates the requests, and checks that each of them can be sent.
    fn check_requests(&self) -> Result<(), Mistake> {
        let requests = self.requests.get_ref();
        if requests.len() > REQUESTS_MAX {
            return Err(Mistake::at(&self.requests, format!("a workload can have at most {REQUESTS_MAX} requests")));
        }
        let templates = requests.iter().map(request::template).collect::<Result<Vec<_>, _>>()?;
        if templates.iter().all(|template| template.weight() == 0) {
            let message = "no request would be sent during the run; add one, or give a final one a `weight`";
            return Err(Mistake::at(&self.requests, message));
        }
        for (template, request) in templates.iter().zip(requests) {
            if template.weight() == 0 && !template.is_final {
                return Err(Mistake::at(request, "this request has weight 0 and is not final, so it is never sent"));
            }
        }
        Ok(())
    }

    /// Validates the checker's command.
    fn check_command(&self) -> Result<(), Mistake> {
        let refuse = |message: String| Err(Mistake::at(&self.check, message));
        let command = self.check.get_ref();
        let program = command.first().map_or("", String::as_str);
        if program.is_empty() {
            return refuse(format!("the command is empty; write [\"{HERE}/check.py\", \"{HISTORY}\"]"));
        }
        if is_relative(program) {
            return refuse(format!("{program} is a relative path; use {HERE}/... or an absolute path"));
        }
        for argument in command {
            for (at, name) in in_braces(argument) {
                let is_shell_variable = argument[..at].ends_with('$');
                let needs_node = is_built_in(name) && !["here", "history"].contains(&name);
                if needs_node && !is_shell_variable {
                    return refuse(format!(
                        "a checker does not run on a node, so it can't use {{{name}}}, only {HERE} and {HISTORY}"
                    ));
                }
            }
        }
        Ok(())
    }
}

impl Description {
    /// The workload with this name, if the description defines it.
    pub(crate) fn own_workload(&self, name: &str) -> Option<&OwnWorkload> {
        self.workload.get(name)
    }

    /// The name of the property that the checker of this workload judges.
    pub(super) fn custom_property(&self, workload: &str) -> Option<&str> {
        let (name, workload) = self.workload.get_key_value(workload)?;
        Some(workload.property.as_ref().unwrap_or(name).get_ref())
    }

    /// Sets the variable that tells the adapter which requests of this workload only read, if their names don't show
    /// that.
    pub(crate) fn declare_reads(&mut self, workload: &str) {
        let read_only_types = |table: &OwnWorkload| {
            request_types(&table.templates(), |templates| templates.iter().all(|template| template.reads))
        };
        let reads = self.own_workload(workload).map(read_only_types);
        for adapter in self.roles.iter_mut().filter_map(|role| role.adapter.as_mut()) {
            match &reads {
                Some(reads) => adapter.environment.insert(READS_VARIABLE.to_owned(), reads.join(",")),
                None => adapter.environment.remove(READS_VARIABLE),
            };
        }
    }

    /// Whether this is the bundled workload for slow stores.
    pub(super) fn is_slow(&self, workload: &str) -> bool {
        workload == "appends" && self.own_workload(workload).is_none()
    }

    /// The role and timeout of each type of request in this workload that has its own.
    pub(super) fn request_layouts(&self, workload: &str) -> BTreeMap<String, RequestLayout> {
        let mut layouts: BTreeMap<String, RequestLayout> = BTreeMap::new();
        if self.is_slow(workload) {
            for name in ["add", "read"] {
                layouts.entry(name.to_owned()).or_default().timeout_us = Some(SLOW_TIMEOUT_US);
            }
        }
        let Some(table) = self.own_workload(workload) else { return layouts };
        for (name, role) in &table.on {
            layouts.entry(name.get_ref().clone()).or_default().role = self.find_role(role.get_ref()).ok();
        }
        for (name, Limit(us)) in &table.timeout {
            layouts.entry(name.get_ref().clone()).or_default().timeout_us = Some(*us);
        }
        layouts
    }

    /// Checks the requests and the roles that `on` and `timeout` name.
    fn check_request_keys(&self, workload: &OwnWorkload) -> Result<(), Mistake> {
        let known = request_types(&workload.templates(), |_| true);
        for name in workload.on.keys().chain(workload.timeout.keys()) {
            if !known.contains(name.get_ref()) {
                let suggestion = suggested(name.get_ref(), known.iter().map(String::as_str));
                let message = format!("no request has the type {name}{suggestion} (known: {})", known.join(", "));
                return Err(Mistake::at(name, message));
            }
        }
        for role in workload.on.values() {
            let position = self.find_role(role.get_ref()).map_err(|why| Mistake::at(role, why))?;
            if self.roles[position].adapter.is_none() {
                return Err(Mistake::at(role, format!("{role} has no adapter, so it can't receive requests")));
            }
        }
        Ok(())
    }

    /// The checker commands of all workloads that the description defines.
    pub(super) fn checks(&self) -> impl Iterator<Item = &[String]> {
        self.workload.values().map(|workload| workload.check.get_ref().as_slice())
    }

    /// Validates the `[workload.NAME]` tables, and their entries in `[promises]`.
    pub(super) fn check_workloads(&self) -> Result<(), Mistake> {
        for (name, workload) in &self.workload {
            check_name(name)?;
            let property_name = workload.property.as_ref().unwrap_or(name);
            let property = check_name(property_name)?;
            if CHECKERS.iter().any(|checker| checker.name == property) {
                let message = format!("{property} is a built-in property; write property = \"my-{property}\"");
                return Err(Mistake::at(property_name, message));
            }
            workload.check_requests()?;
            workload.check_command()?;
            self.check_request_keys(workload)?;
            self.check_own_workload_promises(name, property)?;
        }
        Ok(())
    }

    /// Checks that the workload `name` promises only its own `property`, and properties that fit any requests.
    fn check_own_workload_promises(&self, name: &Spanned<String>, property: &str) -> Result<(), Mistake> {
        let possible: Vec<&str> = [property].into_iter().chain(GENERIC_PROPERTIES).collect();
        for promise in self.promises.get(name).into_iter().flatten() {
            let promised = promise.get_ref().as_str();
            if !possible.contains(&promised) {
                let suggestion = suggested(promised, possible.iter().copied());
                let known = possible.join(", ");
                let message = format!("{promised} can't check the requests of {name}{suggestion} (possible: {known})");
                return Err(Mistake::at(promise, message));
            }
        }
        Ok(())
    }

    /// Checks that each workload that the description defines is in an adapter's `asks`, at least in a variant.
    pub(super) fn check_workloads_supported(&self) -> Result<(), Mistake> {
        let mut supported: Vec<&str> = self.adapter.asks.iter().map(|name| name.get_ref().as_str()).collect();
        for changes in self.variant.values() {
            let roles =
                changes.get("role").and_then(toml::Value::as_table).into_iter().flat_map(|roles| roles.values());
            let adapters = roles.filter_map(|role| role.get("adapter")).chain(changes.get("adapter"));
            for asks in adapters.filter_map(|adapter| adapter.get("asks")?.as_array()) {
                supported.extend(asks.iter().filter_map(toml::Value::as_str));
            }
        }
        match self.workload.keys().find(|name| !supported.contains(&name.get_ref().as_str())) {
            Some(name) => Err(Mistake::at(name, format!("{name} would never run; add it to adapter.asks"))),
            None => Ok(()),
        }
    }
}

impl RealSystem {
    /// The checker program of a workload, for a plan with these requests; `None` for a bundled workload.
    ///
    /// The error says why the program can't start.
    pub(crate) fn checker(&self, workload: &str, requests: &[RequestTemplate]) -> Result<Option<OwnChecker>, String> {
        let Some(table) = self.description.own_workload(workload) else { return Ok(None) };
        let Some(property) = self.description.custom_property(workload) else { return Ok(None) };

        let mut checker = OwnChecker {
            property: property.to_owned(),
            limit_us: table.check_limit,
            folder: self.folder.as_ref().map(|folder| folder.to_string_lossy().into_owned()).unwrap_or_default(),
            ..OwnChecker::default()
        };
        checker.command.clone_from(table.check.get_ref());
        self.pin_checker_program(&mut checker);

        // A template with weight 0 is only sent at the end, so it does not keep its type from counting as a read.
        checker.reads = request_types(requests, |templates| {
            templates.iter().all(|template| template.reads || template.weight() == 0)
        });
        checker.finals = request_types(requests, |templates| templates.iter().any(|template| template.is_final));

        checker.hashes =
            Program::of(&checker).hashes().map_err(|why| format!("the checker for {workload} can't start: {why}"))?;
        Ok(Some(checker))
    }

    /// Replaces the checker's program with its path, if it comes from the description's `path` or the adapter's `venv`.
    ///
    /// A stored run has no description, so it could not find that program by name later.
    fn pin_checker_program(&self, checker: &mut OwnChecker) {
        let find_in = |path: &str| programs::file_in(checker.command[0].as_ref(), path.as_ref());
        let Some(file) = find_in(&self.adapter_environment()["PATH"]) else { return };
        let in_user_path = find_in(&env::var("PATH").unwrap_or_default());
        if in_user_path.as_ref() == Some(&file) {
            return;
        }
        checker.command[0] = match file.strip_prefix(&checker.folder) {
            Ok(relative) => format!("{HERE}/{}", relative.display()),
            Err(_) => file.display().to_string(),
        };
    }
}

/// The sorted names of the request types for which `is_wanted` holds. `is_wanted` gets all templates of one type.
fn request_types(requests: &[RequestTemplate], is_wanted: impl Fn(&[&RequestTemplate]) -> bool) -> Vec<String> {
    let mut names: Vec<String> = requests.iter().map(|request| request.name.clone()).collect();
    names.sort_unstable();
    names.dedup();
    names.retain(|name| is_wanted(&Vec::from_iter(requests.iter().filter(|request| request.name == *name))));
    names
}

/// The default of `check-limit`, in us.
fn check_limit() -> u64 {
    60_000_000
}

/// Deserializes a duration of at most an hour, in us.
fn limit<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let limit = duration(deserializer)?;
    if !(1..=LIMIT_MAX_US).contains(&limit) {
        return Err(serde::de::Error::custom("the limit must be greater than 0 and at most an hour"));
    }
    Ok(limit)
}
