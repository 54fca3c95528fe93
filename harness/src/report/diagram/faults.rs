//! Collects the faults of a history in the form that diagrams need: when each began and ended, what it hit, and what it
//! did, in words.
//!
//! The checker's [`FaultTimeline`] decides which ops begin and end a fault. The op that completes a fault says what it
//! was observed to do. Nodes are positions among the history's names.

use std::collections::BTreeSet;

use serde_json::Value;
use temblor_checkers::faults::evidence::{self, ActionEvidence, CallEvidence, CrashEvidence, LinkEvidence};
use temblor_checkers::faults::{
    CallHit, Effect, EndedBy, FaultChange, FaultInterval, FaultKind, FaultOp, FaultTimeline, Moment,
};
use temblor_checkers::op::{Event, Kind, Names, Node, Op, Other, Process};
use temblor_workloads::faults::is_pause;

use crate::host::text::{clipped, counted, harmless, listed};

/// The most links to name one by one.
const LINKS_SHOWN: usize = 3;
/// The greatest width of an action's name, and of its output, in columns.
const TEXT_MAX: usize = 48;
/// The most faults to keep; those that ended first are dropped.
const FAULTS_MAX: usize = 4096;

/// One fault, from its beginning to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(Default))]
pub(crate) struct FaultSpan {
    /// The kind of fault: `kill`, `partition`, ...
    pub f: String,
    /// The fault's number in the history.
    pub id: u64,
    /// The line of its `invoke`, counted from 0, and the time.
    pub began: (u64, u64),
    /// The line and the time of its end; `None` if it lasted until the end of the reading.
    pub ended: Option<(u64, u64)>,
    /// The victim of a fault on a single node.
    pub node: Option<usize>,
    /// The directed links that the fault hit.
    pub links: Vec<(usize, usize)>,
    /// For a partition: what it does to frames, such as `hold`. For a `call` fault, which hits one remote call: when
    /// the server gets that call.
    pub mode: String,
    /// The number of frames that the fault hit, as far as known.
    pub struck: u64,
    /// What a disk fault did to files, in words; empty for other faults, and on served disks.
    pub damage: String,
    /// The name of an action; empty for other faults.
    pub action: String,
    /// The result of an action or a shutdown, in words.
    pub result: String,
    /// The nodes of a power failure.
    pub(crate) nodes: Vec<usize>,
    /// The value of the op that completed the fault, if that had an effect on a served disk or on a clock.
    pub(crate) completion_value: Option<Value>,
    /// The server process that the fault hit, if it left the rest of the node alone.
    pub(crate) process: Option<String>,
    /// The fault's aim, such as `db/dcs`; may be empty.
    pub(crate) aim: String,
    /// Whether the fault changed the members or a version.
    pub(crate) changes_cluster: bool,
    /// Whether the fault left connections half open or hit a call, which may show much later.
    pub(crate) has_lasting_effect: bool,
    /// The remote call that the fault hit.
    pub(crate) hit_call: Option<CallHit>,
    /// Whether the fault is a pause whose node exited instead of continuing.
    pub(crate) ends_with_node: bool,
}

/// The faults that have been read so far.
#[derive(Debug, Default)]
pub(super) struct Faults {
    timeline: FaultTimeline,
    all: Vec<FaultSpan>,
    kills: Vec<Kill>,
    /// Whether temblor served the disks.
    has_served_disks: bool,
}

/// A kill that belongs to a larger fault, such as a crash loop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Kill {
    /// The line of its `invoke`, counted from 0.
    pub index: u64,
    /// The node that was killed.
    pub node: usize,
    /// The name of the larger fault: `crash-loop #3`.
    pub of: String,
}

impl Faults {
    /// Records what the next op of a history does to the faults.
    pub(super) fn record(&mut self, op: &Op, names: &Names) {
        let (Process::Nemesis, Event::Other(other)) = (op.process, &op.event) else {
            // A node's exit or start can end a fault too.
            for change in self.timeline.observe(op, names) {
                self.end(&change, op);
            }
            return;
        };

        let Other { f, value } = &**other;
        let fault = FaultOp::read(f, value);
        // `run` is the history's first line, with the run's settings.
        if f == "run" {
            self.has_served_disks = value["disk"].is_string();
        }
        // A kill without an id of its own is part of a larger fault.
        if fault.kind() == FaultKind::Kill && op.kind == Kind::Invoke && fault.id.is_none() {
            self.kills.extend(self.kill(op.index, &fault, names));
        }

        for change in self.timeline.observe_nemesis(Moment::of(op), op.kind, &fault) {
            match change {
                FaultChange::Began(began) => self.add(FaultSpan::new(&began, &fault, names)),
                FaultChange::Completed(id, effect) => self.complete(id, effect, &fault, value, names),
                change => self.end(&change, op),
            }
        }
    }

    /// Whether any fault is in force.
    pub(super) fn in_force(&self) -> bool {
        self.all.iter().any(|fault| fault.ended.is_none())
    }

    /// All faults in the order in which they began.
    pub(super) fn all(&self) -> &[FaultSpan] {
        &self.all
    }

    /// All faults in the order in which they began, and the kills that belong to larger faults.
    pub(crate) fn into_all(self) -> (Vec<FaultSpan>, Vec<Kill>) {
        (self.all, self.kills)
    }

    /// The kill at line `index`. `op.of` is the id of its larger fault; `None` if that or the node is unknown.
    fn kill(&self, index: u64, op: &FaultOp, names: &Names) -> Option<Kill> {
        let node = names.find(op.node.as_ref()?)?.at();
        let of = self.all.iter().rfind(|fault| Some(fault.id) == op.of)?.name();
        Some(Kill { index, node, of })
    }

    fn add(&mut self, fault: FaultSpan) {
        if self.all.len() == FAULTS_MAX {
            let oldest_ended = self.all.iter().position(|fault| fault.ended.is_some()).unwrap_or(0);
            self.all.remove(oldest_ended);
        }
        self.all.push(fault);
    }

    /// Records what the fault with this id was observed to do, from the `value` of the op that completes it.
    fn complete(&mut self, id: u64, effect: Effect, op: &FaultOp, value: &Value, names: &Names) {
        let Some(fault) = self.all.iter_mut().rfind(|fault| fault.id == id) else { return };
        let links: LinkEvidence = evidence::read(value);
        fault.struck = fault.struck.max(links.messages());
        fault.result = result(effect, op, value);
        fault.has_lasting_effect = fault.f == "silent-drop" && links.closed.is_some_and(|closed| !closed.is_empty());

        // For clocks and served disks the value is kept whole, for a detailed account. Other damage is summed up now.
        let class = op.class.as_deref().unwrap_or_default();
        let keeps_value = class == "clock" || self.has_served_disks && matches!(class, "disk" | "io");
        if keeps_value {
            fault.completion_value = (effect == Effect::Observed).then(|| value.clone());
        } else if let Some(files) = evidence::read::<CrashEvidence>(value).files {
            fault.damage = damage(&files);
        }

        // A fault that waited for a call on several links is narrowed to the link on which it hit one.
        if fault.is_call()
            && effect == Effect::Observed
            && let Some(CallEvidence { hit, .. }) = CallEvidence::read(value)
        {
            if let Some(link) = link(&hit.from, &hit.to, names) {
                fault.links = vec![link];
            }
            fault.has_lasting_effect = true;
            fault.hit_call = Some(hit);
        }
    }

    /// Marks a fault as ended by `op`, or forgets one that was never applied.
    fn end(&mut self, change: &FaultChange, op: &Op) {
        match change {
            FaultChange::Ended(ended, by) => {
                if let Some(fault) = self.all.iter_mut().rfind(|fault| fault.begin_index() == ended.began.index) {
                    fault.ended = Some((op.index, op.time));
                    fault.ends_with_node = *by == EndedBy::Exit;
                }
            }
            FaultChange::NotApplied(failed) => self.all.retain(|fault| fault.begin_index() != failed.began.index),
            _ => {}
        }
    }
}

impl FaultSpan {
    fn new(fault: &FaultInterval, op: &FaultOp, names: &Names) -> Self {
        let mode = op.setting(if fault.kind == FaultKind::Call { "server" } else { "mode" });
        Self {
            f: fault.f.clone(),
            id: fault.id,
            began: (fault.began.index, fault.began.time),
            ended: None,
            node: op.node.as_ref().and_then(|name| names.find(name)).map(Node::at),
            links: op.all_links().filter_map(|(from, to)| link(from, to, names)).collect(),
            mode: mode.unwrap_or_default().to_owned(),
            struck: 0,
            damage: String::new(),
            action: op.action.as_deref().map_or_else(String::new, shortened),
            result: String::new(),
            nodes: op.nodes.iter().filter_map(|name| names.find(name)).map(Node::at).collect(),
            completion_value: None,
            process: op.process.as_deref().map(shortened),
            aim: op.on.as_deref().map_or_else(String::new, shortened),
            changes_cluster: fault.kind.is_change(),
            has_lasting_effect: false,
            hit_call: None,
            ends_with_node: false,
        }
    }

    /// The index of the op with which the fault began.
    pub(super) fn begin_index(&self) -> u64 {
        self.began.0
    }

    pub(super) fn begin_ns(&self) -> u64 {
        self.began.1
    }

    pub(super) fn end_ns(&self) -> Option<u64> {
        self.ended.map(|(_, time)| time)
    }

    /// The fault's name in the notes of a diagram: `partition #3`, `action compact #4`.
    pub(crate) fn name(&self) -> String {
        if self.is_action() {
            format!("action {} #{}", self.action, self.id)
        } else {
            format!("{} #{}", self.f.trim_end_matches("-process"), self.id)
        }
    }

    /// The nodes that the fault hit.
    pub(crate) fn victims(&self) -> Vec<usize> {
        // A power failure of one node names it in both fields.
        let others = self.nodes.iter().copied().filter(|node| Some(*node) != self.node);
        self.node.into_iter().chain(others).collect()
    }

    /// Whether the fault is an operator's command.
    pub(crate) fn is_action(&self) -> bool {
        self.f == "action"
    }

    /// Whether the fault waits for one remote call.
    pub(super) fn is_call(&self) -> bool {
        self.f == "call" && !self.links.is_empty()
    }

    /// The fault's effect on frames, in a word.
    pub(crate) fn did(&self) -> &'static str {
        match (self.f.as_str(), self.mode.as_str()) {
            ("partition", "hold") => "held",
            ("delay" | "jitter" | "rate" | "reorder", _) => "delayed",
            ("duplicate", _) => "doubled",
            // This fault has a rule of its own for each frame.
            ("bites", _) => "hit",
            _ => "dropped",
        }
    }

    /// Whether the fault stops a node, once or repeatedly.
    pub(crate) fn pauses(&self) -> bool {
        is_pause(&self.f)
    }

    /// Whether the fault impairs the clock or disk of a node that keeps running.
    pub(crate) fn impairs_disk_or_clock(&self) -> bool {
        ["clock-", "disk-"].iter().any(|family| self.f.starts_with(family)) || self.f.ends_with("-error")
    }

    /// The affected links, in words: `n1 | n2, n3` for both directions, `n1 → n3` for one. If there is no such pattern,
    /// links between `drawn` nodes come first.
    pub(crate) fn place(&self, nodes: &[String], drawn: &[usize]) -> String {
        let pairs: BTreeSet<(usize, usize)> = self.links.iter().copied().collect();
        let from: BTreeSet<usize> = pairs.iter().map(|(from, _)| *from).collect();
        let to: BTreeSet<usize> = pairs.iter().map(|(_, to)| *to).collect();
        // The pairs are distinct, so their number shows whether they fill a pattern.
        if nodes.len() > 2 && pairs.len() == nodes.len() * (nodes.len() - 1) {
            return "all links".to_owned();
        }
        let named = |set: &BTreeSet<usize>| listed(set.iter().map(|node| nodes[*node].as_str()));
        if from == to && from.len() > 2 && pairs.len() == from.len() * (from.len() - 1) {
            return format!("all links among {}", named(&from));
        }
        if from.is_disjoint(&to) && pairs.len() == from.len() * to.len() {
            return format!("{} → {}", named(&from), named(&to));
        }
        if let Some([one, other]) = sides_of_cut(&pairs) {
            return format!("{} | {}", named(&one), named(&other));
        }
        if pairs.len() == from.len() * (nodes.len() - 1) {
            return format!("{} → all others", named(&from));
        }
        list_links(&pairs, nodes, drawn)
    }
}

/// The two groups of nodes between which these are exactly the links, in both directions; `None` if there are none.
fn sides_of_cut(links: &BTreeSet<(usize, usize)>) -> Option<[BTreeSet<usize>; 2]> {
    // If the cut has two sides, the receivers of any node are the opposite side.
    let other = links.first().map(|(from, _)| receivers(links, *from)).unwrap_or_default();
    let one = other.first().map(|node| receivers(links, *node)).unwrap_or_default();

    let is_symmetric = one.iter().all(|node| receivers(links, *node) == other)
        && other.iter().all(|node| receivers(links, *node) == one);
    let is_cut = is_symmetric && one.is_disjoint(&other) && links.len() == 2 * one.len() * other.len();
    is_cut.then_some([one, other])
}

fn receivers(links: &BTreeSet<(usize, usize)>, sender: usize) -> BTreeSet<usize> {
    links.iter().filter(|(from, _)| *from == sender).map(|(_, to)| *to).collect()
}

/// Names a few links, preferring those between `drawn` nodes, and counts the rest.
fn list_links(links: &BTreeSet<(usize, usize)>, nodes: &[String], drawn: &[usize]) -> String {
    let (near, far): (Vec<_>, Vec<_>) =
        links.iter().copied().partition(|(from, to)| drawn.contains(from) && drawn.contains(to));
    let shown = near.into_iter().chain(far).take(LINKS_SHOWN);
    let shown = Vec::from_iter(shown.map(|(from, to)| format!("{} → {}", nodes[from], nodes[to]))).join(", ");

    match links.len().saturating_sub(LINKS_SHOWN) {
        0 => shown,
        more => format!("{shown} and {}", counted(more, "more link", "more links")),
    }
}

/// What the completion of an action or a shutdown says.
fn result(effect: Effect, op: &FaultOp, value: &Value) -> String {
    if op.f == "shutdown" {
        return duration_text(evidence::read::<CrashEvidence>(value).stopped_us);
    }
    if op.kind() != FaultKind::Action {
        return String::new();
    }

    let action: ActionEvidence = evidence::read(value);
    let mut texts = [&action.output, &op.reason, &action.status].into_iter().flatten();
    let last_line = texts.find_map(|text| text.lines().rfind(|line| !line.trim().is_empty()));
    let detail = last_line.map_or_else(String::new, |line| format!(": {}", shortened(line.trim())));
    match effect {
        Effect::Observed => format!("done {}", duration_text(action.took_us)).trim_end().to_owned() + &detail,
        _ => format!("failed{detail}"),
    }
}

fn duration_text(us: Option<u64>) -> String {
    us.map_or_else(String::new, |us| format!("in {} ms", us.div_ceil(1_000)))
}

/// What a fault did to these files, in words.
fn damage(files: &[Value]) -> String {
    let changes = Vec::from_iter(files.iter().filter_map(file_change));
    if changes.is_empty() { "left its files intact".to_owned() } else { changes.join(", ") }
}

/// Describes an entry such as `{"file":"1.wal","bytes":[90,40]}`, which has the lengths before and after the fault.
fn file_change(file: &Value) -> Option<String> {
    let name = file["file"].as_str()?;
    let before = file["bytes"][0].as_u64()?;
    let after = file["bytes"][1].as_u64()?;
    Some(if before == after { format!("changed {name}") } else { format!("cut {name} from {before} to {after} bytes") })
}

/// Text from a history, with its control characters escaped, and cut to [`TEXT_MAX`].
fn shortened(text: &str) -> String {
    clipped(&harmless(text), TEXT_MAX)
}

fn link(from: &str, to: &str, names: &Names) -> Option<(usize, usize)> {
    Some((names.find(from)?.at(), names.find(to)?.at()))
}
