//! Turns the ops of Jepsen's nemesis into faults with a beginning and an end. These appear in diagrams, and never
//! affect a verdict.
//!
//! Jepsen records each action twice, before and after it. Only the name of an action says whether it begins or ends a
//! fault.

use serde_json::json;

use super::op::JepsenOp;
use super::translation::Line;
use crate::op::Kind;

/// The first words of actions that begin a lasting fault, and of those that end one.
const LASTING_FAULT_WORDS: [&str; 7] = ["kill", "crash", "pause", "partition", "isolate", "disconnect", "split"];
const HEAL_WORDS: [&str; 8] = ["stop", "heal", "resume", "restart", "recover", "reset", "connect", "fix"];
/// Names that mean something else in temblor's histories.
const RESERVED: [&str; 12] = [
    "run",
    "drained",
    "interrupted",
    "part",
    "impaired",
    "files-intact",
    "action",
    "shutdown",
    "late",
    "rewrite",
    "first-start",
    "contact",
];
/// The most faults in force, and the longest name of one.
const ACTIVE_MAX: usize = 64;
const NAME_MAX: usize = 40;

/// The faults in force.
#[derive(Default)]
pub(super) struct Nemesis {
    /// Whether a plain `start` begins a partition.
    starts_partitions: bool,
    /// The action that was recorded once so far.
    half_recorded_action: Option<String>,
    /// The faults that have begun and not ended.
    active: Vec<Fault>,
    /// How many faults have begun, which is the id of the latest.
    fault_count: u64,
}

struct Fault {
    id: u64,
    name: String,
    /// Whether the fault lasts until another action ends it.
    is_lasting: bool,
}

impl Nemesis {
    /// Records in the first pass whether `start` means a partition.
    pub(super) fn scan(&mut self, op: &JepsenOp) {
        let value_starts_with =
            |word: &str| op.value[0] == word || op.value.as_str().is_some_and(|text| text.starts_with(word));
        self.starts_partitions |= op.f == "start" && (value_starts_with("isolated") || value_starts_with("Cut off"));
    }

    /// Translates an op in the second pass. A fault targets all `nodes`, since the file does not say which client uses
    /// which.
    pub(super) fn translate(&mut self, op: &JepsenOp, nodes: &[String]) -> Vec<Line> {
        // A momentary fault ends at the next op. The second record of an action adds nothing.
        let mut lines = self.end_faults(|fault| !fault.is_lasting);
        if self.half_recorded_action.take().is_some_and(|f| f == op.f) && op.kind != Kind::Invoke {
            return lines;
        }
        self.half_recorded_action = Some(op.f.clone());

        // The subject of `start-partition` is `partition`.
        let words: Vec<&str> = op.f.split(['-', '_']).collect();
        let subject_words = words.iter().filter(|word| !["start", "stop"].contains(word));
        let subject = subject_words.copied().collect::<Vec<_>>().join("-");

        // Jepsen's `start` begins a partition if it has no value, and restarts nodes if it names some.
        let has_killed_nodes = self.active.iter().any(|fault| is_kill(&fault.name));
        let is_partition = self.starts_partitions && (op.value.is_null() || op.value[0] == "isolated");
        let restarts =
            (has_killed_nodes || op.value == "all") && !is_partition && ["", "node", "db"].contains(&subject.as_str());

        // The first and the last word say which faults the action ends. Any other action begins a fault.
        let is_healed: &dyn Fn(&Fault) -> bool = match (words[0], words[words.len() - 1]) {
            ("start", _) if restarts || self.is_active(&format!("kill-{subject}")) => &|fault| is_kill(&fault.name),
            ("restart", _) => &|fault| is_kill(&fault.name),
            ("resume", _) => &|fault| fault.name.starts_with("pause"),
            ("stop", _) | (_, "stop") if !subject.is_empty() => &|fault| fault.name.contains(&subject),
            ("reset", _) => &|fault| fault.name.contains(words[words.len() - 1]),
            (first, _) if HEAL_WORDS.contains(&first) => &|_| true,
            (first, last) => {
                let is_lasting = first == "start" || last == "start" || LASTING_FAULT_WORDS.contains(&first);
                lines.extend(self.begin_fault(&subject, is_lasting, nodes));
                return lines;
            }
        };
        lines.extend(self.end_faults(is_healed));
        lines
    }

    /// Ends the faults that are still in force.
    pub(super) fn finish(&mut self) -> Vec<Line> {
        self.end_faults(|_| true)
    }

    fn is_active(&self, name: &str) -> bool {
        self.active.iter().any(|fault| fault.name == name)
    }

    /// Begins a fault, unless one of that name is in force, or too many are.
    fn begin_fault(&mut self, subject: &str, is_lasting: bool, nodes: &[String]) -> Option<Line> {
        let name = match subject {
            "" if self.starts_partitions => "partition".to_owned(),
            "" => "fault".to_owned(),
            // temblor's own `kill` and `pause` hit one known node.
            "kill" | "pause" => format!("{subject}-nodes"),
            _ if RESERVED.contains(&subject) => format!("{subject}-fault"),
            _ => subject.chars().take(NAME_MAX).collect(),
        };
        if self.is_active(&name) || self.active.len() == ACTIVE_MAX {
            return None;
        }

        self.fault_count += 1;
        let value = json!({ "id": self.fault_count, "class": name, "nodes": nodes });
        let line = Line::of_nemesis(Kind::Invoke, &name, &value);
        self.active.push(Fault { id: self.fault_count, name, is_lasting });
        Some(line)
    }

    /// Ends the faults for which `ends` is true.
    fn end_faults(&mut self, ends: impl Fn(&Fault) -> bool) -> Vec<Line> {
        let line =
            |fault: Fault| Line::of_nemesis(Kind::Ok, &fault.name, &json!({ "id": fault.id, "class": fault.name }));
        self.active.extract_if(.., |fault| ends(fault)).map(line).collect()
    }
}

fn is_kill(name: &str) -> bool {
    name.starts_with("kill") || name.starts_with("crash")
}
