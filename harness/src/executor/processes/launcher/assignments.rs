//! Decides which node gets each server of a launcher or a suite. It does no I/O.
//!
//! A launcher or a suite starts stand-ins in place of its servers. Each asks for a node with a [`Match`]: the pattern
//! that its command fits, and perhaps a number from that command. A pattern has a fixed list of nodes.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::host::text::{counted, listed};
use crate::systems::daemons::ServerPattern;
use crate::testbed::launcher::{Match, ServerCommand};

/// Identifies a server by its arguments, working directory and environment. The path of its program may be random.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ServerKey {
    arguments: Vec<String>,
    folder: PathBuf,
    environment: BTreeMap<String, String>,
}

/// Which server runs on which node.
pub(in crate::executor::processes) struct Assignments {
    /// The description's patterns for servers, each with its nodes.
    patterns: Vec<ServerPattern>,
    /// The assignment of each node.
    assignments: BTreeMap<usize, Assignment>,
    /// The nodes whose servers have exited without a signal from the launcher, the earliest first.
    exits: Vec<(usize, String)>,
}

/// The state of one node.
#[derive(Default)]
struct Assignment {
    /// The position of the node's pattern.
    pattern: usize,
    /// The command of the node's last server.
    command: Option<ServerKey>,
    is_running: bool,
    /// The server's stand-in; `None` once the server has gone into the background.
    stand_in: Option<usize>,
    /// Whether the launcher has signalled the server, so that its exit is intended.
    is_signalled: bool,
}

/// Why a server gets no node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::executor::processes) enum Refusal {
    /// The server's `<number>` is that of no node.
    Number,
    /// All nodes that could take the server have one already.
    Taken,
}

impl Assignments {
    pub(crate) fn new(patterns: Vec<ServerPattern>) -> Self {
        let mut assignments = BTreeMap::new();
        for (position, pattern) in patterns.iter().enumerate() {
            assignments.extend(
                pattern.nodes.iter().map(|node| (*node, Assignment { pattern: position, ..Assignment::default() })),
            );
        }
        Self { patterns, assignments, exits: Vec::new() }
    }

    /// Completes a match with the number of the node whose port is in `$PORT`, as in most Procfiles.
    pub(crate) fn numbered(&self, matched: Match, command: &ServerCommand) -> Match {
        let port = command.environment.get("PORT").and_then(|port| port.parse::<u16>().ok());
        let ports = &self.patterns[matched.pattern].ports;
        let mut owners = (1..).zip(ports).filter(|(_, node_port)| Some(**node_port) == port).map(|(number, _)| number);
        let only_owner = match (owners.next(), owners.next()) {
            (Some(number), None) => Some(number),
            _ => None,
        };
        Match { number: matched.number.or(only_owner), ..matched }
    }

    /// Each node with its entry in `ports`.
    pub(crate) fn ports(&self) -> impl Iterator<Item = (usize, u16)> {
        self.patterns.iter().flat_map(|pattern| pattern.nodes.iter().copied().zip(pattern.ports.iter().copied()))
    }

    /// Whether several nodes could take a server with this match.
    pub(crate) fn has_choice(&self, matched: Match) -> bool {
        matched.number.is_none() && self.patterns[matched.pattern].nodes.len() > 1
    }

    /// Takes the node with the server's number, or the one that has run the same command, or the first vacant one.
    pub(crate) fn assign(
        &mut self,
        stand_in: usize,
        matched: Match,
        command: &ServerCommand,
    ) -> Result<usize, Refusal> {
        let nodes = &self.patterns[matched.pattern].nodes;
        let nodes = match matched.number {
            Some(number) => nodes.get(number.wrapping_sub(1)..number).ok_or(Refusal::Number)?,
            None => nodes,
        };
        let command = Some(key_of(command));
        let vacant = nodes.iter().filter(|node| !self.assignments[node].is_running);

        // Prefer a node whose last server had the same arguments, directory and environment (0), then one that differed
        // only in its environment (1), and then any other (2).
        let distance = |node: &&usize| match (&self.assignments[*node].command, &command) {
            (Some(previous), Some(new)) if previous.arguments == new.arguments && previous.folder == new.folder => {
                u8::from(previous.environment != new.environment)
            }
            _ => 2,
        };
        let node = *vacant.min_by_key(distance).ok_or(Refusal::Taken)?;

        let assignment = Assignment {
            pattern: matched.pattern,
            command,
            is_running: true,
            stand_in: Some(stand_in),
            is_signalled: false,
        };
        self.assignments.insert(node, assignment);
        self.exits.retain(|(other, _)| *other != node);
        Ok(node)
    }

    /// The node of the server for which this stand-in runs.
    pub(crate) fn node_of(&self, stand_in: usize) -> Option<usize> {
        self.assignments.iter().find(|(_, assignment)| assignment.stand_in == Some(stand_in)).map(|(node, _)| *node)
    }

    /// The name of the launched process of a node.
    pub(crate) fn process_of(&self, node: usize) -> &str {
        &self.patterns[self.assignments[&node].pattern].process
    }

    /// Records that the launcher has signalled the server of a node. Returns the name of its process.
    pub(crate) fn note_signal(&mut self, node: usize) -> &str {
        self.assignment(node).is_signalled = true;
        self.process_of(node)
    }

    /// Separates a node from its stand-in, and returns that.
    pub(crate) fn release_stand_in(&mut self, node: usize) -> Option<usize> {
        self.assignment(node).stand_in.take()
    }

    /// Frees a node whose server has exited with this status.
    pub(crate) fn vacate(&mut self, node: usize, status: String) {
        self.assignment(node).is_running = false;
        if !self.assignments[&node].is_signalled {
            self.exits.push((node, status));
        }
    }

    /// The nodes without a running server.
    pub(crate) fn vacant(&self) -> Vec<usize> {
        self.assignments.iter().filter(|(_, assignment)| !assignment.is_running).map(|(node, _)| *node).collect()
    }

    /// The status with which the server of a vacant node has exited by itself.
    pub(crate) fn unforced_exit(&self, node: usize) -> Option<&str> {
        self.exits.iter().find(|(other, _)| *other == node).map(|(_, status)| &**status)
    }

    /// The first server that exited by itself: its node and its status.
    pub(crate) fn first_unforced_exit(&self) -> Option<(usize, &str)> {
        self.exits.first().map(|(node, status)| (*node, &**status))
    }

    /// Explains why a server has no node. `others` is how many more servers of its kind wait for one.
    pub(crate) fn explain(&self, matched: Match, refusal: Refusal, others: usize, names: &[String]) -> String {
        let ServerPattern { text, process, nodes, .. } = &self.patterns[matched.pattern];
        let size = counted(nodes.len(), "node", "nodes");
        match (refusal, matched.number) {
            (Refusal::Number, Some(number)) if number == nodes.len() + 1 => {
                format!("{process} has only {size}; set `nodes` to at least {number}")
            }
            (Refusal::Number, _) => format!(
                "<number> in `{text}` must be from 1 to {}; raise `nodes`, or list one pattern for each node",
                nodes.len()
            ),
            (Refusal::Taken, Some(number)) => format!("{} has a server already", names[nodes[number - 1]]),
            (Refusal::Taken, None) => format!(
                "{process} has only {size} for `{text}`; set `nodes` to at least {}, or narrow `started-as`",
                nodes.len() + 1 + others
            ),
        }
    }

    /// Explains which servers the launcher has never started, if any.
    pub(crate) fn explain_vacancies(&self, names: &[String]) -> Option<String> {
        let (_, assignment) = self.assignments.iter().find(|(_, assignment)| assignment.command.is_none())?;
        let ServerPattern { text, nodes, .. } = &self.patterns[assignment.pattern];
        let missing = Vec::from_iter(nodes.iter().filter(|node| self.assignments[node].command.is_none()));
        Some(match nodes.len() - missing.len() {
            0 => format!("none of its commands matched `{text}`"),
            started => format!(
                "it started no `{text}` for {}; if there are only {started}, set `nodes = {started}`",
                listed(missing.iter().map(|node| &*names[**node]))
            ),
        })
    }

    fn assignment(&mut self, node: usize) -> &mut Assignment {
        self.assignments.get_mut(&node).expect("only the launcher's nodes run before the conductor begins")
    }
}

pub(super) fn key_of(command: &ServerCommand) -> ServerKey {
    ServerKey {
        arguments: command.arguments[1..].to_vec(),
        folder: command.folder.clone(),
        environment: command.environment.clone(),
    }
}
