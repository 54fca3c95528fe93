//! What the nemesis did: when each fault was in force, which faults had an effect, and which exits they caused.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::calls::{CALL, Hit};
use super::calm::{Calm, Harm};
use super::members::CHANGES;
use super::nodes::VersionChange;
use crate::op::{Kind, Names, Node, Op, Other};
use crate::text::shortened;

/// How many faults to keep for witnesses, and how many to track at the same time. Any others are only counted.
const KEPT: usize = 1024;
/// How many reasons a verdict gives for faults without an effect, and how much of each, in characters.
const REASONS: usize = 3;
const REASON_MAX: usize = 200;
/// The faults that hit one process of a node.
const OF_PROCESSES: [&str; 2] = ["kill-process", "pause-process"];

/// A line of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The op's index.
    pub index: u64,
    /// Its time, ns since the run began.
    pub time: u64,
}

impl Moment {
    /// When an op happened.
    pub fn of(op: &Op) -> Moment {
        Moment { index: op.index, time: op.time }
    }
}

/// One fault.
#[derive(Clone, Debug)]
pub struct RecordedFault {
    /// Its id.
    pub id: u64,
    /// What it was: `kill`, `partition`, ...
    pub f: String,
    /// When it was requested.
    pub began: Moment,
    /// When it ended, if it did.
    pub ended: Option<Moment>,
    /// The node that it hit, if it hit a single one.
    pub node: Option<Node>,
    /// The nodes that it hit, if it names several.
    pub nodes: Vec<Node>,
    /// The directed links that it hit.
    pub links: Vec<(Node, Node)>,
    /// The daemon that it hit, if it left the rest of the node alone.
    pub process: Option<String>,
    /// Whether it changed the members or a version. That outlasts the fault.
    pub is_change: bool,
    /// Whether it has killed a node.
    pub has_killed: bool,
    /// Whether it has ended without any effect.
    pub is_idle: bool,
    /// The remote call that it hit, once it has ended.
    pub hit: Option<Hit>,
}

impl RecordedFault {
    /// From when it could have an effect, in ns.
    pub fn onset_ns(&self) -> u64 {
        self.hit.as_ref().map_or(self.began.time, |hit| hit.at_ns)
    }
}

/// Everything that the nemesis did.
#[derive(Default)]
pub struct FaultLedger {
    open: BTreeMap<u64, RecordedFault>,
    past: Vec<RecordedFault>,
    /// Whether more were in force at once than it tracks.
    pub has_dropped: bool,
    /// How many faults had an effect, by class (`link`, `kill`, ...).
    pub bites: BTreeMap<String, u64>,
    /// How many of the ops that say so there are, by class and name.
    pub effects: BTreeMap<(String, String), u64>,
    /// The classes and names of faults that had an effect (`link` and `loss`), also with their aims (`loss:db/dcs`).
    bitten: BTreeSet<String>,
    /// The faults that are counted, by their ids; `true` if that is only because they have killed a node.
    counted: BTreeMap<u64, bool>,
    /// The first faults without an effect: the names that request each, and why it had none.
    idle: Vec<(Vec<String>, String)>,
    /// The first fault of each kind that made a clock wrong, with its id.
    pub of_clocks: BTreeMap<String, (Moment, u64)>,
    /// When faults could have lost messages.
    pub calm: Calm,
    /// Kills without an exit so far, by the node's name.
    kills: BTreeMap<String, u64>,
    /// The ids of the faults of single processes.
    of_processes: BTreeSet<u64>,
    /// The ids of the changes of members and versions.
    changes: BTreeSet<u64>,
    /// How many faults have begun.
    begun: u64,
    /// The first message that the file named after the last fault ended.
    calm_from: usize,
}

/// What faults do at some moment.
#[derive(Clone, Copy, Debug)]
pub struct FaultState {
    /// How many have begun so far.
    pub begun: u64,
    /// Whether one is in force.
    pub in_force: bool,
}

impl FaultLedger {
    /// Whether no fault was in force since the file first named the message at this position.
    #[inline]
    pub fn calm_since(&self, place: usize) -> bool {
        self.open.is_empty() && place >= self.calm_from
    }

    /// What faults do at this moment.
    pub fn fault_state(&self) -> FaultState {
        FaultState { begun: self.begun, in_force: !self.open.is_empty() }
    }

    /// Whether a fault of this class or name had an effect.
    pub fn bit(&self, class: &str) -> bool {
        self.bitten.contains(class)
    }

    /// Whether any fault had an effect.
    pub fn has_bitten(&self) -> bool {
        !self.bitten.is_empty()
    }

    /// Why the faults with this class or name had no effect, or any faults without one: the first few different reasons.
    pub fn reasons(&self, name: Option<&str>) -> Vec<&str> {
        let named = self.idle.iter().filter(|(names, _)| name.is_none_or(|name| names.iter().any(|its| its == name)));
        let mut reasons: Vec<&str> = Vec::new();
        for (_, reason) in named {
            reasons.extend((reasons.len() < REASONS && !reasons.contains(&&**reason)).then_some(&**reason));
        }
        reasons
    }

    /// The faults that are in force.
    pub fn in_force(&self) -> impl Iterator<Item = &RecordedFault> {
        self.open.values()
    }

    /// Whether the fault with this id is.
    pub fn is_in_force(&self, id: u64) -> bool {
        self.open.contains_key(&id)
    }

    /// The name of the fault with this id, while it is in force.
    pub fn name(&self, id: u64) -> Option<&str> {
        self.open.get(&id).map(|fault| &*fault.f)
    }

    /// Whether the fault with this id hit a single process.
    pub fn is_of_process(&self, id: u64) -> bool {
        self.of_processes.contains(&id)
    }

    /// Whether a kill explains this exit of a node. Each kill explains one exit.
    pub fn explains_exit(&mut self, node: &str, status: Option<&str>) -> bool {
        let outstanding = self.kills.get_mut(node).filter(|kills| **kills > 0);
        match outstanding {
            Some(kills) if status.is_none_or(|s| s == "signal 9") => {
                *kills -= 1;
                true
            }
            _ => false,
        }
    }

    /// A new process has this name. No earlier kill explains its exit.
    pub fn forget_kills(&mut self, node: &str) {
        self.kills.remove(node);
    }

    /// A life ended, by a fault or not. The messages that it still had to forward are lost.
    pub fn exited(&mut self, at: Moment) {
        self.calm.begins(None, Harm::Loses, at.time);
    }

    /// Takes an op of the nemesis; `named` is how many messages the file has named so far.
    pub fn take(&mut self, op: &Op, other: &Other, names: &Names, named: usize) {
        match (other.f.as_str(), op.kind) {
            ("heal", Kind::Ok) => self.end_all(op, named),
            ("resume", Kind::Ok | Kind::Info) => self.end(op, &other.value, named),
            ("heal" | "resume" | "run" | "drained" | "interrupted", _) => {}
            // A restart is not a fault; the fault that it belongs to has its own line.
            ("restart", _) if other.value.get("of").is_some() => {}
            (_, Kind::Invoke) => self.begin(op, other, names),
            (f, Kind::Fail) => {
                self.missed(f, &other.value);
                self.failed(f, &other.value);
            }
            (f, kind) => {
                if kind == Kind::Ok {
                    self.bit_now(f, &other.value);
                    self.narrow_to_call(&other.value, names);
                } else {
                    self.missed(f, &other.value);
                }
                if f != "pause" {
                    self.end(op, &other.value, named);
                }
            }
        }
    }

    /// All faults so far.
    pub fn all(&self) -> impl Iterator<Item = &RecordedFault> {
        self.past.iter().chain(self.open.values())
    }

    /// All faults in the order of their requests, including those that were never lifted.
    pub fn into_all(self) -> Vec<RecordedFault> {
        let mut all = self.past;
        all.extend(self.open.into_values());
        all.sort_by_key(|fault| fault.began.index);
        all
    }

    fn begin(&mut self, op: &Op, other: &Other, names: &Names) {
        self.begun += 1;
        let node = text(&other.value, "node");
        if let (Some(node), "kill") = (node, other.f.as_str()) {
            *self.kills.entry(node.to_owned()).or_default() += 1;
        }
        let id = other.value.get("id").and_then(Value::as_u64);
        self.calm.begins(id, harm(&other.f), op.time);
        let Some(id) = id else { return };
        let process = text(&other.value, "process").filter(|_| OF_PROCESSES.contains(&other.f.as_str()));
        self.of_processes.extend(process.map(|_| id));
        let is_change = is_of_members(&other.f, &other.value) || VersionChange::of(&other.f, &other.value).is_some();
        self.changes.extend(is_change.then_some(id));
        // The fault of one process excuses lines in the logs of the others.
        if self.open.len() >= KEPT && process.is_none() {
            self.has_dropped = true;
            return;
        }
        let node = node.and_then(|name| names.find(name));
        let links = ["cut", "links"].iter().flat_map(|key| links(&other.value, key, names)).collect();
        let f = action(&other.f, &other.value).map_or(other.f.clone(), |name| format!("action {name} on"));
        let nodes = other.value["nodes"].as_array().into_iter().flatten().filter_map(|name| names.find(name.as_str()?));
        let (began, process) = (Moment::of(op), process.map(shortened));
        if other.value["class"] == "clock" && self.of_clocks.len() < KEPT {
            self.of_clocks.entry(shortened(&f)).or_insert((began, id));
        }
        let (nodes, has_killed, is_idle) = (nodes.collect(), f == "kill", false);
        let fault = RecordedFault {
            id,
            f,
            began,
            ended: None,
            node,
            nodes,
            links,
            process,
            is_change,
            has_killed,
            is_idle,
            hit: None,
        };
        self.open.insert(id, fault);
    }

    /// The fault was not applied: it was never in force.
    fn failed(&mut self, f: &str, value: &Value) {
        if let Some(id) = value.get("id").and_then(Value::as_u64) {
            self.open.remove(&id);
            self.calm.cancelled(id);
        }
        if let ("kill", Some(kills)) = (f, text(value, "node").and_then(|node| self.kills.get_mut(node))) {
            *kills = kills.saturating_sub(1);
        }
    }

    fn bit_now(&mut self, f: &str, value: &Value) {
        let class = text(value, "class").unwrap_or(f);
        // The parts of a change are no faults of their own. In particular, its kill is not a requested one.
        let is_part = value["of"].as_u64().is_some_and(|id| self.changes.contains(&id));
        if is_part && f == "kill" {
            return;
        }
        if !is_part {
            self.count(class, value);
        }
        if !is_part && value.get("class").is_some() {
            *self.effects.entry((class.to_owned(), f.to_owned())).or_default() += 1;
        }
        self.bitten.extend(names_of(f, value));
    }

    /// A `call` waits on many links, and hits one.
    fn narrow_to_call(&mut self, value: &Value, names: &Names) {
        let fault = value["id"].as_u64().and_then(|id| self.open.get_mut(&id)).filter(|fault| fault.f == CALL);
        if let Some((fault, hit)) = fault.zip(Hit::of(&value["hit"], names)) {
            fault.links = vec![hit.link];
            // The ops of that kill come after the fault's end.
            fault.has_killed |= hit.kills;
            fault.hit = Some(hit);
        }
    }

    /// Counts a fault once, however many nodes it kills. If it has no other effect, it counts as a kill.
    fn count(&mut self, class: &str, value: &Value) {
        let whole = value["of"].as_u64();
        if let Some(fault) = whole.and_then(|id| self.open.get_mut(&id)) {
            fault.has_killed = true;
        }
        let earlier = whole.or(value["id"].as_u64()).and_then(|id| self.counted.insert(id, whole.is_some()));
        match (earlier, whole) {
            (Some(as_kill), Some(id)) => {
                self.counted.insert(id, as_kill);
                return;
            }
            (Some(true), None) => {
                self.bites.entry("kill".to_owned()).and_modify(|kills| *kills = kills.saturating_sub(1));
                self.bites.retain(|_, count| *count > 0);
            }
            _ => {}
        }
        *self.bites.entry(class.to_owned()).or_default() += 1;
    }

    /// A fault has ended without the effect that it was meant to have.
    fn missed(&mut self, f: &str, value: &Value) {
        let Some(id) = value["id"].as_u64() else { return };
        self.open.entry(id).and_modify(|fault| fault.is_idle = !fault.has_killed && fault.f != "pause");
        let status = || text(value, "status").filter(|_| f == "action").map(|status| format!("it ended with {status}"));
        let reason = text(value, "reason").map(|reason| reason.chars().take(REASON_MAX).collect()).or_else(status);
        if self.idle.len() < KEPT {
            self.idle.push((names_of(f, value), reason.unwrap_or_else(|| unmet(value).to_owned())));
        }
    }

    fn end(&mut self, op: &Op, value: &Value, named: usize) {
        let Some(id) = value.get("id").and_then(Value::as_u64) else { return };
        self.calm.ends(id, op.time);
        let Some(mut fault) = self.open.remove(&id) else { return };
        fault.ended = Some(Moment::of(op));
        self.calm_from = named;
        if self.past.len() < KEPT {
            self.past.push(fault);
        }
    }

    fn end_all(&mut self, op: &Op, named: usize) {
        self.calm.all_end(op.time);
        for (_, mut fault) in std::mem::take(&mut self.open) {
            fault.ended = Some(Moment::of(op));
            self.calm_from = named;
            if self.past.len() < KEPT {
                self.past.push(fault);
            }
        }
    }
}

/// The names by which a fault can be requested, also with its aim.
fn names_of(f: &str, value: &Value) -> Vec<String> {
    let fault = text(value, "fault").filter(|_| OF_PROCESSES.contains(&f));
    let names = [text(value, "class"), Some(f), fault, action(f, value)].into_iter().flatten();
    names
        .flat_map(|name| [Some(name.to_owned()), text(value, "on").map(|aim| format!("{name}:{aim}"))])
        .flatten()
        .collect()
}

/// Why a fault had no effect, if its op names no reason.
fn unmet(value: &Value) -> &'static str {
    match text(value, "class") {
        Some("partition" | "link" | "connection") => "it met no message",
        Some("clock") => "no program read the clock",
        Some("disk" | "io") if value.get("kills").is_some() => "it changed no file",
        Some("disk" | "io") => "it met no call that it could affect",
        _ => "nothing was seen of it",
    }
}

/// A paused node loses nothing. Every other fault may lose a frame, or its connection.
fn harm(f: &str) -> Harm {
    match f {
        "pause" | "stutter" | "pause-process" => Harm::Delays,
        _ => Harm::Loses,
    }
}

fn is_of_members(f: &str, value: &Value) -> bool {
    CHANGES.contains(&f) && value["class"] == "membership" && value.get("node").is_some()
}

/// The name of an operator's action, if the op is one.
fn action<'v>(f: &str, value: &'v Value) -> Option<&'v str> {
    text(value, "name").filter(|_| f == "action")
}

fn text<'v>(value: &'v Value, key: &str) -> Option<&'v str> {
    value.get(key).and_then(Value::as_str)
}

fn links(value: &Value, key: &str, names: &Names) -> Vec<(Node, Node)> {
    let pair = |link: &Value| {
        let end = |at| link.get(at).and_then(Value::as_str).and_then(|name| names.find(name));
        Some((end(0)?, end(1)?))
    };
    value.get(key).and_then(Value::as_array).into_iter().flatten().filter_map(pair).collect()
}
