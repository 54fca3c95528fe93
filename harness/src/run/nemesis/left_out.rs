//! Keeps the plan's faulty nodes away from the others after the heal, and brings them back.
//!
//! A plan may list `faulty` nodes, to test that the others recover without them. The conductor calls `cut_off_faulty`
//! as the heal begins, and `bring_back_faulty` if they return. The partition is kept in `left_out_partition`.

use temblor_checkers::faults::FaultOp;
use temblor_workloads::plan::{Fault, Kind, PartitionMode, When};

use super::context::Context;
use super::links::LinkFault;
use super::{Nemesis, fault_ids};

impl Nemesis {
    /// Cuts all links of the faulty nodes.
    pub(crate) fn cut_off_faulty(&mut self, cx: &mut Context<'_>) {
        let plan = cx.run.task.plan;
        let pairs = plan.nodes.iter().flat_map(|from| plan.nodes.iter().map(move |to| (from.clone(), to.clone())));
        let cut = pairs.filter(|(from, to)| from != to && (plan.faulty.contains(from) || plan.faulty.contains(to)));

        let shape = FaultOp::LEFT_OUT.to_owned();
        let kind = Kind::Partition { shape, mode: PartitionMode::Drop, cut: cut.collect(), around_leader: None };
        let fault = Fault { id: fault_ids::unused(plan, 0), when: When::AtUs(0), for_us: None, on: None, fault: kind };
        self.left_out_partition = Some(LinkFault::begin(&fault, cx).expect("its links are named"));
    }

    /// Reconnects the faulty nodes, and restarts those that a fault has kept down.
    pub(crate) fn bring_back_faulty(&mut self, cx: &mut Context<'_>) {
        // The partition's op gets no completion, which would count as the effect of a requested fault.
        if let Some(partition) = self.left_out_partition.take() {
            partition.restore_links(cx);
        }

        for node in 0..cx.nodes.len() {
            if let Some(id) = cx.nodes[node].kept_down_by.take() {
                self.restart_exited_node(id, node, cx);
            }
        }
    }
}
