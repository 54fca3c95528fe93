//! Records which nodes the faults of a run have hit, for the counts by role.
//!
//! The recorder passes each op of a fault to `Hits::note`. At the end of the run, `by_role` adds them up for
//! `run.json`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_checkers::faults::FaultOp;
use temblor_checkers::faults::evidence::{self, CrashEvidence, LinkEvidence};
use temblor_checkers::header::Header;
use temblor_workloads::faults;

use crate::run::recorder::Type;
use crate::store::role_faults::{RoleCounts, RoleFaults};

/// The faults that took effect, by their ids.
#[derive(Debug, Default)]
pub(in crate::run) struct Hits(BTreeMap<u64, Hit>);

#[derive(Debug, Default)]
struct Hit {
    /// The names of its nodes, or of the ends of its links.
    nodes: BTreeSet<String>,
    /// Whether the fault has killed a node.
    is_crash: bool,
}

impl Hits {
    /// How many faults and crashes have hit each role. It is empty for a system with a single role.
    pub(crate) fn by_role(&self, header: &Header) -> RoleFaults {
        if header.roles.len() < 2 {
            return RoleFaults::default();
        }

        let mut counts = BTreeMap::new();
        for role in &header.roles {
            let mut role_counts = RoleCounts { may_crash: role.faulty_max > 0, ..RoleCounts::default() };
            for hit in self.0.values() {
                if role.nodes.iter().any(|node| hit.nodes.contains(node)) {
                    role_counts.faults += 1;
                    role_counts.crashes += u64::from(hit.is_crash);
                }
            }
            counts.insert(role.name.clone(), role_counts);
        }
        RoleFaults(counts)
    }

    /// Records any op of a fault.
    pub(crate) fn note(&mut self, kind: Type, op: &FaultOp, evidence: &Value) {
        // A power failure that finds nothing unsynced has still crashed its nodes.
        let has_killed = evidence::read::<CrashEvidence>(evidence).kills > Some(0);
        let had_effect = has_killed || kind == Type::Ok && op.kind().is_fault();
        if !had_effect {
            return;
        }

        // The op of a step, such as a kill, names its fault in `of`.
        let Some(id) = op.id.or(op.of) else { return };

        let hit = self.0.entry(id).or_default();
        hit.is_crash |= has_killed || faults::find(&op.f).is_some_and(|fault| fault.is_crash());
        match &op.node {
            Some(node) => hit.nodes.extend([node.clone()]),
            None => hit.nodes.extend(op.nodes.iter().cloned().chain(ends_of_links(op, evidence))),
        }
    }
}

/// The ends of the links on which a fault had an effect, or of all its links if the evidence doesn't tell them apart.
fn ends_of_links(op: &FaultOp, evidence: &Value) -> Vec<String> {
    // Each of these lists a count per link: closed connections, blocked frames, and other hits.
    let LinkEvidence { closed, blocked, hits, .. } = evidence::read(evidence);
    let affected = [closed, blocked, hits].into_iter().flatten().flatten().filter(|(_, _, count)| *count > 0);
    let mut links = Vec::from_iter(affected.map(|(from, to, _)| (from, to)));
    if links.is_empty() {
        links.extend(op.cut.iter().chain(&op.links).flatten().cloned());
    }
    links.into_iter().flat_map(|(from, to)| [from, to]).collect()
}
