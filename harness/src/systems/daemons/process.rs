//! A daemon of a description, `[[process]]`, and the texts that show events in its log.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use regex_lite::escape;
use serde::Deserialize;
use toml::Spanned;

use super::description::{File, top};
use super::mistakes::near;
use super::placeholders::Words;
use super::{Description, Real};
use crate::config::diagnostic::Mistake;
use crate::store::event_logs::EventLogs;
use crate::store::event_logs::texts::{Key, Naming};
use crate::testbed::machines::{address, address6};

/// A daemon.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Process {
    /// Its name in logs.
    pub name: String,
    /// The program and its arguments. With an image, it replaces that image's command.
    #[serde(default)]
    pub command: Vec<String>,
    /// The image in which it runs, and what differs from that image's settings.
    pub(super) image: Option<Spanned<String>>,
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) user: Option<String>,
    pub(super) folder: Option<String>,
    #[serde(rename = "stop-signal")]
    pub(super) stop_signal: Option<String>,
    /// The paths of the image that lie on the node's disk, beside its volumes.
    #[serde(default)]
    pub(super) data: Vec<String>,
    /// The folders of the image that are empty at each start.
    #[serde(default)]
    pub(super) tmpfs: Vec<String>,
    /// Whether it is a child of its container's process 1.
    #[serde(default)]
    pub(super) init: bool,
    /// The files that it finds in the image.
    #[serde(default)]
    pub(super) file: Vec<File>,
    /// Environment variables.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// Texts in its log that mean that this node leads.
    #[serde(default)]
    pub leader: Vec<String>,
    /// The texts of its other events.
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
    /// Texts in which it says what logs call this node.
    #[serde(default)]
    pub(super) identity: Vec<String>,
    /// A file that it logs to, beside stdout and stderr.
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
    /// Texts whose lines are exceptions to that.
    #[serde(default)]
    pub(super) allowed: Vec<Spanned<String>>,
    /// After which exits it is started again.
    pub(super) restart: Option<super::restart::Restart>,
    /// Further arguments on a node that has joined the running cluster.
    #[serde(default)]
    pub(crate) joined: Vec<String>,
    #[serde(skip, default = "top")]
    pub(crate) role: String,
}

impl Process {
    pub(crate) fn texts(&self) -> Vec<(Key, &str)> {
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
        ];
        Key::ALL.into_iter().zip(lists).flat_map(|(key, texts)| texts.iter().map(move |text| (key, &**text))).collect()
    }

    /// Whether the order of its lines matters. Then its stdout and its stderr need a log each.
    pub(super) fn has_ordered_events(&self) -> bool {
        self.texts().iter().any(|(key, _)| *key != Key::Leader)
    }

    /// Where its own log file is below the data directory. The volumes of an image lie there under the daemon's name.
    pub(super) fn log_path(&self, words: &Words) -> Option<PathBuf> {
        let written = self.log_file.as_ref()?.get_ref();
        let path = PathBuf::from(words.fill(written.strip_prefix("{data}/").unwrap_or(written)));
        Some(path.strip_prefix("/").map_or(path.clone(), |within| Path::new(&self.name).join(within)))
    }

    fn check_log_file(&self) -> Result<(), Mistake> {
        let Some(file) = &self.log_file else { return Ok(()) };
        let path = file.get_ref();
        let is_outside = path.starts_with('/') && self.image.is_none()
            || path.starts_with("{here}")
            || Path::new(path).components().any(|part| part == Component::ParentDir);
        match is_outside || Path::new(path).file_name().is_none() {
            true => Err(Mistake::at(file, "the log file must be under {data}, or in a volume of the daemon's image")),
            false => Ok(()),
        }
    }
}

impl Description {
    /// The texts of all its daemons.
    pub(crate) fn texts(&self) -> Vec<(Key, &str)> {
        self.process.iter().flat_map(Process::texts).collect()
    }

    /// Whether some daemon has a text with this key.
    pub(super) fn has_text(&self, key: &str) -> bool {
        self.texts().iter().any(|(its, _)| its.name() == key)
    }

    /// Whether a run stops its daemons in the end, to read what they write then.
    pub(super) fn reads_logs_to_the_end(&self) -> bool {
        let has_only_logs = self.adapters().next().is_none() && (!self.has_tests() || self.script.is_some());
        self.process
            .iter()
            .any(|of| of.has_ordered_events() || !of.leader.is_empty() && (has_only_logs || of.log_file.is_some()))
    }

    pub(super) fn check_texts(&self, source: &str) -> Result<(), Mistake> {
        let texts = self.texts();
        let place = |(key, text): (Key, &str)| {
            if source.contains(text) && !text.trim().is_empty() { escape(text) } else { format!(r"{}\s*=", key.name()) }
        };
        Naming::of(&texts).map_err(|(at, why)| near(source, &place(texts[at]), why))?;
        self.process.iter().try_for_each(Process::check_log_file)
    }
}

impl Real {
    /// What collects the events in the logs of these nodes, if a run has to.
    pub(crate) fn event_logs(&self, names: &[String]) -> Option<EventLogs> {
        let description = Some(&self.description).filter(|of| of.reads_logs_to_the_end())?;
        let naming = Naming::of(&description.texts()).expect("the description was checked");
        let mut logs = EventLogs::new(names, naming, description.settled);
        // Each role counts from 1. A number means a node that broadcasts, or else one that has any texts.
        for key in Key::ALL.into_iter().rev() {
            for node in (0..names.len()).filter(|node| self.has_text_on(&names[*node], key)) {
                logs.alias(node, &self.number(names, node).to_string());
            }
        }
        for node in 0..names.len() {
            let addresses = [address(node).to_string(), address6(node).to_string()];
            self.hosts_of(names, node)
                .chain(addresses.iter().map(String::as_str))
                .for_each(|name| logs.alias(node, name));
        }
        Some(logs)
    }

    pub(crate) fn has_text_on(&self, node: &str, key: Key) -> bool {
        self.description.processes_of(self.role(node)).any(|(_, of)| of.texts().iter().any(|(its, _)| *its == key))
    }
}
