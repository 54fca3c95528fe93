//! Gets the resolved form of a compose file from Compose, which runs without the user's environment, or reads that JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Seek as _};
use std::path::{Path, PathBuf, absolute};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::Result;
use serde_json::Value;

use super::remarks::{Level, Remarks};
use super::texts::one_line;
use crate::host::exit::usage;
use crate::host::programs;
use crate::host::text::abridged;

/// The largest compose file, before and after it is resolved.
const BYTES_MAX: u64 = 4 << 20;
/// How long one call of Compose may take.
const CALL_LIMIT: Duration = Duration::from_secs(60);
const AS_JSON: [&str; 3] = ["config", "--format", "json"];

/// A compose file without anchors, includes and variables.
#[derive(Debug, Default)]
pub(crate) struct Resolved {
    pub json: Value,
    /// The services whose profiles are off.
    pub inactive: BTreeSet<String>,
    /// The variables of `.env` and `--env`.
    pub variables: BTreeMap<String, String>,
    /// The variables that it uses, and that have no value.
    pub unset: BTreeSet<String>,
}

/// A way to call Compose for one file.
struct Compose<'a> {
    program: PathBuf,
    /// The arguments before its own.
    verb: &'static [&'static str],
    file: &'a Path,
    variables: &'a BTreeMap<String, String>,
}

/// The output of a call that succeeded.
struct Output {
    out: String,
    err: String,
}

/// Resolves a file, unless it is JSON. Each of the `variables` is `NAME` or `NAME=VALUE`.
pub(crate) fn resolved(from: &Path, variables: &[String], remarks: &mut Remarks) -> Result<Resolved> {
    let variables = variables.iter().map(|given| variable(given)).collect::<Result<_, _>>().map_err(usage)?;
    let refused = |why: String| usage(one_line(&format!("{}: {why}", from.display())));
    let text = read(from).map_err(refused)?;
    if from.extension().is_some_and(|kind| kind == "json") || serde_json::from_str::<Value>(&text).is_ok() {
        let json = serde_json::from_str(&text).map_err(|error| refused(format!("invalid JSON: {error}")))?;
        if !BTreeMap::is_empty(&variables) {
            remarks.add(
                Level::Dropped,
                "--env",
                "the JSON is already resolved, so this applies only to its secrets and configs",
            );
        }
        return Ok(Resolved { json, variables, ..Resolved::default() });
    }
    let file = absolute(from)?;
    let ways = [("docker", &["compose"][..]), ("docker-compose", &[])].into_iter();
    let mut ways = ways.filter_map(|(name, verb)| {
        Some(Compose { program: programs::find(name)?, verb, file: &file, variables: &variables })
    });
    let missing = "reading YAML needs `docker compose`, or `docker-compose` 2 or later (conda-forge has it; no \
         engine is needed). Or pass the output of `docker compose config --format json` to --from";
    let compose = ways.find(Compose::is_usable).ok_or_else(|| refused(missing.to_owned()))?;
    let other = file.extension().map(|kind| file.with_extension(format!("override.{}", kind.display())));
    if let Some(other) = other.filter(|other| other.exists()) {
        let text =
            "it was not read. To merge files, pass the output of `docker compose config --format json` to --from";
        remarks.add(Level::Dropped, &other.file_name().unwrap_or_default().to_string_lossy(), text);
    }
    compose.resolve(remarks).map_err(refused)
}

impl Compose<'_> {
    /// Whether it is there, and not version 1, which writes no JSON.
    fn is_usable(&self) -> bool {
        self.call(&["version", "--short"]).is_ok_and(|version| !version.out.trim_start_matches('v').starts_with("1."))
    }

    fn resolve(&self, remarks: &mut Remarks) -> Result<Resolved, String> {
        let parsed = |output: &Output| serde_json::from_str::<Value>(&output.out);
        let output = self.call_on_file(&AS_JSON).map_err(|why| {
            let is_of_variable = why.contains("variable");
            let hint = if is_of_variable { " Pass variables from your shell with --env NAME." } else { "" };
            format!("Compose failed to read it: {}.{hint}", why.trim_end_matches('.'))
        })?;
        let active = parsed(&output).map_err(|error| format!("Compose did not produce valid JSON: {error}"))?;
        // A test is often behind a profile. The calls from here on only add detail, and older versions lack some.
        let all = self.call_on_file(&[&["--profile", "*"][..], &AS_JSON].concat()).ok();
        let json = all.and_then(|all| parsed(&all).ok()).unwrap_or_else(|| active.clone());
        let inactive = keys(&json["services"]).filter(|name| active["services"].get(name).is_none()).collect();
        let listing = self.call_on_file(&["config", "--environment"]).map(|output| output.out).unwrap_or_default();
        let listed = listing.lines().filter_map(|line| line.split_once('='));
        let mut variables = BTreeMap::from_iter(listed.map(|(name, value)| (name.to_owned(), value.to_owned())));
        variables.extend(self.variables.clone());
        let unset = unset_in(&output.err);
        for name in &unset {
            remarks.add(
                Level::Open,
                name,
                "not set, so an empty string was used. Pass a value with --env NAME[=VALUE]",
            );
        }
        let used = self.call_on_file(&["config", "--variables", "--format", "json"]).ok();
        let used = used.and_then(|used| parsed(&used).ok()).unwrap_or_default();
        for name in keys(&used).chain(["COMPOSE_PROFILES".to_owned(), "COMPOSE_PROJECT_NAME".to_owned()]) {
            let is_other = env::var(&name).is_ok_and(|value| variables.get(&name) != Some(&value));
            if is_other && name != "PWD" && !unset.contains(&name) && !self.variables.contains_key(&name) {
                remarks.add(Level::Dropped, &name, "the value in your shell was not used. Pass it with --env NAME");
            }
        }
        Ok(Resolved { json, inactive, variables, unset })
    }

    fn call_on_file(&self, arguments: &[&str]) -> Result<Output, String> {
        self.call(&[&["--file", &*self.file.to_string_lossy()], arguments].concat())
    }

    fn call(&self, arguments: &[&str]) -> Result<Output, String> {
        let folder = self.file.parent().unwrap_or(Path::new("/"));
        let mut command = Command::new(&self.program);
        command.args(self.verb).args(arguments).current_dir(folder).env_clear().env("PWD", folder);
        // Docker looks for its plugins there.
        let home = env::var_os("HOME").map(|home| Path::new(&home).join(".docker").into_os_string());
        command.envs(env::var_os("DOCKER_CONFIG").or(home).map(|path| ("DOCKER_CONFIG", path))).envs(self.variables);
        let (is_success, output) = finished(command).map_err(|error| format!("{}: {error}", self.program.display()))?;
        if is_success {
            return Ok(output);
        }
        let errors = Vec::from_iter(output.err.lines().filter(|line| !line.contains("level=warning")));
        let unset = Vec::from_iter(unset_in(&output.err)).join(", ");
        let unset = if unset.is_empty() { unset } else { format!(" (variables without a value: {unset})") };
        Err(abridged(errors.join(" ").trim(), 600) + &unset)
    }
}

/// Runs a command within the limit; the result says whether it succeeded.
fn finished(mut command: Command) -> io::Result<(bool, Output)> {
    let (mut out, mut err) = (tempfile::tempfile()?, tempfile::tempfile()?);
    let mut child = command.stdin(Stdio::null()).stdout(out.try_clone()?).stderr(err.try_clone()?).spawn()?;
    let begin = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if begin.elapsed() > CALL_LIMIT {
            child.kill().and_then(|()| child.wait())?;
            return Err(io::Error::other(format!("no answer within {} s", CALL_LIMIT.as_secs())));
        }
        thread::sleep(Duration::from_millis(5));
    };
    out.rewind().and_then(|()| err.rewind())?;
    Ok((status.success(), Output { out: limited(out)?, err: limited(err)? }))
}

fn read(path: &Path) -> Result<String, String> {
    let failed = |error: io::Error| format!("failed to read it: {error}");
    if !fs::metadata(path).map_err(failed)?.is_file() {
        return Err("this is not a file; pass the Compose file itself".to_owned());
    }
    File::open(path).and_then(limited).map_err(failed)
}

fn limited(file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    if file.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(io::Error::other(format!("the input is larger than the limit of {} MB", BYTES_MAX >> 20)));
    }
    Ok(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned())
}

/// The name and the value of an `--env`.
fn variable(given: &str) -> Result<(String, String), String> {
    let (name, value) = given.split_once('=').map_or((given, None), |(name, value)| (name, Some(value.to_owned())));
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c)) {
        return Err(format!("--env {}: write NAME or NAME=VALUE", one_line(name)));
    }
    let value = value.or_else(|| env::var(name).ok());
    Ok((name.to_owned(), value.ok_or(format!("--env {name}: your shell has no such variable; write {name}=VALUE"))?))
}

/// The names in Compose's warnings `The "NAME" variable is not set`.
fn unset_in(warnings: &str) -> BTreeSet<String> {
    let heads = warnings.lines().filter_map(|line| line.split_once(" variable is not set"));
    heads.filter_map(|(head, _)| Some(head.rsplit(' ').next()?.trim_matches(['"', '\\']).to_owned())).collect()
}

fn keys(object: &Value) -> impl Iterator<Item = String> {
    object.as_object().into_iter().flat_map(|object| object.keys().cloned())
}
