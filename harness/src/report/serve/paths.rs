//! Parses paths and queries from a browser, and checks what they may access.

use std::path::{Component, Path, PathBuf};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The ASCII characters that links have as escapes.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/').remove(b'~');

/// The pairs of a query.
#[derive(Clone, Debug, Default)]
pub(crate) struct Query {
    pairs: Vec<(String, String)>,
}

impl Query {
    /// Parses `a=b&c=d`; skips values that are not UTF-8 or have a NUL.
    pub(crate) fn parse(text: &str) -> Self {
        let mut pairs = Vec::from_iter(form_urlencoded::parse(text.as_bytes()).into_owned());
        pairs.retain(|(_, value)| !value.contains(['\0', char::REPLACEMENT_CHARACTER]));
        Self { pairs }
    }

    /// The value of a key, if it exists and is not empty.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        let found = self.pairs.iter().find(|(name, _)| name == key);
        found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }
}

/// Decodes escapes such as `%41`; `None` if the result is not UTF-8 or has a NUL.
pub(crate) fn decoded(text: &str) -> Option<String> {
    let plain = percent_decode_str(text).decode_utf8().ok()?;
    if plain.contains('\0') { None } else { Some(plain.into_owned()) }
}

/// Encodes a text for the query or path of a link.
pub(crate) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// The file for a path, if it exists and is below the root after all links are resolved. The root itself must have no
/// links.
pub(crate) fn below(root: &Path, path: &str) -> Option<PathBuf> {
    let relative = Path::new(path);
    if !relative.components().all(|part| matches!(part, Component::Normal(_))) {
        return None;
    }
    let found = root.join(relative).canonicalize().ok()?;
    found.starts_with(root).then_some(found)
}

/// Whether a run or a campaign writes this file. Files in nodes' data directories are not shown, because a page there
/// could act in this server's name.
pub(crate) fn is_shown(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let of_nodes = path.iter().rev().skip(1).position(|part| part == "nodes");
    match of_nodes {
        Some(0) => name.ends_with(".stderr"),
        Some(_) => false,
        None if name.ends_with(".html") => matches!(name, "report.html" | "index.html"),
        None => {
            let endings = [".json", ".jsonl", ".jsonl.zst", ".md", ".txt", ".xml", ".toml"];
            !name.starts_with('.') && endings.iter().any(|ending| name.ends_with(ending))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn no_path_leads_out() {
        let outside = tempfile::tempdir().unwrap();
        std::fs::write(outside.path().join("secret.txt"), "secret").unwrap();
        let inside = tempfile::tempdir().unwrap();
        let root = inside.path().canonicalize().unwrap();
        std::fs::write(root.join("a.txt"), "a").unwrap();
        symlink(outside.path(), root.join("link")).unwrap();
        symlink(root.join("a.txt"), root.join("own")).unwrap();
        assert_eq!(below(&root, "a.txt"), Some(root.join("a.txt")));
        assert_eq!(below(&root, "own"), Some(root.join("a.txt")));
        for path in ["../secret.txt", "link/secret.txt", "/etc/passwd", "./../x", "absent", "a.txt/.."] {
            assert_eq!(below(&root, path), None, "{path}");
        }
    }

    #[test]
    fn what_nodes_write_is_not_shown() {
        for path in ["r/history.jsonl", "r/nodes/n1.stderr", "c/index.html", "r/report.html", "c/FAILURES.md"] {
            assert!(is_shown(Path::new(path)), "{path}");
        }
        for path in [
            "r/nodes/n1/report.html",
            "r/nodes/n1/stable.log",
            "r/nodes/x.html",
            "r/evil.html",
            "r/.hidden.json",
            "r/core",
        ] {
            assert!(!is_shown(Path::new(path)), "{path}");
        }
    }

    #[test]
    fn escapes_are_resolved_once() {
        assert_eq!(decoded("a%20b%2f").as_deref(), Some("a b/"));
        assert_eq!(decoded("%252e").as_deref(), Some("%2e"));
        for no_escape in ["%", "%4", "%zz"] {
            assert_eq!(decoded(no_escape).as_deref(), Some(no_escape));
        }
        for bad in ["%ff", "%00"] {
            assert_eq!(decoded(bad), None, "{bad}");
            assert_eq!(Query::parse(&format!("a={bad}")).get("a"), None, "{bad}");
        }
        assert_eq!(decoded(&encoded("a b&c=d/\u{e9}")).as_deref(), Some("a b&c=d/\u{e9}"));
        assert_eq!(Query::parse("a=1&b=x+y&c=").get("b"), Some("x y"));
        assert_eq!(Query::parse("a=1&c=").get("c"), None);
    }
}
