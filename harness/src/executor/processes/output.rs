//! A node's stdout: its content and its total amount.
//!
//! The amount of output proves whether a node is stopped: if it continues to write although all its processes are
//! stopped, it runs somewhere else, in a container or on another machine.

use std::cell::Cell;
use std::io;
use std::os::fd::AsFd;
use std::rc::Rc;

use tokio::net::unix::pipe::Receiver;
use tokio::process::ChildStdout;

use crate::host::containment::waiting;

/// The reading end of a node's stdout.
#[derive(Debug)]
pub(super) struct OutputPipe {
    pipe: Receiver,
    /// The number of bytes read so far.
    bytes_read: Cell<u64>,
    /// Whether the reader waits for the end of a line.
    pub(super) is_unended: Cell<bool>,
}

/// Measures the output of a node that the kernel reports as stopped.
#[derive(Debug)]
pub(super) struct PausedNode {
    output: Rc<OutputPipe>,
    /// The node's output before it stopped, in bytes.
    written_before: u64,
}

impl PausedNode {
    /// Begins to measure, for a node that has just stopped.
    pub(super) fn begin(output: Rc<OutputPipe>) -> Self {
        Self { written_before: output.written(), output }
    }

    /// The node's output since it stopped, in bytes.
    pub(crate) fn bytes_written(&self) -> u64 {
        self.output.written().saturating_sub(self.written_before)
    }
}

impl OutputPipe {
    /// Takes over a child's stdout.
    pub(super) fn of(stdout: ChildStdout) -> io::Result<Self> {
        Ok(Self {
            pipe: Receiver::from_owned_fd(stdout.into_owned_fd()?)?,
            bytes_read: Cell::new(0),
            is_unended: Cell::new(false),
        })
    }

    /// Waits for output and appends it. Returns 0 at the end.
    pub(super) async fn read(&self, to: &mut Vec<u8>) -> usize {
        loop {
            if self.pipe.readable().await.is_err() {
                return 0;
            }
            match self.pipe.try_read_buf(to) {
                Ok(count) => {
                    self.bytes_read.set(self.bytes_read.get() + count as u64);
                    return count;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return 0,
            }
        }
    }

    /// All output so far in bytes, including what still waits in the pipe.
    pub(super) fn written(&self) -> u64 {
        self.bytes_read.get() + waiting(self.pipe.as_fd())
    }
}
