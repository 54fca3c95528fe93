//! Connects a command in a machine to this process's stdin, stdout and stderr: through a terminal of its own, or
//! through named pipes.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak, mpsc};
use std::thread;
use std::time::Duration;

use nix::fcntl::OFlag;
use nix::poll::{PollFd, PollFlags, poll};
use nix::pty::{grantpt, posix_openpt, ptsname_r, unlockpt};
use nix::sys::stat::Mode;
use nix::sys::termios::{OutputFlags, SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use nix::unistd::mkfifo;
use rustix::termios::{tcgetwinsize, tcsetwinsize};

use super::terminal::{is_interactive, unfiltered};

/// The shell scripts that start a command on a terminal or on pipes. The first output signals that the terminal is in
/// use.
const TERMINAL_SCRIPT: &str = r#"exec <>"$0" >&0 2>&0; printf '\r'; exec "$@""#;
const PIPES_SCRIPT: &str = r#"exec "$@" >"$0/1" 2>"$0/2" <"$0/0""#;
/// How often the size of the terminal is passed on, and how long the last output may take.
const RESIZE_INTERVAL: Duration = Duration::from_millis(200);
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(5);
/// The most output that is copied to a log, in bytes.
const LOG_MAX: u64 = 64 << 20;
/// The number of reads that empties a full pipe or terminal. It is bounded, because a process that the command left
/// behind may write for ever.
const FLUSH_READS: usize = 256;
/// How often a reader looks for output that [`flush_logs`] has taken, in ms.
const POLL_MS: u16 = 100;

/// The outputs that are being copied.
static OUTPUTS: Mutex<Vec<Weak<Output>>> = Mutex::new(Vec::new());

/// Logs all that commands have written so far, even if the threads that copy it are behind or blocked.
pub(crate) fn flush_logs() {
    for output in OUTPUTS.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(Weak::upgrade) {
        for _ in 0..FLUSH_READS {
            if matches!(output.read(), None | Some(0)) {
                break;
            }
        }
    }
}

/// One output of a command.
struct Output {
    from: File,
    log: Option<File>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// How many bytes have been read.
    total: u64,
    /// The bytes that have been read and logged, but not yet shown to the user.
    pending: Vec<u8>,
}

impl Output {
    fn is_readable_within(&self, ms: u16) -> bool {
        poll(&mut [PollFd::new(self.from.as_fd(), PollFlags::POLLIN)], ms) == Ok(1)
    }

    /// Reads and logs a chunk, without blocking. Returns its length, or `None` at the end.
    fn read(&self) -> Option<usize> {
        let Progress { total, pending } = &mut *self.progress.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.is_readable_within(0) {
            return Some(0);
        }
        let mut chunk = [0; 16 << 10];
        let length = (&self.from).read(&mut chunk).ok().filter(|length| *length > 0)?;
        *total += length as u64;
        if *total <= LOG_MAX
            && let Some(mut log) = self.log.as_ref()
        {
            let _ = log.write_all(&chunk[..length]);
        }
        pending.extend_from_slice(&chunk[..length]);
        Some(length)
    }

    fn take_pending(&self) -> Vec<u8> {
        std::mem::take(&mut self.progress.lock().unwrap_or_else(PoisonError::into_inner).pending)
    }
}

/// The connection of one command. It lasts until this is dropped.
pub(crate) struct Relay {
    /// The master side of the pseudo-terminal, and the path of the command's side.
    terminal: Option<(File, String)>,
    /// Keeps the command's ends of its outputs open. Otherwise readers would see an end of file before it has opened
    /// them.
    write_ends: Vec<File>,
    pipes: Option<PathBuf>,
    /// The original settings of the user's terminal, once they have been changed.
    saved_termios: Arc<Mutex<Option<Termios>>>,
    /// Each thread that copies an output holds a sender, so the channel closes when the last one ends.
    reader_token: Option<mpsc::Sender<()>>,
    /// The receiving end of that channel. Nothing is ever sent.
    readers_done: mpsc::Receiver<()>,
}

impl Relay {
    /// Creates a relay, with a pseudo-terminal if this process is interactive.
    pub(crate) fn new() -> io::Result<Self> {
        let (sender, receiver) = mpsc::channel();
        let mut relay = Self {
            terminal: None,
            write_ends: Vec::new(),
            pipes: None,
            saved_termios: Arc::default(),
            reader_token: Some(sender),
            readers_done: receiver,
        };
        if is_interactive() {
            let master = posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC)?;
            let name = grantpt(&master).and_then(|()| unlockpt(&master)).and_then(|()| ptsname_r(&master))?;
            relay
                .write_ends
                .push(File::options().read(true).write(true).custom_flags(OFlag::O_NOCTTY.bits()).open(&name)?);
            relay.terminal = Some((OwnedFd::from(master).into(), name));
        }
        Ok(relay)
    }

    /// Wraps a command so that it uses this relay. `pipes` is the folder of the pipes, as the machine sees it.
    pub(crate) fn command(&self, command: &[String], pipes: &str) -> Vec<String> {
        let (script, target) =
            self.terminal.as_ref().map_or((PIPES_SCRIPT, pipes), |(_, name)| (TERMINAL_SCRIPT, name));
        ["/bin/sh", "-c", script, target].map(str::to_owned).into_iter().chain(command.iter().cloned()).collect()
    }

    /// Begins to copy, through pipes in this new folder unless it has a terminal. A log gets the output too.
    pub(crate) fn begin(&mut self, pipes: &Path, log: Option<&Path>) -> io::Result<()> {
        let log = || log.map(|path| File::options().append(true).create(true).open(path)).transpose();
        let (stdout, stderr) = unfiltered();

        if let Some((master, _)) = &self.terminal {
            let keys = master.try_clone()?;
            let saved_termios = Arc::clone(&self.saved_termios);
            let _ = tcgetwinsize(io::stdin()).map(|size| tcsetwinsize(master, size));
            self.spawn_reader(master.try_clone()?, stdout, log()?, move || forward_keys(keys, &saved_termios));
            return Ok(());
        }

        fs::create_dir(pipes)?;
        self.pipes = Some(pipes.to_owned());
        ["0", "1", "2"].into_iter().try_for_each(|name| mkfifo(&pipes.join(name), Mode::S_IRUSR | Mode::S_IWUSR))?;
        for (name, output) in [("1", stdout), ("2", stderr)] {
            self.write_ends.push(File::options().read(true).write(true).open(pipes.join(name))?);
            self.spawn_reader(File::open(pipes.join(name))?, output, log()?, || ());
        }

        let input = pipes.join("0");
        // Opening the pipe blocks until the command opens the other end.
        thread::spawn(move || io::copy(&mut io::stdin(), &mut File::options().write(true).open(input)?));
        Ok(())
    }

    /// Starts a thread that copies one output of the command to `to` and to the log.
    fn spawn_reader(
        &self,
        from: File,
        mut to: Box<dyn Write + Send>,
        log: Option<File>,
        on_first_output: impl FnOnce() + Send + 'static,
    ) {
        let token = self.reader_token.clone();
        let mut on_first_output = Some(on_first_output);
        let output = Arc::new(Output { from, log, progress: Mutex::default() });
        OUTPUTS.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(&output));

        thread::spawn(move || {
            let mut is_open = true;
            while is_open {
                is_open = !output.is_readable_within(POLL_MS) || output.read().is_some();
                let pending = output.take_pending();
                if !pending.is_empty() {
                    if let Some(callback) = on_first_output.take() {
                        callback();
                    }
                    // A reader that has gone away must not hold the command up.
                    let _ = to.write_all(&pending).and_then(|()| to.flush());
                }
            }
            drop(token);
        });
    }
}

/// Passes every key on, also Ctrl-C, and the size of the window.
fn forward_keys(master: File, saved_termios: &Mutex<Option<Termios>>) {
    if let Ok(before) = tcgetattr(io::stdin()) {
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        // temblor's own notes still begin at the left edge.
        raw.output_flags |= OutputFlags::OPOST;
        *saved_termios.lock().unwrap_or_else(PoisonError::into_inner) = Some(before);
        let _ = tcsetattr(io::stdin(), SetArg::TCSANOW, &raw);
    }
    let master = Arc::new(master);
    let master_for_resizes = Arc::clone(&master);
    thread::spawn(move || io::copy(&mut io::stdin(), &mut &*master));
    thread::spawn(move || {
        while tcgetwinsize(io::stdin()).and_then(|size| tcsetwinsize(&master_for_resizes, size)).is_ok() {
            thread::sleep(RESIZE_INTERVAL);
        }
    });
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.write_ends.clear();
        self.reader_token = None;
        // This returns when the last reader has ended.
        let _ = self.readers_done.recv_timeout(LAST_OUTPUT_TIMEOUT);
        if let Some(before) = self.saved_termios.lock().unwrap_or_else(PoisonError::into_inner).take() {
            let _ = tcsetattr(io::stdin(), SetArg::TCSANOW, &before);
        }
        let _ = self.pipes.as_ref().map(fs::remove_dir_all);
    }
}
