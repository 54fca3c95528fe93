//! Identifies the system under test for `run.json`: the version that it prints, and a hash of each file that takes
//! part.
//!
//! `RealSystem::identity` computes this once, from the description and the files that it names, and caches it.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::RealSystem;
use super::host_commands::output_of;
use super::placeholders::longest_plain_part;
use super::programs::file_name;
use crate::host::info;

/// How many characters of the version command's output are kept. Java's version takes three lines.
const VERSION_MAX: usize = 300;
/// These programs print the installed version, which is wrong if the user chose another one.
const PACKAGE_MANAGERS: [&str; 9] = ["dpkg", "dpkg-query", "apt", "apt-cache", "rpm", "dnf", "apk", "pacman", "brew"];

impl RealSystem {
    /// The version, and a hash of description, adapter and programs.
    pub fn identity(&self) -> Value {
        self.identity.get_or_init(|| self.identify()).clone()
    }

    /// The version that the system prints. Without one, a hash of its programs, images and adapter tells builds apart.
    pub(crate) fn build_in_words(&self) -> String {
        let identity = self.identity();
        match identity["version"].as_str() {
            Some(version) => version.to_owned(),
            None => {
                let programs = identity["programs"].as_array().into_iter().flatten().map(|program| &program["hash"]);
                let files =
                    json!([Vec::from_iter(programs), identity["images"], identity["adapter"], identity["scripts"]]);
                format!("no version known, build {}", &info::hash(files.to_string().as_bytes())[..8])
            }
        }
    }

    /// One hash of the whole identity, which does not depend on where the programs are installed.
    pub(crate) fn build(&self) -> String {
        let mut identity = self.identity();
        identity["programs"].as_array_mut().into_iter().flatten().for_each(|program| program["path"] = ().into());
        info::hash(identity.to_string().as_bytes())
    }

    fn identify(&self) -> Value {
        let programs = self.description.programs.iter().filter_map(|name| self.located(name));
        // An unreadable program is skipped here, because it keeps the run from starting anyway.
        let programs: Vec<Value> = programs.filter_map(|path| info::program(&path).ok()).collect();
        let mut identity = json!({
            "version": self.version(),
            "programs": programs,
            "description": info::hash(self.text.as_bytes()),
            "adapter": self.adapter_hashes(),
            "notable": self.notable_texts(),
        });
        if self.description.has_images() {
            identity["images"] = json!(self.image_identities());
        }

        let scripts = self.script_hashes();
        if !scripts.is_empty() {
            identity["scripts"] = scripts.into();
        }
        identity
    }

    /// The hashes of the programs and scripts that the commands of daemons name, beyond `programs`.
    fn script_hashes(&self) -> serde_json::Map<String, Value> {
        let mut scripts = serde_json::Map::new();
        for process in &self.description.process {
            for name in &named_files(&process.command) {
                // An image has a digest of its own, and its paths mean nothing on the host.
                let is_in_image = process.image.is_some() && !name.starts_with("{here}/");
                let is_listed =
                    scripts.contains_key(name) || self.description.programs.iter().any(|known| known == name);
                if !is_in_image
                    && !is_listed
                    && let Some(hash) = self.hash_of_script(name)
                {
                    scripts.insert(name.to_owned(), hash);
                }
            }
        }
        scripts
    }

    fn hash_of_script(&self, name: &str) -> Option<Value> {
        if self.folder.is_none()
            && let Some(bundled) = name.strip_prefix("{here}/")
        {
            return self.hash_of_own_file(bundled);
        }

        // A relative path is below the node's data directory.
        let path = self.located(name).unwrap_or_else(|| self.static_placeholders().fill(name).into());
        if path.is_absolute() { info::hash_of_code(&path).map(Value::from) } else { None }
    }

    /// For each daemon, the texts whose lines help to explain a violation.
    fn notable_texts(&self) -> Value {
        let mut by_daemon = serde_json::Map::new();
        for process in &self.description.process {
            let patterns = process.notable.iter().chain(process.events.values().flatten());
            let texts = Vec::from_iter(patterns.map(|text| longest_plain_part(text)).filter(|text| !text.is_empty()));
            by_daemon.insert(process.name.clone(), json!(texts));
        }
        Value::Object(by_daemon)
    }

    /// Runs the description's `version` command, and returns its output as one line.
    fn version(&self) -> Option<String> {
        let command = self.version_command()?;
        let (stdout, stderr) = output_of(self.environment_changes().apply(command))?;
        // Java prints its version to stderr.
        let output: String = stdout.chars().chain(stderr.chars()).take(VERSION_MAX).collect();
        let lines: Vec<&str> = output.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        if lines.is_empty() { None } else { Some(lines.join("; ")) }
    }

    /// The `version` command, unless there is none or it would print the version of something that is not under test.
    fn version_command(&self) -> Option<Command> {
        let (program, arguments) = self.description.version.split_first()?;
        if !self.replacements.is_empty() && PACKAGE_MANAGERS.contains(&file_name(program)) {
            return None;
        }
        if let Some(words) = self.in_main_image(&self.description.version) {
            // If the programs come from a replacement image, a script of the description would still report on the
            // host.
            let is_on_host =
                !self.in_image.is_empty() && !self.in_image.keys().any(|name| file_name(name) == file_name(program));
            // A container is started by this executable, which therefore has to be temblor itself.
            if is_on_host || !info::is_temblor() {
                return None;
            }
            let mut command = Command::new(&words[0]);
            command.args(&words[1..]);
            return Some(command);
        }
        let mut command = Command::new(self.located(program)?);
        command.args(arguments.iter().map(|word| self.fill_with_replacements(word, &self.static_placeholders())));
        Some(command)
    }

    /// The hashes of the adapter's files: the files that client commands name, and the modules that adapters share.
    fn adapter_hashes(&self) -> Value {
        let adapters = self.description.adapters().map(|adapter| &adapter.command);
        let words = adapters.chain(self.description.commands_of_clients()).flatten();
        let named_in_commands = words.filter_map(|word| word.strip_prefix("{here}/"));
        let shared = ["adapter.py", "clients.py", "transactions.py"];
        let files =
            named_in_commands.chain(shared).filter_map(|name| Some((name.to_owned(), self.hash_of_own_file(name)?)));
        files.collect::<serde_json::Map<String, Value>>().into()
    }

    /// The hash of a file beside the description, if it can be read.
    fn hash_of_own_file(&self, name: &str) -> Option<Value> {
        let bytes = match &self.folder {
            Some(folder) => std::fs::read(folder.join(Path::new(name))).ok()?,
            None => super::catalogue::text(name)?.as_bytes().to_vec(),
        };
        Some(info::hash(&bytes).into())
    }
}

/// The words of a command that may name a program or a script, also within a line for a shell. This guesses generously:
/// the caller ignores names that lead to no file.
fn named_files(command: &[String]) -> Vec<String> {
    const BEFORE_PROGRAMS: [&str; 10] = ["-c", "-ec", "exec", "env", "nice", "nohup", "setsid", "then", "else", "do"];

    let mut names = Vec::new();
    let mut expects_program = true;
    let mut previous = "";
    let mut current_folder = None;
    for argument in command {
        // A path may have spaces.
        if argument.starts_with(['/', '{']) {
            names.push(argument.clone());
        }

        for (index, statement) in argument.split([';', '&', '|', '(', ')', '\n']).enumerate() {
            // A program comes first in each statement.
            expects_program |= index > 0;
            for word in statement.split([' ', '\t', '"', '\'']).filter(|word| !word.is_empty()) {
                names
                    .extend(word.split(['=', ':', ',']).filter(|part| part.starts_with(['/', '{'])).map(str::to_owned));

                // After `cd`, any word may be a path relative to that folder.
                if previous == "cd" {
                    current_folder = Some(word);
                } else if let Some(current_folder) = current_folder {
                    names.push(format!("{current_folder}/{word}"));
                }
                previous = word;

                // A bare name counts only in the place of a program. Assignments such as `A=1` may come before it.
                let is_assignment = word.contains('=');
                if expects_program && !is_assignment && !word.contains('/') {
                    names.push(word.to_owned());
                }
                expects_program = expects_program && is_assignment || BEFORE_PROGRAMS.contains(&word);
            }
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::config::options::SystemArgs;
    use crate::systems::System;

    #[test]
    fn a_build_changes_with_the_code_that_a_daemon_names_and_not_with_what_runs_write() {
        let folder = tempfile::tempdir().unwrap();
        let description = folder.path().join("system.toml");
        let text = r#"format = 1
            about = "a server"
            adapter = { asks = ["echo"], command = ["true"] }
            promises.echo = ["survives"]
            process = [
                { name = "a", command = ["sh", "{here}/my server.sh", "--log={here}/server.log", "{here}/state"] },
                { name = "b", command = ["sh", "-c", "X=1 exec sleep 1; '{here}/start' -cp {here}/a.jar:{here}/b.jar"] },
                { name = "c", command = ["sh", "-c", "cd {here} && sh ./c.sh >server.log"] },
            ]"#;
        fs::write(&description, text).unwrap();
        let args = SystemArgs { algorithm: description.display().to_string(), over: None, fanout: None, http: false };
        let build_after = |name: &str, text: &str| {
            fs::write(folder.path().join(name), text).unwrap();
            System::find(&args, None).unwrap().real().unwrap().build()
        };

        for (name, head, is_code) in [
            ("my server.sh", "", true),
            ("start", "#!/bin/sh\n", true),
            ("b.jar", "", true),
            ("c.sh", "", true),
            ("server.log", "", false),
            ("state", "", false),
        ] {
            let [before, after] = ["1", "2"].map(|text| build_after(name, &format!("{head}{text}")));
            assert_eq!(before != after, is_code, "{name}");
        }
        assert!(System::find(&args, None).unwrap().real().unwrap().identity()["scripts"]["sleep"].is_string());
    }
}
