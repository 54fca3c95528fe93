//! Chooses the interpreter for a description's Python scripts.
//!
//! A host may have several Pythons with different packages. If a description lists `python-modules`, its scripts run
//! with the first `python3` that can find all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ffi::OsString;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use super::host_commands::{EnvironmentChanges, output_of};
use crate::host::programs;

/// A script that prints its interpreter, then the folder of each module in its arguments. It imports none of them.
const PROBE: &str = "import sys
sys.path = [folder for folder in sys.path if folder]
import importlib.util, os
specs = [importlib.util.find_spec(name) for name in sys.argv[1:]]
folders = [os.path.dirname((spec.submodule_search_locations or [spec.origin])[0]) for spec in specs]
print(sys.executable, *map(os.path.abspath, folders), sep='\\n')";
pub(super) const PYTHONPATH: &str = "PYTHONPATH";
/// The folder of the Python that has the distribution's packages. It is tried last, even if `PATH` lacks it.
const DISTRIBUTION_FOLDER: &str = "/usr/bin";

/// An interpreter, and the folders in which it found the modules.
#[derive(Clone, Debug)]
pub(super) struct Python {
    program: String,
    folders: Vec<String>,
}

/// The search for a Python that has all the modules that a description needs.
pub(super) struct PythonSearch<'a> {
    pub modules: Vec<&'a str>,
    /// The adapter's `PATH`.
    pub path: String,
    /// The `PYTHONPATH` that the description gives its adapter.
    pub module_path: Option<String>,
    pub environment: EnvironmentChanges,
}

impl Python {
    /// Makes a script's command run with this interpreter and its modules. `unset` has the user's variables that must
    /// not reach the script.
    pub(super) fn wrap(
        &self,
        command: &mut Vec<String>,
        environment: &mut BTreeMap<String, String>,
        unset: &[OsString],
    ) {
        command.insert(0, self.program.clone());

        // A machine has its own /tmp, and sees only those of the host's folders there that its programs name.
        let given = environment.get(PYTHONPATH).cloned().into_iter().chain(inherited_path(unset));
        let path = Vec::from_iter(given.chain(self.folders.iter().cloned())).join(":");
        environment.insert(PYTHONPATH.to_owned(), path);
    }
}

impl PythonSearch<'_> {
    /// Tries each `python3` in the adapter's `PATH`, and then the distribution's.
    pub(super) fn run(&self) -> Option<Python> {
        let path = format!("{}:{DISTRIBUTION_FOLDER}", self.path);
        let mut tried = BTreeSet::new();
        for file in programs::all_in("python3".as_ref(), path.as_ref()) {
            let Some(folder) = file.parent().and_then(|folder| folder.canonicalize().ok()) else { continue };
            let program = folder.join("python3");
            if tried.insert(program.clone())
                && let Some(python) = self.probe(&program)
            {
                return Some(python);
            }
        }
        None
    }

    /// Runs [`PROBE`] with this interpreter. Returns `None` if it doesn't find every module.
    fn probe(&self, program: &Path) -> Option<Python> {
        let module_path = self.module_path.clone().into_iter().chain(inherited_path(&self.environment.unset));
        let mut command = Command::new(program);
        command.args(["-c", PROBE]).args(&self.modules);
        command.env(PYTHONPATH, Vec::from_iter(module_path).join(":"));

        let (stdout, _) = output_of(self.environment.apply(command))?;
        let mut lines = stdout.lines().map(str::to_owned);
        Some(Python { program: lines.next()?, folders: lines.collect() })
    }
}

/// The user's `PYTHONPATH` with its folders made absolute, unless that variable is in `unset`.
fn inherited_path(unset: &[OsString]) -> Option<String> {
    let path = env::var_os(PYTHONPATH)?;
    if unset.iter().any(|name| name == PYTHONPATH) {
        return None;
    }
    let folders = env::split_paths(&path).filter_map(|folder| std::path::absolute(folder).ok());
    env::join_paths(folders).ok()?.into_string().ok()
}

/// The user's `PATH`, with the folder of the real `python3` ahead of a version manager's shim for it. A shim looks the
/// interpreter up at each start, which takes far longer than the start itself. `later` has the folders that follow
/// `PATH`.
pub(super) fn without_shim(path: &str, later: &str) -> String {
    static RESOLVED: OnceLock<Option<(String, String)>> = OnceLock::new();
    let Some((shims, real)) = RESOLVED.get_or_init(|| resolve_shim(path)) else { return path.to_owned() };
    // Moving a folder such as /usr/bin forward would change which other programs are found.
    if path.split(':').chain(later.split(':')).any(|folder| folder == real) {
        return path.to_owned();
    }
    let with_real =
        |folder| if Path::new(folder) == Path::new(shims) { vec![real.as_str(), folder] } else { vec![folder] };
    Vec::from_iter(path.split(':').flat_map(with_real)).join(":")
}

/// The folder of the first `python3` and that of the interpreter that it runs, if it is a shim.
fn resolve_shim(path: &str) -> Option<(String, String)> {
    let shim = programs::file_in("python3".as_ref(), path.as_ref())?;
    let shims = shim.parent().filter(|folder| folder.ends_with("shims"))?;
    let mut command = Command::new(&shim);
    command.args(["-c", "import sys; print(sys.executable)"]);
    let (stdout, _) = output_of(command)?;
    let real = Path::new(stdout.trim_end())
        .parent()
        .filter(|folder| folder.is_absolute() && folder.join("python3").is_file())?;
    Some((shims.to_str()?.to_owned(), real.to_str()?.to_owned()))
}
