//! Draws a plan that brings about what a promise needs to be tested, with only the faults that the user has chosen.

use super::requested::targets::{self, AllowedFault};
use super::{DrawError, Wishes, draw};
use crate::plan::{Aim, AroundLeader, Direction, Fault, Kind, LEADER, PartitionMode, Plan, Scene, When};
use crate::setting::Setting;

/// A leader is away for this many times the system's patience, and for as long again in each further plan.
const ABSENCE_IN_PATIENCES: u64 = 4;

/// What has to happen in a run before a promise can be violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Any fault.
    AnyFault,
    /// A node restarts.
    Restart,
    /// A node stays down.
    FaultyNode,
    /// The leader is away until another node takes over.
    LeaderChange,
    /// A minority is away for longer than this, us.
    Outage(u64),
}

impl Need {
    /// Whether the chosen faults can meet the need, in a run of the chosen length.
    pub fn is_reachable(self, setting: &Setting, options: &Wishes) -> bool {
        let Ok((allowed_faults, _)) = targets::choose(setting, options) else { return false };
        let roles = setting.by_role();
        allowed_faults.iter().any(|allowed| match self {
            // Links and replicas take two nodes. A real system has its clients.
            Self::AnyFault => setting.nodes.len() > 1 || setting.is_real(),
            Self::Restart => allowed.fault.is_crash() && roles[allowed.role].nodes_restart(),
            Self::Outage(us) if us.saturating_add(2 * setting.assumed_patience_us()) > options.length_us => false,
            Self::FaultyNode | Self::LeaderChange | Self::Outage(_) => self.is_met_by(allowed, &roles, setting),
        })
    }

    /// How long the fault of the `nth` further plan has to last.
    fn absence_us(self, patience_us: u64, nth: u64) -> u64 {
        match self {
            Self::Outage(us) => us.saturating_add(patience_us),
            Self::LeaderChange => patience_us.saturating_mul(ABSENCE_IN_PATIENCES * nth),
            Self::AnyFault | Self::Restart | Self::FaultyNode => patience_us,
        }
    }

    /// Whether one such fault meets the need.
    fn is_met_by(self, allowed: &AllowedFault, roles: &[Setting], setting: &Setting) -> bool {
        let role = &roles[allowed.role];
        let hits_whole_node = allowed.aim.as_ref().is_none_or(|aim| *aim == Aim::at(&aim.role));
        let is_kill = allowed.fault.name == "kill";
        let takes_node_away = is_kill || ["pause", "partition"].contains(&allowed.fault.name);
        let can_spare_one = role.consensus && role.nodes.len() > 2;
        hits_whole_node
            && match self {
                Self::AnyFault => false,
                Self::Restart => is_kill && role.nodes_restart() && role.nodes.len() > 1,
                Self::FaultyNode => is_kill && !setting.has_roles() && (can_spare_one || !role.nodes_restart()),
                // A majority has to be left for an election, unless another role grants the lease.
                Self::LeaderChange => {
                    takes_node_away && role.leader && role.nodes.len() > if setting.has_roles() { 1 } else { 2 }
                }
                Self::Outage(_) => takes_node_away && allowed.role == 0 && role.nodes.len() > 2,
            }
    }
}

/// Draws the `nth` further plan of a run, from 1. It has one fault that meets as many of these needs as possible. If no
/// single fault meets any, it is an ordinary plan.
///
/// # Errors
/// As for [`draw`].
pub fn draw_for_needs(
    setting: &Setting,
    options: &Wishes,
    needs: &[Need],
    nth: u64,
    seed: u64,
) -> Result<Plan, DrawError> {
    let (mut allowed_faults, _) = targets::choose(setting, options)?;
    let roles = setting.by_role();
    let met_by = |allowed: &AllowedFault| {
        Vec::from_iter(needs.iter().copied().filter(|need| need.is_met_by(allowed, &roles, setting)))
    };

    // The best faults take turns, since an earlier plan has shown that one of them is not enough.
    let most = allowed_faults.iter().map(|allowed| met_by(allowed).len()).max().unwrap_or(0);
    if most == 0 {
        return draw(setting, options, seed);
    }
    allowed_faults.retain(|allowed| met_by(allowed).len() == most);
    allowed_faults.sort_by_key(|allowed| allowed.fault.name);
    let allowed = &allowed_faults[(nth.saturating_sub(1) % allowed_faults.len() as u64) as usize];
    let met = met_by(allowed);
    let role = &roles[allowed.role];

    let patience_us = setting.assumed_patience_us();
    let for_us = met.iter().map(|need| need.absence_us(patience_us, nth)).max().unwrap_or(patience_us);
    // The first election needs time. A scene waits until a real system works, but its logs may show no leader by then.
    let at_us = match setting.is_real() {
        true if role.leader => patience_us.saturating_mul(2 * nth),
        true => patience_us,
        false => (2 * patience_us).max(options.length_us / 4),
    };
    let length_us = at_us.saturating_add(for_us).saturating_add(patience_us);
    let length_us = if setting.is_real() { length_us } else { length_us.max(options.length_us) };

    let calm = Wishes { nemesis: vec!["none".to_owned()], length_us, ..options.clone() };
    let mut plan = draw(setting, &calm, seed)?;
    if setting.is_real() {
        plan.scenes.push(Scene { at_us, wait_us: setting.recovery_us(), ..Scene::default() });
    }

    if Aim::split(&allowed.name).0 != "all" {
        plan.requested.push(allowed.name.clone());
    }

    // A node that stays down has to be named, so it can't be the leader.
    let stays_down = met == [Need::FaultyNode];
    let last = role.nodes.last().expect("a role with faults has nodes");
    let node = if role.leader && !stays_down { LEADER } else { last };
    let fault = absence(allowed.fault.name, node, setting);
    let is_for_good = stays_down || fault.is_crash() && !role.nodes_restart();
    if stays_down && role.nodes_restart() {
        plan.faulty = vec![last.clone()];
        plan.surroundings.faulty_return = false;
    }
    plan.faults.push(Fault {
        id: 1 + plan.faults.iter().map(|fault| fault.id).max().unwrap_or(0),
        when: When::AtUs(at_us),
        for_us: (!is_for_good).then_some(for_us),
        on: if setting.has_roles() { role.roles.first().map(|role| Aim::at(&role.name)) } else { None },
        fault,
    });
    Ok(plan)
}

/// The entries of `--nemesis`, with the names of the faults in place of `all`.
pub fn spelled_out(setting: &Setting, options: &Wishes) -> Vec<String> {
    let Ok((allowed_faults, _)) = targets::choose(setting, options) else { return options.nemesis.clone() };
    let mut names = Vec::new();
    for allowed in allowed_faults {
        let (name, aim) = Aim::split(&allowed.name);
        let name = if name == "all" { allowed.fault.name } else { name };
        let entry = aim.map_or(name.to_owned(), |aim| format!("{name}:{aim}"));
        if !names.contains(&entry) {
            names.push(entry);
        }
    }
    if names.is_empty() { vec!["none".to_owned()] } else { names }
}

/// The fault of this name that takes one node away from all others.
fn absence(name: &str, node: &str, setting: &Setting) -> Kind {
    let partition = |cut, around_leader| Kind::Partition {
        shape: "isolate-one".to_owned(),
        // Held frames are within every model of links.
        mode: PartitionMode::Hold,
        cut,
        around_leader,
    };
    match name {
        "kill" => Kind::Kill { node: node.to_owned() },
        "pause" => Kind::Pause { node: node.to_owned() },
        _ if node == LEADER => {
            partition(Vec::new(), Some(AroundLeader { with: Vec::new(), direction: Direction::Both }))
        }
        _ => {
            let others = setting.nodes.iter().filter(|other| *other != node);
            let links = others.flat_map(|other| [(node.to_owned(), other.clone()), (other.clone(), node.to_owned())]);
            partition(links.collect(), None)
        }
    }
}
