//! Deliveries: a deterministic function of the log that gives FIFO-total order and removes duplicates.
//!
//! ```text
//! on the next entry (sender, seq, m) of the log do
//!     if seq ≥ next[sender] then held := held ∪ {(sender, seq, m)}
//!     while ∃(sender, seq, m) ∈ held such that seq = next[sender] do
//!         position := position + 1; deliver m at position
//!         next[sender] := next[sender] + 1; held := held - {(sender, seq, m)}
//! ```
//!
//! An operation of a state machine is applied in its turn instead. It is not delivered, and has no position.
//!
//! This state is the content of a snapshot. (The lectures' FIFO broadcast, over a log instead of reliable broadcast.)

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Command;
use crate::id::NodeId;
use crate::indication::PrefixHash;
use crate::layer::Context;
use crate::machines::{Machines, is_new};
use crate::reply::Reply;

/// The source of a sequence of numbers: a sender in one of its incarnations.
type Source = (NodeId, u32);

/// The progress of the deliveries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deliveries {
    position: u64,
    hash: PrefixHash,
    next: BTreeMap<Source, u64>,
    held: BTreeMap<(Source, u64), Command>,
    machines: Machines,
}

/// A command whose turn has come.
#[derive(Clone, Debug)]
pub(crate) struct ReadyCommand {
    /// The command.
    pub command: Command,
    /// Its result.
    pub outcome: CommandResult,
}

/// The result of a command.
#[derive(Clone, Debug)]
pub(crate) enum CommandResult {
    /// Its message is delivered at this position, from 1.
    Delivered(u64),
    /// Its operation was applied, and this is the reply.
    Applied(Reply),
}

/// The state as it stands in a snapshot.
#[derive(Serialize, Deserialize)]
struct Written {
    position: u64,
    hash: PrefixHash,
    next: Vec<(Source, u64)>,
    held: Vec<(Source, u64, u64)>,
    /// Operations that are held back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    ops: Vec<Command>,
    #[serde(default, skip_serializing_if = "is_new")]
    machines: Machines,
}

impl Deliveries {
    /// Handles the next entry of the log. Returns the deliveries that follow.
    pub(crate) fn apply(&mut self, command: &Command, cx: &Context<'_>) -> Vec<ReadyCommand> {
        let source = (command.sender, command.incarnation);
        if command.seq >= self.next.get(&source).copied().unwrap_or(0) {
            self.held.insert((source, command.seq), command.clone());
        }
        let mut delivered = Vec::new();
        while let Some(delivery) = self.release(source, cx) {
            delivered.push(delivery);
        }
        delivered
    }

    /// The number of delivered messages.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The hash of the delivered messages.
    pub(crate) fn hash(&self) -> PrefixHash {
        self.hash
    }

    /// Whether this command was delivered.
    pub(crate) fn delivered(&self, command: &Command) -> bool {
        command.seq < self.next.get(&(command.sender, command.incarnation)).copied().unwrap_or(0)
    }

    /// Whether the log so far has this command, delivered or held back.
    pub(crate) fn holds(&self, command: &Command) -> bool {
        self.delivered(command) || self.held.contains_key(&((command.sender, command.incarnation), command.seq))
    }

    /// The incomplete state of a snapshot with a planted bug, which does not record the delivered messages.
    #[must_use]
    pub(crate) fn without_numbers(&self) -> Self {
        Self { position: self.position, hash: self.hash, machines: self.machines.clone(), ..Self::default() }
    }

    /// The state machines.
    pub(crate) fn machines(&self) -> &Machines {
        &self.machines
    }

    /// The next command of a source, if it has arrived.
    fn release(&mut self, source: Source, cx: &Context<'_>) -> Option<ReadyCommand> {
        let next = self.next.entry(source).or_default();
        let command = self.held.remove(&(source, *next))?;
        *next += 1;
        let outcome = match &command.operation {
            Some(operation) => CommandResult::Applied(self.machines.apply(operation, cx)),
            None => {
                self.position += 1;
                self.hash = self.hash.and(command.message);
                CommandResult::Delivered(self.position)
            }
        };
        Some(ReadyCommand { command, outcome })
    }
}

impl Serialize for Deliveries {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let next = self.next.iter().map(|(source, seq)| (*source, *seq)).collect();
        let (ops, messages): (Vec<&Command>, Vec<&Command>) =
            self.held.values().partition(|command| command.operation.is_some());
        let held = messages.into_iter().map(|held| ((held.sender, held.incarnation), held.seq, held.message)).collect();
        let (ops, machines) = (ops.into_iter().cloned().collect(), self.machines.clone());
        Written { position: self.position, hash: self.hash, next, held, ops, machines }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Deliveries {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Written { position, hash, next, held, ops, machines } = Written::deserialize(deserializer)?;
        let message = |(source, seq, message): (Source, u64, u64)| {
            let (sender, incarnation) = source;
            Command { sender, incarnation, seq, message, operation: None }
        };
        let held = held.into_iter().map(message).chain(ops);
        let held = held.map(|command| (((command.sender, command.incarnation), command.seq), command)).collect();
        Ok(Self { position, hash, next: next.into_iter().collect(), held, machines })
    }
}

#[cfg(test)]
mod tests {
    use super::{Command, CommandResult, Deliveries};
    use crate::bugs::PlantedBugs;
    use crate::id::NodeId;
    use crate::layer::{Context, NodeIdentity};

    fn command(sender: u32, seq: u64) -> Command {
        Command { sender: NodeId(sender), incarnation: 1, seq, message: u64::from(sender) * 100 + seq, operation: None }
    }

    /// The new deliveries: positions and messages.
    fn apply(deliveries: &mut Deliveries, command: &Command) -> Vec<(u64, u64)> {
        let identity = NodeIdentity {
            me: NodeId(1),
            nodes: vec![NodeId(1)],
            incarnation: 1,
            seed: 0,
            bugs: PlantedBugs::default(),
        };
        let delivered = deliveries.apply(command, &Context::new(&identity, 0));
        let position = |outcome: &CommandResult| match outcome {
            CommandResult::Delivered(position) => *position,
            CommandResult::Applied(reply) => panic!("{reply:?}"),
        };
        delivered.iter().map(|delivery| (position(&delivery.outcome), delivery.command.message)).collect()
    }

    #[test]
    fn each_command_is_delivered_once_in_its_senders_order() {
        let mut deliveries = Deliveries::default();
        let log = [(1, 1), (2, 0), (1, 0), (1, 0), (1, 2), (2, 0)];
        let delivered = log.map(|(sender, seq)| apply(&mut deliveries, &command(sender, seq)));
        assert_eq!(delivered.concat(), [(1, 200), (2, 100), (3, 101), (4, 102)]);
    }

    #[test]
    fn a_snapshot_goes_on_as_the_state_itself() {
        let mut state = Deliveries::default();
        for (sender, seq) in [(1, 1), (2, 0)] {
            apply(&mut state, &command(sender, seq));
        }
        let text = serde_json::to_string(&state).unwrap();
        let mut restored: Deliveries = serde_json::from_str(&text).unwrap();
        assert_eq!(restored, state);
        assert!(restored.holds(&command(1, 1)) && !restored.holds(&command(1, 0)));
        assert_eq!(apply(&mut restored, &command(1, 0)), apply(&mut state, &command(1, 0)));
        assert_eq!(restored.hash(), state.hash());
    }
}
