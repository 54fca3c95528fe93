//! Finds leaders, messages, named events and forbidden texts in the daemons' logs. Requests for their status would be late, and
//! some daemons return an older term.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::dead_threads::{HEADING, Trace};
use super::forbidden::{Forbidden, Hit};
use super::placeholders::Words;
use super::process::Process;
use super::tail::Tail;
use crate::store::event_logs::reader::{LineReader, decoded, without_colours};
use crate::store::event_logs::texts::{Fact, Key};
use crate::testbed::disk::served::ServedDisk;

/// How much of a line a fault can wait for, in characters.
const LINE_MAX: usize = 2_000;
/// The size of a read, in bytes.
const PIECE: u64 = 1 << 20;
/// No buffer of a runtime is this small, in bytes.
const BUFFER_MIN: usize = 1_000;
/// How long the causes of an exception may take to follow it.
const TRACE_WAIT: Duration = Duration::from_millis(100);

/// A daemon's log that shows when it leads, and its named events.
#[derive(Debug)]
pub struct Claims {
    tail: Tail,
    reader: LineReader,
    /// The name of each event, with its texts.
    events: Vec<(String, LineReader)>,
    forbidden: Option<Forbidden>,
    /// A text from whose line on nothing is forbidden.
    last: Option<&'static str>,
    /// Whether it is stderr alone, which runtimes don't buffer.
    is_unbuffered: bool,
    /// The number of lines before the position of the reading.
    lines: u64,
    /// Since when the reading has waited for the rest of a stack trace.
    waiting_since: Option<Instant>,
}

/// A claim to lead, with the term if known.
pub type Claim = Option<u64>;

/// What a line of a log shows.
#[derive(Debug)]
pub(crate) enum Sign {
    /// A pattern of the description.
    Fact(Box<Match>),
    /// The event with this name.
    Event(String),
    /// A text that is forbidden, or that looks like a crash.
    Hit(Hit),
    /// The beginning of any line that is not about a message.
    Line(String),
    /// The file was replaced, perhaps before all of it was read.
    Rotated,
}

/// A line that matches a pattern.
#[derive(Debug)]
pub(crate) struct Match {
    pub fact: Fact,
    /// Its number in its file, and its text.
    pub line: u64,
    pub text: String,
    /// Whether it came in a way that shows that the program flushes such lines at once.
    pub is_flushed: bool,
}

/// How much of a log to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// One piece. A line whose message follows waits for that.
    Piece,
    /// All complete lines.
    Lines,
    /// All, because nobody writes any more. An unfinished last line says nothing: `term 1` may be the beginning of `term 12`.
    All,
    /// All of a program that has ended in good order.
    Finished,
}

impl Claims {
    /// Begins at the current end of the log.
    pub fn new(path: PathBuf, patterns: Vec<String>) -> Self {
        let (tail, reader) = (Tail::new(path), like_leader(&patterns, &Words::default()));
        Self {
            tail,
            reader,
            events: Vec::new(),
            forbidden: None,
            last: None,
            is_unbuffered: false,
            lines: 0,
            waiting_since: None,
        }
    }

    /// The same with all texts of a daemon, and the values of its node's words.
    pub(super) fn of_daemon(path: PathBuf, daemon: &Process, words: &Words) -> Self {
        Self {
            reader: LineReader::new(&daemon.texts(), |text| words.fill(text)),
            events: daemon
                .events
                .iter()
                .map(|(name, texts)| (name.get_ref().clone(), like_leader(texts, words)))
                .collect(),
            forbidden: Some(Forbidden::new(&daemon.name, &daemon.forbidden, &daemon.allowed, words)),
            ..Self::new(path, Vec::new())
        }
    }

    /// It is the program's own file, with this path below the data directory.
    pub(super) fn on_disk(mut self, path: PathBuf) -> Self {
        self.tail.on_disk = Some(path);
        self
    }

    pub(super) fn unbuffered(self, is_unbuffered: bool) -> Self {
        Self { is_unbuffered, ..self }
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
        &self.tail.path
    }

    /// Goes to the present end, because the program is about to start.
    pub(crate) fn skip(&mut self, disk: Option<&ServedDisk>) {
        self.tail.skip(disk);
        self.reader.reset();
        if !self.reader.is_empty() {
            self.lines = self.tail.count_lines(disk);
        }
    }

    /// The terms of the new claims since the last call.
    pub fn read(&mut self) -> Vec<Claim> {
        let term = |sign| match sign {
            Sign::Fact(found) if found.fact.key == Key::Leader => Some(found.fact.number),
            _ => None,
        };
        self.signs(Extent::Piece, None).into_iter().filter_map(term).collect()
    }

    /// What the new lines show.
    pub(crate) fn signs(&mut self, extent: Extent, disk: Option<&ServedDisk>) -> Vec<Sign> {
        let mut signs = Vec::from_iter(self.tail.follow_replacement(disk).then_some(Sign::Rotated));
        if self.tail.at == 0 {
            self.lines = 0;
        }
        let length = self.tail.length(disk);
        while self.tail.at < length
            && let Some(text) = self.next_piece(extent, disk)
        {
            self.search(&text, extent, &mut signs);
            if extent == Extent::Piece {
                break;
            }
        }
        signs
    }

    /// The next lines, if there are any.
    fn next_piece(&mut self, extent: Extent, disk: Option<&ServedDisk>) -> Option<String> {
        let bytes = self.tail.read(self.tail.at, PIECE, disk);
        let after_last = |bytes: &[u8]| memchr::memrchr(b'\n', bytes).map_or(0, |at| at + 1);
        let (mut whole, is_full) = (after_last(&bytes), bytes.len() as u64 == PIECE);
        let announces = bytes[..whole].ends_with(b":\n") && (extent == Extent::Piece || is_full);
        let last_line = after_last(&bytes[..whole.saturating_sub(1)]);
        let may_match = |of: &Forbidden| of.may_match(&String::from_utf8_lossy(&bytes[last_line..whole]));
        if announces && self.forbidden.as_ref().is_some_and(may_match) {
            whole = last_line;
        }
        if extent == Extent::Piece && !is_full && self.forbidden.is_some() {
            whole = self.unfinished_trace(&bytes[..whole]).unwrap_or(whole);
        }
        // A line that is longer than one read is taken in parts.
        if if is_full { whole == 0 } else { extent >= Extent::All } {
            whole = bytes.len();
        }
        self.tail.advance(&bytes[..whole]);
        (whole > 0).then(|| decoded(&bytes[..whole]).into_owned())
    }

    /// Where a stack trace begins that may still be growing. Runtimes write one in many pieces.
    fn unfinished_trace(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut begins = memchr::memmem::rfind_iter(bytes, HEADING).filter(|at| *at == 0 || bytes[at - 1] == b'\n');
        let since = self.waiting_since.take();
        let begin = begins.next()?;
        let since = since.unwrap_or_else(Instant::now);
        let text = String::from_utf8_lossy(&bytes[begin..]);
        let is_unfinished = Trace::of(&Vec::from_iter(text.lines())).is_unfinished;
        if since.elapsed() >= if is_unfinished { 20 * TRACE_WAIT } else { TRACE_WAIT } {
            return None;
        }
        self.waiting_since = Some(since);
        // The traces of two threads may be mixed.
        Some(begins.last().unwrap_or(begin))
    }

    fn search(&mut self, text: &str, extent: Extent, signs: &mut Vec<Sign>) {
        let raw = Vec::from_iter(text.lines());
        let text = &*without_colours(text);
        let lines = Vec::from_iter(text.lines());
        let may_match = self.forbidden.as_ref().is_some_and(|forbidden| forbidden.may_match(text));
        let whole = raw.len() - usize::from(extent != Extent::Finished && !text.ends_with('\n'));
        // A program may flush after every few deliveries.
        let is_alone = |key: Key| text.len() < BUFFER_MIN && (lines.len() == 1 || !key.is_of_messages());
        for (at, line) in lines.iter().enumerate() {
            let mut is_message = false;
            let facts = line.split('\r').flat_map(|part| self.reader.read(part));
            for fact in facts.filter(|fact| at < whole || !fact.is_open_ended) {
                is_message |= fact.key.is_of_messages();
                let is_flushed = extent < Extent::All && (self.is_unbuffered || is_alone(fact.key));
                let text = line.chars().take(LINE_MAX).collect();
                signs.push(Sign::Fact(Box::new(Match { fact, line: self.lines + at as u64 + 1, text, is_flushed })));
            }
            for (name, reader) in &mut self.events {
                if !reader.read(line).is_empty() {
                    signs.push(Sign::Event(name.clone()));
                }
            }
            self.forbidden.take_if(|_| self.last.is_some_and(|last| line.contains(last)));
            let forbidden = self.forbidden.as_ref().filter(|_| may_match);
            signs.extend(forbidden.and_then(|forbidden| forbidden.hit(&lines[at..])).map(Sign::Hit));
            signs.extend((!is_message).then(|| Sign::Line(raw[at].chars().take(LINE_MAX).collect())));
        }
        self.lines += memchr::memchr_iter(b'\n', text.as_bytes()).count() as u64;
    }
}

/// Texts with the placeholders of `leader`.
fn like_leader(texts: &[String], words: &Words) -> LineReader {
    LineReader::new(&Vec::from_iter(texts.iter().map(|text| (Key::Leader, &**text))), |text| words.fill(text))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::{Claims, Words, like_leader};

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
            let claim = like_leader(&[text.to_owned()], &words).read(line).first().map(|fact| fact.claim());
            assert_eq!(serde_json::to_string(&claim).unwrap(), expected);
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
