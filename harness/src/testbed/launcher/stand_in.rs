//! `temblor stand-in`: the process that a launcher gets in place of a server.
//!
//! A launcher is a user's command that starts servers. Each server really runs on a machine of its own.
//!
//! Until the launcher is done, the stand-in passes on signals, prints the server's output, and ends as the server does.
//! After that it only waits, so that the launcher never reacts to a fault.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use anyhow::{Context as _, Result};
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::stat::{Mode, fstat, stat, umask};

use super::{Match, Reply, Request, SOCKET, ServerCommand};
use crate::host::containment::{end_as, is_ignored};
use crate::host::terminal::unfiltered;
use crate::testbed::machines::control::line;

pub(in crate::testbed) const VERB: &str = "stand-in";
/// The signals that reach the server.
pub(super) const FORWARDED: [Signal; 6] =
    [Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT, Signal::SIGTERM, Signal::SIGUSR1, Signal::SIGUSR2];
/// How often the server's logs are read, in ms.
const POLL_MS: u8 = 5;
/// The most that a server may get on its stdin, in bytes.
const INPUT_MAX: u64 = 32 << 10;

/// A log of the server.
struct Log {
    path: PathBuf,
    /// How many bytes have been printed.
    position: u64,
}

/// `words` are the server's program and all its arguments.
pub(in crate::testbed) fn main(matched: Match, mut words: Vec<String>) -> Result<()> {
    let program = words.remove(0);
    // Launchers look for their servers by name.
    let _ = prctl::set_name(&std::ffi::CString::new(program.rsplit('/').next().unwrap_or_default())?);
    let forwarded = SigSet::from_iter(FORWARDED.into_iter().filter(|signal| !is_ignored(*signal)));
    forwarded.thread_block()?;
    let signals = SignalFd::with_flags(&forwarded, SfdFlags::SFD_NONBLOCK)?;

    let start = Request::Start(matched, Box::new(server_command(program, words)?));
    // An error means that the controller has closed the connection, because the launcher is done. Then only wait.
    if let Ok(status) = relay_until_exit(&start, &signals) {
        end_as(status);
    }
    loop {
        std::thread::park();
    }
}

/// Captures all that the server would have inherited from the launcher.
fn server_command(program: String, arguments: Vec<String>) -> Result<ServerCommand> {
    let mut input = None;
    if arguments.iter().any(|word| word == "-" || word.ends_with("/dev/stdin")) && !has_launcher_stdin() {
        let mut text = String::new();
        io::stdin().take(INPUT_MAX + 1).read_to_string(&mut text).context("failed to read the server's input")?;
        anyhow::ensure!(text.len() as u64 <= INPUT_MAX, "a server can get at most {} KiB on stdin", INPUT_MAX >> 10);
        input = Some(text);
    }
    let text = |word: std::ffi::OsString| word.to_string_lossy().into_owned();
    Ok(ServerCommand {
        program,
        arguments,
        environment: std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect(),
        folder: std::env::current_dir().context("the server's working directory is gone")?,
        umask: umask(Mode::empty()).bits(),
        open_files: getrlimit(Resource::RLIMIT_NOFILE).ok().map(|(soft, _)| soft),
        input,
    })
}

/// Whether stdin is the launcher's own, on which nothing ever comes. The tracer has given that pipe a mode of its own.
fn has_launcher_stdin() -> bool {
    fstat(io::stdin().as_fd()).is_ok_and(|metadata| metadata.st_mode & 0o777 == super::tracer::INPUT_MODE)
}

/// Asks the controller to start the server, and relays signals and output. Returns the status with which the server
/// ends.
fn relay_until_exit(start: &Request, signals: &SignalFd) -> io::Result<ExitStatus> {
    let mut controller = UnixStream::connect_addr(&SocketAddr::from_abstract_name(SOCKET)?)?;
    controller.write_all(&line(start))?;
    let mut replies = BufReader::new(controller.try_clone()?);
    let mut logs = Vec::new();
    loop {
        let mut polled = [controller.as_fd(), signals.as_fd()].map(|input| PollFd::new(input, PollFlags::POLLIN));
        let has_reply =
            !replies.buffer().is_empty() || poll(&mut polled, POLL_MS).is_ok() && polled[0].any() == Some(true);
        logs.iter_mut().for_each(Log::print_new_output);
        while let Some(signal) = signals.read_signal()? {
            controller.write_all(&line(&Request::Signal(signal.ssi_signo.cast_signed())))?;
        }
        if !has_reply {
            continue;
        }

        let mut reply = String::new();
        replies.read_line(&mut reply)?;
        match serde_json::from_str(&reply)? {
            Reply::Logs(paths) => logs = paths.into_iter().map(|(path, position)| Log { path, position }).collect(),
            Reply::Ended(status) => {
                logs.iter_mut().for_each(Log::print_new_output);
                return Ok(parse_status(&status));
            }
        }
    }
}

impl Log {
    /// A log has both streams of a server, and the launcher may read either. So both get it, unless they are one file.
    fn print_new_output(&mut self) {
        let output = read_from(&self.path, self.position).unwrap_or_default();
        self.position += output.len() as u64;
        if output.is_empty() {
            return;
        }
        let (mut out, mut err) = unfiltered();
        let [stdout_file, stderr_file] =
            [1, 2].map(|number| stat(&*format!("/proc/self/fd/{number}")).map(|file| (file.st_dev, file.st_ino)));
        // The launcher may have stopped reading.
        let _ = out.write_all(&output).and_then(|()| out.flush());
        if stdout_file != stderr_file {
            let _ = err.write_all(&output);
        }
    }
}

fn read_from(path: &Path, position: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(position))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map(|_| bytes)
}

/// The reverse of `status_text`.
fn parse_status(text: &str) -> ExitStatus {
    let number = text.rsplit(' ').next().and_then(|number| number.parse().ok()).unwrap_or(1);
    ExitStatus::from_raw(if text.starts_with("signal") { number } else { number << 8 })
}
