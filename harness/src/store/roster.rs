//! Reads from a history the role of each node, when it was not a member, and which version it ran when.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read};

use memchr::memmem::Finder;
use temblor_checkers::faults::FaultKind;
use temblor_checkers::header::Header;
use temblor_checkers::op::{Event, Kind};

use super::export::moments::Op;

/// What a history says about its nodes. Without a header it says nothing.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    /// In the order of the header.
    pub(crate) nodes: Vec<RosterEntry>,
    /// What the versions `old` and `new` are.
    pub(crate) versions: BTreeMap<String, String>,
}

/// What is known about one node. A replacement with the same name shares its entry.
#[derive(Debug, Default)]
pub(crate) struct RosterEntry {
    pub(crate) name: String,
    /// The position of the node's role among the roles, and its name.
    pub(crate) role: Option<(usize, String)>,
    /// Whether the node's role gets no requests.
    pub(crate) is_backend: bool,
    /// Whether other nodes have a log pattern for deliveries, and this one has none.
    pub(crate) only_sends: bool,
    /// When the node was not a member.
    pub(crate) absences: Vec<Period>,
    /// Each time at which the node began to join, in ns.
    pub(crate) joins: Vec<u64>,
    /// Each version that the node started with, if it differs from the one before, and the time in ns.
    pub(crate) versions: Vec<(u64, String)>,
    /// Whether the node's `leave` may still fail.
    is_leaving: bool,
}

/// A stretch of time, in ns since the run began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Period {
    pub(crate) from: u64,
    /// `None` if it lasted until the end.
    pub(crate) to: Option<u64>,
}

impl Roster {
    /// The nodes at the beginning.
    pub(crate) fn of(header: &Header) -> Self {
        let roles = header.roles.iter().enumerate();
        let roles =
            BTreeMap::from_iter(roles.flat_map(|(at, role)| role.nodes.iter().map(move |name| (name, (at, role)))));
        let entry = |name: &String| RosterEntry {
            name: name.clone(),
            role: roles.get(name).map(|(at, role)| (*at, role.name.clone())),
            is_backend: roles.get(name).is_some_and(|(_, role)| !role.serves),
            absences: Vec::from_iter(header.spares.contains(name).then_some(Period { from: 0, to: None })),
            ..RosterEntry::default()
        };
        Self { nodes: header.nodes.iter().map(entry).collect(), versions: header.versions.clone() }
    }

    /// The nodes of a whole history. Few lines matter, so it parses only those with one of two keywords.
    pub(crate) fn read(header: &Header, history: impl Read) -> io::Result<Self> {
        let mut roster = Self::of(header);
        let words = ["\"membership\"", "\"version\""].map(Finder::new);
        let mut history = BufReader::with_capacity(1 << 18, history);
        let mut line = Vec::new();
        while history.read_until(b'\n', &mut line)? > 0 {
            if words.iter().any(|word| word.find(&line).is_some()) {
                serde_json::from_slice(&line).iter().for_each(|op| roster.record(op));
            }
            line.clear();
        }
        Ok(roster)
    }

    /// Records which nodes only send, from the first op of the history.
    pub(crate) fn with_publishers(mut self, first: Option<&Event>) -> Self {
        if let Some(Event::Other(header)) = first
            && let Some(receivers) = header.value["guarantees"]["logs"]["deliver"].as_array()
        {
            for entry in &mut self.nodes {
                entry.only_sends = receivers.iter().all(|name| *name != entry.name);
            }
        }
        self
    }

    /// Whether a node's role gets no requests.
    pub(crate) fn is_backend(&self, node: usize) -> bool {
        self.nodes.get(node).is_some_and(|entry| entry.is_backend)
    }

    /// The name of a node's role.
    pub(crate) fn role(&self, node: usize) -> Option<&str> {
        Some(&self.nodes.get(node)?.role.as_ref()?.1)
    }

    /// The roles of these nodes; empty if the system has none.
    pub(crate) fn roles(&self, nodes: impl Iterator<Item = usize>) -> Vec<String> {
        nodes.filter_map(|node| self.role(node)).map(str::to_owned).collect()
    }

    /// The key of an order that keeps the nodes of each role together.
    pub(crate) fn sort_key(&self, node: usize) -> (Option<usize>, usize) {
        (self.nodes.get(node).and_then(|entry| Some(entry.role.as_ref()?.0)), node)
    }

    /// All nodes, sorted by [`Self::sort_key`].
    pub(crate) fn by_role(&self) -> Vec<&RosterEntry> {
        let mut nodes = Vec::from_iter(0..self.nodes.len());
        nodes.sort_by_key(|node| self.sort_key(*node));
        nodes.into_iter().map(|node| &self.nodes[node]).collect()
    }

    fn record(&mut self, op: &Op) {
        if let Some((kind, fault)) = op.fault() {
            if let Some(entry) = self.nodes.iter_mut().find(|entry| fault.node.as_ref() == Some(&entry.name)) {
                entry.record_change(fault.kind(), kind, op.time);
            }
        } else if op.f == "start"
            && let Some(entry) = self.nodes.iter_mut().find(|entry| op.process == entry.name)
            && let Some(version) = op.value["version"].as_str()
            && entry.version_at(op.time) != Some(version)
        {
            entry.versions.push((op.time, version.to_owned()));
        }
    }
}

impl RosterEntry {
    /// Records an op of the nemesis about this node.
    fn record_change(&mut self, change: FaultKind, kind: Kind, time: u64) {
        match (change, kind, self.is_out()) {
            (FaultKind::Leave, Kind::Invoke, false) => self.absences.push(Period { from: time, to: None }),
            (FaultKind::Leave, Kind::Fail, true) if self.is_leaving => drop(self.absences.pop()),
            (FaultKind::Join, Kind::Invoke, true) => self.joins.push(time),
            (FaultKind::Join, Kind::Ok, true) => {
                self.absences.iter_mut().for_each(|absence| absence.to = absence.to.or(Some(time)));
            }
            _ => {}
        }

        if change == FaultKind::Leave {
            self.is_leaving = kind == Kind::Invoke && self.absences.last().is_some_and(|last| last.from == time);
        }
    }

    /// Whether the node is not a member in the end.
    pub(crate) fn is_out(&self) -> bool {
        self.absences.last().is_some_and(|last| last.to.is_none())
    }

    /// Whether the node is not a member at this time.
    pub(crate) fn is_non_member_at(&self, time: u64) -> bool {
        self.absences.iter().any(|absence| absence.from <= time && absence.to.is_none_or(|to| time < to))
    }

    /// The version of the node's latest start up to this time.
    pub(crate) fn version_at(&self, time: u64) -> Option<&str> {
        self.versions.iter().rfind(|(since, _)| *since <= time).map(|(_, version)| version.as_str())
    }

    /// When the node ran this version.
    pub(crate) fn periods_of(&self, version: &str) -> Vec<Period> {
        let ends = self.versions.iter().skip(1).map(|(time, _)| Some(*time)).chain([None]);
        let all = self.versions.iter().zip(ends).filter(|((_, name), _)| name == version);
        all.map(|((from, _), to)| Period { from: *from, to }).collect()
    }
}
