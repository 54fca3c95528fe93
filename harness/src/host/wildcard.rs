//! Wildcards in names and paths: `*` is any text, and `?` any character. Everything else matches literally, brackets
//! too.

use std::path::PathBuf;

use glob::Pattern;

/// A compiled pattern.
#[derive(Clone, Debug)]
pub(crate) struct Wildcard(Pattern);

impl Wildcard {
    pub(crate) fn new(text: &str) -> Self {
        let mut pattern = String::new();
        for c in text.chars() {
            match c {
                // `**` would search whole trees.
                '*' if pattern.ends_with('*') => {}
                '[' | ']' => pattern.extend(['[', c, ']']),
                c => pattern.push(c),
            }
        }
        Self(Pattern::new(&pattern).expect("it has no ranges and no `**`"))
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        self.0.matches(text)
    }

    /// Whether the pattern matches the file's name, or the whole path if the pattern has a slash.
    pub(crate) fn matches_file(&self, path: &str) -> bool {
        if self.0.as_str().starts_with("./") {
            return self.matches(&format!("./{path}"));
        }
        let name = path.rsplit('/').next().filter(|_| !self.0.as_str().contains('/'));
        self.matches(name.unwrap_or(path))
    }

    /// The existing paths that match. Here a wildcard stays within one folder's name.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        glob::glob(self.0.as_str()).into_iter().flatten().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Wildcard;

    #[test]
    fn only_stars_and_question_marks_are_special() {
        for (pattern, text, matches) in [
            ("a*b*c", "a-b-b-c", true),
            ("a***c", "ac", true),
            ("lo?", "lo", false),
            ("[ab]*", "a1", false),
            ("[ab]*", "[ab]1", true),
            ("*]*[!", "x]y[!", true),
            ("*", ".hidden", true),
        ] {
            assert_eq!(Wildcard::new(pattern).matches(text), matches, "{pattern} {text}");
        }
    }
}
