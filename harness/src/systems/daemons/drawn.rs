//! Reads the drawn variants of a description, and draws their values for a search (`harness/docs/replicas.md`).
//!
//! A variant with `drawn = true` has several values (`off` and `on`, unless it lists others), and rules for which other
//! variants go with it. A run's [`Selection`] has at most one ordinary variant, and a value for any of the drawn ones.
//! A search never changes a value that the user has pinned with `--variant`.
//!
//! For example, `[variant.batch-limit]` with `drawn = true` and `values = [100, 1]` fills the placeholder
//! `{batch-limit}` with 100, or with 1 under `--variant batch-limit=1`.
//!
//! The methods of `Description` here work on three fields: `variant` (the TOML table of every variant), `drawn` (the
//! drawn ones, parsed) and `selection` (what the user has pinned).

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::plan::Selection;
use toml::{Spanned, Table, Value};

use super::Description;
use super::background::SOME;
use super::features::check_name;
use super::mistakes::within_variant;
use super::placeholders::is_built_in;
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;

/// The values of a variant that lists none.
const OFF: &str = "off";
pub(super) const ON: &str = "on";
/// The keys of a variant that say how it is drawn.
pub(super) const DRAW_KEYS: [&str; 5] = ["drawn", "values", "needs", "not-with", "retired"];
/// The keys that a drawn variant may change, at the top level or in a role. The other keys decide which faults and
/// verdicts are fair.
const CHANGEABLE: [&str; 9] = ["about", "nodes", "each", "file", "prepare", "process", "node", "ready", "setup"];
const CHANGEABLE_IN_ADAPTER: [&str; 2] = ["command", "environment"];
/// The most drawn variants, and the most values of one.
const VARIANTS_MAX: usize = 64;
const VALUES_MAX: usize = 32;
/// A variant gets a value other than its default in one out of this many random plans.
const NON_DEFAULT_ONE_IN: u64 = 5;
/// A salt ("VARIANT" in ASCII) that makes these draws independent of the others from the same seed.
const SALT: u64 = 0x56_41_52_49_41_4E_54;

/// The values of drawn variants and the kinds of background tests, by their names.
pub(crate) type Choices = BTreeMap<String, String>;

/// A variant with `drawn = true`.
#[derive(Clone, Debug)]
pub(super) struct DrawnVariant {
    /// The possible values. The first one is the default.
    pub values: Vec<String>,
    /// Whether the variant lists its values. Then it always applies, and `{NAME}` stands for the chosen value.
    pub has_values: bool,
    /// The variants that must be selected with this one, each perhaps with a value: `single`, `batch-limit=1`.
    needs: Vec<String>,
    /// The variants that must not be selected with this one, written like `needs`.
    not_with: Vec<String>,
    /// Whether searches no longer draw it. Saved plans can still select it.
    is_retired: bool,
}

impl DrawnVariant {
    pub(crate) fn is_default(&self, value: &str) -> bool {
        self.values[0] == value
    }

    /// Reads the keys of a variant; `None` if it is not drawn.
    fn read(name: &str, table: &Table) -> Result<Option<Self>, String> {
        match table.get("drawn") {
            Some(Value::Boolean(true)) => {}
            Some(Value::Boolean(false)) | None => {
                let key = DRAW_KEYS[1..].iter().find(|key| table.contains_key(**key));
                return key.map_or(Ok(None), |key| Err(format!("`{key}` needs `drawn = true`")));
            }
            Some(_) => return Err("`drawn` must be true or false".to_owned()),
        }
        // The span is a dummy, since only the message is kept.
        check_name(&Spanned::new(0..0, name.to_owned())).map_err(|mistake| mistake.message)?;
        check_keys(table)?;

        let has_values = table.contains_key("values");
        let values = if has_values { scalar_list(table, "values")? } else { vec![OFF.to_owned(), ON.to_owned()] };
        check_values(&values)?;

        let is_retired =
            table.get("retired").map_or(Some(false), Value::as_bool).ok_or("`retired` must be true or false")?;
        Ok(Some(Self {
            is_retired,
            values,
            has_values,
            needs: scalar_list(table, "needs")?,
            not_with: scalar_list(table, "not-with")?,
        }))
    }
}

/// Checks that a variant has enough distinct values, and that each can be written in `--variant a=1+b=2`.
fn check_values(values: &[String]) -> Result<(), String> {
    if !(2..=VALUES_MAX).contains(&values.len()) || BTreeSet::from_iter(values).len() < values.len() {
        return Err(format!("`values` must list 2 to {VALUES_MAX} different values, the default first"));
    }
    if let Some(value) =
        values.iter().find(|value| value.contains(|c: char| c == Selection::SEPARATOR || c.is_control()))
    {
        return Err(format!(
            "the value {value:?} has a + or a control character; a + can stay in the command, as in \"-XX:+{{NAME}}\""
        ));
    }
    Ok(())
}

/// The entries of a list of numbers, booleans and strings.
fn scalar_list(table: &Table, key: &str) -> Result<Vec<String>, String> {
    let Some(list) = table.get(key) else { return Ok(Vec::new()) };
    let scalar_list = list.as_array().and_then(|list| list.iter().map(scalar_text).collect());
    scalar_list.ok_or_else(|| format!("`{key}` must be a list of strings or numbers"))
}

fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) => Some(value.to_string()),
        _ => None,
    }
}

/// Checks that a drawn variant, or its table for one role, changes only the keys that it may change.
fn check_keys(table: &Table) -> Result<(), String> {
    for (key, value) in table {
        let inner = value.as_table().into_iter().flatten();
        let unchangeable = match key.as_str() {
            "role" => {
                inner.filter_map(|(_, role)| role.as_table()).try_for_each(check_keys)?;
                None
            }
            "adapter" => inner.map(|(key, _)| key).find(|key| !CHANGEABLE_IN_ADAPTER.contains(&key.as_str())),
            key if CHANGEABLE.contains(&key) || DRAW_KEYS.contains(&key) => None,
            _ => Some(key),
        };
        if let Some(key) = unchangeable {
            // The message omits the first key, `about`.
            let allowed = CHANGEABLE[1..].join(", ");
            return Err(format!(
                "a drawn variant can't change `{key}`, only {allowed} and the adapter's command and environment"
            ));
        }
    }
    Ok(())
}

impl Description {
    /// Fills `self.drawn` from `self.variant`, the TOML tables of all variants, and checks the result. `text` is the
    /// source of the description.
    pub(super) fn gather_drawn_variants(&mut self, text: &str) -> Result<(), Mistake> {
        // Without a span, the error points at the variant's header, and needs no text to look the span up in (`""`).
        let mistake_in = |name: &str, message: String| within_variant(&Mistake { message, span: None }, "", name, text);
        for (name, table) in &self.variant {
            let variant = DrawnVariant::read(name, table).map_err(|message| mistake_in(name, message))?;
            if let Some(variant) = variant {
                self.drawn.insert(name.clone(), variant);
            }
            if self.drawn.len() > VARIANTS_MAX {
                return Err(mistake_in(name, format!("a description can have at most {VARIANTS_MAX} drawn variants")));
            }
        }

        // Variants refer to each other, so these checks need all of them.
        for (name, variant) in &self.drawn {
            if variant.has_values && self.is_placeholder_taken(name) {
                return Err(mistake_in(name, format!("{{{name}}} is already a placeholder; choose another name")));
            }
            for condition in variant.needs.iter().chain(&variant.not_with) {
                self.check_condition(condition).map_err(|why| mistake_in(name, why))?;
            }
        }

        // A plan stores its selection as text, in which `name=value` must be recognizable without the description.
        let has_choices = !self.drawn.is_empty() || self.background_tests().next().is_some();
        match self.variant.keys().find(|name| has_choices && name.contains('=')) {
            Some(name) => {
                Err(mistake_in(name, "with drawn variants or `kinds`, a variant's name can't contain =".to_owned()))
            }
            None => Ok(()),
        }
    }

    /// Whether `{name}` already has a meaning: it is built in, a list from `[each]`, or filled in for tests.
    fn is_placeholder_taken(&self, name: &str) -> bool {
        let is_list = self.each.contains_key(name) || self.roles.iter().any(|role| role.each.contains_key(name));
        is_built_in(name) || is_list || ["kinds", "seed", "junit"].contains(&name)
    }

    /// Checks an entry of `needs` or `not-with`.
    pub(super) fn check_condition(&self, condition: &str) -> Result<(), String> {
        match condition.split_once('=') {
            Some((name, value)) if self.drawn.contains_key(name) => self.check_value(name, value),
            _ if self.variant.contains_key(condition) => Ok(()),
            _ => Err(format!(
                "unknown variant {condition}{}",
                suggested(condition, self.variant.keys().map(String::as_str))
            )),
        }
    }

    /// Checks that a drawn variant has this value. The variant for the number of nodes also accepts unlisted sizes.
    pub(super) fn check_value(&self, name: &str, value: &str) -> Result<(), String> {
        let values = &self.drawn[name].values;
        let is_size = self.size_variant() == Some(name) && value.parse::<u8>().is_ok_and(|size| size > 0);
        if is_size || values.iter().any(|known| known == value) {
            return Ok(());
        }
        Err(format!("{name} has no value {value:?}; write {name}=VALUE with one of {}", values.join(", ")))
    }

    /// Why the drawn variants of a selection don't go together, if they don't.
    pub(super) fn conflict(&self, selection: &Selection) -> Option<String> {
        for (name, value) in &selection.choices {
            let Some(variant) = self.drawn.get(name).filter(|variant| !variant.is_default(value)) else { continue };
            if let Some(other) = variant.needs.iter().find(|other| !self.is_selected(other, selection)) {
                return Some(format!("the variant {name} needs {other}"));
            }
            if let Some(other) = variant.not_with.iter().find(|other| self.is_selected(other, selection)) {
                return Some(format!("the variant {name} can't be combined with {other}"));
            }
        }
        None
    }

    /// Whether a selection has this variant. A drawn one without a value means any but its default.
    fn is_selected(&self, condition: &str, selection: &Selection) -> bool {
        let (name, wanted) = condition.split_once('=').map_or((condition, None), |(name, value)| (name, Some(value)));
        let Some(variant) = self.drawn.get(name) else { return selection.base.as_deref() == Some(condition) };
        let value = selection.choices.get(name).unwrap_or(&variant.values[0]);
        wanted.map_or(!variant.is_default(value), |wanted| wanted == value)
    }

    /// The size of the main role that a variant sets, if any.
    fn size_set_by(&self, variant: &str) -> Option<&Value> {
        let table = self.variant.get(variant)?;
        table.get("nodes").or_else(|| table.get("role")?.get(&self.roles[0].name)?.get("nodes"))
    }

    /// Whether a variant sets the size of the main role.
    pub(crate) fn sets_size(&self, variant: &str) -> bool {
        self.size_set_by(variant).is_some()
    }

    /// The drawn variant whose value is the size of the main role, if any.
    pub(crate) fn size_variant(&self) -> Option<&str> {
        // Such a variant has `nodes = "{NAME}"`, with its own name.
        let mut names = self.drawn.keys().map(String::as_str);
        names.find(|name| self.size_set_by(name).and_then(Value::as_str) == Some(&format!("{{{name}}}")))
    }

    /// The variants that a search may draw: not pinned, not retired, and not setting a size that is already chosen.
    fn drawable_variants(&self, has_fixed_size: bool) -> impl Iterator<Item = (&String, &DrawnVariant)> {
        // `self.selection` is what has already been applied to this description, so its choices are the pinned ones.
        let Selection { base, choices, .. } = &self.selection;
        let has_fixed_size = has_fixed_size || base.iter().chain(choices.keys()).any(|name| self.sets_size(name));
        let active = self.drawn.iter().filter(|(_, variant)| !variant.is_retired);
        active.filter(move |(name, _)| !(choices.contains_key(*name) || has_fixed_size && self.sets_size(name)))
    }

    /// Returns `choices` with one more, and with all that it needs, transitively; `None` if they don't go together.
    fn with_choice(&self, choices: &Choices, (name, value): (&str, &str), has_fixed_size: bool) -> Option<Choices> {
        let mut choices = choices.clone();
        let mut to_add = vec![(name, value)];
        while let Some((name, value)) = to_add.pop() {
            // Give up if the variant may not be drawn, or already has a value.
            let (_, variant) = self.drawable_variants(has_fixed_size).find(|(drawable, _)| *drawable == name)?;
            if choices.insert(name.to_owned(), value.to_owned()).is_some() {
                return None;
            }

            let selection = self.selection.with_choices(choices.clone());
            for needed in variant.needs.iter().filter(|needed| !self.is_selected(needed, &selection)) {
                let choice = match needed.split_once('=') {
                    Some(choice) => choice,
                    // Any value but the default will do, so use the first of them.
                    None => (needed.as_str(), self.drawn.get(needed)?.values[1].as_str()),
                };
                to_add.push(choice);
            }
        }

        if self.conflict(&self.selection.with_choices(choices.clone())).is_some() {
            return None;
        }
        Some(choices)
    }

    /// One set of choices for each non-default value that a search can draw: the pinned choices, that value, and
    /// whatever it needs.
    pub(crate) fn single_values(&self, has_fixed_size: bool) -> Vec<Choices> {
        let mut choices = Vec::new();
        for (name, variant) in self.drawable_variants(has_fixed_size) {
            for value in &variant.values[1..] {
                choices.extend(self.with_choice(&self.selection.choices, (name, value), has_fixed_size));
            }
        }
        choices
    }

    /// Draws the variants of a random plan in a search. No result is one that `is_avoided` rejects.
    pub(crate) fn draw_variants(
        &self,
        seed: u64,
        has_fixed_size: bool,
        is_avoided: impl Fn(&Choices) -> bool,
    ) -> Choices {
        // Each variant has three independent hashes: whether it is drawn (0), its order (1), and its value (2).
        let hash = |name: &str, index: u64| mix(seed, &[SALT, of_bytes(name.as_bytes()), index]);
        let mut drawn = Vec::from_iter(
            self.drawable_variants(has_fixed_size).filter(|(name, _)| hash(name, 0).is_multiple_of(NON_DEFAULT_ONE_IN)),
        );
        // Shuffle them, so that either of two variants that exclude each other may win.
        drawn.sort_by_key(|(name, _)| hash(name, 1));

        let mut choices = self.selection.choices.clone();
        for (name, variant) in drawn {
            let non_default_values = &variant.values[1..];
            let value = &non_default_values[(hash(name, 2) % non_default_values.len() as u64) as usize];
            if let Some(extended) = self.with_choice(&choices, (name, value), has_fixed_size)
                && !is_avoided(&extended)
            {
                choices = extended;
            }
        }
        choices
    }

    /// Adds the choice `SOME` for each background test that has none. The seed then draws the test's kinds of requests.
    pub(crate) fn with_background(&self, mut choices: Choices) -> Choices {
        for test in self.background_tests() {
            choices.entry(test.name.get_ref().clone()).or_insert_with(|| SOME.to_owned());
        }
        choices
    }

    /// Whether this is the default of a drawn variant.
    pub(crate) fn is_default(&self, name: &str, value: &str) -> bool {
        self.drawn.get(name).is_some_and(|variant| variant.is_default(value))
    }

    /// Whether the selection has a drawn variant that is not at its default.
    pub(super) fn has_drawn_values(&self) -> bool {
        let mut choices = self.selection.choices.iter();
        choices.any(|(name, value)| self.drawn.get(name).is_some_and(|variant| !variant.is_default(value)))
    }

    /// Whether this is the name of a drawn variant.
    pub(crate) fn is_drawn(&self, name: &str) -> bool {
        self.drawn.contains_key(name)
    }
}

#[cfg(test)]
mod tests {
    use crate::systems::daemons::RealSystem;

    #[test]
    fn a_retired_variant_can_be_selected_but_is_never_drawn() {
        RealSystem::find("zookeeper", Some("short-commit-log+size=5")).unwrap();

        let description = RealSystem::find("zookeeper", None).unwrap().unwrap().description;
        let mut draws = description.single_values(false);
        draws.extend((0..100).map(|seed| description.draw_variants(seed, false, |_| false)));
        let is_drawn = |name: &str| draws.iter().any(|choices| choices.contains_key(name));
        assert!(is_drawn("sync-from-log") && !is_drawn("short-commit-log"));
    }
}
