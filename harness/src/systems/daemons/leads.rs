//! Finds the leader, named events and forbidden texts in the daemons' logs. Requests for their status would be late, and some daemons return an older term.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use regex_lite::Regex;
use serde::Serialize;
use toml::Spanned;

use super::forbidden::{Forbidden, Hit};
use super::words::Words;

/// The placeholder for the number of a term.
const TERM: &str = "<term>";
/// The placeholder for the name of a group with leaders of its own.
const GROUP: &str = "<group>";
/// The longest such name, in characters.
const GROUP_MAX: usize = 1_000;
/// How much of a line a fault can wait for, in characters.
const LINE_MAX: usize = 2_000;
/// The size of a read, in bytes.
const PIECE: u64 = 1 << 20;

/// A daemon's log that shows when it leads, and its named events.
#[derive(Debug)]
pub struct Claims {
    path: PathBuf,
    patterns: Vec<Pattern>,
    /// The name of each event, with its texts.
    events: Vec<(String, Vec<Pattern>)>,
    forbidden: Option<Forbidden>,
    /// A text from whose line on nothing is forbidden.
    last: Option<&'static str>,
    /// The position of the reading, in bytes.
    at: u64,
}

/// A claim to lead, with the term if known.
pub type Claim = Option<u64>;

/// All that a log says of a claim to lead.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Leadership {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

/// What a line of a log shows.
#[derive(Debug)]
pub(crate) enum Sign {
    /// A claim to lead.
    Leads(Leadership),
    /// The event with this name.
    Event(String),
    /// A text that is forbidden, or that looks like a crash.
    Hit(Hit),
    /// The beginning of any line.
    Line(String),
}

/// How much of a log to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// One piece. A line whose message follows waits for that.
    Piece,
    /// All complete lines.
    Lines,
    /// All, because nobody writes any more.
    All,
}

/// A text of `leader` or of an event.
#[derive(Debug)]
struct Pattern {
    /// Its longest plain part, which rules out most lines quickly.
    literal: String,
    regex: Regex,
}

impl Claims {
    /// Begins at the current end of the log.
    pub fn new(path: PathBuf, patterns: Vec<String>) -> Self {
        Self::of_node(path, &patterns, &Words::default())
    }

    /// The same, with the values of a node's words.
    pub(super) fn of_node(path: PathBuf, patterns: &[String], words: &Words) -> Self {
        let at = path.metadata().map_or(0, |facts| facts.len());
        let patterns = patterns.iter().filter_map(|text| Pattern::new(text, words)).collect();
        Self { path, patterns, events: Vec::new(), forbidden: None, last: None, at }
    }

    /// Also looks for the texts of these events.
    pub(super) fn with_events(self, events: &BTreeMap<Spanned<String>, Vec<String>>, words: &Words) -> Self {
        let patterns = |texts: &[String]| texts.iter().filter_map(|text| Pattern::new(text, words)).collect();
        Self { events: events.iter().map(|(name, texts)| (name.get_ref().clone(), patterns(texts))).collect(), ..self }
    }

    /// Also looks for these texts.
    pub(super) fn forbidding(self, forbidden: Forbidden) -> Self {
        Self { forbidden: Some(forbidden), ..self }
    }

    /// Does so only until a line has this text.
    pub(super) fn until(self, last: &'static str) -> Self {
        Self { last: Some(last), ..self }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The terms of the new claims since the last call.
    pub fn read(&mut self) -> Vec<Claim> {
        let term = |sign| if let Sign::Leads(claim) = sign { Some(claim.term) } else { None };
        self.signs(Extent::Piece).into_iter().filter_map(term).collect()
    }

    /// What the new lines show.
    pub(crate) fn signs(&mut self, extent: Extent) -> Vec<Sign> {
        let (mut signs, length) = (Vec::new(), self.path.metadata().map_or(0, |facts| facts.len()));
        while self.at < length
            && let Some(text) = self.next_piece(extent)
        {
            self.search(&text, &mut signs);
            if extent == Extent::Piece {
                break;
            }
        }
        signs
    }

    /// The next lines, if there are any.
    fn next_piece(&mut self, extent: Extent) -> Option<String> {
        let (mut bytes, mut file) = (Vec::new(), File::open(&self.path).ok()?);
        file.seek(SeekFrom::Start(self.at)).and_then(|_| file.take(PIECE).read_to_end(&mut bytes)).ok()?;
        let after_last = |bytes: &[u8]| memchr::memrchr(b'\n', bytes).map_or(0, |at| at + 1);
        let (mut whole, is_full) = (after_last(&bytes), bytes.len() as u64 == PIECE);
        let announces = bytes[..whole].ends_with(b":\n") && (extent == Extent::Piece || is_full);
        let last_line = after_last(&bytes[..whole.saturating_sub(1)]);
        let may_match = |of: &Forbidden| of.may_match(&String::from_utf8_lossy(&bytes[last_line..whole]));
        if announces && self.forbidden.as_ref().is_some_and(may_match) {
            whole = last_line;
        }
        // A line that is longer than one read is taken in parts.
        if if is_full { whole == 0 } else { extent == Extent::All } {
            whole = bytes.len();
        }
        self.at += whole as u64;
        (whole > 0).then(|| String::from_utf8_lossy(&bytes[..whole]).into_owned())
    }

    fn search(&mut self, text: &str, signs: &mut Vec<Sign>) {
        let lines = Vec::from_iter(text.lines());
        let may_match = self.forbidden.as_ref().is_some_and(|forbidden| forbidden.may_match(text));
        for (at, line) in lines.iter().enumerate() {
            signs.extend(self.patterns.iter().find_map(|pattern| pattern.claim(line)).map(Sign::Leads));
            let shown = self.events.iter().filter(|(_, texts)| texts.iter().any(|text| text.claim(line).is_some()));
            signs.extend(shown.map(|(name, _)| Sign::Event(name.clone())));
            self.forbidden.take_if(|_| self.last.is_some_and(|last| line.contains(last)));
            let forbidden = self.forbidden.as_ref().filter(|_| may_match);
            signs.extend(forbidden.and_then(|forbidden| forbidden.hit(&lines[at..])).map(Sign::Hit));
            signs.push(Sign::Line(line.chars().take(LINE_MAX).collect()));
        }
    }
}

impl Pattern {
    fn new(written: &str, words: &Words) -> Option<Self> {
        let text = &words.fill(written);
        // n1 is not n10.
        let before =
            if written.starts_with('{') && text.starts_with(|c: char| c.is_ascii_alphanumeric()) { r"\b" } else { "" };
        let after =
            if written.ends_with('}') && text.ends_with(|c: char| c.is_ascii_digit()) { r"(?:\D|$)" } else { "" };
        // Between two texts a group's name may have spaces; the match then begins as late as it can, after any time stamp.
        let is_enclosed = !text.starts_with(GROUP) && !text.starts_with(TERM) && !text.ends_with(GROUP);
        let (skipped, group) = match is_enclosed && text.contains(GROUP) {
            true => ("^.*", "(?<group>.+?)"),
            false => ("", r"(?<group>\S+)"),
        };
        let rest = regex_lite::escape(text).replacen(TERM, r"(?<term>\d+)", 1).replacen(GROUP, group, 1);
        let literal = text.split(TERM).flat_map(|part| part.split(GROUP)).max_by_key(|part| part.len())?;
        Some(Self { literal: literal.to_owned(), regex: Regex::new(&format!("{skipped}{before}{rest}{after}")).ok()? })
    }

    fn claim(&self, line: &str) -> Option<Leadership> {
        let found = line.contains(&self.literal).then(|| self.regex.captures(line))??;
        let group = found.name("group").map(|group| group.as_str().chars().take(GROUP_MAX).collect());
        Some(Leadership { term: found.name("term").and_then(|term| term.as_str().parse().ok()), group })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::{Claims, Pattern, Words};

    #[test]
    fn term_and_group_are_what_stands_in_their_places() {
        for (text, line, expected) in [
            ("became leader at term <term>", "x: n1 became leader at term 17", r#"{"term":17}"#),
            ("leads <term>!", "leads 4 leads 5!", r#"{"term":5}"#),
            ("MASTER MODE (*", "MASTER MODE (* enabled", "{}"),
            ("term <term>", "term x", "null"),
            ("[<group>] won <term>", "[12:00] [a > b] won 3", r#"{"term":3,"group":"a > b"}"#),
            ("<group> won <term>", "12:00 shard-12 won 3", r#"{"term":3,"group":"shard-12"}"#),
            ("<term> won in <group>", "at 31 won in g7 today", r#"{"term":31,"group":"g7"}"#),
            ("the leader is {name}", "the leader is n1", "{}"),
            ("the leader is {name}", "the leader is n10", "null"),
            ("{name} leads <term>", "standby-of-an1 leads 3", "null"),
        ] {
            let words = Words::default().with("name", "n1");
            assert_eq!(serde_json::to_string(&Pattern::new(text, &words).unwrap().claim(line)).unwrap(), expected);
        }
    }

    #[test]
    fn a_log_is_read_line_by_line_from_where_it_was() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("d.log");
        std::fs::write(&path, "leads 1\n").unwrap();
        let mut claims = Claims::new(path.clone(), vec!["leads <term>".to_owned()]);
        let mut file = std::fs::File::options().append(true).open(&path).unwrap();
        file.write_all(b"leads 2\nlea").unwrap();
        assert_eq!(claims.read(), [Some(2)]);
        file.write_all(b"ds 3\n").unwrap();
        assert_eq!(claims.read(), [Some(3)]);
        assert_eq!(claims.read(), []);
    }
}
