//! Passes on what a suite prints, and finds the ends of its cases in that.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::unistd::pipe2;

use crate::host::terminal::unfiltered;
use crate::store::case_lines::{CaseLine, CaseLines};

/// The most chunks that are read in a row. That is more than a pipe holds, but an endless output doesn't stall the
/// tracer.
const CHUNKS_MAX: usize = 16;

pub(super) struct Output {
    pipe: File,
    /// The suite's stdout and stderr. With this copy the pipe never ends, so it is only readable if it has data.
    pub writer: OwnedFd,
    lines: CaseLines,
}

impl Output {
    pub(super) fn open() -> nix::Result<Self> {
        let (pipe, writer) = pipe2(OFlag::O_CLOEXEC)?;
        fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        Ok(Self { pipe: pipe.into(), writer, lines: CaseLines::default() })
    }

    /// Copies the new output to stderr. Returns the cases that have ended in it.
    pub(super) fn read(&mut self) -> Vec<CaseLine> {
        let mut cases = Vec::new();
        let mut chunk = [0; 16 << 10];
        for _ in 0..CHUNKS_MAX {
            let Ok(length @ 1..) = self.pipe.read(&mut chunk) else { break };
            // A full disk costs only the log.
            let _ = unfiltered().1.write_all(&chunk[..length]);
            cases.extend(self.lines.feed(&chunk[..length]));
        }
        cases
    }
}

impl AsFd for Output {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.pipe.as_fd()
    }
}
