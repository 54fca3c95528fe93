//! Chooses the interpreter for a description's Python scripts.
//!
//! A host may have several Pythons with different packages. If a description lists `python-modules`, its scripts run
//! with the first `python3` that can find all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use super::Real;
use super::identity::output_of;
use crate::host::programs;

/// A script that prints its interpreter, then the folder of each module in its arguments. It imports none of them.
const PROBE: &str = "import sys
sys.path = [folder for folder in sys.path if folder]
import importlib.util, os
specs = [importlib.util.find_spec(name) for name in sys.argv[1:]]
folders = [os.path.dirname((spec.submodule_search_locations or [spec.origin])[0]) for spec in specs]
print(sys.executable, *map(os.path.abspath, folders), sep='\\n')";
const VARIABLE: &str = "PYTHONPATH";
/// The folder of the Python that has the distribution's packages. It is tried last, even if `PATH` lacks it.
const OF_SYSTEM: &str = "/usr/bin";

/// An interpreter, and the folders in which it found the modules.
#[derive(Clone, Debug)]
pub(super) struct Python {
    program: String,
    folders: Vec<String>,
}

/// The user's `PATH`, with the folder of the real `python3` ahead of a version manager's shim for it. A shim looks the
/// interpreter up at each start, which takes far longer than the start itself. `later` has the folders that follow `PATH`.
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

impl Real {
    /// Describes the Python that the system needs, if no installed one has all its modules.
    pub(super) fn missing_modules(&self) -> Option<String> {
        let modules = Vec::from_iter(self.description.python_modules.iter().map(|name| name.get_ref().as_str()));
        if modules.is_empty() || self.python().is_some() {
            return None;
        }
        Some(format!("a python3 with {}", modules.join(" and ")))
    }

    /// Makes a command run with the chosen Python, if the command is a Python script. `described` is the command before `--bin`
    /// and the placeholders changed it.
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

        // These scripts need only the standard library. Without -S, each start would run the hooks of all installed packages.
        let is_bundled = !self.is_own() && described.first().is_some_and(|program| program.starts_with("{here}/"));
        if is_bundled && self.description.python_modules.is_empty() {
            command.splice(0..0, ["python3", "-S"].map(str::to_owned));
            return;
        }

        let Some(Python { program, folders }) = self.python() else { return };
        command.insert(0, program.clone());
        // A machine has its own /tmp, and sees only those of the host's folders there that its programs name.
        let given = environment.get(VARIABLE).cloned().into_iter().chain(self.inherited_path());
        let path = Vec::from_iter(given.chain(folders.iter().cloned())).join(":");
        environment.insert(VARIABLE.to_owned(), path);
    }

    /// The chosen Python; `None` if no modules are listed, or no Python has them. The search runs only once.
    fn python(&self) -> Option<&Python> {
        self.python.get_or_init(|| self.find_python()).as_ref()
    }

    /// Tries each `python3` in the adapter's `PATH`, and then the distribution's.
    fn find_python(&self) -> Option<Python> {
        if self.description.python_modules.is_empty() {
            return None;
        }
        let path = self.adapter_environment().remove("PATH")?;
        let candidates = programs::all_in("python3".as_ref(), format!("{path}:{OF_SYSTEM}").as_ref());
        let mut tried = BTreeSet::new();
        for file in candidates {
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
        let mut command = Command::new(program);
        command.args(["-c", PROBE]).args(self.description.python_modules.iter().map(|name| name.get_ref()));
        let own = self.description.adapter.environment.get(VARIABLE).map(|path| self.own_words().fill(path));
        command.env(VARIABLE, Vec::from_iter(own.into_iter().chain(self.inherited_path())).join(":"));
        let (stdout, _) = output_of(self.prepared(command))?;
        let mut lines = stdout.lines().map(str::to_owned);
        Some(Python { program: lines.next()?, folders: lines.collect() })
    }

    /// The user's `PYTHONPATH` with its folders made absolute, unless the description unsets that variable.
    fn inherited_path(&self) -> Option<String> {
        let path = env::var_os(VARIABLE)?;
        if self.unset().iter().any(|name| name == VARIABLE) {
            return None;
        }
        let folders = env::split_paths(&path).filter_map(|folder| std::path::absolute(folder).ok());
        env::join_paths(folders).ok()?.into_string().ok()
    }
}
