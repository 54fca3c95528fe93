//! Counts the faults that had an effect, and keeps the reasons of those that had none.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::MAX_FAULTS;
use crate::faults::evidence::{self, ActionEvidence, CrashEvidence};
use crate::faults::{FaultKind, FaultOp};

/// How many reasons a verdict gives for faults without an effect.
const MAX_REASONS: usize = 3;
/// The longest reason, in characters.
const REASON_MAX: usize = 200;

/// The effects of all faults so far.
#[derive(Default)]
pub(crate) struct Effects {
    /// How many faults had an effect, by class (`link`, `kill`, ...).
    pub by_class: BTreeMap<String, u64>,
    /// How many ops show an effect, by class and name.
    pub ops: BTreeMap<(String, String), u64>,
    /// The classes and names of faults that had an effect (`link` and `loss`), also with their aims (`loss:db/dcs`).
    names: BTreeSet<String>,
    /// The faults in `by_class`, by their ids.
    counted: BTreeMap<u64, Counted>,
    /// The first faults without an effect.
    misses: Vec<Miss>,
}

/// Under which class a fault is counted in `by_class`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Counted {
    /// The fault has killed a node, and had no other effect so far.
    AsKill,
    InOwnClass,
}

/// A fault that had no effect.
struct Miss {
    /// The names under which a user can request the fault.
    names: Vec<String>,
    reason: String,
}

impl Effects {
    /// Whether a fault of this class or name had an effect.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Whether any fault had an effect.
    pub(crate) fn has_any(&self) -> bool {
        !self.names.is_empty()
    }

    /// Why the faults with this class or name had no effect, or any faults without one: the first few different
    /// reasons.
    pub(crate) fn reasons(&self, name: Option<&str>) -> Vec<&str> {
        let mut reasons = Vec::new();
        for miss in &self.misses {
            let has_name = name.is_none_or(|name| miss.names.iter().any(|other| other == name));
            if has_name && reasons.len() < MAX_REASONS && !reasons.contains(&miss.reason.as_str()) {
                reasons.push(miss.reason.as_str());
            }
        }
        reasons
    }

    /// Counts a fault that has completed with `ok`.
    pub(super) fn add(&mut self, op: &FaultOp) {
        self.count_fault(op);
        if let Some(class) = &op.class {
            *self.ops.entry((class.clone(), op.f.clone())).or_default() += 1;
        }
        self.add_names(op);
    }

    /// Marks the names under which a user can request this fault as having had an effect.
    pub(super) fn add_names(&mut self, op: &FaultOp) {
        self.names.extend(names_of(op));
    }

    /// Records an `info` or a `fail`, whose evidence is in `value`.
    pub(super) fn add_miss(&mut self, op: &FaultOp, value: &Value) {
        if op.id.is_some() && self.misses.len() < MAX_FAULTS {
            self.misses.push(Miss { names: names_of(op), reason: reason(op, value) });
        }
    }

    /// Counts a fault once, however many nodes it kills. If it has no other effect, it counts as a kill.
    fn count_fault(&mut self, op: &FaultOp) {
        // An op with `of` is a kill that its parent fault has made. When the parent itself completes, it moves from the
        // kills to its own class.
        if let Some(parent_id) = op.of {
            if self.counted.contains_key(&parent_id) {
                return;
            }
            self.counted.insert(parent_id, Counted::AsKill);
        } else if op.id.and_then(|id| self.counted.insert(id, Counted::InOwnClass)) == Some(Counted::AsKill) {
            self.by_class.entry("kill".to_owned()).and_modify(|kills| *kills = kills.saturating_sub(1));
            self.by_class.retain(|_, count| *count > 0);
        }

        let class = op.class.as_ref().unwrap_or(&op.f);
        *self.by_class.entry(class.clone()).or_default() += 1;
    }
}

/// The names by which a fault can be requested, also with its aim.
fn names_of(op: &FaultOp) -> Vec<String> {
    let mut names = Vec::new();
    for name in op.class.iter().chain([&op.f]).chain(&op.fault).chain(&op.action) {
        names.push(name.clone());
        if let Some(aim) = &op.on {
            names.push(format!("{name}:{aim}"));
        }
    }
    names
}

/// Why a fault had no effect.
fn reason(op: &FaultOp, value: &Value) -> String {
    if let Some(reason) = &op.reason {
        return reason.chars().take(REASON_MAX).collect();
    }
    if op.kind() == FaultKind::Action
        && let Some(status) = evidence::read::<ActionEvidence>(value).status
    {
        return format!("it ended with {status}");
    }

    let reason = match op.class.as_deref() {
        Some("partition" | "link" | "connection") => "it met no message",
        Some("clock") => "no program read the clock",
        Some("disk" | "io") if evidence::read::<CrashEvidence>(value).kills.is_some() => "it changed no file",
        Some("disk" | "io") => "it met no call that it could affect",
        _ => "nothing was seen of it",
    };
    reason.to_owned()
}
