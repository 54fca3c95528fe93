//! The faults in a history: their kind, their place, and when they began and ended.

use std::collections::BTreeSet;

use serde_json::Value;
use temblor_checkers::op::{Kind, Names, Op, Other};

use super::calls::Hit;
use crate::host::text::{clipped, counted, harmless, listed};

/// The most links to name one by one.
const LINKS_SHOWN: usize = 3;
/// The greatest width of an action's name, and of its output, in columns.
const TEXT_MAX: usize = 48;
/// The most faults to keep; those that ended first are dropped.
const KEPT: usize = 4096;

/// One fault.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(Default))]
pub struct FaultSpan {
    /// What it was: `kill`, `partition`, ...
    pub f: String,
    /// Its number in the history.
    pub id: u64,
    /// The line of its `invoke`, counted from 0, and the time.
    pub began: (u64, u64),
    /// The line and the time of its end; `None` if it lasted until the end of the reading.
    pub ended: Option<(u64, u64)>,
    /// The node that it hit, if it was one.
    pub node: Option<usize>,
    /// The directed links that it hit.
    pub links: Vec<(usize, usize)>,
    /// What a partition does to frames, or when the server gets the call of a `call`.
    pub mode: String,
    /// The number of frames that it blocked, as far as known.
    pub struck: u64,
    /// What it did to files, in words; empty if it is not a disk fault.
    pub damage: String,
    /// The name of an action; empty for other faults.
    pub action: String,
    /// The evidence of an action or a shutdown, in words.
    pub result: String,
    /// The nodes of a power failure.
    pub(crate) nodes: Vec<usize>,
    /// The completion of a fault that had an effect on a served disk or on a clock.
    pub(crate) evidence: Option<Value>,
    /// The daemon that it hit, if it left the rest of the node alone.
    pub(crate) process: Option<String>,
    /// Its aim, such as `db/dcs`; empty without one.
    pub(crate) on: String,
    /// Whether it changed the members or a version.
    pub(crate) is_change: bool,
    /// Whether it left connections half open or hit a call, which may show much later.
    pub(crate) lingers: bool,
    /// The remote call that it hit.
    pub(crate) hit: Option<Hit>,
}

/// The faults that have been read so far.
#[derive(Debug, Default)]
pub struct Faults {
    all: Vec<FaultSpan>,
    kills: Vec<Kill>,
    /// Whether temblor served the disks.
    has_disks: bool,
}

/// A kill that belongs to a larger fault, such as a crash loop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kill {
    /// The line of its `invoke`, counted from 0.
    pub index: u64,
    /// Whom it hit.
    pub node: usize,
    /// The fault: `crash-loop 3`.
    pub of: String,
}

impl Faults {
    /// Takes a line of the nemesis.
    pub fn take(&mut self, op: &Op, other: &Other, names: &Names) {
        let id = other.value.get("id").and_then(Value::as_u64);
        match (other.f.as_str(), op.kind, id) {
            ("run", ..) => self.has_disks = other.value["disk"].is_string(),
            ("heal", Kind::Ok, _) => self.all.iter_mut().for_each(|fault| fault.end(op)),
            ("resume", Kind::Ok | Kind::Info, Some(id)) => self.end(op, id, 0),
            ("heal" | "resume" | "drained" | "interrupted" | "pause", Kind::Ok | Kind::Info, _) => {}
            ("heal" | "resume", Kind::Invoke, _) => {}
            (_, Kind::Invoke, Some(id)) => self.begin(op, id, other, names),
            ("kill", Kind::Invoke, None) => self.kills.extend(self.kill(op, other, names)),
            // A fault that could not be applied had no effect.
            (_, Kind::Fail, Some(id)) => self.all.retain(|fault| fault.id != id || fault.ended.is_some()),
            (_, _, Some(id)) => {
                self.end(op, id, struck(&other.value));
                let class = other.value["class"].as_str().unwrap_or_default();
                let is_of_machine = class == "clock" || self.has_disks && matches!(class, "disk" | "io");
                if !is_of_machine {
                    self.damage(id, &other.value);
                }
                if let Some(fault) = self.all.iter_mut().rev().find(|fault| fault.id == id) {
                    fault.result = result(op.kind, other);
                    fault.hit = Hit::of(&other.value["hit"]).filter(|_| fault.is_call() && op.kind == Kind::Ok);
                    let end = |key: &str| Some(names.find(other.value["hit"][key].as_str()?)?.at());
                    if let (Some(_), Some(link)) = (&fault.hit, end("from").zip(end("to"))) {
                        fault.links = vec![link];
                    }
                    fault.lingers =
                        fault.hit.is_some() || fault.f == "silent-drop" && other.value["closed"].get(0).is_some();
                    fault.evidence = (is_of_machine && op.kind == Kind::Ok).then(|| other.value.clone());
                }
            }
            _ => {}
        }
    }

    /// Whether any fault is in force.
    pub fn in_force(&self) -> bool {
        self.all.iter().any(|fault| fault.ended.is_none())
    }

    /// All faults in the order in which they began.
    pub fn all(&self) -> &[FaultSpan] {
        &self.all
    }

    /// All faults in the order in which they began, and the kills that belong to larger faults.
    pub fn into_all(self) -> (Vec<FaultSpan>, Vec<Kill>) {
        (self.all, self.kills)
    }

    fn kill(&self, op: &Op, other: &Other, names: &Names) -> Option<Kill> {
        let of = other.value.get("of").and_then(Value::as_u64)?;
        let node = names.find(other.value.get("node")?.as_str()?)?.at();
        let of = self.all.iter().rev().find(|fault| fault.id == of)?.name();
        Some(Kill { index: op.index, node, of })
    }

    fn begin(&mut self, op: &Op, id: u64, other: &Other, names: &Names) {
        if self.all.len() == KEPT {
            let over = self.all.iter().position(|fault| fault.ended.is_some()).unwrap_or(0);
            self.all.remove(over);
        }
        let text = |key| other.value.get(key).and_then(Value::as_str);
        let node = text("node").and_then(|name| names.find(name)).map(|node| node.at());
        let links = ["cut", "links"].iter().flat_map(|key| links(&other.value, key, names)).collect();
        let nodes = other.value["nodes"].as_array().into_iter().flatten().filter_map(|name| names.find(name.as_str()?));
        let (f, mode) =
            (other.f.clone(), text(if other.f == "call" { "server" } else { "mode" }).unwrap_or_default().to_owned());
        self.all.push(FaultSpan {
            f,
            id,
            began: (op.index, op.time),
            ended: None,
            node,
            links,
            mode,
            struck: 0,
            damage: String::new(),
            action: text("name").filter(|_| other.f == "action").map_or_else(String::new, shortened),
            result: String::new(),
            nodes: nodes.map(|node| node.at()).collect(),
            evidence: None,
            lingers: false,
            hit: None,
            process: text("process").filter(|_| matches!(&*other.f, "kill-process" | "pause-process")).map(shortened),
            on: text("on").map_or_else(String::new, shortened),
            is_change: matches!(
                (text("class"), other.f.as_str()),
                (Some("membership"), "leave" | "join" | "replace") | (Some("version"), "upgrade" | "downgrade")
            ),
        });
    }

    fn damage(&mut self, id: u64, value: &Value) {
        let Some(files) = value.get("files").and_then(Value::as_array) else { return };
        let change = |file: &Value| {
            let [before, after] = [0, 1].map(|at| file.get("bytes")?.get(at)?.as_u64());
            let name = file.get("file")?.as_str()?;
            Some(match (before?, after?) {
                (before, after) if before == after => format!("changed {name}"),
                (before, after) => format!("cut {name} from {before} to {after} bytes"),
            })
        };
        let changes: Vec<String> = files.iter().filter_map(change).collect();
        if let Some(fault) = self.all.iter_mut().rev().find(|fault| fault.id == id) {
            fault.damage = if changes.is_empty() { "left its files intact".to_owned() } else { changes.join(", ") };
        }
    }

    fn end(&mut self, op: &Op, id: u64, struck: u64) {
        if let Some(fault) = self.all.iter_mut().rev().find(|fault| fault.id == id) {
            fault.struck = fault.struck.max(struck);
            fault.end(op);
        }
    }
}

impl FaultSpan {
    /// `partition #3`, as the notes of a diagram call it; `action compact #4`.
    pub fn name(&self) -> String {
        if self.is_action() {
            format!("action {} #{}", self.action, self.id)
        } else {
            format!("{} #{}", self.f.trim_end_matches("-process"), self.id)
        }
    }

    /// The nodes that it hit.
    pub(crate) fn victims(&self) -> Vec<usize> {
        // A power failure of one node names it in both fields.
        let others = self.nodes.iter().copied().filter(|node| Some(*node) != self.node);
        self.node.into_iter().chain(others).collect()
    }

    /// Whether it is an operator's command.
    pub fn is_action(&self) -> bool {
        self.f == "action"
    }

    /// Whether it waits for one remote call.
    pub(super) fn is_call(&self) -> bool {
        self.f == "call" && !self.links.is_empty()
    }

    /// Its effect on frames, in a word.
    pub fn did(&self) -> &'static str {
        match (self.f.as_str(), self.mode.as_str()) {
            ("partition", "hold") => "held",
            ("delay" | "jitter" | "rate" | "reorder", _) => "delayed",
            ("duplicate", _) => "doubled",
            ("bites", _) => "hit",
            _ => "dropped",
        }
    }

    /// Whether it stops a node, once or again and again.
    pub fn pauses(&self) -> bool {
        matches!(self.f.as_str(), "pause" | "stutter")
    }

    /// Whether it lasts for a while on a machine whose node goes on.
    pub(crate) fn degrades(&self) -> bool {
        ["clock-", "disk-"].iter().any(|family| self.f.starts_with(family)) || self.f.ends_with("-error")
    }

    /// The affected links, in words: `n1 | n2, n3` for both directions, `n1 → n3` for one. If there is no such pattern, links
    /// between `drawn` nodes come first.
    pub fn place(&self, nodes: &[String], drawn: &[usize]) -> String {
        let pairs: BTreeSet<(usize, usize)> = self.links.iter().copied().collect();
        let from: BTreeSet<usize> = pairs.iter().map(|(from, _)| *from).collect();
        let to: BTreeSet<usize> = pairs.iter().map(|(_, to)| *to).collect();
        if nodes.len() > 2 && pairs.len() == nodes.len() * (nodes.len() - 1) {
            return "all links".to_owned();
        }
        let named = |set: &BTreeSet<usize>| listed(set.iter().map(|node| nodes[*node].as_str()));
        if from.is_disjoint(&to) && pairs.len() == from.len() * to.len() {
            return format!("{} → {}", named(&from), named(&to));
        }
        // The neighbours of one node, and the neighbours of one of those. If the cut has two sides, these are the sides.
        let beyond = |node: usize| -> BTreeSet<usize> {
            pairs.iter().filter(|(from, _)| *from == node).map(|(_, to)| *to).collect()
        };
        let other = from.first().map(|node| beyond(*node)).unwrap_or_default();
        let one = other.first().map(|node| beyond(*node)).unwrap_or_default();
        let both_ways = one.iter().all(|node| beyond(*node) == other) && other.iter().all(|node| beyond(*node) == one);
        if both_ways && one.is_disjoint(&other) && pairs.len() == 2 * one.len() * other.len() {
            return format!("{} | {}", named(&one), named(&other));
        }
        if pairs.len() == from.len() * (nodes.len() - 1) {
            return format!("{} → all others", named(&from));
        }
        let near = |(from, to): &&(usize, usize)| drawn.contains(from) && drawn.contains(to);
        let (mut links, far): (Vec<_>, Vec<_>) = pairs.iter().partition(near);
        links.extend(far);
        let shown = links.iter().take(LINKS_SHOWN).map(|(from, to)| format!("{} → {}", nodes[*from], nodes[*to]));
        let shown = shown.collect::<Vec<_>>().join(", ");
        match links.len().saturating_sub(LINKS_SHOWN) {
            0 => shown,
            more => format!("{shown} and {}", counted(more, "more link", "more links")),
        }
    }

    fn end(&mut self, op: &Op) {
        self.ended = self.ended.or(Some((op.index, op.time)));
    }
}

/// What the completion of an action or a shutdown says.
fn result(kind: Kind, Other { f, value }: &Other) -> String {
    let took = |key: &str| value[key].as_u64().map_or_else(String::new, |us| format!("in {} ms", us.div_ceil(1_000)));
    let said = ["output", "reason", "status"].iter().filter_map(|key| value[key].as_str());
    let said = said.filter_map(|text| text.lines().rfind(|line| !line.trim().is_empty())).next();
    let said = said.map_or_else(String::new, |line| format!(": {}", shortened(line.trim())));
    match (f.as_str(), kind) {
        ("shutdown", _) => took("stopped_us"),
        ("action", Kind::Ok) => format!("done {}", took("took_us")).trim_end().to_owned() + &said,
        ("action", _) => format!("failed{said}"),
        _ => String::new(),
    }
}

fn shortened(text: &str) -> String {
    clipped(&harmless(text), TEXT_MAX)
}

/// The frames that a completion counts: the third part of each triple in `blocked` or `bites`.
fn struck(value: &Value) -> u64 {
    let counted = ["blocked", "bites"].iter().filter_map(|key| value.get(key)?.as_array()).flatten();
    counted.filter_map(|triple| triple.get(2)?.as_u64()).sum()
}

fn links(value: &Value, key: &str, names: &Names) -> Vec<(usize, usize)> {
    let end = |link: &Value, at: usize| Some(names.find(link.get(at)?.as_str()?)?.at());
    let pair = |link: &Value| Some((end(link, 0)?, end(link, 1)?));
    value.get(key).and_then(Value::as_array).into_iter().flatten().filter_map(pair).collect()
}
