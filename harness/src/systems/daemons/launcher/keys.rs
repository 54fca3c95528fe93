//! Reads and checks `launcher`, and the keys `started-as`, `on-restart` and `ports` of a process.
//!
//! A launcher is the user's own command that starts all servers, such as `honcho start`. temblor recognizes each server
//! by its `started-as` pattern, and moves it to a node. Without a launcher, a `[[test]]` (a suite) starts the servers.

use std::collections::BTreeMap;
use std::time::Duration;

use regex_lite::escape;
use serde::de::{Error, MapAccess, SeqAccess, Visitor, value};
use serde::{Deserialize, Deserializer};

use crate::config::diagnostic::Mistake;
use crate::config::durations::parse_us;
use crate::systems::daemons::Description;
use crate::systems::daemons::mistakes::mistake_near;
use crate::systems::daemons::process::Process;
use crate::systems::daemons::roles::{Role, some_duration};
use crate::testbed::launcher::Pattern;

const DEFAULT_WAIT: Wait = Wait::AtMost(Duration::from_secs(10));
const DEFAULT_LIMIT: Duration = Duration::from_secs(60);
/// The default number of nodes.
const DEFAULT_NODES: u16 = 3;

/// The key `launcher`: a command, or a table.
#[derive(Clone, Debug)]
pub(in crate::systems::daemons) struct Launcher {
    pub command: Vec<String>,
    pub folder: String,
    pub environment: BTreeMap<String, String>,
    pub wait: Wait,
    /// The longest time that the launcher may take.
    pub limit: Duration,
}

/// How long a launcher may go on once all servers run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Until the launcher exits.
    Exit,
    /// Until the launcher exits or only waits, but no longer than this.
    AtMost(Duration),
}

/// The table form of `launcher`, before it is validated.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    command: Vec<String>,
    folder: Option<String>,
    #[serde(default)]
    environment: BTreeMap<String, String>,
    wait: Option<String>,
    #[serde(default, deserialize_with = "some_duration")]
    limit: Option<u64>,
}

/// The commands by which a launcher starts a process.
#[derive(Clone, Debug)]
pub(in crate::systems::daemons) enum StartedAs {
    /// One pattern for all nodes of the role.
    All(String),
    /// One pattern for each node.
    Each(Vec<String>),
}

/// How the arguments of a restart differ from the launcher's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(in crate::systems::daemons) struct OnRestart {
    pub remove: Vec<String>,
    pub add: Vec<String>,
}

impl Table {
    fn checked(self) -> Result<Launcher, String> {
        if self.command.is_empty() {
            return Err("the launcher's command is empty".to_owned());
        }
        let wait = match self.wait.as_deref() {
            None => DEFAULT_WAIT,
            Some("exit") => Wait::Exit,
            Some(text) => match parse_us(text) {
                Ok(us) => Wait::AtMost(Duration::from_micros(us)),
                Err(_) => return Err(format!("`wait` must be \"exit\" or a duration such as \"10s\", not {text:?}")),
            },
        };
        Ok(Launcher {
            command: self.command,
            folder: self.folder.unwrap_or_else(|| "{here}".to_owned()),
            environment: self.environment,
            wait,
            limit: self.limit.map_or(DEFAULT_LIMIT, Duration::from_micros),
        })
    }
}

impl StartedAs {
    pub(crate) fn patterns(&self) -> &[String] {
        match self {
            Self::All(pattern) => std::slice::from_ref(pattern),
            Self::Each(patterns) => patterns,
        }
    }
}

impl Process {
    /// Whether a launcher or a suite starts the process.
    pub(in crate::systems::daemons) fn is_launched(&self) -> bool {
        self.started_as.is_some()
    }
}

impl Description {
    /// The launched process of a role, with its patterns.
    pub(in crate::systems::daemons) fn launched_in(&self, role: &Role) -> Option<(&Process, &StartedAs)> {
        self.processes_of(role).find_map(|(_, process)| Some((process, process.started_as.as_ref()?)))
    }

    /// The port of the node with this number, for `{port}`.
    pub(in crate::systems::daemons) fn port_of(&self, role: &Role, number: usize) -> Option<u16> {
        self.processes_of(role).find_map(|(_, process)| process.ports.get(number - 1).copied())
    }

    /// Fixes the size of each role that the launcher fills, so that no search draws another one.
    pub(in crate::systems::daemons) fn fix_launched_sizes(&mut self) {
        for position in 0..self.roles.len() {
            let pattern_count = match self.launched_in(&self.roles[position]) {
                Some((_, StartedAs::Each(patterns))) => Some(u16::try_from(patterns.len()).unwrap_or(u16::MAX)),
                Some(_) => None,
                None => continue,
            };
            let role = &mut self.roles[position];
            let size = pattern_count.or(role.nodes).unwrap_or(DEFAULT_NODES);
            role.min_nodes = Some(size);
            role.max_nodes = Some(size);
            role.nodes = Some(size);
        }
    }

    /// Checks the launcher and its processes. `text` is the source of the description.
    pub(in crate::systems::daemons) fn check_launcher(&self, text: &str) -> Result<(), Mistake> {
        let refused = |key: &str, why: &str| Err(mistake_near(text, &format!(r"{key}\s*[=.\]]"), why.to_owned()));
        for role in &self.roles {
            for (_, process) in self.processes_of(role) {
                let max_nodes = role.max_nodes.or(role.nodes).unwrap_or(DEFAULT_NODES);
                if !process.ports.is_empty() && process.ports.len() < max_nodes.into() {
                    return refused("ports", &format!("`ports` needs one port for each of the {max_nodes} nodes"));
                }
                if process.data_folder.is_some() && (!process.is_launched() || self.launcher.is_some()) {
                    return refused("data-folder", "`data-folder` is for a server that a [[test]] starts");
                }
                if !process.is_launched() && process.on_restart != OnRestart::default() {
                    return refused("on-restart", "`on-restart` is for a process with `started-as`");
                }
            }
        }

        let has_launched = self.process.iter().any(Process::is_launched);
        match &self.launcher {
            None if has_launched => {
                self.roles.iter().try_for_each(|role| self.check_launched(role, text))?;
                self.check_suite(text)
            }
            None => Ok(()),
            Some(launcher) if !has_launched => Err(Mistake::at(
                launcher,
                "no [[process]] has `started-as`, so temblor can't tell the launcher's servers",
            )),
            Some(launcher) if !self.shares_localhost() => {
                Err(Mistake::at(launcher, "a launcher needs `localhost = \"shared\"`"))
            }
            Some(_) => self.roles.iter().try_for_each(|role| self.check_launched(role, text)),
        }
    }

    /// Checks the patterns of a role's launched process, and that the role has no keys that a launcher rules out.
    fn check_launched(&self, role: &Role, text: &str) -> Result<(), Mistake> {
        let Some((process, started_as)) = self.launched_in(role) else { return Ok(()) };
        let refused = |why: &str| Err(mistake_near(text, r"started-as\s*=", why.to_owned()));
        for pattern in started_as.patterns() {
            let source_pattern = if pattern.trim().is_empty() { r"started-as\s*=".to_owned() } else { escape(pattern) };
            Pattern::parse(pattern).map_err(|why| mistake_near(text, &source_pattern, why))?;
            if matches!(started_as, StartedAs::Each(_)) && pattern.contains("<number>") {
                return Err(mistake_near(
                    text,
                    &source_pattern,
                    "in a list, each pattern is for one node, so it needs no <number>".to_owned(),
                ));
            }
        }
        for removed in &process.on_restart.remove {
            Pattern::check_arguments(removed).map_err(|why| mistake_near(text, r"remove\s*=", why))?;
        }

        if started_as.patterns().is_empty() {
            refused("`started-as` needs at least one pattern")
        } else if self.processes_of(role).filter(|(_, process)| process.is_launched()).count() > 1 {
            refused("only one process of a node can have `started-as`; give the other one a [role.NAME]")
        } else if process.image.is_some()
            || role.listed.iter().any(|node| node.command.is_some() || node.image.is_some())
        {
            refused(
                "the launcher decides what such a process runs, so it can't have an `image` or a [[node]] `command`",
            )
        } else if !role.after.is_empty() || !role.after_start.is_empty() || role.in_turn {
            refused("the launcher decides when its servers start, so their role can't have `after` or `in-turn`")
        } else if role.membership.is_some() {
            refused("the launcher decides which servers there are, so their role can't have [membership]")
        } else {
            Ok(())
        }
    }
}

impl<'de> Deserialize<'de> for Launcher {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct CommandOrTable;
        impl<'de> Visitor<'de> for CommandOrTable {
            type Value = Launcher;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(r#"a command such as ["honcho", "start"], or a table"#)
            }

            fn visit_seq<S: SeqAccess<'de>>(self, words: S) -> Result<Launcher, S::Error> {
                let command = Vec::deserialize(value::SeqAccessDeserializer::new(words))?;
                Table { command, ..Table::default() }.checked().map_err(Error::custom)
            }

            fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Launcher, M::Error> {
                Table::deserialize(value::MapAccessDeserializer::new(map))?.checked().map_err(Error::custom)
            }
        }
        deserializer.deserialize_any(CommandOrTable)
    }
}

impl<'de> Deserialize<'de> for StartedAs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct StringOrList;
        impl<'de> Visitor<'de> for StringOrList {
            type Value = StartedAs;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(r#"a pattern such as "etcd --name infra<number>", or a list with one for each node"#)
            }

            fn visit_str<E: Error>(self, pattern: &str) -> Result<StartedAs, E> {
                Ok(StartedAs::All(pattern.to_owned()))
            }

            fn visit_seq<S: SeqAccess<'de>>(self, patterns: S) -> Result<StartedAs, S::Error> {
                Vec::deserialize(value::SeqAccessDeserializer::new(patterns)).map(StartedAs::Each)
            }
        }
        deserializer.deserialize_any(StringOrList)
    }
}
