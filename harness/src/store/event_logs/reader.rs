//! Finds the events in the lines of one log. `temblor check` and `temblor run` both read logs through this.
//!
//! Each of the user's patterns has a [`PatternKey`], the kind of event that it stands for. A match gives a
//! [`LineMatch`] with the values of the placeholders. A doubtful match gets a `flaw` instead of being dropped, so that
//! the checker knows that it lacks an event.
//!
//! For example, `became leader at term <term>` has the key `Leader`, and puts the election term into the match's
//! `number`.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::BTreeMap;

use temblor_checkers::colours::without_colours;
use temblor_checkers::messaging::GROUP_MAX;

use super::json::{self, Fields, ObjectPattern};
use super::pattern::Pattern;
use super::texts::{ANY, LineMatch, PatternKey};

/// Logs that were copied from a web page have these in place of spaces.
const NO_BREAK_SPACE: char = '\u{a0}';

const NESTED_FLAW: &str = "only inside an array, which may describe other nodes (if that is an event, write the array \
                           in the pattern; if not, add a field that only events have)";

/// Matches the lines of one log against the user's patterns.
#[derive(Debug, Default)]
pub(crate) struct LineReader {
    /// The patterns, in the order of their keys.
    rules: Vec<Rule>,
    /// The latest term that a `term` pattern has shown, by owner and group.
    terms: BTreeMap<(Option<String>, Option<String>), u64>,
}

/// One of the user's patterns, compiled.
#[derive(Debug)]
struct Rule {
    key: PatternKey,
    /// The rule's position among the user's patterns.
    position: usize,
    text: Pattern,
    /// If the pattern has letters outside ASCII: the form that matches them in any encoding.
    garbled: Option<Pattern>,
    /// If the pattern is a JSON object: the form that matches its fields in any order.
    object: Option<ObjectPattern>,
}

/// A line, or a line embedded in one as a JSON string. Its own JSON fields are parsed once a rule needs them.
struct Line<'a> {
    text: &'a str,
    fields: OnceCell<Option<Fields<'a>>>,
}

impl LineReader {
    /// Compiles patterns. `fill` replaces their variables, such as `{name}`.
    pub(crate) fn new(texts: &[(PatternKey, &str)], fill: impl Fn(&str) -> String) -> Self {
        let mut rules = Vec::with_capacity(texts.len());
        for (position, &(key, written)) in texts.iter().enumerate() {
            let text = without_colours(&fill(written)).replace(NO_BREAK_SPACE, " ");
            rules.push(Rule {
                key,
                position,
                // `written` shows whether a variable begins or ends the pattern, which affects word boundaries.
                text: Pattern::new(key, written, &text),
                garbled: (!text.is_ascii()).then(|| Pattern::new(key, written, &with_any_for_non_ascii(&text))),
                object: ObjectPattern::new(key, &text),
            });
        }
        rules.sort_by_key(|rule| rule.key);
        Self { rules, terms: BTreeMap::new() }
    }

    /// Drops the patterns of other keys.
    pub(crate) fn only(mut self, is_wanted: impl Fn(PatternKey) -> bool) -> Self {
        self.rules.retain(|rule| is_wanted(rule.key));
        self
    }

    /// Drops the patterns at other positions.
    pub(crate) fn only_at(mut self, is_wanted: impl Fn(usize) -> bool) -> Self {
        self.rules.retain(|rule| is_wanted(rule.position));
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Forgets the terms of earlier lines, because the next lines are from after a restart or from another test run.
    pub(crate) fn reset(&mut self) {
        self.terms.clear();
    }

    /// The matches in the next line, at most one usable for each key and record. The line must be [`without_colours`].
    pub(crate) fn read(&mut self, line: &str) -> Vec<LineMatch> {
        if self.rules.is_empty() {
            return Vec::new();
        }
        let line =
            if !line.is_ascii() && line.contains(NO_BREAK_SPACE) { &line.replace(NO_BREAK_SPACE, " ") } else { line };
        let mut line_matches = self.matches_in(line);
        // A kill may have cut off a line, and the restarted program may have appended its first line to it. Then
        // distrust the matches about messages, states and elections, whose keys are those that sort after `Installed`.
        if !line_matches.is_empty() && self.contains_start(line, &line_matches) {
            for matched in line_matches.iter_mut().filter(|matched| matched.key > PatternKey::Installed) {
                matched.flaw = Some("it matches `start` too, so a kill may have cut it short".to_owned());
            }
        }

        self.add_near_misses(line, &mut line_matches);
        for matched in &mut line_matches {
            self.follow_terms(matched);
            if matched.group.as_ref().is_some_and(|group| group.len() > GROUP_MAX) {
                matched.flaw = Some(format!("its <group> is longer than {GROUP_MAX} bytes"));
            }
        }
        line_matches
    }

    /// Adds a flawed match for each kind of event that a line only nearly matches, so that it can't hide one.
    fn add_near_misses(&self, line: &str, line_matches: &mut Vec<LineMatch>) {
        for rule in self.rules.iter().filter(|rule| !PatternKey::OF_FILES.contains(&rule.key)) {
            if line_matches.iter().all(|matched| !excludes(matched.key, rule.key)) {
                line_matches.extend(rule.near_miss_in(line));
            }
        }
    }

    /// Whether a line with these matches matches a `start` pattern, even in the middle of a word.
    fn contains_start(&self, line: &str, line_matches: &[LineMatch]) -> bool {
        line_matches.iter().any(|matched| matched.key == PatternKey::Start)
            || self.rules.iter().any(|rule| rule.key == PatternKey::Start && rule.text.is_appended_in(line))
    }

    /// The matches in a line, without regard to earlier lines.
    pub(crate) fn matches_in(&self, text: &str) -> Vec<LineMatch> {
        let line = Line::new(text);
        let strings = line.escaped_strings();
        let embedded_lines: Vec<Line<'_>> = strings.iter().map(|string| Line::new(string)).collect();

        let mut batch = Vec::new();
        if self.rules.iter().any(|rule| rule.object.is_some()) {
            let mut batches = embedded_lines.iter().chain([&line]).map(|line| self.matches_in_records(line.text));
            batch = batches.find(|matches| !matches.is_empty()).unwrap_or_default();
        }

        let mut line_matches: Vec<LineMatch> = Vec::new();
        for rule in &self.rules {
            if batch.iter().any(|matched| excludes(matched.key, rule.key)) {
                continue;
            }
            if line_matches.last().is_some_and(|last| excludes(last.key, rule.key)) {
                continue;
            }
            // A pattern's longest plain word rules out most lines quickly.
            if rule.object.is_none() && embedded_lines.is_empty() && !rule.text.has_keyword(text) {
                continue;
            }
            // A match in an embedded line wins. That line is known to be whole. `end`, the byte offset at which the
            // match ends, is dropped because it does not apply to `text`.
            let embedded_match = embedded_lines.iter().find_map(|line| rule.match_in(line));
            let first_match = embedded_match
                .map(|matched| LineMatch { is_open_ended: false, end: None, ..matched })
                .or_else(|| rule.match_in(&line));
            let second = first_match.as_ref().and_then(|first| rule.second_in(text, first));
            line_matches.extend(first_match.into_iter().chain(second));
        }
        line_matches.append(&mut batch);
        line_matches
    }

    /// The matches in a JSON line that may have several records, in their order.
    fn matches_in_records(&self, line: &str) -> Vec<LineMatch> {
        let mut line_matches: Vec<LineMatch> = Vec::new();
        if !json::may_have_records(line) {
            return line_matches;
        }

        let broken_rest = json::read_records(line, &mut |fields, depth| {
            let first = line_matches.len();
            for rule in &self.rules {
                if line_matches[first..].last().is_none_or(|last| !excludes(last.key, rule.key)) {
                    line_matches.extend(rule.matches_in_record(fields));
                }
            }
            // A status line may list the roles or positions of all members.
            for matched in &mut line_matches[first..] {
                if depth > 0 && !matched.key.is_of_messages() {
                    matched.is_near_miss = true;
                    matched.flaw = Some(NESTED_FLAW.to_owned());
                }
            }
            line_matches.len() > first
        });
        // A line without any whole record may still match as text.
        if let Some(rest) = broken_rest
            && let Some(last) = line_matches.last()
        {
            let empty = LineMatch { key: last.key, pattern: last.pattern, ..LineMatch::default() };
            let flaw = Some(format!("it is not valid JSON from {rest:.40} on"));
            line_matches.push(LineMatch { is_open_ended: true, flaw, ..empty });
        }
        line_matches
    }

    /// Remembers the term of a `term` line, and gives it to a later `leader` or `vote` line that names none.
    fn follow_terms(&mut self, matched: &mut LineMatch) {
        let scope = || (matched.writer_name.clone(), matched.group.clone());
        match (matched.key, matched.number) {
            (PatternKey::Start, _) => self.terms.retain(|(writer_name, _), _| *writer_name != matched.writer_name),
            (PatternKey::Term, Some(term)) => drop(self.terms.insert(scope(), term)),
            (PatternKey::Term, None) => drop(self.terms.remove(&scope())),
            (PatternKey::Leader | PatternKey::Vote, None)
                if matched.flaw.is_none() && self.rules.iter().any(|rule| rule.key == PatternKey::Term) =>
            {
                // Without a term for this group, use the node's term that names no group.
                matched.number =
                    self.terms.get(&scope()).or(self.terms.get(&(matched.writer_name.clone(), None))).copied();
                // Record that the term comes from an earlier line.
                matched.has_earlier_term = true;
                if matched.number.is_none() {
                    matched.flaw = Some("no `term` line of its node precedes it".to_owned());
                }
            }
            _ => {}
        }
    }
}

/// Whether a line that has matched one key can't match the other too. "applied snapshot at 7" (`Installed`) is no
/// delivery, and the line of a delivery is no broadcast.
fn excludes(matched_key: PatternKey, other: PatternKey) -> bool {
    matched_key == other || [matched_key, other].iter().all(|key| key.is_of_messages() || *key == PatternKey::Installed)
}

impl Rule {
    /// A match of this rule without any values yet.
    fn empty_match(&self) -> LineMatch {
        LineMatch { key: self.key, pattern: self.position, ..LineMatch::default() }
    }

    /// A second, different match in the same line, as when two threads print at once. It gets a flaw, because the line
    /// may only mention that event.
    fn second_in(&self, line: &str, first: &LineMatch) -> Option<LineMatch> {
        if !self.key.is_of_messages() && self.key != PatternKey::Leader {
            return None;
        }
        let rest = &line[first.end?..];
        let mut second = self.empty_match();
        // A pattern with so little plain text could match the rest by accident.
        if self.text.keyword.len() <= 2 || !self.text.find(rest, &mut second) {
            return None;
        }

        // `id` names a message, `number` is its number or a term, and `index` its position in a replicated log.
        let is_same = second.writer_name == first.writer_name
            && second.id == first.id
            && second.number == first.number
            && second.index == first.index;
        if is_same {
            return None;
        }
        Some(LineMatch { flaw: Some("it does so twice, and only the first match is read".to_owned()), ..second })
    }

    /// A flawed match, if a line has the pattern's text in another encoding, or with a number that doesn't fit.
    fn near_miss_in(&self, line: &str) -> Option<LineMatch> {
        let mut matched = LineMatch { is_near_miss: true, ..self.empty_match() };
        if self.text.find_with_odd_number(line, &mut matched) {
            return Some(matched);
        }

        // `decoded` escapes invalid bytes. Other programs replace them, or read UTF-8 as Latin-1.
        let garbled = self.garbled.as_ref()?;
        if !["\\x", "\u{fffd}", "Ã"].iter().any(|sign| line.contains(sign)) || !garbled.find(line, &mut matched) {
            return None;
        }
        let flaw = Some("its letters seem to be in another encoding; save the log as UTF-8".to_owned());
        Some(LineMatch { flaw, ..matched })
    }

    fn matches_in_record(&self, fields: &Fields<'_>) -> Vec<LineMatch> {
        let mut matches =
            self.object.as_ref().map_or_else(Vec::new, |object| object.matches(fields, self.empty_match()));
        // A record is whole, and the offsets within its fields don't apply to the line.
        for matched in &mut matches {
            matched.is_open_ended = false;
            matched.end = None;
        }
        matches
    }

    /// Matches a line as JSON, or else as text.
    fn match_in(&self, line: &Line<'_>) -> Option<LineMatch> {
        if self.object.is_some()
            && let Some(fields) = line.fields()
            && let Some(matched) = self.matches_in_record(fields).pop()
        {
            return Some(matched);
        }
        let mut matched = self.empty_match();
        if self.text.find(line.text, &mut matched) {
            return Some(matched);
        }

        let is_broken =
            self.object.as_ref().is_some_and(|object| line.fields().is_none() && object.resembles(line.text));
        is_broken.then(|| LineMatch {
            is_open_ended: true,
            flaw: Some("it is not valid JSON".to_owned()),
            ..self.empty_match()
        })
    }
}

impl<'a> Line<'a> {
    fn new(text: &'a str) -> Self {
        Self { text, fields: OnceCell::new() }
    }

    /// The line's JSON strings that contain escapes, decoded. A collector may have wrapped the program's line in one.
    fn escaped_strings(&self) -> Vec<String> {
        if memchr::memchr(b'\\', self.text.as_bytes()).is_none() {
            return Vec::new();
        }
        let Some(fields) = self.fields() else { return Vec::new() };
        json::escaped_strings(fields).iter().map(|string| without_colours(string.trim_end()).into_owned()).collect()
    }

    fn fields(&self) -> Option<&Fields<'a>> {
        self.fields.get_or_init(|| json::fields_in(self.text)).as_ref()
    }
}

/// A pattern with `<*>` in place of each run of characters outside ASCII.
fn with_any_for_non_ascii(text: &str) -> String {
    let mut pattern = String::new();
    for c in text.chars() {
        if c.is_ascii() {
            pattern.push(c);
        } else if !pattern.ends_with(ANY) {
            pattern += ANY;
        }
    }
    pattern
}

/// Bytes as text. Invalid ones are escaped, so that different entries stay different.
pub(crate) fn decoded(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes) {
        return text.into();
    }

    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text += chunk.valid();
        text += &chunk.invalid().escape_ascii().to_string();
    }
    text.into()
}
