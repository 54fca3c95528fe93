//! Aim: a fault of links bites only if frames come along, so a few of the broadcasts that fall into it are asked of nodes
//! that send over its links.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::draw::{Draft, due_us};
use crate::plan::{Ask, Link, Operation, When};

/// This many broadcasts are aimed at each fault, if enough fall into it.
const AIMED: usize = 3;

/// A fault of links, as far as broadcasts can meet it.
struct Target {
    /// From when until when, us.
    time: Range<u64>,
    /// The nodes that send over its links, stay alive, as does the receiver, and if possible are not paused.
    senders: BTreeSet<String>,
}

impl Draft<'_> {
    /// Turns broadcasts of the steady rate to the faults of links. The operations are in the order of their times.
    pub(in crate::draw) fn aim(&mut self) {
        let mut targets: Vec<Target> = (0..self.plan.faults.len()).filter_map(|at| self.aim_target(at)).collect();
        // The shortest first, since it has the least to choose from.
        targets.sort_by_key(|target| (target.time.end - target.time.start, target.time.start));
        let mut settled = BTreeSet::new();
        targets.iter().for_each(|target| self.turn(target, &mut settled));
    }

    fn aim_target(&self, at: usize) -> Option<Target> {
        let fault = &self.plan.faults[at];
        let When::AtUs(begin) = fault.when else { return None };
        let end = begin.saturating_add(fault.for_us.unwrap_or(u64::MAX)).min(self.plan.length_us);
        let deaths: Vec<(&(String, String), u64)> = fault
            .fault
            .links()
            .iter()
            .filter(|link| self.carries(link))
            .map(|link| (link, self.death_us(&link.0).min(self.death_us(&link.1)).min(end)))
            .collect();
        let end = deaths.iter().map(|(_, until)| *until).max().filter(|end| *end > begin)?;
        let living = deaths.into_iter().filter(|(_, until)| *until == end);
        let living: BTreeSet<String> = living.map(|(link, _)| self.asker(link).clone()).collect();
        let going: BTreeSet<String> = living.iter().filter(|node| !self.is_paused(node, begin..end)).cloned().collect();
        Some(Target { time: begin..end, senders: if going.is_empty() { living } else { going } })
    }

    /// The node to ask so that something crosses a link: its sender, or the client of the server that answers.
    fn asker<'l>(&self, (from, to): &'l Link) -> &'l String {
        let answers = self.setting.asks == Ask::Charge && self.plan.nodes.first() == Some(from);
        if answers { to } else { from }
    }

    /// Broadcasts that meet the fault already are settled; as many others as are missing move to its senders.
    fn turn(&mut self, target: &Target, settled: &mut BTreeSet<usize>) {
        let place = |time: u64| self.plan.operations.partition_point(|operation| due_us(&operation.when) < time);
        let within = place(target.time.start)..place(target.time.end);
        let meets = |at: &usize| target.senders.contains(&self.plan.operations[*at].node);
        let meeting: Vec<usize> = within.clone().filter(meets).take(AIMED).collect();
        let free = |at: &usize| self.plan.operations[*at].number <= self.steady && !settled.contains(at) && !meets(at);
        let mut free: Vec<usize> = within.clone().filter(free).collect();
        let senders: Vec<&String> = target.senders.iter().collect();
        for _ in meeting.len()..AIMED {
            if free.is_empty() {
                break;
            }
            let at = free.swap_remove(self.chance.random_range(0..free.len()));
            let sender = senders[self.chance.random_range(0..senders.len())].clone();
            let turned = self.turn_unit(at, &sender, within.clone());
            free.retain(|other| !turned.contains(other));
            settled.extend(turned);
        }
        settled.extend(meeting);
    }

    /// Asks a sender for this operation, and for those of the same unit that are due within the same time.
    fn turn_unit(&mut self, at: usize, sender: &str, within: Range<usize>) -> BTreeSet<usize> {
        let (steady, size) = (self.steady, self.unit);
        let unit = |operation: &Operation| (operation.number <= steady).then(|| (operation.number - 1) / size);
        let wanted = unit(&self.plan.operations[at]);
        let same: BTreeSet<usize> = if size == 1 {
            BTreeSet::from([at])
        } else {
            within.filter(|other| unit(&self.plan.operations[*other]) == wanted).collect()
        };
        for at in &same {
            sender.clone_into(&mut self.plan.operations[*at].node);
        }
        same
    }
}
