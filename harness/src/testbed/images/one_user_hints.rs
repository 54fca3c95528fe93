//! Explains the failures that come from a container's having only one user.

use regex_lite::Regex;

const STILL_ROOT: &str = "note: a container has only one user, so the daemon is still root after su, runuser or \
    gosu; remove `user`, and start the daemon without su";
const NOT_ROOT: &str =
    "note: a container has only one user, and here it is not root; if the daemon needs root, set user = \"root\"";

/// A line for the log of a daemon that has failed, if its last output points to this cause.
pub(super) fn hint(uid: u32, output: &[u8]) -> Option<&'static str> {
    let (pattern, hint) = match uid {
        0 => (
            r#"\b(as|be|by|under|refuses?) (the |user )?["']?(root|superuser)\b|\broot"? (execution|is not)"#,
            STILL_ROOT,
        ),
        _ => (r"\b(su|runuser|sudo): |\b(must|needs?|requires?|only)\b[a-z ]* (root|superuser)\b", NOT_ROOT),
    };
    Regex::new(pattern)
        .expect("it is a pattern")
        .is_match(&String::from_utf8_lossy(output).to_lowercase())
        .then_some(hint)
}

#[cfg(test)]
mod tests {
    use super::{NOT_ROOT, STILL_ROOT, hint};

    #[test]
    fn only_complaints_about_the_user_get_a_hint() {
        assert_eq!(hint(0, b"\"root\" execution of the PostgreSQL server is not permitted."), Some(STILL_ROOT));
        assert_eq!(hint(0, b"initdb: error: cannot be run as root"), Some(STILL_ROOT));
        assert_eq!(hint(7, b"Password: su: Authentication failure"), Some(NOT_ROOT));
        assert_eq!([0, 7].map(|uid| hint(uid, b"needs /root/file; the root page is damaged")), [None; 2]);
    }
}
