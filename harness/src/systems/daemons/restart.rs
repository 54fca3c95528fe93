//! The key `restart` of a daemon: a word, or a table with exit codes and a delay.

use serde::de::{Error, IntoDeserializer as _, MapAccess, Visitor, value};
use serde::{Deserialize, Deserializer};
use temblor_node::model::Crashes;

use super::Description;
use super::mistakes::near;
use super::process::Process;
use super::roles::some_duration;
use crate::config::diagnostic::Mistake;
use crate::testbed::machines::restarts::{RESTART_VARIABLE, RestartPolicy};

/// The shortest and the longest delay, in us. Each exit is a line of the history.
const DELAYS_US: (u64, u64) = (10_000, 600_000_000);

/// The policy of a daemon, as it was written.
#[derive(Clone, Debug)]
pub(super) struct Restart(RestartPolicy);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Table {
    when: Option<When>,
    codes: Option<Vec<i64>>,
    #[serde(deserialize_with = "some_duration")]
    delay: Option<u64>,
    attempts: Option<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum When {
    Always,
    OnFailure,
    No,
}

impl Table {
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
        if self.delay.is_some_and(|delay| delay > DELAYS_US.1) {
            return Err("the restart delay can be at most 10m");
        }
        if self.attempts == Some(0) {
            return Err("`attempts` must be at least 1; omit it for no limit");
        }
        let delay_us = self.delay.map(|delay| delay.max(DELAYS_US.0));
        Ok(Restart(RestartPolicy { codes, delay_us, attempts: self.attempts, signals: Vec::new() }))
    }
}

impl Process {
    /// The variable that gives its machine its policy, if it has one.
    pub(super) fn restart_variable(&self) -> Option<(String, String)> {
        let Restart(policy) = self.restart.clone().filter(|restart| !restart.0.codes.is_empty())?;
        let signals = self.allowed.iter().map(|text| text.get_ref().clone()).filter(|text| text.starts_with("SIG"));
        let policy = RestartPolicy { signals: signals.collect(), ..policy };
        Some((RESTART_VARIABLE.to_owned(), serde_json::to_string(&policy).expect("it is plain data")))
    }
}

impl Description {
    pub(super) fn check_restarts(&self, text: &str) -> Result<(), Mistake> {
        for daemon in self.all_daemons().filter(|daemon| daemon.restart_variable().is_some()) {
            let why = if self.model.crashes == Crashes::Stop {
                "daemons never restart with model.crashes = \"stop\"; set it to \"recover\", or remove `restart`"
            } else if self.process.iter().filter(|of| of.name == daemon.name && of.role == daemon.role).count() > 1 {
                "a daemon with `restart` needs a unique name"
            } else {
                continue;
            };
            return Err(near(text, r"\brestart\s*[=.\]]", why.to_owned()));
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for Restart {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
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
        deserializer.deserialize_any(Either)
    }
}
