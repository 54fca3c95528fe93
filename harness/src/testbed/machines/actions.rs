//! Runs the commands of a machine other than its daemons: actions, tests, and the other kinds of [`CommandId`].

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use temblor_checkers::colours::without_colours;

use super::control::{CommandId, FAIL_ON_VARIABLE, FLOODED, Response, Successes};
use super::init::{daemon, logged, spawn};
use super::machine_spec::{MachineSpec, Program};
use super::resident;
use crate::host::containment::{begin_session, status_text};
use crate::host::pattern::contains;
use crate::testbed::clock::keep_true_clock;

/// How many bytes at the end of the output are reported, for most commands and for a test.
const TAIL_BYTES: u64 = 400;
const TEST_TAIL_BYTES: u64 = 4_000;
/// How much of a failed test's output is searched for the cause.
const FAILED_TEST_TAIL_BYTES: u64 = 60_000;
/// The most output of one command. Beyond that size a log only gets the end of the output.
const OUTPUT_MAX: u64 = 64 << 20;
/// The most bytes that a command may print as a replica's data.
pub(super) const COPY_MAX: u64 = 1 << 20;
/// The most kinds of background requests that are counted, and the longest part of a line that is looked at, in bytes.
const KINDS_MAX: usize = 1_000;
const LINE_MAX: u64 = 4_000;

/// A command that is running.
pub(super) struct Action {
    pub job: CommandId,
    pub pid: Pid,
    log: PathBuf,
    /// The command's output, which goes to the log when it has ended: another run of the action may write at the same
    /// time.
    output: File,
    /// The stdout of a command that prints a replica's data. It must not be mixed with stderr.
    separate_stdout: Option<File>,
    is_test: bool,
    /// The texts that make a failure of this test count.
    fail_on: Vec<String>,
    /// Whether the command was killed for writing more than [`OUTPUT_MAX`].
    has_exceeded_limit: bool,
}

impl Action {
    /// Starts a command. Only a test has a `folder`. The error is the reason why it could not start.
    pub(super) fn begin(
        machine_spec: &MachineSpec,
        job: CommandId,
        program: &Program,
        folder: Option<&Path>,
    ) -> Result<Self, String> {
        let failed = |error: io::Error| format!("failed to start {}: {error}", program.name);
        let output = tempfile::tempfile_in("/tmp").map_err(failed)?;
        let mut command =
            if folder.is_some() { logged(program, &output) } else { daemon(machine_spec, program, &output) };
        let command = command.as_mut().map_err(|error| format!("failed to start {}: {error}", program.name))?;
        match folder {
            Some(folder) if !folder.is_dir() => return Err(format!("its folder {} does not exist", folder.display())),
            Some(folder) => begin_session(command.current_dir(folder).env("PWD", folder)),
            None => _ = command.process_group(0),
        }

        let separate_stdout =
            matches!(job, CommandId::Copy(_)).then(|| tempfile::tempfile_in("/tmp")).transpose().map_err(failed)?;
        if let Some(separate_stdout) = &separate_stdout {
            command.stdout(separate_stdout.try_clone().map_err(failed)?);
        }

        command.env_remove(FAIL_ON_VARIABLE);
        let fail_on = program.environment.get(FAIL_ON_VARIABLE).and_then(|texts| serde_json::from_str(texts).ok());

        let pid = match &separate_stdout {
            Some(separate_stdout) => resident::ask_or_spawn(program, keep_true_clock(command), separate_stdout)?,
            None => spawn(program, keep_true_clock(command))?,
        };
        Ok(Self {
            job,
            pid,
            log: machine_spec.log(program),
            output,
            separate_stdout,
            is_test: folder.is_some(),
            fail_on: fail_on.unwrap_or_default(),
            has_exceeded_limit: false,
        })
    }

    pub(super) fn kill(&self) {
        // The command may have just ended.
        let _ = killpg(self.pid, Signal::SIGKILL);
    }

    /// Kills the command if it has written too much, because its output is in memory.
    pub(crate) fn limit_output(&mut self) {
        if self
            .separate_stdout
            .iter()
            .chain([&self.output])
            .any(|file| file.metadata().is_ok_and(|metadata| metadata.len() > OUTPUT_MAX))
        {
            self.has_exceeded_limit = true;
            self.kill();
        }
    }

    /// Logs the output of a command that has ended, and builds the response for the controller.
    pub(super) fn end(self, status: ExitStatus) -> Response {
        // End whatever the test has left running.
        if self.is_test {
            self.kill();
        }
        let has_failed = !status.success();
        let status = if self.has_exceeded_limit { FLOODED.to_owned() } else { status_text(status) };
        let tail = self.log_output(&self.output, has_failed).unwrap_or_default();

        let output = match (&self.separate_stdout, self.job) {
            (Some(separate_stdout), _) => {
                let stdout_tail = self.log_output(separate_stdout, has_failed).unwrap_or_default();
                match read_copy(separate_stdout) {
                    _ if has_failed && tail.is_empty() => stdout_tail,
                    _ if has_failed => tail,
                    Ok(copy) => copy,
                    Err(error) => return Response::Ran { job: self.job, status: None, output: error.to_string() },
                }
            }
            (None, CommandId::Background(_)) => {
                serde_json::json!(count_successes(&self.output).unwrap_or_default()).to_string()
            }
            _ => tail,
        };
        Response::Ran { job: self.job, status: Some(status), output }
    }

    /// Appends the output to the log, and returns its end, or all of it if `fail-on` may match.
    fn log_output(&self, mut output: &File, has_failed: bool) -> io::Result<String> {
        let mut bytes = Vec::new();
        let length = output.metadata()?.len();
        let tail_bytes = if self.is_test { TEST_TAIL_BYTES } else { TAIL_BYTES };
        let mut log = File::options().append(true).create(true).open(&self.log)?;
        // Once the log is full, it gets only the tail.
        let logged_bytes = if log.metadata()?.len() + length > OUTPUT_MAX { length.min(tail_bytes) } else { length };
        output.seek(SeekFrom::Start(length - logged_bytes))?;
        io::copy(&mut output.take(logged_bytes), &mut log)?;

        // A failure returns more, because the controller searches it for the cause.
        let tail_bytes = if self.is_test && has_failed { FAILED_TEST_TAIL_BYTES } else { tail_bytes };
        let tail_bytes = if has_failed && length > tail_bytes && contains_any(output, &self.fail_on)? {
            OUTPUT_MAX
        } else {
            tail_bytes
        };
        output.seek(SeekFrom::Start(length.saturating_sub(tail_bytes)))?;
        output.take(tail_bytes).read_to_end(&mut bytes)?;

        let text = String::from_utf8_lossy(&bytes);
        // `fail-on` recognizes quoted source code by its indentation.
        Ok(if self.fail_on.is_empty() { text.trim() } else { text.trim_end() }.to_owned())
    }
}

fn contains_any(mut output: &File, texts: &[String]) -> io::Result<bool> {
    if texts.is_empty() {
        return Ok(false);
    }
    let mut bytes = Vec::new();
    output.rewind()?;
    output.take(OUTPUT_MAX).read_to_end(&mut bytes)?;
    let printed = String::from_utf8_lossy(&bytes);
    let plain = without_colours(&printed);
    Ok(texts.iter().any(|text| contains(&plain, text)))
}

/// Reads the replica's data that a command has printed.
fn read_copy(mut separate_stdout: &File) -> io::Result<String> {
    if separate_stdout.metadata()?.len() > COPY_MAX {
        return Err(io::Error::other(format!(
            "it printed more than {} MiB; print a hash in place of the data",
            COPY_MAX >> 20
        )));
    }
    let mut text = String::new();
    separate_stdout.rewind()?;
    // Replacing invalid bytes could make different copies look the same.
    separate_stdout.read_to_string(&mut text).map_err(|_| io::Error::other("its output is not UTF-8"))?;
    Ok(text)
}

/// Counts the lines `ok KIND` in the output of a command that sends background requests.
fn count_successes(mut output: &File) -> io::Result<Successes> {
    output.rewind()?;
    let mut reader = BufReader::new(output);
    let mut successes = Successes::default();
    let mut bytes = Vec::new();
    while reader.by_ref().take(LINE_MAX).read_until(b'\n', &mut bytes)? > 0 {
        let line = String::from_utf8_lossy(&bytes);
        let mut words = line.split_whitespace();
        match (words.next(), words.next()) {
            (Some("ok"), Some(kind)) if successes.counts.len() < KINDS_MAX || successes.counts.contains_key(kind) => {
                *successes.counts.entry(kind.to_owned()).or_default() += 1;
            }
            (Some(_), _) => line.trim().clone_into(&mut successes.last_line),
            (None, _) => {}
        }
        bytes.clear();
    }
    Ok(successes)
}
