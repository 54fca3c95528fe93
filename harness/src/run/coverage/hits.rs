//! Which nodes the faults of a run have hit, for the counts by role.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_checkers::faults::FaultOp;
use temblor_checkers::faults::evidence::{self, CrashEvidence, LinkEvidence};
use temblor_workloads::faults;

use crate::run::conductor::Conductor;
use crate::run::recorder::Type;
use crate::store::role_faults::{RoleCounts, RoleFaults};

/// The faults that took effect, by their ids.
#[derive(Debug, Default)]
pub(in crate::run) struct Hits(BTreeMap<u64, Hit>);

#[derive(Debug, Default)]
struct Hit {
    /// The names of its nodes, or of the ends of its links.
    nodes: BTreeSet<String>,
    is_crash: bool,
}

impl Hits {
    /// Takes any op of a fault.
    pub fn note(&mut self, kind: Type, op: &FaultOp, evidence: &Value) {
        // A power failure that finds nothing unsynced has still crashed its nodes.
        let has_killed = evidence::read::<CrashEvidence>(evidence).kills > Some(0);
        let Some(id) = op.id.or(op.of).filter(|_| has_killed || kind == Type::Ok && op.kind().is_fault()) else {
            return;
        };

        let hit = self.0.entry(id).or_default();
        hit.is_crash |= has_killed || faults::find(&op.f).is_some_and(|fault| fault.ends_lives());
        match &op.node {
            Some(node) => hit.nodes.extend([node.clone()]),
            None => hit.nodes.extend(op.nodes.iter().cloned().chain(ends_of_links(op, evidence))),
        }
    }
}

/// The ends of the links on which a fault had an effect, or of all its links if the evidence doesn't tell them apart.
fn ends_of_links(op: &FaultOp, evidence: &Value) -> Vec<String> {
    let LinkEvidence { closed, blocked, bites, .. } = evidence::read(evidence);
    let affected = [closed, blocked, bites].into_iter().flatten().flatten().filter(|(_, _, count)| *count > 0);
    let mut links = Vec::from_iter(affected.map(|(from, to, _)| (from, to)));
    if links.is_empty() {
        links.extend(op.cut.iter().chain(&op.links).flatten().cloned());
    }
    links.into_iter().flat_map(|(from, to)| [from, to]).collect()
}

impl Conductor<'_> {
    pub(super) fn faults_by_role(&self) -> RoleFaults {
        // A role that only sends background requests is not in the plan, and no fault can hit it.
        let is_planned = |nodes: &[String]| nodes.iter().any(|node| self.task.plan.nodes.contains(node));
        let roles = Vec::from_iter(self.task.header.roles.iter().filter(|role| is_planned(&role.nodes)));
        if roles.len() < 2 {
            return RoleFaults::default();
        }

        let mut counts = BTreeMap::new();
        for role in roles {
            let mut own = RoleCounts { may_crash: role.faulty_max > 0, ..RoleCounts::default() };
            for hit in self.recorder.hits.0.values() {
                if role.nodes.iter().any(|node| hit.nodes.contains(node)) {
                    own.faults += 1;
                    own.crashes += u64::from(hit.is_crash);
                }
            }
            counts.insert(role.name.clone(), own);
        }
        RoleFaults(counts)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use temblor_workloads::plan::Plan;

    use crate::run::conductor::{Conductor, Task};
    use crate::run::recorder::Recorder;

    /// The roles whose faults are counted, in a run whose plan has these nodes.
    fn counted_roles(planned: &[&str]) -> Vec<String> {
        let plan = json!({ "format": 1, "algorithm": "own", "seed": 1, "nodes": planned, "length_us": 100 });
        let plan = Plan::parse(&plan.to_string()).unwrap();
        let roles =
            ["a", "b", "c"].map(|name| json!({ "name": name, "nodes": [name], "serves": true, "faulty_max": 0 }));
        let header = json!({ "format": 1, "system": "own", "nodes": ["a", "b", "c"], "crashes": "stop", "faulty_max": 0,
                             "ok": "taken", "promises": {}, "roles": roles });
        let header = serde_json::from_value(header).unwrap();
        let task = Task { plan: &plan, header: &header, bound_ms: 1_000, init_timeout_us: 1_000, is_real: false };
        let conductor = Conductor::new(task, Recorder::begin(None, 0, &header).unwrap());
        conductor.faults_by_role().0.into_keys().collect()
    }

    #[test]
    fn a_role_of_background_requests_is_not_counted() {
        assert_eq!(counted_roles(&["a", "b"]), ["a", "b"]);
        assert!(counted_roles(&["a"]).is_empty());
    }
}
