//! The words in braces in a description. Other text in braces stays as it is.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::draw::nearest;
use toml::Value;

use super::Description;
use super::mistakes::is_comment;
use super::roles::TOP;
use crate::config::diagnostic::Mistake;

/// The words, beside the keys of `[each]`.
const KNOWN: [&str; 13] = [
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

/// The words of a role that other roles can use too, beside its lists: `{db.majority}`.
const OF_ROLES: [&str; 3] = ["first.address", "first.name", "majority"];

impl Description {
    /// Refuses a word that is nearly a known one, or that is known elsewhere: `{adress}`. The daemon would get it as it stands.
    pub(super) fn check_words(&self, text: &str) -> Result<(), Mistake> {
        let mut lists: BTreeSet<(&str, &str)> = self.each.keys().map(|key| (TOP, &**key)).collect();
        lists.extend(self.roles.iter().flat_map(|role| role.each.keys().map(|key| (&*role.name, &**key))));
        let mut roles: BTreeSet<&str> = self.roles.iter().map(|role| &*role.name).collect();
        for changes in self.variant.values() {
            let tables = changes.get("role").and_then(Value::as_table).into_iter().flatten();
            for (role, table) in
                tables.filter_map(|(role, table)| Some((&**role, table.as_table()?))).chain([(TOP, changes)])
            {
                roles.extend((role != TOP).then_some(role));
                lists.extend(
                    table.get("each").and_then(Value::as_table).into_iter().flatten().map(|(key, _)| (role, &**key)),
                );
            }
        }
        let both = |list: String| [format!("{list}{SPREAD}"), list];
        let mut known: Vec<String> =
            lists.iter().flat_map(|(_, key)| both((*key).to_owned())).chain(KNOWN.map(str::to_owned)).collect();
        known.extend(lists.iter().flat_map(|(_, key)| both(format!("{OTHERS}.{key}"))));
        // Older descriptions may have such texts for their own purposes.
        roles.retain({
            let has_roles = roles.len() > 1 || self.has_roles();
            move |_| has_roles
        });
        known.extend(roles.iter().flat_map(|role| OF_ROLES.map(|word| format!("{role}.{word}"))));
        known.extend(
            lists.iter().filter(|(role, _)| roles.contains(role)).flat_map(|(role, key)| both(format!("{role}.{key}"))),
        );
        known.extend((!roles.is_empty()).then(|| "role".to_owned()));
        known.extend(
            text.contains("membership")
                .then_some(["generation", "peer.generation"].map(str::to_owned))
                .into_iter()
                .flatten(),
        );
        let has_tests = self.has_tests() || self.variant.values().any(|changes| changes.contains_key("test"));
        known.extend(["seed", "junit"].map(str::to_owned).into_iter().filter(|_| has_tests));
        // Only descriptions with the keys for images or listed nodes have these words.
        known.extend(self.lists_nodes().then(|| "host".to_owned()));
        let hosts = self.roles.iter().flat_map(|role| &role.listed).flat_map(|node| node.hosts());
        known.extend(hosts.map(|host| format!("{host}.address")));
        known.extend(self.has_braces().then(|| "brace".to_owned()));
        let known: Vec<&str> = known.iter().map(String::as_str).collect();
        misspelt(text, &known, &roles).or_else(|| self.misplaced(text)).map_or(Ok(()), Err)
    }

    /// Whether `{brace}` stands for an opening brace.
    pub(super) fn has_braces(&self) -> bool {
        self.lists_nodes() || self.has_images()
    }

    /// The first list that a role uses without having it.
    fn misplaced(&self, text: &str) -> Option<Mistake> {
        self.roles.iter().find_map(|role| {
            let daemons = self.processes_of(role).flat_map(|(_, of)| of.command.iter().chain(of.environment.values()));
            let files =
                self.file.iter().filter(|file| file.role == role.name).flat_map(|file| [&file.text, &file.others]);
            let adapter = role.adapter.iter().flat_map(|of| of.command.iter().chain(of.environment.values()));
            let mut words = daemons.chain(files).chain(adapter).chain(&role.ready.command).flat_map(|written| {
                in_braces(written)
                    .filter(|(at, _)| !written[..*at].ends_with('$'))
                    .map(move |(_, word)| (written, word))
            });
            words.find_map(|(written, word)| {
                let key = word.trim_end_matches(SPREAD);
                let is_own = role.each.contains_key(key) || self.each.contains_key(key) || is_known(word);
                let owner =
                    self.roles.iter().find(|other| !is_own && other.each.contains_key(key) && other.name != TOP)?;
                let message = format!("{} has no list {key}; did you mean {{{}.{word}}}?", role.name, owner.name);
                let word = format!("{{{word}}}");
                let line = written.lines().find(|line| line.contains(&word))?;
                let at = text.rfind(line).map(|at| at + line.find(&word).unwrap_or(0)).or_else(|| text.find(&word));
                Some(Mistake { message, span: at.map(|at| at..at + word.len()) })
            })
        })
    }
}

fn misspelt(text: &str, known: &[&str], roles: &BTreeSet<&str>) -> Option<Mistake> {
    // `${HOME}` is the shell's, and a comment is nobody's.
    let is_ours = |at: usize| !text[..at].ends_with('$') && !is_comment(text, at);
    in_braces(text).filter(|(at, word)| is_ours(*at) && !known.contains(word)).find_map(|(at, word)| {
        let meant = nearest(word, known.iter().copied()).filter(|known| known.bytes().next() == word.bytes().next());
        let is_plain = |key: &str| key.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        let message = match (meant, word.split_once('.')) {
            (Some(meant), _) => format!("unknown placeholder {{{word}}}; did you mean {{{meant}}}?"),
            (None, Some((role, key))) if roles.contains(role) && is_plain(key) => {
                format!(
                    "unknown placeholder {{{word}}}; to define it, add `each.{key} = \"{{address}}\"` to the \
                    role {role}"
                )
            }
            (None, Some((other, key))) if is_plain(other) && known.contains(&key) => {
                let role = roles.iter().find(|role| other.len() > 1 && role.get(..2) == other.get(..2))?;
                let meant = [format!("{role}.{key}"), format!("{role}.first.{key}")]
                    .into_iter()
                    .find(|it| known.contains(&&**it))?;
                format!("unknown placeholder {{{word}}}; did you mean {{{meant}}}?")
            }
            _ => return None,
        };
        Some(Mistake { message, span: Some(at..at + word.len() + 2) })
    })
}

/// The texts in braces, each with the position of its first brace.
pub fn in_braces(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.match_indices('{').filter_map(|(at, _)| Some((at, text[at + 1..].split_once('}')?.0)))
}

/// The longest part of a text that is the same on every node.
pub fn longest_plain_part(text: &str) -> &str {
    let words = Vec::from_iter(in_braces(text).filter(|(_, word)| is_known(word)));
    let begins = [0].into_iter().chain(words.iter().map(|(at, word)| at + word.len() + 2));
    let ends = words.iter().map(|(at, _)| *at).chain([text.len()]);
    begins.zip(ends).map(|(begin, end)| &text[begin..end]).max_by_key(|part| part.len()).unwrap_or(text)
}

/// Whether temblor fills this word in somewhere.
pub fn is_known(word: &str) -> bool {
    KNOWN.contains(&word)
}

/// The values of the words on one node.
#[derive(Clone, Debug, Default)]
pub struct Words {
    values: BTreeMap<String, String>,
    /// The entries of each list, by its word with the dots.
    lists: BTreeMap<String, Vec<String>>,
}

impl Words {
    /// Sets the value of the word `{name}`.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.values.insert(name.to_owned(), value.into());
        self
    }

    /// Sets the entries of the list `{name}`.
    #[must_use]
    pub fn with_list(mut self, name: &str, entries: &[String]) -> Self {
        // Lines need no commas.
        let joined = entries.join(if entries.iter().all(|entry| entry.ends_with('\n')) { "" } else { "," });
        let entries = Vec::from_iter(entries.iter().map(|entry| entry.trim_end().to_owned()));
        let (dotted, spaced) = (format!("{name}{SPREAD}"), entries.join(" "));
        self.lists.insert(dotted.clone(), entries);
        self.with(name, joined).with(&dotted, spaced)
    }

    /// The arguments for one of a command. `{peers...}` alone gives the words of all entries, and with more text, that text for each
    /// entry. A text with spaces is a script, and stays one argument.
    pub fn spread(&self, argument: &str, fill: impl Fn(&Words) -> String) -> Vec<String> {
        let list = in_braces(argument).find_map(|(_, word)| self.lists.get_key_value(word));
        match list.filter(|_| !argument.contains(char::is_whitespace)) {
            None => vec![fill(self)],
            Some((word, entries)) if argument.len() == word.len() + 2 => {
                entries.iter().flat_map(|entry| entry.split_whitespace()).map(str::to_owned).collect()
            }
            Some((word, entries)) => entries.iter().map(|entry| fill(&self.clone().with(word, entry))).collect(),
        }
    }

    /// Replaces the words in a text. The new values are not searched again.
    pub fn fill(&self, text: &str) -> String {
        let (mut filled, mut rest) = (String::with_capacity(text.len()), text);
        while let Some(begin) = rest.find('{') {
            filled.push_str(&rest[..begin]);
            rest = &rest[begin..];
            let word = rest.find('}').and_then(|end| Some((end, self.values.get(&rest[1..end])?)));
            let length = match word {
                Some((end, value)) => {
                    filled.push_str(value);
                    end + 1
                }
                None => {
                    filled.push('{');
                    1
                }
            };
            rest = &rest[length..];
        }
        filled + rest
    }

    /// The same for each argument of a command.
    pub fn fill_all(&self, texts: &[String]) -> Vec<String> {
        texts.iter().map(|text| self.fill(text)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Words;

    #[test]
    fn a_list_with_dots_becomes_separate_arguments() {
        let words = Words::default().with("name", "n1").with_list("peers", &["-p a".to_owned(), "-p b".to_owned()]);
        let spread = |argument: &str| words.spread(argument, |words| words.fill(argument));
        assert_eq!(spread("{peers}"), ["-p a,-p b"]);
        assert_eq!(spread("{peers...}"), ["-p", "a", "-p", "b"]);
        assert_eq!(spread("{name}={peers...}"), ["n1=-p a", "n1=-p b"]);
        assert_eq!(spread("join {peers...}"), ["join -p a -p b"]);
    }

    #[test]
    fn only_known_words_are_replaced_and_each_once() {
        let words = Words::default().with("name", "n1").with("data", "/tmp/{name}").with("first.address", "10.77.0.1");
        assert_eq!(words.fill("--name={name} --at={first.address}"), "--name=n1 --at=10.77.0.1");
        assert_eq!(words.fill("{data}"), "/tmp/{name}");
        assert_eq!(words.fill(r#"{"a":{"b":1}} ${HOME} {{name}} {"#), r#"{"a":{"b":1}} ${HOME} {n1} {"#);
    }
}
