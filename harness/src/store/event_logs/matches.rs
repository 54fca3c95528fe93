//! Counts how often each of the user's patterns has matched, and finds the closest line for one that never has.

use std::collections::BTreeMap;

use super::texts::{ANY, GROUP, PatternKey};
use crate::host::text::{clipped, counted};

/// The most lines to search for the closest one.
const LINES_MAX: u64 = 500_000;
/// The most characters of a line to compare.
const WIDTH: usize = 500;

/// The number of matches of each pattern, and of lines, by node.
#[derive(Debug, Default)]
pub(crate) struct Matches {
    patterns: Vec<PatternMatches>,
    lines_by_node: BTreeMap<usize, u64>,
    /// The number of lines that have been compared with unmatched patterns.
    compared: u64,
}

/// The counts of one pattern.
#[derive(Debug)]
struct PatternMatches {
    key: PatternKey,
    text: String,
    by_node: BTreeMap<usize, u64>,
    /// The pattern's plain words, in lower case.
    words: Vec<String>,
    /// The line that has most of those words.
    closest_line: String,
    /// The total length of the words that it has.
    closest_score: usize,
}

impl Matches {
    pub(crate) fn new(texts: &[(PatternKey, &str)]) -> Self {
        let pattern = |&(key, text): &(PatternKey, &str)| {
            let plain = tags(text).fold(text.to_owned(), |plain, tag| plain.replace(tag, " ")).to_lowercase();
            let words = plain
                .split(|c: char| !c.is_alphanumeric())
                .filter(|word| !word.is_empty())
                .map(str::to_owned)
                .collect();
            PatternMatches {
                key,
                text: text.to_owned(),
                by_node: BTreeMap::new(),
                words,
                closest_line: String::new(),
                closest_score: 0,
            }
        };
        Self { patterns: texts.iter().map(pattern).collect(), ..Self::default() }
    }

    /// Counts a match of the pattern at this position.
    pub(crate) fn count(&mut self, node: usize, pattern: usize) {
        *self.patterns[pattern].by_node.entry(node).or_default() += 1;
    }

    /// Counts a line, with its node if that is known, and compares it with the patterns that have not matched yet.
    pub(crate) fn take_line(&mut self, node: Option<usize>, line: &str) {
        if let Some(node) = node {
            *self.lines_by_node.entry(node).or_default() += 1;
        }
        let mut unmatched = self.patterns.iter_mut().filter(|pattern| pattern.by_node.is_empty()).peekable();
        if self.compared == LINES_MAX || unmatched.peek().is_none() {
            return;
        }
        self.compared += 1;

        let line = line.char_indices().nth(WIDTH).map_or(line, |(end, _)| &line[..end]);
        let lower = line.to_lowercase();
        for pattern in unmatched {
            let length = pattern.words.iter().filter(|word| lower.contains(*word)).map(String::len).sum();
            if length > pattern.closest_score || pattern.closest_line.is_empty() {
                pattern.closest_score = length;
                line.trim().clone_into(&mut pattern.closest_line);
            }
        }
    }

    /// Whether a pattern with this key has matched any line.
    pub(crate) fn has(&self, key: PatternKey) -> bool {
        self.patterns.iter().any(|pattern| pattern.key == key && !pattern.by_node.is_empty())
    }

    /// Whether a pattern with this key has matched a line of this node.
    pub(crate) fn has_at(&self, node: usize, key: PatternKey) -> bool {
        self.patterns.iter().any(|pattern| pattern.key == key && pattern.by_node.contains_key(&node))
    }

    /// `120 lines; matches: leader 2, deliver 40+3`, where `deliver` has two patterns.
    pub(crate) fn of_node(&self, node: usize) -> String {
        let mut each = Vec::new();
        for key in PatternKey::ALL {
            let patterns = self.patterns.iter().filter(|pattern| pattern.key == key);
            let counts: Vec<String> =
                patterns.map(|pattern| pattern.by_node.get(&node).unwrap_or(&0).to_string()).collect();
            if !counts.is_empty() {
                each.push(format!("{} {}", key.name(), counts.join("+")));
            }
        }
        let lines = self.lines_by_node.get(&node).copied().unwrap_or(0);
        format!("{}; matches: {}", counted(lines, "line", "lines"), each.join(", "))
    }

    /// A sentence for each pattern that has matched no line, with its key. The patterns for failed sends are left out,
    /// since a run need not have any.
    pub(crate) fn unmatched(&self) -> impl Iterator<Item = (PatternKey, String)> {
        let expected =
            self.patterns.iter().filter(|pattern| !matches!(pattern.key, PatternKey::Refused | PatternKey::Abandoned));
        expected.filter(|pattern| pattern.by_node.is_empty()).map(|pattern| (pattern.key, pattern.hint()))
    }
}

impl PatternMatches {
    /// Says that the pattern never matched, with likely mistakes in it and the closest line.
    fn hint(&self) -> String {
        let name = self.key.name();
        let mut text = format!("no log line matched `{name}` = [{:?}]", self.text);
        let known = [self.key.placeholders(), &[ANY]].concat();
        if let Some(tag) = tags(&self.text).find(|tag| !known.contains(&&*tag.replace(":hex", ""))) {
            text += &format!("; {tag} is not a placeholder (`{name}` has {})", known.join(", "));
        }
        if let Some(tag) =
            self.key.placeholders().iter().find(|tag| **tag != GROUP && self.text.matches(**tag).count() > 1)
        {
            text += &format!("; only the first {tag} is a placeholder");
        }
        match (self.closest_score, &self.closest_line) {
            (_, line) if line.is_empty() => text,
            (0, line) => format!("{text}; no line is close, and the first is: {}", clipped(line, 200)),
            (_, line) => format!("{text}; the closest line is: {}", clipped(line, 200)),
        }
    }
}

/// The words in angle brackets.
fn tags(text: &str) -> impl Iterator<Item = &str> {
    let candidates = text.match_indices('<').filter_map(|(at, _)| Some(&text[at..=at + text[at..].find('>')?]));
    candidates.filter(|tag| !tag[1..].contains([' ', '<']))
}
