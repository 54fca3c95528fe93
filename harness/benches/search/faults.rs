//! Tells the faults of a history apart by what happened, and finds those whose victim was read before it was hit again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

/// A node lags if it has missed so many replies of its peers.
const LAG: u64 = 100;
const READS: [&str; 7] = ["read", "poll", "list", "watch", "txn", "balances", "scan"];

/// What distinguishes a fault.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Fault {
    /// Its name, and what it did at which call.
    what: String,
    /// The first, the second or a later such call.
    occurrence: u64,
    is_at_leader: bool,
    victim: Victim,
    is_peer_absent: bool,
    /// The action that the victim was running.
    action: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Victim {
    Current,
    Lagging,
    Starting,
}

/// A fault that has begun.
struct Open {
    node: String,
    f: String,
    value: Value,
    fault: Fault,
}

#[derive(Default)]
struct Reading {
    leader: Option<String>,
    starting: BTreeSet<String>,
    /// The number of all successful replies, and what that was at each node's latest one.
    replies: u64,
    replied_at: BTreeMap<String, u64>,
    open: BTreeMap<u64, Open>,
    /// The faults that have taken effect at each node since its last read.
    unread: BTreeMap<String, Vec<Fault>>,
    judged: BTreeSet<Fault>,
}

/// The distinct faults of all runs with a verdict, in the folder of a campaign that has kept them.
pub(crate) fn of_campaign(folder: &Path) -> Result<BTreeSet<Fault>> {
    let mut distinct = BTreeSet::new();
    for line in json_lines(&folder.join("runs.jsonl"))? {
        let is_judged = line["line"] == "run" && (line["mark"] == "held" || line["mark"] == "violation");
        if let Some(run) = line["folder"].as_str().filter(|_| is_judged) {
            let plan = serde_json::from_str(&fs::read_to_string(folder.join(run).join("plan.json"))?)?;
            distinct.extend(judged(&plan, &json_lines(&folder.join(run).join("history.jsonl"))?));
        }
    }
    Ok(distinct)
}

fn json_lines(path: &Path) -> Result<Vec<Value>> {
    let text = fs::read_to_string(path).with_context(|| format!("failed to read {}", path.display()))?;
    Ok(text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// The faults that took effect, and whose victim was read before another fault began there.
fn judged(plan: &Value, history: &[Value]) -> BTreeSet<Fault> {
    let mut reading = Reading::default();
    for op in history {
        let f = op["f"].as_str().unwrap_or_default();
        let value = &op["value"];
        match (op["process"].as_str(), value["id"].as_u64()) {
            (Some("nemesis"), Some(id)) if op["type"] == "invoke" && f != "resume" => {
                reading.begin(id, f, &with_aim(value, plan))
            }
            (Some("nemesis"), Some(id)) => reading.end(id, op["type"] == "ok" || value["kills"].as_u64() > Some(0)),
            (Some(node), _) if f == "leader" => reading.leader = Some(node.to_owned()),
            (Some(node), _) if f == "exit" => _ = reading.starting.insert(node.to_owned()),
            (None, _) if op["type"] == "ok" => reading.reply(f, value["node"].as_str().unwrap_or_default()),
            _ => {}
        }
    }
    reading.judged
}

impl Reading {
    fn begin(&mut self, id: u64, f: &str, value: &Value) {
        let Some(node) = victim(value) else { return };
        // An action is no fault, but belongs to the circumstances of one.
        if f == "action" {
            for open in self.open.values_mut().filter(|open| open.node == node && !open.value["at"].is_null()) {
                open.fault.action.get_or_insert(value["name"].to_string());
            }
        } else {
            self.unread.remove(&node);
        }

        let at = &value["at"];
        let crash = match value["crash"]["power-failure"]["keep_ppm"].as_u64() {
            Some(0) => "loses all",
            Some(_) if at["tear"].is_null() => "loses some",
            Some(_) => "tears",
            None => value["crash"].as_str().unwrap_or_default(),
        };
        let directions = [0, 1].map(|end| links(value).any(|link| link[end] == node));
        let missed = self.replies - self.replied_at.get(&node).copied().unwrap_or(0);
        let acting = self.open.values().find(|open| open.node == node && open.f == "action");

        let fault = Fault {
            what: format!("{f} {crash} {} {} {} {directions:?}", at["after"] == true, at["call"], at["file"]),
            occurrence: at["nth"].as_u64().unwrap_or(1).min(3),
            is_at_leader: self.leader.as_ref() == Some(&node),
            victim: match self.starting.contains(&node) {
                true => Victim::Starting,
                false if missed >= LAG => Victim::Lagging,
                false => Victim::Current,
            },
            is_peer_absent: self
                .open
                .values()
                .any(|open| open.node != node && ["partition", "pause"].contains(&&*open.f)),
            action: acting.map(|open| open.value["name"].to_string()),
        };
        self.open.insert(id, Open { node, f: f.to_owned(), value: value.clone(), fault });
    }

    fn end(&mut self, id: u64, has_effect: bool) {
        if let Some(open) = self.open.remove(&id).filter(|open| has_effect && open.f != "action") {
            self.unread.entry(open.node).or_default().push(open.fault);
        }
    }

    fn reply(&mut self, f: &str, node: &str) {
        self.replies += 1;
        self.replied_at.insert(node.to_owned(), self.replies);
        self.starting.remove(node);
        if READS.contains(&f) {
            self.judged.extend(self.unread.remove(node).into_iter().flatten());
        }
    }
}

/// Adds the call that a fault waited for, and its kind of crash. Only the plan has the pattern of the file, and the occurrence.
fn with_aim(value: &Value, plan: &Value) -> Value {
    let mut value = value.clone();
    let Some(fault) = plan["faults"].as_array().into_iter().flatten().find(|fault| fault["id"] == value["id"]) else {
        return value;
    };
    let fields = fault["fault"].as_object().and_then(|kinds| kinds.values().next()).unwrap_or(&Value::Null);

    value["crash"] = fields["crash"].clone();
    value["at"] = fields.get("at").unwrap_or(&fault["on"]["at"]).clone();
    if let Some(call) =
        fault["when"]["after"]["seen"]["next"]["event"].as_str().filter(|event| event.starts_with("disk:"))
    {
        value["at"]["call"] = call.into();
    }
    value
}

/// The node of a fault, or the one with most of its links.
fn victim(value: &Value) -> Option<String> {
    let ends = Vec::from_iter(links(value).flat_map(|link| [&link[0], &link[1]]).filter_map(Value::as_str));
    let busiest = ends.iter().copied().max_by_key(|node| ends.iter().filter(|end| *end == node).count());
    value["node"].as_str().or(value["nodes"][0].as_str()).or(busiest).map(str::to_owned)
}

fn links(value: &Value) -> impl Iterator<Item = &Value> {
    value["cut"].as_array().or(value["links"].as_array()).into_iter().flatten()
}
