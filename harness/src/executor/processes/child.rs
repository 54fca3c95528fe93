//! Starts one incarnation of a node: the child process, its pipes, and the tasks that watch them.
//!
//! For a real system, the child is the machine's supervisor. It has a control channel besides stdin, stdout and stderr.
//!
//! Complete lines of the node's output arrive as [`ControllerEvent::Output`], in batches. [`ControllerEvent::Exited`]
//! follows once the process has ended and its output has been read to the end, so no line counts for the next
//! incarnation.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::rc::Rc;
use std::time::Duration;

use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::process::{Child, ChildStderr, Command};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::events::ControllerEvent;
use super::input::InputPipe;
use super::output::OutputPipe;
use super::sandbox::Sandbox;
use super::signals;
use crate::host::containment::{Family, end_with_parent};
use crate::host::terminal::note;
use crate::systems::launch::Launch;
use crate::testbed::machines::control::{self, Channel, Request};
use crate::testbed::machines::seen_inside;

/// The longest line of output. The longest correct one is a payment service's ledger: 60 bytes per charge.
pub(crate) const LINE_MAX: usize = 64 << 20;
/// The part of a node's log to keep on disk; the rest is only counted.
const LOG_MAX: u64 = 16 << 20;
/// The longest piece of a log's line to show, in bytes.
const SHOWN_MAX: usize = 4 << 10;
/// How long to read the output of a dead process if another process holds its end open.
const LINGER: Duration = Duration::from_millis(500);

/// The node to start, and the paths of its files.
#[derive(Clone, Debug)]
pub(super) struct NodePaths {
    /// The node's position.
    pub node: usize,
    /// The node's data directory.
    pub data: PathBuf,
    /// The file that receives the node's stderr.
    pub stderr: PathBuf,
}

impl NodePaths {
    /// The node's name, for its log.
    fn name(&self) -> String {
        self.stderr.file_stem().unwrap_or_default().to_string_lossy().into_owned()
    }
}

/// A running node process.
#[derive(Debug)]
pub(super) struct NodeProcess {
    /// The process, which is also the leader of its process group.
    pub pid: Pid,
    /// The process's stdout.
    pub output: Rc<OutputPipe>,
    /// The process's stdin.
    pub input: InputPipe,
    /// The pipe for requests to the machine; `None` unless the system is a real one.
    control: Option<InputPipe>,
}

impl NodeProcess {
    /// Starts the node's program or, given a `sandbox`, its machine. Call this within a `LocalSet` on the thread that
    /// receives `events`.
    pub(super) fn start(
        launch: &Launch,
        paths: &NodePaths,
        sandbox: Option<Sandbox<'_>>,
        events: mpsc::Sender<ControllerEvent>,
    ) -> io::Result<Self> {
        std::fs::create_dir_all(&paths.data)?;
        let mut command = match sandbox {
            Some(sandbox) => sandbox.command()?,
            None => command(launch),
        };
        // Only a machine gets a control channel: a pipe for requests, and a task that forwards the responses.
        let channel = launch.real.as_ref().map(|_| Channel::open(command.as_std_mut())).transpose()?;
        let connected = channel.map(|channel| connect(channel, paths.node, events.clone())).transpose()?;
        let (control, responses) = connected.unzip();

        configure_node(&mut command, launch, paths);

        // The family tracks all descendants of the process, even those that leave its process group.
        let family = Family::found(command.as_std_mut());
        let mut child = command.spawn()?;
        let raw = child.id().expect("a child that was just started has a pid");
        let pid = Pid::from_raw(i32::try_from(raw).expect("pids fit in an i32"));

        let stdin = child.stdin.take();
        let stdout = child.stdout.take();
        let stderr = child.stderr.take().expect("stderr was asked to be a pipe");
        let input = InputPipe::open(stdin.expect("stdin was asked to be a pipe").into_owned_fd()?)?;
        let echo_name = launch.log_stderr.then(|| paths.name());
        let stderr_task = tokio::task::spawn_local(copy_stderr(stderr, paths.stderr.clone(), echo_name));

        // The exit of a machine is judged by its responses and its log, so both are read before it is reported.
        let readers = responses.map_or_else(Vec::new, |responses| vec![responses, stderr_task]);
        let output = Rc::new(OutputPipe::of(stdout.expect("stdout was asked to be a pipe"))?);
        let forwarder = OutputForwarder { node: paths.node, output: Rc::clone(&output), events };
        tokio::task::spawn_local(watch_process(child, family, forwarder, readers));
        Ok(Self { pid, output, input, control })
    }

    /// Queues a request for the machine; `false` if that failed.
    #[must_use]
    pub(super) fn request(&self, request: &Request) -> bool {
        self.control.as_ref().is_some_and(|control| control.send(control::line(request)))
    }
}

fn command(launch: &Launch) -> Command {
    let mut command = Command::new(&launch.program);
    command.args(&launch.arguments);
    command
}

/// Sets the environment, pipes and process group that every node gets.
pub(super) fn configure_node(command: &mut Command, launch: &Launch, paths: &NodePaths) {
    // An absolute path, which works after a change of directory too.
    let mut data = std::path::absolute(&paths.data).unwrap_or_else(|_| paths.data.clone());
    if launch.real.is_some()
        && let Some(logs) = data.parent()
    {
        // Inside a machine, the parent folder (`logs`) may have a short alias that is safe in configuration files.
        data = seen_inside(logs, &data);
    }
    command.envs(&launch.environment).env("TEMBLOR_DATA_DIR", data);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());

    // A new process group: a kill reaches the node's children, and a terminal's Ctrl-C does not reach the node.
    command.process_group(0).kill_on_drop(true);
    // temblor's reaper process kills leftover nodes. This covers the case that the reaper is killed along with us.
    end_with_parent(command.as_std_mut());
}

/// Serves the harness's end of a machine's control channel. Returns the queue for its requests, and the task that
/// reads.
fn connect(
    channel: Channel,
    node: usize,
    events: mpsc::Sender<ControllerEvent>,
) -> io::Result<(InputPipe, JoinHandle<()>)> {
    let control = InputPipe::open(channel.output)?;
    let mut lines = BufReader::new(pipe::Receiver::from_owned_fd(channel.input)?).lines();
    let responses = tokio::task::spawn_local(async move {
        while let Ok(Some(line)) = lines.next_line().await {
            // A kill may have cut the line short, and there is no receiver after the end of the run.
            if let Ok(response) = serde_json::from_str(&line) {
                let _ = events.send(ControllerEvent::Responded { node, response }).await;
            }
        }
    });
    Ok((control, responses))
}

/// Echoes a node's stderr to the terminal, line by line.
struct Echo {
    /// The node's name, which precedes each line.
    name: String,
    /// The incomplete last line.
    line: Vec<u8>,
}

impl Echo {
    fn write(&mut self, bytes: &[u8]) {
        let name = &self.name;
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(piece);
            if piece.ends_with(b"\n") || self.line.len() > SHOWN_MAX {
                let line = String::from_utf8_lossy(&self.line);
                note(&format!("{name}: {}", line.trim_end()));
                self.line.clear();
            }
        }
    }
}

/// Copies the node's log to a file, up to a limit. It continues reading after that, so that the node never blocks.
async fn copy_stderr(mut stderr: ChildStderr, path: PathBuf, echo_as: Option<String>) {
    use std::io::Write as _;
    let mut file = std::fs::File::options().append(true).create(true).open(&path);
    let mut echo = echo_as.map(|name| Echo { name, line: Vec::new() });
    let mut buffer = vec![0; 16 << 10];
    let mut written = 0_u64;
    let mut dropped = 0_u64;

    while let Ok(count @ 1..) = stderr.read(&mut buffer).await {
        if let Some(echo) = &mut echo {
            echo.write(&buffer[..count]);
        }
        if written + count as u64 > LOG_MAX {
            dropped += count as u64;
        } else if let Ok(file) = &mut file {
            // If writing a log fails (a full disk), only the log is lost, not the run; the history reports its own
            // errors.
            let _ = file.write_all(&buffer[..count]);
            written += count as u64;
        }
    }

    if dropped > 0
        && let Ok(file) = &mut file
    {
        let _ = writeln!(file, "[{dropped} more bytes omitted from this log]");
    }
}

/// Forwards the output of one incarnation to the controller.
struct OutputForwarder {
    node: usize,
    output: Rc<OutputPipe>,
    events: mpsc::Sender<ControllerEvent>,
}

/// Reads the output to its end, waits for the process, ends its leftover children, and reports output and end in this
/// order.
async fn watch_process(mut child: Child, family: Family, forwarder: OutputForwarder, readers: Vec<JoinHandle<()>>) {
    let (exit_sender, exited) = oneshot::channel();
    let wait = async {
        let status = child.wait().await;
        // Kill the leftover descendants, so that none of them is still running in the node's next incarnation.
        signals::kill_leftovers(family).await;
        let _ = exit_sender.send(());
        status
    };

    let ((), status) = tokio::join!(read(&forwarder, exited), wait);
    for reader in readers {
        let _ = tokio::time::timeout(LINGER, reader).await;
    }

    let status = status.unwrap_or_else(|_| ExitStatus::from_raw(0));
    // The receiver only disappears at the end of the run.
    let _ = forwarder.events.send(ControllerEvent::Exited { node: forwarder.node, status }).await;
}

/// Forwards stdout until it closes, a line is too long, or the process has been gone for [`LINGER`].
async fn read(forwarder: &OutputForwarder, exited: oneshot::Receiver<()>) {
    let OutputForwarder { node, output, events } = forwarder;
    let node = *node;
    let linger = async {
        let _ = exited.await;
        tokio::time::sleep(LINGER).await;
    };
    tokio::pin!(linger);

    let mut lines = Vec::with_capacity(64 << 10);
    loop {
        let count = tokio::select! {
            biased;
            count = output.read(&mut lines) => count,
            () = &mut linger => 0,
        };
        let searched = lines.len() - count;
        if count == 0 || !forward_lines(&mut lines, searched, node, events).await {
            break;
        }

        // If the node misbehaves while this is set, the user gets a hint that its last line lacks a newline.
        output.is_unended.set((1..=LINE_MAX).contains(&lines.len()));
        if lines.len() > LINE_MAX {
            let _ = events.send(ControllerEvent::Flood { node, bytes: lines.len() as u64 }).await;
            return;
        }
    }

    if !lines.is_empty() {
        let _ = events.send(ControllerEvent::Torn { node, line: lines }).await;
    }
}

/// Forwards the complete lines at the front of `lines`, if any; `false` if there is no receiver any more. The first
/// `searched` bytes have no LF and are skipped, because a line may arrive in many pieces.
async fn forward_lines(
    lines: &mut Vec<u8>,
    searched: usize,
    node: usize,
    events: &mpsc::Sender<ControllerEvent>,
) -> bool {
    let Some(end) = memchr::memrchr(b'\n', &lines[searched..]).map(|at| searched + at) else {
        lines.reserve(64 << 10);
        return true;
    };

    let mut rest = Vec::with_capacity(64 << 10);
    rest.extend_from_slice(&lines[end + 1..]);
    let mut complete = std::mem::replace(lines, rest);
    complete.truncate(end + 1);
    events.send(ControllerEvent::Output { node, lines: complete }).await.is_ok()
}
