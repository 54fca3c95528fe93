//! Explains a violation of linearizability: the few operations without a valid order, in words and as intervals.
//!
//! The sentence names the operation that does not fit: the value that it saw, and why that value was impossible.

use super::problem::Problem;
use crate::ledger::registers::{Access, RegisterRequest};
use crate::linearizability::alternatives::alternatives;
use crate::linearizability::brute_force::has_order;
use crate::linearizability::core::core;
use crate::linearizability::operation::{Action, NEVER, Object, TimedOperation};
use crate::op::{NULL, Node};
use crate::proof::{Point, Proof};
use crate::property::Ending;
use crate::steps;
use crate::text::shortened;
use crate::verdict::Bar;

/// How many characters of a text to show.
const SHOWN: usize = 24;
/// How many possible values to name.
const NAMED: usize = 10;
/// How many operations of the core to show.
const LAST: usize = 100;

/// A violation, and the operations that prove it.
struct Account<'a> {
    problem: &'a Problem<'a>,
    /// The operations without a valid order.
    core: Vec<TimedOperation>,
    /// The one that does not fit the others: the last to return.
    wrong: TimedOperation,
    /// The write of the value that it saw, and the change that had replaced it.
    written: Option<TimedOperation>,
    replaced: Option<TimedOperation>,
    /// The first write of that value, if all of them began after it had returned.
    written_later: Option<TimedOperation>,
    /// The values that were possible instead, in words.
    alternatives: Option<String>,
}

/// The proof that a register is not linearizable, or the reason why we can't show one.
pub fn account(problem: &Problem<'_>, end: &Ending<'_>) -> Result<Proof, String> {
    let (object, core) = core(&problem.object, &problem.operations);
    let confirmed = has_order(&object, &core);
    let returned = core.iter().filter(|operation| operation.returned());
    let wrong = returned.max_by_key(|operation| operation.end).copied();
    let (Some(wrong), None | Some(false)) = (wrong, confirmed) else {
        let key = problem.key();
        return Err(format!(
            "key {key}: the search finds no order, but brute force finds one; this is a bug in temblor"
        ));
    };
    let (written, replaced) = if core.len() == 1 { replacement(problem, &wrong) } else { (None, None) };
    let written_later = if core.len() == 1 { later_write(problem, &wrong) } else { None };
    let alternatives = if replaced.is_none() { possible(problem, &wrong) } else { None };
    let account = Account { problem, core, wrong, written, replaced, written_later, alternatives };
    let mut sentence = account.sentence();
    if let Some(fate) = account.fate() {
        sentence += &fate;
    }
    if confirmed.is_none() {
        sentence += "; the search shows this, but there are too many orders to confirm it by trying them all";
    }
    if account.core.len() > LAST {
        sentence += &format!("; the proof takes {} operations, and here are the last {LAST}", account.core.len());
    }
    let mut points: Vec<Point> = account.shown().map(|operation| account.point(operation, end)).collect();
    let others = account.core.iter().filter(|operation| operation.call != wrong.call);
    let mut nodes: Vec<Node> = Vec::new();
    for operation in std::iter::once(&wrong).chain(others) {
        let node = problem.request(operation).node;
        if !nodes.contains(&node) {
            nodes.push(node);
        }
    }
    if let Some(refused) = account.refused() {
        let (by, node) = (format!("client {}", refused.client), end.name(refused.node));
        sentence += &format!("; {node} refused {by}'s request to write it");
        let what = format!("gets a refusal from {node}");
        points.push(Point::known(refused.answered, &by, what, "a refused write must not take effect"));
    }
    Ok(Proof { sentence, points, nodes, messages: Vec::new(), shape: account.shape(), consequence_of: None })
}

/// The last write of the value that an operation saw, and a later change that had certainly replaced it.
fn replacement(problem: &Problem<'_>, seen: &TimedOperation) -> (Option<TimedOperation>, Option<TimedOperation>) {
    let changes = || problem.operations.iter().filter(|one| !one.action.is_read());
    let value = seen.action.needs();
    let written = changes().rev().find(|one| value.is_some() && one.action.makes() == value && one.call < seen.end);
    if written.is_none() && value != Some(0) {
        return (None, None);
    }
    // The initial value was there before everything else.
    let behind = |one: &&TimedOperation| written.is_none_or(|written| one.call > written.end);
    let between = changes().rev().filter(|one| one.returned() && one.end < seen.call).find(behind);
    (written.copied(), between.copied())
}

/// The first write of the value that an operation saw, if none began before it returned.
fn later_write(problem: &Problem<'_>, seen: &TimedOperation) -> Option<TimedOperation> {
    let value = problem.original(seen).action.needs()?;
    let first = problem.operations.iter().find(|one| !one.action.is_read() && one.action.makes() == Some(value))?;
    (first.call > seen.end).then_some(*first)
}

/// The values that an operation could have found instead, in words. The core can't tell, since it lacks writes.
fn possible(problem: &Problem<'_>, wrong: &TimedOperation) -> Option<String> {
    let wrong = problem.original(wrong);
    let values = (problem.object == Object::Register).then(|| alternatives(&problem.operations, wrong))??;
    let is_fine = |value: &u32| match wrong.action {
        Action::Differs(from) => *value != from,
        action => action.needs() == Some(*value),
    };
    if values.iter().any(is_fine) {
        return None;
    }
    if values.len() > NAMED {
        return Some(format!("one of {} other values", values.len()));
    }
    let mut words = Vec::from_iter(values.into_iter().map(|value| problem.value(value)));
    let last = words.pop()?;
    Some(if words.is_empty() { last } else { format!("{} or {last}", words.join(", ")) })
}

impl Account<'_> {
    fn shape(&self) -> &'static str {
        match (self.replaced, self.core.len()) {
            (Some(_), _) => "stale",
            (None, 1) => "unwritten",
            _ => "no-order",
        }
    }

    /// The operations to show, in the order of their calls. These are the original ones, which the core may have
    /// weakened.
    fn shown(&self) -> impl Iterator<Item = &TimedOperation> {
        let last = &self.core[self.core.len().saturating_sub(LAST)..];
        let all =
            last.iter().chain([&self.wrong]).chain(&self.written).chain(&self.replaced).chain(&self.written_later);
        let calls: Vec<u32> = all.map(|operation| operation.call).collect();
        self.problem.operations.iter().filter(move |operation| calls.contains(&operation.call))
    }

    fn sentence(&self) -> String {
        let key = self.problem.key();
        let wrong = self.problem.original(&self.wrong);
        let client = self.problem.request(wrong).client;
        let value = |number| self.problem.value(number);
        let (did, seen) = match wrong.action {
            Action::Read(seen) => (format!("client {client} read {} from key {key}", value(seen)), seen),
            Action::Cas(from, to) => {
                (format!("client {client} replaced {} by {} in key {key}", value(from), value(to)), from)
            }
            Action::Differs(from) => (format!("client {client} did not find {} in key {key}", value(from)), from),
            Action::Write(number) | Action::Append(number) => (format!("client {client} wrote to key {key}"), number),
        };
        if let Some(missing) = self.missing() {
            return format!("{did}, but {missing}");
        }
        let began = if matches!(wrong.action, Action::Read(_)) { "the read" } else { "that" };
        match (self.core.len(), self.replaced.and_then(|operation| operation.action.makes())) {
            (1, Some(new)) => {
                format!("{did}, though {} had been replaced by {} before {began} began", value(seen), value(new))
            }
            (1, None) if self.written_later.is_some() => format!("{did}, before any client wrote it"),
            (1, None) if wrong.action.needs().is_some() && !self.is_written(seen) => {
                format!("{did}, though no accepted request wrote it")
            }
            _ => match (self.rival(seen), &self.alternatives) {
                (Some(rival), _) => format!("{did}, and client {rival} replaced it too"),
                (None, Some(others)) => format!("{did}, but only {others} was possible"),
                (None, None) => format!("{did}, which fits no order of the operations"),
            },
        }
    }

    /// The refused request to write the value that was read, if nothing else could have written it.
    fn refused(&self) -> Option<&RegisterRequest> {
        let seen = self.wrong.action.needs().filter(|_| self.shape() == "unwritten")?;
        if self.is_written(seen) {
            return None;
        }
        // Of texts there are more than those that somebody wrote.
        let value = *self.problem.values.get(seen as usize)?;
        self.problem.register.requests.iter().find(|request| request.access == Access::Refused(value))
    }

    /// What became of the write that a read missed: later reads return its value if the read was only stale, and don't if the
    /// write is lost.
    fn fate(&self) -> Option<String> {
        let wrong = self.problem.original(&self.wrong);
        let (Action::Read(seen), Object::Register) = (wrong.action, &self.problem.object) else { return None };
        let changes = || self.problem.operations.iter().filter(|one| !one.action.is_read());
        let missed = changes().filter(|one| one.end < wrong.call).max_by_key(|one| one.call)?;
        let makes = |value: u32| changes().filter(move |one| one.action.makes() == Some(value));
        let value = missed.action.makes().filter(|value| makes(*value).count() == 1)?;
        let was_there = seen == 0 || makes(seen).next().is_some();
        if !was_there || makes(seen).any(|one| one.end > missed.call) {
            return None;
        }
        // Once another change may have replaced the value, its absence proves nothing.
        let others = changes().filter(|one| one.end > missed.call && one.call != missed.call);
        let replaced = others.map(|one| one.call).min().unwrap_or(NEVER);
        let later = self.problem.operations.iter().filter(|one| one.call > wrong.end && one.returned());
        let reads = |one: &&TimedOperation| matches!(one.action, Action::Read(_));
        let (later, shown) = (later.filter(reads), self.problem.value(value));
        if later.clone().any(|one| one.action.needs() == Some(value)) {
            return Some(format!("; a later read returned {shown}, so this one was stale"));
        }
        // A concurrent read or a cas may still have found it.
        let is_found =
            |one: &TimedOperation| one.returned() && one.end > wrong.call && one.action.needs() == Some(value);
        let is_lost = later.clone().any(|one| one.end < replaced) && !self.problem.operations.iter().any(is_found);
        is_lost.then(|| format!("; no later read returned {shown} either, so that write is probably lost"))
    }

    fn is_written(&self, value: u32) -> bool {
        self.problem.operations.iter().any(|one| !one.action.is_read() && one.action.makes() == Some(value))
    }

    /// An append that the text lacks, though it was acknowledged or read earlier.
    fn missing(&self) -> Option<String> {
        let Object::Text(texts) = &self.problem.object else { return None };
        let read = |operation: &TimedOperation| match self.problem.original(operation).action {
            Action::Read(text) => Some(texts[text as usize].as_slice()),
            _ => None,
        };
        let holds = |text: &[u8], part: u32| memchr::memmem::find(text, &texts[part as usize]).is_some();
        let seen = read(&self.wrong)?;
        let before = || self.core.iter().filter(|one| one.end < self.wrong.call);
        self.core.iter().rev().find_map(|one| {
            let text = match one.action {
                Action::Append(text) => text,
                // Another write would be part of the core.
                Action::Write(text) if self.core.len() == 2 => text,
                _ => return None,
            };
            let missing =
                || format!("client {}'s {} is missing", self.problem.request(one).client, self.problem.label(one));
            if holds(seen, text) {
                None
            } else if one.end < self.wrong.call {
                Some(format!("{}, though it was acknowledged earlier", missing()))
            } else {
                let reader = before().find(|other| read(other).is_some_and(|seen| holds(seen, text)))?;
                Some(format!(
                    "{}, though client {} had read it earlier",
                    missing(),
                    self.problem.request(reader).client
                ))
            }
        })
    }

    /// The client that replaced the same value, which had been there only once.
    fn rival(&self, value: u32) -> Option<u32> {
        let replaces = |operation: &&TimedOperation| matches!(operation.action, Action::Cas(from, _) if from == value);
        let makes = self.problem.operations.iter().filter(|one| one.action.makes() == Some(value)).count();
        // The first value was there without being written.
        if !replaces(&&self.wrong) || makes > usize::from(value != 0) {
            return None;
        }
        let rival = self.core.iter().filter(|one| one.call != self.wrong.call).find(replaces)?;
        Some(self.problem.request(rival).client)
    }

    fn point(&self, operation: &TimedOperation, end: &Ending<'_>) -> Point {
        let request = self.problem.request(operation);
        let (node, what) = (end.name(request.node), self.problem.label(operation));
        let has_answer = request.end != NEVER;
        let mut lines = vec![request.asked.index];
        lines.extend(has_answer.then_some(request.answered.index));
        let is_wrong = operation.call == self.wrong.call;
        let is = |other: Option<TimedOperation>| other.is_some_and(|other| other.call == operation.call);
        let fact = match (is_wrong, has_answer) {
            (true, _) if self.replaced.is_some() => "no client can have written it again since".to_owned(),
            (true, _) => self
                .alternatives
                .as_ref()
                .map_or("this is impossible".to_owned(), |others| format!("only {others} was possible")),
            _ if is(self.replaced) => "the old value is gone from here on".to_owned(),
            _ if is(self.written_later) => "this began only after that had ended".to_owned(),
            (_, false) => "it may or may not have taken effect".to_owned(),
            _ => String::new(),
        };
        let bar = Bar {
            client: request.client,
            node: node.to_owned(),
            what: what.clone(),
            begin_ns: request.asked.time,
            end_ns: has_answer.then_some(request.answered.time),
            lines,
            is_wrong,
        };
        let at = if has_answer { request.answered } else { request.asked };
        let process = format!("client {}", request.client);
        let point = Point::known(at, &process, format!("{} at {node}", self.problem.step_text(operation)), fact);
        self.problem.typed(operation, point.with_bar(bar))
    }
}

impl Problem<'_> {
    fn key(&self) -> String {
        self.registers.value(self.register.key).to_string()
    }

    fn value(&self, number: u32) -> String {
        let text = self.registers.value(self.values[number as usize]).to_string();
        if self.object == Object::Register { shortened(&text) } else { abridged(&text) }
    }

    /// The original of an operation in the core.
    fn original(&self, operation: &TimedOperation) -> &TimedOperation {
        let at = self.operations.binary_search_by_key(&operation.call, |one| one.call);
        &self.operations[at.expect("a core consists of operations of the history")]
    }

    /// Describes an operation as a verb phrase that follows the client's name.
    fn step_text(&self, operation: &TimedOperation) -> String {
        match self.original(operation).action {
            Action::Read(value) => format!("reads {}", self.value(value)),
            Action::Differs(value) => format!("learns that the value is not {}", self.value(value)),
            Action::Write(value) if self.values[value as usize] == NULL => "deletes the key".to_owned(),
            Action::Write(value) => format!("writes {}", self.value(value)),
            Action::Cas(from, to) => format!("changes {} to {}", self.value(from), self.value(to)),
            Action::Append(value) => format!("appends {}", self.value(value)),
        }
    }

    fn label(&self, operation: &TimedOperation) -> String {
        match self.original(operation).action {
            Action::Read(value) => format!("read {}", self.value(value)),
            Action::Differs(value) => format!("cas from {} refused", self.value(value)),
            Action::Write(value) if self.values[value as usize] == NULL => "delete".to_owned(),
            Action::Write(value) => format!("write {}", self.value(value)),
            Action::Cas(from, to) => format!("cas {} to {}", self.value(from), self.value(to)),
            Action::Append(value) => format!("append {}", self.value(value)),
        }
    }

    /// Adds the type of an operation to its step.
    pub fn typed(&self, operation: &TimedOperation, point: Point) -> Point {
        match self.original(operation).action {
            Action::Read(_) => point.doing(steps::Action::Reads),
            Action::Differs(_) => point,
            Action::Write(value) | Action::Cas(_, value) | Action::Append(value) => {
                point.about(self.value(value).parse().map(steps::Subject::Value))
            }
        }
    }
}

/// The end of a long text, where the last appends are.
fn abridged(text: &str) -> String {
    let count = text.chars().count();
    if count <= SHOWN {
        text.to_owned()
    } else {
        text.chars().skip(count - SHOWN).fold("...".to_owned(), |a, c| a + &c.to_string())
    }
}
