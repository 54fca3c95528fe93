//! The optional keys of a description that shape its plans: the request rate, the adapter's abilities, actions, events
//! and disks. This file checks these keys, and sums them up for the planner as a [`Setting`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer};
use temblor_checkers::applied::INSTALLED;
use temblor_workloads::faults::{FAULTS, find};
use temblor_workloads::plan::{EVENTS, Profile};
use temblor_workloads::setting::{Action, Role, Setting};
use temblor_workloads::workloads;
use toml::{Spanned, Value};

use super::Description;
use super::mistakes::mistake_near;
use super::upgrades::Downgrade;
use crate::config::diagnostic::Mistake;
use crate::config::options::deserialize_profile;
use crate::host::size::parse_size;
use crate::host::text::suggested;

/// The most requests a second, as for `--rate`.
const RATE_MAX: u32 = 100_000;
/// The longest name of an action or an event, in bytes.
const NAME_MAX: usize = 64;
/// The prefix of the placeholders for an action's other node, such as `{peer.name}`.
const PEER: &str = "{peer.";

/// The key `rate`: the default number of requests a second.
#[derive(Clone, Debug)]
pub(crate) enum Rate {
    /// One rate for every workload.
    All(u32),
    /// A rate for each of the named workloads.
    ByWorkload(BTreeMap<String, u32>),
}

/// The table `[disk]`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Disk {
    #[serde(deserialize_with = "deserialize_profile")]
    pub profile: Profile,
    /// The most memory for the files of one node, in bytes.
    #[serde(deserialize_with = "limit")]
    pub limit: Option<u64>,
}

impl Default for Disk {
    fn default() -> Self {
        Self { profile: Profile::USUAL, limit: None }
    }
}

/// An optional ability of an adapter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Support {
    Delete,
    LargeValues,
    /// The adapter can broadcast a long text in place of a number.
    LargePayloads,
    Renew,
    Update,
    /// The adapter takes an element that its set already has.
    RepeatedElements,
    /// The adapter reports leaders.
    Leader,
    /// The adapter reports installed snapshots.
    Installed,
}

/// The requests a second for a slow store.
const SLOW_RATE: u32 = 5;

impl Description {
    /// The default rate of a workload, if it has one.
    pub(crate) fn rate_of(&self, workload: &str) -> Option<u32> {
        let stated = self.rate.as_ref().and_then(|rate| match rate.get_ref() {
            Rate::All(rate) => Some(*rate),
            Rate::ByWorkload(rates) => rates.get(workload).copied(),
        });
        if stated.is_none() && self.is_slow(workload) {
            return Some(SLOW_RATE);
        }
        stated
    }

    /// The part of a cluster's setting that only a description declares. An adapter's ability counts only if all
    /// adapters have it.
    pub(crate) fn setting(&self, nodes: &[String]) -> Setting {
        let supports = |ability| self.adapters().all(|adapter| adapter.supports.contains(&ability));
        let mut unavailable = Vec::new();
        // temblor can't shut down the server of a suite without the suite's knowledge.
        if self.has_suite() {
            unavailable.extend(find("shutdown").map(|fault| fault.class.to_owned()));
        }

        Setting {
            deletes: supports(Support::Delete),
            large_values: supports(Support::LargeValues),
            renewals: supports(Support::Renew),
            repeats_elements: supports(Support::RepeatedElements),
            updates: supports(Support::Update),
            actions: self.actions(),
            events: self.event_names(),
            survives: self.survives.iter().map(|name| name.get_ref().clone()).collect(),
            unavailable,
            roles: self.role_settings(nodes),
            downgrades: self.can_downgrade(),
            fixed_primary: self.fixed_primary,
            lease_ms: self.lease_ms(),
            patience_us: Some(self.model.patience),
            ..Setting::default()
        }
    }

    /// The system's actions, each once. Several roles may have the same one.
    pub(crate) fn actions(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        for action in &self.action {
            let action = Action::new(action.name.get_ref(), action.on);
            if !actions.contains(&action) {
                actions.push(action);
            }
        }
        actions
    }

    /// The names of the events that the system's logs show, sorted.
    pub(crate) fn event_names(&self) -> Vec<String> {
        let events: BTreeSet<String> = self.roles.iter().flat_map(|role| self.events_of(role)).collect();
        events.into_iter().collect()
    }

    /// Whether an upgraded node can go back to the old version.
    pub(crate) fn can_downgrade(&self) -> bool {
        self.upgrade.downgrade != Downgrade::Never
    }

    /// The lease of the system's locks, if the description names one.
    pub(crate) fn lease_ms(&self) -> Option<u64> {
        self.lock.map(|lock| lock.lease)
    }

    /// Whether all adapters can broadcast and deliver long texts.
    pub(crate) fn has_large_payloads(&self) -> bool {
        self.adapters().all(|adapter| adapter.supports.contains(&Support::LargePayloads))
    }

    /// Whether a run learns who leads the nodes of a role, from their logs or from their adapter.
    pub(super) fn knows_leader(&self, role: &super::Role) -> bool {
        // If a promise is about leaders and no log pattern finds them, only the adapter can report them.
        let is_promised = !self.has_pattern("leader") && self.promises_about("leader");
        let is_reported =
            role.adapter.as_ref().is_some_and(|adapter| is_promised || adapter.supports.contains(&Support::Leader));
        is_reported || self.processes_of(role).any(|(_, process)| !process.leader.is_empty())
    }

    /// The events of a role that faults can wait for.
    pub(super) fn events_of(&self, role: &super::Role) -> BTreeSet<String> {
        let processes = || self.processes_of(role).map(|(_, process)| process);
        let mut events: BTreeSet<String> =
            processes().flat_map(|process| process.events.keys()).map(|name| name.get_ref().clone()).collect();
        events.extend(role.adapter.iter().flat_map(|adapter| adapter.events.keys()).map(|name| name.get_ref().clone()));
        if processes().any(|process| !process.installed.is_empty())
            || role.adapter.iter().any(|adapter| adapter.supports.contains(&Support::Installed))
        {
            events.insert(INSTALLED.to_owned());
        }
        events
    }

    /// Checks that each entry of `survives` is a disk or clock fault, or a class of them.
    fn check_survives(&self) -> Result<(), Mistake> {
        let faults = FAULTS.iter().filter(|fault| fault.is_disk_or_clock_fault());
        let known: BTreeSet<&str> = faults.flat_map(|fault| [fault.name, fault.class]).collect();
        let Some(claim) = self.survives.iter().find(|claim| !known.contains(claim.get_ref().as_str())) else {
            return Ok(());
        };
        let name = claim.get_ref();
        let known = Vec::from_iter(known);
        let suggestion = suggested(name, known.iter().copied());
        Err(Mistake::at(
            claim,
            format!("{name} is not a disk or clock fault{suggestion} (known: {})", known.join(", ")),
        ))
    }

    /// Checks the optional keys. `text` is the source of the description, in which a mistake is located.
    pub(super) fn check_features(&self, text: &str) -> Result<(), Mistake> {
        self.check_peer_placeholders(text)?;
        self.check_survives()?;
        self.check_action_names_and_targets()?;
        self.check_event_names_and_texts()?;
        self.check_workloads_in_rate()
    }

    /// Rejects `{peer.…}` in the commands and files that have no peer.
    fn check_peer_placeholders(&self, text: &str) -> Result<(), Mistake> {
        let daemons = self.process.iter().flat_map(|process| &process.command);
        let files = self.file.iter().flat_map(|file| [&file.text, &file.others]);
        let adapters = self.adapters().flat_map(|adapter| &adapter.command);
        let steps = self.setup.iter().flat_map(|step| &step.command);
        let upgrades = self.upgrade.commands().flatten();
        let mut templates = daemons.chain(files).chain(adapters).chain(steps).chain(upgrades);
        let Some(template) = templates.find(|template| template.contains(PEER)) else { return Ok(()) };
        let message = "only actions and membership commands have a peer; use [each] for lists of nodes".to_owned();
        let line = template.lines().find(|line| line.contains(PEER) && text.contains(line)).unwrap_or(PEER);
        Err(mistake_near(text, &regex_lite::escape(line), message))
    }

    /// Checks that each action has a free name, and that the leader is known if the action's `on` depends on it.
    fn check_action_names_and_targets(&self) -> Result<(), Mistake> {
        // An action may use the name of an opt-in fault, because its description may be older than that fault.
        let faults = FAULTS.iter().filter(|fault| !fault.is_opt_in());
        let mut reserved_names: BTreeSet<&str> = faults.flat_map(|fault| [fault.name, fault.class]).collect();
        reserved_names.extend(["all", "none"]);
        let mut role_and_action_names = BTreeSet::new();
        for action in &self.action {
            let name = check_name(&action.name)?;
            if reserved_names.contains(name) || !role_and_action_names.insert((&action.role, name)) {
                return Err(Mistake::at(&action.name, format!("{name} is already the name of a fault or an action")));
            }
            if action.on != Role::Any
                && !self.roles.iter().any(|role| role.name == action.role && self.knows_leader(role))
            {
                let message = format!("{name} needs to know the leader, but no process has a `leader` pattern");
                return Err(Mistake::at(&action.name, message));
            }
        }
        Ok(())
    }

    fn check_event_names_and_texts(&self) -> Result<(), Mistake> {
        let adapter_events = self.adapters().flat_map(|adapter| &adapter.events);
        for (event, texts) in self.process.iter().flat_map(|process| &process.events).chain(adapter_events) {
            let name = check_name(event)?;
            if EVENTS.contains(&name) {
                return Err(Mistake::at(event, format!("{name} is a built-in event; choose another name")));
            }
            if texts.is_empty() || texts.iter().any(String::is_empty) {
                return Err(Mistake::at(event, format!("the event {name} needs a string to look for in the logs")));
            }
        }
        Ok(())
    }

    /// Checks that a table in `rate` names only workloads that exist.
    fn check_workloads_in_rate(&self) -> Result<(), Mistake> {
        let Some(rate) = &self.rate else { return Ok(()) };
        let Rate::ByWorkload(rates) = rate.get_ref() else { return Ok(()) };
        for name in rates.keys() {
            if workloads::find(name).is_none() && self.own_workload(name).is_none() {
                return Err(Mistake::at(rate, format!("unknown workload {name} in rate")));
            }
        }
        Ok(())
    }
}

/// Checks that a name is plain enough for lists on the command line and for file names, and returns it.
pub(super) fn check_name(name: &Spanned<String>) -> Result<&str, Mistake> {
    let text = name.get_ref();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if text.len() <= NAME_MAX && text.starts_with(|c: char| c.is_ascii_alphabetic()) && text.chars().all(is_plain) {
        return Ok(text);
    }
    let rule = format!("start with a letter, and use at most {NAME_MAX} letters, digits, - and _");
    Err(Mistake::at(name, format!("{text:?} is not a valid name: {rule}")))
}

/// Reads a size such as `"500MB"`, in bytes.
fn limit<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let size = String::deserialize(deserializer).ok().as_deref().and_then(parse_size);
    size.map(Some).ok_or_else(|| serde::de::Error::custom("this is not a size; write \"500MB\" or \"2GB\""))
}

impl<'de> Deserialize<'de> for Rate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = |value: &Value| -> Result<u32, D::Error> {
            let rate = value.as_integer().and_then(|rate| u32::try_from(rate).ok());
            rate.filter(|rate| (1..=RATE_MAX).contains(rate)).ok_or_else(|| {
                let advice = "write 300, or { lin-kv = 300 } for one workload";
                serde::de::Error::custom(format!("{value} is not a rate from 1 to {RATE_MAX}; {advice}"))
            })
        };
        match Value::deserialize(deserializer)? {
            Value::Table(rates) => {
                let mut by_workload = BTreeMap::new();
                for (workload, rate) in &rates {
                    by_workload.insert(workload.clone(), number(rate)?);
                }
                Ok(Self::ByWorkload(by_workload))
            }
            rate => number(&rate).map(Self::All),
        }
    }
}
