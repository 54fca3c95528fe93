//! Lists and plans the items that break each kind of connection. They need no recording. They also kill no node,
//! because a restart would reset the client's state, which is what they test.
//!
//! The worklist gets the items from `connection_items`, and `add_break_episode` writes the plan of one. A higher rank
//! runs later.

use super::script::{RequestMix, Script};
use super::situations::{Situation, State};
use super::{Item, ItemPlanner, Task};
use crate::draw::breaks::{AddedBreak, BreakPattern, Connection};
use crate::plan::Condition;
use crate::setting::ConnectionKind;

/// The penalty for connections among the peers of a cluster, which every partition breaks, and for those of adapters.
const NO_CLIENT_UNDER_TEST: u32 = 22;
/// The penalty for the connections of one server to another, which compete with the items about their disks.
const BETWEEN_SERVERS: u32 = 8;
/// The highest rank of the items that come before all others.
const EARLY: u32 = 3;
/// How long a break loses packets, in percent of the patience: in the first try, and in later ones.
const LOSS: u64 = 80;
const LATER_LOSS: (u64, u64) = (20, 250);
/// How long the first try on a slow link loses packets. A long loss fills a client's window, and a short one leaves
/// room for new messages.
const LOSS_ON_SLOW_LINK: u64 = 25;
/// The time with requests before the first fault, in percent of the patience.
const LEAD: u64 = 20;

impl Item {
    /// Whether the item is one of the first breaks of a client under test, which a search tries before anything else.
    pub fn is_early(&self) -> bool {
        self.is_of_connection() && self.rank <= EARLY
    }
}

impl ItemPlanner {
    /// Sets the connections that the system's nodes have opened in earlier runs.
    pub fn set_connections(&mut self, connections: Vec<ConnectionKind>) {
        self.setting.connections = connections;
    }

    pub(super) fn connection_items(&self) -> Vec<Item> {
        // Until a run has shown the connections, they are guessed from the description.
        let is_guess = !self.has_first_start && self.setting.connections.is_empty();
        let kinds = if is_guess { self.setting.likely_connections() } else { self.setting.observed_connections() };
        let items = kinds.iter().filter_map(|kind| self.items_of_connection(kind)).flatten();
        items.filter(|item| !is_guess || item.is_early()).collect()
    }

    fn items_of_connection(&self, kind: &ConnectionKind) -> Option<Vec<Item>> {
        let roles = &self.setting.roles;
        let role_index = roles.iter().position(|role| role.name == kind.client)?;
        let role = &roles[role_index];
        let penalty = match role.is_server() {
            _ if kind.client == kind.server || !role.is_under_test() => NO_CLIENT_UNDER_TEST,
            true => BETWEEN_SERVERS,
            false => 0,
        };

        // Prefer the leader as the client, because it has the most to lose with its connection.
        let client_situation = Situation::plain(role_index, if role.leader { State::Leads } else { State::Follows });
        let connection =
            Connection::new(&self.setting, &self.allowed_faults, kind, &client_situation.victim(&role.nodes))?;
        // The name has the port only if that is ambiguous. So a guessed item keeps its name once a run has shown the
        // connection.
        let port = kind
            .port
            .filter(|_| self.setting.has_other_connection_kind(kind))
            .map_or(String::new(), |port| format!(":{port}"));
        let situation = match self.setting.has_roles() {
            true => format!("{}: is connected to {}{port}", kind.client, kind.server),
            false => format!("is connected to its peers{port}"),
        };

        let patterns = BreakPattern::ALL.into_iter().filter(|pattern| connection.permits(*pattern));
        let item = |(rank, pattern): (u32, BreakPattern)| {
            let task = Task::Break(connection.clone(), pattern);
            Item::new(
                situation.clone(),
                pattern.name(),
                pattern.in_words(),
                penalty + rank / 2,
                client_situation.clone(),
                task,
            )
        };
        Some((0..).zip(patterns).map(item).collect())
    }
}

impl Script<'_> {
    /// Writes the plan of an item that breaks `connection`.
    pub(crate) fn add_break_episode(&mut self, connection: &Connection, pattern: BreakPattern) -> AddedBreak {
        self.warm_up();
        // A client counts as ready long before it has connected.
        self.wait(connection.connected(), None);
        let begin_us = self.now_us;

        // `round` counts the item's earlier tries.
        let loss = match (self.round, pattern) {
            (0, BreakPattern::TwiceOnSlowLink(_)) => LOSS_ON_SLOW_LINK,
            (0, _) => LOSS,
            _ => self.builder.rng.log_uniform(LATER_LOSS.0, LATER_LOSS.1),
        };
        let added = self.builder.add_break_pattern(
            connection,
            pattern,
            begin_us + self.builder.percent_of_patience(LEAD),
            loss,
        );

        // Requests at all nodes make traffic in both directions.
        let serving = self.planner.setting.serving_nodes();
        let lasts_us = added.time.end - begin_us;
        let count = lasts_us.saturating_mul(self.builder.options.rate.into()) / 1_000_000;
        self.send(&serving, count.max(1), Some(lasts_us), RequestMix::Usual);
        // Small and large messages often take different paths through a client.
        let has_large_values = matches!(pattern, BreakPattern::TwiceOnSlowLink(_)) != (self.round % 2 == 1);
        if has_large_values && self.builder.setting.large_values {
            self.builder.deferred.large_value_times.push(begin_us..self.now_us);
        }

        self.wait(Condition::Answered(serving), None);
        added
    }
}
