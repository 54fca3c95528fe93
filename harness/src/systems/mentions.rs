//! Finds a host name, an address or a path in a text, where it is not just a piece of a longer one.

/// Whether a text has this host name or path, and not just as a part of a longer one.
pub(super) fn mentions(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(at, _)| stands_alone(text, at, name))
}

/// Whether `part`, at this position of a text, is not the piece of a longer name, address or path.
pub(super) fn stands_alone(text: &str, at: usize, part: &str) -> bool {
    let before = &text[..at];
    let after = &text[at + part.len()..];
    if part.starts_with(|c: char| c.is_ascii_digit()) && part.contains('.') {
        let is_digit = |c: char| c.is_ascii_digit();
        return !before.ends_with(|c| is_digit(c) || c == '.') && !after.starts_with(is_digit);
    }
    let continues = |c: char| c.is_alphanumeric() || "-_".contains(c);
    let is_in_path = before.ends_with('/') && !before.ends_with("//") && !before.ends_with("/dev/tcp/");
    !part.is_empty() && !before.ends_with(continues) && !is_in_path && !after.starts_with(continues)
}
