//! The part of a nemesis op that says which fault it is about, and where that fault acts.

use serde::Serialize;
use serde_json::{Map, Value};

/// A directed link: the names of the sender and the receiver.
pub type Link = (String, String);

/// The common part of a fault's ops. Fields are written in this order.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct FaultOp {
    /// The op's `f`, which is not a part of its value.
    #[serde(skip)]
    pub f: String,
    /// The id of the fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
    /// The id of the larger fault, if this op is a step of one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub of: Option<u64>,
    /// The class of the fault, such as `link`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The plan's name for a fault of a single process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
    /// The nodes of a fault that can hit several.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The node of a fault that hits one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The name of an action.
    #[serde(rename = "name", skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    /// The other node that an action's command may name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    /// The daemon of a fault that leaves the rest of its node alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub process: Option<String>,
    /// The fault's settings, as its plan has them. [`FaultOp::read`] keeps `shape`, `mode` and `server`.
    #[serde(flatten)]
    pub settings: Map<String, Value>,
    /// The links of a partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cut: Option<Vec<Link>>,
    /// The links of any other fault of the network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub links: Option<Vec<Link>>,
    /// The ports to which the fault is limited.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<u16>,
    /// Why the fault was not applied, had no effect, or ended early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The aim of the fault, such as `db/dcs`. It is written after the evidence.
    #[serde(skip)]
    pub on: Option<String>,
}

/// The ops of the nemesis that readers distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// SIGKILL for a node, alone or as a step of a larger fault.
    Kill,
    /// SIGSTOP for a node.
    Pause,
    /// SIGCONT for a paused node.
    Resume,
    /// Many short pauses.
    Stutter,
    /// SIGKILL for one daemon.
    KillProcess,
    /// SIGSTOP for one daemon.
    PauseProcess,
    /// A cut of links.
    Partition,
    /// A fault of one remote call.
    Call,
    /// An operator's command.
    Action,
    /// A member leaves.
    Leave,
    /// A node joins.
    Join,
    /// A member leaves, and a new node with its name joins.
    Replace,
    /// An upgrade or a downgrade.
    VersionChange,
    /// The step of a fault that starts a node again.
    Restart,
    /// All faults have been healed.
    Heal,
    /// The nodes that the heal left out come back.
    Return,
    /// A line about the run as a whole.
    Run,
    /// Any other fault, also one that temblor does not know.
    Other,
}

impl FaultOp {
    /// The `shape` of the partition around the nodes that the heal leaves out.
    pub const LEFT_OUT: &str = "for-good";

    /// The op of the fault with this id.
    pub fn new(f: &str, id: u64, class: &str) -> Self {
        Self { f: f.to_owned(), id: Some(id), class: Some(class.to_owned()), ..Self::default() }
    }

    /// The op of a step that the fault with this id takes at a node.
    pub fn step(f: &str, of: u64, class: Option<&str>, node: &str) -> Self {
        let class = class.map(str::to_owned);
        Self { f: f.to_owned(), of: Some(of), class, node: Some(node.to_owned()), ..Self::default() }
    }

    /// Reads an op of the nemesis. A history may come from another tool, so a mistyped value counts as absent.
    pub fn read(f: &str, value: &Value) -> Self {
        let mut op = Self { f: f.to_owned(), ..Self::default() };
        let is_of_process = matches!(op.kind(), FaultKind::KillProcess | FaultKind::PauseProcess);

        for (key, field) in value.as_object().into_iter().flatten() {
            match key.as_str() {
                "id" => op.id = field.as_u64(),
                "of" => op.of = field.as_u64(),
                "class" => op.class = text(field),
                "fault" if is_of_process => op.fault = text(field),
                "process" if is_of_process => op.process = text(field),
                "nodes" => op.nodes = list(field, text),
                "node" => op.node = text(field),
                "name" if op.kind() == FaultKind::Action => op.action = text(field),
                "peer" => op.peer = text(field),
                "cut" => op.cut = Some(list(field, link)),
                "links" => op.links = Some(list(field, link)),
                "ports" => op.ports = list(field, |port| port.as_u64()?.try_into().ok()),
                "reason" => op.reason = text(field),
                "on" => op.on = text(field),
                "shape" | "mode" | "server" => {
                    op.settings.insert(key.clone(), field.clone());
                }
                _ => {}
            }
        }
        op
    }

    /// The value of a line with this op, followed by the fields of `evidence` and a `reason`.
    pub fn to_value(&self, evidence: Value, reason: Option<&str>) -> Value {
        let Ok(Value::Object(mut fields)) = serde_json::to_value(self) else { unreachable!("an op is plain data") };
        if let Value::Object(evidence) = evidence {
            fields.extend(evidence);
        }
        if let Some(reason) = reason {
            fields.insert("reason".to_owned(), reason.into());
        }
        if let Some(aim) = &self.on {
            fields.insert("on".to_owned(), aim.as_str().into());
        }
        Value::Object(fields)
    }

    /// The kind of this op. Other tools use `join` or `upgrade` for faults of their own, so changes need their class
    /// too.
    pub fn kind(&self) -> FaultKind {
        match (self.f.as_str(), self.class.as_deref()) {
            ("kill", _) => FaultKind::Kill,
            ("pause", _) => FaultKind::Pause,
            ("resume", _) => FaultKind::Resume,
            ("stutter", _) => FaultKind::Stutter,
            ("kill-process", _) => FaultKind::KillProcess,
            ("pause-process", _) => FaultKind::PauseProcess,
            ("partition", _) => FaultKind::Partition,
            ("call", _) => FaultKind::Call,
            ("action", _) => FaultKind::Action,
            ("leave", Some("membership")) if self.node.is_some() => FaultKind::Leave,
            ("join", Some("membership")) if self.node.is_some() => FaultKind::Join,
            ("replace", Some("membership")) if self.node.is_some() => FaultKind::Replace,
            ("upgrade" | "downgrade", Some("version")) => FaultKind::VersionChange,
            ("restart", _) if self.of.is_some() => FaultKind::Restart,
            ("heal", _) => FaultKind::Heal,
            ("return", _) if self.id.is_none() => FaultKind::Return,
            ("run" | "drained" | "interrupted" | "part", _) => FaultKind::Run,
            _ => FaultKind::Other,
        }
    }

    /// The links that the fault acts on.
    pub fn all_links(&self) -> impl Iterator<Item = &Link> {
        self.cut.iter().chain(&self.links).flatten()
    }

    /// A setting that is a text.
    pub fn setting(&self, key: &str) -> Option<&str> {
        self.settings.get(key)?.as_str()
    }
}

impl FaultKind {
    /// Whether an op of this kind is a fault, as opposed to the end of one or a line about the run.
    pub fn is_fault(self) -> bool {
        !matches!(self, Self::Resume | Self::Restart | Self::Heal | Self::Return | Self::Run)
    }

    /// Whether a fault of this kind changes the members or a version. The result outlasts the fault.
    pub fn is_change(self) -> bool {
        matches!(self, Self::Leave | Self::Join | Self::Replace | Self::VersionChange)
    }
}

pub(super) fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

fn link(value: &Value) -> Option<Link> {
    text(&value[0]).zip(text(&value[1]))
}

fn list<T>(value: &Value, read: fn(&Value) -> Option<T>) -> Vec<T> {
    value.as_array().into_iter().flatten().filter_map(read).collect()
}
