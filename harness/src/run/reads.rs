//! Reads after the heal: with growing pauses during the drain if nodes report nothing, and once more in the end.

use std::collections::BTreeSet;

use temblor_workloads::plan::Ask;

use super::conductor::Conductor;
use super::schedule::ScheduleEntry;
use crate::run::client_op::Asked;

/// The number of registers to read on every node at the end; others are read on one.
const READ_EVERYWHERE: usize = 16;
/// The first time, in ns since the drain began.
const FIRST_NS: u64 = 100_000_000;

/// The schedule of these reads.
#[derive(Debug)]
pub struct ReadSchedule {
    next_ns: u64,
    gap_ns: u64,
}

impl ReadSchedule {
    /// The drain begins.
    pub fn begin(now_ns: u64) -> Self {
        Self { next_ns: now_ns + FIRST_NS, gap_ns: FIRST_NS }
    }

    /// Whether a read is due; the next one then follows after twice the pause.
    pub fn is_due(&mut self, now_ns: u64) -> bool {
        let due = now_ns >= self.next_ns;
        if due {
            self.gap_ns *= 2;
            self.next_ns = now_ns + self.gap_ns;
        }
        due
    }
}

impl Conductor<'_> {
    /// Reads a node's content.
    pub(super) fn read(&mut self, node: usize, asked: Asked) {
        if self.is_reached(node) {
            self.ask(node, asked);
        }
    }

    /// Reads the payment service on the first node, if there is one, and each node whose content is judged.
    pub(super) fn read_in_the_end(&mut self) {
        if self.task.plan.operations.iter().any(|operation| operation.ask == Ask::Charge) {
            self.schedule.push(self.now_ns, ScheduleEntry::Read(0, Asked::Ledger));
        }
        self.read_contents();
        if self.principal == Ask::Write {
            self.read_registers();
        }
    }

    /// Reads everything that each node has, if that is judged.
    pub(super) fn read_contents(&mut self) {
        if self.judges_contents() {
            self.read_all();
        }
        if self.principal == Ask::Send {
            self.read_logs();
        }
    }

    fn read_all(&mut self) {
        let asked = Asked::look(self.principal);
        (0..self.nodes.len()).for_each(|node| self.schedule.push(self.now_ns, ScheduleEntry::Read(node, asked)));
    }

    /// Reads each register once more, the latest ones on every node, because a fault may have destroyed earlier writes.
    fn read_registers(&mut self) {
        let probed = self.is_probed_at_heal().then(|| self.probed_key());
        for (nth, key) in self.keys().into_iter().chain(probed).rev().enumerate() {
            let all = 0..self.nodes.len();
            let nodes = if nth < READ_EVERYWHERE { all } else { nth % all.end..nth % all.end + 1 };
            nodes.for_each(|node| self.schedule.push(self.now_ns, ScheduleEntry::Read(node, Asked::Read(key))));
        }
    }

    /// Reads each log from beginning to end on every node.
    fn read_logs(&mut self) {
        for key in self.keys() {
            for node in (0..self.nodes.len()).filter(|node| self.is_reached(*node)).collect::<Vec<_>>() {
                let client = self.take_client(node);
                self.objects.begin_final(client, node, key);
                self.ask_as(client, node, Asked::Poll { key, from: 0 });
            }
        }
    }

    /// The keys that clients used before the heal.
    pub(super) fn keys(&self) -> BTreeSet<u64> {
        let of_scenes =
            (self.principal == Ask::Write && !self.task.plan.scenes.is_empty()).then(|| self.probed_key() - 1);
        self.extent.keys.iter().copied().chain(of_scenes).collect()
    }

    /// Whether a promise is about all that a node has.
    pub(super) fn judges_contents(&self) -> bool {
        let header = self.task.header;
        let is_of_contents =
            |name: &String| name.starts_with("reads-") || ["counter-sums", "acknowledged-survives"].contains(&&**name);
        let required = header.require.iter().flatten().filter(|_| self.awaits_recovery());
        Ask::Look.belongs_to(self.principal) && header.promises.keys().chain(required).any(is_of_contents)
    }

    /// Whether nodes may be asked during the drain. Maelstrom reads counters once; further requests could help a node to catch up.
    pub(super) fn may_look(&self) -> bool {
        match self.task.plan.settle_us {
            None => self.principal != Ask::Send,
            Some(_) => self.task.is_real || !matches!(self.principal, Ask::Increment | Ask::Change),
        }
    }
}
