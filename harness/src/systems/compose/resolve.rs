//! Resolves the anchors, includes and variables of a Compose file, by running `docker compose config` without the
//! user's environment. A JSON file counts as resolved already.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Seek as _};
use std::path::{Path, PathBuf, absolute};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::Result;
use serde_json::Value;
use temblor_checkers::encoding::decode_strict;

use super::notes::{Level, Notes};
use super::texts::one_line;
use crate::host::exit::usage;
use crate::host::files::read_text;
use crate::host::programs;
use crate::host::text::abridged;

/// The largest Compose file, before and after it is resolved.
const BYTES_MAX: u64 = 4 << 20;
/// How long one call of Compose may take.
const CALL_LIMIT: Duration = Duration::from_secs(60);
const AS_JSON: [&str; 3] = ["config", "--format", "json"];

/// A Compose file without anchors, includes and variables.
#[derive(Debug, Default)]
pub(crate) struct Resolved {
    pub json: Value,
    /// The services whose profiles are off.
    pub inactive: BTreeSet<String>,
    /// The variables of `.env` and `--env`.
    pub variables: BTreeMap<String, String>,
    /// The variables that the file uses, and that have no value.
    pub unset: BTreeSet<String>,
}

/// A way to call Compose for one file.
struct Compose<'a> {
    program: PathBuf,
    /// The subcommand that comes before Compose's own arguments, as in `docker compose`.
    subcommand: &'static [&'static str],
    file: &'a Path,
    variables: &'a BTreeMap<String, String>,
}

/// The output of a call that succeeded.
struct Output {
    stdout: String,
    stderr: String,
}

/// Resolves a file, unless it is JSON. Each of the `variables` is `NAME` or `NAME=VALUE`.
pub(crate) fn resolved(from: &Path, variables: &[String], notes: &mut Notes) -> Result<Resolved> {
    let variables = variables.iter().map(|given| parse_variable(given)).collect::<Result<_, _>>().map_err(usage)?;
    let refused = |why: String| usage(one_line(&format!("{}: {why}", from.display())));
    let text = read(from).map_err(refused)?;
    if from.extension().is_some_and(|kind| kind == "json") || serde_json::from_str::<Value>(&text).is_ok() {
        let json = serde_json::from_str(&text).map_err(|error| refused(format!("invalid JSON: {error}")))?;
        if !BTreeMap::is_empty(&variables) {
            notes.add(
                Level::Dropped,
                "--env",
                "the JSON is already resolved, so this applies only to its secrets and configs",
            );
        }
        return Ok(Resolved { json, variables, ..Resolved::default() });
    }

    let file = absolute(from)?;
    let candidates = [("docker", &["compose"][..]), ("docker-compose", &[])].into_iter();
    let mut candidates = candidates.filter_map(|(name, subcommand)| {
        Some(Compose { program: programs::find(name)?, subcommand, file: &file, variables: &variables })
    });
    let no_compose_message = "reading YAML needs `docker compose`, or `docker-compose` 2 or later (conda-forge has \
         it; no engine is needed). Or pass the output of `docker compose config --format json` to --from";
    let compose = candidates.find(Compose::is_usable).ok_or_else(|| refused(no_compose_message.to_owned()))?;

    let override_file = file.extension().map(|kind| file.with_extension(format!("override.{}", kind.display())));
    if let Some(override_file) = override_file.filter(|override_file| override_file.exists()) {
        let text =
            "it was not read. To merge files, pass the output of `docker compose config --format json` to --from";
        notes.add(Level::Dropped, &override_file.file_name().unwrap_or_default().to_string_lossy(), text);
    }
    compose.check_env_files().and_then(|()| compose.resolve(notes)).map_err(refused)
}

impl Compose<'_> {
    /// Whether this Compose works, and is newer than version 1, which writes no JSON.
    fn is_usable(&self) -> bool {
        self.call(&["version", "--short"])
            .is_ok_and(|version| !version.stdout.trim_start_matches('v').starts_with("1."))
    }

    /// Refuses an env file that is not valid text. Compose would replace its invalid bytes without a word.
    fn check_env_files(&self) -> Result<(), String> {
        let mut paths = BTreeSet::from([self.file.with_file_name(".env")]);
        // Older versions can't list these files.
        if let Ok(output) = self.call_on_file(&[&["--profile", "*"][..], &AS_JSON, &["--no-env-resolution"]].concat())
            && let Ok(json) = serde_json::from_str::<Value>(&output.stdout)
            && let Some(services) = json["services"].as_object()
        {
            let entries = services.values().filter_map(|service| service["env_file"].as_array()).flatten();
            paths.extend(entries.filter_map(|entry| entry["path"].as_str()).map(PathBuf::from));
        }

        for path in paths {
            // Compose decides whether a file may be missing.
            if let Err(error) = read_text(&path, BYTES_MAX)
                && error.kind() == io::ErrorKind::InvalidData
            {
                return Err(format!("failed to read {}: {error}", path.display()));
            }
        }
        Ok(())
    }

    fn resolve(&self, notes: &mut Notes) -> Result<Resolved, String> {
        let parsed = |output: &Output| serde_json::from_str::<Value>(&output.stdout);
        let output = self.call_on_file(&AS_JSON).map_err(|why| {
            let is_about_variable = why.contains("variable");
            let hint = if is_about_variable { " Pass variables from your shell with --env NAME." } else { "" };
            format!("Compose failed to read it: {}.{hint}", why.trim_end_matches('.'))
        })?;
        let active = parsed(&output).map_err(|error| format!("Compose did not produce valid JSON: {error}"))?;
        // A test is often behind a profile. The calls from here on only add detail, and older versions lack some.
        let all_profiles = self.call_on_file(&[&["--profile", "*"][..], &AS_JSON].concat()).ok();
        let json = all_profiles.and_then(|all_profiles| parsed(&all_profiles).ok()).unwrap_or_else(|| active.clone());
        let inactive = keys(&json["services"]).filter(|name| active["services"].get(name).is_none()).collect();

        let listing = self.call_on_file(&["config", "--environment"]).map(|output| output.stdout).unwrap_or_default();
        let listed = listing.lines().filter_map(|line| line.split_once('='));
        let mut variables = BTreeMap::from_iter(listed.map(|(name, value)| (name.to_owned(), value.to_owned())));
        variables.extend(self.variables.clone());

        let unset = unset_variables_in(&output.stderr);
        for name in &unset {
            notes.add(Level::ToDo, name, "not set, so an empty string was used. Pass a value with --env NAME[=VALUE]");
        }

        // Warn of each variable that the user's shell has, but that was not passed on.
        let used_variables = self.call_on_file(&["config", "--variables", "--format", "json"]).ok();
        let used_variables = used_variables.and_then(|used_variables| parsed(&used_variables).ok()).unwrap_or_default();
        for name in keys(&used_variables).chain(["COMPOSE_PROFILES".to_owned(), "COMPOSE_PROJECT_NAME".to_owned()]) {
            let differs_from_shell = env::var(&name).is_ok_and(|value| variables.get(&name) != Some(&value));
            if differs_from_shell && name != "PWD" && !unset.contains(&name) && !self.variables.contains_key(&name) {
                notes.add(Level::Dropped, &name, "the value in your shell was not used. Pass it with --env NAME");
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
        command.args(self.subcommand).args(arguments).current_dir(folder).env_clear().env("PWD", folder);
        // Docker looks for its plugins in `DOCKER_CONFIG`.
        let home = env::var_os("HOME").map(|home| Path::new(&home).join(".docker").into_os_string());
        command.envs(env::var_os("DOCKER_CONFIG").or(home).map(|path| ("DOCKER_CONFIG", path))).envs(self.variables);

        let (is_success, output) =
            run_with_timeout(command).map_err(|error| format!("{}: {error}", self.program.display()))?;
        if is_success {
            return Ok(output);
        }

        let errors = Vec::from_iter(output.stderr.lines().filter(|line| !line.contains("level=warning")));
        let unset = Vec::from_iter(unset_variables_in(&output.stderr)).join(", ");
        let unset = if unset.is_empty() { unset } else { format!(" (variables without a value: {unset})") };
        Err(abridged(errors.join(" ").trim(), 600) + &unset)
    }
}

/// Runs a command for at most [`CALL_LIMIT`]. Returns whether it succeeded, and its output.
fn run_with_timeout(mut command: Command) -> io::Result<(bool, Output)> {
    let mut stdout = tempfile::tempfile()?;
    let mut stderr = tempfile::tempfile()?;
    let mut child = command.stdin(Stdio::null()).stdout(stdout.try_clone()?).stderr(stderr.try_clone()?).spawn()?;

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

    stdout.rewind().and_then(|()| stderr.rewind())?;
    let text = |file| read_limited(file).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    Ok((status.success(), Output { stdout: text(stdout)?, stderr: text(stderr)? }))
}

fn read(path: &Path) -> Result<String, String> {
    let failed = |error: io::Error| format!("failed to read it: {error}");
    if !fs::metadata(path).map_err(failed)?.is_file() {
        return Err("this is not a file; pass the Compose file itself".to_owned());
    }
    File::open(path).and_then(read_limited).and_then(|bytes| decode_strict(&bytes)).map_err(failed)
}

fn read_limited(file: File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if file.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(io::Error::other(format!("the input is larger than the limit of {} MB", BYTES_MAX >> 20)));
    }
    Ok(bytes)
}

/// The name and the value of an `--env`.
fn parse_variable(given: &str) -> Result<(String, String), String> {
    let (name, value) = given.split_once('=').map_or((given, None), |(name, value)| (name, Some(value.to_owned())));
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c)) {
        return Err(format!("--env {}: write NAME or NAME=VALUE", one_line(name)));
    }
    let value = value.or_else(|| env::var(name).ok());
    Ok((name.to_owned(), value.ok_or(format!("--env {name}: your shell has no such variable; write {name}=VALUE"))?))
}

/// The names in Compose's warnings `The "NAME" variable is not set`.
fn unset_variables_in(warnings: &str) -> BTreeSet<String> {
    let heads = warnings.lines().filter_map(|line| line.split_once(" variable is not set"));
    heads.filter_map(|(head, _)| Some(head.rsplit(' ').next()?.trim_matches(['"', '\\']).to_owned())).collect()
}

fn keys(object: &Value) -> impl Iterator<Item = String> {
    object.as_object().into_iter().flat_map(|object| object.keys().cloned())
}
