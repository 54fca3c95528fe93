//! Gives the mistakes in a description their lines, and suggests what was meant.

use regex_lite::{Regex, escape};
use temblor_workloads::draw::nearest;

use crate::config::diagnostic::Mistake;
use crate::config::durations::parse_us;

/// Words from other tools, each with the key that has their meaning here.
const SYNONYMS: [(&str, &str); 17] = [
    ("args", "command"),
    ("cmd", "command"),
    ("run", "command"),
    ("env", "environment"),
    ("count", "nodes"),
    ("replicas", "nodes"),
    ("size", "nodes"),
    ("depends-on", "after"),
    ("depends_on", "after"),
    ("healthcheck", "ready"),
    ("content", "text"),
    ("permissions", "mode"),
    ("timeout", "limit"),
    ("deadline", "limit"),
    ("workloads", "asks"),
    ("init", "setup"),
    ("description", "about"),
];

/// An error of the TOML reader. For an unknown key or value, the nearest known one replaces the list of all.
pub(super) fn of_reader(error: &toml::de::Error, text: &str) -> Mistake {
    let message = error.message().trim();
    let mut names = message.split('`').skip(1).step_by(2);
    let unknown = names.next().filter(|_| message.starts_with("unknown "));
    // `node` is a table, and nearly the same word as `nodes`.
    let is_header = error.span().and_then(|span| text.get(span.end..)).is_some_and(|rest| rest.starts_with(']'));
    let names = names.filter(|name| is_header || *name != "node");
    let meant = unknown.and_then(|word| {
        let synonym =
            SYNONYMS.iter().find(|(foreign, ours)| *foreign == word && names.clone().any(|name| name == *ours));
        synonym.map(|(_, ours)| *ours).or_else(|| nearest(word, names))
    });
    let message = match (meant, message.split_once(", expected")) {
        (Some(meant), Some((what, _))) => format!("{what}; did you mean `{meant}`?"),
        _ => {
            let message = message.replace("expected u16", "expected a whole number");
            advice(error, text).map_or(message.clone(), |advice| format!("{message}; {advice}"))
        }
    };
    Mistake { message, span: error.span() }
}

/// What to write in place of a value of the wrong type, or of a key in the wrong table.
fn advice(error: &toml::de::Error, text: &str) -> Option<&'static str> {
    let (message, span) = (error.message().trim(), error.span()?);
    let (written, before) = (text.get(span.clone())?, text.get(..span.start)?.trim_end_matches([' ', '=']));
    let key = before.rsplit(|c: char| !c.is_ascii_alphanumeric() && c != '-').next()?;
    let is_text = written.starts_with(['"', '\'']);
    let is_duration = is_text && parse_us(written.trim_matches(['"', '\''])).is_ok();
    Some(match (message.rsplit_once(", expected ")?.1, key) {
        _ if message.starts_with("unknown field `setup`") => {
            "write [[setup]] at the top level, with on = \"ROLE.first\""
        }
        ("a sequence", "node") if written.parse::<u16>().is_ok() => "did you mean `nodes`?",
        ("a sequence", "ready") if is_duration => {
            "this key takes a command; set the startup timeout with `adapter.ready`"
        }
        ("a sequence", _) if is_text => "write a list with one string per argument: [\"...\", \"...\"]",
        ("a sequence", _) => "write [[...]] for a table that can be repeated, and [...] around values",
        ("a string", "faulty") => "write \"none\", \"minority\", \"all-but-one\" or \"all\"",
        ("a string", "patience" | "settle" | "ready" | "limit" | "check-limit") => "write a duration, such as \"30s\"",
        ("a string", _) => "put it in quotes",
        ("u16" | "usize" | "a boolean", _) if is_text => "remove the quotes",
        _ => return None,
    })
}

/// The line of a text in which a word first stands, as a remark in a message.
pub(super) fn line_of(text: &str, word: &str) -> String {
    let place = find(text, 0, &format!(r#"["']{}["']"#, escape(word))).or_else(|| find(text, 0, &escape(word)));
    place.map_or(String::new(), |place| format!(" (line {})", text[..place.start].matches('\n').count() + 1))
}

/// A mistake at the first place that matches a pattern, outside of comments.
pub(super) fn near(text: &str, pattern: &str, message: String) -> Mistake {
    Mistake { message, span: find(text, 0, pattern) }
}

/// A mistake in the text that a variant has produced, at the place of the description that it comes from.
pub(super) fn within_variant(mistake: &Mistake, varied: &str, name: &str, text: &str) -> Mistake {
    let head = find(text, 0, &format!(r#"variant\.["']?{}["']?[\].\s=]"#, escape(name)));
    let written = mistake.span.clone().and_then(|span| varied.get(span)).map(|word| word.trim_matches(['"', '\'']));
    let place = head.as_ref().zip(written.filter(|word| !word.is_empty()));
    let span = place.and_then(|(head, word)| find(text, head.end, &escape(word))).or(head);
    Mistake { message: format!("variant {name}: {}", mistake.message), span }
}

fn find(text: &str, from: usize, pattern: &str) -> Option<std::ops::Range<usize>> {
    let pattern = Regex::new(pattern).ok()?;
    let mut places = pattern.find_iter(&text[from..]).map(|found| from + found.start()..from + found.end());
    places.find(|place| !is_comment(text, place.start))
}

/// Whether this position is in a line that is a comment.
pub(super) fn is_comment(text: &str, at: usize) -> bool {
    text[text[..at].rfind('\n').map_or(0, |end| end + 1)..].trim_start().starts_with('#')
}
