//! Matches one of the user's patterns, such as `became leader at term <term>`, against a log line.
//!
//! The values of the placeholders go into a [`LineMatch`]. A pattern's [`PatternKey`] is the kind of event that it
//! stands for, and decides which placeholders it may have.
//!
//! This is no regular expression, because where a word or a number ends depends on what precedes and follows it. Each
//! token remembers where it has failed, so a line takes linear time.

use std::cell::OnceCell;
use std::ops::Range;

use memchr::memmem::Finder;

use super::numbers;
use super::texts::{ANY, GROUP, LineMatch, PatternKey, SELF};
use crate::host::info;

/// The longest name, id or entry that is kept whole, in characters.
const WORD_MAX: usize = 1_000;
/// The longest word that may be a number in disguise, in characters.
const ODD_NUMBER_MAX: usize = 64;

/// A compiled pattern.
#[derive(Debug)]
pub(super) struct Pattern {
    tokens: Vec<Token>,
    /// The pattern's longest plain word, which rules out most lines quickly.
    pub keyword: String,
    /// Searches for `keyword`.
    finder: Finder<'static>,
    /// Whether a match must begin at a word boundary: `d 2 7` is not in `send 2 7`.
    begins_word: bool,
    /// Whether no digit may follow a match: `n1` is not in `n10`.
    ends_number: bool,
    /// Whether the last possible start of a match is preferred. That is so if `<group>` is enclosed by other tokens,
    /// and may therefore contain spaces: from an earlier start, it could swallow a timestamp.
    begins_late: bool,
}

/// A piece of a pattern.
#[derive(Debug, PartialEq, Eq)]
enum Token {
    Literal(String),
    /// One or more spaces or tabs, since programs pad their columns.
    Space,
    /// `<*>`, which matches any text.
    Any,
    /// A placeholder for one word.
    Word(&'static str),
    /// A placeholder that may contain spaces.
    Phrase(&'static str),
    Number {
        placeholder: &'static str,
        is_hex: bool,
    },
}

/// How much of a line a pattern has to cover.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Coverage {
    Part,
    Whole,
}

/// What a placeholder for a number matches.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Numbers {
    Plain,
    /// Also a word around digits, such as `Some(2)`, which gives the match a flaw.
    Odd,
}

/// One attempt to match a line.
struct MatchAttempt<'a> {
    pattern: &'a Pattern,
    line: &'a str,
    coverage: Coverage,
    numbers: Numbers,
    /// Receives the values of the placeholders.
    matched: &'a mut LineMatch,
    /// For each token, starts that are known to fail.
    failed: Vec<Range<usize>>,
    /// The positions of the quotes that open or close a string.
    quotes: OnceCell<Vec<usize>>,
}

impl Pattern {
    /// Compiles a pattern. `written` is the user's version, and `text` has variables such as `{name}` filled in.
    pub(super) fn new(key: PatternKey, written: &str, text: &str) -> Self {
        let mut tokens = parse(text, key);
        // `<group>` may contain spaces if the pattern begins with plain text, and goes on after it.
        let group = tokens.iter().rposition(|token| *token == Token::Word("<group>"));
        let enclosed =
            group.filter(|at| matches!(tokens[0], Token::Literal(_) | Token::Space) && at + 1 < tokens.len());
        if let Some(at) = enclosed {
            tokens[at] = Token::Phrase("<group>");
        }

        let literals =
            tokens.iter().filter_map(|token| if let Token::Literal(text) = token { Some(text) } else { None });
        let keyword = literals.max_by_key(|text| text.len()).cloned().unwrap_or_default();
        Self {
            finder: Finder::new(&keyword).into_owned(),
            keyword,
            // Only `leader` patterns may begin inside a word, and not with a variable: the name `n1` is not in `an1`.
            begins_word: (written.starts_with('{') || key != PatternKey::Leader)
                && text.starts_with(|c: char| c.is_ascii_alphanumeric()),
            ends_number: written.ends_with('}') && text.ends_with(|c: char| c.is_ascii_digit()),
            begins_late: enclosed.is_some(),
            tokens,
        }
    }

    pub(crate) fn has_keyword(&self, line: &str) -> bool {
        self.finder.find(line.as_bytes()).is_some()
    }

    /// Looks for the pattern anywhere in a line, and puts its placeholders into `matched`.
    pub(super) fn find(&self, line: &str, matched: &mut LineMatch) -> bool {
        self.search(line, Numbers::Plain, matched)
    }

    /// Looks for the pattern with a word such as `Some(2)` in place of a number, and gives `matched` a flaw.
    pub(super) fn find_with_odd_number(&self, line: &str, matched: &mut LineMatch) -> bool {
        // A pattern with so little plain text could match by accident.
        let has_number = self.tokens.iter().any(|token| matches!(token, Token::Number { .. }));
        has_number && self.keyword.len() > 2 && self.search(line, Numbers::Odd, matched) && matched.flaw.is_some()
    }

    /// Whether at least two plain words, and nothing else, directly precede a token. Prose seldom has both.
    fn has_phrase_before(&self, token: usize) -> bool {
        matches!(
            self.tokens[..token],
            [.., Token::Literal(_), Token::Space, Token::Literal(_)]
                | [.., Token::Literal(_), Token::Space, Token::Literal(_), Token::Space]
        )
    }

    fn search(&self, line: &str, numbers: Numbers, matched: &mut LineMatch) -> bool {
        let Some(keyword) = self.finder.find(line.as_bytes()) else { return false };

        let mut attempt = MatchAttempt { numbers, ..MatchAttempt::new(self, line, Coverage::Part, matched) };
        // The keyword's first occurrence is the earliest start, if the pattern begins with it.
        let begins_with_keyword = matches!(self.tokens.first(), Some(Token::Literal(text)) if *text == self.keyword);
        let earliest = if begins_with_keyword { keyword } else { 0 };
        let mut starts = (earliest..line.len()).filter(|at| self.may_match(0, line, *at));
        let matches = |at: usize| !(self.begins_word && is_within_word(line, at)) && attempt.matches(0, at);
        if self.begins_late { starts.rev().any(matches) } else { starts.any(matches) }
    }

    /// Whether a token can begin at this byte. That rules out most places without a call.
    #[inline]
    fn may_match(&self, token: usize, line: &str, at: usize) -> bool {
        let byte = line.as_bytes().get(at);
        match self.tokens.get(token) {
            Some(Token::Literal(text)) => byte == text.as_bytes().first(),
            Some(Token::Space) => matches!(byte, Some(b' ' | b'\t')),
            _ => line.is_char_boundary(at),
        }
    }

    /// Whether the pattern occurs even in the middle of a word, as when a restarted program appends its first line to
    /// one that a kill cut off. A lone word of up to 6 bytes could occur by chance, and doesn't count. Only the first 4
    /// occurrences of the pattern's first word are tried as starts.
    pub(crate) fn is_appended_in(&self, line: &str) -> bool {
        let Some(Token::Literal(first)) = self.tokens.first() else { return false };
        let is_distinct = self.tokens.len() > 1 || first.len() > 6;
        is_distinct
            && line.match_indices(first).take(4).any(|(at, _)| self.find(&line[at..], &mut LineMatch::default()))
    }

    /// Matches the whole value of a JSON field. A placeholder that stands alone takes all of it. Only `<entry>`, the
    /// content of an entry in a replicated log, may be empty.
    pub(crate) fn match_whole(&self, value: &str, matched: &mut LineMatch) -> bool {
        if let [Token::Word(placeholder) | Token::Phrase(placeholder)] = self.tokens[..]
            && (!value.is_empty() || placeholder == "<entry>")
        {
            matched.set_word(placeholder, value);
            return true;
        }
        // An object or array in place of a number matches, and is reported as unusable.
        if let [Token::Number { placeholder, .. }] = self.tokens[..]
            && value.starts_with(['{', '['])
        {
            matched.set_number(placeholder, None, value);
            return true;
        }
        MatchAttempt::new(self, value, Coverage::Whole, matched).matches(0, 0)
    }
}

fn is_within_word(line: &str, at: usize) -> bool {
    line[..at].ends_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
}

/// The tokens of a pattern. A placeholder that its key lacks is plain text, and so is a repeated one, except `<group>`.
fn parse(mut text: &str, key: PatternKey) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut unused = key.placeholders().to_vec();
    while let Some(first) = text.chars().next() {
        let tag = if first == '<' { text.split_inclusive('>').next().unwrap_or_default() } else { "" };
        let is_hex = ["<term:hex>", "<pos:hex>"].contains(&tag);
        let name = if is_hex { &tag.replace(":hex", "") } else { tag };
        let mut length = tag.len();

        if let Some(at) = unused.iter().position(|placeholder| *placeholder == name) {
            tokens.push(match if name == GROUP { GROUP } else { unused.remove(at) } {
                placeholder @ ("<term>" | "<number>" | "<pos>") => Token::Number { placeholder, is_hex },
                placeholder @ "<entry>" => Token::Phrase(placeholder),
                placeholder => Token::Word(placeholder),
            });
        } else if tag == ANY {
            tokens.push(Token::Any);
        } else {
            length = first.len_utf8();
            match (first, tokens.last_mut()) {
                (' ' | '\t', Some(Token::Space)) => {}
                (' ' | '\t', _) => tokens.push(Token::Space),
                (_, Some(Token::Literal(literal))) => literal.push(first),
                _ => tokens.push(Token::Literal(first.into())),
            }
        }
        text = &text[length..];
    }
    tokens
}

impl<'a> MatchAttempt<'a> {
    fn new(pattern: &'a Pattern, line: &'a str, coverage: Coverage, matched: &'a mut LineMatch) -> Self {
        Self {
            pattern,
            line,
            coverage,
            numbers: Numbers::Plain,
            matched,
            failed: vec![0..0; pattern.tokens.len()],
            quotes: OnceCell::new(),
        }
    }

    /// Whether the tokens from `token` on match the line from the byte `at` on.
    fn matches(&mut self, token: usize, at: usize) -> bool {
        let rest = &self.line[at..];
        let Some(wanted) = self.pattern.tokens.get(token) else {
            // All tokens have matched.
            self.matched.is_open_ended |= self.pattern.ends_number && rest.is_empty();
            self.matched.end = Some(at);
            let is_longer_number = self.pattern.ends_number && rest.starts_with(|c: char| c.is_ascii_digit());
            return rest.is_empty() || self.coverage == Coverage::Part && !is_longer_number;
        };

        if self.failed[token].contains(&at) {
            return false;
        }

        match *wanted {
            Token::Literal(ref text) => rest.starts_with(text) && self.matches(token + 1, at + text.len()),
            Token::Space => {
                let end = self.line.len() - rest.trim_start_matches([' ', '\t']).len();
                self.failed[token] = at..end;
                (at + 1..=end).rev().any(|end| self.matches(token + 1, end))
            }
            Token::Any => self.first_end(token, at, at..self.line.len()).is_some(),
            Token::Word(placeholder) => self.capture(placeholder, token, at..self.end_of_word(token, at)),
            Token::Phrase(placeholder) if self.is_last(token) => {
                self.capture(placeholder, token, at..self.end_of_last_phrase(at).max(at))
            }
            Token::Phrase(placeholder) => self.capture(placeholder, token, at..self.line.len()),
            Token::Number { placeholder, is_hex } => self.number(placeholder, is_hex, token, at),
        }
    }

    /// Matches a placeholder with as little of `span` as it can, or with all of it at the end of the pattern.
    fn capture(&mut self, placeholder: &str, token: usize, span: Range<usize>) -> bool {
        // Only an `<entry>` at the end of the pattern may be empty.
        if span.is_empty() && !(placeholder == "<entry>" && self.is_last(token)) {
            return false;
        }
        let shortest = if self.is_last(token) { span.end } else { span.start + 1 };
        let Some(end) = self.first_end(token, span.start, shortest..span.end) else { return false };
        self.matched.set_word(placeholder, &self.line[span.start..end]);
        self.matched.is_open_ended |= end == self.line.len();
        true
    }

    /// The first end, up to and including `ends.end`, after which the other tokens match.
    fn first_end(&mut self, token: usize, at: usize, ends: Range<usize>) -> Option<usize> {
        // If a later start has failed with the same limit, the ends beyond that start need not be tried again.
        let failed_starts = &self.failed[token];
        let last =
            if failed_starts.end == ends.end && at < failed_starts.start { failed_starts.start } else { ends.end };
        let matching_end = (ends.start..last + 1)
            .find(|end| self.pattern.may_match(token + 1, self.line, *end) && self.matches(token + 1, *end));
        self.failed[token] = at..ends.end;
        matching_end
    }

    /// Matches a placeholder for a number at the byte `at`, and the tokens after it.
    fn number(&mut self, placeholder: &str, is_hex: bool, token: usize, at: usize) -> bool {
        let tokens = &self.pattern.tokens;
        // Unless the pattern fixes where the number starts, it must not start inside another number.
        let has_fixed_start = token > 0 && matches!(tokens[token - 1], Token::Literal(_) | Token::Space);
        let is_in_word = is_hex && self.line[..at].ends_with(|c: char| c.is_ascii_alphanumeric());
        if !has_fixed_start && (is_in_word || numbers::is_tail(self.line, at)) {
            return false;
        }

        let next = if let Some(Token::Literal(text)) = tokens.get(token + 1) { text.as_str() } else { "" };
        // First let the pattern's next text end the number, then read as far as possible. In `1,001, done`, the comma
        // of the pattern `<term>, done` is the second one.
        for next in [next, ""] {
            let mut number = numbers::read(self.line, at, is_hex, next);
            if number.is_none() && has_fixed_start && placeholder != "<number>" {
                // A word like `f3` matches without a value, so that the user is advised to write `:hex`. `<number>` has
                // no such form.
                number = numbers::unmarked_hex(self.line, at);
            }
            let Some(number) = number else {
                return self.numbers == Numbers::Odd && has_fixed_start && self.odd_number(placeholder, token, at);
            };
            if self.matches(token + 1, number.end) {
                self.matched.set_number(placeholder, number.value, &self.line[at..number.end]);
                // A final comma may be a thousands separator: `1,` could be what is left of `1,001`.
                self.matched.is_open_ended |= ["", ","].contains(&&self.line[number.end..]);
                return true;
            }
        }
        false
    }

    /// Matches a word that has digits but is no number, and the tokens after it.
    fn odd_number(&mut self, placeholder: &str, token: usize, at: usize) -> bool {
        let rest = self.line[at..].char_indices().take(ODD_NUMBER_MAX).take_while(|(_, c)| !c.is_whitespace());
        let word = &self.line[at..at + rest.last().map_or(0, |(last, c)| last + c.len_utf8())];
        let Some(digit) = word.find(|c: char| c.is_ascii_digit()) else { return false };
        let is_wrapped = word[..digit].ends_with(['(', '[', '{', '<', '"', '\'', '#']);
        if !is_wrapped && !self.pattern.has_phrase_before(token) {
            return false;
        }

        let end = at + word.len();
        let shortest = if self.is_last(token) { end } else { at + digit + 1 };
        let Some(end) = self.first_end(token, at, shortest..end) else { return false };
        self.matched.set_number(placeholder, None, &self.line[at..end]);
        true
    }

    /// Where a phrase at the end of the pattern ends: with the quoted string that it is in, or else with the line.
    fn end_of_last_phrase(&self, at: usize) -> usize {
        let Some(quote) = self.end_of_string(at) else { return self.line.trim_end().len() };

        // A program may not have escaped the quotes within its message. The line's last quote then closes it.
        let is_inner_quote = self.line[quote + 1..].starts_with(|c| !" ,}]".contains(c));
        if is_inner_quote { self.line.rfind('"').unwrap_or(quote) } else { quote }
    }

    /// The latest end of a word that begins here.
    fn end_of_word(&self, token: usize, at: usize) -> usize {
        let rest = &self.line[at..];
        let before = &self.line[..at];
        let closing_quote = self.end_of_string(at);
        // The last placeholder takes a whole quoted string, even with spaces.
        if self.is_last(token)
            && rest.starts_with('"')
            && closing_quote.is_none()
            && let Some(end) = self.end_of_string(at + 1)
        {
            return end + 1;
        }
        // Within a string, a word ends at the closing quote at the latest.
        if let Some(end) = closing_quote.filter(|end| *end > at) {
            return self.line[at..end].find(char::is_whitespace).map_or(end, |length| at + length);
        }
        // A quoted name such as `"n1"` keeps its quotes, where no text of the pattern precedes it.
        let has_free_start = token == 0 || self.pattern.tokens[token - 1] == Token::Any;
        if has_free_start
            && rest.starts_with('"')
            && let Some(end) = self.end_of_string(at + 1)
            && self.line[end + 1..].starts_with(' ')
            && !self.line[at..end].contains(' ')
        {
            return end + 1;
        }
        // Otherwise whitespace ends the word, or the punctuation of the JSON around it.
        let is_last_json_value = self.is_last(token) && before.trim_end_matches(' ').ends_with("\":");
        let length = rest
            .find(|c: char| c.is_whitespace() || is_last_json_value && ",}".contains(c) || has_free_start && c == '"');
        at + length.unwrap_or(rest.len())
    }

    /// The closing quote of the string that this byte is in.
    fn end_of_string(&self, at: usize) -> Option<usize> {
        let bytes = self.line.as_bytes();
        let is_escaped = |quote: usize| bytes[..quote].iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1;
        let quotes =
            self.quotes.get_or_init(|| memchr::memchr_iter(b'"', bytes).filter(|quote| !is_escaped(*quote)).collect());
        let earlier = quotes.partition_point(|quote| *quote < at);
        if earlier % 2 == 1 { quotes.get(earlier).copied() } else { None }
    }

    fn is_last(&self, token: usize) -> bool {
        token + 1 == self.pattern.tokens.len()
    }
}

impl LineMatch {
    /// Stores the text that a placeholder has matched.
    fn set_word(&mut self, placeholder: &str, word: &str) {
        // Hashes come from different patterns, so the punctuation around them differs.
        let word = if placeholder == "<hash>" { word.trim_matches(|c| ",;.()[]{}\"".contains(c)) } else { word };
        // The last part of a group is matched first.
        let word = match &self.group {
            Some(later_parts) if placeholder == GROUP => &format!("{word}/{later_parts}"),
            _ => word,
        };
        let field = match placeholder {
            "<id>" => &mut self.id,
            "<group>" => &mut self.group,
            "<entry>" => &mut self.entry,
            "<hash>" => &mut self.hash,
            // `<self>` is the node that wrote the line.
            SELF => &mut self.writer_name,
            _ => &mut self.node,
        };

        let excess = if word.len() > WORD_MAX { word.char_indices().nth(WORD_MAX) } else { None };
        *field = Some(match excess {
            // Long words may differ only at their ends, so a hash replaces the rest.
            Some((end, _)) => format!("{}...{}", &word[..end], info::hash(word.as_bytes())),
            None => word.to_owned(),
        });
    }

    /// Stores a number. If `text` has no value, the match gets a `flaw`: the reason why its line can't be used.
    fn set_number(&mut self, placeholder: &str, value: Option<u64>, text: &str) {
        match (placeholder, value) {
            ("<pos>", Some(_)) => self.index = value,
            (_, Some(_)) => self.number = value,
            // No program counts that far, so the line is garbled. It must not vanish.
            ("<number>", None) if text.bytes().all(|byte| byte.is_ascii_digit()) => self.number = Some(u64::MAX),
            (_, None) => {
                let is_hex =
                    text.len() <= 16 && placeholder != "<number>" && text.bytes().all(|byte| byte.is_ascii_hexdigit());
                let advice = if is_hex {
                    format!("; if it is hexadecimal, write {}", placeholder.replace('>', ":hex>"))
                } else {
                    String::new()
                };
                self.flaw =
                    Some(format!("{placeholder} is {text:.40}, which is not a whole number of 64 bits{advice}"));
            }
        }
    }
}
