//! The key `ready`: what shows that a node without an adapter serves, and when that is checked.

use std::collections::BTreeMap;
use std::io;

use serde::de::{Error, MapAccess, SeqAccess, Visitor, value};
use serde::{Deserialize, Deserializer};

use super::Real;
use super::containers::{Placement, Within};
use super::process::Process;
use super::roles::{Role, some_duration};
use super::site::{Site, Written};
use crate::host::text::{abridged, quoted};
use crate::testbed::machines::Program;
use crate::testbed::machines::probe::{Probe, RETRIES, Timing};

/// The script of a node that has neither an adapter nor a check.
const READY_AT_ONCE: &str = r#"read -r init
echo '{"dest":"c0","body":{"type":"init_ok","in_reply_to":1}}'
while read -r line; do :; done"#;
/// The defaults of Docker's health checks.
const OF_DOCKER: Timing = Timing {
    interval: Some(30_000_000),
    timeout: Some(30_000_000),
    retries: Some(RETRIES),
    start_period: None,
    start_interval: Some(5_000_000),
};
/// The most time to get ready that intervals and retries can ask for, in us. `limit` can give more.
const SPAN_MAX_US: u64 = 600_000_000;

/// A list of words, or a table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ready {
    pub command: Vec<String>,
    pub within: Within,
    /// How long a node may take until it succeeds, in us.
    limit: Option<u64>,
    /// Whether the last word of the command is a script for the shell of the image.
    is_script: bool,
    /// Whether the image's health check, and then Docker's defaults, supply what it leaves out.
    inherits: bool,
    /// The port that has to accept a connection, if there is no command.
    port: Option<u16>,
    timing: Timing,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
struct Table {
    command: Option<Vec<String>>,
    shell: Option<String>,
    port: Option<u16>,
    healthcheck: bool,
    #[serde(rename = "in")]
    within: Within,
    #[serde(deserialize_with = "some_duration")]
    limit: Option<u64>,
    #[serde(deserialize_with = "some_duration")]
    interval: Option<u64>,
    #[serde(deserialize_with = "some_duration")]
    timeout: Option<u64>,
    retries: Option<u32>,
    #[serde(deserialize_with = "some_duration")]
    start_period: Option<u64>,
    #[serde(deserialize_with = "some_duration")]
    start_interval: Option<u64>,
}

impl Ready {
    /// Whether it may check anything.
    pub(super) fn is_given(&self) -> bool {
        !self.command.is_empty() || self.inherits || self.port.is_some()
    }

    /// What takes the place of an adapter. It answers `init` once the command has succeeded.
    pub(super) fn stand_in(&self, site: &Site<'_>, base: BTreeMap<String, String>) -> io::Result<Program> {
        let mut program =
            site.program(&Written::once("ready", &self.command, Placement::within(&self.within)), base)?;
        if self.command.is_empty() {
            program.command = ["/bin/sh", "-c", READY_AT_ONCE, "ready"].map(str::to_owned).into();
            return Ok(program);
        }
        // A node that has data initialises nothing, so its first success can be trusted.
        let timing =
            if site.is_new { self.timing } else { Timing { timeout: self.timing.timeout, ..Timing::default() } };
        let words = Vec::from_iter(self.command.iter().map(|word| quoted(&site.words.fill(word).replace('\n', " "))));
        Probe::Repeated { timing, shown: abridged(&words.join(" "), 200) }.wrap(&mut program.command)?;
        Ok(program)
    }

    /// Lets a single check end at its timeout.
    pub(super) fn limited(&self, mut program: Program) -> io::Result<Program> {
        self.timing.timeout.map_or(Ok(()), |timeout_us| Probe::Once(timeout_us).wrap(&mut program.command))?;
        Ok(program)
    }
}

impl Real {
    /// The check of a node, with what its image adds.
    pub(super) fn check_of(&self, names: &[String], node: usize) -> Ready {
        self.completed(self.ready_of(names, node), &self.daemons_on(names, node))
    }

    /// The longest time that a check gives its node, in us.
    pub(crate) fn longest_check_us(&self) -> Option<u64> {
        let of_role = |role: &Role| {
            let each = role.listed.iter().map(Some).chain([None]).map(|node| {
                let ready = node.and_then(|node| node.ready.as_ref()).unwrap_or(&role.ready);
                let timing = self.completed(ready, &self.description.daemons_on(role, node)).timing;
                timing.span_us().min(SPAN_MAX_US).max(ready.limit.unwrap_or(0))
            });
            each.max()
        };
        self.description.roles.iter().filter_map(of_role).max()
    }

    fn completed(&self, written: &Ready, daemons: &[Process]) -> Ready {
        let mut ready = written.clone();
        let name = written.within.as_ref().filter(|_| written.is_script || written.inherits);
        let daemon = name.and_then(|name| daemons.iter().find(|daemon| daemon.name == *name.get_ref()));
        // The daemon's own start reports an image that can't be opened.
        if let Some(image) = daemon.and_then(|daemon| self.image(daemon.image.as_ref()?).ok()) {
            let health = &image.config.health;
            let literal = |words: &[String]| Vec::from_iter(words.iter().map(|word| word.replace('{', "{brace}")));
            if written.is_script {
                ready.command.splice(..written.command.len() - 1, literal(&health.shell));
            } else if ready.command.is_empty() {
                ready.command = literal(&health.command);
            }
            if written.inherits && !ready.command.is_empty() {
                ready.timing = written.timing.or(health.timing).or(OF_DOCKER);
            }
        }
        if let Some(port) = ready.port.filter(|_| ready.command.is_empty()) {
            let script = format!("exec 3<>/dev/tcp/{{address}}/{port}");
            (ready.command, ready.within) = (vec!["bash".to_owned(), "-c".to_owned(), script], None);
        }
        ready
    }
}

impl Table {
    fn checked(self) -> Result<Ready, &'static str> {
        let Table { interval, timeout, retries, start_period, start_interval, port, limit, .. } = self;
        match [self.command.is_some(), self.shell.is_some(), port.is_some()].into_iter().filter(|is| *is).count() {
            0 if !self.healthcheck => return Err("`ready` needs `command`, `shell`, `port` or `healthcheck = true`"),
            2.. => return Err("`ready` can have only one of `command`, `shell` and `port`"),
            _ if self.healthcheck && self.within.is_none() => {
                return Err("`healthcheck` requires `in`, set to a daemon that has an image");
            }
            _ if [interval, timeout, start_interval].contains(&Some(0)) => {
                return Err("intervals and timeouts must be greater than 0");
            }
            _ if port == Some(0) => return Err("the port must be between 1 and 65535"),
            _ => {}
        }
        let script = self.shell.map(|script| vec!["/bin/sh".to_owned(), "-c".to_owned(), script]);
        Ok(Ready {
            is_script: script.is_some(),
            command: script.or(self.command).unwrap_or_default(),
            within: self.within,
            limit,
            inherits: self.healthcheck,
            port,
            timing: Timing { interval, timeout, retries, start_period, start_interval },
        })
    }
}

impl<'de> Deserialize<'de> for Ready {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = Ready;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a sequence")
            }

            fn visit_seq<S: SeqAccess<'de>>(self, words: S) -> Result<Ready, S::Error> {
                Ok(Ready { command: Vec::deserialize(value::SeqAccessDeserializer::new(words))?, ..Ready::default() })
            }

            fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Ready, M::Error> {
                Table::deserialize(value::MapAccessDeserializer::new(map))?.checked().map_err(Error::custom)
            }
        }
        deserializer.deserialize_any(Either)
    }
}
