//! The table `[replicas]`: the command that prints a node's own copy, for `replicas-agree`
//! (`harness/docs/replicas.md`).

use std::collections::BTreeMap;

use serde::Deserialize;
use temblor_checkers::copies::PROPERTY;
use temblor_workloads::plan::Plan;
use toml::Spanned;

use super::containers::Within;
use super::roles::{TOP, some_duration};
use super::{Description, RealSystem};
use crate::config::diagnostic::Mistake;
use crate::testbed::machines::address;

/// How long the command may take by default, in us.
const LIMIT_US: u64 = 10_000_000;
/// The bounds of `within` and `limit`, in us.
const TIMES_US: std::ops::RangeInclusive<u64> = 100_000..=86_400_000_000;

/// A table `[replicas]` or `[role.NAME.replicas]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Replicas {
    pub command: Spanned<Vec<String>>,
    /// The daemon in whose container the command runs.
    #[serde(rename = "in")]
    pub container: Within,
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// The time to agree, in us; by default the time to settle.
    #[serde(default, deserialize_with = "some_duration")]
    within: Option<u64>,
    /// How long the command may take, in us.
    #[serde(default, deserialize_with = "some_duration")]
    limit: Option<u64>,
    /// The roles on whose nodes the command runs.
    #[serde(default)]
    pub roles: Vec<Spanned<String>>,
}

/// The settings with which the conductor compares the replicas of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaLayout {
    /// The nodes of each `[replicas]` table. A run without any compares nothing.
    pub groups: Vec<ReplicaGroup>,
    pub within_us: u64,
    /// The name of each node, by its address and its host names. A system may know its members by those.
    pub aliases: BTreeMap<String, String>,
}

/// The nodes that run one command.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaGroup {
    pub nodes: Vec<usize>,
    /// The prefix for the names of the data's parts that list no members, so that they differ from those of other
    /// groups.
    pub prefix: String,
    pub limit_us: u64,
}

impl Replicas {
    pub(crate) fn has_role(&self, role: &str) -> bool {
        self.roles.iter().any(|name| name.get_ref() == role)
    }
}

impl Description {
    /// Adds the table of a role.
    pub(super) fn add_replicas(&mut self, role: &str, mut table: Replicas) {
        table.roles.insert(0, Spanned::new(table.command.span(), role.to_owned()));
        self.replica_tables.push(table);
    }

    /// Adds the table at the top level. Without `roles`, it is for the top-level nodes, or else for the only role with
    /// daemons.
    pub(super) fn gather_replicas(&mut self) -> Result<(), Mistake> {
        let Some(table) = self.replicas.take() else { return Ok(()) };
        if !table.roles.is_empty() {
            self.replica_tables.push(table);
            return Ok(());
        }
        let main = self.roles[0].name.clone();
        let servers = self.roles.iter().filter(|role| self.processes_of(role).next().is_some());
        if main != TOP && servers.count() > 1 {
            let advice = format!("set roles = [\"{main}\"], or write [role.{main}.replicas]");
            return Err(Mistake::at(&table.command, format!("several roles could be the replicas; {advice}")));
        }
        self.add_replicas(&main, table);
        Ok(())
    }

    pub(super) fn check_replicas(&self) -> Result<(), Mistake> {
        let mut roles_with_table = Vec::new();
        for table in &self.replica_tables {
            if table.command.get_ref().first().is_none_or(String::is_empty) {
                return Err(Mistake::at(&table.command, "the command that prints a node's copy is empty"));
            }
            if table.within.iter().chain(&table.limit).any(|us| !TIMES_US.contains(us)) {
                return Err(Mistake::at(&table.command, "`within` and `limit` must be between 100ms and 24h"));
            }
            for role in &table.roles {
                let position = self.find_role(role.get_ref()).map_err(|message| Mistake::at(role, message))?;
                if roles_with_table.contains(&position) {
                    return Err(Mistake::at(role, format!("the role {role} has two commands that print its copies")));
                }
                roles_with_table.push(position);
            }
        }
        match self.promises.values().flatten().find(|name| name.get_ref() == PROPERTY) {
            Some(promise) if self.replica_tables.is_empty() => Err(Mistake::at(
                promise,
                format!("{PROPERTY} needs [replicas], with a command that prints a node's copy"),
            )),
            _ => Ok(()),
        }
    }

    /// The table for the nodes of a role, if it has one.
    pub(super) fn replicas_of(&self, role: &str) -> Option<&Replicas> {
        self.replica_tables.iter().find(|table| table.has_role(role))
    }

    /// Whether runs promise that replicas agree. A script may change a single node on purpose.
    pub(crate) fn has_replicas(&self) -> bool {
        !self.replica_tables.is_empty() && self.script.is_none()
    }

    /// How long the replicas may take to agree, in us, in a run whose settle time is `settle_us`. If that is longer
    /// than the description's, `within` grows by the same factor.
    pub(crate) fn agreement_us(&self, settle_us: u64) -> u64 {
        let default_settle_us = self.model.settle.max(1);
        let scaled =
            |us: u64| u128::from(us) * u128::from(settle_us.max(default_settle_us)) / u128::from(default_settle_us);
        let time_of_table =
            |table: &Replicas| table.within.map_or(settle_us, |us| scaled(us).min(u128::from(*TIMES_US.end())) as u64);
        self.replica_tables.iter().map(time_of_table).max().unwrap_or(0)
    }
}

impl RealSystem {
    /// Whether a run of this plan compares replicas. It needs at least two, and an exploration has no time for it.
    pub(crate) fn compares_replicas(&self, plan: &Plan) -> bool {
        let is_replica = |node: &&String| self.description.replicas_of(&self.role(node).name).is_some();
        self.description.has_replicas()
            && !plan.surroundings.closed_loop
            && plan.nodes.iter().filter(is_replica).count() >= 2
    }

    /// The replicas in a run of this plan, with this time to settle.
    pub(crate) fn replica_layout(&self, plan: &Plan, settle_us: u64) -> ReplicaLayout {
        if !self.compares_replicas(plan) {
            return ReplicaLayout::default();
        }
        let tables = &self.description.replica_tables;
        let group = |table: &Replicas| ReplicaGroup {
            nodes: (0..plan.nodes.len()).filter(|node| table.has_role(&self.role(&plan.nodes[*node]).name)).collect(),
            prefix: if tables.len() > 1 { format!("{}/", table.roles[0]) } else { String::new() },
            limit_us: table.limit.unwrap_or(LIMIT_US),
        };
        let mut aliases = BTreeMap::new();
        for (node, name) in plan.nodes.iter().enumerate() {
            let hosts = self.hosts_of(&plan.nodes, node).map(str::to_owned);
            for alias in hosts.chain([address(node).to_string()]).filter(|alias| !plan.nodes.contains(alias)) {
                aliases.entry(alias).or_insert_with(|| name.clone());
            }
        }
        let within_us = self.description.agreement_us(settle_us);
        ReplicaLayout { groups: tables.iter().map(group).collect(), within_us, aliases }
    }
}
