//! The kinds of SQL statements, and the transactions that they form on one connection.

use std::collections::BTreeSet;

use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::draw::items::Access;

use super::identity::Operation;
use super::payload::{hash_of_set, listed, quoted_length};

/// Only these words get into names.
const CHANGES: &str = "INSERT UPDATE DELETE MERGE UPSERT";
const OTHER_WRITES: &str =
    "COMMIT REPLACE CREATE DROP ALTER TRUNCATE COPY LOAD CALL DO EXECUTE NOTIFY GRANT REVOKE REFRESH";
const READS: &str = "SELECT SHOW BEGIN ROLLBACK SAVEPOINT RELEASE SET RESET DISCARD DEALLOCATE DECLARE FETCH CLOSE USE";
/// Any other word before a parenthesis may be a function that writes.
const HARMLESS: &str = "SELECT FROM WHERE AND OR NOT IN AS ON JOIN USING EXISTS ANY ALL BY OVER FILTER VALUES CAST COUNT SUM MIN \
    MAX AVG COALESCE LOWER UPPER LENGTH NOW VERSION ARRAY_AGG CURRENT_SCHEMA CURRENT_SETTING DATABASE";
/// The most different statements that are remembered of a transaction.
const STAGED_MAX: usize = 200;

#[derive(Clone, Copy, Debug)]
pub(super) struct Statement {
    kind: &'static str,
    may_write: bool,
    /// Hashes of its words, and of all its text and parameters.
    shape: u32,
    fingerprint: u64,
}

/// The statements since the last transaction ended.
#[derive(Clone, Debug, Default)]
pub(super) struct Transaction {
    has_begun: bool,
    staged: Vec<Statement>,
    fingerprint: u64,
}

impl Statement {
    /// One that was prepared unseen.
    pub const UNKNOWN: Self = Self { kind: "EXECUTE", may_write: true, shape: 0, fingerprint: 0 };

    /// Those of a text. In MySQL, strings have escapes, and may have double quotes.
    pub fn all_in(text: &[u8], is_mysql: bool) -> Vec<Self> {
        let (tokens, fingerprint) = (tokens(text, is_mysql), of_bytes(text));
        let statements = tokens.split(|token| token == ";").filter(|tokens| !tokens.is_empty());
        statements.map(|tokens| Self::of(tokens, fingerprint)).collect()
    }

    fn of(tokens: &[String], fingerprint: u64) -> Self {
        let mut words = tokens.iter().map(String::as_str).filter(|token| *token != "(");
        let kind = match words.next().unwrap_or_default() {
            "START" => "BEGIN",
            "END" => "COMMIT",
            "ABORT" => "ROLLBACK",
            "ROLLBACK" if words.any(|word| word == "TO") => "SAVEPOINT",
            "WITH" => words.find_map(|word| among(CHANGES, word)).unwrap_or("SELECT"),
            first => [CHANGES, OTHER_WRITES, READS].into_iter().find_map(|kinds| among(kinds, first)).unwrap_or("SQL"),
        };
        let has_effect = |pair: &[String]| {
            pair[0] == "INTO" || pair[1] == "(" && pair[0] != "(" && among(HARMLESS, &pair[0]).is_none()
        };
        let may_write = among(READS, kind).is_none() || kind == "SELECT" && tokens.windows(2).any(has_effect);
        // Generated names have digits.
        let is_fixed = |token: &&String| {
            !token.contains(|c: char| c.is_ascii_digit()) && among("NULL TRUE FALSE", token).is_none()
        };
        Self { kind, may_write, shape: hash_of_set(&tokens.iter().filter(is_fixed).cloned().collect()), fingerprint }
    }

    /// Whether writes wait for a commit after it, if that was so before.
    pub fn leaves_writes(self, had_writes: bool) -> bool {
        !["COMMIT", "ROLLBACK"].contains(&self.kind) && (had_writes || self.may_write)
    }

    pub fn with_parameters(self, parameters: &[u8]) -> Self {
        Self { fingerprint: mix(self.fingerprint, &[of_bytes(parameters)]), ..self }
    }
}

impl Transaction {
    /// Takes the statements of one call, of which there is at least one.
    pub fn run(&mut self, statements: &[Statement]) -> Operation {
        let mut committed = None;
        let mut access = Access::Reads;
        let mut fingerprint = 0;
        for statement in statements {
            match statement.kind {
                "BEGIN" | "ROLLBACK" => *self = Self { has_begun: statement.kind == "BEGIN", ..Self::default() },
                "COMMIT" => {
                    let Self { staged, fingerprint: of_all, .. } = std::mem::take(self);
                    committed.get_or_insert_with(Vec::new).extend(staged);
                    fingerprint = of_all;
                }
                _ => self.stage(*statement),
            }
            if statement.may_write {
                access = access.max(if self.has_begun { Access::Stages } else { Access::Writes });
            }
            fingerprint = mix(fingerprint, &[statement.fingerprint]);
        }
        let all = committed.as_deref().unwrap_or(statements);
        let has_writes = all.iter().any(|statement| statement.may_write);
        let main = || all.iter().filter(|statement| statement.may_write == has_writes);
        let kinds = listed(main().map(|statement| statement.kind));
        let name = match (&committed, kinds.split_once(", ")) {
            (Some(_), _) if kinds.is_empty() => "COMMIT".to_owned(),
            (Some(_), _) => format!("COMMIT ({kinds})"),
            (None, Some((first, others))) => format!("{first} ({others})"),
            (None, None) => kinds,
        };
        let shape = hash_of_set(&BTreeSet::from_iter(main().map(|statement| statement.shape.to_string())));
        Operation { name, shape, access, fingerprint: Some(fingerprint) }
    }

    /// Whether statements wait for a COMMIT.
    pub fn has_begun(&self) -> bool {
        self.has_begun
    }

    fn stage(&mut self, statement: Statement) {
        if statement.may_write {
            self.fingerprint = mix(self.fingerprint, &[statement.fingerprint]);
        }
        if self.staged.len() < STAGED_MAX && self.staged.iter().all(|known| known.shape != statement.shape) {
            self.staged.push(statement);
        }
    }
}

fn among(words: &'static str, word: &str) -> Option<&'static str> {
    words.split(' ').find(|known| *known == word)
}

/// The words in capitals, `(` and `;`. Strings and comments are left out.
fn tokens(mut rest: &[u8], is_mysql: bool) -> Vec<String> {
    let is_of_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    let mut tokens: Vec<String> = Vec::new();
    while !rest.is_empty() {
        let through = |from: usize, end: &[u8]| {
            memchr::memmem::find(&rest[from..], end).map_or(rest.len(), |at| from + at + end.len())
        };
        let word = 1 + rest[1..].iter().take_while(|byte| is_of_word(byte)).count();
        let length = match rest {
            [b'-', b'-', ..] => through(2, b"\n"),
            [b'/', b'*', ..] => through(2, b"*/"),
            [b'#', ..] if is_mysql => through(1, b"\n"),
            [b'E' | b'e', b'\'', ..] => 1 + quoted_length(&rest[1..], true),
            [b'\'', ..] => quoted_length(rest, is_mysql),
            [b'"', ..] if is_mysql => quoted_length(rest, true),
            [b'$', ..] if !is_mysql && rest.get(word) == Some(&b'$') => through(word + 1, &rest[..=word]),
            [first, ..] if is_of_word(first) || b"(;".contains(first) => {
                let length = if is_of_word(first) { word } else { 1 };
                tokens.push(String::from_utf8_lossy(&rest[..length]).to_ascii_uppercase());
                length
            }
            _ => 1,
        };
        rest = &rest[length..];
    }
    tokens
}
