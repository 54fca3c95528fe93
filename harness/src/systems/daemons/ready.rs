//! The key `ready`: the check that shows when a node without an adapter has started to serve.
//!
//! A node normally counts as ready when its adapter answers `init`. Without an adapter, a substitute program answers
//! once the check succeeds. The check is a command, a shell script, a TCP port, or the health check of a daemon's
//! image.

use std::collections::BTreeMap;
use std::io;

use serde::de::{Error, MapAccess, SeqAccess, Visitor, value};
use serde::{Deserialize, Deserializer};

use super::RealSystem;
use super::containers::{Placement, Within};
use super::node_context::{CommandSpec, NodeContext};
use super::process::Process;
use super::roles::some_duration;
use crate::host::text::{abridged, quoted};
use crate::testbed::machines::Program;
use crate::testbed::machines::probe::{Probe, RETRIES, Timing};

/// The adapter's substitute on a node that has no check either. It answers `init` at once.
const READY_AT_ONCE: &str = r#"read -r init
echo '{"dest":"c0","body":{"type":"init_ok","in_reply_to":1}}'
while read -r line; do :; done"#;
/// The defaults of Docker's health checks.
const DOCKER_TIMING: Timing = Timing {
    interval: Some(30_000_000),
    timeout: Some(30_000_000),
    retries: Some(RETRIES),
    start_period: None,
    start_interval: Some(5_000_000),
};
/// The most time to get ready that intervals and retries can ask for, in us. `limit` can give more.
const SPAN_MAX_US: u64 = 600_000_000;

/// A readiness check. A description writes it as a command, or as a table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ready {
    pub command: Vec<String>,
    /// The daemon in whose container the command runs.
    pub within: Within,
    /// How long a node may take until the check succeeds, in us.
    limit: Option<u64>,
    /// Whether the last argument of the command is a script. In an image, that image's shell runs it.
    is_script: bool,
    /// Whether omitted settings come from the image's health check, and then from Docker's defaults.
    inherits_from_image: bool,
    /// The port that has to accept a connection, if there is no command.
    port: Option<u16>,
    timing: Timing,
}

/// The table form of `ready`, before it is validated.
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
    /// Whether the description asks for any check.
    pub(super) fn is_given(&self) -> bool {
        !self.command.is_empty() || self.inherits_from_image || self.port.is_some()
    }

    /// Whether the check is that a port accepts connections.
    pub(super) fn has_port(&self) -> bool {
        self.port.is_some()
    }

    /// The program that runs in place of an adapter. It answers `init` once the command has succeeded.
    pub(super) fn adapter_substitute(
        &self,
        context: &NodeContext<'_>,
        base: BTreeMap<String, String>,
    ) -> io::Result<Program> {
        let mut program =
            context.program(&CommandSpec::once("ready", &self.command, Placement::within(&self.within)), base)?;
        if self.command.is_empty() {
            program.command = ["/bin/sh", "-c", READY_AT_ONCE, "ready"].map(str::to_owned).into();
            return Ok(program);
        }
        // The intervals keep a check from succeeding against a temporary server that only initialises the data. A node
        // that has its data starts no such server, so it needs only the timeout.
        let timing =
            if context.is_new { self.timing } else { Timing { timeout: self.timing.timeout, ..Timing::default() } };

        let arguments = Vec::from_iter(
            self.command.iter().map(|argument| quoted(&context.placeholders.fill(argument).replace('\n', " "))),
        );
        Probe::Repeated { timing, shown: abridged(&arguments.join(" "), 200) }.wrap(&mut program.command)?;
        Ok(program)
    }

    /// Wraps the program of a single check, so that it ends at the check's timeout.
    pub(super) fn limited(&self, mut program: Program) -> io::Result<Program> {
        if let Some(timeout_us) = self.timing.timeout {
            Probe::Once(timeout_us).wrap(&mut program.command)?;
        }
        Ok(program)
    }
}

impl RealSystem {
    /// The readiness check of a node, completed with the settings of its image.
    pub(super) fn ready_check_of(&self, names: &[String], node: usize) -> Ready {
        self.with_image_defaults(self.ready_of(names, node), &self.daemons_on(names, node))
    }

    /// The longest time that any check gives its node to get ready, in us.
    pub(crate) fn longest_check_us(&self) -> Option<u64> {
        let mut limits_us = Vec::new();
        for role in &self.description.roles {
            // `None` stands for the nodes without a `[[node]]` entry.
            for node in role.listed.iter().map(Some).chain([None]) {
                let ready = node.and_then(|node| node.ready.as_ref()).unwrap_or(&role.ready);
                let timing = self.with_image_defaults(ready, &self.description.daemons_on(role, node)).timing;
                limits_us.push(timing.span_us().min(SPAN_MAX_US).max(ready.limit.unwrap_or(0)));
            }
        }
        limits_us.into_iter().max()
    }

    /// Completes a check with the shell or health check of its daemon's image, and turns a `port` into a command.
    fn with_image_defaults(&self, declared: &Ready, daemons: &[Process]) -> Ready {
        let mut ready = declared.clone();
        // An image that can't be opened is ignored here, because the daemon's own start reports it.
        if (declared.is_script || declared.inherits_from_image)
            && let Some(name) = &declared.within
            && let Some(daemon) = daemons.iter().find(|daemon| daemon.name == *name.get_ref())
            && let Some(reference) = &daemon.image
            && let Ok(image) = self.image(reference)
        {
            let health = &image.config.health;
            // Braces in the image's commands are not placeholders.
            let literal =
                |command: &[String]| Vec::from_iter(command.iter().map(|argument| argument.replace('{', "{brace}")));
            if declared.is_script {
                ready.command.splice(..declared.command.len() - 1, literal(&health.shell));
            } else if ready.command.is_empty() {
                ready.command = literal(&health.command);
            }
            if declared.inherits_from_image && !ready.command.is_empty() {
                ready.timing = declared.timing.or(health.timing).or(DOCKER_TIMING);
            }
        }

        if let Some(port) = ready.port
            && ready.command.is_empty()
        {
            let script = format!("exec 3<>/dev/tcp/{{address}}/{port}");
            ready.command = vec!["bash".to_owned(), "-c".to_owned(), script];
            ready.within = None;
        }
        ready
    }
}

impl Table {
    /// Validates the table, and turns it into a check.
    fn checked(self) -> Result<Ready, &'static str> {
        let Table { interval, timeout, retries, start_period, start_interval, port, limit, .. } = self;
        let kinds = [self.command.is_some(), self.shell.is_some(), port.is_some()];
        let kinds_given = kinds.into_iter().filter(|is_given| *is_given).count();
        if kinds_given == 0 && !self.healthcheck {
            return Err("`ready` needs `command`, `shell`, `port` or `healthcheck = true`");
        }
        if kinds_given > 1 {
            return Err("`ready` can have only one of `command`, `shell` and `port`");
        }
        if self.healthcheck && self.within.is_none() {
            return Err("`healthcheck` requires `in`, set to a daemon that has an image");
        }
        if [interval, timeout, start_interval].contains(&Some(0)) {
            return Err("intervals and timeouts must be greater than 0");
        }
        if port == Some(0) {
            return Err("the port must be between 1 and 65535");
        }

        let script = self.shell.map(|script| vec!["/bin/sh".to_owned(), "-c".to_owned(), script]);
        Ok(Ready {
            is_script: script.is_some(),
            command: script.or(self.command).unwrap_or_default(),
            within: self.within,
            limit,
            inherits_from_image: self.healthcheck,
            port,
            timing: Timing { interval, timeout, retries, start_period, start_interval },
        })
    }
}

impl<'de> Deserialize<'de> for Ready {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct CommandOrTable;
        impl<'de> Visitor<'de> for CommandOrTable {
            type Value = Ready;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a sequence")
            }

            fn visit_seq<S: SeqAccess<'de>>(self, arguments: S) -> Result<Ready, S::Error> {
                let command = Vec::deserialize(value::SeqAccessDeserializer::new(arguments))?;
                Ok(Ready { command, ..Ready::default() })
            }

            fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Ready, M::Error> {
                Table::deserialize(value::MapAccessDeserializer::new(map))?.checked().map_err(Error::custom)
            }
        }
        deserializer.deserialize_any(CommandOrTable)
    }
}
