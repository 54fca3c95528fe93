//! The commands that the conductor sends to its executor: the public [`Order`]s, and those that `Order` can't express.

use serde_json::Value;
use temblor_workloads::plan::Aim;

use super::conductor::Conductor;
use super::inputs::Input;
use super::order::{Admin, Order};
use crate::testbed::machines::calls::CallOrder;
use crate::testbed::machines::control::CommandId;

/// Something for the executor to do.
#[derive(Debug)]
pub(crate) enum Command {
    /// An order, with the aim of its fault.
    Order(Order, Option<Box<Aim>>),
    /// Start or cancel a command on the machine of a node.
    OnMachine { job: CommandId, node: usize, admin: Admin },
    /// Answer a script, once all orders and their consequences are carried out.
    Reply { connection: u64, line: Value },
    /// An order for the fault of a remote call with this id.
    Call(u32, CallOrder),
    /// Ask the adapter of a node to read its log again, if it can.
    Reread(usize),
    /// Run each probe command of the description, on the first of these nodes that has it.
    Probe(Vec<usize>),
    /// Judge the history so far, and report what the demand still waits for.
    Preview,
    /// Show a progress message to the user.
    News(String),
}

/// The commands that the executor has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Outbox(Vec<Command>);

impl From<Order> for Command {
    fn from(order: Order) -> Self {
        Self::Order(order, None)
    }
}

impl Command {
    pub fn into_order(self) -> Option<Order> {
        if let Self::Order(order, _) = self { Some(order) } else { None }
    }

    /// The node at whose disk this command begins a fault.
    fn armed_disk(&self) -> Option<usize> {
        match self {
            Self::Order(Order::AwaitIo { node, .. }, _) => Some(*node),
            Self::Order(Order::Degrade { node, kind, .. }, _) if kind.needs_disk() => Some(*node),
            _ => None,
        }
    }

    fn starts(&self, node: usize) -> bool {
        matches!(self, Self::Order(Order::Start { node: started, .. }, _) if *started == node)
    }
}

impl Outbox {
    pub fn push(&mut self, command: impl Into<Command>) {
        self.0.push(command.into());
    }

    /// The commands that are orders.
    pub fn iter(&self) -> impl Iterator<Item = &Order> {
        self.0.iter().filter_map(|command| if let Command::Order(order, _) = command { Some(order) } else { None })
    }
}

impl Conductor<'_> {
    /// The orders for the executor. Their causes have already been written.
    pub fn orders(&mut self) -> Vec<Order> {
        // Only real systems have other commands than orders, and no public function gives a conductor a description.
        self.commands().into_iter().filter_map(Command::into_order).collect()
    }

    /// The commands for the executor. Their causes have already been written.
    pub(crate) fn commands(&mut self) -> Vec<Command> {
        self.apply(self.now_ns, Input::Dispatch);
        self.recorder.write();
        let mut commands = std::mem::take(&mut self.orders.0);
        for command in &mut commands {
            if let Command::Order(order, aim) = command
                && let Order::Disturb { fault, .. }
                | Order::Reset { fault, .. }
                | Order::Damage { fault, .. }
                | Order::Degrade { fault, .. } = order
            {
                *aim = self.planned(*fault).and_then(|fault| fault.on.clone()).map(Box::new);
            }
        }
        arm_disks_first(&mut commands);
        commands
    }
}

/// Moves each order that arms a node's disk ahead of that node's start. A fault that the start triggers is ordered
/// after it, and would miss the calls that the node makes while the other nodes are being started.
fn arm_disks_first(commands: &mut [Command]) {
    for at in 0..commands.len() {
        let Some(node) = commands[at].armed_disk() else { continue };
        if let Some(start) = commands[..at].iter().rposition(|command| command.starts(node)) {
            commands[start..=at].rotate_right(1);
        }
    }
}
