//! Imports histories of registers, as Knossos and Porcupine check them.
//!
//! These forms are understood:
//!
//! ```text
//! :write 3    :read 3    :cas [3 4]                      one register
//! :write [7 3]    :read [7 nil]    :cas [7 [3 4]]        key 7 of many (`jepsen.independent`)
//! :cas [7 3 4]    :read {:key 7}                         the same, as other clients write it
//! :write [7 [nil 3]], then [7 [12 3]]                    the reply adds version 12 (etcd's tests)
//! :append "x", with :key "a" in the op                   texts by key (Porcupine)
//! ```

mod initial;
mod nil_reads;
mod shapes;

use serde_json::Value;

use super::transactions::is_transaction;
use super::{Context, Model, Setup, Structures, has_only_key, pair, shape_error};
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::Translation;
use crate::op::Kind;
use initial::Initial;
use nil_reads::NilReads;
use shapes::Shapes;

pub(super) const FUNCTIONS: [&str; 10] =
    ["read", "write", "cas", "get", "put", "set", "append", "delete", "compare-and-set", "final-read"];

/// The key of a single register.
static ONLY_KEY: std::sync::LazyLock<Value> = std::sync::LazyLock::new(|| Value::from(0));

/// Where a request has its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// The value has no key: there is only one register, or the op has a `:key`.
    Single,
    /// The key is the first part of the value.
    Pairs,
}

/// What a request does to its register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Read,
    Write,
    Cas,
    Append,
    Delete,
}

#[derive(Default)]
pub(super) struct Registers {
    /// `None` until `configure`, unless the user chose it.
    layout: Option<Layout>,
    /// Counts the forms of the requests, from which the layout is inferred.
    shapes: Shapes,
    /// Collects the first events on each register, from which the initial value is guessed.
    initial: Initial,
    /// The structures of written and read values. If they differ, the history is probably not of this model.
    structures: Structures,
    /// Whether a read of nil means that the result is unknown.
    skips_nil: bool,
    /// Finds reads of nil that may be lost writes. Present if `skips_nil` is a guess about a history with keys, which
    /// Knossos's examples don't have.
    nil_reads: Option<NilReads>,
    /// Whether each value comes with a version, as in `[12 3]`.
    is_versioned: bool,
    /// Whether a failed compare-and-set proves that the register held another value.
    observes_refusals: bool,
}

impl Access {
    fn of(f: &str) -> Access {
        match f {
            "read" | "get" | "final-read" => Access::Read,
            "cas" | "compare-and-set" => Access::Cas,
            "append" => Access::Append,
            "delete" => Access::Delete,
            _ => Access::Write,
        }
    }
}

impl Registers {
    pub(super) fn with(layout: Layout) -> Self {
        Self { layout: Some(layout), ..Self::default() }
    }

    pub(crate) fn of_knossos() -> Self {
        Self { skips_nil: true, ..Self::default() }
    }

    /// Whether the history has only one register.
    fn is_single(&self) -> bool {
        self.layout == Some(Layout::Single) && !self.shapes.has_key_fields()
    }

    /// Sets what the registers hold at first: the user's choice, an empty text if there are appends, or else a guess.
    fn choose_initial_value(&self, context: &Context<'_>, setup: &mut Setup) {
        if let Some(initial) = &context.settings.initial {
            setup.initially = initial.clone();
        } else if self.shapes.has_appends {
            setup.initially = Value::from("");
        } else if self.initial.has_nil && !self.skips_nil {
            // A register was found empty.
            setup.initially = Value::Null;
        } else {
            setup.initially = self.initial.guess(self.is_single(), context).unwrap_or_default();
            if !setup.initially.is_null() {
                let what = if self.is_single() { "the register starts as" } else { "each register starts as" };
                // Warn that the guess may hide a violation, unless the test's own checker accepted the history.
                setup.guess_initial(what, &setup.initially.clone());
            }
        }
    }

    /// Lists the assumptions about the history, for the user.
    fn list_assumptions(&self, setup: &mut Setup) {
        let subject = if self.is_single() { "the register" } else { "each register" };
        let first = if setup.initially.is_null() { "empty".to_owned() } else { format!("as {}", setup.initially) };
        setup.assume(format!("{subject} starts {first} (change with --initial)"));

        if self.layout == Some(Layout::Pairs) {
            setup.assume("each value is a pair of a key and its value");
        }
        if self.is_versioned {
            setup.assume("each value comes with a version, which is not checked");
        }
        if self.skips_nil && self.initial.has_nil {
            setup.assume("a read of nil has no result, as in Knossos (change with --model register)");
        }
        if self.observes_refusals {
            setup.assume("a failed cas found another value, as in Porcupine");
        }
    }

    /// Splits the value of a request's invocation or completion into the key and the rest, without any version.
    fn split_key<'a>(&self, request: &'a Request, value: &'a Value) -> Result<(&'a Value, &'a Value), String> {
        let (key, rest) = match (self.layout, pair(value)) {
            (Some(Layout::Pairs), Some(pair)) => pair,
            (Some(Layout::Pairs), None) if Access::of(&request.f) == Access::Delete => (value, &Value::Null),
            (Some(Layout::Pairs), None) => return Err(shape_error(request, "a key and a value", value)),
            _ if self.shapes.has_key_fields() && request.key.is_null() => {
                return Err(format!("`{}` has no key, but other requests have one", request.f));
            }
            _ => (if request.key.is_null() { &ONLY_KEY } else { &request.key }, value),
        };

        if self.is_versioned
            && let Some((_version, value)) = pair(rest)
        {
            return Ok((key, value));
        }
        Ok((key, rest))
    }

    /// Translates a read. Its key may be in the invocation, in the reply, or in both.
    fn translate_read(&mut self, request: &Request) -> Result<Translation, String> {
        let invoked_key = match &request.invoke_value {
            Value::Null => None,
            invoked_key => Some(self.split_key(request, invoked_key).map_or(invoked_key, |(key, _)| key)),
        };
        let (key, value) = match (self.split_key(request, &request.reply_value), invoked_key) {
            (Ok((key, _)), Some(invoked_key)) if request.is_ok() && key != invoked_key => {
                return Err(format!("a read of key {invoked_key} returns key {key}"));
            }
            (Ok((key, value)), invoked_key) => (invoked_key.unwrap_or(key), value),
            // The client returned the value without its key.
            (Err(_), Some(key)) if !request.is_ok() || !request.reply_value.is_null() => (key, &request.reply_value),
            (Err(why), _) if request.is_ok() && !request.reply_value.is_null() => return Err(why),
            (Err(_), _) => return Ok(Translation::skipped("without a result")),
        };

        if request.is_ok() {
            match &mut self.nil_reads {
                Some(nil_reads) if value.is_null() => nil_reads.record_nil(key, request),
                Some(nil_reads) => nil_reads.record_value(key, request),
                None => {}
            }
            if self.skips_nil && value.is_null() {
                return Ok(Translation::skipped("of nil"));
            }
            self.structures.record_read(request.line, value);
        }
        Ok(Translation::of(request, "read", &[("key", key)], &[("value", value)]))
    }

    fn translate_cas(&mut self, request: &Request, key: &Value, operands: &Value) -> Result<Translation, String> {
        let (from, to) = shapes::cas_operands(operands).ok_or_else(|| shape_error(request, "two values", operands))?;
        self.structures.record_write(to);
        let mut translation = Translation::of(request, "cas", &[("key", key), ("from", from), ("to", to)], &[]);

        // A failure with a reason of its own need not be a mismatch. Give it an error, so that it is not taken for one.
        let has_reason = !request.error.is_null() || request.reply_value != request.invoke_value;
        if self.observes_refusals && request.outcome == Kind::Fail && has_reason {
            translation.completion[0].text.extend_from_slice(b",\"error\":[\"unknown\",\"\"]");
        }
        Ok(translation)
    }
}

impl Model for Registers {
    fn scan(&mut self, request: &Request) -> bool {
        let access = Access::of(&request.f);

        // Transactions belong to other models, and so do writes such as `[7 nil]`, whose value only the reply has.
        let has_micro_ops = |value| is_transaction(value) || pair(value).is_some_and(|(_, rest)| is_transaction(rest));
        let is_chosen_later = access == Access::Write && request.is_ok() && request.reply_value != request.invoke_value;
        if has_micro_ops(request.argument()) || is_chosen_later && has_only_key(&request.invoke_value) {
            return false;
        }

        // Normalize other ways of naming a key to `[key value]`.
        let paired = shapes::with_paired_key(request, access);
        let request = paired.as_ref().unwrap_or(request);
        self.shapes.record(request, access);
        self.initial.record(request, access);
        true
    }

    fn is_plausible(&self) -> bool {
        self.shapes.is_plausible()
    }

    fn configure(&mut self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        let layout = self.layout.map_or_else(|| self.shapes.layout(), Ok).map_err(ImportError::of_file)?;
        self.layout = Some(layout);
        self.is_versioned = self.shapes.is_versioned(layout);

        // In a file that looks like Knossos's examples, assume its meaning of nil, unless the user named a model.
        let guesses_nil = context.is_knossos && context.settings.model.is_none();
        self.skips_nil |= guesses_nil;
        self.observes_refusals = context.is_porcupine && layout == Layout::Single;
        let is_single = self.is_single();
        self.choose_initial_value(context, setup);

        // `cas-register` is the name of the model that takes nil for "no result".
        if guesses_nil && self.initial.has_nil {
            setup.model = "cas-register";
        }
        // Taking nil for "no result" could hide a lost write. With several keys, watch for that, unless the test's own
        // checker found the history valid.
        if guesses_nil && !is_single && setup.was_valid != Some(true) {
            self.nil_reads = Some(NilReads::new(&setup.initially));
        }

        self.structures.record_write(&setup.initially);
        setup.observes_refusals = self.observes_refusals;
        setup.subject = if is_single { "a register" } else { "registers" };
        self.list_assumptions(setup);
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        let access = Access::of(&request.f);
        let paired = if self.layout == Some(Layout::Pairs) { shapes::with_paired_key(request, access) } else { None };
        let request = paired.as_ref().unwrap_or(request);
        if access == Access::Read {
            return self.translate_read(request);
        }

        let (key, value) = self.split_key(request, request.argument())?;
        if matches!(access, Access::Write | Access::Append) {
            self.structures.record_write(value);
        }
        if let Some(nil_reads) = &mut self.nil_reads
            && request.is_ok()
            && !value.is_null()
        {
            nil_reads.record_value(key, request);
        }

        Ok(match access {
            Access::Cas => self.translate_cas(request, key, value)?,
            Access::Append if !value.is_string() => return Err(shape_error(request, "a string", value)),
            Access::Append => Translation::of(request, "append", &[("key", key), ("value", value)], &[]),
            Access::Delete => Translation::of(request, "delete", &[("key", key)], &[]),
            Access::Read | Access::Write => Translation::of(request, "write", &[("key", key), ("value", value)], &[]),
        })
    }

    /// Why skipping the reads of nil may have hidden a violation, if it may.
    fn doubt(&self) -> Option<String> {
        self.nil_reads.as_ref()?.doubt()
    }

    fn structures(&self) -> Option<&Structures> {
        Some(&self.structures)
    }
}
