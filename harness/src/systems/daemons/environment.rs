//! The environment of a real system's programs on the host: their `PATH`, their Python, and the user's variables that
//! must not reach them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, io};

use super::RealSystem;
use super::folders::expand_path_entry;
use super::host_commands::EnvironmentChanges;
use super::python::{PYTHONPATH, Python, PythonSearch, without_shim};
use super::roles::Role;
use crate::host::wildcard::Wildcard;
use crate::testbed::machines::seen_inside;

/// The folders of daemons that are not in the usual `PATH`.
pub(crate) const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/sbin:/sbin";
/// The variables that name a proxy, in either case.
const PROXIES: [&str; 3] = ["http_proxy", "https_proxy", "all_proxy"];

impl RealSystem {
    /// The base environment of all programs: a `PATH` in which the programs that the user chose come first.
    pub(super) fn environment(&self) -> BTreeMap<String, String> {
        let replacement_folders =
            self.description.programs.iter().filter_map(|name| self.replacements.get(name)?.parent());
        let mut folders: Vec<String> = replacement_folders.map(|folder| folder.display().to_string()).collect();
        folders.dedup();
        // `without_shim` puts the real `python3` ahead of a version manager's slow wrapper.
        folders.extend(env::var("PATH").map(|path| without_shim(&path, SYSTEM_PATH)));
        folders.extend(self.described_path());
        folders.push(SYSTEM_PATH.to_owned());
        BTreeMap::from([("PATH".to_owned(), folders.join(":"))])
    }

    /// The folders of the description's `path`.
    pub(super) fn described_path(&self) -> Vec<String> {
        self.static_placeholders()
            .fill_all(&self.description.path)
            .iter()
            .flat_map(|entry| expand_path_entry(entry))
            .collect()
    }

    /// The base environment, within the Python virtual environment of the main role, if it has one.
    pub(super) fn adapter_environment(&self) -> BTreeMap<String, String> {
        self.environment_of(&self.description.roles[0])
    }

    /// The base environment, within the Python virtual environment of this role, if it has one.
    pub(super) fn environment_of(&self, role: &Role) -> BTreeMap<String, String> {
        let Some(venv) = self.venv(role) else { return self.environment() };
        let mut environment = prepend_to_path(self.environment(), Some(&venv.join("bin")));
        environment.insert("VIRTUAL_ENV".to_owned(), venv.display().to_string());
        environment
    }

    /// The Python virtual environment of a role's adapter. A role without an adapter uses that of the first adapter.
    pub(super) fn venv(&self, role: &Role) -> Option<PathBuf> {
        let adapter = role.adapter.as_ref().unwrap_or(&self.description.adapter);
        let venv = adapter.venv.as_ref()?;
        Some(self.static_placeholders().fill(venv).into())
    }

    /// The environment of an operator or a test on a node of this role.
    pub(super) fn client_environment(&self, role: &Role, logs: &Path) -> io::Result<BTreeMap<String, String>> {
        let renamed = self.link_replacements(logs)?.map(|folder| seen_inside(logs, &folder));
        Ok(prepend_to_path(self.environment_of(role), renamed.as_deref()))
    }

    /// The user's variables that must not reach the programs: those in `unset`, and proxies, which no machine can
    /// reach.
    pub(crate) fn unset(&self) -> Vec<OsString> {
        env::vars_os().map(|(name, _)| name).filter(|name| self.must_unset(&name.to_string_lossy())).collect()
    }

    fn must_unset(&self, variable: &str) -> bool {
        PROXIES.contains(&&*variable.to_lowercase())
            || self.description.unset.iter().any(|pattern| Wildcard::new(pattern).matches(variable))
    }

    /// The changes that give a command of temblor the environment of the system's programs.
    pub(super) fn environment_changes(&self) -> EnvironmentChanges {
        EnvironmentChanges { unset: self.unset(), set: self.environment() }
    }

    /// Describes the Python that the system needs, if no installed one has all its modules.
    pub(super) fn missing_modules(&self) -> Option<String> {
        let modules = self.python_modules();
        if modules.is_empty() || self.python().is_some() {
            return None;
        }
        Some(format!("a python3 with {}", modules.join(" and ")))
    }

    /// Makes a command run with the right Python, if the command is a Python script. `described` is the command before
    /// `--bin` and the placeholders changed it.
    pub(super) fn use_python(
        &self,
        described: &[String],
        command: &mut Vec<String>,
        environment: &mut BTreeMap<String, String>,
    ) {
        let is_script = command.first().is_some_and(|program| program.ends_with(".py") && program.contains('/'));
        if !is_script {
            return;
        }

        let is_bundled = self.is_bundled() && described.first().is_some_and(|program| program.starts_with("{here}/"));
        if is_bundled && self.description.python_modules.is_empty() {
            // The script needs only the standard library. Without -S, each start would run the hooks of all packages.
            command.splice(0..0, ["python3", "-S"].map(str::to_owned));
        } else if let Some(python) = self.python() {
            python.wrap(command, environment, &self.unset());
        }
    }

    /// The Python that has the description's modules; `None` if it lists none, or no Python has them. The search runs
    /// only once.
    fn python(&self) -> Option<&Python> {
        self.python.get_or_init(|| self.python_search()?.run()).as_ref()
    }

    fn python_search(&self) -> Option<PythonSearch<'_>> {
        let modules = self.python_modules();
        if modules.is_empty() {
            return None;
        }
        let module_path = self.description.adapter.environment.get(PYTHONPATH);
        Some(PythonSearch {
            modules,
            path: self.adapter_environment().remove("PATH")?,
            module_path: module_path.map(|path| self.static_placeholders().fill(path)),
            environment: self.environment_changes(),
        })
    }

    fn python_modules(&self) -> Vec<&str> {
        self.description.python_modules.iter().map(|name| name.get_ref().as_str()).collect()
    }
}

/// Puts a folder first in the `PATH` of an environment.
pub(super) fn prepend_to_path(
    mut environment: BTreeMap<String, String>,
    folder: Option<&Path>,
) -> BTreeMap<String, String> {
    if let Some((folder, path)) = folder.zip(environment.get_mut("PATH")) {
        *path = format!("{}:{path}", folder.display());
    }
    environment
}
