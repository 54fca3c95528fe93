//! Gap-free order for logs with gaps. Positions mean nothing there, but each message still has the same neighbours at every node.

use std::collections::BTreeMap;

use crate::ledger::messages::Id;
use crate::op::Node;

#[derive(Default)]
pub struct Neighbours {
    /// By message: the first step that was seen to lead to it, and the first that leads away from it.
    arriving: Vec<Option<Step>>,
    leaving: Vec<Option<Step>>,
    /// By node: its latest delivery, with the stretch that has it.
    latest: BTreeMap<Node, (u64, Id)>,
    /// The first delivery of each stretch after a gap.
    resumed: Vec<(Node, Id)>,
    /// The first two steps that fit no common sequence.
    pub fork: Option<[Step; 2]>,
}

/// A node delivered `to` right after `from`, or as its very first message.
#[derive(Clone, Copy)]
pub struct Step {
    pub node: Node,
    pub from: Option<Id>,
    pub to: Id,
}

impl Neighbours {
    /// Takes the first delivery of a message at a node.
    pub fn delivered(&mut self, node: Node, to: Id, stretch: u64) {
        let from = match self.latest.insert(node, (stretch, to)) {
            None if stretch == 0 => None,
            Some((earlier, from)) if earlier == stretch => Some(from),
            _ => return self.resumed.push((node, to)),
        };
        let step = Step { node, from, to };
        let others = [Some(first(&mut self.arriving, to, step)), from.map(|from| first(&mut self.leaving, from, step))];
        let other = others.into_iter().flatten().find(|other| (other.from, other.to) != (from, to));
        self.fork = self.fork.or(other.map(|other| [other, step]));
    }

    /// For each stretch after a gap, the message that has to come just before it, if any log shows one.
    pub fn presumed(&self) -> impl Iterator<Item = (Node, Id)> {
        self.resumed.iter().filter_map(|(node, id)| Some((*node, self.arriving.get(id.at())?.as_ref()?.from?)))
    }
}

/// The first step at this message, which may be the given one.
fn first(steps: &mut Vec<Option<Step>>, id: Id, step: Step) -> Step {
    if steps.len() <= id.at() {
        steps.resize(id.at() + 1, None);
    }
    *steps[id.at()].get_or_insert(step)
}
