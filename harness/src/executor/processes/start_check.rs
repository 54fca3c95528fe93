//! Checks that a node program works on this host, without a run: starts a single node, waits for its reply to `init`,
//! pauses and resumes it, and kills it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use nix::unistd::Pid;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::child::{NodePaths, NodeProcess};
use super::events::ControllerEvent;
use super::signals::{self, ExpectedState};
use super::status_text;
use crate::run::envelope::{self, CONTROLLER, Extensions, Init, OBSERVE, Transport};
use crate::store::logs::last_lines;
use crate::systems::launch::Launch;

/// The name of the only node.
const NODE: &str = "n1";
/// The longest time for each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// The results of a start check; each `Err` describes the problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StartCheck {
    /// The time from the start of the process until its reply to `init`.
    pub answered: Result<Duration, String>,
    /// The time until the kernel reported that the process had stopped after SIGSTOP, and continued after SIGCONT.
    pub stopped: Result<(Duration, Duration), String>,
}

/// Starts and ends a node, whose files go to `folder`. Call this in a `LocalSet`.
pub(crate) async fn check_start(launch: &Launch, folder: &Path) -> StartCheck {
    let begun = Instant::now();
    let (sender, mut events) = mpsc::channel(super::EVENTS_MAX);
    let stderr = folder.join(format!("{NODE}.stderr"));
    let paths = NodePaths { node: 0, data: folder.join(NODE), stderr: stderr.clone() };
    // `None`: the process runs without a sandbox.
    let process = match NodeProcess::start(launch, &paths, None, sender) {
        Ok(process) => process,
        Err(error) => {
            let answered = Err(format!("{} cannot be started: {error}", launch.program.display()));
            return StartCheck { answered, stopped: Err("no process found to stop".to_owned()) };
        }
    };

    let answered = initialize(&process, &mut events).await.map(|()| begun.elapsed());
    let answered = answered.map_err(|reason| with_log(reason, &stderr));
    let stopped = pause_and_resume(process.pid).await;

    // A process that has ended needs no signal.
    let _ = signals::send(process.pid, Signal::SIGKILL);
    let gone = async { while !matches!(events.recv().await, None | Some(ControllerEvent::Exited { .. })) {} };
    let _ = timeout(STEP_TIMEOUT, gone).await;
    StartCheck { answered, stopped }
}

/// Sends `init` and waits for the reply.
async fn initialize(process: &NodeProcess, events: &mut mpsc::Receiver<ControllerEvent>) -> Result<(), String> {
    let transport = Transport { listen: "127.0.0.1:0", peers: BTreeMap::new(), framing: None };
    let extensions = Extensions { incarnation: 1, seed: 1, observe: OBSERVE, transport };
    let init =
        Init { r#type: "init", msg_id: 1, node_id: NODE, node_ids: &[NODE.to_owned()], extensions: Some(extensions) };
    if !process.input.send(envelope::line(CONTROLLER, NODE, &init)) {
        return Err("it did not accept a request".to_owned());
    }
    let reply = timeout(STEP_TIMEOUT, await_init_reply(events)).await;
    reply.unwrap_or_else(|_| Err("it did not answer init within 10 s".to_owned()))
}

async fn await_init_reply(events: &mut mpsc::Receiver<ControllerEvent>) -> Result<(), String> {
    loop {
        match events.recv().await {
            Some(ControllerEvent::Output { lines, .. }) => {
                if let Some(answer) = lines.split(|byte| *byte == b'\n').find_map(reply) {
                    return answer;
                }
            }
            Some(ControllerEvent::Exited { status, .. }) => {
                return Err(format!("it exited with {}", status_text(status)));
            }
            Some(_) => {}
            None => return Err("failed to read its output".to_owned()),
        }
    }
}

/// Whether a line accepts or refuses `init`; `None` if it is no reply to `init`.
fn reply(line: &[u8]) -> Option<Result<(), String>> {
    let (_, body) = envelope::read(line).ok()?;
    if body.in_reply_to != Some(1) {
        return None;
    }
    match body.kind.as_ref() {
        "init_ok" => Some(Ok(())),
        kind => Some(Err(format!("it answered init with {kind}"))),
    }
}

/// Stops and continues the process, like a pause.
async fn pause_and_resume(pid: Pid) -> Result<(Duration, Duration), String> {
    let stop = signalled(pid, Signal::SIGSTOP, ExpectedState::Stopped).await?;
    Ok((stop, signalled(pid, Signal::SIGCONT, ExpectedState::Continued).await?))
}

/// Sends a signal, and returns how long the kernel took to report the change.
async fn signalled(pid: Pid, signal: Signal, change: ExpectedState) -> Result<Duration, String> {
    let begun = Instant::now();
    signals::send(pid, signal).map_err(|error| format!("failed to send {signal}: {error}"))?;
    if signals::await_state(pid, change).await {
        return Ok(begun.elapsed());
    }
    Err(format!("after {signal} the kernel does not report that the process has {}", change_name(change)))
}

fn change_name(change: ExpectedState) -> &'static str {
    match change {
        ExpectedState::Stopped => "stopped",
        ExpectedState::Continued => "continued",
    }
}

/// A reason, and the last line of the node's log if there is one.
fn with_log(reason: String, stderr: &Path) -> String {
    match last_lines(stderr, 1).pop() {
        Some(line) => format!("{reason}; its log ends with: {line}"),
        None => reason,
    }
}
