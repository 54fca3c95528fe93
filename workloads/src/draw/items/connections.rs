//! The items that break each kind of connection. They need no recording, and kill no node:
//! a restart would reset the client's state, which is what they test.

use super::script::Script;
use super::situations::{Situation, State};
use super::{Item, ItemPlanner, Task};
use crate::draw::breaks::{Breakage, Connection, Shape};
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
/// The same in the first try on a slow link. A long loss fills a client's window, and a short one leaves room for new messages.
const LOSS_ON_SLOW_LINK: u64 = 25;
/// The time with requests before the first fault, in percent of the patience.
const LEAD: u64 = 20;

impl Item {
    /// Whether it is one of the first breaks of a client under test, which a search tries before anything else.
    pub fn is_early(&self) -> bool {
        self.is_of_connection() && self.rank <= EARLY
    }
}

impl ItemPlanner {
    /// Tells the planner which connections the system's nodes have opened in earlier runs.
    pub fn set_connections(&mut self, connections: Vec<ConnectionKind>) {
        self.setting.features.connections = connections;
    }

    pub(super) fn connection_items(&self) -> Vec<Item> {
        // Until a run has ended, the description says whom the clients call.
        let is_guess = !self.has_first_start && self.setting.features.connections.is_empty();
        let kinds = if is_guess { self.setting.likely_connections() } else { self.setting.observed_connections() };
        let items = kinds.iter().filter_map(|kind| self.items_of_connection(kind)).flatten();
        items.filter(|item| !is_guess || item.is_early()).collect()
    }

    fn items_of_connection(&self, kind: &ConnectionKind) -> Option<Vec<Item>> {
        let roles = &self.setting.features.roles;
        let position = roles.iter().position(|role| role.name == kind.client)?;
        let role = &roles[position];
        let penalty = match role.is_server() {
            _ if kind.client == kind.server || !role.is_under_test() => NO_CLIENT_UNDER_TEST,
            true => BETWEEN_SERVERS,
            false => 0,
        };

        // A leader has the most to lose with its connection.
        let place = Situation::plain(position, if role.leader { State::Leads } else { State::Follows });
        let connection = Connection::new(&self.setting, &self.targets, kind, &place.victim(&role.nodes))?;
        // Without its port, an item keeps its name when a run has shown the connection.
        let port =
            kind.port.filter(|_| self.setting.has_sibling(kind)).map_or(String::new(), |port| format!(":{port}"));
        let situation = match self.setting.has_roles() {
            true => format!("{}: is connected to {}{port}", kind.client, kind.server),
            false => format!("is connected to its peers{port}"),
        };

        let shapes = Shape::ALL.into_iter().filter(|shape| connection.permits(*shape));
        let item = |(rank, shape): (u32, Shape)| {
            let task = Task::Break(connection.clone(), shape);
            Item::new(situation.clone(), shape.name(), shape.in_words(), penalty + rank / 2, place.clone(), task)
        };
        Some((0..).zip(shapes).map(item).collect())
    }
}

impl Script<'_> {
    /// Writes the plan of such an item.
    pub fn play_break(&mut self, connection: &Connection, shape: Shape) -> Breakage {
        self.open();
        // A client counts as ready long before it has connected.
        self.wait(connection.connected(), None);
        let begin_us = self.now_us;
        let loss = match (self.round, shape) {
            (0, Shape::TwiceOnSlowLink(_)) => LOSS_ON_SLOW_LINK,
            (0, _) => LOSS,
            _ => self.draft.log_uniform(LATER_LOSS.0, LATER_LOSS.1),
        };
        let breakage = self.draft.add_breakage(connection, shape, begin_us + self.draft.percent(LEAD), loss);

        // Requests at all nodes make traffic in both directions.
        let serving = self.planner.setting.serving();
        let lasts_us = breakage.time.end - begin_us;
        let count = lasts_us.saturating_mul(self.draft.options.rate.into()) / 1_000_000;
        self.send(&serving, count.max(1), Some(lasts_us), false);
        // Small and large messages often take different paths through a client.
        let has_large_values = matches!(shape, Shape::TwiceOnSlowLink(_)) != (self.round % 2 == 1);
        if has_large_values && self.draft.setting.features.large_values {
            self.draft.scenery.large.push(begin_us..self.now_us);
        }

        self.wait(Condition::Answered(serving), None);
        breakage
    }
}
