//! The ways to break a connection without a kill, which worklist items and random scenes share.
//!
//! A reset alone rarely harms anything, because a fast link is empty nearly all the time. So a break first loses the
//! packets of one direction for a while, and then resets the connection with that data unacknowledged.
//!
//! Times without `_us` are percentages of the patience.
//!
//! The entry point is `add_break_pattern`. Each of its helpers adds entries at `added.time.end`, and advances that
//! time.

use std::ops::Range;

use super::PlanBuilder;
use super::links::{links_between, partition_of};
use super::requested::targets::AllowedFault;
use crate::plan::{Aim, Condition, Direction, Kind, Link, PartitionMode, Scene, When};
use crate::setting::{ConnectionKind, Setting};

/// The length of an outage, which outlasts retries, keepalives and sessions.
const OUTAGE: u64 = 450;
/// How long a second break loses packets.
const SECOND_LOSS: u64 = 10;
/// The delay of a slow link in each direction, and its bounds in us. Polling must be able to hit one message on it.
const SLOW: u64 = 10;
const SLOW_US: (u64, u64) = (60_000, 200_000);
/// The time for a repair once the client has connected again, and the round trips that it may need on a slow link.
const REPAIR: u64 = 50;
const REPAIR_ROUND_TRIPS: u64 = 4;
/// How long a fault lasts that only has to reset connections, us. It also separates steps that must keep their order.
const INSTANT_US: u64 = 2_000;

/// What happens to a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BreakPattern {
    /// Packets vanish, or every attempt to connect is refused.
    Outage(PartitionMode),
    /// A break with data in flight: `Out` from the client, or `In` to it.
    InFlight(Direction),
    /// Another break as soon as the client has connected again.
    Twice,
    /// Two breaks on a slow link. The second comes while this message of the new connection is in flight, counted from
    /// 1. The client sends the odd ones.
    TwiceOnSlowLink(u64),
}

/// One client's connections of one kind, and the faults that the user allows on them.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub client: String,
    pub servers: Vec<String>,
    /// The servers' port, if it is known.
    port: Option<u16>,
    /// Limits a fault to these connections, if their links carry others too.
    aim: Option<Aim>,
    /// The names of the faults that the user allows on these connections.
    fault_names: Vec<&'static str>,
}

/// The entries that one [`BreakPattern`] has added to a plan.
#[derive(Debug, Default)]
pub(super) struct AddedBreak {
    /// The id of the first fault.
    pub first: u32,
    /// The ids of the faults that have to hit data in flight.
    pub needs_data: Vec<u32>,
    /// The positions of the scenes that wait for the client to connect again.
    pub reconnect_scenes: Vec<usize>,
    /// The time from the first fault until the end of the repair, us.
    pub time: Range<u64>,
}

impl BreakPattern {
    /// All patterns, the most promising first. A handshake and a subscription take two messages each.
    pub(super) const ALL: [Self; 11] = [
        Self::InFlight(Direction::Out),
        Self::InFlight(Direction::In),
        Self::Twice,
        Self::Outage(PartitionMode::Reset),
        Self::TwiceOnSlowLink(1),
        Self::TwiceOnSlowLink(3),
        Self::Outage(PartitionMode::Drop),
        Self::TwiceOnSlowLink(2),
        Self::TwiceOnSlowLink(4),
        Self::TwiceOnSlowLink(5),
        Self::TwiceOnSlowLink(6),
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Outage(_) => "outage",
            Self::InFlight(_) => "break",
            Self::Twice | Self::TwiceOnSlowLink(_) => "second break",
        }
    }

    pub(super) fn in_words(self) -> String {
        match self {
            Self::Outage(PartitionMode::Reset) => "long outage that refuses connections".to_owned(),
            Self::Outage(_) => "long outage that drops packets".to_owned(),
            Self::InFlight(Direction::In) => "break with data in flight to the client".to_owned(),
            Self::InFlight(_) => "break with data in flight to the server".to_owned(),
            Self::Twice => "second break right after reconnecting".to_owned(),
            Self::TwiceOnSlowLink(nth) => format!("second break on a slow link, at message {nth} after reconnecting"),
        }
    }

    /// The pattern's approximate length in a plan, if its first break loses packets for the time `loss_time`.
    pub(super) fn length(self, loss_time: u64) -> u64 {
        match self {
            Self::Outage(_) => OUTAGE + REPAIR,
            Self::InFlight(_) => loss_time + REPAIR,
            Self::Twice | Self::TwiceOnSlowLink(_) => loss_time + 4 * REPAIR,
        }
    }
}

impl Connection {
    /// The connections of this kind at one node. `setting` describes the whole system.
    pub(super) fn new(
        setting: &Setting,
        allowed_faults: &[AllowedFault],
        kind: &ConnectionKind,
        client: &str,
    ) -> Option<Self> {
        let mut servers = setting.role(&kind.server).ok()?.nodes.clone();
        servers.retain(|server| server != client);
        if servers.is_empty() {
            return None;
        }

        let mut aim = setting.has_roles().then(|| Aim { peer: Some(kind.server.clone()), ..Aim::at(&kind.client) });
        if let Some(port) = kind.port.filter(|_| setting.has_other_connection_kind(kind)) {
            aim.get_or_insert_with(Aim::without_role).ports = vec![port];
        }

        let covers =
            |allowed: &&AllowedFault| allowed.aim.as_ref().is_none_or(|aim| aim.covers(&kind.client, &kind.server));
        let fault_names = allowed_faults.iter().filter(covers).map(|allowed| allowed.fault.name).collect();
        Some(Self { client: client.to_owned(), servers, port: kind.port, aim, fault_names })
    }

    /// Whether the allowed faults can produce this pattern.
    pub(crate) fn permits(&self, pattern: BreakPattern) -> bool {
        let can_break = self.allows("partition") || self.allows("half-open");
        match pattern {
            BreakPattern::Outage(PartitionMode::Reset) => self.allows("partition"),
            BreakPattern::TwiceOnSlowLink(_) => can_break && self.allows("delay"),
            _ => can_break,
        }
    }

    pub(super) fn allows(&self, fault: &str) -> bool {
        self.fault_names.contains(&fault)
    }

    pub(super) fn links(&self, direction: Direction) -> Vec<Link> {
        links_between(&self.client, &self.servers, direction)
    }

    /// The condition that the client has connected since the latest link fault.
    pub(crate) fn connected(&self) -> Condition {
        Condition::Connected { node: self.client.clone(), port: self.port }
    }

    /// A fault that loses the packets of a direction.
    fn loss(&self, direction: Direction) -> Kind {
        let links = self.links(direction);
        if self.allows("partition") { partition_of(PartitionMode::Drop, links) } else { Kind::HalfOpen { links } }
    }

    /// A fault that resets both ends.
    fn reset(&self) -> Kind {
        let links = self.links(Direction::Out);
        if self.allows("reset-connections") {
            Kind::ResetConnections { links }
        } else if self.allows("partition") {
            partition_of(PartitionMode::Reset, links)
        } else {
            Kind::HalfOpen { links }
        }
    }
}

impl PlanBuilder<'_> {
    /// Adds the faults of a pattern from `at_us` on. Its first break loses packets for the time `loss_time`.
    pub(super) fn add_break_pattern(
        &mut self,
        connection: &Connection,
        pattern: BreakPattern,
        at_us: u64,
        loss_time: u64,
    ) -> AddedBreak {
        let mut added = AddedBreak { first: self.next_id(), time: at_us..at_us, ..AddedBreak::default() };
        match pattern {
            BreakPattern::Outage(mode) => self.add_outage(connection, mode, &mut added),
            BreakPattern::InFlight(direction) => self.add_break(connection, direction, loss_time, &mut added),
            BreakPattern::Twice => {
                self.add_break(connection, Direction::Out, loss_time, &mut added);
                self.add_break(connection, Direction::Out, SECOND_LOSS, &mut added);
            }
            BreakPattern::TwiceOnSlowLink(nth) => self.add_breaks_on_slow_link(connection, nth, loss_time, &mut added),
        }
        added.time.end += self.percent_of_patience(REPAIR);
        added
    }

    /// Adds a fault on `connection`, and returns its id. An instant fault gets no length.
    pub(super) fn add_connection_fault(
        &mut self,
        connection: &Connection,
        at_us: u64,
        for_us: Option<u64>,
        kind: Kind,
    ) -> u32 {
        let id = self.add_fault(When::AtUs(at_us), for_us.filter(|_| !kind.is_instant()), kind);
        self.plan.faults.last_mut().expect("it was just added").on.clone_from(&connection.aim);
        id
    }

    fn add_outage(&mut self, connection: &Connection, mode: PartitionMode, added: &mut AddedBreak) {
        let lasts_us = self.percent_of_patience(OUTAGE);
        let kind = match mode {
            PartitionMode::Reset => partition_of(mode, connection.links(Direction::Both)),
            _ => connection.loss(Direction::Both),
        };
        let id = self.add_connection_fault(connection, added.time.end, Some(lasts_us), kind);
        // A client that is refused gets no chance to send any data.
        if mode != PartitionMode::Reset {
            added.needs_data.push(id);
        }
        added.time.end += lasts_us;
        self.await_reconnect(connection, added);
    }

    fn add_break(&mut self, connection: &Connection, direction: Direction, loss_time: u64, added: &mut AddedBreak) {
        let loss_us = self.percent_of_patience(loss_time);
        // The reset has to come first, because the end of a loss delivers the last packets after all.
        let id = self.add_connection_fault(
            connection,
            added.time.end,
            Some(loss_us + INSTANT_US),
            connection.loss(direction),
        );
        added.needs_data.push(id);
        added.time.end += loss_us;
        self.add_reset(connection, added);
    }

    /// Resets the connections, and waits for the client. Returns the fault's id.
    fn add_reset(&mut self, connection: &Connection, added: &mut AddedBreak) -> u32 {
        let id = self.add_connection_fault(connection, added.time.end, Some(INSTANT_US), connection.reset());
        added.time.end += INSTANT_US;
        self.await_reconnect(connection, added);
        id
    }

    /// A slow link stretches a repair, so that a reset can come between any two of its messages.
    fn add_breaks_on_slow_link(&mut self, connection: &Connection, nth: u64, loss_time: u64, added: &mut AddedBreak) {
        let delay_us = self.percent_of_patience(SLOW).clamp(SLOW_US.0, SLOW_US.1);
        let slow = Kind::Delay { delay_us, links: connection.links(Direction::Both) };
        let slow_id = self.add_connection_fault(connection, added.time.end, None, slow);
        // A large message then takes several round trips, so the first break can cut one in two.
        added.time.end += 2 * delay_us;
        self.add_break(connection, Direction::Out, loss_time, added);

        // Each message takes `delay_us`, so the reset comes while number `nth` is in flight.
        added.time.end += (nth - 1) * delay_us + delay_us / 3;
        let id = self.add_reset(connection, added);
        added.needs_data.push(id);

        // The plan's clock stops while a scene waits, so only a scene can end the delay at the right time.
        added.time.end += 2 * REPAIR_ROUND_TRIPS * delay_us;
        let end = Scene { until: Some(Vec::new()), heals: vec![slow_id], ..Scene::new(added.time.end, 0, None) };
        self.plan.scenes.push(end);
    }

    /// Stops the plan's clock until the client has connected again, for at most the system's time to recover.
    fn await_reconnect(&mut self, connection: &Connection, added: &mut AddedBreak) {
        added.time.end += INSTANT_US;
        let wait = Scene::new(added.time.end, self.setting.recovery_us(), None);
        added.reconnect_scenes.push(self.plan.scenes.len());
        self.plan.scenes.push(Scene { until: Some(vec![connection.connected()]), ..wait });
    }
}
