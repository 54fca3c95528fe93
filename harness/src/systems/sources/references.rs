//! Finds the local files that a user's script needs, to pack them with it into a run's archive: the modules that it
//! imports, and the files whose names appear in its text.
//!
//! The search guesses names generously, and keeps those that exist. Nothing is executed, so a computed name is missed.
//! Each file goes through [`Sources::add_unnamed`], which rejects likely secrets and anything outside the folders that
//! the description refers to. Each added file is scanned in turn, so indirect imports are found too.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{Sources, normalized, text_of};

/// The words that mark an import, in languages other than Python.
const IMPORT_WORDS: [&str; 4] = ["import", "require", "from", "load"];
/// The suffixes that turn the name of such an imported module into that of its file.
const ENDINGS: [&str; 9] = [".js", ".mjs", ".cjs", ".ts", ".json", "/index.js", ".rb", ".lua", ".pm"];
/// How a script refers to its own folder. A subfolder named on such a line is taken for data, and packed whole.
const OWN_FOLDER_WORDS: [&str; 3] = ["__file__", "__dirname", "__dir__"];
/// The most quoted texts of a line that may be the parts of a path.
const PARTS_MAX: usize = 8;
/// The files that Python and its tools read beside a module or above it.
const PACKAGE_FILES: [&str; 2] = ["__init__.py", "requirements.txt"];
const TEST_SETTINGS: [&str; 5] = ["conftest.py", "pytest.ini", "pyproject.toml", "tox.ini", "setup.cfg"];

/// The paths that the text of a script may refer to.
#[derive(Default)]
struct ReferencedPaths {
    /// Relative paths, which need not exist.
    names: BTreeSet<String>,
    /// The paths that the script builds from its own folder.
    data_folders: BTreeSet<PathBuf>,
}

impl ReferencedPaths {
    /// Notes the paths that consecutive string literals of a line form, as in `here / "data" / "keys.json"`.
    fn scan_literals(&mut self, line: &str, script_folder: &Path) {
        let parts = Vec::from_iter(string_literals(line).take(PARTS_MAX));
        for from in 0..parts.len() {
            for to in from..parts.len() {
                let name = parts[from..=to].join("/");
                if !name.starts_with('/') && name.contains('.') && name.len() < 256 {
                    self.names.insert(name);
                }
            }
        }

        if OWN_FOLDER_WORDS.iter().any(|word| line.contains(word)) && !parts.is_empty() {
            self.data_folders.insert(normalized(&script_folder.join(parts.join("/"))));
        }
    }

    /// Notes the words of a line that look like paths or imported modules. `extension` is that of the script.
    fn scan_words(&mut self, line: &str, extension: &str) {
        let words = line.split(|c: char| !c.is_alphanumeric() && !"._-/".contains(c));
        let words = words.filter(|word| !word.is_empty() && word.len() < 256);
        // Also try each word without its first component, which may be a variable, as in "$dir/lib.sh".
        let words = words.flat_map(|word| [word, word.split_once('/').map_or(word, |(_, rest)| rest)]);
        let words = Vec::from_iter(words.filter(|word| !word.starts_with('/')));
        self.names.extend(words.iter().filter(|word| word.contains(['.', '/'])).map(|word| (*word).to_owned()));

        if extension != "py" && IMPORT_WORDS.iter().any(|verb| words.iter().any(|word| word.starts_with(verb))) {
            self.names.extend(words.iter().flat_map(|word| ENDINGS.map(|ending| format!("{word}{ending}"))));
        }
    }
}

impl Sources {
    /// Adds the files that a text file imports or mentions. Prose and data files are not searched.
    pub(super) fn add_references(&mut self, file: &Path) {
        let Some(text) = text_of(file) else { return };
        let Some(folder) = file.parent() else { return };

        let extension = file.extension().unwrap_or_default().to_string_lossy();
        let first_line = text.lines().next().unwrap_or_default();
        if extension == "py" || first_line.starts_with("#!") && first_line.contains("python") {
            for module in python_imports(&text) {
                self.add_module(&module, folder);
            }
            self.add_settings(file);
        } else if ["md", "txt", "rst", "lock", "csv", "jsonl", "log"].contains(&&*extension) {
            return;
        }

        let mut referenced = ReferencedPaths::default();
        for line in text.lines() {
            let is_comment = line.trim_start().starts_with("# ") || line.trim_start().starts_with("//");
            if !is_comment {
                referenced.scan_literals(line, folder);
                referenced.scan_words(line, &extension);
            }
        }
        self.add_referenced(&referenced, folder);
    }

    /// Adds what a script in `folder` mentions, as far as it exists.
    fn add_referenced(&mut self, referenced: &ReferencedPaths, folder: &Path) {
        for path in &referenced.data_folders {
            if path.is_dir() && path.starts_with(folder) && path != folder {
                // The filter accepts every file name.
                self.add_tree(path, &|_| true);
            }
        }

        let search_path = self.search_path(folder);
        for name in &referenced.names {
            for base in &search_path {
                let path = normalized(&base.join(name));
                // A binary without an extension is probably a program of the system under test, which is not packed.
                if path.is_file() && (text_of(&path).is_some() || path.extension().is_some()) {
                    self.add_unnamed(&path);
                }
            }
        }
    }

    /// Adds a Python module that a script in `folder` imports. For `a.b`, that is the files of both `a` and `a/b`.
    pub(super) fn add_module(&mut self, module: &str, folder: &Path) {
        // Leading dots make the import relative: one is the script's folder, two its parent, and so on.
        let name = module.trim_start_matches('.');
        let search_path = match module.len() - name.len() {
            0 => self.search_path(folder),
            dots => folder.ancestors().nth(dots - 1).map(Path::to_owned).into_iter().collect(),
        };

        for mut path in search_path {
            for part in name.split('.').filter(|part| !part.is_empty() && !part.contains('/')) {
                path.push(part);
                let files = [path.with_extension("py"), path.join("__init__.py"), path.join("__main__.py")];
                for file in files.iter().filter(|file| file.is_file()) {
                    self.add_unnamed(file);
                }
            }
        }
    }

    /// The folders to which the names in a script in `folder` may be relative.
    fn search_path(&self, folder: &Path) -> BTreeSet<PathBuf> {
        let ancestors =
            folder.ancestors().take_while(|path| self.is_in_folders(path)).chain([folder]).map(Path::to_owned);
        let named = self.folders.iter().flat_map(|named| [named.clone(), named.join("src"), named.join("lib")]);
        ancestors.chain(named).filter(|candidate| candidate.is_dir()).collect()
    }

    /// Adds the files beside or above a Python script that Python and its tools read without an import.
    fn add_settings(&mut self, script: &Path) {
        let name = script.file_name().unwrap_or_default().to_string_lossy();
        let is_test = name.starts_with("test") || name.ends_with("_test.py");
        let test_settings: &[&str] = if is_test { &TEST_SETTINGS } else { &[] };

        for folder in script.ancestors().skip(1) {
            if !self.is_in_folders(folder) {
                break;
            }
            for name in PACKAGE_FILES.iter().chain(test_settings) {
                let file = folder.join(name);
                if file.is_file() {
                    self.add_unnamed(&file);
                }
            }
        }
    }
}

/// The contents of the string literals in a line.
fn string_literals(line: &str) -> impl Iterator<Item = &str> {
    line.split(['"', '\'']).skip(1).step_by(2)
}

/// The identifiers in a text, such as `os.path`.
fn dotted_names(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_alphanumeric() && !"._".contains(c)).filter(|name| !name.is_empty()).map(str::to_owned)
}

/// The modules that Python source may import. `from a import b` gives both `a` and `a.b`, since `b` may be a module.
fn python_imports(text: &str) -> BTreeSet<String> {
    let mut modules = BTreeSet::new();
    let text = text.replace("\\\n", " ");
    let mut lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    while let Some(line) = lines.next() {
        for statement in line.split([';', ':']).map(str::trim) {
            if let Some((package, names)) = statement.strip_prefix("from ").and_then(|rest| rest.split_once(" import"))
            {
                // A list in parentheses may continue on the following lines.
                let mut names = names.to_owned();
                while names.contains('(') && !names.contains(')') {
                    names.extend([" ", lines.next().unwrap_or(")")]);
                }

                let package = package.trim();
                let dot = if package.ends_with('.') { "" } else { "." };
                modules.extend(dotted_names(&names).map(|name| format!("{package}{dot}{name}")));
                modules.insert(package.to_owned());
            } else if let Some(names) = statement.strip_prefix("import ") {
                modules.extend(names.split(',').filter_map(|name| dotted_names(name).next()));
            } else if ["import_module(", "__import__(", "pytest_plugins"].iter().any(|call| statement.contains(call)) {
                modules.extend(string_literals(statement).flat_map(dotted_names));
            }
        }
    }
    modules
}
