//! The command as a user has it: the real binary, started in a folder of its own, and what it leaves.
//!
//! Each [`Temblor`] runs the binary under a path that nobody else has. Nodes are started from the same path, so what is left of
//! a run can be found by a word on its command line.

mod lateness;

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::Once;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::thread;
use std::time::{Duration, Instant};

use nix::fcntl::{Flock, FlockArg};
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, kill, sigaction};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;

pub(crate) use lateness::{blame_delay, records_lateness};

/// Nothing here takes a tenth of this even on a busy machine; anything slower hangs.
const DEADLINE: Duration = Duration::from_secs(300);
/// Between two looks at a condition. Looking all the time would take the processor from whatever is to make it true.
const LOOK: Duration = Duration::from_millis(5);

/// The binary in a folder of its own, which is also where it runs.
#[derive(Debug)]
pub(crate) struct Temblor {
    folder: TempDir,
    program: PathBuf,
}

/// How a command ended.
#[derive(Debug)]
pub(crate) struct Ended {
    /// The exit code; `None` if a signal ended it.
    pub code: Option<i32>,
    /// Its stdout.
    pub out: String,
    /// Its stderr.
    pub err: String,
}

/// A command that is going on.
#[derive(Debug)]
pub(crate) struct Running {
    pid: Pid,
    out: Receiver<String>,
    err: Receiver<String>,
    status: Receiver<ExitStatus>,
}

impl Temblor {
    /// A folder with nothing in it but the binary.
    pub(crate) fn new() -> Self {
        heed_interrupts();
        let folder = tempfile::Builder::new().prefix("e2e-").tempdir_in(env!("CARGO_TARGET_TMPDIR"));
        let folder = folder.expect("the target folder can be written");
        let program = folder.path().join("temblor");
        let binary = Path::new(env!("CARGO_BIN_EXE_temblor"));
        // A second name costs nothing; a copy is for file systems that refuse it.
        if fs::hard_link(binary, &program).is_err() {
            fs::copy(binary, &program).expect("the binary can be copied");
        }
        Self { folder, program }
    }

    /// The binary.
    pub(crate) fn program(&self) -> &Path {
        &self.program
    }

    /// The folder in which it runs.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// A file in the folder.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder().join(name)
    }

    /// Writes a file in the folder.
    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.file(name), bytes).expect("the folder can be written");
    }

    /// Reads a text in the folder.
    pub(crate) fn read(&self, name: &str) -> String {
        let bytes = fs::read(self.file(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        String::from_utf8(bytes).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// The values of a file of JSON lines.
    pub(crate) fn json_lines(&self, name: &str) -> Vec<Value> {
        let parse = |line: &str| serde_json::from_str(line).unwrap_or_else(|error| panic!("{name}: {error}: {line}"));
        self.read(name).lines().map(parse).collect()
    }

    /// Writes `plan.json`: the requests that `temblor plan` draws for these words, without faults, and with these keys in place of its own.
    pub(crate) fn write_plan(&self, words: &str, keys: &Value) {
        let drawn = self.run(&format!("plan {words} --nemesis none --seed 1")).expect(0);
        let mut plan: Value = serde_json::from_str(&drawn.out).unwrap();
        // A test's faults come at fixed times after the start.
        if let Some(surroundings) = plan.get_mut("surroundings").and_then(Value::as_object_mut) {
            surroundings.remove("warms_up");
        }
        keys.as_object().unwrap().iter().for_each(|(key, value)| plan[key] = value.clone());
        self.write("plan.json", plan.to_string());
    }

    /// The folders of runs in `results`, without the link `latest`.
    pub(crate) fn run_folders(&self, results: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.file(results)).expect("there are results").flatten();
        let mut found: Vec<PathBuf> =
            entries.map(|entry| entry.path()).filter(|path| path.is_dir() && !path.is_symlink()).collect();
        found.sort();
        found
    }

    /// Runs a command, given as words, to its end.
    pub(crate) fn run(&self, words: &str) -> Ended {
        self.start(words).end()
    }

    /// Runs a command that has to end with this exit code. See [`Temblor::in_time`].
    ///
    /// A run that has to fail gets `--verbose`, because timing decides which of its witnesses comes first.
    #[track_caller]
    pub(crate) fn run_in_time(&self, words: &str, code: i32) -> Ended {
        let is_search = words.contains(" --for") || words.contains(" --resume");
        let words = match words.split_once(' ') {
            Some((verb @ ("run" | "test"), rest)) if code == 1 && !is_search => format!("{verb} --verbose {rest}"),
            _ => words.to_owned(),
        };
        self.in_time(|| self.run(&words), code)
    }

    /// Runs a command, given as words, below a shell that did something first, such as lowering a limit.
    pub(crate) fn run_below(&self, first: &str, words: &str) -> Ended {
        let command = self.command(words);
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &format!("{first} && exec \"$0\" \"$@\"")])
            .arg(command.get_program())
            .args(command.get_args());
        shell.current_dir(self.folder()).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Running::new(shell.spawn().expect("sh can be started")).end()
    }

    /// Runs a line of a shell in which `temblor` is this binary.
    pub(crate) fn shell(&self, line: &str) -> Ended {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("PATH=$PWD:$PATH; {line}")]).env("XDG_STATE_HOME", self.file("state"));
        shell.env("XDG_CACHE_HOME", self.file("cache"));
        shell.current_dir(self.folder()).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Running::new(shell.spawn().expect("sh can be started")).end()
    }

    /// Runs a command, given as words, with `input` on its stdin.
    pub(crate) fn run_on(&self, words: &str, input: Vec<u8>) -> Ended {
        let mut command = self.command(words);
        let mut child = command.stdin(Stdio::piped()).spawn().expect("the binary can be started");
        feed(child.stdin.take().expect("stdin was asked to be a pipe"), input);
        Running::new(child).end()
    }

    /// Starts a command, given as words.
    pub(crate) fn start(&self, words: &str) -> Running {
        Running::new(self.command(words).spawn().expect("the binary can be started"))
    }

    /// Starts `temblor serve`, and waits until it says where it is.
    pub(crate) fn serve(&self, words: &str) -> Serving {
        let mut child = self.command(&format!("serve {words}")).spawn().expect("the binary can be started");
        let mut line = String::new();
        BufReader::new(child.stdout.as_mut().expect("a pipe")).read_line(&mut line).expect("a line is text");
        Serving { child, url: line.trim().trim_end_matches('/').to_owned() }
    }

    /// The command lines of all processes that were started from this folder and are alive.
    pub(crate) fn processes(&self) -> Vec<String> {
        let folder = self.folder().to_str().expect("the target folder has a plain name");
        census().into_iter().map(|(_, line)| line).filter(|line| line.contains(folder)).collect()
    }

    /// The processes that temblor itself consists of during a run: the one that the user started comes first.
    pub(crate) fn own_processes(&self) -> Vec<Pid> {
        let own = format!("{} run ", self.program.display());
        census().into_iter().filter(|(_, line)| line.starts_with(&own)).map(|(pid, _)| pid).collect()
    }

    /// Waits until nothing that was started from this folder is alive.
    pub(crate) fn nothing_is_left(&self) {
        until("no process is left", || self.processes().is_empty());
    }

    /// A text with what differs from run to run replaced: the folder and the names of runs.
    pub(crate) fn plain(&self, text: &str) -> String {
        let text = text.replace(self.folder().to_str().expect("a plain name"), "FOLDER");
        // A broadcast's cost differs from run to run.
        let text: String = text.split_inclusive('\n').filter(|line| !line.starts_with("cost:")).collect();
        text.split_inclusive(['/', ' ', '\n', ':', ',']).map(without_stamp).collect()
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(words.split_whitespace()).current_dir(self.folder());
        // Programs started here are remembered here.
        command.env("XDG_STATE_HOME", self.file("state")).env("XDG_CACHE_HOME", self.file("cache"));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }
}

impl Drop for Temblor {
    /// A test that fails keeps its histories and logs.
    fn drop(&mut self) {
        if thread::panicking() {
            self.folder.disable_cleanup(true);
            let _ = writeln!(std::io::stderr(), "its files: {}", self.folder().display());
        }
    }
}

/// A server that goes on until it is dropped.
#[derive(Debug)]
pub(crate) struct Serving {
    child: Child,
    /// Where it is, without the slash at the end.
    pub url: String,
}

impl Serving {
    /// Its port.
    pub(crate) fn port(&self) -> u16 {
        self.url.rsplit(':').next().and_then(|port| port.parse().ok()).expect("an address has a port")
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Running {
    /// A test that fails must not leave its search running beside the others.
    fn drop(&mut self) {
        if self.status.try_recv() == Err(TryRecvError::Empty) && thread::panicking() {
            let _ = kill(self.pid, Signal::SIGKILL);
        }
    }
}

impl Running {
    fn new(mut child: Child) -> Self {
        let pid = Pid::from_raw(child.id().cast_signed());
        let (out, err) = (child.stdout.take().expect("a pipe"), child.stderr.take().expect("a pipe"));
        Self { pid, out: read_all(out), err: read_all(err), status: wait(child) }
    }

    /// Sends a signal to the process that the user started.
    pub(crate) fn signal(&self, signal: Signal) {
        kill(self.pid, signal).expect("the process is ours and was not waited for");
    }

    /// Waits for the end of the process and of its output.
    pub(crate) fn end(self) -> Ended {
        let Ok(status) = self.status.recv_timeout(DEADLINE) else {
            // SIGKILL of the outermost process ends all of them.
            let _ = kill(self.pid, Signal::SIGKILL);
            let err = self.err.recv_timeout(DEADLINE).unwrap_or_default();
            panic!("the command did not end within {DEADLINE:?}; it said: {err}");
        };
        let out = self.out.recv_timeout(DEADLINE).expect("nobody holds stdout when the command has ended");
        let err = self.err.recv_timeout(DEADLINE).expect("nobody holds stderr when the command has ended");
        Ended { code: status.code(), out, err }
    }
}

impl Ended {
    /// The exit code, which must be this one.
    #[track_caller]
    pub(crate) fn expect(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "stdout:\n{}\nstderr:\n{}", self.out, self.err);
        self
    }

    /// Its stderr in one line, with one blank between words: line breaks depend on the length of paths.
    pub(crate) fn said(&self) -> String {
        unwrapped(&self.err)
    }

    /// Whether its stdout has this phrase, wherever the lines break.
    pub(crate) fn out_has(&self, phrase: &str) -> bool {
        self.out.contains(phrase) || unwrapped(&self.out).contains(phrase)
    }

    /// Whether its stderr has this phrase, wherever the lines break.
    pub(crate) fn err_has(&self, phrase: &str) -> bool {
        self.err.contains(phrase) || self.said().contains(phrase)
    }

    /// The verdicts that `--json` printed, one a line.
    pub(crate) fn verdicts(&self) -> Vec<Value> {
        let parse = |line: &str| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        self.out.lines().map(parse).collect()
    }
}

/// The text in one line, with one blank between words.
fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// A shell starts background jobs with SIGINT and SIGQUIT ignored, nohup(1) with SIGHUP, and temblor would inherit that.
#[allow(unsafe_code, reason = "there is no safe way to reset a signal")]
pub(crate) fn heed_interrupts() {
    extern "C" fn ignore(_: i32) {}
    static ONCE: Once = Once::new();
    // Unlike an ignored signal, a handler is not inherited.
    let handled = SigAction::new(SigHandler::Handler(ignore), SaFlags::SA_RESTART, SigSet::empty());
    ONCE.call_once(|| {
        for signal in [Signal::SIGINT, Signal::SIGQUIT, Signal::SIGHUP] {
            // SAFETY: the new handler does nothing, and the old one is put back as it was.
            unsafe {
                let before = sigaction(signal, &handled).expect("the signal can be caught");
                if !matches!(before.handler(), SigHandler::SigIgn) {
                    sigaction(signal, &before).expect("the signal can be caught");
                }
            }
        }
    });
}

/// Takes a lock that all tests share, until it is dropped.
pub(crate) fn lock(name: &str) -> Flock<fs::File> {
    let file = fs::File::create(format!("{}/{name}.lock", env!("CARGO_TARGET_TMPDIR")))
        .expect("the target folder can be written");
    Flock::lock(file, FlockArg::LockExclusive).expect("a file can be locked")
}

/// Makes a symbolic link; for tests of paths.
pub(crate) fn link(to: &Path, name: &Path) {
    symlink(to, name).expect("links can be made");
}

/// Looks again and again until it is so.
#[track_caller]
pub(crate) fn until(what: &str, is_so: impl Fn() -> bool) {
    let begin = Instant::now();
    while !is_so() {
        assert!(begin.elapsed() < DEADLINE, "not seen within {DEADLINE:?}: {what}");
        thread::sleep(LOOK);
    }
}

/// How often a word stands in the history of the only run in `results`; 0 while there is none.
pub(crate) fn count_in_history(results: &Path, word: &str) -> usize {
    let folders = fs::read_dir(results).into_iter().flatten().flatten();
    let histories = folders.map(|entry| entry.path()).filter(|path| !path.is_symlink());
    let texts = histories.filter_map(|folder| fs::read_to_string(folder.join("history.jsonl")).ok());
    texts.map(|text| text.matches(word).count()).sum()
}

/// All processes with their command lines, by rising pid. That of a zombie is empty.
fn census() -> Vec<(Pid, String)> {
    let entries = fs::read_dir("/proc").expect("these tests need /proc").flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_string_lossy().parse::<i32>().ok());
    // A process that exited since the listing is not alive.
    let read = |pid: i32| Some((Pid::from_raw(pid), fs::read(format!("/proc/{pid}/cmdline")).ok()?));
    let text = |line: Vec<u8>| String::from_utf8_lossy(&line).replace('\0', " ");
    pids.filter_map(read).map(|(pid, line)| (pid, text(line))).collect()
}

/// `20261123T081500Z-fifo-7` as `RUN`.
fn without_stamp(word: &str) -> String {
    let digits = word.chars().take(8).filter(char::is_ascii_digit).count();
    let stamped = digits == 8 && word.chars().nth(8) == Some('T') && word.chars().nth(15) == Some('Z');
    let end = word.chars().last().filter(|c| !c.is_alphanumeric());
    if stamped { format!("RUN{}", end.map(String::from).unwrap_or_default()) } else { word.to_owned() }
}

/// Writes to a process that may not want to read all of it.
fn feed(mut stdin: ChildStdin, input: Vec<u8>) {
    thread::spawn(move || drop(stdin.write_all(&input)));
}

/// All of a stream, sent when it has ended.
fn read_all(mut stream: impl Read + Send + 'static) -> Receiver<String> {
    let (send, receive) = channel();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).map(|_| send.send(String::from_utf8_lossy(&bytes).into_owned()))
    });
    receive
}

/// The end of a child.
fn wait(mut child: Child) -> Receiver<ExitStatus> {
    let (send, receive) = channel();
    thread::spawn(move || child.wait().map(|status| send.send(status)));
    receive
}
