//! The local files that a script needs: the modules that it imports, and the files whose names it has.
//!
//! Nothing is executed, so a name that a program computes is missed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{Sources, normalized, text_of};

/// The words of a line that imports, in languages other than Python, and what a module's name lacks of its file's.
const IMPORTS: [&str; 4] = ["import", "require", "from", "load"];
const ENDINGS: [&str; 9] = [".js", ".mjs", ".cjs", ".ts", ".json", "/index.js", ".rb", ".lua", ".pm"];
/// How a script speaks of its own folder. A folder below that is data.
const OWN_FOLDER: [&str; 3] = ["__file__", "__dirname", "__dir__"];
/// The most quoted texts of a line that may be the parts of a path.
const PARTS_MAX: usize = 8;
/// What Python and its tools read beside a module or above it.
const OF_PACKAGES: [&str; 2] = ["__init__.py", "requirements.txt"];
const OF_TESTS: [&str; 5] = ["conftest.py", "pytest.ini", "pyproject.toml", "tox.ini", "setup.cfg"];

impl Sources {
    pub(super) fn add_references(&mut self, file: &Path) {
        let (Some(text), Some(folder)) = (text_of(file), file.parent()) else { return };
        let ending = file.extension().unwrap_or_default().to_string_lossy();
        let first = text.lines().next().unwrap_or_default();
        if ending == "py" || first.starts_with("#!") && first.contains("python") {
            modules(&text).iter().for_each(|module| self.add_module(module, folder));
            self.add_settings(file);
        } else if ["md", "txt", "rst", "lock", "csv", "jsonl", "log"].contains(&&*ending) {
            return;
        }
        let is_comment = |line: &&str| line.trim_start().starts_with("# ") || line.trim_start().starts_with("//");
        let (mut names, mut folders) = (BTreeSet::new(), BTreeSet::new());
        for line in text.lines().filter(|line| !is_comment(line)) {
            let words = line.split(|c: char| !c.is_alphanumeric() && !"._-/".contains(c));
            let words = words.filter(|word| !word.is_empty() && word.len() < 256);
            let parts = Vec::from_iter(line.split(['"', '\'']).skip(1).step_by(2).take(PARTS_MAX));
            // As in `here / "data" / "keys.json"`.
            let joined = (0..parts.len()).flat_map(|from| (from..parts.len()).map(move |to| (from, to)));
            let joined = joined.map(|(from, to)| parts[from..=to].join("/")).filter(|name| !name.starts_with('/'));
            names.extend(joined.filter(|name| name.contains('.') && name.len() < 256));
            if OWN_FOLDER.iter().any(|word| line.contains(word)) && !parts.is_empty() {
                folders.insert(normalized(&folder.join(parts.join("/"))));
            }
            // What follows a variable, as in "$dir/lib.sh", counts from the script's folder.
            let words = words.flat_map(|word| [word, word.split_once('/').map_or(word, |(_, rest)| rest)]);
            let words = Vec::from_iter(words.filter(|word| !word.starts_with('/')));
            names.extend(words.iter().filter(|word| word.contains(['.', '/'])).map(|word| (*word).to_owned()));
            if ending != "py" && IMPORTS.iter().any(|verb| words.iter().any(|word| word.starts_with(verb))) {
                names.extend(words.iter().flat_map(|word| ENDINGS.map(|ending| format!("{word}{ending}"))));
            }
        }
        for below in folders.iter().filter(|path| path.is_dir() && path.starts_with(folder) && *path != folder) {
            self.add_tree(below, &|_| true);
        }
        let places = self.places(folder);
        let files = names.iter().flat_map(|name| places.iter().map(move |place| normalized(&place.join(name))));
        // A compiled program that nothing names is probably the system's.
        let found = Vec::from_iter(
            files.filter(|path| path.is_file() && (text_of(path).is_some() || path.extension().is_some())),
        );
        found.iter().for_each(|path| self.add_unnamed(path));
    }

    /// Adds a module of Python with its packages, for a script in this folder.
    pub(super) fn add_module(&mut self, module: &str, folder: &Path) {
        let name = module.trim_start_matches('.');
        let places = match module.len() - name.len() {
            0 => self.places(folder),
            dots => folder.ancestors().nth(dots - 1).map(Path::to_owned).into_iter().collect(),
        };
        for mut path in places {
            for part in name.split('.').filter(|part| !part.is_empty() && !part.contains('/')) {
                path.push(part);
                let files = [path.with_extension("py"), path.join("__init__.py"), path.join("__main__.py")];
                files.iter().filter(|file| file.is_file()).for_each(|file| self.add_unnamed(file));
            }
        }
    }

    /// The folders from which the names in a script may count.
    fn places(&self, folder: &Path) -> BTreeSet<PathBuf> {
        let is_named = |path: &&Path| self.folders.iter().any(|named| path.starts_with(named));
        let above = folder.ancestors().take_while(is_named).chain([folder]).map(Path::to_owned);
        let named = self.folders.iter().flat_map(|named| [named.clone(), named.join("src"), named.join("lib")]);
        above.chain(named).filter(|place| place.is_dir()).collect()
    }

    /// The files that Python reads without an import.
    fn add_settings(&mut self, file: &Path) {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let of_tests = OF_TESTS.iter().filter(|_| name.starts_with("test") || name.ends_with("_test.py"));
        let is_named = |path: &&Path| self.folders.iter().any(|named| path.starts_with(named));
        let above = file.ancestors().skip(1).take_while(is_named);
        let files = above.flat_map(|folder| OF_PACKAGES.iter().chain(of_tests.clone()).map(|name| folder.join(name)));
        Vec::from_iter(files.filter(|file| file.is_file())).iter().for_each(|file| self.add_unnamed(file));
    }
}

/// The modules that a text in Python may import. What follows `from a import` may be one too.
fn modules(text: &str) -> BTreeSet<String> {
    let is_part = |c: char| c.is_alphanumeric() || "._".contains(c);
    let words = |text: &str| Vec::from_iter(text.split(|c| !is_part(c)).filter(|it| !it.is_empty()).map(str::to_owned));
    let (mut modules, text) = (BTreeSet::new(), text.replace("\\\n", " "));
    let mut lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    while let Some(line) = lines.next() {
        for statement in line.split([';', ':']).map(str::trim) {
            if let Some((package, names)) = statement.strip_prefix("from ").and_then(|rest| rest.split_once(" import"))
            {
                let (package, mut names) = (package.trim(), names.to_owned());
                while names.contains('(') && !names.contains(')') {
                    names.extend([" ", lines.next().unwrap_or(")")]);
                }
                let dot = if package.ends_with('.') { "" } else { "." };
                modules.extend(words(&names).iter().map(|name| format!("{package}{dot}{name}")));
                modules.insert(package.to_owned());
            } else if let Some(names) = statement.strip_prefix("import ") {
                modules.extend(names.split(',').filter_map(|name| words(name).into_iter().next()));
            } else if ["import_module(", "__import__(", "pytest_plugins"].iter().any(|call| statement.contains(call)) {
                modules.extend(statement.split(['"', '\'']).skip(1).step_by(2).flat_map(words));
            }
        }
    }
    modules
}
