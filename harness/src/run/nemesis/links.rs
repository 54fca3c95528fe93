//! Faults of links and connections. The executor affects the frames, and counts the effects.
//!
//! ```text
//! in force --healed, then counted--> ended
//! ```
//!
//! A reset of connections is counted at once. The exit of a node changes nothing. The evidence is the number of
//! affected frames, which is only known in the end, so the op stays open for as long as the fault is in force.

use std::collections::BTreeSet;

use temblor_checkers::faults::evidence::{Delays, LinkEvidence, PerLink};
use temblor_workloads::faults::class_of;
use temblor_workloads::plan::{Fault, Kind, LEADER, Link};
use temblor_workloads::shapes::around;

use super::NotApplied;
use super::context::Context;
use super::ops::{self, Effect, OpenOp};
use super::running::FaultStatus;
use crate::run::commands::{Command, Places};
use crate::run::schedule::position;
use crate::testbed::proxy::FaultImpact;

/// A running fault of links, such as a partition or a delay.
#[derive(Debug)]
pub(super) struct LinkFault {
    id: u32,
    op: OpenOp,
    /// The affected links, as pairs of node positions.
    links: Places,
    effect: LinkEffect,
}

/// What a fault does to its links, as far as that decides its evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkEffect {
    /// Closes the open connections, once.
    Resets,
    /// Closes one end of each connection. Only a lost frame is an effect, because the other end is reset afterwards.
    HalfOpens,
    /// Drops connections without telling the sender. That is an effect even on an idle connection.
    DropsConnections,
    /// Blocks all frames.
    Cuts,
    /// Delays or reorders frames.
    Delays,
    /// Loses, duplicates or otherwise affects single frames.
    AffectsFrames,
}

impl LinkFault {
    pub(super) fn begin(fault: &Fault, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let (op, links) = invoke(fault, cx)?;
        let effect = LinkEffect::of(&fault.fault);
        let aim = fault.on.clone().map(Box::new);

        if effect == LinkEffect::Cuts {
            cx.nodes.cut_links.insert(fault.id, links.clone());
        }
        cx.outbox.push(match effect {
            LinkEffect::Resets => Command::ResetConnections { fault: fault.id, links: links.clone(), aim },
            _ => Command::DisturbLinks { fault: fault.id, kind: fault.fault.clone(), links: links.clone(), aim },
        });
        Ok(Self { id: fault.id, op, links, effect })
    }

    /// Whether the fault stays in force until it is healed.
    pub(crate) fn lasts(&self) -> bool {
        self.effect != LinkEffect::Resets
    }

    pub(crate) fn heal(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        self.restore_links(cx);
        FaultStatus::Running
    }

    pub(crate) fn restore_links(&self, cx: &mut Context<'_>) {
        cx.nodes.cut_links.remove(&self.id);
        cx.outbox.push(Command::HealLinks { fault: self.id, links: self.links.clone() });
    }

    /// Handles the executor's count of the effects on each link.
    pub(crate) fn on_hits_counted(&mut self, impacts: &[FaultImpact], cx: &mut Context<'_>) -> FaultStatus {
        let frames = per_link(impacts, |impact| (impact.frames > 0).then_some(impact.frames), cx);
        let closed = per_link(impacts, |impact| (impact.connections > 0).then_some(impact.connections), cx);
        // A real node may take longer to connect again than a cut lasts, and then sends nothing that it could block.
        let has_cut_connections = self.effect == LinkEffect::Cuts && cx.run.task.is_real && !closed.is_empty();
        let had_effect = match self.effect {
            _ if has_cut_connections => true,
            LinkEffect::Resets => !closed.is_empty(),
            LinkEffect::DropsConnections => !closed.is_empty() || !frames.is_empty(),
            LinkEffect::HalfOpens | LinkEffect::Cuts | LinkEffect::Delays | LinkEffect::AffectsFrames => {
                !frames.is_empty()
            }
        };

        // The evidence lists `closed` connections, `blocked` frames, other hits (`bites`), and delays (`residence`).
        let mut evidence = LinkEvidence::default();
        match self.effect {
            LinkEffect::Resets => evidence.closed = Some(closed),
            LinkEffect::HalfOpens | LinkEffect::DropsConnections => {
                evidence.closed = Some(closed);
                evidence.blocked = Some(frames);
            }
            LinkEffect::Cuts => {
                evidence.closed = has_cut_connections.then_some(closed);
                evidence.blocked = Some(frames);
            }
            LinkEffect::Delays => {
                evidence.hits = Some(frames);
                evidence.queueing_delay = Some(per_link(impacts, delays, cx));
            }
            LinkEffect::AffectsFrames => evidence.hits = Some(frames),
        }
        self.op.conclude(Effect::observed_if(had_effect), evidence, cx)
    }
}

impl LinkEffect {
    fn of(kind: &Kind) -> Self {
        match kind {
            Kind::ResetConnections { .. } => Self::Resets,
            Kind::HalfOpen { .. } => Self::HalfOpens,
            Kind::Partition { .. } => Self::Cuts,
            Kind::Delay { .. } | Kind::Jitter { .. } | Kind::Rate { .. } | Kind::Reorder { .. } => Self::Delays,
            _ if class_of(kind) == "connection" => Self::DropsConnections,
            _ => Self::AffectsFrames,
        }
    }
}

/// Records the beginning of any fault of the network. Returns its op and its links.
pub(super) fn invoke(fault: &Fault, cx: &mut Context<'_>) -> Result<(OpenOp, Places), NotApplied> {
    let links = links_of(fault, cx)?;
    let link_names = links.iter().map(|(from, to)| (cx.name(*from).to_owned(), cx.name(*to).to_owned())).collect();

    let mut op = ops::of(fault);
    op.settings = ops::settings(&fault.fault);
    op.ports = fault.on.as_ref().map(|aim| aim.ports.clone()).unwrap_or_default();
    match LinkEffect::of(&fault.fault) {
        LinkEffect::Cuts => op.cut = Some(link_names),
        _ => op.links = Some(link_names),
    }
    Ok((OpenOp::invoke(op, cx), links))
}

/// The links of a fault, now that the leader is known; each only once.
fn links_of(fault: &Fault, cx: &Context<'_>) -> Result<Places, NotApplied> {
    let plan = cx.run.task.plan;

    // A scene may have swapped the names in a plan's links, but not those that come from the run.
    let mut links = match &fault.fault {
        Kind::Partition { around_leader: Some(group), .. } => {
            let nodes = (0..plan.nodes.len()).filter(|node| !cx.run.is_spared(*node));
            let names = Vec::from_iter(nodes.map(|node| plan.nodes[node].clone()));
            let leader = cx.name(cx.resolve(LEADER, fault)?);
            link_positions(&around(&names, leader, group), &|name| position(plan, name))
        }
        kind @ Kind::Bites { .. } => link_positions(&kind.links_of_frames(&plan.nodes), &|name| position(plan, name)),
        kind => link_positions(kind.links(), &|name| cx.nodes.resolve_name(name, cx.run)),
    };

    // An aim with two roles, such as `db/dcs`, keeps only the links between them.
    if let Some(aim) = &fault.on
        && let Some(peer) = &aim.peer
    {
        let role = cx.run.role_named(&aim.role);
        let peer_role = cx.run.role_named(peer);
        links.retain(|(from, to)| {
            [(role, peer_role), (peer_role, role)].contains(&(cx.run.layout.role_of(*from), cx.run.layout.role_of(*to)))
        });
    }
    Ok(links.into_iter().collect())
}

fn link_positions(links: &[Link], node: &dyn Fn(&str) -> usize) -> BTreeSet<(usize, usize)> {
    links.iter().map(|(from, to)| (node(from), node(to))).collect()
}

/// The links on which `measure` finds something.
fn per_link<T>(impacts: &[FaultImpact], measure: fn(&FaultImpact) -> Option<T>, cx: &Context<'_>) -> PerLink<T> {
    let mut measured = Vec::new();
    for impact in impacts {
        if let Some(value) = measure(impact) {
            measured.push((cx.name(impact.from).to_owned(), cx.name(impact.to).to_owned(), value));
        }
    }
    measured
}

/// The median and the 99th percentile of the delays on a link, if it has delayed any frame.
fn delays(impact: &FaultImpact) -> Option<Delays> {
    if impact.queueing_delay.frames == 0 {
        return None;
    }

    Some(Delays { p50_us: impact.queueing_delay.p50_ns / 1_000, p99_us: impact.queueing_delay.p99_ns / 1_000 })
}
