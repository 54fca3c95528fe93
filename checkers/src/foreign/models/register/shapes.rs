//! Infers from all requests of an imported Jepsen history whether its registers have keys, and versions.
//!
//! A single request is ambiguous: `:write [7 3]` may write 3 to key 7 (`Layout::Pairs`), or a pair to the only register
//! (`Layout::Single`). So the unambiguous requests are counted, and the majority decides.

use serde_json::{Value, json};

use super::{Access, Layout};
use crate::edn::items;
use crate::foreign::models::pair;
use crate::foreign::requests::Request;

/// How many requests have each shape.
#[derive(Default)]
pub(super) struct Shapes {
    /// Requests with `:key` beside the value.
    key_fields: u64,
    /// Requests that only make sense with keys: `:read [7 nil]`, `:cas [7 [3 4]]`.
    keyed: u64,
    /// Requests that only make sense without: `:write 3`, `:cas [3 4]`, `:cas [[1 2] [3 4]]`.
    unkeyed: u64,
    writes: u64,
    /// Writes like `[nil 3]`. The reply fills in the version that the store gave the value, as in `[12 3]`.
    versioned_writes: u64,
    /// Writes like `[7 [nil 3]]`, which do so under a key.
    keyed_versioned_writes: u64,
    /// The first part of a written pair, and whether another pair has another one.
    first_key: Option<Value>,
    has_several_keys: bool,
    /// Whether a write's value was a list or a set, the two collections that `items` accepts.
    writes_collections: bool,
    /// Whether a read returned a list or a set.
    reads_collections: bool,
    /// Whether a read returned something other than nil or a collection.
    reads_others: bool,
    reads_maps: bool,
    pub has_appends: bool,
}

/// The old and the new value of a compare-and-set.
pub(crate) fn cas_operands(value: &Value) -> Option<(&Value, &Value)> {
    if value.is_array() {
        return pair(value);
    }
    let field_names = [["from", "to"], ["old", "new"], ["expected", "new"]];
    field_names.into_iter().find_map(|[from, to]| value.get(from).zip(value.get(to)))
}

/// Whether a value is `nil` or `[nil nil]`, which a read's invocation has in place of its result.
fn is_placeholder(value: &Value) -> bool {
    value.is_null() || pair(value).is_some_and(|(version, value)| version.is_null() && value.is_null())
}

/// Whether a value is `[nil x]`, whose first part the reply will fill with a version.
fn has_version_slot(value: &Value) -> bool {
    pair(value).is_some_and(|(version, _)| version.is_null())
}

/// The request as `jepsen.independent` writes it, if it has its key in another way: `[7 3 4]`, `{:key 7, :from 3, :to
/// 4}`, `{:key 7}`.
pub(crate) fn with_paired_key(request: &Request, access: Access) -> Option<Request> {
    let invoke_value = match (access, &request.invoke_value) {
        (Access::Cas, Value::Array(items)) if items.len() == 3 => json!([items[0], items[1..]]),
        (Access::Cas, Value::Object(fields)) => json!([fields.get("key")?, cas_operands(&request.invoke_value)?]),
        (Access::Read | Access::Delete, Value::Object(fields)) if fields.len() == 1 => {
            json!([fields.get("key")?, null])
        }
        _ => return None,
    };
    Some(Request { invoke_value, ..request.clone() })
}

impl Shapes {
    /// Counts the shape of one request.
    pub(super) fn record(&mut self, request: &Request, access: Access) {
        let value = request.argument();
        // `pair` splits `[7 3]` or `{:key 7, :value 3}`. A first part of nil is no key, but a place for a version.
        let keyed = pair(value).filter(|(key, _)| !key.is_null());
        if !request.key.is_null() {
            self.key_fields += 1;
        }
        self.has_appends |= access == Access::Append;

        match (access, keyed) {
            (Access::Read, _) => self.record_read(request),
            (Access::Delete, _) => {}
            // `[7 [3 4]]` has a key, while `[[1 2] [3 4]]` replaces one pair by another.
            (Access::Cas, Some((key, rest))) if cas_operands(rest).is_some() && cas_operands(key).is_none() => {
                self.keyed += 1
            }
            (Access::Cas, _) | (_, None) => self.unkeyed += 1,
            // A written pair is ambiguous, so it counts for neither side.
            (_, Some((key, _))) => self.has_several_keys |= self.first_key.get_or_insert_with(|| key.clone()) != key,
        }

        if access == Access::Write {
            self.writes += 1;
            self.writes_collections |= items(value).is_some();
            if has_version_slot(value) {
                self.versioned_writes += 1;
            }
            if keyed.is_some_and(|(_, rest)| has_version_slot(rest)) {
                self.keyed_versioned_writes += 1;
            }
        }
    }

    fn record_read(&mut self, read: &Request) {
        if pair(&read.invoke_value).is_some_and(|(key, result)| !key.is_null() && is_placeholder(result)) {
            self.keyed += 1;
        }

        if read.is_ok() && !read.reply_value.is_null() {
            self.reads_maps |= read.reply_value.is_object();
            if items(&read.reply_value).is_some() {
                self.reads_collections = true;
            } else {
                self.reads_others = true;
            }
        }
    }

    /// Whether the requests can be a register's. If nothing writes, reads of collections or maps suggest a set or a
    /// bank.
    pub(super) fn is_plausible(&self) -> bool {
        self.writes + self.keyed + self.unkeyed > 0 || !(self.reads_collections || self.reads_maps)
    }

    pub(crate) fn has_key_fields(&self) -> bool {
        self.key_fields > 0
    }

    /// Where the keys are; an error if the requests could mean different things.
    pub(super) fn layout(&self) -> Result<Layout, String> {
        let has_reads = self.reads_collections || self.reads_others;
        match (self.keyed, self.unkeyed) {
            // With `:key` beside the value, the value itself has no key, which is all that `Single` says.
            _ if self.has_key_fields() => Ok(Layout::Single),
            (0, 1..) if self.reads_collections && !self.reads_others && !self.writes_collections && self.writes > 0 => {
                Err("its writes have single values, but its reads return collections, as in Jepsen's tests `comments` \
                     and `sequential`; no model has such requests"
                    .to_owned())
            }
            (0, 0) if self.has_several_keys && has_reads => {
                Err("its pairs may be keys with values (--model independent-register), or values of one register \
                     (--model single-register); choose one"
                    .to_owned())
            }
            // All pairs have the same first part, or no read returned a value, so the user need not choose.
            (0, 0) if self.first_key.is_some() => Ok(Layout::Pairs),
            (keyed, unkeyed) => Ok(if keyed > unkeyed { Layout::Pairs } else { Layout::Single }),
        }
    }

    /// Whether every write leaves a place for a version.
    pub(crate) fn is_versioned(&self, layout: Layout) -> bool {
        let versioned = match layout {
            Layout::Single => self.versioned_writes,
            Layout::Pairs => self.keyed_versioned_writes,
        };
        self.writes > 0 && versioned == self.writes
    }
}
