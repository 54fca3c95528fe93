//! Runs a launcher or a suite once with its servers in place, so that `temblor new system` can describe them.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use temblor_checkers::status::ProcessStatus;
use tokio::time::timeout;

use super::process::{LauncherProcess, hint};
use crate::host::clock::RunClock;
use crate::host::exit::usage;
use crate::testbed::images::remove;
use crate::testbed::launcher::suite::{PrivateCopy, SuiteSpec};
use crate::testbed::launcher::{Activity, LauncherSpec, Listener, Report, View, Workspace, machine_spec};
use crate::testbed::machines::{MachineNetwork, SwitchSettings};

/// How long nothing new may happen before the survey ends, if the launcher only waits.
const IDLE_WHILE_WAITING: Duration = Duration::from_secs(2);
/// The same time for a launcher that sleeps or polls.
const IDLE_WHILE_BUSY: Duration = Duration::from_secs(15);
/// The time limit of a survey, which may include a build.
const LIMIT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a launcher has started.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// The programs that listen on a port.
    pub listeners: Vec<Listener>,
    pub has_exited: bool,
    /// The time until the launcher's last new command or port.
    pub time: Duration,
}

/// What a suite has started.
#[derive(Debug)]
pub(crate) struct SuiteSurvey {
    /// The servers of each pattern.
    pub servers: Vec<SuiteServers>,
    pub time: Duration,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct SuiteServers {
    /// How often the suite has started such a server.
    pub starts: usize,
    /// The most servers that ran at once.
    pub most: usize,
    /// The arguments of the last of those servers.
    pub example: Vec<String>,
    /// The position of a pattern in [`DataFolder::USUAL`](crate::testbed::launcher::DataFolder::USUAL).
    pub data_folder: Option<usize>,
}

/// Runs the command in `folder`, on a machine whose files go to `logs`. Call this within a `LocalSet`.
pub(crate) async fn survey(command: Vec<String>, folder: &Path, logs: &Path, path: String) -> Result<Survey> {
    let network = open_network(logs)?;
    let workspace = Workspace::create(logs, folder).map_err(|error| usage(format!("{error:#}")))?;

    let view = View { logs: logs.to_owned(), roots: workspace.roots.clone(), kept: Vec::new(), copy: None };
    let job = LauncherSpec { command, folder: folder.to_owned(), patterns: Vec::new(), view };
    let machine_spec = job.machine_spec(BTreeMap::from([("PATH".to_owned(), path)]))?;
    let mut process = LauncherProcess::start(&machine_spec, network.begin_incarnation(0)?, Vec::new())?;

    let watched = watch_launcher(&mut process).await;
    process.end().await;
    watched.map_err(|what| failure(&process, &what))
}

/// Runs a suite to its end in the current folder, and counts the servers with each pattern. Call this within a
/// `LocalSet`.
pub(crate) async fn survey_suite(
    command: Vec<String>,
    patterns: &[String],
    logs: &Path,
    path: String,
) -> Result<SuiteSurvey> {
    let network = open_network(logs)?;
    let private_copy = Some(PrivateCopy { logs: logs.to_owned(), kept: Vec::new() });
    let job =
        SuiteSpec { patterns: patterns.iter().map(|text| (text.clone(), None)).collect(), socket: None, private_copy };
    let machine_spec =
        machine_spec(logs.to_owned(), job.command(command)?, BTreeMap::from([("PATH".to_owned(), path)]));
    let mut process = LauncherProcess::start(&machine_spec, network.begin_incarnation(0)?, Vec::new())?;

    let begun = Instant::now();
    let mut servers = vec![SuiteServers::default(); patterns.len()];
    while let Ok(reports) = process.reports().await {
        for report in reports {
            let Report::Server { pattern, running, arguments, data_folder } = report else { continue };
            let counts = &mut servers[pattern];
            counts.starts += 1;
            if running > counts.most {
                counts.most = running;
                counts.example = arguments;
            }
            counts.data_folder = counts.data_folder.into_iter().chain(data_folder).min();
        }
    }
    remove(&Workspace::folder_in(logs))?;

    match servers.iter().position(|counts| counts.starts == 0) {
        Some(missing) => Err(failure(&process, &format!("the suite started no `{}`", patterns[missing]))),
        None => Ok(SuiteSurvey { servers, time: begun.elapsed() }),
    }
}

fn open_network(logs: &Path) -> Result<MachineNetwork> {
    let trace = std::fs::File::create(logs.join("messages.jsonl"))?;
    let settings = SwitchSettings { names: vec!["n1".to_owned()], seed: 0, clock: RunClock::start(), trace };
    MachineNetwork::open(settings).map_err(|refusal| usage(refusal.remedied().to_string()))
}

/// An error with the last lines of the surveyed command.
fn failure(process: &LauncherProcess, what: &str) -> anyhow::Error {
    let lines = process.last_lines();
    let quoted: String = lines.iter().map(|line| format!("\n   | {line}")).collect();
    let hint = hint(&lines, false).map_or(String::new(), |hint| format!("\n{hint}"));
    usage(if lines.is_empty() {
        format!("{what}, and wrote nothing")
    } else {
        format!("{what}; its last lines:{quoted}{hint}")
    })
}

/// Collects the launcher's listening programs, until nothing new has happened for a while.
async fn watch_launcher(process: &mut LauncherProcess) -> Result<Survey, String> {
    let begun = Instant::now();
    let mut survey = Survey::default();
    let mut activity = Activity::Running;
    let mut waiting_since = begun;
    while begun.elapsed() < LIMIT {
        let reports = timeout(POLL_INTERVAL, process.reports()).await.unwrap_or(Ok(Vec::new()));
        for report in reports.map_err(|error| error.to_string())? {
            match report {
                Report::Activity { activity: now, .. } => (activity, waiting_since) = (now, Instant::now()),
                Report::Ended(status) if ProcessStatus::parse(&status).is_success() => survey.has_exited = true,
                Report::Ended(status) => return Err(format!("the launcher exited ({status})")),
                Report::Listeners(listeners) => (survey.listeners, survey.time) = (listeners, begun.elapsed()),
                Report::NewCommand | Report::Server { .. } => survey.time = begun.elapsed(),
            }
        }

        let unchanged_for = begun.elapsed() - survey.time;
        let is_waiting =
            activity >= Activity::Waiting && unchanged_for.min(waiting_since.elapsed()) >= IDLE_WHILE_WAITING;
        let has_listeners = !survey.listeners.is_empty();
        // A build runs for a long time without a new command.
        let is_stalled = unchanged_for >= IDLE_WHILE_BUSY && (has_listeners || activity != Activity::Running);
        if is_stalled || is_waiting && (has_listeners || activity == Activity::Gone) {
            break;
        }
    }
    if survey.listeners.is_empty() {
        Err("the launcher started no program that listens on a port".to_owned())
    } else {
        Ok(survey)
    }
}
