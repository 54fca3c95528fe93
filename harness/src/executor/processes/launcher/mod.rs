//! Runs a description's launcher, and starts a node for each server that it starts ([`crate::testbed::launcher`]).
//!
//! This happens before the conductor begins. The launcher may stop and start its servers as it likes, and no node gets
//! `init` until it is done. To the conductor, the nodes then merely start very quickly.
//!
//! The launcher starts a stand-in for each server, which connects to the controller and asks for a node. `run_launcher`
//! serves those requests, with its state in a [`Launch`]. What the rest of the run needs stays in the executor's
//! `launched`.

pub(super) mod assignments;
mod ending;
mod process;
mod progress;
mod stand_ins;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf, absolute};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail};
use temblor_checkers::status::{ProcessStatus, crash_signal};

use super::events::ControllerEvent;
use super::processor::has_active_process;
use super::{Network, ProcessExecutor, status_text};
use crate::host::text::{abridged, quoted};
use crate::run::inputs::Input;
use crate::store::logs::last_lines;
use crate::systems::daemons::{LaunchedServer, MemberView, RealSystem};
use crate::testbed::disk::served::Protection;
use crate::testbed::launcher::{Match, Reply, Request, ServerCommand, Workspace};
use crate::testbed::machines::MachineNetwork;
use crate::testbed::machines::control::{self, Response};
use crate::testbed::machines::sockets::{OpenSocket, open_sockets};
use assignments::{Assignments, Refusal, key_of};
use process::{LauncherProcess, hint};
use progress::{LaunchStatus, Progress, ServerStatus};
use stand_ins::{StandInEvent, StandIns};
pub(crate) use survey::{SuiteServers, Survey, survey, survey_suite};

/// How often the launcher's progress is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The most characters of a command in a message.
const COMMAND_MAX: usize = 120;

/// What a run keeps of its launcher.
#[derive(Default)]
pub(super) struct Launched {
    /// The launcher's machine. It keeps running, because its other programs may serve too.
    process: Option<LauncherProcess>,
    /// The command and the files of each node's server, for its restarts.
    servers: BTreeMap<usize, LaunchedServer>,
    /// The nodes that run, but that the conductor has yet to start.
    pub unannounced: BTreeSet<usize>,
    /// The events of those nodes so far, which the conductor gets once it has started them.
    pub deferred: Vec<ControllerEvent>,
    /// What had been written to the workspace when the launcher was done.
    written: BTreeMap<PathBuf, u64>,
    /// The launcher's private copy of the project.
    workspace: Option<Workspace>,
}

/// A launch that is under way.
struct Launch<'a> {
    real: &'a RealSystem,
    network: std::rc::Rc<MachineNetwork>,
    logs: PathBuf,
    /// The connections to the stand-ins.
    stand_ins: StandIns,
    /// Which server runs on which node.
    assignments: Assignments,
    /// Decides when the launcher is done.
    progress: Progress,
    /// The servers that wait for a node, each with its stand-in.
    unassigned: Vec<(usize, Match, ServerCommand)>,
}

impl Launched {
    /// The conductor's view of the members, with the servers of the launcher.
    pub(crate) fn with_servers(&self, view: &MemberView) -> MemberView {
        MemberView { launched: self.servers.clone(), ..view.clone() }
    }
}

impl<'a> ProcessExecutor<'a> {
    /// Runs the launcher until it is done, if there is one. Returns whether the run can begin; otherwise it is over.
    pub(super) async fn launch(&mut self) -> bool {
        let Some(real) = self.setup.launch.real.as_deref().filter(|real| real.has_launcher()) else { return true };
        let interrupts = self.setup.interrupts;
        let launched = tokio::select! {
            launched = self.run_launcher(real) => launched,
            () = interrupts.beyond(0) => {
                self.conductor.apply(self.clock.now_ns(), Input::Interrupt(interrupts.name()));
                self.conductor.apply(self.clock.now_ns(), Input::Abort);
                return false;
            }
        };

        // After a failure, end the launcher, and quote its output and that of the servers that have exited.
        if let Err(error) = &launched {
            if let Some(process) = &mut self.launched.process {
                process.end().await;
                self.failure_notes.extend(process.output_notes());
                let exited = self.misbehaviours.iter().map(|(node, _)| &self.setup.plan.nodes[*node]);
                let logs = exited.flat_map(|name| real.server_logs(name, &self.setup.folder.file("nodes")));
                let lines = Vec::from_iter(logs.flat_map(|log| last_lines(&log, 8)).chain(process.last_lines()));
                self.failure_notes.extend(hint(&lines, !self.launched.servers.is_empty()).map(str::to_owned));
            }
            self.report(Input::LaunchFailed(format!("{error:#}")));
        }
        launched.is_ok()
    }

    /// Handles the launcher's reports, its stand-ins and the events of its servers, until it is done or has failed.
    async fn run_launcher(&mut self, real: &'a RealSystem) -> Result<()> {
        let mut launch = self.start_launcher(real)?;
        loop {
            let process = self.launched.process.as_mut().expect("it has been started");
            tokio::select! {
                reports = process.reports() => {
                    reports?.into_iter().for_each(|report| launch.progress.handle_report(report));
                }
                event = launch.stand_ins.next() => self.handle_stand_in(&mut launch, event),
                Some(event) = self.events.recv() => self.handle_early_event(&mut launch, event)?,
                // An interval could always be due on a busy host, and would then starve the tasks that read the events.
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            self.release_background_servers(&mut launch);
            self.start_unassigned_servers(&mut launch)?;

            let servers = self.state_of_servers(&launch);
            match launch.progress.status_at(servers, Instant::now(), || self.are_all_serving(&launch.network)) {
                LaunchStatus::Open => {}
                LaunchStatus::Done => return self.end_launch(&launch),
                LaunchStatus::Failed(what) => bail!("the launcher {what}{}", self.explain_missing(&launch)),
            }
        }
    }

    /// Creates the launcher's workspace and network, and starts its machine.
    fn start_launcher(&mut self, real: &'a RealSystem) -> Result<Launch<'a>> {
        let Network::Packets(network) = &self.network else { unreachable!("real systems run on machines") };
        let names = &self.setup.plan.nodes;
        let logs = absolute(self.setup.folder.file("nodes"))?;
        let workspace = self.launched.workspace.insert(Workspace::create(&logs, &real.launcher_folder()?)?);

        let namespace = network.plug_in_launcher().context("failed to connect the launcher's machine")?;
        let stand_ins = StandIns::listen(&namespace).context("failed to listen for the launcher's servers")?;
        let machine_spec = real.launcher_spec(names, &logs, &workspace.roots)?;
        self.launched.process = Some(LauncherProcess::start(&machine_spec, namespace, real.unset())?);

        let (wait, limit) = real.launcher_times();
        let limit = limit.max(Duration::from_micros(self.setup.init_timeout_us));
        Ok(Launch {
            real,
            network: network.clone(),
            logs,
            stand_ins,
            assignments: Assignments::new(real.server_patterns(names)),
            progress: Progress::new(wait, limit, Instant::now()),
            unassigned: Vec::new(),
        })
    }

    /// Handles a stand-in that asks for a node, passes on a signal, or has ended.
    fn handle_stand_in(&mut self, launch: &mut Launch<'_>, (stand_in, event): (usize, StandInEvent)) {
        let node = launch.assignments.node_of(stand_in);
        match (event, node) {
            (StandInEvent::Request(Request::Start(matched, command)), _) => {
                launch.progress.note_stand_in(Instant::now());
                launch.unassigned.push((stand_in, launch.assignments.numbered(matched, &command), *command));
            }
            (StandInEvent::Request(Request::Signal(signal)), Some(node)) => {
                let daemon = launch.assignments.note_signal(node).to_owned();
                // A machine that takes no requests has ended.
                let _ = self.node_handles[node].request(&control::Request::Signal { daemon, signal });
            }
            (StandInEvent::Closed, Some(node)) => {
                launch.assignments.note_signal(node);
                self.kill(node);
            }
            // A server that has no node yet has no handler for a signal either.
            (StandInEvent::Request(Request::Signal(signal)), None) => {
                launch.unassigned.retain(|(waiting, ..)| *waiting != stand_in);
                launch.stand_ins.reply(stand_in, &Reply::Ended(format!("signal {signal}")));
            }
            (StandInEvent::Closed, None) => launch.unassigned.retain(|(waiting, ..)| *waiting != stand_in),
        }
    }

    /// Gives the waiting servers their nodes.
    fn start_unassigned_servers(&mut self, launch: &mut Launch<'_>) -> Result<()> {
        // Servers that start together arrive in any order. A replay needs each on the same node again, so they are
        // sorted.
        launch.unassigned.sort_by_cached_key(|(.., command)| key_of(command));
        let have_all_arrived = launch.progress.have_all_servers_arrived(Instant::now())
            || launch.unassigned.len() >= launch.assignments.vacant().len();

        for (stand_in, matched, command) in std::mem::take(&mut launch.unassigned) {
            if !have_all_arrived && launch.assignments.has_choice(matched) {
                launch.unassigned.push((stand_in, matched, command));
                continue;
            }
            match launch.assignments.assign(stand_in, matched, &command) {
                Ok(node) => self.start_server(launch, stand_in, node, command)?,
                // A server that the launcher has just stopped may still be on its way out.
                Err(Refusal::Taken) if launch.progress.may_still_free_a_node(Instant::now()) => {
                    launch.unassigned.push((stand_in, matched, command));
                }
                Err(refusal) => {
                    let why = launch.assignments.explain(
                        matched,
                        refusal,
                        launch.unassigned_like(matched),
                        &self.setup.plan.nodes,
                    );
                    bail!("the launcher started `{}`, but {why}", shown_command(&command));
                }
            }
        }
        Ok(())
    }

    /// Starts a server's command on the node that it has been assigned.
    fn start_server(
        &mut self,
        launch: &mut Launch<'_>,
        stand_in: usize,
        node: usize,
        command: ServerCommand,
    ) -> Result<()> {
        let name = &self.setup.plan.nodes[node];
        let failed = || format!("failed to start the server of {name}");
        let workspace = self.launched.workspace.as_ref().expect("the launcher has one");
        let server = launch.real.launched(name, command, workspace).with_context(failed)?;
        if let Some(earlier) = self.launched.servers.get(&node) {
            self.update_files(&launch.logs, node, &server, earlier).with_context(failed)?;
        }
        self.launched.servers.insert(node, server);

        // The stand-in echoes the server's logs from their present ends, as if they were its own output.
        let logs = launch.real.server_logs(name, &launch.logs);
        let ends = logs.map(|log| (log.metadata().map_or(0, |facts| facts.len()), log));
        launch.stand_ins.reply(stand_in, &Reply::Logs(ends.map(|(end, log)| (log, end)).into()));
        self.start_process(node).with_context(failed)?;
        self.launched.unannounced.insert(node);
        Ok(())
    }

    /// Gives a node that the launcher starts again the files that the launcher has changed since.
    fn update_files(&self, logs: &Path, node: usize, server: &LaunchedServer, earlier: &LaunchedServer) -> Result<()> {
        let data = logs.join(&self.setup.plan.nodes[node]);
        server.files.copy(logs, &data, &earlier.files)?;
        if let Some(disk) = self.disks.of(node) {
            disk.import(&data, Protection::UntilWritten)?;
        }
        Ok(())
    }

    /// Ends the stand-ins of the servers that have gone into the background.
    fn release_background_servers(&self, launch: &mut Launch<'_>) {
        for node in &self.launched.unannounced {
            let marker = Workspace::background_marker(&launch.logs, &self.setup.plan.nodes[*node]);
            if std::fs::remove_file(marker).is_ok()
                && let Some(stand_in) = launch.assignments.release_stand_in(*node)
            {
                launch.stand_ins.reply(stand_in, &Reply::Ended("code 0".to_owned()));
                launch.progress.note_change(Instant::now());
            }
        }
    }

    /// Handles an event of a node that the conductor doesn't know of yet.
    fn handle_early_event(&mut self, launch: &mut Launch<'_>, event: ControllerEvent) -> Result<()> {
        match event {
            ControllerEvent::Responded { node, response: Response::Ended { daemon, status, .. } } => {
                self.node_handles[node].ended_daemon = Some((daemon, status));
            }
            ControllerEvent::Exited { node, status } => self.handle_early_exit(launch, node, &status_text(status))?,
            event => self.launched.deferred.push(event),
        }
        Ok(())
    }

    /// Reports the exit of a server to the launcher, which may have wanted it. A crash fails the launch.
    fn handle_early_exit(&mut self, launch: &mut Launch<'_>, node: usize, machine_status: &str) -> Result<()> {
        self.launched.unannounced.remove(&node);
        self.launched.deferred.retain(|event| event.node() != Some(node));
        self.disks.of(node).inspect(|disk| disk.end_incarnation());
        let handle = &mut self.node_handles[node];
        handle.process = None;

        // Only the server itself may end, and not by a crash.
        let ended = handle.ended_daemon.take();
        let is_server =
            handle.is_killed || ended.as_ref().is_some_and(|(daemon, _)| daemon == launch.assignments.process_of(node));
        let status = ended.map_or(machine_status.to_owned(), |(_, status)| status);
        if !is_server || crash_signal(&status).is_some() {
            self.misbehaviours.push((node, format!("exited by itself ({status})")));
            return Err(anyhow!("{} exited during the start ({status})", self.setup.plan.nodes[node]));
        }

        if let Some(stand_in) = launch.assignments.release_stand_in(node) {
            launch.stand_ins.reply(stand_in, &Reply::Ended(status.clone()));
        }
        launch.assignments.vacate(node, status);
        launch.progress.note_change(Instant::now());
        Ok(())
    }

    fn state_of_servers(&self, launch: &Launch<'_>) -> ServerStatus {
        let vacant = launch.assignments.vacant();
        let has_failed = |node: &usize| {
            launch.assignments.unforced_exit(*node).is_some_and(|status| !ProcessStatus::parse(status).is_success())
        };
        match vacant.is_empty() {
            _ if !launch.unassigned.is_empty() => ServerStatus::Pending,
            true => ServerStatus::AllRunning,
            false if vacant.iter().any(has_failed) => ServerStatus::Failed,
            false => ServerStatus::Missing,
        }
    }

    /// Whether each server listens, and waits for requests.
    fn are_all_serving(&self, network: &MachineNetwork) -> bool {
        let processes = self.node_handles.iter().filter_map(|handle| handle.process.as_ref());
        if has_active_process(&Vec::from_iter(processes.map(|process| process.pid))) {
            return false;
        }
        self.launched
            .unannounced
            .iter()
            .all(|node| network.within(*node, || Ok(open_sockets().iter().any(OpenSocket::serves))).unwrap_or(false))
    }
}

impl Launch<'_> {
    /// How many more servers with this pattern wait for a node.
    fn unassigned_like(&self, matched: Match) -> usize {
        self.unassigned.iter().filter(|(_, other, _)| other.pattern == matched.pattern).count()
    }
}

fn shown_command(command: &ServerCommand) -> String {
    abridged(&Vec::from_iter(command.arguments.iter().map(|word| quoted(word))).join(" "), COMMAND_MAX)
}
