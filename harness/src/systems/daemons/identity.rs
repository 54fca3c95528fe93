//! Identifies the system under test for `run.json`: the version that it prints, and a hash of each file that takes part.

use std::io::Read;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::Real;
use super::placeholders::longest_plain_part;
use super::programs::file_name;
use crate::host::info;

/// How long a program may take to print its version before it is killed.
const PATIENCE: Duration = Duration::from_secs(15);
/// How many characters of the version command's output are kept. Java's version takes three lines.
const VERSION_MAX: usize = 300;
/// The most that is read of any output, in bytes.
const OUTPUT_MAX: u64 = 16 << 10;
/// These programs print the installed version, which is wrong if the user chose another one.
const PACKAGE_MANAGERS: [&str; 9] = ["dpkg", "dpkg-query", "apt", "apt-cache", "rpm", "dnf", "apk", "pacman", "brew"];

impl Real {
    /// The version, and a hash of description, adapter and programs.
    pub fn identity(&self) -> Value {
        self.identity.get_or_init(|| self.identify()).clone()
    }

    /// The version that it prints. Without one, a hash of its programs, images and adapter tells builds apart.
    pub(crate) fn build_in_words(&self) -> String {
        let identity = self.identity();
        match identity["version"].as_str() {
            Some(version) => version.to_owned(),
            None => {
                let programs = identity["programs"].as_array().into_iter().flatten().map(|program| &program["hash"]);
                let files = json!([Vec::from_iter(programs), identity["images"], identity["adapter"]]);
                format!("no version known, build {}", &info::hash(files.to_string().as_bytes())[..8])
            }
        }
    }

    fn identify(&self) -> Value {
        let programs = self.description.programs.iter().filter_map(|name| self.located(name));
        // An unreadable program is skipped here, because it keeps the run from starting anyway.
        let programs: Vec<Value> = programs.filter_map(|path| info::program(&path).ok()).collect();
        let mut identity = json!({
            "version": self.version(),
            "programs": programs,
            "description": info::hash(self.text.as_bytes()),
            "adapter": self.adapter(),
            "notable": self.notable(),
        });
        if self.description.has_images() {
            identity["images"] = json!(self.image_identities());
        }
        identity
    }

    /// For each daemon, the texts whose lines help to explain a violation.
    fn notable(&self) -> Value {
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
        let (stdout, stderr) = output_of(self.prepared(command))?;
        // Java prints its version to stderr.
        let output: String = stdout.chars().chain(stderr.chars()).take(VERSION_MAX).collect();
        let lines: Vec<&str> = output.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        if lines.is_empty() { None } else { Some(lines.join("; ")) }
    }

    /// The `version` command, unless there is none or it would print the version of something that is not under test.
    fn version_command(&self) -> Option<Command> {
        let (program, arguments) = self.description.version.split_first()?;
        if !self.chosen.is_empty() && PACKAGE_MANAGERS.contains(&file_name(program)) {
            return None;
        }
        if let Some(words) = self.in_main_image(&self.description.version) {
            // If the programs come from a chosen image, a script of the description would still report on the host.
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
        command.args(arguments.iter().map(|word| self.with_chosen(word, &self.own_words())));
        Some(command)
    }

    /// Gives a command the environment that the system's programs get.
    pub(super) fn prepared(&self, mut command: Command) -> Command {
        let own = Vec::from_iter(command.get_envs().map(|(name, _)| name.to_owned()));
        for name in self.unset().iter().filter(|name| !own.contains(name)) {
            command.env_remove(name);
        }
        command.envs(self.environment());
        command
    }

    /// The hashes of the adapter's files: the files that client commands name, and the modules that adapters share.
    fn adapter(&self) -> Value {
        let adapters = self.description.adapters().map(|adapter| &adapter.command);
        let words = adapters.chain(self.description.commands_of_clients()).flatten();
        let named = words.filter_map(|word| word.strip_prefix("{here}/"));
        let shared = ["adapter.py", "clients.py", "transactions.py"];
        let files = named.chain(shared).filter_map(|name| Some((name.to_owned(), self.hash_of(name)?)));
        files.collect::<serde_json::Map<String, Value>>().into()
    }

    /// The hash of a file beside the description, if it can be read.
    fn hash_of(&self, name: &str) -> Option<Value> {
        let bytes = match &self.folder {
            Some(folder) => std::fs::read(folder.join(Path::new(name))).ok()?,
            None => super::catalogue::text(name)?.as_bytes().to_vec(),
        };
        Some(info::hash(&bytes).into())
    }
}

/// Runs a program, and returns its stdout and stderr; `None` if it does not start.
pub(super) fn output_of(mut command: Command) -> Option<(String, String)> {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().ok()?;
    await_end(&mut child);
    let text = |output: &mut dyn Read| {
        let mut bytes = Vec::new();
        let _ = output.take(OUTPUT_MAX).read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    };
    Some((text(&mut child.stdout.take()?), text(&mut child.stderr.take()?)))
}

/// Waits until a process has ended, and kills it if that takes too long.
fn await_end(child: &mut Child) {
    let begun = Instant::now();
    while let Ok(None) = child.try_wait() {
        if begun.elapsed() > PATIENCE {
            // Errors are ignored, because the process may just have ended by itself.
            let _ = child.kill().and_then(|()| child.wait());
            return;
        }
        thread::sleep(Duration::from_millis(5));
    }
}
