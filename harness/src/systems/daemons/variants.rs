//! Variants, `[variant.NAME]`: the same system with other settings, selected with `--variant`.
//!
//! A variant is merged into the description's TOML. The result is then read and validated like any description.

use toml::{Table, Value};

use super::Description;
use super::mistakes::within_variant;
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;

impl Description {
    /// Returns the description with the variant `name` applied. `text` is the description's source.
    pub(super) fn varied(&self, text: &str, name: &str) -> Result<Self, Mistake> {
        let without_span = |message| Mistake { message, span: None };
        let Some(changes) = self.variant.get(name) else {
            let known: Vec<&str> = self.variant.keys().map(String::as_str).collect();
            let meant = suggested(name, known.iter().copied());
            let known = if known.is_empty() { "the description has no variants".to_owned() } else { known.join(", ") };
            return Err(without_span(format!("unknown variant {name}{meant} ({known})")));
        };
        let mut table: Table = toml::from_str(text).expect("it has been read before");
        merge(&mut table, changes);
        let varied = toml::to_string(&table).map_err(|error| without_span(format!("variant {name}: {error}")))?;
        Self::read(&varied).map_err(|mistake| within_variant(&mistake, &varied, name, text))
    }
}

/// Applies a variant's changes to a description, or to one of its roles.
///
/// New values replace old ones, and tables are merged key by key. There are three exceptions, which append: a command to
/// the process or action with the same name, a text to the file with the same path, and tests to the existing tests.
fn merge(table: &mut Table, changes: &Table) {
    extend_node_commands(table, changes);
    for (key, change) in changes {
        match (table.get_mut(key), change) {
            (Some(Value::Table(old)), Value::Table(new)) if key == "role" => merge_roles(old, new),
            (Some(Value::Table(old)), Value::Table(new)) => old.extend(new.clone()),
            (Some(Value::Array(old)), Value::Array(new)) if key == "process" || key == "action" => {
                merge_entries(old, new, "name", "command")
            }
            (Some(Value::Array(old)), Value::Array(new)) if key == "test" => old.extend(new.clone()),
            (Some(Value::Array(old)), Value::Array(new)) if key == "file" => merge_entries(old, new, "path", "text"),
            _ => {
                table.insert(key.clone(), change.clone());
            }
        }
    }
}

/// Appends the first process's new arguments to each `[[node]]` entry that overrides that process's command.
fn extend_node_commands(table: &mut Table, changes: &Table) {
    let Some(arguments) = arguments_for_first_process(table, changes) else { return };
    let Some(nodes) = table.get_mut("node").and_then(Value::as_array_mut) else { return };
    for node in nodes {
        if let Some(command) = node.get_mut("command").and_then(Value::as_array_mut) {
            command.extend(arguments.clone());
        }
    }
}

/// The arguments that `changes` appends to the command of the first process in `table`.
fn arguments_for_first_process<'a>(table: &Table, changes: &'a Table) -> Option<&'a Vec<Value>> {
    let first = table.get("process")?.get(0)?.get("name")?;
    let change = changes.get("process")?.as_array()?.iter().find(|change| change.get("name") == Some(first))?;
    change.get("command")?.as_array()
}

/// Applies a variant's changes to each role that exists, and adds the roles that are new.
fn merge_roles(roles: &mut Table, changes: &Table) {
    for (name, change) in changes {
        match (roles.get_mut(name), change) {
            (Some(Value::Table(old)), Value::Table(new)) => merge(old, new),
            _ => {
                roles.insert(name.clone(), change.clone());
            }
        }
    }
}

/// Merges each `new` entry into the `old` one that has the same value of `id_key`, or else adds it to the list.
///
/// The value of `appended_key` is appended to the old value. All other values replace the old ones.
fn merge_entries(old: &mut Vec<Value>, new: &[Value], id_key: &str, appended_key: &str) {
    for change in new {
        let same = old.iter_mut().find(|entry| entry.get(id_key) == change.get(id_key));
        let (Some(Value::Table(entry)), Value::Table(change)) = (same, change) else {
            old.push(change.clone());
            continue;
        };
        for (key, value) in change {
            match (entry.get_mut(key), value) {
                (Some(Value::Array(items)), Value::Array(more)) if key == appended_key => items.extend(more.clone()),
                (Some(Value::String(text)), Value::String(more)) if key == appended_key => text.push_str(more),
                _ => {
                    entry.insert(key.clone(), value.clone());
                }
            }
        }
    }
}
