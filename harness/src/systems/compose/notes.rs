//! Collects what the import of a Compose file has guessed, dropped or left to the user. Each note is printed, and also
//! becomes a comment in the description.

use std::fmt::Write as _;

use super::texts::one_line;
use crate::host::text::{abridged, folded};

/// The longest note, in characters. Some quote the Compose file.
const LENGTH_MAX: usize = 600;

/// How much attention a note needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    /// The user has to act, or the description may not run.
    ToDo,
    /// The import made a choice that the user should review.
    Guessed,
    /// A setting has no equivalent in the description.
    Dropped,
}

/// All notes, in the order in which they were made.
#[derive(Debug, Default)]
pub(crate) struct Notes(Vec<Note>);

#[derive(Debug)]
struct Note {
    level: Level,
    /// The services or roles that the note is about.
    subjects: Vec<String>,
    text: String,
}

impl Notes {
    /// Adds a note about a subject, which may be empty. Equal notes about several subjects become one.
    pub(crate) fn add(&mut self, level: Level, subject: &str, text: impl AsRef<str>) {
        let subject = one_line(subject);
        let text = abridged(&one_line(text.as_ref()), LENGTH_MAX);
        match self.0.iter_mut().find(|note| note.level == level && note.text == text) {
            Some(note) if note.subjects.contains(&subject) => {}
            Some(note) => note.subjects.push(subject),
            None => self.0.push(Note { level, subjects: vec![subject], text }),
        }
    }

    /// Adds a note in place of all earlier ones about its subject.
    pub(crate) fn replace(&mut self, level: Level, subject: &str, text: impl AsRef<str>) {
        let shown = one_line(subject);
        self.0.iter_mut().for_each(|note| note.subjects.retain(|other| *other != shown));
        self.0.retain(|note| !note.subjects.is_empty());
        self.add(level, subject, text);
    }

    /// Formats the notes as paragraphs for a terminal.
    pub(crate) fn printed(&self) -> String {
        self.paragraphs(76)
    }

    /// Formats the notes as TOML comments.
    pub(crate) fn comments(&self) -> String {
        self.paragraphs(114).lines().map(|line| format!("# {line}").trim_end().to_owned() + "\n").collect()
    }

    fn paragraphs(&self, width: usize) -> String {
        let mut text = String::new();
        let titles = [(Level::ToDo, "Left for you to do"), (Level::Guessed, "Guessed"), (Level::Dropped, "Dropped")];
        for (level, title) in titles.into_iter().filter(|(level, _)| self.0.iter().any(|note| note.level == *level)) {
            let _ = writeln!(text, "{title}:");
            for note in self.0.iter().filter(|note| note.level == level) {
                let subjects = note.subjects.join(", ");
                let colon = if subjects.is_empty() { "" } else { ": " };
                let lines = folded(&format!("{subjects}{colon}{}", note.text), width);
                let _ = writeln!(text, "  - {}", lines.join("\n    "));
            }
            text.push('\n');
        }
        text
    }
}
