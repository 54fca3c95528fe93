//! Explains a violation of linearizability: the few operations without a valid order, in words and as intervals.
//!
//! The sentence names the operation that does not fit: the value that it saw, and why that value was impossible.
//!
//! The witness is built from the register's [`core`](core()): a small subset of its operations that still has no valid
//! order. A compare-and-set may be weakened to a read or a write there. An operation is identified by its `call`, and
//! value 0 is the initial one.

use super::problem::Problem;
use crate::ledger::registers::{Access, RegisterRequest};
use crate::linearizability::alternatives::alternatives;
use crate::linearizability::brute_force::has_order;
use crate::linearizability::core::core;
use crate::linearizability::operation::{Action, NEVER, Object, TimedOperation};
use crate::op::{NULL, Node};
use crate::proof::{CitedOp, Proof};
use crate::property::HistoryEnd;
use crate::steps;
use crate::text::shortened;
use crate::verdict::Bar;

/// How many characters of a text to show.
const CHARS_SHOWN: usize = 24;
/// How many possible values to name.
const VALUES_NAMED: usize = 10;
/// How many operations of the core to show.
const OPERATIONS_SHOWN: usize = 100;

/// A violation, and the operations that prove it.
struct Violation<'a> {
    problem: &'a Problem<'a>,
    /// The operations without a valid order.
    core: Vec<TimedOperation>,
    /// The operation that does not fit the others: the last of the core to return.
    wrong: TimedOperation,
    /// The last write of the value that `wrong` saw.
    last_write: Option<TimedOperation>,
    /// A change that had certainly replaced that value before `wrong` began.
    replacement: Option<TimedOperation>,
    /// The first write of that value, if all of them began after `wrong` had returned.
    written_later: Option<TimedOperation>,
    /// The values that were possible instead, in words.
    alternatives: Option<String>,
}

/// The witness that a register is not linearizable, or the reason why we can't show one.
pub(crate) fn explain_violation(problem: &Problem<'_>, end: &HistoryEnd<'_>) -> Result<Proof, String> {
    // Cross-check the core by brute force, which returns `None` if there are too many orders to try.
    let (object, core) = core(&problem.object, &problem.operations);
    let brute_force_finds_order = has_order(&object, &core);
    let returned = core.iter().filter(|operation| operation.returned());
    let wrong = returned.max_by_key(|operation| operation.end).copied();
    let (Some(wrong), None | Some(false)) = (wrong, brute_force_finds_order) else {
        let key = problem.key();
        return Err(format!(
            "key {key}: the search finds no order, but brute force finds one; this is a bug in temblor"
        ));
    };

    // A core of one operation does not show why its value was impossible, so look for that in the full history.
    let (last_write, replacement) = if core.len() == 1 { write_and_replacement(problem, &wrong) } else { (None, None) };
    let written_later = if core.len() == 1 { later_write(problem, &wrong) } else { None };
    let alternatives = if replacement.is_none() { describe_alternatives(problem, &wrong) } else { None };
    let violation = Violation { problem, core, wrong, last_write, replacement, written_later, alternatives };

    let mut sentence = violation.sentence();
    if let Some(stale_or_lost) = violation.describe_stale_or_lost() {
        sentence += &stale_or_lost;
    }
    if brute_force_finds_order.is_none() {
        sentence += "; the search shows this, but there are too many orders to confirm it by trying them all";
    }
    if violation.core.len() > OPERATIONS_SHOWN {
        sentence +=
            &format!("; the proof takes {} operations, and here are the last {OPERATIONS_SHOWN}", violation.core.len());
    }

    let mut cited_ops: Vec<CitedOp> =
        violation.shown_operations().map(|operation| violation.cited_op(operation, end)).collect();
    if let Some(refused) = violation.refused_write() {
        let client = format!("client {}", refused.client);
        let node = end.name(refused.node);
        sentence += &format!("; {node} refused {client}'s request to write it");
        let what = format!("gets a refusal from {node}");
        cited_ops.push(CitedOp::known(refused.answered, &client, what, "a refused write must not take effect"));
    }
    Ok(Proof {
        sentence,
        cited_ops,
        nodes: violation.nodes(),
        messages: Vec::new(),
        shape: violation.shape(),
        consequence_of: None,
    })
}

/// The last write of the value that an operation saw, and a later change that had certainly replaced it.
fn write_and_replacement(
    problem: &Problem<'_>,
    observer: &TimedOperation,
) -> (Option<TimedOperation>, Option<TimedOperation>) {
    let Some(value) = observer.action.needs() else { return (None, None) };
    let written = problem.writes_of(value).rfind(|write| write.call < observer.end);
    // Only the initial value is there without a write, and it precedes every change.
    if written.is_none() && value != 0 {
        return (None, None);
    }

    let replaced = problem.changes().rfind(|change| {
        change.returned() && change.end < observer.call && written.is_none_or(|written| change.call > written.end)
    });
    (written.copied(), replaced.copied())
}

/// The first write of the value that an operation saw, if none began before it returned.
fn later_write(problem: &Problem<'_>, observer: &TimedOperation) -> Option<TimedOperation> {
    let value = problem.original(observer).action.needs()?;
    let first = problem.writes_of(value).next()?;
    (first.call > observer.end).then_some(*first)
}

/// Describes the values that an operation could have found instead. The core can't show them, since it lacks writes.
fn describe_alternatives(problem: &Problem<'_>, wrong: &TimedOperation) -> Option<String> {
    if problem.object != Object::Register {
        return None;
    }
    let wrong = problem.original(wrong);
    let values = alternatives(&problem.operations, wrong)?;

    // The list explains nothing if it has a value that would have satisfied the operation.
    let is_satisfiable = values.iter().any(|value| match wrong.action {
        Action::Differs(from) => *value != from,
        action => action.needs() == Some(*value),
    });
    if is_satisfiable {
        return None;
    }

    if values.len() > VALUES_NAMED {
        return Some(format!("one of {} other values", values.len()));
    }
    let mut words = Vec::from_iter(values.into_iter().map(|value| problem.value_text(value)));
    let last = words.pop()?;
    Some(if words.is_empty() { last } else { format!("{} or {last}", words.join(", ")) })
}

impl Violation<'_> {
    /// The name of this kind of violation in a verdict.
    fn shape(&self) -> &'static str {
        match (self.replacement, self.core.len()) {
            (Some(_), _) => "stale",
            (None, 1) => "unwritten",
            _ => "no-order",
        }
    }

    /// The nodes that served the core, beginning with that of the wrong operation.
    fn nodes(&self) -> Vec<Node> {
        let mut nodes = Vec::new();
        for operation in std::iter::once(&self.wrong).chain(&self.core) {
            let node = self.problem.request(operation).node;
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        nodes
    }

    /// The operations to show, in the order of their calls. These are the original ones, which the core may have
    /// weakened.
    fn shown_operations(&self) -> impl Iterator<Item = &TimedOperation> {
        let last = &self.core[self.core.len().saturating_sub(OPERATIONS_SHOWN)..];
        let all = last
            .iter()
            .chain([&self.wrong])
            .chain(&self.last_write)
            .chain(&self.replacement)
            .chain(&self.written_later);
        let calls: Vec<u32> = all.map(|operation| operation.call).collect();
        self.problem.operations.iter().filter(move |operation| calls.contains(&operation.call))
    }

    /// States what the wrong operation did, and the most specific reason that we have for why it is impossible.
    fn sentence(&self) -> String {
        let key = self.problem.key();
        let wrong = self.problem.original(&self.wrong);
        let client = self.problem.request(wrong).client;
        let value = |number| self.problem.value_text(number);
        let (observation, seen_value) = match wrong.action {
            Action::Read(seen_value) => {
                (format!("client {client} read {} from key {key}", value(seen_value)), seen_value)
            }
            Action::Cas(from, to) => {
                (format!("client {client} replaced {} by {} in key {key}", value(from), value(to)), from)
            }
            Action::Differs(from) => (format!("client {client} did not find {} in key {key}", value(from)), from),
            Action::Write(number) | Action::Append(number) => (format!("client {client} wrote to key {key}"), number),
        };

        if let Some(missing) = self.missing_append() {
            return format!("{observation}, but {missing}");
        }
        let subject = if matches!(wrong.action, Action::Read(_)) { "the read" } else { "that" };
        match (self.core.len(), self.replacement.and_then(|operation| operation.action.makes())) {
            (1, Some(new)) => {
                format!(
                    "{observation}, though {} had been replaced by {} before {subject} began",
                    value(seen_value),
                    value(new)
                )
            }
            (1, None) if self.written_later.is_some() => format!("{observation}, before any client wrote it"),
            (1, None) if wrong.action.needs().is_some() && !self.is_written(seen_value) => {
                format!("{observation}, though no accepted request wrote it")
            }
            _ => match (self.rival_client(seen_value), &self.alternatives) {
                (Some(rival_client), _) => format!("{observation}, and client {rival_client} replaced it too"),
                (None, Some(others)) => format!("{observation}, but only {others} was possible"),
                (None, None) => format!("{observation}, which fits no order of the operations"),
            },
        }
    }

    /// The refused request to write the value that was read, if nothing else could have written it.
    fn refused_write(&self) -> Option<&RegisterRequest> {
        let seen = self.wrong.action.needs()?;
        if self.shape() != "unwritten" || self.is_written(seen) {
            return None;
        }

        // `values` maps this key's value numbers to those of the whole history, which requests use. The core may number
        // further texts, which no request wrote and which are not in `values`.
        let value = *self.problem.values.get(seen as usize)?;
        self.problem.register.requests.iter().find(|request| request.access == Access::Refused(value))
    }

    /// A clause on what became of the write that the wrong read missed. If a later read returns its value, the wrong
    /// read was only stale. If none does, the write is probably lost.
    fn describe_stale_or_lost(&self) -> Option<String> {
        let wrong = self.problem.original(&self.wrong);
        let (Action::Read(seen), Object::Register) = (wrong.action, &self.problem.object) else { return None };
        let (missed, value) = self.missed_write(wrong, seen)?;
        let value_text = self.problem.value_text(value);

        let mut later_reads = self.problem.operations.iter().filter(|operation| {
            operation.call > wrong.end && operation.returned() && matches!(operation.action, Action::Read(_))
        });
        if later_reads.clone().any(|read| read.action.needs() == Some(value)) {
            return Some(format!("; a later read returned {value_text}, so this one was stale"));
        }

        // Once another change may have replaced the value, its absence proves nothing.
        let others = self.problem.changes().filter(|change| change.end > missed.call && change.call != missed.call);
        let next_change_call = others.map(|change| change.call).min().unwrap_or(NEVER);
        let is_missed_again = later_reads.any(|read| read.end < next_change_call);

        // A concurrent read or a cas may still have found the value.
        let is_found = self.problem.operations.iter().any(|operation| {
            operation.returned() && operation.end > wrong.call && operation.action.needs() == Some(value)
        });
        (is_missed_again && !is_found)
            .then(|| format!("; no later read returned {value_text} either, so that write is probably lost"))
    }

    /// The last write that returned before `read` began, and its value. `None` unless no other write has that value,
    /// and the value `seen` by the read is certainly older.
    fn missed_write(&self, read: &TimedOperation, seen: u32) -> Option<(&TimedOperation, u32)> {
        let missed = self.problem.changes().filter(|change| change.end < read.call).max_by_key(|change| change.call)?;
        let value = missed.action.makes()?;

        let is_unique = self.problem.writes_of(value).count() == 1;
        let seen_existed = seen == 0 || self.is_written(seen);
        let seen_is_older = self.problem.writes_of(seen).all(|write| write.end <= missed.call);
        (is_unique && seen_existed && seen_is_older).then_some((missed, value))
    }

    fn is_written(&self, value: u32) -> bool {
        self.problem.writes_of(value).next().is_some()
    }

    /// An append that the text lacks, though it was acknowledged or read earlier.
    fn missing_append(&self) -> Option<String> {
        let Object::Text(texts) = &self.problem.object else { return None };
        let seen = self.text_read_by(&self.wrong, texts)?;

        for operation in self.core.iter().rev() {
            let part = match operation.action {
                Action::Append(text) => &texts[text as usize],
                // A write counts only if it is the sole other operation. One that had replaced it would be in the core.
                Action::Write(text) if self.core.len() == 2 => &texts[text as usize],
                _ => continue,
            };
            if contains(seen, part) {
                continue;
            }

            let why = if operation.end < self.wrong.call {
                "it was acknowledged earlier".to_owned()
            } else if let Some(reader) = self.earlier_reader(part, texts) {
                format!("client {reader} had read it earlier")
            } else {
                continue;
            };
            let writer = self.problem.request(operation).client;
            return Some(format!("client {writer}'s {} is missing, though {why}", self.problem.label(operation)));
        }
        None
    }

    /// A client that had read a text with this part before the wrong operation began.
    fn earlier_reader(&self, part: &[u8], texts: &[Vec<u8>]) -> Option<u32> {
        let mut earlier = self.core.iter().filter(|operation| operation.end < self.wrong.call);
        let read =
            earlier.find(|operation| self.text_read_by(operation, texts).is_some_and(|text| contains(text, part)))?;
        Some(self.problem.request(read).client)
    }

    /// The text that an operation returned, if it is a read.
    fn text_read_by<'t>(&self, operation: &TimedOperation, texts: &'t [Vec<u8>]) -> Option<&'t [u8]> {
        let Action::Read(text) = self.problem.original(operation).action else { return None };
        Some(&texts[text as usize])
    }

    /// Another client whose compare-and-set replaced `value`, if the register held that value only once.
    fn rival_client(&self, value: u32) -> Option<u32> {
        let writes = self.problem.operations.iter().filter(|operation| operation.action.makes() == Some(value)).count();
        // The initial value was there once without being written.
        let occurrences = if value == 0 { writes + 1 } else { writes };
        if !is_cas_from(&self.wrong, value) || occurrences > 1 {
            return None;
        }

        let rival_client =
            self.core.iter().find(|operation| operation.call != self.wrong.call && is_cas_from(operation, value))?;
        Some(self.problem.request(rival_client).client)
    }

    /// An operation as an op of the witness, with its interval (a [`Bar`]) for the diagram.
    fn cited_op(&self, operation: &TimedOperation, end: &HistoryEnd<'_>) -> CitedOp {
        let request = self.problem.request(operation);
        let node = end.name(request.node);
        let what = self.problem.label(operation);
        let has_answer = request.end != NEVER;
        let mut lines = vec![request.asked.index];
        if has_answer {
            lines.push(request.answered.index);
        }

        let bar = Bar {
            client: request.client,
            node: node.to_owned(),
            what: what.clone(),
            begin_ns: request.asked.time,
            end_ns: has_answer.then_some(request.answered.time),
            lines,
            is_wrong: operation.call == self.wrong.call,
        };

        let at = if has_answer { request.answered } else { request.asked };
        let process = format!("client {}", request.client);
        let cited_op = CitedOp::known(
            at,
            &process,
            format!("{} at {node}", self.problem.verb_phrase(operation)),
            self.fact(operation),
        );
        self.problem.tag_cited_op(operation, cited_op.with_bar(bar))
    }

    /// The note beside an operation in the witness; empty if there is nothing to add.
    fn fact(&self, operation: &TimedOperation) -> String {
        if operation.call == self.wrong.call {
            return match &self.alternatives {
                _ if self.replacement.is_some() => "no client can have written it again since".to_owned(),
                Some(others) => format!("only {others} was possible"),
                None => "this is impossible".to_owned(),
            };
        }

        if self.replacement.is_some_and(|change| change.call == operation.call) {
            "the old value is gone from here on".to_owned()
        } else if self.written_later.is_some_and(|write| write.call == operation.call) {
            "this began only after that had ended".to_owned()
        } else if self.problem.request(operation).end == NEVER {
            "it may or may not have taken effect".to_owned()
        } else {
            String::new()
        }
    }
}

impl Problem<'_> {
    /// The operations that can change the value (all but reads and refused compare-and-sets), in the order of their
    /// calls.
    fn changes(&self) -> impl DoubleEndedIterator<Item = &TimedOperation> {
        self.operations.iter().filter(|operation| !operation.action.is_read())
    }

    /// The changes that leave this value.
    fn writes_of(&self, value: u32) -> impl DoubleEndedIterator<Item = &TimedOperation> {
        self.changes().filter(move |change| change.action.makes() == Some(value))
    }

    /// The register's key, for a sentence.
    fn key(&self) -> String {
        self.registers.value(self.register.key).to_string()
    }

    /// The value with this number, shortened for a sentence.
    fn value_text(&self, number: u32) -> String {
        // `values` gives the value's number in the whole history, under which `registers` stores it.
        let text = self.registers.value(self.values[number as usize]).to_string();
        if self.object == Object::Register { shortened(&text) } else { abridged(&text) }
    }

    /// The original of an operation in the core.
    fn original(&self, operation: &TimedOperation) -> &TimedOperation {
        let at = self.operations.binary_search_by_key(&operation.call, |operation| operation.call);
        &self.operations[at.expect("a core consists of operations of the history")]
    }

    /// Describes an operation as a verb phrase that follows the client's name.
    fn verb_phrase(&self, operation: &TimedOperation) -> String {
        match self.original(operation).action {
            Action::Read(value) => format!("reads {}", self.value_text(value)),
            Action::Differs(value) => format!("learns that the value is not {}", self.value_text(value)),
            Action::Write(value) if self.values[value as usize] == NULL => "deletes the key".to_owned(),
            Action::Write(value) => format!("writes {}", self.value_text(value)),
            Action::Cas(from, to) => format!("changes {} to {}", self.value_text(from), self.value_text(to)),
            Action::Append(value) => format!("appends {}", self.value_text(value)),
        }
    }

    /// Describes an operation as a short label for its interval.
    fn label(&self, operation: &TimedOperation) -> String {
        match self.original(operation).action {
            Action::Read(value) => format!("read {}", self.value_text(value)),
            Action::Differs(value) => format!("cas from {} refused", self.value_text(value)),
            Action::Write(value) if self.values[value as usize] == NULL => "delete".to_owned(),
            Action::Write(value) => format!("write {}", self.value_text(value)),
            Action::Cas(from, to) => format!("cas {} to {}", self.value_text(from), self.value_text(to)),
            Action::Append(value) => format!("append {}", self.value_text(value)),
        }
    }

    /// Tags an op of the witness for reports: as a read, or with the value that it writes if that is a number.
    pub(crate) fn tag_cited_op(&self, operation: &TimedOperation, cited_op: CitedOp) -> CitedOp {
        match self.original(operation).action {
            Action::Read(_) => cited_op.doing(steps::Action::Reads),
            Action::Differs(_) => cited_op,
            Action::Write(value) | Action::Cas(_, value) | Action::Append(value) => {
                cited_op.about(self.value_text(value).parse().map(steps::Subject::Value))
            }
        }
    }
}

/// The end of a long text, where the last appends are.
fn abridged(text: &str) -> String {
    let count = text.chars().count();
    if count <= CHARS_SHOWN {
        text.to_owned()
    } else {
        "...".chars().chain(text.chars().skip(count - CHARS_SHOWN)).collect()
    }
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    memchr::memmem::find(text, part).is_some()
}

fn is_cas_from(operation: &TimedOperation, value: u32) -> bool {
    matches!(operation.action, Action::Cas(from, _) if from == value)
}
