//! Queries on a history; each scans the whole list of ops.

use temblor_checkers::header::{Crashes, Header};
use temblor_checkers::op::{Event, Kind, Op, Process};
use temblor_checkers::options::FifoGaps;

use super::requests::{Request, healed, requests};

/// A history up to its `drained` line, and what it is to be judged by.
pub(crate) struct Past<'a> {
    pub header: &'a Header,
    pub ops: &'a [Op],
    pub gaps: FifoGaps,
}

impl<'a> Past<'a> {
    pub(crate) fn new(header: &'a Header, ops: &'a [Op], gaps: FifoGaps) -> Past<'a> {
        let end = ops.iter().position(|op| nemesis(op, "drained", &[Kind::Ok, Kind::Info])).unwrap_or(ops.len());
        Past { header, ops: &ops[..end], gaps }
    }

    pub(crate) fn nodes(&self) -> Vec<u16> {
        (0..self.header.nodes.len() as u16).collect()
    }

    /// All message numbers that occur.
    pub(crate) fn messages(&self) -> Vec<u64> {
        let mut messages: Vec<u64> = self.ops.iter().filter_map(message).collect();
        messages.sort();
        messages.dedup();
        messages
    }

    /// The positions of the ops for which `is` holds.
    pub(crate) fn at(&self, is: impl Fn(&Op) -> bool) -> Vec<usize> {
        (0..self.ops.len()).filter(|at| is(&self.ops[*at])).collect()
    }

    pub(crate) fn requests(&self, m: u64, kind: Kind) -> Vec<usize> {
        self.at(|op| client(op) && op.kind == kind && message(op) == Some(m) && self.sender(m) == target(op))
    }

    pub(crate) fn deliveries(&self, p: u16, m: u64) -> Vec<usize> {
        self.at(|op| delivers(op, p) == Some(m))
    }

    pub(crate) fn delivered(&self, p: u16, m: u64) -> bool {
        !self.deliveries(p, m).is_empty()
    }

    /// The node that the first request, acknowledgement or report of this message names.
    pub(crate) fn sender(&self, m: u64) -> Option<u16> {
        self.ops.iter().filter(|op| message(op) == Some(m)).find_map(|op| match (op.process, &op.event) {
            (Process::Client(_), _) if matches!(op.kind, Kind::Invoke | Kind::Ok) => target(op),
            (Process::Node(p), Event::Broadcast(_)) => Some(p.0),
            _ => None,
        })
    }

    /// The position of the sender's own report of this message.
    pub(crate) fn broadcast(&self, m: u64) -> Option<usize> {
        let sender = self.sender(m)?;
        self.at(|op| node(op) == Some(sender) && op.event == Event::Broadcast(m)).first().copied()
    }

    pub(crate) fn reports(&self, p: u16) -> bool {
        self.messages().iter().any(|m| self.sender(*m) == Some(p) && self.broadcast(*m).is_some())
    }

    pub(crate) fn starts(&self, p: u16) -> Vec<usize> {
        self.at(|op| node(op) == Some(p) && matches!(op.event, Event::Start { .. }))
    }

    /// The positions at which a later life of a node begins.
    pub(crate) fn restarts(&self, p: u16) -> Vec<usize> {
        let exits = self.at(|op| node(op) == Some(p) && f(op) == "exit");
        let lived = |at: &usize| exits.iter().any(|exit| exit < at) || self.starts(p)[0] < *at;
        self.starts(p).into_iter().filter(lived).collect()
    }

    /// Which life of a node, from 0, its line at this position belongs to, for the purposes of order and integrity.
    pub(crate) fn incarnation(&self, p: u16, at: usize) -> usize {
        match self.header.crashes {
            Crashes::Stop => self.restarts(p).into_iter().filter(|restart| *restart < at).count(),
            Crashes::Recover => 0,
        }
    }

    /// Whether what a node delivers at this position is judged by what others deliver: not after its first life in mode `stop`.
    pub(crate) fn is_compared(&self, p: u16, at: usize) -> bool {
        let left = || self.at(|op| node(op) == Some(p) && f(op) == "exit").iter().any(|exit| *exit < at);
        self.header.crashes == Crashes::Recover || self.incarnation(p, at) == 0 && !left()
    }

    /// The exits of a node, each with whether a fault explains it.
    pub(crate) fn exits(&self, p: u16) -> Vec<(usize, bool)> {
        let name = &self.header.nodes[usize::from(p)];
        let mut kills = 0;
        let mut exits = Vec::new();
        for (at, op) in self.ops.iter().enumerate() {
            let of_p = value(op, "node") == Some(name);
            if nemesis(op, "kill", &[Kind::Invoke]) && of_p {
                kills += 1;
            } else if nemesis(op, "kill", &[Kind::Fail]) && of_p && kills > 0 {
                kills -= 1;
            } else if nemesis(op, "join", &[Kind::Invoke]) && of_p {
                kills = 0;
            } else if node(op) == Some(p) && f(op) == "exit" {
                let killed = kills > 0 && value(op, "status").is_none_or(|status| status == "signal 9");
                kills -= u32::from(killed);
                exits.push((at, killed || self.is_impaired(p, at) || !self.is_member(p, at)));
            }
        }
        exits
    }

    pub(crate) fn crashed(&self, p: u16) -> bool {
        self.exits(p).iter().any(|(at, killed)| *killed && Some(*at) > self.joined(p))
    }

    /// Whether the disk of a node has failed it before this line.
    pub(crate) fn is_impaired(&self, p: u16, at: usize) -> bool {
        let name = &self.header.nodes[usize::from(p)];
        self.ops[..at].iter().any(|op| nemesis(op, "impaired", &[Kind::Info]) && value(op, "node") == Some(name))
    }

    /// Whether its last restart has no `ok`.
    pub(crate) fn is_unready(&self, p: u16) -> bool {
        let name = &self.header.nodes[usize::from(p)];
        let restarts = self.at(|op| f(op) == "restart" && value(op, "node") == Some(name));
        restarts.last().is_some_and(|at| self.ops[*at].kind == Kind::Invoke && Some(*at) > self.joined(p))
    }

    /// Whether it failed every read after the heal, and got some.
    fn refuses_reads(&self, p: u16) -> bool {
        let is_read = |of: &Request<'_>| ["read", "poll", "list_committed_offsets", "list", "watch"].contains(&of.f);
        let is_late = |of: &Request<'_>| healed(self).is_some_and(|healed| of.asked > healed) && of.end.is_some();
        let reads = Vec::from_iter(requests(self).into_iter().filter(|of| of.node == p && is_read(of) && is_late(of)));
        !reads.is_empty() && reads.iter().all(|of| of.ok().is_none())
    }

    pub(crate) fn correct(&self, p: u16) -> bool {
        if !self.is_member(p, self.ops.len()) {
            return false;
        }
        if self.is_impaired(p, self.ops.len()) && (self.is_unready(p) || self.refuses_reads(p)) {
            return false;
        }
        match self.header.crashes {
            Crashes::Stop => !self.crashed(p),
            Crashes::Recover => {
                let down = |exit: usize| !self.starts(p).iter().any(|start| *start > exit);
                !self.exits(p).last().is_some_and(|(at, killed)| *killed && down(*at))
            }
        }
    }
}

pub(super) fn node(op: &Op) -> Option<u16> {
    match op.process {
        Process::Node(p) => Some(p.0),
        _ => None,
    }
}

pub(super) fn delivers(op: &Op, p: u16) -> Option<u64> {
    match op.event {
        Event::Deliver { message, .. } if node(op) == Some(p) => Some(message),
        _ => None,
    }
}

pub(super) fn f(op: &Op) -> &str {
    match &op.event {
        Event::Other(other) => &other.f,
        _ => "",
    }
}

fn client(op: &Op) -> bool {
    matches!(op.process, Process::Client(_))
}

fn target(op: &Op) -> Option<u16> {
    match op.event {
        Event::Request { node, .. } => Some(node.0),
        _ => None,
    }
}

fn message(op: &Op) -> Option<u64> {
    match op.event {
        Event::Request { message, .. } | Event::Broadcast(message) | Event::Deliver { message, .. } => Some(message),
        _ => None,
    }
}

fn nemesis(op: &Op, what: &str, kinds: &[Kind]) -> bool {
    op.process == Process::Nemesis && f(op) == what && kinds.contains(&op.kind)
}

fn value<'o>(op: &'o Op, key: &str) -> Option<&'o String> {
    let Event::Other(other) = &op.event else { return None };
    match other.value.get(key) {
        Some(serde_json::Value::String(text)) => Some(text),
        _ => None,
    }
}

/// What an op says under a key.
pub(super) fn field<'o>(op: &'o Op, key: &str) -> Option<&'o serde_json::Value> {
    let Event::Other(other) = &op.event else { return None };
    other.value.get(key)
}
