//! Classifies the SQL statements on one connection to a database, so that a fault can be aimed at a single call.
//!
//! Each call gets an [`Operation`]: a name such as `COMMIT (INSERT, UPDATE)`, whether it may write, and two hashes. Its
//! `shape` ignores values, and so finds the same call in another run. Its `fingerprint` includes them, and so
//! recognizes a retry. This is no SQL parser: what is not known to only read counts as a write.
//!
//! The parsers of the database protocols pass each query's text to `Statement::all_in`, and each call's statements to
//! `Transaction::run`.

use std::collections::BTreeSet;

use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::draw::items::Access;

use super::identity::Operation;
use super::payload::{hash_of_set, listed, quoted_length};

/// The next three lists have the kinds of statements. Only these words get into names.
const ROW_CHANGES: &str = "INSERT UPDATE DELETE MERGE UPSERT";
const OTHER_WRITES: &str =
    "COMMIT REPLACE CREATE DROP ALTER TRUNCATE COPY LOAD CALL DO EXECUTE NOTIFY GRANT REVOKE REFRESH";
const READS: &str = "SELECT SHOW BEGIN ROLLBACK SAVEPOINT RELEASE SET RESET DISCARD DEALLOCATE DECLARE FETCH CLOSE USE";
/// Keywords and functions that only read. Any other word before a parenthesis may be a function that writes.
const READ_ONLY_WORDS: &str = "SELECT FROM WHERE AND OR NOT IN AS ON JOIN USING EXISTS ANY ALL BY OVER FILTER VALUES CAST COUNT SUM MIN \
    MAX AVG COALESCE LOWER UPPER LENGTH NOW VERSION ARRAY_AGG CURRENT_SCHEMA CURRENT_SETTING DATABASE";
/// The most different statements that are remembered of a transaction.
const STAGED_MAX: usize = 200;

#[derive(Clone, Copy, Debug)]
pub(super) struct Statement {
    kind: &'static str,
    may_write: bool,
    /// A hash of the statement's set of words.
    shape: u32,
    /// A hash of all the text and the parameters.
    fingerprint: u64,
}

/// The statements since the last transaction ended.
#[derive(Clone, Debug, Default)]
pub(super) struct Transaction {
    has_begun: bool,
    /// One statement of each shape.
    staged: Vec<Statement>,
    /// A hash of the statements that may write.
    fingerprint: u64,
}

impl Statement {
    /// A prepared statement whose text the proxy has not seen.
    pub(super) const UNKNOWN: Self = Self { kind: "EXECUTE", may_write: true, shape: 0, fingerprint: 0 };

    /// The statements in a text. In MySQL, strings have escapes, and may have double quotes.
    pub(crate) fn all_in(text: &[u8], is_mysql: bool) -> Vec<Self> {
        let tokens = tokens(text, is_mysql);
        let fingerprint = of_bytes(text);
        let statements = tokens.split(|token| token == ";").filter(|tokens| !tokens.is_empty());
        statements.map(|tokens| Self::classify(tokens, fingerprint)).collect()
    }

    fn classify(tokens: &[String], fingerprint: u64) -> Self {
        let mut words = tokens.iter().map(String::as_str).filter(|token| *token != "(");
        let kind = match words.next().unwrap_or_default() {
            "START" => "BEGIN",
            "END" => "COMMIT",
            "ABORT" => "ROLLBACK",
            // A rollback to a savepoint does not end the transaction.
            "ROLLBACK" if words.any(|word| word == "TO") => "SAVEPOINT",
            "WITH" => words.find_map(|word| find_word(ROW_CHANGES, word)).unwrap_or("SELECT"),
            first => [ROW_CHANGES, OTHER_WRITES, READS]
                .into_iter()
                .find_map(|kinds| find_word(kinds, first))
                .unwrap_or("SQL"),
        };
        let may_write = find_word(READS, kind).is_none() || kind == "SELECT" && select_may_write(tokens);

        // The shape leaves out values, and words with digits, since generated names have those.
        let fixed_words = tokens.iter().filter(|token| {
            !token.contains(|c: char| c.is_ascii_digit()) && find_word("NULL TRUE FALSE", token).is_none()
        });
        Self { kind, may_write, shape: hash_of_set(&fixed_words.cloned().collect()), fingerprint }
    }

    /// Whether there are uncommitted writes after this statement. `had_writes` is whether there were any before.
    pub(crate) fn leaves_writes(self, had_writes: bool) -> bool {
        !["COMMIT", "ROLLBACK"].contains(&self.kind) && (had_writes || self.may_write)
    }

    pub(crate) fn with_parameters(self, parameters: &[u8]) -> Self {
        Self { fingerprint: mix(self.fingerprint, &[of_bytes(parameters)]), ..self }
    }
}

impl Transaction {
    /// Updates the transaction with the statements of one call, at least one, and describes that call.
    pub(super) fn run(&mut self, statements: &[Statement]) -> Operation {
        let mut committed = None;
        let mut access = Access::Reads;
        let mut fingerprint = 0;
        for statement in statements {
            match statement.kind {
                "BEGIN" | "ROLLBACK" => *self = Self { has_begun: statement.kind == "BEGIN", ..Self::default() },
                "COMMIT" => {
                    // All commits look alike, so each is identified by the statements that it commits.
                    let Self { staged, fingerprint: staged_fingerprint, .. } = std::mem::take(self);
                    committed.get_or_insert_with(Vec::new).extend(staged);
                    fingerprint = staged_fingerprint;
                }
                _ => self.stage(*statement),
            }
            if statement.may_write {
                // `Stages` is a write that a later call commits. The strongest access counts.
                access = access.max(if self.has_begun { Access::Stages } else { Access::Writes });
            }
            fingerprint = mix(fingerprint, &[statement.fingerprint]);
        }

        // The call is named after its statements that may write, or after all if none does.
        let relevant = committed.as_deref().unwrap_or(statements);
        let has_writes = relevant.iter().any(|statement| statement.may_write);
        let naming_statements = || relevant.iter().filter(|statement| statement.may_write == has_writes);
        let kinds = listed(naming_statements().map(|statement| statement.kind));
        let name = match (&committed, kinds.split_once(", ")) {
            (Some(_), _) if kinds.is_empty() => "COMMIT".to_owned(),
            (Some(_), _) => format!("COMMIT ({kinds})"),
            (None, Some((first, others))) => format!("{first} ({others})"),
            (None, None) => kinds,
        };
        let shape = hash_of_set(&BTreeSet::from_iter(naming_statements().map(|statement| statement.shape.to_string())));
        Operation { name, shape, access, fingerprint: Some(fingerprint) }
    }

    /// Whether statements wait for a COMMIT.
    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Remembers a statement for the name and the fingerprint of the next COMMIT.
    fn stage(&mut self, statement: Statement) {
        if statement.may_write {
            self.fingerprint = mix(self.fingerprint, &[statement.fingerprint]);
        }
        if self.staged.len() < STAGED_MAX && self.staged.iter().all(|known| known.shape != statement.shape) {
            self.staged.push(statement);
        }
    }
}

/// Whether a SELECT has INTO, or calls a function that is not known to only read.
fn select_may_write(tokens: &[String]) -> bool {
    tokens.array_windows().any(|[token, next]| {
        let is_call = next == "(" && token != "(";
        token == "INTO" || is_call && find_word(READ_ONLY_WORDS, token).is_none()
    })
}

/// Finds a word in a list that is separated by spaces.
fn find_word(words: &'static str, word: &str) -> Option<&'static str> {
    words.split(' ').find(|known| *known == word)
}

/// Splits SQL into words, converted to capitals, and the signs `(` and `;`. Strings and comments are left out.
fn tokens(mut rest: &[u8], is_mysql: bool) -> Vec<String> {
    let mut tokens: Vec<String> = Vec::new();
    while !rest.is_empty() {
        // The length of the first byte with the word that follows it.
        let word_length = 1 + rest[1..].iter().take_while(|byte| is_word_byte(byte)).count();
        let length = match rest {
            [b'-', b'-', ..] => length_through(rest, 2, b"\n"),
            [b'/', b'*', ..] => length_through(rest, 2, b"*/"),
            [b'#', ..] if is_mysql => length_through(rest, 1, b"\n"),
            // The flag of `quoted_length` says whether backslashes escape, as they do in PostgreSQL's E'...'.
            [b'E' | b'e', b'\'', ..] => 1 + quoted_length(&rest[1..], true),
            [b'\'', ..] => quoted_length(rest, is_mysql),
            [b'"', ..] if is_mysql => quoted_length(rest, true),
            // PostgreSQL's dollar quoting: $tag$ ... $tag$.
            [b'$', ..] if !is_mysql && rest.get(word_length) == Some(&b'$') => {
                length_through(rest, word_length + 1, &rest[..=word_length])
            }
            [first, ..] if is_word_byte(first) || b"(;".contains(first) => {
                let length = if is_word_byte(first) { word_length } else { 1 };
                tokens.push(String::from_utf8_lossy(&rest[..length]).to_ascii_uppercase());
                length
            }
            _ => 1,
        };
        rest = &rest[length..];
    }
    tokens
}

fn is_word_byte(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || *byte == b'_'
}

/// The length of `text` through the first `end` at or after `from`; all of it if there is none.
fn length_through(text: &[u8], from: usize, end: &[u8]) -> usize {
    memchr::memmem::find(&text[from..], end).map_or(text.len(), |at| from + at + end.len())
}
