//! The key `restart` of a daemon, which says after which exits its machine starts it again.
//!
//! The value is a string such as `"on-failure"`, or a table with exit codes and a delay. This file parses it into a
//! [`RestartPolicy`], which reaches the machine in an environment variable.

use serde::de::{Error, IntoDeserializer as _, MapAccess, Visitor, value};
use serde::{Deserialize, Deserializer};
use temblor_node::model::Crashes;

use super::Description;
use super::mistakes::mistake_near;
use super::process::Process;
use super::roles::some_duration;
use crate::config::diagnostic::Mistake;
use crate::testbed::machines::restarts::{RESTART_VARIABLE, RestartPolicy};

/// Shorter delays are raised to this one, because each exit adds a line to the history.
const DELAY_MIN_US: u64 = 10_000;
/// Longer delays are rejected.
const DELAY_MAX_US: u64 = 600_000_000;

/// The validated value of `restart`.
#[derive(Clone, Debug)]
pub(super) struct Restart(RestartPolicy);

/// The table form of `restart`, before it is validated.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Table {
    when: Option<When>,
    codes: Option<Vec<i64>>,
    #[serde(deserialize_with = "some_duration")]
    delay: Option<u64>,
    attempts: Option<u32>,
}

/// The named policies, which are also the string form of `restart`.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum When {
    Always,
    OnFailure,
    No,
}

impl Table {
    /// Validates the table, and turns `when` or `codes` into inclusive ranges of exit codes.
    fn checked(self) -> Result<Restart, &'static str> {
        let single =
            |code: i64| u8::try_from(code).map(|code| (code, code)).or(Err("exit codes must be between 0 and 255"));
        let codes = match (self.when, self.codes) {
            (Some(_), Some(_)) => return Err("a restart policy can set `when` or `codes`, but not both"),
            (_, Some(codes)) if codes.is_empty() => return Err("`codes` must list at least one exit code"),
            (_, Some(codes)) => codes.into_iter().map(single).collect::<Result<_, _>>()?,
            (Some(When::No), _) => Vec::new(),
            (Some(When::OnFailure), _) => vec![(1, u8::MAX)],
            (Some(When::Always) | None, _) => vec![(0, u8::MAX)],
        };
        if self.delay.is_some_and(|delay| delay > DELAY_MAX_US) {
            return Err("the restart delay can be at most 10m");
        }
        if self.attempts == Some(0) {
            return Err("`attempts` must be at least 1; omit it for no limit");
        }
        let delay_us = self.delay.map(|delay| delay.max(DELAY_MIN_US));
        Ok(Restart(RestartPolicy { codes, delay_us, attempts: self.attempts, signals: Vec::new() }))
    }
}

impl Process {
    /// The name and value of the variable that passes the daemon's policy to its machine; `None` if it never restarts.
    pub(super) fn restart_variable(&self) -> Option<(String, String)> {
        let Restart(policy) = self.restart.clone()?;
        if policy.codes.is_empty() {
            return None;
        }
        let signals = self.allowed.iter().map(|text| text.get_ref().clone()).filter(|text| text.starts_with("SIG"));
        let policy = RestartPolicy { signals: signals.collect(), ..policy };
        Some((RESTART_VARIABLE.to_owned(), serde_json::to_string(&policy).expect("it is plain data")))
    }
}

impl Description {
    /// Checks that each daemon that restarts is allowed to by the model, and has a unique name within its role.
    pub(super) fn check_restarts(&self, text: &str) -> Result<(), Mistake> {
        for daemon in self.all_daemons().filter(|daemon| daemon.restart_variable().is_some()) {
            let namesakes = self.process.iter().filter(|other| other.name == daemon.name && other.role == daemon.role);
            let why = if self.model.crashes == Crashes::Stop {
                "daemons never restart with model.crashes = \"stop\"; set it to \"recover\", or remove `restart`"
            } else if namesakes.count() > 1 {
                "a daemon with `restart` needs a unique name"
            } else {
                continue;
            };
            return Err(mistake_near(text, r"\brestart\s*[=.\]]", why.to_owned()));
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for Restart {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct StringOrTable;
        impl<'de> Visitor<'de> for StringOrTable {
            type Value = Restart;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(r#""always", "on-failure", or a table such as { codes = [1], delay = "1s" }"#)
            }

            fn visit_str<E: Error>(self, word: &str) -> Result<Restart, E> {
                let when: Result<When, E> = When::deserialize(word.into_deserializer());
                Table { when: Some(when?), ..Table::default() }.checked().map_err(E::custom)
            }

            fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Restart, M::Error> {
                Table::deserialize(value::MapAccessDeserializer::new(map))?.checked().map_err(Error::custom)
            }
        }
        deserializer.deserialize_any(StringOrTable)
    }
}
