//! Calls the tools that fetch images.
//!
//! The run of an ordinary user is contained in a user namespace, where neither Podman nor a confined Docker can get the
//! privileges that it needs. So a helper that was started before, and ends with this process, makes the calls.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;

use anyhow::{Context, Result, anyhow, bail, ensure};
use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};

use crate::host::containment::{end_with_parent, status_text};
use crate::host::info::is_temblor;
use crate::host::programs;
use crate::host::text::abridged;
use crate::testbed::machines::control::line;

/// The hidden verb of the helper.
pub(in crate::testbed) const VERB: &str = "image-tools";
/// The most characters of a tool's error that are shown.
const ERROR_MAX: usize = 300;

static HELPER: Mutex<Option<BufReader<UnixStream>>> = Mutex::new(None);

/// One call of a tool.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Call {
    words: Vec<String>,
    /// The tool's working directory, and the file for its stdout.
    pub folder: Option<PathBuf>,
    pub output: Option<PathBuf>,
}

impl Call {
    pub(super) fn of<'a>(words: impl IntoIterator<Item = &'a str>) -> Self {
        Self { words: words.into_iter().map(str::to_owned).collect(), ..Self::default() }
    }

    /// Runs the tool. Returns its stdout, or its last line on stderr as the error.
    pub(super) fn run(&self) -> Result<String> {
        let mut helper = HELPER.lock().expect("a panic ends the process");
        let Some(helper) = helper.as_mut() else { return self.run_in_this_process() };
        let mut reply = String::new();
        helper.get_mut().write_all(&line(self)).and_then(|()| helper.read_line(&mut reply))?;
        let reply: Result<String, String> = serde_json::from_str(&reply).context("the command was interrupted")?;
        reply.map_err(|why| anyhow!(why))
    }

    fn run_in_this_process(&self) -> Result<String> {
        let mut command = Command::new(&self.words[0]);
        command
            .args(&self.words[1..])
            .stdin(Stdio::null())
            .current_dir(self.folder.as_deref().unwrap_or(Path::new(".")));
        if let Some(path) = &self.output {
            command.stdout(File::create(path)?);
        }
        end_with_parent(&mut command);

        let output = match command.output() {
            Err(error) if error.kind() == ErrorKind::NotFound => bail!("it is not installed"),
            output => output?,
        };
        let stderr_text = String::from_utf8_lossy(&output.stderr);
        let last = stderr_text.lines().map(str::trim).rfind(|line| !line.is_empty());
        let why = last.map_or_else(|| format!("it exited with {}", status_text(output.status)), str::to_owned);
        ensure!(output.status.success(), abridged(&why, ERROR_MAX));
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Starts the helper, if this user may need it. Call this on the main thread, before the containment.
pub(crate) fn start_helper() {
    let has_engine = || ["docker", "podman"].into_iter().any(|name| programs::find(name).is_some());
    let start = || -> io::Result<UnixStream> {
        let (ours, theirs) = UnixStream::pair()?;
        let mut command = Command::new(std::env::current_exe()?);
        end_with_parent(
            command.args([VERB, "{}"]).stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).stderr(Stdio::null()),
        );
        command.spawn().map(|_| ours)
    };
    if !geteuid().is_root() && is_temblor() && has_engine() {
        // Without the helper, the tools themselves report what they lack.
        *HELPER.lock().expect("a panic ends the process") = start().ok().map(BufReader::new);
    }
}

/// The main function of the helper.
pub(in crate::testbed) fn main() -> Result<()> {
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    for request in BufReader::new(socket.try_clone()?).lines() {
        let reply =
            serde_json::from_str::<Call>(&request?)?.run_in_this_process().map_err(|error| format!("{error:#}"));
        socket.write_all(&line(&reply))?;
    }
    std::process::exit(0)
}
