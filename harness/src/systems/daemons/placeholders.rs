//! Placeholders such as `{address}` in the commands and files of a description (`harness/docs/descriptions.md`).
//!
//! [`Placeholders`] replaces placeholders with their values, which `values.rs` computes for each node. Any other text
//! in braces is left as it is, because it may be JSON or shell code. A misspelt placeholder would therefore reach the
//! daemon unchanged, so this file also looks for likely typos when a description is read.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::draw::nearest;
use toml::{Table, Value};

use super::Description;
use super::mistakes::is_comment;
use super::roles::{Role, TOP};
use crate::config::diagnostic::Mistake;

/// The built-in placeholders of every description. Each key of `[each]` defines one more, which is called a list.
const BUILT_IN: [&str; 13] = [
    "name",
    "number",
    "address",
    "address6",
    "data",
    "first.address",
    "first.name",
    "majority",
    "here",
    "history",
    "peer.name",
    "peer.number",
    "peer.address",
];

/// After the name of a list, this makes separate arguments of its entries: `{peers...}`.
const SPREAD: &str = "...";

/// Before the name of a list, this leaves out the node's own entry: `{others.peers}`.
pub(super) const OTHERS: &str = "others";

/// The placeholders of a role that other roles can use too, besides its lists: `{db.majority}`.
const ROLE_PLACEHOLDERS: [&str; 3] = ["first.address", "first.name", "majority"];

/// A key of `[each]`, with the role that defines it.
struct List<'a> {
    role: &'a str,
    key: &'a str,
}

impl Description {
    /// Rejects a placeholder that is misspelt, such as `{adress}`, or that names a list of another role.
    pub(super) fn check_placeholders(&self, text: &str) -> Result<(), Mistake> {
        let roles = self.placeholder_roles();
        let known = self.known_placeholders(text, &roles);
        let known: Vec<&str> = known.iter().map(String::as_str).collect();
        if let Some(mistake) = find_misspelt(text, &known, &roles) {
            return Err(mistake);
        }
        match self.roles.iter().find_map(|role| self.find_list_of_other_role(role, text)) {
            Some(mistake) => Err(mistake),
            None => Ok(()),
        }
    }

    /// Whether `{brace}` stands for an opening brace.
    pub(super) fn has_braces(&self) -> bool {
        self.lists_nodes() || self.has_images()
    }

    /// The names of the roles that can prefix a placeholder, including roles that only a variant defines.
    fn placeholder_roles(&self) -> BTreeSet<&str> {
        let mut roles: BTreeSet<&str> = self.roles.iter().map(|role| role.name.as_str()).collect();
        for changes in self.variant.values() {
            roles.extend(role_tables(changes).map(|(role, _)| role).filter(|role| *role != TOP));
        }
        // Without roles, no prefix is reserved: the description may use a text such as `{node.majority}` for its own
        // purposes.
        let has_roles = roles.len() > 1 || self.has_roles();
        if !has_roles {
            roles.clear();
        }
        roles
    }

    /// The lists that the description or any of its variants defines.
    fn defined_lists(&self) -> Vec<List<'_>> {
        let mut lists: Vec<List<'_>> = self.each.keys().map(|key| List { role: TOP, key }).collect();
        for role in &self.roles {
            lists.extend(role.each.keys().map(|key| List { role: &role.name, key }));
        }
        for changes in self.variant.values() {
            for (role, table) in role_tables(changes).chain([(TOP, changes)]) {
                if let Some(each) = table.get("each").and_then(Value::as_table) {
                    lists.extend(each.keys().map(|key| List { role, key }));
                }
            }
        }
        lists
    }

    /// Every placeholder that has a value somewhere in the description or in a variant, in no particular order.
    fn known_placeholders(&self, text: &str, roles: &BTreeSet<&str>) -> Vec<String> {
        let mut known = Vec::from(BUILT_IN.map(str::to_owned));
        let with_spread_form = |list: String| [format!("{list}{SPREAD}"), list];
        for List { role, key } in self.defined_lists() {
            known.extend(with_spread_form(key.to_owned()));
            known.extend(with_spread_form(format!("{OTHERS}.{key}")));
            if roles.contains(role) {
                known.extend(with_spread_form(format!("{role}.{key}")));
            }
        }
        for role in roles {
            known.extend(ROLE_PLACEHOLDERS.map(|name| format!("{role}.{name}")));
        }
        for node in self.roles.iter().flat_map(|role| &role.listed) {
            known.extend(node.hosts().map(|host| format!("{host}.address")));
        }

        // The remaining placeholders exist only in descriptions that use the matching feature.
        if !roles.is_empty() {
            known.push("role".to_owned());
        }
        if text.contains("membership") {
            known.extend(["generation", "peer.generation"].map(str::to_owned));
        }
        if self.has_tests()
            || !self.test.is_empty()
            || self.variant.values().any(|changes| changes.contains_key("test"))
        {
            known.extend(["seed", "junit"].map(str::to_owned));
        }
        if text.contains("kinds") {
            known.extend(with_spread_form("kinds".to_owned()));
        }
        known.extend(self.drawn.iter().filter(|(_, variant)| variant.has_values).map(|(name, _)| name.clone()));
        if self.process.iter().any(|process| !process.ports.is_empty()) {
            known.push("port".to_owned());
        }
        if self.lists_nodes() {
            known.push("host".to_owned());
        }
        if self.has_braces() {
            known.push("brace".to_owned());
        }
        known
    }

    /// Finds the first place where `role` uses another role's list without that role's name as a prefix.
    fn find_list_of_other_role(&self, role: &Role, source: &str) -> Option<Mistake> {
        for template in self.templates_of_role(role) {
            for (position, name) in in_braces(template) {
                let is_shell_variable = template[..position].ends_with('$');
                let key = name.trim_end_matches(SPREAD);
                let is_in_scope = role.each.contains_key(key) || self.each.contains_key(key) || is_built_in(name);
                if is_shell_variable || is_in_scope {
                    continue;
                }
                let owner = self.roles.iter().find(|other| other.each.contains_key(key) && other.name != TOP);
                let Some(owner) = owner else { continue };

                // Find the placeholder in the description's source, if possible within the same line.
                let placeholder = format!("{{{name}}}");
                let Some(line) = template.lines().find(|line| line.contains(&placeholder)) else { continue };
                let start = match source.rfind(line) {
                    Some(line_start) => Some(line_start + line.find(&placeholder).unwrap_or(0)),
                    None => source.find(&placeholder),
                };
                let message = format!("{} has no list {key}; did you mean {{{}.{name}}}?", role.name, owner.name);
                return Some(Mistake { message, span: start.map(|start| start..start + placeholder.len()) });
            }
        }
        None
    }

    /// The texts of a role's daemons, files, adapter and `ready` check in which placeholders are replaced.
    pub(super) fn templates_of_role<'a>(&'a self, role: &'a Role) -> Vec<&'a String> {
        let mut texts: Vec<&String> = Vec::new();
        for (_, daemon) in self.processes_of(role) {
            texts.extend(&daemon.command);
            texts.extend(daemon.variables());
        }
        for file in self.file.iter().filter(|file| file.role == role.name) {
            texts.extend([&file.text, &file.others]);
        }
        if let Some(adapter) = &role.adapter {
            texts.extend(&adapter.command);
            texts.extend(adapter.environment.values());
        }
        texts.extend(&role.ready.command);
        texts
    }
}

/// The `[role.NAME]` tables of a variant, with their names.
fn role_tables(variant: &Table) -> impl Iterator<Item = (&str, &Table)> {
    let roles = variant.get("role").and_then(Value::as_table).into_iter().flatten();
    roles.filter_map(|(name, table)| Some((name.as_str(), table.as_table()?)))
}

/// Finds the first text in braces that is not a known placeholder, but looks as if it was meant to be one.
fn find_misspelt(text: &str, known: &[&str], roles: &BTreeSet<&str>) -> Option<Mistake> {
    for (at, name) in in_braces(text) {
        let is_shell_variable = text[..at].ends_with('$');
        if is_shell_variable || is_comment(text, at) || known.contains(&name) {
            continue;
        }
        if let Some(message) = explain_typo(name, known, roles) {
            return Some(Mistake { message, span: Some(at..at + name.len() + 2) });
        }
    }
    None
}

/// The error message for the unknown placeholder `{name}`; `None` if it doesn't look like a mistake.
fn explain_typo(name: &str, known: &[&str], roles: &BTreeSet<&str>) -> Option<String> {
    if let Some(meant) = nearest(name, known.iter().copied())
        && meant.bytes().next() == name.bytes().next()
    {
        return Some(format!("unknown placeholder {{{name}}}; did you mean {{{meant}}}?"));
    }
    let (prefix, key) = name.split_once('.')?;
    let is_plain = |part: &str| part.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    // The role exists, but has no such list.
    if roles.contains(prefix) && is_plain(key) {
        return Some(format!(
            "unknown placeholder {{{name}}}; to define it, add `each.{key} = \"{{address}}\"` to the role {prefix}"
        ));
    }
    if !is_plain(prefix) || !known.contains(&key) {
        return None;
    }
    // The key exists, so the prefix may be a misspelt role.
    let role = roles.iter().find(|role| prefix.len() > 1 && role.get(..2) == prefix.get(..2))?;
    let candidates = [format!("{role}.{key}"), format!("{role}.first.{key}")];
    let meant = candidates.into_iter().find(|candidate| known.contains(&candidate.as_str()))?;
    Some(format!("unknown placeholder {{{name}}}; did you mean {{{meant}}}?"))
}

/// The texts in braces, each with the position of its opening brace.
pub(crate) fn in_braces(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.match_indices('{').filter_map(|(at, _)| Some((at, text[at + 1..].split_once('}')?.0)))
}

/// The longest part of a text that has no built-in placeholder, and so is the same on every node.
pub(crate) fn longest_plain_part(text: &str) -> &str {
    let mut parts = Vec::new();
    let mut begin = 0;
    for (at, name) in in_braces(text).filter(|(_, name)| is_built_in(name)) {
        parts.push(&text[begin..at]);
        begin = at + name.len() + 2;
    }
    parts.push(&text[begin..]);
    parts.into_iter().max_by_key(|part| part.len()).unwrap_or(text)
}

/// Whether `{name}` is one of the built-in placeholders of every description.
pub(crate) fn is_built_in(name: &str) -> bool {
    BUILT_IN.contains(&name)
}

/// The values of the placeholders on one node.
#[derive(Clone, Debug, Default)]
pub(super) struct Placeholders {
    values: BTreeMap<String, String>,
    /// The entries of each list, by the spread form of its name: `peers...`.
    lists: BTreeMap<String, Vec<String>>,
}

impl Placeholders {
    /// Sets the value of the placeholder `{name}`.
    #[must_use]
    pub(super) fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.values.insert(name.to_owned(), value.into());
        self
    }

    /// Defines a list. `{name}` joins its entries with commas, and `{name...}` with spaces.
    #[must_use]
    pub(crate) fn with_list(mut self, name: &str, entries: &[String]) -> Self {
        // Entries that are whole lines need no commas.
        let separator = if entries.iter().all(|entry| entry.ends_with('\n')) { "" } else { "," };
        let joined = entries.join(separator);
        let entries = Vec::from_iter(entries.iter().map(|entry| entry.trim_end().to_owned()));
        let spread_name = format!("{name}{SPREAD}");
        let spaced = entries.join(" ");
        self.lists.insert(spread_name.clone(), entries);
        self.with(name, joined).with(&spread_name, spaced)
    }

    /// Expands one argument of a command, which becomes several if it has a list such as `{peers...}`.
    ///
    /// `{peers...}` alone gives all entries, split at whitespace. With more text around it, that text is repeated for
    /// each entry. An argument with whitespace is a script, and stays one argument. `fill` replaces the placeholders in
    /// `argument` with the values that it is given.
    pub(crate) fn spread(&self, argument: &str, fill: impl Fn(&Placeholders) -> String) -> Vec<String> {
        if argument.contains(char::is_whitespace) {
            return vec![fill(self)];
        }
        let Some((name, entries)) = in_braces(argument).find_map(|(_, name)| self.lists.get_key_value(name)) else {
            return vec![fill(self)];
        };
        let is_whole_argument = argument.len() == name.len() + 2;
        if is_whole_argument {
            entries.iter().flat_map(|entry| entry.split_whitespace()).map(str::to_owned).collect()
        } else {
            entries.iter().map(|entry| fill(&self.clone().with(name, entry))).collect()
        }
    }

    /// Replaces the placeholders in a text. The inserted values are not searched for further placeholders.
    pub(crate) fn fill(&self, text: &str) -> String {
        let mut filled = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(begin) = rest.find('{') {
            filled.push_str(&rest[..begin]);
            rest = &rest[begin + 1..];
            if let Some((name, after)) = rest.split_once('}')
                && let Some(value) = self.values.get(name)
            {
                filled.push_str(value);
                rest = after;
            } else {
                filled.push('{');
            }
        }
        filled + rest
    }

    /// Replaces the placeholders in each of these texts.
    pub(crate) fn fill_all(&self, texts: &[String]) -> Vec<String> {
        texts.iter().map(|text| self.fill(text)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Placeholders;

    #[test]
    fn a_list_with_dots_becomes_separate_arguments() {
        let placeholders =
            Placeholders::default().with("name", "n1").with_list("peers", &["-p a".to_owned(), "-p b".to_owned()]);
        let spread = |argument: &str| placeholders.spread(argument, |placeholders| placeholders.fill(argument));
        assert_eq!(spread("{peers}"), ["-p a,-p b"]);
        assert_eq!(spread("{peers...}"), ["-p", "a", "-p", "b"]);
        assert_eq!(spread("{name}={peers...}"), ["n1=-p a", "n1=-p b"]);
        assert_eq!(spread("join {peers...}"), ["join -p a -p b"]);
    }

    #[test]
    fn only_known_words_are_replaced_and_each_once() {
        let placeholders =
            Placeholders::default().with("name", "n1").with("data", "/tmp/{name}").with("first.address", "10.77.0.1");
        assert_eq!(placeholders.fill("--name={name} --at={first.address}"), "--name=n1 --at=10.77.0.1");
        assert_eq!(placeholders.fill("{data}"), "/tmp/{name}");
        assert_eq!(placeholders.fill(r#"{"a":{"b":1}} ${HOME} {{name}} {"#), r#"{"a":{"b":1}} ${HOME} {n1} {"#);
    }
}
