//! Members: a history in which every process has a name of its own, and who of them is a member when.

use temblor_checkers::header::{Acknowledges, Crashes, Header};
use temblor_checkers::op::{Event, Kind, Node, Op, Process};

use super::Past;
use super::past::{f, field};

/// The same history, in which `n2` is called `n2+1` once it has begun to join again, then `n2+2`, and so on.
pub(crate) fn separated(header: &Header, ops: &[Op]) -> (Header, Vec<Op>) {
    let (mut header, mut ops) = (header.clone(), ops.to_vec());
    if ops.iter().all(|op| f(op) != "join") {
        return (header, ops);
    }
    for at in 0..ops.len() {
        let Some(old) = (0..header.nodes.len()).find(|p| is(&ops[at], "join", Kind::Invoke, &header.nodes[*p])) else {
            continue;
        };
        let name = header.nodes[old].clone();
        if !ops[..at].iter().any(|op| is(op, "leave", Kind::Invoke, &name)) {
            continue;
        }
        let (new, successor) = (Node(header.nodes.len() as u16), format!("{}+{at}", first_name(&name)));
        header.nodes.push(successor.clone());
        header.spares.push(successor.clone());
        header
            .roles
            .iter_mut()
            .filter(|role| role.nodes.contains(&name))
            .for_each(|role| role.nodes.push(successor.clone()));
        ops[at..].iter_mut().for_each(|op| rename(op, (Node(old as u16), &name), (new, &successor)));
    }
    // A late acknowledgement is that of the process that got the message.
    for at in 0..ops.len() {
        let past = Past { header: &header, ops: &ops[..at], gaps: Default::default() };
        if let (Event::Request { node, message }, Kind::Ok) = (&ops[at].event, ops[at].kind)
            && let Some(sender) = past.sender(*message).filter(|p| past.namesake(*p) == past.namesake(node.0))
        {
            ops[at].event = Event::Request { node: Node(sender), message: *message };
        }
    }
    (header, ops)
}

fn rename(op: &mut Op, old: (Node, &str), new: (Node, &str)) {
    if op.process == Process::Node(old.0) {
        op.process = Process::Node(new.0);
    }
    match &mut op.event {
        Event::Request { node, .. } if *node == old.0 => *node = new.0,
        Event::Other(other) if other.value["node"] == old.1 => other.value["node"] = new.1.into(),
        _ => {}
    }
}

fn first_name(name: &str) -> &str {
    name.split('+').next().expect("there is a first part")
}

fn is(op: &Op, what: &str, kind: Kind, name: &str) -> bool {
    op.process == Process::Nemesis && f(op) == what && op.kind == kind && field(op, "node").is_some_and(|of| of == name)
}

impl Past<'_> {
    /// Where the nemesis first has such an op about a process.
    fn first(&self, what: &str, kind: Kind, p: u16) -> Option<usize> {
        self.ops.iter().position(|op| is(op, what, kind, &self.header.nodes[usize::from(p)]))
    }

    /// The first process with the same name.
    pub(crate) fn namesake(&self, p: u16) -> u16 {
        let name = first_name(&self.header.nodes[usize::from(p)]);
        self.header.nodes.iter().position(|other| other == name).expect("it had the name first") as u16
    }

    pub(crate) fn joined(&self, p: u16) -> Option<usize> {
        self.first("join", Kind::Ok, p)
    }

    pub(crate) fn is_member(&self, p: u16, at: usize) -> bool {
        let is_founder = !self.header.spares.contains(&self.header.nodes[usize::from(p)]);
        let is_past = |line: Option<usize>| line.is_some_and(|line| line < at);
        (is_founder || is_past(self.joined(p))) && !is_past(self.first("leave", Kind::Invoke, p))
    }

    /// Whether it is a member in the end, or its change is unfinished.
    pub(crate) fn may_be_member(&self, p: u16) -> bool {
        let is_open = |what| self.first(what, Kind::Invoke, p).is_some() && self.first(what, Kind::Ok, p).is_none();
        self.is_member(p, self.ops.len()) || is_open("leave") || is_open("join")
    }

    /// Whether it was correct when it was asked to leave.
    pub(crate) fn left_in_order(&self, p: u16) -> bool {
        let before = |at: usize| Past { ops: &self.ops[..at], ..*self };
        self.first("leave", Kind::Invoke, p).is_some_and(|at| before(at).correct(p))
    }

    /// Whether it joined a system that keeps no past for it.
    pub(crate) fn lacks_past(&self, p: u16) -> bool {
        let is_forgetful = self.header.crashes == Crashes::Stop && self.header.ok == Acknowledges::Taken;
        is_forgetful && self.header.spares.contains(&self.header.nodes[usize::from(p)])
    }

    /// Whether a correct process has to deliver a message that others do.
    pub(crate) fn owes(&self, p: u16, m: u64) -> bool {
        let is_old = |at: usize| Past { ops: &self.ops[..at], ..*self }.sender(m).is_some();
        !(self.lacks_past(p) && self.joined(p).is_some_and(is_old))
    }
}
