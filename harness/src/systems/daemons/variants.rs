//! Variants: the same system with other settings.

use toml::{Table, Value};

use super::Description;
use super::mistakes::within_variant;
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;

impl Description {
    /// The variant with this name of the description in this text.
    pub(super) fn varied(&self, text: &str, name: &str) -> Result<Self, Mistake> {
        let whole = |message| Mistake { message, span: None };
        let Some(changes) = self.variant.get(name) else {
            let known: Vec<&str> = self.variant.keys().map(String::as_str).collect();
            let meant = suggested(name, known.iter().copied());
            let known = if known.is_empty() { "the description has no variants".to_owned() } else { known.join(", ") };
            return Err(whole(format!("unknown variant {name}{meant} ({known})")));
        };
        let mut table: Table = toml::from_str(text).expect("it has been read before");
        merge(&mut table, changes);
        let varied = toml::to_string(&table).map_err(|error| whole(format!("variant {name}: {error}")))?;
        Self::read(&varied).map_err(|mistake| within_variant(&mistake, &varied, name, text))
    }
}

/// Applies a variant to a description: its values replace the old ones, but commands are appended to those of the process or action
/// with the same name, texts to the file with the same path, and tests to the others.
fn merge(table: &mut Table, changes: &Table) {
    extend_listed(table, changes);
    for (key, change) in changes {
        match (table.get_mut(key), change) {
            (Some(Value::Table(old)), Value::Table(new)) if key == "role" => merge_roles(old, new),
            (Some(Value::Table(old)), Value::Table(new)) => old.extend(new.clone()),
            (Some(Value::Array(old)), Value::Array(new)) if ["process", "action"].contains(&&**key) => {
                add(old, new, "name", "command")
            }
            (Some(Value::Array(old)), Value::Array(new)) if key == "test" => old.extend(new.clone()),
            (Some(Value::Array(old)), Value::Array(new)) if key == "file" => add(old, new, "path", "text"),
            _ => drop(table.insert(key.clone(), change.clone())),
        }
    }
}

/// A node with a command of its own gets the further arguments of its role's first process too.
fn extend_listed(table: &mut Table, changes: &Table) -> Option<()> {
    let first = table.get("process")?.get(0)?.get("name")?;
    let change = changes.get("process")?.as_array()?.iter().find(|change| change.get("name") == Some(first))?;
    let more = change.get("command")?.as_array()?;
    let nodes = table.get_mut("node")?.as_array_mut()?.iter_mut();
    nodes.filter_map(|node| node.get_mut("command")?.as_array_mut()).for_each(|words| words.extend(more.clone()));
    Some(())
}

/// The same for each role.
fn merge_roles(roles: &mut Table, changes: &Table) {
    for (name, change) in changes {
        match (roles.get_mut(name), change) {
            (Some(Value::Table(old)), Value::Table(new)) => merge(old, new),
            _ => drop(roles.insert(name.clone(), change.clone())),
        }
    }
}

/// Appends `added` to the entries with the same `name`.
fn add(old: &mut Vec<Value>, new: &[Value], name: &str, added: &str) {
    for change in new {
        let same = old.iter_mut().find(|entry| entry.get(name) == change.get(name));
        let (Some(Value::Table(entry)), Value::Table(change)) = (same, change) else {
            old.push(change.clone());
            continue;
        };
        for (key, value) in change {
            match (entry.get_mut(key), value) {
                (Some(Value::Array(words)), Value::Array(more)) if key == added => words.extend(more.clone()),
                (Some(Value::String(text)), Value::String(more)) if key == added => text.push_str(more),
                _ => drop(entry.insert(key.clone(), value.clone())),
            }
        }
    }
}
