//! Imports histories of sets, as Jepsen's `set` and `set-full` check them, and Maelstrom's `g-set` and `broadcast`.
//!
//! ```text
//! :add 3    :read #{1 3}                 one set; Maelstrom's broadcast has `:broadcast 3`
//! :add [7 3]    :read [7 #{1 3}]         key 7 of many
//! ```
//!
//! Many sets are judged as one set of pairs, which is read once: the last read of each key is a part of that read.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::finals::FinalReads;
use super::{Context, Model, Setup, Structures, has_only_key, pair, shape_error};
use crate::edn::items;
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::{DEFAULT_NODE, Line, Translation};
use crate::ledger::values::identity;
use crate::op::{Kind, MAX_MESSAGE};
use crate::reader::LINE_MAX;

#[derive(Default)]
pub(super) struct Set {
    /// Whether this is Maelstrom's broadcast, whose elements are messages.
    is_broadcast: bool,
    /// Decides which reads are final, and which node each client talks to.
    finals: FinalReads,
    /// The structures of added and read elements. If they differ, the history is probably not of this model.
    structures: Structures,
    /// Whether any add is not a pair, which rules out keys.
    has_plain_adds: bool,
    /// Whether an add that may have taken effect does not say its element.
    has_unknown_add: bool,
    /// Whether an element is not a number that a message may have.
    has_non_messages: bool,
    /// The last read of each key, if reads name keys. Keys and elements are stored by `identity`, their canonical JSON.
    last_reads: BTreeMap<String, Request>,
    /// Whether there are many sets.
    is_keyed: bool,
    /// By key: the elements that its last read has to return.
    required_elements: BTreeMap<String, BTreeSet<String>>,
}

impl Set {
    pub(crate) fn of_messages() -> Self {
        Self { is_broadcast: true, ..Self::default() }
    }

    /// Records an add in the first pass. Returns whether it fits a set.
    fn scan_add(&mut self, request: &Request) -> bool {
        self.finals.record_change(request);
        self.has_plain_adds |= pair(request.argument()).is_none();
        self.has_non_messages |= request.argument().as_u64().is_none_or(|number| number > MAX_MESSAGE);
        self.has_unknown_add |= request.outcome == Kind::Info && request.invoke_value.is_null();

        // An add does not fit if the system makes up its element. Then the invocation leaves it open, and an `ok` fills
        // it in: after `[7 nil]`, or after nil with a row (a map), as in Jepsen's test `monotonic`.
        let is_row = request.reply_value.is_object() && items(&request.reply_value).is_none();
        let is_left_open = has_only_key(&request.invoke_value) || request.invoke_value.is_null() && is_row;
        !request.is_ok() || !is_left_open || request.reply_value == request.invoke_value
    }

    /// Records a read in the first pass. Returns whether it fits a set.
    fn scan_read(&mut self, request: &Request) -> bool {
        self.finals.record_read(request);
        if !request.is_ok() {
            return true;
        }

        if let Some(key) = key_of(request) {
            // A reply like `[7 3]` is a key with a single value, unless earlier reads have shown sets.
            let is_single_value = pair(&request.reply_value)
                .is_some_and(|(first, second)| identity(first) == key && elements(second).is_none());
            if is_single_value && self.last_reads.is_empty() {
                return false;
            }
            if self.last_reads.get(&key).is_none_or(|last| last.begin < request.begin) {
                self.last_reads.insert(key, request.clone());
            }
        }
        elements(&request.reply_value).is_some()
    }

    /// Whether the last read of a key lacks an element that it has to return.
    fn is_incomplete(&self, key: &str, read: &Request) -> bool {
        let found: BTreeSet<String> = elements_of_key(read).iter().map(identity).collect();
        self.required_elements.get(key).is_some_and(|required_elements| !required_elements.is_subset(&found))
    }

    /// The field of a read's reply. A broadcast is translated as a plain set unless all elements are message numbers.
    fn reply_field(&self) -> &'static str {
        if self.is_broadcast && !self.has_non_messages { "messages" } else { "value" }
    }

    /// Translates an add. With many sets, also notes whether the last read of its key has to return the element.
    fn translate_add(&mut self, request: &Request) -> Translation {
        let node = self.finals.node(request.client);
        let element = request.argument();
        let keyed = if self.is_keyed { pair(element) } else { None };
        self.structures.record_write(keyed.map_or(element, |(_, element)| element));

        if let Some((key, element)) = keyed {
            let key = identity(key);
            // The add is late if its key is never read, or if it was acknowledged after the last read began.
            if self.last_reads.get(&key).is_none_or(|read| request.is_ok() && read.begin < request.end) {
                return self.translate_late_add(request, &key);
            }
            let required_elements = self.required_elements.entry(key).or_default();
            if request.is_ok() {
                required_elements.insert(identity(element));
            }
        }

        match self.reply_field() {
            "messages" => Translation::at(node, request, "broadcast", &[("message", element)], &[]),
            _ => Translation::at(node, request, "add", &[("element", element)], &[]),
        }
    }

    /// Translates an add that no read has to return as `info`, so that its element is allowed but not required.
    fn translate_late_add(&self, request: &Request, key: &str) -> Translation {
        let indeterminate = Request { outcome: Kind::Info, ..request.clone() };
        let why = if self.last_reads.contains_key(key) {
            "after the last read of its key"
        } else {
            "to a key that is never read"
        };
        // The lines are still written. `skipped` only tells the user why the add was not checked.
        Translation {
            skipped: Some(why),
            ..Translation::of(&indeterminate, "add", &[("element", request.argument())], &[])
        }
    }

    fn translate_read(&mut self, request: &Request) -> Result<Translation, String> {
        if request.is_ok() {
            let found = if self.is_keyed {
                elements_of_key(request)
            } else {
                elements(&request.reply_value).unwrap_or_default()
            };
            for element in found {
                self.structures.record_read(request.line, element);
            }
        }

        // The last read of each key is emitted by `finish`.
        if self.is_keyed {
            let is_last = self
                .last_reads
                .get(&key_of(request).unwrap_or_default())
                .is_some_and(|last| last.begin == request.begin);
            return Ok(if is_last {
                Translation::default()
            } else {
                Translation::skipped("before the last one of its key")
            });
        }

        if let Some(why) = self.finals.why_skipped(request) {
            return Ok(Translation::skipped(why));
        }
        let elements =
            elements(&request.reply_value).ok_or_else(|| shape_error(request, "a collection", &request.reply_value))?;
        let node = self.finals.node(request.client);
        let invocation = vec![Line::new(request.client, Kind::Invoke, "read", node, &[])];
        Ok(Translation { invocation, completion: self.reply_lines(request.client, node, elements), skipped: None })
    }

    /// The reply to a read, in as many parts as the limit on lines requires.
    fn reply_lines(&self, client: u32, node: &str, elements: &[Value]) -> Vec<Line> {
        let single_line = Line::new(client, Kind::Ok, "read", node, &[(self.reply_field(), &Value::from(elements))]);
        if single_line.text.len() < LINE_MAX / 2 || elements.len() < 2 {
            return vec![single_line];
        }

        // Aim at parts of about a sixteenth of the limit.
        let mut parts = elements.chunks((elements.len() / (16 * single_line.text.len() / LINE_MAX)).max(1));
        let last = Value::from(parts.next_back().unwrap_or_default());
        let part = |part| Line::part(client, &json!({ "node": node, self.reply_field(): part }));
        parts.map(part).chain([Line::new(client, Kind::Ok, "read", node, &[(self.reply_field(), &last)])]).collect()
    }
}

/// The elements that a read returned. Clients that return a sequence have nil for an empty one.
fn elements(value: &Value) -> Option<&[Value]> {
    items(value).or(value.is_null().then_some(&[]))
}

/// The key of a read, as JSON.
fn key_of(read: &Request) -> Option<String> {
    pair(&read.invoke_value).filter(|(_, rest)| rest.is_null()).map(|(key, _)| identity(key))
}

/// The elements in the reply to a read of a key. Some clients leave the key out.
fn elements_of_key(read: &Request) -> &[Value] {
    let inner = pair(&read.reply_value).and_then(|(_, inner)| elements(inner));
    inner.or(elements(&read.reply_value)).unwrap_or_default()
}

impl Model for Set {
    fn scan(&mut self, request: &Request) -> bool {
        match request.f.as_str() {
            // `init` is no sign of a set, but the caller does not count it as a misfit either.
            "init" => false,
            "add" | "broadcast" => self.scan_add(request),
            _ if super::transactions::is_transaction(&request.invoke_value) => false,
            _ => self.scan_read(request),
        }
    }

    fn configure(&mut self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        self.is_keyed = !self.has_plain_adds && !self.last_reads.is_empty();
        if self.has_unknown_add {
            setup.promises.retain(|name| *name != "reads-invent-nothing");
            setup.assume("no element counts as invented, since an add without a reply does not name its own");
        }
        if self.is_keyed {
            setup.subject = "sets";
            setup.assume("each value is a pair of a key and its value");
            setup.assume("only the last read of each key has to be complete");
            return Ok(());
        }

        // At the end, each of Maelstrom's workers reads its node. Tables and logs lose the `:final?` marks of those
        // reads.
        let every_client_ends_with_read = self.finals.every_client_ends_with_read();
        if self.is_broadcast && !context.can_mark_final && every_client_ends_with_read {
            self.finals.choose_last_per_client(setup);
            return Ok(());
        }
        // Take the marked reads, or else the last one. They may be unusable, for example if none got a reply.
        self.finals.choose(setup);
        if setup.why_no_final_reads.is_some() {
            return Ok(());
        }

        // Without final reads, a missing element proves nothing about an eventually consistent set.
        let is_eventual = self.is_broadcast || context.test.is_maelstrom;
        // There are final reads if some are marked, or if a read began after all adds.
        if self.finals.has_marked_reads() || self.finals.ends_with_read() {
            // But in a Maelstrom log that breaks off before the final reads, such a read is an ordinary one.
            if context.is_unfinished && !every_client_ends_with_read {
                setup.why_no_final_reads = Some("the log ends before the final reads".to_owned());
            }
        } else if is_eventual {
            setup.why_no_final_reads = Some("the history ends before the final reads".to_owned());
        } else {
            setup.assume("an add that ends after the last read began need not be in it");
        }
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        match request.f.as_str() {
            "init" => Ok(Translation::skipped("that creates the set")),
            "add" | "broadcast" => Ok(self.translate_add(request)),
            _ => self.translate_read(request),
        }
    }

    fn structures(&self) -> Option<&Structures> {
        Some(&self.structures)
    }

    /// With many sets, emits the one read that combines the last reads of all keys.
    fn finish(&mut self) -> Option<(u64, Vec<Line>)> {
        if !self.is_keyed {
            return None;
        }

        // Attribute the combined read to the earliest incomplete one, so that a violation points at the right line.
        let incomplete = self.last_reads.iter().filter(|(key, read)| self.is_incomplete(key, read));
        let (_, attributed) = incomplete.min_by_key(|(_, read)| read.begin).or(self.last_reads.last_key_value())?;

        let mut pairs = Vec::new();
        for read in self.last_reads.values() {
            let key = pair(&read.invoke_value).map(|(key, _)| key);
            pairs.extend(elements_of_key(read).iter().map(|element| json!([key, element])));
        }
        let mut lines = vec![Line::new(attributed.client, Kind::Invoke, "read", DEFAULT_NODE, &[])];
        lines.extend(self.reply_lines(attributed.client, DEFAULT_NODE, &pairs));
        Some((attributed.line, lines))
    }
}
