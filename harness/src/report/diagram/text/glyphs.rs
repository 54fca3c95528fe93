//! The characters of a diagram, in Unicode and in ASCII.

use super::super::MarkKind;

/// The character sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Charset {
    /// Unicode's lines, arrows and marks, each one column wide.
    Unicode,
    /// Only ASCII, for every terminal.
    Ascii,
}

/// Directions in which a line leaves a cell; each cell has any combination.
pub(crate) const LEFT: u8 = 1;
/// To the right.
pub(super) const RIGHT: u8 = 2;
/// Upwards.
pub(super) const UP: u8 = 4;
/// Downwards.
pub(crate) const DOWN: u8 = 8;

/// A character that is not part of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Glyph {
    /// A mark on a lane.
    Mark(MarkKind),
    /// An arrowhead to the right.
    HeadRight,
    /// An arrowhead to the left.
    HeadLeft,
    /// A lost frame.
    Lost,
    /// A paused node.
    Paused,
    /// A node that is not a member.
    Out,
    /// A gap in time.
    Gap,
}

impl Charset {
    /// The character set for the locale in the environment: the first of `LC_ALL`, `LC_CTYPE` and `LANG` that is set.
    pub(crate) fn of_locale(variable: impl Fn(&str) -> Option<String>) -> Self {
        let setting =
            ["LC_ALL", "LC_CTYPE", "LANG"].iter().find_map(|name| variable(name).filter(|value| !value.is_empty()));
        let locale = setting.unwrap_or_default().to_lowercase();
        let unicode = locale.contains("utf-8") || locale.contains("utf8");
        if unicode { Charset::Unicode } else { Charset::Ascii }
    }

    /// The character for lines in these directions.
    pub fn line(self, directions: u8, dashed: bool) -> char {
        const SOLID: [char; 16] = [' ', '─', '─', '─', '│', '╯', '╰', '┴', '│', '╮', '╭', '┬', '│', '┤', '├', '┼'];
        match (self, directions, dashed) {
            (Charset::Ascii, 0, _) => ' ',
            (Charset::Ascii, d, true) if d & (UP | DOWN) == 0 => '.',
            (Charset::Ascii, d, false) if d & (UP | DOWN) == 0 => '-',
            (Charset::Ascii, d, dashed) if d & (LEFT | RIGHT) == 0 => {
                if dashed {
                    ':'
                } else {
                    '|'
                }
            }
            (Charset::Ascii, ..) => '+',
            (_, d, true) if d == LEFT | RIGHT => '┄',
            (_, d, true) if d == UP | DOWN => '┆',
            (_, d, _) => SOLID[usize::from(d)],
        }
    }

    /// The character for a glyph.
    pub(crate) fn glyph(self, glyph: Glyph) -> char {
        let (unicode, ascii) = match glyph {
            Glyph::Mark(kind) => mark(kind),
            Glyph::HeadRight => ('▶', '>'),
            Glyph::HeadLeft => ('◀', '<'),
            Glyph::Lost => ('╳', 'x'),
            Glyph::Paused => ('▒', '#'),
            Glyph::Out => ('·', '.'),
            Glyph::Gap => ('⋮', ':'),
        };
        if self == Charset::Unicode { unicode } else { ascii }
    }

    /// A text in this character set. In ASCII, characters without a similar one are escaped.
    pub fn text(self, text: &str) -> String {
        if self == Charset::Unicode {
            return text.to_owned();
        }
        let mut plain = String::with_capacity(text.len());
        for c in text.chars() {
            match c {
                '→' => plain.push_str("->"),
                '…' => plain.push('~'),
                c if c.is_ascii() => plain.push(c),
                c => plain.extend(c.escape_unicode()),
            }
        }
        plain
    }
}

fn mark(kind: MarkKind) -> (char, char) {
    match kind {
        MarkKind::Broadcast => ('◆', 'B'),
        MarkKind::Delivery => ('●', 'D'),
        MarkKind::Client => ('◇', 'c'),
        MarkKind::Leader => ('★', 'L'),
        MarkKind::End => ('■', 'X'),
        MarkKind::Start => ('□', 'S'),
        MarkKind::Has => ('✓', 'y'),
        MarkKind::Lacks => ('✗', 'N'),
        MarkKind::Other => ('○', 'o'),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_locale_is_what_the_first_variable_says() {
        let locale = |all: &'static str, ctype: &'static str, lang: &'static str| {
            Charset::of_locale(move |name| match name {
                "LC_ALL" => Some(all.to_owned()),
                "LC_CTYPE" => Some(ctype.to_owned()),
                _ => Some(lang.to_owned()),
            })
        };
        assert_eq!(locale("", "", "de_DE.UTF-8"), Charset::Unicode);
        assert_eq!(locale("", "C.utf8", "C"), Charset::Unicode);
        assert_eq!(locale("C", "C.UTF-8", "C.UTF-8"), Charset::Ascii);
        assert_eq!(Charset::of_locale(|_| None), Charset::Ascii);
    }
}
