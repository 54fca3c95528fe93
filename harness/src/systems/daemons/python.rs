//! Finds a Python that can import a description's modules. It runs the description's Python scripts.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::path::Path;
use std::process::Command;

use super::Real;
use super::identity::output_of;
use crate::host::programs;

/// Prints the interpreter, and the folder of each module in its arguments. It imports none of them.
const PROBE: &str = "import sys
sys.path = [folder for folder in sys.path if folder]
import importlib.util, os
specs = [importlib.util.find_spec(name) for name in sys.argv[1:]]
folders = [os.path.dirname((spec.submodule_search_locations or [spec.origin])[0]) for spec in specs]
print(sys.executable, *map(os.path.abspath, folders), sep='\\n')";
const VARIABLE: &str = "PYTHONPATH";
/// Has the modules of the system's packages, whatever `PATH` says.
const OF_SYSTEM: &str = "/usr/bin";

/// An interpreter, and where it has found the modules.
#[derive(Clone, Debug)]
pub(super) struct Python {
    program: String,
    folders: Vec<String>,
}

impl Real {
    /// The modules in words, if no Python has them all.
    pub(super) fn missing_modules(&self) -> Option<String> {
        let modules = Vec::from_iter(self.description.python_modules.iter().map(|name| name.get_ref().as_str()));
        (!modules.is_empty() && self.python().is_none()).then(|| format!("a python3 with {}", modules.join(" and ")))
    }

    /// Lets that Python run a command, if it is a Python script.
    pub(super) fn use_python(&self, command: &mut Vec<String>, environment: &mut BTreeMap<String, String>) {
        let is_script = command.first().is_some_and(|program| program.ends_with(".py") && program.contains('/'));
        let Some(Python { program, folders }) = self.python().filter(|_| is_script) else { return };
        command.insert(0, program.clone());
        // A machine has its own /tmp, and sees only the folders there that it names.
        let given = environment.get(VARIABLE).cloned().into_iter().chain(self.inherited_path());
        environment.insert(VARIABLE.to_owned(), Vec::from_iter(given.chain(folders.iter().cloned())).join(":"));
    }

    fn python(&self) -> Option<&Python> {
        let find = || {
            let path = self.adapter_environment().remove("PATH")?;
            let (found, mut tried) =
                (programs::all_in("python3".as_ref(), format!("{path}:{OF_SYSTEM}").as_ref()), BTreeSet::new());
            let programs = found.iter().filter_map(|file| Some(file.parent()?.canonicalize().ok()?.join("python3")));
            programs.filter(|program| tried.insert(program.clone())).find_map(|of| self.probe(&of))
        };
        self.python.get_or_init(|| if self.description.python_modules.is_empty() { None } else { find() }).as_ref()
    }

    fn probe(&self, program: &Path) -> Option<Python> {
        let mut command = Command::new(program);
        command.args(["-c", PROBE]).args(self.description.python_modules.iter().map(|name| name.get_ref()));
        let own = self.description.adapter.environment.get(VARIABLE).map(|path| self.own_words().fill(path));
        command.env(VARIABLE, Vec::from_iter(own.into_iter().chain(self.inherited_path())).join(":"));
        let (said, _) = output_of(self.prepared(command))?;
        let mut lines = said.lines().map(str::to_owned);
        Some(Python { program: lines.next()?, folders: lines.collect() })
    }

    /// The user's own folders of modules, unless the description keeps them out.
    fn inherited_path(&self) -> Option<String> {
        let path = env::var_os(VARIABLE).filter(|_| self.unset().iter().all(|name| name != VARIABLE))?;
        let folders = env::split_paths(&path).filter_map(|folder| std::path::absolute(folder).ok());
        env::join_paths(folders).ok()?.into_string().ok()
    }
}
