//! The commands that a machine runs beside its daemons: those of an operator, and tests.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::control::{FLOODED, JobId, Response};
use super::init::{daemon, logged, spawn};
use super::machine_spec::{MachineSpec, Program};
use crate::host::containment::{begin_session, status_text};
use crate::testbed::clock::keep_true_clock;

/// The end of its output that counts as its evidence, in bytes, and the same for a test.
const EVIDENCE: u64 = 400;
const EVIDENCE_OF_TEST: u64 = 4_000;
/// How much of a failed test's output is searched for the cause.
const SEARCHED: u64 = 60_000;
/// The most output of one command. Beyond that size a log only gets the evidence.
const OUTPUT_MAX: u64 = 64 << 20;

/// A command that is running.
pub(super) struct Action {
    pub job: JobId,
    pub pid: Pid,
    log: PathBuf,
    /// Its output, which goes to the log when it has ended: another run of the action may write at the same time.
    output: File,
    is_test: bool,
    has_flooded: bool,
}

impl Action {
    /// Starts it; a test has a folder. The error says why that failed.
    pub fn begin(
        machine_spec: &MachineSpec,
        job: JobId,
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
        let pid = spawn(program, keep_true_clock(command))?;
        Ok(Self { job, pid, log: machine_spec.log(program), output, is_test: folder.is_some(), has_flooded: false })
    }

    pub fn kill(&self) {
        // It may have ended in this moment.
        let _ = killpg(self.pid, Signal::SIGKILL);
    }

    /// Ends it if it has written too much: its output is in memory.
    pub fn limit_output(&mut self) {
        if self.output.metadata().is_ok_and(|facts| facts.len() > OUTPUT_MAX) {
            self.has_flooded = true;
            self.kill();
        }
    }

    /// What the harness learns of its end.
    pub fn end(self, status: ExitStatus) -> Response {
        if self.is_test {
            self.kill();
        }
        let has_failed = !status.success();
        let status = if self.has_flooded { FLOODED.to_owned() } else { status_text(status) };
        Response::Ran { job: self.job, status: Some(status), output: self.keep_output(has_failed).unwrap_or_default() }
    }

    /// Appends the output to the log, and returns its end.
    fn keep_output(&self, has_failed: bool) -> io::Result<String> {
        let (mut output, mut bytes) = (&self.output, Vec::new());
        let (length, evidence) = (output.metadata()?.len(), if self.is_test { EVIDENCE_OF_TEST } else { EVIDENCE });
        let mut log = File::options().append(true).create(true).open(&self.log)?;
        let kept = if log.metadata()?.len() + length > OUTPUT_MAX { length.min(evidence) } else { length };
        output.seek(SeekFrom::Start(length - kept))?;
        io::copy(&mut output.take(kept), &mut log)?;
        let evidence = if self.is_test && has_failed { SEARCHED } else { evidence };
        output.seek(SeekFrom::Start(length.saturating_sub(evidence)))?;
        output.take(evidence).read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
    }
}
