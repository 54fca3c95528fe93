//! Applies variants, `[variant.NAME]`, to a description. The merged TOML is then read and validated like any
//! description.
//!
//! `--variant serializable+batch-limit=1` becomes a [`Selection`]: at most one ordinary variant, its `base`, and any
//! number of `choices`. A choice gives a value to a drawn variant, or names the kinds of a test's background requests.
//!
//! A drawn variant is either a switch (`off` or `on`), whose changes apply only when it is on, or it lists values. In
//! that case its changes always apply, and `{NAME}` stands for the value.

use std::collections::BTreeMap;

use temblor_workloads::plan::Selection;
use toml::{Table, Value};

use super::Description;
use super::background::SOME;
use super::drawn::{DRAW_KEYS, ON};
use super::mistakes::within_variant;
use super::placeholders::Placeholders;
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;

/// The name for the system without any variant.
const NO_VARIANT: &str = "default";

/// How a variant's `environment` tables, and its `setup` and `prepare` steps, combine with the existing ones.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MergeMode {
    /// For the ordinary variant.
    Replace,
    /// For drawn variants: several apply at once, and none may erase another's entries.
    Extend,
}

impl Description {
    /// Whether the description has any drawn variant or background test.
    pub(crate) fn has_choices(&self) -> bool {
        !self.drawn.is_empty() || self.background_tests().next().is_some()
    }

    /// Lists the variants as arguments of `--variant`. One with values appears once for each value but its default.
    /// `self.variant` has the TOML table of every variant, and `self.drawn` the values of the drawn ones.
    pub(crate) fn listed_variants(&self) -> Vec<(String, &Table)> {
        let mut listed = Vec::new();
        for (name, table) in &self.variant {
            match self.drawn.get(name).filter(|drawn| drawn.has_values) {
                Some(drawn) => listed.extend(drawn.values[1..].iter().map(|value| (format!("{name}={value}"), table))),
                None => listed.push((name.clone(), table)),
            }
        }
        listed
    }

    /// Whether a run may have this variant or choice, such as `serializable` or `batch-limit=1`. The ordinary variant
    /// is fixed, but a search may draw any choice.
    pub(crate) fn may_select(&self, condition: &str) -> bool {
        let name = condition.split_once('=').map_or(condition, |(name, _)| name);
        self.selection.base.as_deref() == Some(condition) || self.is_choice(name)
    }

    /// Whether this is the name of a drawn variant or of a background test.
    pub(crate) fn is_choice(&self, name: &str) -> bool {
        self.is_drawn(name) || self.background_test(name).is_some()
    }

    /// Checks that each `variant` in `[[expected]]`, the list of known failures, exists.
    pub(super) fn check_expected_variants(&self) -> Result<(), Mistake> {
        for entry in &self.expected {
            let Some(condition) = &entry.get_ref().variant else { continue };
            // Only background tests use `value`. `SOME` stands for a random subset of a test's kinds.
            let (name, value) = condition.split_once('=').unwrap_or((condition, SOME));

            // A variant may add a background test, or kinds to one, so accept any name that a variant's tests mention.
            let mut added_tests = self.variant.values().filter_map(|changes| changes.get("test"));
            if added_tests.any(|tests| tests.to_string().contains(name)) {
                continue;
            }

            let checked = match self.background_test(name) {
                Some(test) => test.check_choice(value),
                // The condition must name a variant, with one of that variant's values if it has a `=`.
                None => self.check_condition(condition),
            };
            checked.map_err(|why| Mistake::at(entry, why))?;
        }
        Ok(())
    }

    /// Returns the description with what `--variant` selects. `text` is the description's source.
    pub(super) fn selected(self, text: &str, variant: Option<&str>) -> Result<Self, Mistake> {
        let without_span = |message| Mistake { message, span: None };
        let mut selection = self.split_selection(variant);

        // First check and apply the variants alone. `conflict` enforces their `needs` and `not-with` keys.
        let mut variants_only = selection.clone();
        variants_only.choices.retain(|name, _| self.is_drawn(name));
        for (name, value) in &variants_only.choices {
            self.check_value(name, value).map_err(without_span)?;
        }
        if let Some(why) = self.conflict(&variants_only) {
            return Err(without_span(why));
        }
        let mut merged = self.apply_variants(text, &variants_only)?;

        // A variant may add background tests, so only the result knows them.
        for (name, value) in selection.choices.iter_mut().filter(|(name, _)| !variants_only.choices.contains_key(*name))
        {
            let test = merged.background_test(name).ok_or_else(|| without_span(merged.unknown_variant(name)))?;
            // A test's bare name means a random subset of its kinds, unless one kind is called `on`.
            if value == ON && test.check_choice(ON).is_err() {
                SOME.clone_into(value);
            }
            test.check_choice(value).map_err(without_span)?;
        }

        merged.selection = selection;
        Ok(merged)
    }

    /// Splits the argument of `--variant`. A name without a value is turned on, and an exact name of a variant is never
    /// split.
    fn split_selection(&self, variant: Option<&str>) -> Selection {
        let mut selection = Selection::default();
        let parts = Vec::from_iter(variant.into_iter().flat_map(|text| text.split(Selection::SEPARATOR)));

        // An ordinary variant's name may contain a +, so look for the longest prefix that is such a name.
        let base_length = (1..=parts.len())
            .rfind(|base_length| self.is_ordinary_variant(&parts[..*base_length].join("+")))
            .unwrap_or(0);
        if base_length > 0 {
            selection.base = Some(parts[..base_length].join("+"));
        }

        for part in parts[base_length..].iter().filter(|part| **part != NO_VARIANT) {
            let (name, value) = part.split_once('=').unwrap_or((part, ON));
            if selection.base.is_none() && self.is_ordinary_variant(part) {
                selection.base = Some((*part).to_owned());
            } else {
                selection.choices.insert(name.to_owned(), value.to_owned());
            }
        }
        selection
    }

    fn is_ordinary_variant(&self, name: &str) -> bool {
        self.variant.contains_key(name) && !self.is_drawn(name)
    }

    /// The error message for a choice that names neither a drawn variant nor a background test.
    fn unknown_variant(&self, name: &str) -> String {
        if self.variant.contains_key(name) {
            return format!(
                "the variant {name} is not drawn, so it has no value, and can't be combined with another such variant"
            );
        }
        let tests = self.background_tests().map(|test| test.name.get_ref());
        let known: Vec<&str> = self.variant.keys().chain(tests).map(String::as_str).collect();
        let suggestion = suggested(name, known.iter().copied());
        let known = if known.is_empty() { "the description has no variants".to_owned() } else { known.join(", ") };
        format!("unknown variant {name}{suggestion} ({known})")
    }

    /// Applies the defaults of the variants with values, then the ordinary variant, and then the chosen drawn ones.
    /// Later changes win, so the ordinary variant overrides a default but not a choice.
    fn apply_variants(self, text: &str, selection: &Selection) -> Result<Self, Mistake> {
        let value_of = |name: &String| selection.choices.get(name).unwrap_or(&self.drawn[name].values[0]);
        let (defaults, chosen): (Vec<&String>, Vec<&String>) =
            self.drawn.keys().partition(|name| self.drawn[*name].is_default(value_of(name)));
        let defaults = defaults.into_iter().filter(|name| self.drawn[*name].has_values);
        let applied = Vec::from_iter(defaults.chain(&selection.base).chain(chosen));
        let Some(&last_applied) = applied.last() else { return Ok(self) };

        let mut table: Table = toml::from_str(text).expect("it has been read before");
        for name in &applied {
            let mut changes = self.variant[*name].clone();
            // The keys that control drawing are not changes, and a drawn variant keeps the system's summary.
            changes.retain(|key, _| !DRAW_KEYS.contains(&key) && (key != "about" || !self.is_drawn(name)));
            let mode = if self.is_drawn(name) { MergeMode::Extend } else { MergeMode::Replace };
            merge(&mut table, &changes, mode);
        }

        let with_values = self.drawn.iter().filter(|(_, variant)| variant.has_values);
        fill_values(&mut table, &with_values.map(|(name, _)| (name.as_str(), value_of(name).as_str())).collect());

        let merged_text = toml::to_string(&table)
            .map_err(|error| Mistake { message: format!("variant {last_applied}: {error}"), span: None })?;
        Self::read(&merged_text).map_err(|mistake| {
            // The user never sees the merged text, so blame the last variant that contains the offending word.
            let word = mistake
                .span
                .clone()
                .and_then(|span| merged_text.get(span))
                .unwrap_or_default()
                .trim_matches(['"', '\'']);
            let culprit =
                applied.iter().rfind(|name| !word.is_empty() && self.variant[**name].to_string().contains(word));
            // Move the error's span from the merged text to that variant in the user's text.
            within_variant(&mistake, &merged_text, culprit.unwrap_or(&last_applied), text)
        })
    }
}

/// Replaces the placeholders of drawn variants everywhere but in the variants themselves.
fn fill_values(table: &mut Table, values: &BTreeMap<&str, &str>) {
    let placeholders =
        values.iter().fold(Placeholders::default(), |placeholders, (name, value)| placeholders.with(name, *value));
    for (key, value) in table.iter_mut() {
        if key != "variant" {
            fill(value, key, &placeholders);
        }
    }
}

/// Replaces the placeholders in all strings within the value of `key`. `placeholders` has their values.
fn fill(value: &mut Value, key: &str, placeholders: &Placeholders) {
    match value {
        Value::String(text) => {
            let filled = placeholders.fill(text);
            // `nodes = "{size}"` has to be written as a string, but is read as a number.
            *value = match filled.parse() {
                Ok(size) if key == "nodes" && filled != *text => Value::Integer(size),
                _ => Value::String(filled),
            };
        }
        // The entries of a list have no key.
        Value::Array(values) => values.iter_mut().for_each(|value| fill(value, "", placeholders)),
        Value::Table(table) => table.iter_mut().for_each(|(key, value)| fill(value, key, placeholders)),
        _ => {}
    }
}

/// Applies a variant's changes to a description, or to one of its roles.
///
/// New values replace old ones, and tables are merged key by key. There are exceptions, which append: a command to the
/// process or action with the same name, a text to the file with the same path, kinds to the background test with the
/// same name, and other tests to the existing tests.
fn merge(table: &mut Table, changes: &Table, mode: MergeMode) {
    extend_node_commands(table, changes);
    // `fixed-in` names the version that fixes the promises in `breaks`, so it doesn't carry over to a new list.
    if changes.contains_key("breaks") {
        table.remove("fixed-in");
    }
    for (key, change) in changes {
        match (table.get_mut(key), change) {
            (Some(Value::Table(old)), Value::Table(new)) if key == "role" => merge_roles(old, new, mode),
            (Some(Value::Table(old)), Value::Table(new)) => {
                new.iter().for_each(|(key, value)| set_key(old, key, value, mode));
            }
            (Some(Value::Array(old)), Value::Array(new)) if key == "process" || key == "action" => {
                merge_entries(old, new, ("name", "command"), mode)
            }
            (Some(Value::Array(old)), Value::Array(new)) if key == "test" => merge_tests(old, new, mode),
            // Several drawn variants may each need a step.
            (Some(Value::Array(old)), Value::Array(new))
                if mode == MergeMode::Extend && (key == "setup" || key == "prepare") =>
            {
                old.extend(new.clone());
            }
            (Some(Value::Array(old)), Value::Array(new)) if key == "file" => {
                merge_entries(old, new, ("path", "text"), mode)
            }
            _ => {
                table.insert(key.clone(), change.clone());
            }
        }
    }
}

/// Sets a key of a table. A drawn variant adds to the table `environment` instead of replacing it.
fn set_key(table: &mut Table, key: &str, value: &Value, mode: MergeMode) {
    match (table.get_mut(key), value) {
        (Some(Value::Table(old)), Value::Table(new)) if key == "environment" && mode == MergeMode::Extend => {
            old.extend(new.clone());
        }
        _ => _ = table.insert(key.to_owned(), value.clone()),
    }
}

/// Merges each new test into the background test (one with `kinds`) of the same name, or else appends it.
fn merge_tests(old: &mut Vec<Value>, new: &[Value], mode: MergeMode) {
    for test in new {
        if old.iter().any(|known| known.get("name") == test.get("name") && known.get("kinds").is_some()) {
            merge_entries(old, std::slice::from_ref(test), ("name", "kinds"), mode);
        } else {
            old.push(test.clone());
        }
    }
}

/// Appends the first process's new arguments to the `command` of each `[[node]]` entry. Such a command replaces that of
/// the first process, so its node would otherwise miss them.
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
fn merge_roles(roles: &mut Table, changes: &Table, mode: MergeMode) {
    for (name, change) in changes {
        match (roles.get_mut(name), change) {
            (Some(Value::Table(old)), Value::Table(new)) => merge(old, new, mode),
            _ => {
                roles.insert(name.clone(), change.clone());
            }
        }
    }
}

/// Merges each `new` entry into the `old` one that has the same value of `id_key`, or else adds it to the list.
///
/// The value of `appended_key` is appended to the old value. All other values replace the old ones.
fn merge_entries(old: &mut Vec<Value>, new: &[Value], (id_key, appended_key): (&str, &str), mode: MergeMode) {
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
                _ => set_key(entry, key, value, mode),
            }
        }
    }
}
