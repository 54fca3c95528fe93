//! Imports histories of transactions, as Elle checks them: `:txn [[:append 5 3] [:r 5 [1 3]]]` on lists, and
//! `:txn [[:w 5 3] [:r 5 3]]` on registers.
//!
//! Jepsen's test `long-fork` has the same values with `:write` and `:read`. In jepsen-io/sql, `:insert` and `:update`
//! are writes that may find nothing to do; the reply then leaves them out. No history says which level was promised.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Context, Model, Setup, shape_error};
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::{DEFAULT_NODE, Line, Translation};
use crate::isolation::property_of;
use crate::op::Kind;
use crate::property::listed;

#[derive(Default)]
pub(super) struct Transactions {
    has_appends: bool,
    has_writes: bool,
    reads_lists: bool,
    /// Whether any request is called `txn`, or has no name.
    has_txn: bool,
    /// The keys and values of micro-operations called `:write`, as in Knossos.
    written_pairs: BTreeSet<String>,
    /// Whether one of those was written twice.
    has_rewrites: bool,
    /// This and the next two flags show whether keys start empty or as 0.
    reads_nil: bool,
    reads_zero: bool,
    writes_zero: bool,
    /// What a read of a register returns before any write.
    initial: Value,
}

/// A micro-operation: temblor's name for its function, its key and its value.
type MicroOp<'a> = (&'static str, &'a Value, &'a Value);

fn parse_micro_op(item: &Value) -> Option<MicroOp<'_>> {
    let (f, key, value) = match item.as_array()?.as_slice() {
        [f, key, value] => (f, key, value),
        [f, key] => (f, key, &Value::Null),
        _ => return None,
    };
    match f.as_str()?.trim_start_matches(':') {
        "r" | "read" => Some(("r", key, value)),
        "w" | "write" | "insert" | "update" => Some(("w", key, value)),
        "append" => Some(("append", key, value)),
        _ => None,
    }
}

/// Whether a transaction has a write that its system may leave out.
fn has_conditional_write(value: &Value) -> bool {
    let is_conditional =
        |micro_op: &Value| matches!(micro_op[0].as_str(), Some("insert" | "update" | ":insert" | ":update"));
    value.as_array().is_some_and(|micro_ops| micro_ops.iter().any(is_conditional))
}

/// Translates each write as a transaction of its own. Without a reply, it is unknown which conditional writes were
/// made.
fn one_transaction_per_write(request: &Request, micro_ops: &[MicroOp<'_>]) -> Translation {
    let writes = micro_ops.iter().filter(|(f, ..)| *f != "r");
    let each = writes.flat_map(|write| [Kind::Invoke, Kind::Info].map(|kind| line(request, kind, &[*write])));
    Translation { invocation: each.collect(), ..Translation::default() }
}

fn line(request: &Request, kind: Kind, micro_ops: &[MicroOp<'_>]) -> Line {
    Line::of(request.client, kind, "txn", DEFAULT_NODE, [("txn", &micro_ops)])
}

/// Whether a value is a list of at least one micro-operation.
pub(crate) fn is_transaction(value: &Value) -> bool {
    value
        .as_array()
        .is_some_and(|micro_ops| !micro_ops.is_empty() && micro_ops.iter().all(|item| parse_micro_op(item).is_some()))
}

impl Transactions {
    /// Parses the micro-operations of `value`. A read of the initial value becomes a read of null.
    fn micro_ops<'a>(&self, request: &Request, value: &'a Value) -> Result<Vec<MicroOp<'a>>, String> {
        let parse = |item| match parse_micro_op(item)? {
            ("r", key, value) if *value == self.initial => Some(("r", key, &Value::Null)),
            other => Some(other),
        };
        let micro_ops = value.as_array().and_then(|micro_ops| micro_ops.iter().map(parse).collect());
        micro_ops.ok_or_else(|| shape_error(request, "a list of steps like [:r key value]", value))
    }

    /// Decides between lists and registers, and refuses a history that fits neither.
    fn choose_variant(&self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        let refused = |why: &str| Err(ImportError::of_file(why.to_owned()));
        let is_list = self.has_appends || self.reads_lists && !self.has_writes;
        match (context.settings.model.is_some(), setup.model) {
            _ if self.has_appends && self.has_writes => return refused("its transactions mix appends and writes"),
            _ if self.has_rewrites => {
                return refused(
                    "its transactions write the same values again, as in Knossos's multi-register; no model has that",
                );
            }
            (true, "list-append") if self.has_writes => {
                return refused("its transactions write; try --model rw-register");
            }
            (true, "rw-register" | "long-fork") if is_list => {
                return refused("its transactions append; try --model list-append");
            }
            (false, _) if !is_list => setup.model = if self.has_txn { "rw-register" } else { "long-fork" },
            _ => {}
        }
        Ok(())
    }

    /// Sets what a key holds at first: the user's choice, or else 0 if the reads suggest that, or else nothing.
    fn choose_initial_value(&mut self, context: &Context<'_>, setup: &mut Setup) {
        if setup.model != "list-append" {
            let starts_as_zero = self.reads_zero && !self.reads_nil && !self.writes_zero && !context.test.is_maelstrom;
            self.initial = if starts_as_zero { Value::from(0) } else { Value::Null };
            setup.subject = "transactions on registers";
        }
        if context.settings.initial.is_none() && !self.initial.is_null() {
            setup.guess_initial("each key starts as", &self.initial);
        }
        self.initial = context.settings.initial.clone().unwrap_or(self.initial.take());
        setup.assume(match &self.initial {
            Value::Null => "each key starts empty (change with --initial)".to_owned(),
            initial => format!("each key starts as {initial}, which is shown as null (change with --initial)"),
        });
    }

    /// The isolation levels to check, and the reason for that choice.
    fn levels(context: &Context<'_>, setup: &Setup) -> Result<(Vec<&'static str>, &'static str), String> {
        let named = &context.test.consistency_models;
        let level_of = |model: &String| {
            property_of(model).ok_or_else(|| format!("the test checked {model}, which temblor can't decide"))
        };
        Ok(match setup.model {
            "long-fork" => (vec!["snapshot-isolation"], "which forbids long forks"),
            _ if !named.is_empty() => (named.iter().map(level_of).collect::<Result<_, _>>()?, "as in the test's log"),
            _ if context.test.was_valid == Some(true) => {
                (vec!["read-uncommitted"], "since results.edn is valid but names no level")
            }
            _ if !context.has_invocations => (vec!["serializable"], "since the file shows no real time"),
            _ => (vec!["strict-serializable"], "Elle's default"),
        })
    }
}

impl Model for Transactions {
    fn scan(&mut self, request: &Request) -> bool {
        let value = if request.is_ok() { &request.reply_value } else { &request.invoke_value };
        let is_txn = matches!(request.f.as_str(), "txn" | "");
        if !is_transaction(value) {
            return is_txn && value.as_array().is_some_and(Vec::is_empty);
        }

        self.has_txn |= is_txn;
        for (original, (f, key, value)) in
            value.as_array().into_iter().flatten().filter_map(|item| Some((item, parse_micro_op(item)?)))
        {
            self.has_appends |= f == "append";
            self.has_writes |= f == "w";
            self.writes_zero |= f == "w" && *value == 0;
            self.has_rewrites |= original[0] == "write" && !self.written_pairs.insert(format!("{key} {value}"));
            if f == "r" && request.is_ok() {
                self.reads_lists |= value.is_array();
                self.reads_nil |= value.is_null();
                self.reads_zero |= *value == 0;
            }
        }
        true
    }

    fn configure(&mut self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        self.choose_variant(context, setup)?;
        self.choose_initial_value(context, setup);

        if !context.settings.has_required {
            let choose = |why| ImportError::of_file(format!("{why}; choose a level with --consistency-models"));
            let (levels, why) = Self::levels(context, setup).map_err(choose)?;
            let names = listed(levels.iter().map(|level| (*level).to_owned()).collect());
            setup.assume(format!("the system promises {names}, {why} (change with --consistency-models)"));
            setup.promises = levels;
        }
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        let is_conditional = has_conditional_write(&request.invoke_value);
        let invoked = self.micro_ops(
            request,
            if is_conditional && request.is_ok() { &request.reply_value } else { request.argument() },
        )?;
        if is_conditional && request.outcome == Kind::Info {
            return Ok(one_transaction_per_write(request, &invoked));
        }

        let completed = request.is_ok().then(|| self.micro_ops(request, &request.reply_value)).transpose()?;
        let completion = vec![line(request, request.outcome, completed.as_ref().unwrap_or(&invoked))];
        Ok(Translation { invocation: vec![line(request, Kind::Invoke, &invoked)], completion, skipped: None })
    }
}
