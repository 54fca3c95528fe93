//! Finds the files and folders that a description names, to pack them into a run's archive.
//!
//! A description names a path by `{here}` (its own folder), by an absolute path, or as a word of a command. The TOML
//! key decides what is packed: scripts and tests are, whereas compiled programs, images and virtual environments are
//! only listed as omitted. Imports are followed later within the named folders.
//!
//! For example, a `[[test]]` with `command = ["pytest", "{here}/tests"]` packs the whole folder `tests`.
//!
//! `Sources::collect` calls `add_described` once. These methods fill the `files`, `folders` and `omitted` of `Sources`.

use std::path::{Path, PathBuf};

use toml::{Table, Value};

use super::{Omission, Sources, normalized, text_of};
use crate::host::wildcard::Wildcard;
use crate::store::checker::HERE;

/// The keys whose values are not paths of the host.
const KEYS_WITHOUT_PATHS: [&str; 12] = [
    "started-as",
    "on-restart",
    "about",
    "install",
    "leader",
    "events",
    "notable",
    "forbidden",
    "allowed",
    "data",
    "tmpfs",
    "volumes",
];
/// The keys of the system's own programs.
const SYSTEM_KEYS: [&str; 5] = ["programs", "process", "node", "prepare", "version"];
/// The folders of the operating system and its packages.
const SYSTEM_FOLDERS: [&str; 14] = [
    "/bin", "/boot", "/dev", "/etc", "/lib", "/lib64", "/nix", "/opt", "/proc", "/run", "/sbin", "/sys", "/usr", "/var",
];
/// The characters that may end a path in a longer text.
const DELIMITERS: &str = " \t\n\"'`:;,()[]<>|&=";
/// The longest path, in bytes.
const PATH_MAX: usize = 1_024;
/// Test runners that find their files by themselves, and the names of those; `*` stands for any text.
const RUNNERS: [(&[&str], &[&str]); 8] = [
    (&["pytest", "py.test", "unittest", "tox"], &["test*.py", "*_test.py"]),
    (&["go"], &["*.go", "go.mod", "go.sum"]),
    (&["cargo"], &["*.rs", "Cargo.toml", "Cargo.lock"]),
    (&["npm", "npx", "yarn", "pnpm", "--test"], &["*.js", "*.mjs", "*.cjs", "*.ts", "package*.json", "tsconfig.json"]),
    (&["mvn", "mvnw", "gradle", "gradlew"], &["*.java", "*.kt", "pom.xml", "*.gradle", "*.gradle.kts"]),
    (&["rspec", "rake"], &["*.rb", "Gemfile*", "Rakefile"]),
    (&["lein", "clojure"], &["*.clj", "deps.edn"]),
    (&["make"], &["Makefile", "*.mk"]),
];

/// What a path is for, according to its key. Paths are added in the order of these variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    /// A folder in which programs and modules are looked up, as in `PATH`. Only the files that are referred to are
    /// packed.
    Lookup,
    /// A container image, which is never packed.
    Image,
    /// A virtual environment, which is never packed.
    Environment,
    /// A server of the system needs the path. Only scripts and other text files are packed.
    System,
    /// A client needs the path, such as the adapter.
    Client,
    /// A folder is packed whole, wherever it is.
    WholeFolder,
}

impl Purpose {
    /// The purpose of a value under these nested TOML keys, outermost first.
    fn from_keys(keys: &[&str]) -> Self {
        let has = |wanted: &[&str]| keys.iter().any(|key| wanted.contains(key));
        match keys.last().copied().unwrap_or_default() {
            "image" => Self::Image,
            "venv" => Self::Environment,
            "folder" | "path" => Self::Lookup,
            key if key.ends_with("PATH") && key != "CLASSPATH" => Self::Lookup,
            "source" | "tests" => Self::WholeFolder,
            _ if has(&SYSTEM_KEYS) => Self::System,
            "command" if has(&["test"]) => Self::WholeFolder,
            _ => Self::Client,
        }
    }
}

impl Sources {
    /// Adds everything that a parsed description names.
    pub(super) fn add_described(&mut self, description: &Table) {
        let mut texts = Vec::new();
        let mut commands = Vec::new();
        collect_texts_and_commands(description, &mut Vec::new(), &mut texts, &mut commands);

        // Lookup folders and the system's programs come first, because they decide what else may be packed.
        texts.sort_by_key(|(purpose, _)| *purpose);
        for (purpose, text) in texts {
            self.add_text(text, purpose);
        }

        // `antithesis.tests` names a folder of test commands, which are not among `commands`.
        let antithesis_tests = description.get("antithesis").and_then(|table| table.get("tests")?.as_str());
        if antithesis_tests.is_some_and(|tests| tests.starts_with(HERE)) {
            self.test_folders.insert(self.description_folder.clone());
        }

        for command in commands {
            let folder = normalized(&self.description_folder.join(self.expand_here(command.folder.unwrap_or(HERE))));
            if self.folders.contains(&folder) {
                self.add_command(&command.words, &folder, command.is_test);
            }
        }
    }

    fn expand_here(&self, text: &str) -> String {
        text.replace(HERE, &self.description_folder.to_string_lossy())
    }

    /// Adds the files that a command needs when it starts in `folder`. Only a test's arguments bring whole folders.
    pub(super) fn add_command(&mut self, command: &[String], folder: &Path, is_test: bool) {
        if is_test {
            self.test_folders.insert(folder.to_owned());
        }

        // An argument may be a path, or contain some, as `--config=a.toml` does.
        let words = Vec::from_iter(command.iter().flat_map(|word| word.split(is_delimiter).chain([&**word])));
        let mut has_named_files = false;
        for word in words.iter().filter(|word| may_be_path(word, command)) {
            let path = normalized(&folder.join(self.expand_here(word)));
            // Skip the system's files, and words such as `.` and `..`, which name `folder` or a folder above it.
            if self.is_installed(&path) || folder.starts_with(&path) {
                continue;
            }
            if is_test {
                has_named_files |= self.add_path(&path, Purpose::WholeFolder);
            } else if path.is_file() {
                has_named_files |= self.add_path(&path, Purpose::Client);
            }
        }

        // As in `python -m package.module`.
        for [_, module] in command.array_windows().filter(|[flag, _]| flag == "-m") {
            self.add_module(module, folder);
        }

        if !is_test {
            return;
        }
        // Add the files that a test runner discovers. Python's runners, the first entry, discover nothing once the
        // command names its files.
        let runners = if has_named_files { &RUNNERS[1..] } else { &RUNNERS[..] };
        for (programs, patterns) in runners {
            if words.iter().any(|word| programs.contains(&word.rsplit('/').next().unwrap_or(word))) {
                self.add_tree(folder, &|name| patterns.iter().any(|pattern| Wildcard::new(pattern).matches(name)));
            }
        }
    }

    /// Adds each path in a string that begins with `{here}` or `/`.
    fn add_text(&mut self, text: &str, purpose: Purpose) {
        let absolute = text.match_indices('/').filter(|(at, _)| *at == 0 || text[..*at].ends_with(is_delimiter));
        for (begin, _) in text.match_indices(HERE).chain(absolute) {
            let Some((spelling, paths)) = self.longest_existing_prefix(&text[begin..]) else { continue };
            for path in paths {
                if spelling.starts_with('/') {
                    self.add_absolute(spelling, &path, purpose);
                } else {
                    self.add_path(&path, purpose);
                }
            }
        }
    }

    /// The longest prefix of `text` that ends at a delimiter and names something, with the paths that it names.
    fn longest_existing_prefix<'a>(&self, text: &'a str) -> Option<(&'a str, Vec<PathBuf>)> {
        let ends = text.match_indices(is_delimiter).map(|(at, _)| at).chain([text.len()]);
        let prefixes = Vec::from_iter(ends.take_while(|end| *end <= PATH_MAX).map(|end| &text[..end]));
        prefixes.into_iter().rev().find_map(|prefix| Some((prefix, self.existing_paths(prefix)?)))
    }

    /// Adds a path that the description spells as the absolute path `spelling`, if it seems to be the user's own.
    fn add_absolute(&mut self, spelling: &str, path: &Path, purpose: Purpose) {
        let is_in_description_folder = path.starts_with(&self.description_folder);
        // An unexpected folder may be anything, such as /tmp or the data of a daemon.
        let is_unexpected_folder =
            path.is_dir() && !matches!(purpose, Purpose::WholeFolder | Purpose::Lookup | Purpose::Image);
        // The root counts as a component, so this means `/` or a path such as `/data`.
        let is_top_level = path.components().count() <= 2 && path != self.description_folder;
        if self.is_installed(path) || is_top_level || is_unexpected_folder && !is_in_description_folder {
            return;
        }

        // Remember the paths that move with the archive, so that the packed description can use `{here}` for them.
        let moves_with_archive = self.add_path(path, purpose) || self.is_omitted_program(path);
        if moves_with_archive || purpose == Purpose::Environment && is_in_description_folder {
            self.absolute.insert(spelling.to_owned(), normalized(Path::new(spelling)));
        }
    }

    /// The existing paths that `spelling` stands for, if any. A placeholder such as `{name}` in its last component
    /// matches any text, unless it is the whole component.
    fn existing_paths(&self, spelling: &str) -> Option<Vec<PathBuf>> {
        let path = normalized(Path::new(&self.expand_here(spelling)));
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let Some(((before, _), (_, after))) = name.split_once('{').zip(name.rsplit_once('}')) else {
            return path.exists().then(|| vec![path]);
        };
        let pattern = format!("{before}*{after}");
        if pattern == "*" {
            return None;
        }

        let entries = path.parent()?.read_dir().ok()?.flatten();
        let matching = entries.filter(|entry| Wildcard::new(&pattern).matches(&entry.file_name().to_string_lossy()));
        let files = Vec::from_iter(matching.map(|entry| entry.path()).filter(|path| path.is_file()));
        if files.is_empty() { None } else { Some(files) }
    }

    /// If a path is not to be packed, returns what to list as omitted, and why.
    fn omission(&self, path: &Path, purpose: Purpose) -> Option<(PathBuf, Omission)> {
        match purpose {
            Purpose::Image => return Some((path.to_owned(), Omission::Program)),
            Purpose::Environment => return Some((path.to_owned(), Omission::Environment)),
            _ => {}
        }
        if let Some(hidden_or_environment) = self.exclusion(path) {
            return Some(hidden_or_environment);
        }

        // `text_of` returns `None` for a binary or unreadable file.
        let is_compiled_program = purpose == Purpose::System && path.is_file() && text_of(path).is_none();
        is_compiled_program.then(|| (path.to_owned(), Omission::Program))
    }

    /// Adds a file or a folder. Returns whether the archive now has it.
    fn add_path(&mut self, path: &Path, purpose: Purpose) -> bool {
        if !path.exists() || self.is_omitted_program(path) {
            return false;
        }
        if let Some((omitted_path, why)) = self.omission(path, purpose) {
            self.omitted.insert(omitted_path, why);
            return false;
        }
        if !path.is_dir() {
            return self.add_file(path);
        }
        self.folders.insert(path.to_owned());

        // The description's folder and those above it are not packed whole, because they may hold an entire project.
        if purpose != Purpose::Lookup && !self.description_folder.starts_with(path) {
            self.add_tree(path, &|_| true);
        }
        true
    }

    /// Whether a path belongs to the operating system or its packages, rather than to the user's project.
    fn is_installed(&self, path: &Path) -> bool {
        // The project may itself lie in a system folder, such as /opt or /var/lib. So the folder above the description
        // is exempt, unless it is as broad as /opt.
        let project = self
            .description_folder
            .parent()
            .filter(|parent| parent.components().count() > 2)
            .unwrap_or(&self.description_folder);
        !path.starts_with(project)
            && (path == Path::new("/") || SYSTEM_FOLDERS.iter().any(|folder| path.starts_with(folder)))
    }
}

/// A test or a custom checker. It starts in a folder of the host, so its words may be relative paths.
struct Command<'a> {
    words: Vec<String>,
    /// The working directory; `None` for the description's folder.
    folder: Option<&'a str>,
    is_test: bool,
}

fn is_delimiter(c: char) -> bool {
    DELIMITERS.contains(c)
}

/// Whether a word of a command may be a path, unlike `test` in `go test` or a program that is found through `PATH`.
fn may_be_path(word: &str, command: &[String]) -> bool {
    let is_subcommand = command.iter().take(2).any(|first| first == word) && ["test", "run"].contains(&word);
    let is_bare_program = command.first().is_some_and(|first| first == word) && !word.contains('/');
    !word.is_empty() && !is_subcommand && !is_bare_program
}

/// Collects the strings and commands of a table, recursively. `keys` are the keys that lead to the table.
fn collect_texts_and_commands<'a>(
    table: &'a Table,
    keys: &mut Vec<&'a str>,
    texts: &mut Vec<(Purpose, &'a str)>,
    commands: &mut Vec<Command<'a>>,
) {
    // `in` names a server in whose container the command runs.
    let is_in_image = table.contains_key("image") || table.contains_key("in");
    for (key, value) in table.iter().filter(|(key, _)| !KEYS_WITHOUT_PATHS.contains(&key.as_str())) {
        // Skip the paths that are not the host's: where a file is put, and whatever is inside an image.
        let is_destination = key == "path" && keys.last() == Some(&"file");
        if is_destination || is_in_image && !["image", "file"].contains(&key.as_str()) {
            continue;
        }

        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        // Like a test, a launcher needs the project around it.
        let is_launcher = key == "launcher" && value.is_array() || key == "command" && keys.last() == Some(&"launcher");
        let is_test = is_launcher || key == "command" && keys.last() == Some(&"test");
        if is_test || key == "check" {
            let words = values.iter().filter_map(Value::as_str).map(str::to_owned).collect();
            commands.push(Command { words, folder: table.get("folder").and_then(Value::as_str), is_test });
        }

        keys.push(key);
        for value in values {
            match value {
                Value::String(text) => texts.push((Purpose::from_keys(keys), text)),
                Value::Table(table) => collect_texts_and_commands(table, keys, texts, commands),
                _ => {}
            }
        }
        keys.pop();
    }
}
