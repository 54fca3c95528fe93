//! Checks the single entries of a plan: the nodes, messages and faults that they refer to must exist, and their
//! parameters must be in range. Each check gets the entry's [`Place`] in the file, for its error.
//!
//! An entry is due at a time or at an [`Anchor`]. A fault lasts for `for_us`, or else until the heal.

use std::collections::{BTreeMap, BTreeSet};

use super::{Flaw, MESSAGE_MAX, Place, check_time_limit};
use crate::faults::name_of;
use crate::plan::{Anchor, AroundLeader, Bite, Fault, Kind, LEADER, Link, Plan, PlannedFate, Seen, When};

/// The names and numbers that a plan defines, and the checks that use them.
pub(super) struct DefinedNames<'a> {
    plan: &'a Plan,
    nodes: BTreeSet<&'a str>,
    /// The numbers of the messages that clients ask nodes to broadcast, and of the plan's other requests.
    messages: BTreeSet<u64>,
    faults: BTreeMap<u32, &'a Fault>,
}

impl<'a> DefinedNames<'a> {
    /// Collects the message numbers and fault ids, and checks that each is unique.
    pub(super) fn collect(plan: &'a Plan) -> Result<Self, Flaw> {
        let nodes = plan.nodes.iter().map(String::as_str).collect();
        Ok(Self { plan, nodes, messages: messages(plan)?, faults: faults(plan)? })
    }

    pub(crate) fn check_node(&self, node: &str, place: Place) -> Result<(), Flaw> {
        if self.nodes.contains(node) {
            return Ok(());
        }
        let shown = self.plan.nodes.iter().take(12).cloned().collect::<Vec<_>>().join(", ");
        let more = if self.nodes.len() > 12 { ", ..." } else { "" };
        Err(place.flaw(format!("unknown node {node}; the plan's nodes are {shown}{more}")))
    }

    /// Checks a name that may also be `leader`.
    fn check_target(&self, node: &str, place: Place) -> Result<(), Flaw> {
        if node == LEADER { Ok(()) } else { self.check_node(node, place) }
    }

    pub(super) fn check_message(&self, message: u64, place: Place) -> Result<(), Flaw> {
        if self.messages.contains(&message) {
            return Ok(());
        }
        Err(place.flaw(format!("the plan waits for the delivery of message {message} but never broadcasts it")))
    }

    fn check_link(&self, (from, to): (&str, &str), place: Place) -> Result<(), Flaw> {
        self.check_node(from, place)?;
        self.check_node(to, place)?;
        if from == to { Err(place.flaw(format!("{from} has no link to itself"))) } else { Ok(()) }
    }

    fn check_links(&self, links: &[Link], place: Place) -> Result<(), Flaw> {
        if links.is_empty() {
            return Err(place.flaw("the fault specifies no links"));
        }
        links.iter().try_for_each(|(from, to)| self.check_link((from, to), place))
    }

    pub(crate) fn check_when(&self, when: &When, place: Place) -> Result<(), Flaw> {
        match when {
            When::AtUs(at_us) => check_time_limit(*at_us, place),
            When::After(anchor) => self.check_anchor(anchor, place),
        }
    }

    fn check_anchor(&self, anchor: &Anchor, place: Place) -> Result<(), Flaw> {
        check_time_limit(anchor.delay_us, place)?;
        match &anchor.seen {
            Seen::Deliveries { node, count } => {
                self.check_node(node, place)?;
                check_count(*count, place)
            }
            Seen::Deliver { node, message } => {
                self.check_node(node, place)?;
                self.check_message(*message, place)
            }
            Seen::Leader { .. } => Ok(()),
            Seen::Input { node, count, since_us, .. } => {
                self.check_target(node, place)?;
                check_time_limit(*since_us, place)?;
                check_count(*count, place)
            }
            Seen::Frame { from, to, nth, .. } => {
                self.check_link((from, to), place)?;
                check_count(*nth, place)
            }
            Seen::Fault { id } => self.check_end_of_fault(*id, place),
            Seen::Next { node, from_us, within_us, .. } => {
                if let Some(node) = node {
                    self.check_node(node, place)?;
                }
                check_time_limit(*from_us, place)?;
                check_time_limit(*within_us, place)
            }
        }
    }

    /// Checks an anchor on the end of a fault: the plan must have the fault, and it must end before the heal.
    fn check_end_of_fault(&self, id: u32, place: Place) -> Result<(), Flaw> {
        let Some(fault) = self.faults.get(&id) else {
            return Err(place.flaw(format!("the entry waits for fault {id}, which is not in the plan")));
        };
        if fault.for_us.is_some() || fault.fault.is_instant() {
            return Ok(());
        }
        Err(place.flaw(format!(
            "the entry waits for the end of fault {id}, which lasts until the heal; give that fault a for_us"
        )))
    }

    pub(crate) fn check_fault(&self, fault: &Fault, place: Place) -> Result<(), Flaw> {
        if let Some(for_us) = fault.for_us {
            check_time_limit(for_us, place)?;
        }

        match &fault.fault {
            Kind::ResetConnections { .. } if fault.for_us.is_some() => {
                Err(place.flaw("reset-connections can't have for_us, because it is instantaneous"))
            }
            kind if kind.is_crash() => self.check_crash(fault, place),
            kind @ (Kind::Join { .. } | Kind::Replace { .. } | Kind::Upgrade { .. } | Kind::Downgrade { .. })
                if fault.for_us.is_some() =>
            {
                Err(place.flaw(format!("{} can't have for_us, because it runs until it completes", name_of(kind))))
            }
            Kind::Join { node } => self.check_node(node, place),
            Kind::Pause { node } => self.check_target(node, place),
            Kind::Action { node, peer, .. } => {
                if let Some(peer) = peer {
                    self.check_node(peer, place)?;
                }
                self.check_target(node, place)
            }
            Kind::Bites { frames, silent } => self.check_listed_frames(frames, silent, place),
            Kind::Partition { cut, around_leader, .. } => self.check_partition(cut, around_leader.as_ref(), place),
            kind => {
                // `check_numbers` checks the ranges of the fault's numeric parameters.
                kind.check_numbers().map_err(|what| place.flaw(what))?;
                match kind.target() {
                    Some(node) => self.check_target(node, place),
                    None => self.check_links(kind.links(), place),
                }
            }
        }
    }

    /// Checks a fault that kills nodes.
    fn check_crash(&self, fault: &Fault, place: Place) -> Result<(), Flaw> {
        let kind = &fault.fault;
        // The length of a crash is the time until its node restarts.
        if fault.for_us.is_some() && !kind.leaves_down() {
            let name = name_of(kind);
            return Err(place.flaw(format!("{name} can't have for_us, because it restarts its nodes itself")));
        }
        kind.check_numbers().map_err(|what| place.flaw(what))?;
        // `keep_ppm` is the share of unsynced data that survives the crash.
        if let Some(part @ 1_000_001..) = kind.keep_ppm() {
            return Err(place.flaw(format!("{part} millionths is more than 100 %")));
        }

        match kind {
            Kind::CrashLoop { kills: 0, .. } => {
                return Err(place.flaw("kills is 0, but a crash loop needs at least one"));
            }
            Kind::TornWrite { bytes: 0, .. } | Kind::TruncateTail { bytes: 0, .. } => {
                return Err(place.flaw("damaging 0 bytes has no effect"));
            }
            Kind::Bitflip { at_ppm: part, .. } if *part > 1_000_000 => {
                return Err(place.flaw(format!("{part} millionths is more than 100 %")));
            }
            Kind::LoseUnsynced { wait_us, .. } | Kind::PowerFailure { wait_us, .. } => {
                check_time_limit(*wait_us, place)?;
                if let Some(for_us) = fault.for_us.filter(|for_us| for_us <= wait_us) {
                    let what = format!("the fault lasts {for_us} us but waits {wait_us} us for a write");
                    return Err(place.flaw(format!("{what}; for_us must be longer than wait_us")));
                }
            }
            Kind::RollingRestart { down_us, up_us }
            | Kind::CrashLoop { down_us, up_us, .. }
            | Kind::CrashDuringRecovery { down_us, up_us, .. } => {
                check_time_limit(*down_us, place)?;
                check_time_limit(*up_us, place)?;
            }
            _ => {}
        }
        kind.victims().into_iter().try_for_each(|node| self.check_target(node, place))
    }

    /// Checks a fault that lists the outcomes of single frames, and `silent` nodes whose other frames are lost.
    fn check_listed_frames(&self, frames: &[Bite], silent: &[String], place: Place) -> Result<(), Flaw> {
        if frames.is_empty() && silent.is_empty() {
            return Err(place.flaw("the fault specifies no frames"));
        }
        silent.iter().try_for_each(|node| self.check_node(node, place))?;
        for frame in frames {
            self.check_link((&frame.link.0, &frame.link.1), place)?;
            check_count(u64::from(frame.nth), place)?;
            match frame.fate {
                PlannedFate::LateUs(time_us) | PlannedFate::AtUs(time_us) => check_time_limit(time_us, place)?,
                PlannedFate::Lost | PlannedFate::Doubled => {}
            }
        }
        Ok(())
    }

    /// Checks that a partition has either links to `cut` or a group around the leader. Its `shape` is only a name.
    fn check_partition(&self, cut: &[Link], around: Option<&AroundLeader>, place: Place) -> Result<(), Flaw> {
        match around {
            Some(_) if !cut.is_empty() => Err(place.flaw("a partition can't have both cut and around_leader")),
            Some(around) => around.with.iter().try_for_each(|node| self.check_node(node, place)),
            None if cut.is_empty() => Err(place.flaw("a partition needs cut or around_leader; shape is only a label")),
            None => self.check_links(cut, place),
        }
    }
}

/// Collects the message numbers, which must be unique over operations and rules.
fn messages(plan: &Plan) -> Result<BTreeSet<u64>, Flaw> {
    let of_operations = plan.operations.iter().enumerate().map(|(at, op)| (Place::Operation(at), op.number));
    let of_rules = plan.rules.iter().enumerate().map(|(at, rule)| (Place::Rule(at), rule.broadcast));
    let mut seen = BTreeSet::new();
    for (place, message) in of_operations.chain(of_rules) {
        if message > MESSAGE_MAX {
            return Err(place.flaw(format!("message {message} is larger than 2^53 - 1")));
        }
        if !seen.insert(message) {
            let why = "each message needs a unique number";
            return Err(place.flaw(format!("the plan broadcasts message {message} twice; {why}")));
        }
    }
    Ok(seen)
}

/// Collects the faults by their ids, which must be unique and positive.
fn faults(plan: &Plan) -> Result<BTreeMap<u32, &Fault>, Flaw> {
    let mut faults = BTreeMap::new();
    for (at, fault) in plan.faults.iter().enumerate() {
        if fault.id == 0 || faults.insert(fault.id, fault).is_some() {
            let what = format!("fault id {} is 0 or already used; each fault needs a unique positive number", fault.id);
            return Err(Place::Fault(at).flaw(what));
        }
    }
    Ok(faults)
}

fn check_count(count: u64, place: Place) -> Result<(), Flaw> {
    if count == 0 { Err(place.flaw("counts start at 1")) } else { Ok(()) }
}
