//! What exactly was tested, for `run.json`: the version that the system names, and a hash of each file that takes part.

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

/// A program that has not said its version by then does something else.
const PATIENCE: Duration = Duration::from_secs(15);
/// So many characters of its output are kept: Java's takes three lines.
const SAID_MAX: usize = 300;
/// The most that is read of any output, in bytes.
const OUTPUT_MAX: u64 = 16 << 10;
/// These know the installed version, not the one that was chosen.
const PACKAGE_MANAGERS: [&str; 9] = ["dpkg", "dpkg-query", "apt", "apt-cache", "rpm", "dnf", "apk", "pacman", "brew"];

impl Real {
    /// The version, and a hash of description, adapter and programs.
    pub fn identity(&self) -> Value {
        self.identity.get_or_init(|| self.identify()).clone()
    }

    fn identify(&self) -> Value {
        let programs = self.description.programs.iter().filter_map(|name| self.located(name));
        // An unreadable one is not the first thing to report: the run can't begin.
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
        let texts = self.description.process.iter().map(|process| {
            let texts = process.notable.iter().chain(process.events.values().flatten());
            let texts = Vec::from_iter(texts.map(|text| longest_plain_part(text)).filter(|text| !text.is_empty()));
            (process.name.clone(), json!(texts))
        });
        texts.collect::<serde_json::Map<String, Value>>().into()
    }

    /// What the system says of its version, if its description has a command for that.
    fn version(&self) -> Option<String> {
        let (program, arguments) = self.description.version.split_first()?;
        if !self.chosen.is_empty() && PACKAGE_MANAGERS.contains(&file_name(program)) {
            return None;
        }
        // A script of the description can only speak of the host.
        let is_on_host =
            !self.in_image.is_empty() && !self.in_image.keys().any(|its| file_name(its) == file_name(program));
        let in_image = self.in_main_image(&self.description.version);
        if in_image.is_some() && (is_on_host || !info::is_temblor()) {
            return None;
        }
        let mut command =
            Command::new(in_image.as_ref().map_or_else(|| self.located(program), |of| Some(of[0].clone().into()))?);
        match &in_image {
            Some(words) => command.args(&words[1..]),
            None => command.args(arguments.iter().map(|word| self.with_chosen(word, &self.own_words()))),
        };
        // Java says it on stderr.
        let said = output_of(self.prepared(command)).map(|(out, err)| out + &err)?;
        let said = String::from_iter(said.chars().take(SAID_MAX));
        let lines: Vec<&str> = said.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        (!lines.is_empty()).then(|| lines.join("; "))
    }

    /// A command with the environment of its programs.
    pub(super) fn prepared(&self, mut command: Command) -> Command {
        let own = Vec::from_iter(command.get_envs().map(|(name, _)| name.to_owned()));
        for name in self.unset().iter().filter(|name| !own.contains(name)) {
            command.env_remove(name);
        }
        command.envs(self.environment());
        command
    }

    /// The hashes of the adapter's files: those that it and the actions name, and the parts that several share.
    fn adapter(&self) -> Value {
        let adapters = self.description.adapters().map(|adapter| &adapter.command);
        let words = adapters.chain(self.description.commands_of_clients()).flatten();
        let named = words.filter_map(|word| word.strip_prefix("{here}/"));
        let shared = ["adapter.py", "clients.py", "transactions.py"];
        let files = named.chain(shared).filter_map(|name| Some((name.to_owned(), self.hash_of(name)?)));
        files.collect::<serde_json::Map<String, Value>>().into()
    }

    fn hash_of(&self, name: &str) -> Option<Value> {
        let bytes = match &self.folder {
            Some(folder) => std::fs::read(folder.join(Path::new(name))).ok()?,
            None => super::catalogue::text(name)?.as_bytes().to_vec(),
        };
        Some(info::hash(&bytes).into())
    }
}

/// What a program writes to stdout and to stderr, if it starts.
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

/// Waits until a process has ended, and ends it if that takes too long.
fn await_end(child: &mut Child) {
    let begun = Instant::now();
    while let Ok(None) = child.try_wait() {
        if begun.elapsed() > PATIENCE {
            // It may have ended by itself in this moment.
            let _ = child.kill().and_then(|()| child.wait());
            return;
        }
        thread::sleep(Duration::from_millis(5));
    }
}
