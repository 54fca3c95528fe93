//! Pairs each invocation in an imported Jepsen history with its completion. Models see whole requests, because a reply
//! may show what a request meant.
//!
//! The first pass finds the invocations that never complete, so that the second can hand them on at once.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::ImportError;
use super::op::{JepsenOp, name};
use crate::edn::key_text;
use crate::ledger::requests::NEVER;
use crate::op::Kind;
use crate::text::{excerpt, shortened};

/// Clients without a number of their own are numbered from here on.
pub(crate) const FIRST_NAMED_CLIENT: u32 = 1 << 31;

/// A request of a client. Positions count the ops of the file, from 0.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// The position of the invocation.
    pub begin: u64,
    /// The position of the completion, or [`NEVER`].
    pub end: u64,
    /// The line of the invocation, or of the completion if that is `ok`.
    pub line: u64,
    pub client: u32,
    pub f: String,
    /// The value of the invocation.
    pub invoke_value: Value,
    /// `info` if it never completed.
    pub outcome: Kind,
    /// The value of the completion.
    pub reply_value: Value,
    /// The op's `:key`, if it has one beside its value; otherwise null.
    pub key: Value,
    /// The `:error` of the request's last op, or null.
    pub error: Value,
    /// Whether Maelstrom marked the request as a read after recovery.
    pub is_final: bool,
    /// Whether the file shows only a part of a value.
    pub is_abridged: bool,
}

/// What an op does to its client's request.
pub(super) enum Paired {
    /// The op begins a request that a later op completes.
    Begins,
    /// The op is the last one of this request.
    Ends(Box<Request>),
    /// The op is a `fail` or an `info` of no request.
    Stray,
}

/// The open requests of all clients.
#[derive(Default)]
pub(super) struct Pairing {
    /// By client: the request that awaits its completion.
    open: BTreeMap<u32, Box<Request>>,
    /// The numbers given to the clients that the file identifies by name.
    pub names: BTreeMap<String, u32>,
    /// The positions of invocations without a completion. They are known after the first pass.
    pub unanswered: BTreeSet<u64>,
    /// Requests whose clients went on without a completion.
    abandoned: Vec<Request>,
    /// Whether a client may go on without a completion, as in old logs.
    pub may_abandon: bool,
    /// Whether any op so far was an invocation.
    pub has_invocations: bool,
    /// The error for the first `ok` of no request. A history that has only completions is no error.
    pub orphan: Option<ImportError>,
}

impl Request {
    /// A request as its first op shows it.
    fn from_first_op(op: &mut JepsenOp, begin: u64, client: u32) -> Box<Request> {
        Box::new(Request {
            begin,
            end: NEVER,
            line: op.line,
            client,
            f: std::mem::take(&mut op.f),
            invoke_value: op.value.take(),
            outcome: Kind::Info,
            reply_value: Value::Null,
            key: op.key.take(),
            error: op.error.take(),
            is_final: op.is_final,
            is_abridged: op.is_abridged,
        })
    }

    /// The request with its completion `op`, which is at position `end`.
    fn completed(mut self: Box<Self>, op: &mut JepsenOp, end: u64) -> Box<Request> {
        if op.kind == Kind::Ok {
            self.line = op.line;
            self.is_abridged |= op.is_abridged;
        }
        if self.key.is_null() {
            self.key = op.key.take();
        }
        self.is_final |= op.is_final;

        self.end = end;
        self.outcome = op.kind;
        self.reply_value = op.value.take();
        self.error = op.error.take();
        self
    }

    /// Whether the request was acknowledged.
    pub(super) fn is_ok(&self) -> bool {
        self.outcome == Kind::Ok
    }

    /// The request's function and values, for an error message.
    pub(super) fn describe(&self) -> String {
        let invocation = format!("`{} {}`", shortened(&self.f), excerpt(&self.invoke_value));
        let has_result = self.is_ok() && self.reply_value != self.invoke_value;
        if has_result { format!("{invocation} with the reply {}", excerpt(&self.reply_value)) } else { invocation }
    }

    /// The request's argument. Some clients choose that themselves, so that only the reply has it.
    pub(super) fn argument(&self) -> &Value {
        if self.invoke_value.is_null() && self.is_ok() { &self.reply_value } else { &self.invoke_value }
    }
}

impl Pairing {
    /// Pairs the client's op at this position, and moves its values into the request.
    pub(super) fn pair(&mut self, op: &mut JepsenOp, position: u64) -> Result<Paired, ImportError> {
        let client = self.client(&op.process);
        let error = |what: &str| ImportError::at(op.line, format!("process {} {what}", process_name(&op.process)));
        match (op.kind, self.open.remove(&client)) {
            (Kind::Invoke, Some(open)) if !self.may_abandon => {
                Err(error(&format!("starts a request, but the one in line {} is still open", open.line)))
            }
            (Kind::Invoke, open) => {
                self.has_invocations = true;
                self.abandoned.extend(open.map(|open| *open));

                let request = Request::from_first_op(op, position, client);
                if self.unanswered.contains(&position) {
                    return Ok(Paired::Ends(request));
                }
                self.open.insert(client, request);
                Ok(Paired::Begins)
            }
            (kind, Some(open)) if open.f != op.f && kind != Kind::Info => {
                let began = shortened(&open.f);
                let ends = shortened(&op.f);
                Err(error(&format!("completes `{ends}`, but it invoked `{began}` in line {}", open.line)))
            }
            (_, Some(open)) => Ok(Paired::Ends(open.completed(op, position))),
            (Kind::Fail | Kind::Info, None) if self.has_invocations => Ok(Paired::Stray),
            // A history may list only completions. Each is then a whole request.
            (kind, None) => {
                if kind == Kind::Ok && self.orphan.is_none() {
                    self.orphan = Some(error(&format!("has an `{}`, but no open request", name(kind))));
                }
                Ok(Paired::Ends(Request::from_first_op(&mut op.clone(), position, client).completed(op, position)))
            }
        }
    }

    /// The requests that never completed.
    pub(super) fn finish(&mut self) -> Vec<Request> {
        let mut incomplete = std::mem::take(&mut self.abandoned);
        incomplete.extend(std::mem::take(&mut self.open).into_values().map(|open| *open));
        self.unanswered.extend(incomplete.iter().map(|request| request.begin));
        incomplete
    }

    /// The number of a process: its own if that is below [`FIRST_NAMED_CLIENT`], or else one that is assigned on first
    /// sight.
    fn client(&mut self, process: &Value) -> u32 {
        let number = process.as_u64().or_else(|| process.as_str()?.parse().ok());
        let next = FIRST_NAMED_CLIENT.saturating_add(self.names.len() as u32);
        match number.filter(|number| *number < u64::from(FIRST_NAMED_CLIENT)) {
            Some(number) => number as u32,
            None => *self.names.entry(process_name(process)).or_insert(next),
        }
    }
}

/// A process as the file names it.
fn process_name(process: &Value) -> String {
    if process.is_null() { "nil".to_owned() } else { key_text(process) }
}
