//! A workload that a description defines, `[workload.NAME]`: its requests and its checker (`harness/docs/own-workloads.md`).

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
use super::placeholders::{in_braces, is_known};
use super::{Description, Real};
use crate::config::diagnostic::Mistake;
use crate::host::programs;
use crate::host::text::suggested;
use crate::store::checker::{HERE, HISTORY, LIMIT_MAX_US, Program};
use request::Request;

/// The variable that tells the adapter which requests only read.
const READS: &str = "TEMBLOR_READS";
/// The most requests of a workload.
const REQUESTS_MAX: usize = 64;
/// How long a client of a slow store waits for a reply, in us.
const SLOW_TIMEOUT_US: u64 = 30_000_000;
/// The bundled properties that need not know what the requests mean.
const GENERAL: [&str; 5] = ["availability", "recovers", "survives", "one-leader-per-term", "eventual-leadership"];

/// A workload of a description.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct OwnWorkload {
    requests: Spanned<Vec<Spanned<Request>>>,
    /// The checker program and its arguments.
    check: Spanned<Vec<String>>,
    /// The name of the property, if it is not that of the workload.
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
    /// The templates of its requests.
    pub(crate) fn templates(&self) -> Vec<RequestTemplate> {
        let template = |request| request::template(request).expect("the description was checked");
        self.requests.get_ref().iter().map(template).collect()
    }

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
        match templates.iter().zip(requests).find(|(template, _)| template.weight() == 0 && !template.is_final) {
            Some((_, request)) => {
                Err(Mistake::at(request, "this request has weight 0 and is not final, so it is never sent"))
            }
            None => Ok(()),
        }
    }

    fn check_command(&self) -> Result<(), Mistake> {
        let wrong = |message: String| Err(Mistake::at(&self.check, message));
        let command = self.check.get_ref();
        match command.first() {
            Some(program) if is_relative(program) => {
                return wrong(format!("{program} is a relative path; use {HERE}/... or an absolute path"));
            }
            Some(program) if !program.is_empty() => {}
            _ => return wrong(format!("the command is empty; write [\"{HERE}/check.py\", \"{HISTORY}\"]")),
        }
        let is_of_nodes = |word: &&str| is_known(word) && !["here", "history"].contains(word);
        match command
            .iter()
            .flat_map(|argument| in_braces(argument).filter(|(at, _)| !argument[..*at].ends_with('$')))
            .map(|(_, word)| word)
            .find(is_of_nodes)
        {
            Some(word) => wrong(format!(
                "a checker does not run on a node, so it can't use {{{word}}}, only {HERE} and {HISTORY}"
            )),
            None => Ok(()),
        }
    }
}

impl Description {
    /// The workload with this name, if it defines one.
    pub(crate) fn own_workload(&self, name: &str) -> Option<&OwnWorkload> {
        self.workload.get(name)
    }

    /// The name of the property that the checker of this workload judges.
    pub(super) fn own_property(&self, workload: &str) -> Option<&str> {
        let (name, workload) = self.workload.get_key_value(workload)?;
        Some(workload.property.as_ref().unwrap_or(name).get_ref())
    }

    /// Tells the adapter which requests of this workload only read, if it cannot know that from their names.
    pub(crate) fn tell_reads(&mut self, workload: &str) {
        let reads =
            self.own_workload(workload).map(|own| types(&own.templates(), |all| all.iter().all(|one| one.reads)));
        for adapter in self.roles.iter_mut().filter_map(|role| role.adapter.as_mut()) {
            match &reads {
                Some(reads) => adapter.environment.insert(READS.to_owned(), reads.join(",")),
                None => adapter.environment.remove(READS),
            };
        }
    }

    /// Whether this is the bundled workload for slow stores.
    pub(super) fn is_slow(&self, workload: &str) -> bool {
        workload == "appends" && self.own_workload(workload).is_none()
    }

    /// The roles and time-outs of the requests of this workload.
    pub(super) fn request_layouts(&self, workload: &str) -> BTreeMap<String, RequestLayout> {
        let mut all: BTreeMap<String, RequestLayout> = BTreeMap::new();
        if self.is_slow(workload) {
            for name in ["add", "read"] {
                all.entry(name.to_owned()).or_default().timeout_us = Some(SLOW_TIMEOUT_US);
            }
        }
        let Some(own) = self.own_workload(workload) else { return all };
        for (name, role) in &own.on {
            all.entry(name.get_ref().clone()).or_default().role = self.find_role(role.get_ref()).ok();
        }
        for (name, Limit(us)) in &own.timeout {
            all.entry(name.get_ref().clone()).or_default().timeout_us = Some(*us);
        }
        all
    }

    /// Checks the requests and the roles that `on` and `timeout` name.
    fn check_request_keys(&self, workload: &OwnWorkload) -> Result<(), Mistake> {
        let known = types(&workload.templates(), |_| true);
        if let Some(name) =
            workload.on.keys().chain(workload.timeout.keys()).find(|name| !known.contains(name.get_ref()))
        {
            let meant = suggested(name.get_ref(), known.iter().map(String::as_str));
            return Err(Mistake::at(
                name,
                format!("no request has the type {name}{meant} (known: {})", known.join(", ")),
            ));
        }
        workload.on.values().try_for_each(|role| match self.find_role(role.get_ref()) {
            Ok(at) if self.roles[at].adapter.is_some() => Ok(()),
            Ok(_) => Err(Mistake::at(role, format!("{role} has no adapter, so it can't receive requests"))),
            Err(why) => Err(Mistake::at(role, why)),
        })
    }

    /// The commands of its checkers.
    pub(super) fn checks(&self) -> impl Iterator<Item = &[String]> {
        self.workload.values().map(|workload| workload.check.get_ref().as_slice())
    }

    pub(super) fn check_workloads(&self) -> Result<(), Mistake> {
        for (name, workload) in &self.workload {
            check_name(name)?;
            let place = workload.property.as_ref().unwrap_or(name);
            let property = check_name(place)?;
            if CHECKERS.iter().any(|checker| checker.name == property) {
                let message = format!("{property} is a built-in property; write property = \"my-{property}\"");
                return Err(Mistake::at(place, message));
            }
            workload.check_requests()?;
            workload.check_command()?;
            self.check_request_keys(workload)?;
            let known = || [property].into_iter().chain(GENERAL);
            let mut promised = self.promises.get(name).into_iter().flatten();
            if let Some(other) = promised.find(|promised| known().all(|known| known != promised.get_ref())) {
                let (meant, known) = (suggested(other.get_ref(), known()), Vec::from_iter(known()).join(", "));
                let message =
                    format!("{} can't check the requests of {name}{meant} (possible: {known})", other.get_ref());
                return Err(Mistake::at(other, message));
            }
        }
        Ok(())
    }

    /// Checks that each of its own workloads can run, at least in a variant.
    pub(super) fn check_asked(&self) -> Result<(), Mistake> {
        let of_variants = self.variant.values().flat_map(|changes| {
            let roles =
                changes.get("role").and_then(toml::Value::as_table).into_iter().flat_map(|roles| roles.values());
            let adapters = roles.filter_map(|role| role.get("adapter")).chain(changes.get("adapter"));
            adapters.filter_map(|adapter| adapter.get("asks")?.as_array())
        });
        let of_variants = of_variants.flatten().filter_map(toml::Value::as_str);
        let asked: Vec<&str> =
            self.adapter.asks.iter().map(|name| name.get_ref().as_str()).chain(of_variants).collect();
        match self.workload.keys().find(|name| !asked.contains(&name.get_ref().as_str())) {
            Some(name) => Err(Mistake::at(name, format!("{name} would never run; add it to adapter.asks"))),
            None => Ok(()),
        }
    }
}

impl Real {
    /// The checker of a workload, if the description defines that, for a plan with these requests. The error says why it can't start.
    pub(crate) fn checker(&self, workload: &str, requests: &[RequestTemplate]) -> Result<Option<OwnChecker>, String> {
        let Some((own, property)) =
            self.description.own_workload(workload).zip(self.description.own_property(workload))
        else {
            return Ok(None);
        };
        let mut checker = OwnChecker::default();
        (checker.property, checker.limit_us) = (property.to_owned(), own.check_limit);
        checker.folder = self.folder.as_ref().map(|folder| folder.to_string_lossy().into_owned()).unwrap_or_default();
        checker.command.clone_from(own.check.get_ref());
        // A stored run has no description, so it must know a program from `path` or the adapter's `venv`.
        let found = |path: &str| programs::file_in(checker.command[0].as_ref(), path.as_ref());
        let (special, usual) =
            (found(&self.adapter_environment()["PATH"]), found(&env::var("PATH").unwrap_or_default()));
        if let Some(file) = special.filter(|file| Some(file) != usual.as_ref()) {
            let within = file.strip_prefix(&checker.folder).map(|rest| format!("{HERE}/{}", rest.display()));
            checker.command[0] = within.unwrap_or_else(|_| file.display().to_string());
        }
        checker.reads = types(requests, |all| all.iter().all(|one| one.reads || one.weight() == 0));
        checker.finals = types(requests, |all| all.iter().any(|one| one.is_final));
        checker.hashes =
            Program::of(&checker).hashes().map_err(|why| format!("the checker for {workload} can't start: {why}"))?;
        Ok(Some(checker))
    }
}

/// The types of requests whose templates fit.
fn types(requests: &[RequestTemplate], fit: impl Fn(&[&RequestTemplate]) -> bool) -> Vec<String> {
    let mut names: Vec<String> = requests.iter().map(|request| request.name.clone()).collect();
    names.sort_unstable();
    names.dedup();
    names.retain(|name| fit(&Vec::from_iter(requests.iter().filter(|request| request.name == *name))));
    names
}

fn check_limit() -> u64 {
    60_000_000
}

fn limit<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let limit = Some(duration(deserializer)?).filter(|limit| (1..=LIMIT_MAX_US).contains(limit));
    limit.ok_or_else(|| serde::de::Error::custom("the limit must be greater than 0 and at most an hour"))
}
