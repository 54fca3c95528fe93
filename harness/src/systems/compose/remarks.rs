//! What the translation left to the user, guessed or dropped. Each remark is a comment in the description and an entry of the output.

use std::fmt::Write as _;

use super::texts::one_line;
use crate::host::text::{abridged, folded};

/// The longest remark, in characters. Some quote the compose file.
const LENGTH_MAX: usize = 600;

/// How much attention a remark needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    /// The user has to act, or the description may not run.
    Open,
    Guessed,
    Dropped,
}

/// All remarks, in the order in which they were made.
#[derive(Debug, Default)]
pub(crate) struct Remarks(Vec<Remark>);

#[derive(Debug)]
struct Remark {
    level: Level,
    /// The services or roles that it is about.
    subjects: Vec<String>,
    text: String,
}

impl Remarks {
    /// Adds a remark about a subject, which may be empty. Equal remarks about several subjects become one.
    pub fn add(&mut self, level: Level, subject: &str, text: impl AsRef<str>) {
        let (subject, text) = (one_line(subject), abridged(&one_line(text.as_ref()), LENGTH_MAX));
        match self.0.iter_mut().find(|remark| remark.level == level && remark.text == text) {
            Some(remark) if remark.subjects.contains(&subject) => {}
            Some(remark) => remark.subjects.push(subject),
            None => self.0.push(Remark { level, subjects: vec![subject], text }),
        }
    }

    /// Adds a remark in place of all earlier ones about its subject.
    pub fn replace(&mut self, level: Level, subject: &str, text: impl AsRef<str>) {
        let shown = one_line(subject);
        self.0.iter_mut().for_each(|remark| remark.subjects.retain(|other| *other != shown));
        self.0.retain(|remark| !remark.subjects.is_empty());
        self.add(level, subject, text);
    }

    /// As paragraphs for a terminal.
    pub fn printed(&self) -> String {
        self.paragraphs(76)
    }

    /// As comments in TOML.
    pub fn comments(&self) -> String {
        self.paragraphs(114).lines().map(|line| format!("# {line}").trim_end().to_owned() + "\n").collect()
    }

    fn paragraphs(&self, width: usize) -> String {
        let mut text = String::new();
        let titles = [(Level::Open, "Left for you to do"), (Level::Guessed, "Guessed"), (Level::Dropped, "Dropped")];
        for (level, title) in titles.into_iter().filter(|(level, _)| self.0.iter().any(|of| of.level == *level)) {
            let _ = writeln!(text, "{title}:");
            for remark in self.0.iter().filter(|remark| remark.level == level) {
                let subjects = remark.subjects.join(", ");
                let colon = if subjects.is_empty() { "" } else { ": " };
                let lines = folded(&format!("{subjects}{colon}{}", remark.text), width);
                let _ = writeln!(text, "  - {}", lines.join("\n    "));
            }
            text.push('\n');
        }
        text
    }
}
