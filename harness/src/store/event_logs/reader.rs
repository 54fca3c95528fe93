//! Finds the events in the lines of one stream. `temblor check` and `temblor run` both read logs through this.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::BTreeMap;

use super::json::{self, Fields, ObjectPattern};
use super::pattern::Pattern;
use super::texts::{Fact, Key};

/// Logs that were copied from a web page have these.
const NO_BREAK_SPACE: char = '\u{a0}';

#[derive(Debug, Default)]
pub(crate) struct LineReader {
    /// In the order of their keys.
    rules: Vec<Rule>,
    /// The latest term that a `term` pattern has shown, by owner and group.
    terms: BTreeMap<(Option<String>, Option<String>), u64>,
}

#[derive(Debug)]
struct Rule {
    key: Key,
    /// Its position among the user's patterns.
    position: usize,
    text: Pattern,
    object: Option<ObjectPattern>,
}

/// A line, or a line that was wrapped in one, with its JSON fields once a rule needs them.
struct Line<'a> {
    text: &'a str,
    fields: OnceCell<Option<Fields<'a>>>,
}

impl LineReader {
    /// `fill` replaces the words in braces.
    pub fn new(texts: &[(Key, &str)], fill: impl Fn(&str) -> String) -> Self {
        let rule = |(position, &(key, written)): (usize, &(Key, &str))| {
            let text = without_colours(&fill(written)).replace(NO_BREAK_SPACE, " ");
            Rule { key, position, text: Pattern::new(key, written, &text), object: ObjectPattern::new(key, &text) }
        };
        let mut rules: Vec<Rule> = texts.iter().enumerate().map(rule).collect();
        rules.sort_by_key(|rule| rule.key);
        Self { rules, terms: BTreeMap::new() }
    }

    /// Drops the patterns of other keys.
    pub fn only(mut self, is_wanted: impl Fn(Key) -> bool) -> Self {
        self.rules.retain(|rule| is_wanted(rule.key));
        self
    }

    /// Drops the patterns at other positions.
    pub fn only_at(mut self, is_wanted: impl Fn(usize) -> bool) -> Self {
        self.rules.retain(|rule| is_wanted(rule.position));
        self
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Forgets what earlier lines have said, because the next ones are of another life or test run.
    pub fn reset(&mut self) {
        self.terms.clear();
    }

    /// What the next line says, once for each key. It must be [`without_colours`].
    pub fn read(&mut self, line: &str) -> Vec<Fact> {
        if self.rules.is_empty() {
            return Vec::new();
        }
        let line =
            if !line.is_ascii() && line.contains(NO_BREAK_SPACE) { &line.replace(NO_BREAK_SPACE, " ") } else { line };
        let mut facts = self.facts_in(line);
        // A kill may have cut off a line, to which the next life has appended its first.
        let is_appended = |rule: &Rule| rule.key == Key::Start && rule.text.is_appended_in(line);
        if facts.iter().any(|fact| fact.key == Key::Start) || !facts.is_empty() && self.rules.iter().any(is_appended) {
            for fact in facts.iter_mut().filter(|fact| fact.key > Key::Installed) {
                fact.flaw = Some("it matches `start` too, so a kill may have cut it short".to_owned());
            }
        }
        for fact in &mut facts {
            self.follow_terms(fact);
        }
        facts
    }

    /// The same without regard to other lines.
    pub fn facts_in(&self, text: &str) -> Vec<Fact> {
        let line = Line::new(text);
        let mut strings = Vec::new();
        if memchr::memchr(b'\\', text.as_bytes()).is_some()
            && let Some(fields) = line.fields()
        {
            strings = json::escaped_strings(fields)
                .iter()
                .map(|string| without_colours(string.trim_end()).into_owned())
                .collect();
        }
        let wrapped: Vec<Line<'_>> = strings.iter().map(|string| Line::new(string)).collect();
        // "applied snapshot at 7" is no delivery, and the line of a delivery is no broadcast.
        let is_exclusive = |key: Key| key.is_of_messages() || key == Key::Installed;
        let mut facts: Vec<Fact> = Vec::new();
        for rule in &self.rules {
            if facts.last().is_some_and(|last| last.key == rule.key || is_exclusive(last.key) && is_exclusive(rule.key))
            {
                continue;
            }
            if rule.object.is_none() && wrapped.is_empty() && !rule.text.has_keyword(text) {
                continue;
            }
            let within = wrapped.iter().find_map(|line| rule.fact_in(line));
            let found =
                within.map(|fact| Fact { is_open_ended: false, end: None, ..fact }).or_else(|| rule.fact_in(&line));
            let second = found.as_ref().and_then(|first| rule.second_in(text, first));
            facts.extend(found.into_iter().chain(second));
        }
        facts
    }

    /// Remembers the term of a `term` line, and gives it to a claim or a vote that names none.
    fn follow_terms(&mut self, fact: &mut Fact) {
        let of_fact = || (fact.owner.clone(), fact.group.clone());
        match (fact.key, fact.number) {
            (Key::Start, _) => self.terms.retain(|(owner, _), _| *owner != fact.owner),
            (Key::Term, Some(term)) => drop(self.terms.insert(of_fact(), term)),
            (Key::Term, None) => drop(self.terms.remove(&of_fact())),
            (Key::Leader | Key::Vote, None)
                if fact.flaw.is_none() && self.rules.iter().any(|rule| rule.key == Key::Term) =>
            {
                // Groups may share their terms.
                fact.number = self.terms.get(&of_fact()).or(self.terms.get(&(fact.owner.clone(), None))).copied();
                fact.has_earlier_term = true;
                if fact.number.is_none() {
                    fact.flaw = Some("no `term` line of its node precedes it".to_owned());
                }
            }
            _ => {}
        }
    }
}

impl Rule {
    /// Another event in the same line, as when two threads print at once. It may just be mentioned there, so it is not used.
    fn second_in(&self, line: &str, first: &Fact) -> Option<Fact> {
        let rest = &line[first.end.filter(|_| self.key.is_of_messages() || self.key == Key::Leader)?..];
        let mut second = Fact { key: self.key, pattern: self.position, ..Fact::default() };
        let values = |fact: &Fact| (fact.owner.clone(), fact.id.clone(), fact.number, fact.index);
        let is_other =
            self.text.keyword.len() > 2 && self.text.find(rest, &mut second) && values(&second) != values(first);
        is_other.then(|| Fact { flaw: Some("it does so twice, and only the first match is read".to_owned()), ..second })
    }

    fn fact_in(&self, line: &Line<'_>) -> Option<Fact> {
        let new = || Fact { key: self.key, pattern: self.position, ..Fact::default() };
        if let Some(object) = &self.object
            && let Some(fields) = line.fields()
        {
            let mut fact = new();
            if object.matches(fields, &mut fact) {
                return Some(Fact { is_open_ended: false, end: None, ..fact });
            }
        }
        let mut fact = new();
        if self.text.find(line.text, &mut fact) {
            return Some(fact);
        }
        let is_broken =
            self.object.as_ref().is_some_and(|object| line.fields().is_none() && object.resembles(line.text));
        is_broken.then(|| Fact { is_open_ended: true, flaw: Some("it is not valid JSON".to_owned()), ..new() })
    }
}

impl<'a> Line<'a> {
    fn new(text: &'a str) -> Self {
        Self { text, fields: OnceCell::new() }
    }

    fn fields(&self) -> Option<&Fields<'a>> {
        self.fields.get_or_init(|| json::fields_in(self.text)).as_ref()
    }
}

/// A text without the escape sequences that set colours or move the cursor (ECMA-48).
pub(crate) fn without_colours(text: &str) -> Cow<'_, str> {
    let Some(escape) = memchr::memchr(0x1b, text.as_bytes()) else { return text.into() };
    let (mut plain, rest) = (text[..escape].to_owned(), &text[escape + 1..]);
    for sequence in rest.split('\x1b') {
        let parameters =
            sequence.strip_prefix(['[', '(']).map(|rest| rest.trim_start_matches(|c| (' '..='?').contains(&c)));
        plain += parameters.map_or(sequence, |rest| rest.strip_prefix(|c| ('@'..='~').contains(&c)).unwrap_or(rest));
    }
    plain.into()
}

/// Bytes as text. Invalid ones are escaped, so that different entries stay different.
pub(crate) fn decoded(bytes: &[u8]) -> Cow<'_, str> {
    let escaped = |_| {
        bytes
            .utf8_chunks()
            .flat_map(|chunk| [chunk.valid().to_owned(), chunk.invalid().escape_ascii().to_string()])
            .collect()
    };
    str::from_utf8(bytes).map_or_else(escaped, Cow::Borrowed)
}
