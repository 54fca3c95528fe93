//! A daemon of a description, `[[process]]`: how it starts, and what the lines in its log mean.
//!
//! An unmodified daemon reports nothing to temblor. Instead, the description lists patterns of log lines that show an
//! event, such as `leader = ["became leader at term <term>"]` (`harness/docs/log-formats.md`). This file
//! validates the patterns, and sets up the [`EventLogs`] that collect the events of a run.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use regex_lite::escape;
use serde::Deserialize;
use temblor_checkers::messaging::Messaging;
use toml::Spanned;

use super::description::{File, top};
use super::launcher::{OnRestart, StartedAs};
use super::mistakes::mistake_near;
use super::placeholders::Placeholders;
use super::{Description, RealSystem};
use crate::config::diagnostic::Mistake;
use crate::config::flushed::Flushed;
use crate::store::event_logs::EventLogs;
use crate::store::event_logs::files::Roles;
use crate::store::event_logs::texts::{Naming, PatternKey};
use crate::testbed::machines::{address, address6};

/// One `[[process]]` entry: a daemon that runs on every node of a role.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Process {
    /// The daemon's name in logs.
    pub name: String,
    /// The program and its arguments. With an image, it replaces that image's command. With `started-as`, it has only
    /// further arguments.
    #[serde(default)]
    pub command: Vec<String>,
    /// The patterns of the commands by which the launcher or the suite starts the daemon.
    #[serde(rename = "started-as")]
    pub(super) started_as: Option<StartedAs>,
    /// Where a server of a suite keeps its files.
    #[serde(rename = "data-folder")]
    pub(super) data_folder: Option<String>,
    /// How the arguments of such a daemon change for a restart.
    #[serde(default, rename = "on-restart")]
    pub(super) on_restart: OnRestart,
    /// The value of `{port}` on each node.
    #[serde(default)]
    pub(super) ports: Vec<u16>,
    /// The image in which the daemon runs. The next four keys override the image's settings.
    pub(super) image: Option<Spanned<String>>,
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) user: Option<String>,
    pub(super) folder: Option<String>,
    #[serde(rename = "stop-signal")]
    pub(super) stop_signal: Option<String>,
    /// The paths of the image that are stored on the node's disk, in addition to the image's volumes.
    #[serde(default)]
    pub(super) data: Vec<String>,
    /// The folders of the image that are empty at each start.
    #[serde(default)]
    pub(super) tmpfs: Vec<String>,
    /// Whether the daemon is a child of its container's process 1.
    #[serde(default)]
    pub(super) init: bool,
    /// Files that are added to the image.
    #[serde(default)]
    pub(super) file: Vec<File>,
    /// Environment variables.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// Further variables, by the first version of the system that gets them.
    #[serde(default, rename = "environment-since")]
    pub(super) environment_since: BTreeMap<super::versions::Bound, BTreeMap<String, String>>,
    /// Texts in its log that mean that this node leads.
    #[serde(default)]
    pub leader: Vec<String>,
    /// Texts that show a broadcast. Each key from here to `subscribed` lists the texts for the event of its name.
    #[serde(default)]
    pub(super) broadcast: Vec<String>,
    #[serde(default)]
    pub(super) deliver: Vec<String>,
    #[serde(default)]
    pub(super) vote: Vec<String>,
    #[serde(default)]
    pub(super) follows: Vec<String>,
    #[serde(default, rename = "steps-down")]
    pub(super) steps_down: Vec<String>,
    #[serde(default)]
    pub(super) installed: Vec<String>,
    #[serde(default)]
    pub(super) state: Vec<String>,
    #[serde(default)]
    pub(super) start: Vec<String>,
    #[serde(default)]
    pub(super) term: Vec<String>,
    #[serde(default)]
    pub(super) session: Vec<String>,
    #[serde(default)]
    pub(super) acknowledged: Vec<String>,
    #[serde(default)]
    pub(super) refused: Vec<String>,
    #[serde(default)]
    pub(super) abandoned: Vec<String>,
    #[serde(default)]
    pub(super) works: Vec<String>,
    #[serde(default)]
    pub(super) subscribed: Vec<String>,
    /// When the daemon writes a line. At once means that it logs a send before it sends.
    pub(crate) flushed: Option<Flushed>,
    /// Whether the daemon acknowledges a message before it logs the delivery.
    #[serde(rename = "acknowledges-first")]
    pub(crate) acknowledges_first: Option<bool>,
    /// The command that publishes the message `{id}` to `{group}`, once the system has settled.
    #[serde(default)]
    pub(crate) probe: Vec<String>,
    /// Texts in which the daemon states the name that logs use for this node.
    #[serde(default)]
    pub(super) identity: Vec<String>,
    /// A file that the daemon logs to, in addition to stdout and stderr.
    #[serde(rename = "log-file")]
    pub(super) log_file: Option<Spanned<String>>,
    /// The texts in its log that show each named event.
    #[serde(default)]
    pub(crate) events: BTreeMap<Spanned<String>, Vec<String>>,
    /// Further texts whose lines help to explain a violation.
    #[serde(default)]
    pub(crate) notable: Vec<String>,
    /// Texts that must never be in its log.
    #[serde(default)]
    pub(super) forbidden: Vec<Spanned<String>>,
    /// Texts whose lines are exempt from `forbidden`.
    #[serde(default)]
    pub(super) allowed: Vec<Spanned<String>>,
    /// The exits after which the daemon is started again.
    pub(super) restart: Option<super::restart::Restart>,
    /// Further arguments on a node that has joined the running cluster.
    #[serde(default)]
    pub(crate) joined: Vec<String>,
    /// The name of the role whose nodes run the daemon.
    #[serde(skip, default = "top")]
    pub(crate) role: String,
}

impl Process {
    /// The daemon's log patterns, each with the key that lists it.
    pub(crate) fn texts(&self) -> Vec<(PatternKey, &str)> {
        // The order must match `PatternKey::ALL`.
        let lists = [
            &self.broadcast,
            &self.deliver,
            &self.leader,
            &self.vote,
            &self.follows,
            &self.steps_down,
            &self.identity,
            &self.installed,
            &self.state,
            &self.start,
            &self.term,
            &self.session,
            &self.acknowledged,
            &self.refused,
            &self.abandoned,
            &self.works,
            &self.subscribed,
        ];
        PatternKey::ALL
            .into_iter()
            .zip(lists)
            .flat_map(|(key, texts)| texts.iter().map(move |text| (key, &**text)))
            .collect()
    }

    pub(crate) fn has_pattern(&self, key: PatternKey) -> bool {
        self.texts().iter().any(|(text_key, _)| *text_key == key)
    }

    /// Whether the daemon logs sends, and neither deliveries nor elections.
    pub(super) fn only_sends(&self) -> bool {
        use PatternKey::{Abandoned, Acknowledged, Broadcast, Identity, Refused, Start};
        self.has_pattern(Broadcast)
            && self
                .texts()
                .iter()
                .all(|(key, _)| [Broadcast, Acknowledged, Refused, Abandoned, Start, Identity].contains(key))
    }

    /// Whether the daemon logs to a file on its node's disk.
    pub(crate) fn has_log_file(&self) -> bool {
        self.log_file.is_some()
    }

    /// Why `flushed`, `acknowledges-first` or `probe` can't work with the daemon's patterns: the key, and the reason.
    fn misused_key(&self, naming: Naming) -> Option<(&'static str, &'static str)> {
        if self.flushed.is_some() && self.texts().is_empty() {
            return Some(("flushed", "`flushed` is about the lines of events, but this process has no pattern"));
        }
        if self.acknowledges_first.is_some() && !self.has_pattern(PatternKey::Deliver) {
            return Some(("acknowledges-first", "`acknowledges-first` belongs to a process with a `deliver` pattern"));
        }

        let why = if self.probe.is_empty() {
            return None;
        } else if !self.has_pattern(PatternKey::Broadcast) && !self.has_pattern(PatternKey::Deliver) {
            "`probe` belongs to a process with a `broadcast` or `deliver` pattern"
        } else if naming.has_numbers || !naming.has_broadcasts {
            "`probe` needs <id> in the `broadcast` and `deliver` patterns"
        } else if !self.probe.iter().any(|word| word.contains("{id}")) {
            "`probe` must publish the message {id}"
        } else if naming.has_groups != self.probe.iter().any(|word| word.contains("{group}")) {
            "`probe` needs {group} if, and only if, the patterns have <group>"
        } else {
            return None;
        };
        Some(("probe", why))
    }

    /// The values of the daemon's environment variables, for any version.
    pub(super) fn variables(&self) -> impl Iterator<Item = &String> {
        self.environment.values().chain(self.environment_since.values().flat_map(BTreeMap::values))
    }

    /// Whether the order of the daemon's log lines matters. If so, its stdout and its stderr need a log each.
    pub(super) fn has_ordered_events(&self) -> bool {
        self.texts().iter().any(|(key, _)| *key != PatternKey::Leader)
    }

    /// The path of the daemon's `log-file`, relative to the node's data directory.
    pub(super) fn log_path(&self, placeholders: &Placeholders) -> Option<PathBuf> {
        let spelling = self.log_file.as_ref()?.get_ref();
        let path = PathBuf::from(placeholders.fill(spelling.strip_prefix("{data}/").unwrap_or(spelling)));
        match path.strip_prefix("/") {
            // An absolute path is in a volume of the image. Volumes are stored under the daemon's name.
            Ok(in_image) => Some(Path::new(&self.name).join(in_image)),
            Err(_) => Some(path.clone()),
        }
    }

    /// Checks that `log-file` names a file on the node's disk.
    fn check_log_file(&self) -> Result<(), Mistake> {
        let Some(file) = &self.log_file else { return Ok(()) };
        let path = file.get_ref();
        let is_outside = path.starts_with('/') && self.image.is_none()
            || path.starts_with("{here}")
            || Path::new(path).components().any(|part| part == Component::ParentDir);
        if is_outside || Path::new(path).file_name().is_none() {
            return Err(Mistake::at(file, "the log file must be under {data}, or in a volume of the daemon's image"));
        }
        Ok(())
    }
}

impl Description {
    /// The log patterns of all daemons, each with the key that lists it.
    pub(crate) fn texts(&self) -> Vec<(PatternKey, &str)> {
        self.process.iter().flat_map(Process::texts).collect()
    }

    /// Whether some daemon has a log pattern with this key.
    pub(super) fn has_pattern(&self, key: &str) -> bool {
        self.texts().iter().any(|(text_key, _)| text_key.name() == key)
    }

    /// Whether a run stops the daemons at its end, to read what they log while they shut down.
    pub(super) fn reads_logs_to_the_end(&self) -> bool {
        // The servers of a suite have ended by then.
        if self.has_suite() {
            return false;
        }

        // Without an adapter or tests, the logs are all that can be checked.
        let has_only_logs = self.adapters().next().is_none() && (!self.has_tests() || self.script.is_some());
        self.process.iter().any(|daemon| {
            let logs_leader = !daemon.leader.is_empty();
            daemon.has_ordered_events() || (logs_leader && (has_only_logs || daemon.log_file.is_some()))
        })
    }

    /// Validates the log patterns and log files of all daemons. Mistakes are located in `source`, the description's
    /// text.
    pub(super) fn check_patterns(&self, source: &str) -> Result<(), Mistake> {
        let texts = self.texts();
        let naming = Naming::of(&texts).map_err(|(position, why)| {
            // Point at the text itself if the source has it verbatim, and otherwise at its key.
            let (key, text) = texts[position];
            let is_verbatim = source.contains(text) && !text.trim().is_empty();
            let pattern = if is_verbatim { escape(text) } else { format!(r"{}\s*=", key.name()) };
            mistake_near(source, &pattern, why)
        })?;
        if let Some((key, why)) = self.process.iter().find_map(|daemon| daemon.misused_key(naming)) {
            return Err(mistake_near(source, &format!(r"{key}\s*="), why.to_owned()));
        }
        self.process.iter().try_for_each(Process::check_log_file)
    }
}

impl Roles for Description {
    fn messaging_of(&self, nodes: &[String]) -> Messaging {
        self.messaging(nodes)
    }

    /// Whether a pattern belongs only to other roles than that of `node`, and so must not be applied to its log.
    fn excludes(&self, node: &str, key: PatternKey, pattern: &str) -> bool {
        // A file that is not named after a node may be the log of any role.
        let number = node.trim_start_matches(node.trim_end_matches(|c: char| c.is_ascii_digit())).parse();
        let Ok(number) = number else { return false };
        let Some(role) = self.roles.iter().find(|role| role.node(number) == node) else { return false };

        let is_in_role = self.processes_of(role).any(|(_, daemon)| daemon.texts().contains(&(key, pattern)));
        !is_in_role && self.texts().contains(&(key, pattern))
    }
}

impl RealSystem {
    /// The collector for the events in the logs of these nodes; `None` if a run needs none.
    pub(crate) fn event_logs(&self, names: &[String]) -> Option<EventLogs> {
        let description = &self.description;
        if !description.reads_logs_to_the_end() {
            return None;
        }

        let naming = Naming::of(&description.texts()).expect("the description was checked");
        let mut logs = EventLogs::new(names, naming, description.settled);
        logs.subscriptions = description.subscriptions;
        let acknowledging = names.iter().filter(|name| self.has_pattern_on(name, PatternKey::Acknowledged));
        logs.expect_acknowledgements(&Vec::from_iter(acknowledging.cloned()));

        // Register the names by which logs may refer to each node. A bare number is ambiguous, because each role counts
        // from 1. A later alias replaces an earlier one, so the keys are reversed: a number then means a node that logs
        // broadcasts, or else one that has any pattern.
        for key in PatternKey::ALL.into_iter().rev() {
            for node in (0..names.len()).filter(|node| self.has_pattern_on(&names[*node], key)) {
                logs.alias(node, &self.number(names, node).to_string());
            }
        }
        for node in 0..names.len() {
            for host in self.hosts_of(names, node) {
                logs.alias(node, host);
            }
            logs.alias(node, &address(node).to_string());
            logs.alias(node, &address6(node).to_string());
        }
        Some(logs)
    }

    /// Whether some daemon on this node has a log pattern with this key.
    pub(crate) fn has_pattern_on(&self, node: &str, key: PatternKey) -> bool {
        let mut daemons = self.description.processes_of(self.role(node));
        daemons.any(|(_, daemon)| daemon.has_pattern(key))
    }
}
