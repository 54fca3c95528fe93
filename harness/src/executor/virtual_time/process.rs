//! Runs a node program in lockstep with a virtual clock (node/PROTOCOL.md).
//!
//! temblor writes one numbered input line. The program answers with any number of lines, of which the last is `idle`
//! with that number. Only then does virtual time advance. Output at any other moment would make the run unrepeatable,
//! so it gets the process killed, and a [`NodeExit`] has the reason.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::answer::{self, AnswerLine, InitReply};
use super::cluster::NodeExit;
use super::one_core;
use crate::executor::process_status;
use crate::executor::processes::Waits;
use crate::host::containment::Family;
use crate::run::envelope::UNENDED;
use crate::run::node_output::excerpt;

/// The longest real time until `idle`; after that, the node hangs.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The default time limit for `init`, which includes the program's start.
pub(crate) const INIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the limit is extended for a node without a processor.
const EXTENSIONS_MAX: u32 = 5;
/// How long a node may take to exit after its output has ended.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest answer, in bytes.
const ANSWER_MAX: usize = 64 << 20;
/// The size of a read, in bytes.
const CHUNK: usize = 16 << 10;

/// A running process, its input and its output.
#[derive(Debug)]
pub(super) struct LockstepProcess {
    child: Child,
    /// The child and all its descendants.
    family: Family,
    stdin: ChildStdin,
    stdout: ChildStdout,
    /// Inputs so far.
    inputs: u64,
    /// How long the process may take to answer `init`.
    init_timeout: Duration,
    /// Whether `init` has been answered.
    is_initialized: bool,
    /// The kinds of events that the process has offered to report.
    observe: Vec<String>,
    /// Whether the process spent much of the latest wait without a processor.
    was_starved: bool,
    /// Whether the process was killed and reaped; its pid may then belong to anybody.
    ended: bool,
    /// The last input.
    line: Vec<u8>,
    /// The output so far for the last input.
    answer: Vec<u8>,
}

/// Whether a line ends the answer.
#[derive(PartialEq, Eq)]
enum LineMeaning {
    Idle,
    Other,
}

impl LockstepProcess {
    /// Starts a process with pipes for stdin and stdout.
    ///
    /// # Errors
    /// The program can't be started.
    pub(super) fn spawn(mut command: Command, init_timeout: Duration) -> io::Result<Self> {
        let family = Family::found(&mut command);
        // This turns off address randomization, if the host allows that.
        let mut child = one_core::spawn(&mut command)?;
        let stdin = child.stdin.take().expect("stdin is a pipe");
        let stdout = child.stdout.take().expect("stdout is a pipe");
        // A node that does not read must not block the controller.
        fcntl(&stdin, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;

        Ok(Self {
            child,
            family,
            stdin,
            stdout,
            inputs: 0,
            init_timeout,
            is_initialized: false,
            observe: Vec::new(),
            was_starved: false,
            ended: false,
            line: Vec::new(),
            answer: Vec::with_capacity(64 << 10),
        })
    }

    /// Writes the next input and waits for the answer. `write` gets the input's number and writes the line without its
    /// LF.
    ///
    /// # Errors
    /// The contract is broken. The process has ended then; its earlier output is in [`LockstepProcess::answer`].
    pub(super) fn ask(&mut self, write: impl FnOnce(&mut Vec<u8>, u64)) -> Result<(), NodeExit> {
        self.inputs += 1;
        self.line.clear();
        write(&mut self.line, self.inputs);
        self.line.push(b'\n');

        self.answer.clear();
        let asked = self.check_silence().and_then(|()| self.exchange());
        asked.inspect_err(|_| self.end())
    }

    /// All lines of the last answer.
    pub(super) fn answer(&self) -> &[u8] {
        &self.answer
    }

    /// The kinds of events that the process will report, according to its reply to `init`.
    pub(super) fn observe(&self) -> &[String] {
        &self.observe
    }

    /// The last input, with its LF.
    pub(super) fn line(&self) -> &[u8] {
        &self.line
    }

    /// Checks that the process has written nothing since its last `idle`.
    fn check_silence(&mut self) -> Result<(), NodeExit> {
        if !is_ready_within(self.stdout.as_fd(), PollFlags::POLLIN, Duration::ZERO) {
            return Ok(());
        }
        if self.read() == 0 {
            return Err(self.explain_closed_pipe());
        }

        // This output has no virtual time, so it can't be part of a history.
        let output = std::mem::take(&mut self.answer);
        Err(unsolicited_output(&output, self.inputs - 1))
    }

    /// Writes the input, and reads the answer up to its `idle`.
    fn exchange(&mut self) -> Result<(), NodeExit> {
        let mut deadline = Instant::now() + self.timeout();
        let last_deadline = deadline + self.timeout() * EXTENSIONS_MAX;
        self.write(deadline)?;
        let mut line_start = 0;
        let mut searched = 0;
        loop {
            // A process that had no processor is not to blame, and gets more time.
            while !self.await_output(deadline) {
                if !self.was_starved || deadline >= last_deadline {
                    return Err(self.explain_timeout());
                }
                deadline += self.timeout();
            }
            if self.read() == 0 {
                return Err(self.explain_closed_pipe());
            }

            // A long line arrives in many pieces, and must not be searched again each time.
            while let Some(length) = memchr::memchr(b'\n', &self.answer[searched..]) {
                searched += length + 1;
                if self.check_line(line_start, searched)? == LineMeaning::Idle {
                    return self.check_end(searched);
                }
                line_start = searched;
            }
            searched = self.answer.len();
            if searched > ANSWER_MAX {
                // The answer is endless and useless.
                self.answer.clear();
                return Err(NodeExit::Flood { bytes: ANSWER_MAX as u64 });
            }
        }
    }

    /// Waits for output until the deadline. The second half of the time shows whether the process had a processor.
    fn await_output(&mut self, deadline: Instant) -> bool {
        let half = self.timeout() / 2;
        let left = || deadline.saturating_duration_since(Instant::now());
        if is_ready_within(self.stdout.as_fd(), PollFlags::POLLIN, left().saturating_sub(half)) {
            return true;
        }

        let cpu_waits = Waits::of([Pid::from_raw(self.child.id().cast_signed())]);
        let has_output = is_ready_within(self.stdout.as_fd(), PollFlags::POLLIN, left());
        // The process is starved if it waited for a processor during at least a third of that half.
        self.was_starved = u128::from(cpu_waits.longest_since_ns()) * 3 >= half.as_nanos();
        has_output
    }

    /// Writes the input. If a node does not read it in time, it hangs.
    fn write(&mut self, deadline: Instant) -> Result<(), NodeExit> {
        let mut written = 0;
        while written < self.line.len() {
            match self.stdin.write(&self.line[written..]) {
                Ok(count) => written += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    let left = deadline.saturating_duration_since(Instant::now());
                    if !is_ready_within(self.stdin.as_fd(), PollFlags::POLLOUT, left) {
                        return Err(self.explain_timeout());
                    }
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(self.explain_closed_pipe()),
            }
        }
        Ok(())
    }

    /// Checks one line of the answer against the rules. Only `init_ok` and `idle` matter here.
    fn check_line(&mut self, begin: usize, end: usize) -> Result<LineMeaning, NodeExit> {
        let line = &self.answer[begin..end];
        // A cheap test first, because hardly any other line has this word.
        if self.is_initialized && memchr::memmem::find(line, b"\"idle\"").is_none() {
            return Ok(LineMeaning::Other);
        }

        // No node names are passed, because messages to peers are ignored here.
        match answer::read(line, &[]) {
            // After `init`, a reply to the controller is about `topology`, which the node may refuse.
            AnswerLine::Init(_) if self.is_initialized => {}
            AnswerLine::Init(InitReply::Virtual { observe }) => {
                self.is_initialized = true;
                self.observe = observe;
            }
            AnswerLine::Init(InitReply::RealSystem) => return Err(NodeExit::Clockless),
            // Output before the refusal means that the node called a service, and waited for it in real time.
            AnswerLine::Init(InitReply::Refused(_)) if begin > 0 => return Err(NodeExit::Clockless),
            AnswerLine::Init(InitReply::Refused(why)) => return Err(NodeExit::Silent(why)),
            AnswerLine::Idle { input, .. } if input != self.inputs => {
                let asked = self.inputs;
                return Err(NodeExit::Breach(format!("answered input {asked} with the idle of input {input}")));
            }
            AnswerLine::Idle { .. } if !self.is_initialized => {
                return Err(NodeExit::Silent("idle came before init_ok".to_owned()));
            }
            AnswerLine::Idle { .. } => return Ok(LineMeaning::Idle),
            AnswerLine::InvalidIdle(why) => return Err(NodeExit::Breach(format!("wrote {why}: {}", first_line(line)))),
            AnswerLine::Init(InitReply::Other)
            | AnswerLine::Frame { .. }
            | AnswerLine::NodeOutput(_)
            | AnswerLine::Call(..) => {}
        }
        Ok(LineMeaning::Other)
    }

    /// Nothing may follow `idle`.
    fn check_end(&mut self, end: usize) -> Result<(), NodeExit> {
        let trailing = self.answer.split_off(end);
        if trailing.is_empty() { Ok(()) } else { Err(unsolicited_output(&trailing, self.inputs)) }
    }

    /// Explains why no answer came in time. The process may have exited while its children hold its output open.
    fn explain_timeout(&mut self) -> NodeExit {
        match self.child.try_wait() {
            Ok(Some(status)) => self.exited(status),
            _ if self.answer.last().is_some_and(|byte| *byte != b'\n') => NodeExit::Silent(UNENDED.to_owned()),
            // The node has called a service before its reply to `init`, and waits for the answer in real time.
            _ if !self.is_initialized && !self.answer.is_empty() => NodeExit::Clockless,
            _ => {
                NodeExit::Silent(format!("no idle within {} s of input {}", self.timeout().as_secs_f32(), self.inputs))
            }
        }
    }

    fn timeout(&self) -> Duration {
        if self.is_initialized { IDLE_TIMEOUT } else { self.init_timeout }
    }

    /// Explains why a pipe of the process has closed. Usually the process is about to exit.
    fn explain_closed_pipe(&mut self) -> NodeExit {
        let begin = Instant::now();
        while begin.elapsed() < EXIT_TIMEOUT {
            if let Ok(Some(status)) = self.child.try_wait() {
                return self.exited(status);
            }
            std::thread::yield_now();
        }
        NodeExit::Silent(format!("it closed its output before the idle of input {}", self.inputs))
    }

    fn exited(&self, status: ExitStatus) -> NodeExit {
        NodeExit::Exited { status: process_status(status), why: format!("no reply to input {}", self.inputs) }
    }

    /// Reads the available output; 0 at its end.
    fn read(&mut self) -> usize {
        let begin = self.answer.len();
        self.answer.resize(begin + CHUNK, 0);
        let count = self.stdout.read(&mut self.answer[begin..]).unwrap_or(0);
        self.answer.truncate(begin + count);
        count
    }

    /// Ends the process and its children.
    fn end(&mut self) {
        if self.ended {
            return;
        }

        self.ended = true;
        let group = Pid::from_raw(self.child.id().cast_signed());
        // The process may have exited already.
        let _ = killpg(group, Signal::SIGKILL);
        // Descendants may have left the group. Kill them until none is found.
        let begin = Instant::now();
        while self.family.end() && begin.elapsed() < EXIT_TIMEOUT {
            std::thread::yield_now();
        }
        let _ = self.child.wait();
    }
}

impl Drop for LockstepProcess {
    fn drop(&mut self) {
        self.end();
    }
}

/// Waits until reading or writing is possible, with a time limit.
fn is_ready_within(fd: BorrowedFd<'_>, flags: PollFlags, timeout: Duration) -> bool {
    let begin = (!timeout.is_zero()).then(Instant::now);
    loop {
        let left = begin.map_or(Duration::ZERO, |begin| timeout.saturating_sub(begin.elapsed()));
        let mut fds = [PollFd::new(fd, flags)];
        match poll(&mut fds, PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX)) {
            // A signal to the controller has nothing to do with the node.
            Err(Errno::EINTR) => {}
            result => return result.is_ok_and(|count| count > 0),
        }
    }
}

/// The breach of a process that wrote `text` after its `idle` for the input `after`.
fn unsolicited_output(text: &[u8], after: u64) -> NodeExit {
    NodeExit::Breach(format!("wrote without an input, after idle {after}: {}", first_line(text)))
}

/// The beginning of a node's output, for a message.
fn first_line(text: &[u8]) -> String {
    excerpt(text.split(|byte| *byte == b'\n').next().unwrap_or_default())
}
