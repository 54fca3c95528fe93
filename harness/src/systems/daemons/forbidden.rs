//! The texts that must never be in a log, and their exceptions.

use toml::Spanned;

use super::dead_threads::{HEADING, Trace};
use super::placeholders::Words;
use crate::config::diagnostic::Mistake;

/// The word that stands for [`CRASHES`].
const WORD: &str = "<crashes>";
/// What runtimes write when a thread or a child crashes; `descriptions.md` lists them. With `true`, a line has to begin with it.
const CRASHES: [(&str, bool); 20] = [
    (HEADING, true),
    ("' panicked at ", false),
    (") panicked at ", false),
    ("panic: ", true),
    ("panic: runtime error: ", false),
    ("fatal error: ", true),
    ("http: panic serving ", false),
    (": Assertion `", false),
    ("Assertion failed: ", true),
    ("ERROR: AddressSanitizer", false),
    ("ERROR: LeakSanitizer", false),
    ("WARNING: MemorySanitizer", false),
    ("WARNING: ThreadSanitizer", false),
    ("SUMMARY: UndefinedBehaviorSanitizer", false),
    ("WARNING: DATA RACE", false),
    ("Segmentation fault", false),
    ("segmentation fault", false),
    ("by signal 11", false),
    ("on signal 11", false),
    ("signal: 11 (SIGSEGV)", false),
];
/// How many lines of a log go to the history, and how much of each, in characters.
const LINES: usize = 6;
const WIDTH: usize = 300;

/// What one program must not log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forbidden {
    process: String,
    /// Each text, whether a line has to begin with it, and whether the description forbids it.
    texts: Vec<(String, bool, bool)>,
    allowed: Vec<String>,
}

/// A line with such a text.
#[derive(Clone, Debug)]
pub(crate) struct Hit {
    /// The program.
    pub process: String,
    pub text: String,
    /// The line, and some that follow it.
    pub lines: Vec<String>,
    /// Whether the description forbids it. Otherwise it only looks like a crash.
    pub is_forbidden: bool,
    /// Whether it shows a thread that ended with its connection, which is no crash.
    pub is_of_connection: bool,
}

impl Hit {
    /// Whether a thread has died of an exception.
    pub fn is_of_thread(&self) -> bool {
        self.text == HEADING
    }

    /// Whether its text is one of `<crashes>`.
    pub fn is_crash(&self) -> bool {
        CRASHES.iter().any(|(text, _)| *text == self.text)
    }
}

impl Forbidden {
    /// The rules of a program with these keys.
    pub(super) fn new(
        process: &str,
        forbidden: &[Spanned<String>],
        allowed: &[Spanned<String>],
        values: &Words,
    ) -> Self {
        let (words, own): (Vec<_>, Vec<_>) = forbidden.iter().map(Spanned::get_ref).partition(|text| *text == WORD);
        let own = own.into_iter().map(|text| (values.fill(text), false, true));
        let crashes = CRASHES.iter().map(|(text, is_first)| ((*text).to_owned(), *is_first, !words.is_empty()));
        let allowed = allowed.iter().map(|text| values.fill(text.get_ref())).collect();
        Self { process: process.to_owned(), texts: own.chain(crashes).collect(), allowed }
    }

    /// Checks the texts of both keys.
    pub(super) fn check<'a>(texts: impl IntoIterator<Item = &'a Spanned<String>>) -> Result<(), Mistake> {
        for text in texts {
            let bare = text.get_ref().strip_prefix('<').and_then(|rest| rest.strip_suffix('>')).unwrap_or_default();
            let why = match text.get_ref() {
                it if it.trim().is_empty() => "an empty string would match every line".to_owned(),
                it if it.contains('\n') => "the string must fit on one log line".to_owned(),
                it if it != WORD && ["crash", "panic"].iter().any(|word| bare.to_lowercase().starts_with(word)) => {
                    format!("unknown placeholder {it}; did you mean {WORD}?")
                }
                _ => continue,
            };
            return Err(Mistake::at(text, why));
        }
        Ok(())
    }

    /// Whether some line of this text may be a hit.
    pub(super) fn may_match(&self, text: &str) -> bool {
        self.texts.iter().any(|(its, ..)| text.contains(its))
    }

    /// The hit in the first of these lines. A line that ends with a colon, as that of a Rust panic does, has its message in the next.
    pub(super) fn hit(&self, lines: &[&str]) -> Option<Hit> {
        let line = lines.first()?;
        let (text, is_first, is_forbidden) = self
            .texts
            .iter()
            .find(|(text, is_first, _)| if *is_first { line.starts_with(text) } else { line.contains(text) })?;
        let trace = (*is_first && text == HEADING).then(|| Trace::of(lines));
        let mut lines: Vec<&str> = lines.iter().copied().take(LINES).collect();
        // Python names the exception last.
        let exception = trace.as_ref().and_then(Trace::exception).filter(|_| line.ends_with(':'));
        let heading = exception.map(|exception| format!("{line} {exception}"));
        lines[0] = heading.as_deref().unwrap_or(line);
        let is_of_connection = trace.is_some_and(|trace| trace.may_be_of_connection());
        let mut message = lines.iter().take(if line.ends_with(':') { 2 } else { 1 });
        if message.any(|line| self.allowed.iter().any(|text| line.contains(text))) {
            return None;
        }
        let shown = |line: &&str| line.chars().map(|c| if c.is_control() { ' ' } else { c }).take(WIDTH).collect();
        let lines = lines.iter().map(shown).collect();
        Some(Hit {
            process: self.process.clone(),
            text: text.clone(),
            lines,
            is_forbidden: *is_forbidden,
            is_of_connection,
        })
    }
}
