//! The commands that the conductor sends to its executor, and the outbox in which they wait.
//!
//! Most commands wrap an [`Order`], such as starting a node or beginning a fault. `Order` is released API and can't
//! grow, so the commands that only real systems need are further variants of [`Command`].
//!
//! The conductor's handlers push commands to its `outbox`. After each input, the executor fetches them with `commands`.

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
    /// Carry out an order. If it injects a fault, the [`Aim`] has the ports, file or disk call that the fault targets.
    Order(Order, Option<Box<Aim>>),
    /// Run a program on the machine of a node, or cancel it. `admin` says which: a set-up step, a test, a readiness
    /// check and so on. Its outcome comes back under the id `job`.
    OnMachine { job: CommandId, node: usize, admin: Admin },
    /// Send this line to a user's script on the control socket, once no other command is left.
    Reply { connection: u64, line: Value },
    /// Arm, release or heal the fault with this id, which targets a remote call such as an HTTP request.
    Call(u32, CallOrder),
    /// Ask the adapter of this node to read the system's replicated log again, if it can.
    Reread(usize),
    /// Publish the demand's fresh messages: run each daemon's `probe` command on the first of these nodes that has it.
    Probe(Vec<usize>),
    /// Judge the history so far, and report which deliveries or leaders are still owed.
    JudgePreview,
    /// Show a progress message to the user.
    ShowProgress(String),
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
    /// The order that this command wraps, if it is one.
    pub fn into_order(self) -> Option<Order> {
        if let Self::Order(order, _) = self { Some(order) } else { None }
    }

    /// The node on whose served disk this command sets up a fault: a crash at a disk call (`AwaitIo`), or lasting
    /// errors or delays (`Degrade`).
    fn disk_fault_node(&self) -> Option<usize> {
        match self {
            Self::Order(Order::AwaitIo { node, .. }, _) => Some(*node),
            Self::Order(Order::Degrade { node, kind, .. }, _) if kind.needs_disk() => Some(*node),
            _ => None,
        }
    }

    fn starts_node(&self, node: usize) -> bool {
        matches!(self, Self::Order(Order::Start { node: started, .. }, _) if *started == node)
    }
}

impl Outbox {
    pub fn push(&mut self, command: impl Into<Command>) {
        self.0.push(command.into());
    }

    /// The waiting orders. Other commands are skipped.
    pub fn orders(&self) -> impl Iterator<Item = &Order> {
        self.0.iter().filter_map(|command| if let Command::Order(order, _) = command { Some(order) } else { None })
    }
}

impl Conductor<'_> {
    /// Takes the orders that wait for the executor. The ops that caused them are written to the history first, so an
    /// `invoke` is recorded before its request is sent.
    pub fn orders(&mut self) -> Vec<Order> {
        // This drops nothing: only real systems get other commands, and the public API can't give a conductor a
        // description.
        self.commands().into_iter().filter_map(Command::into_order).collect()
    }

    /// Like [`Self::orders`], but takes all commands.
    pub(crate) fn commands(&mut self) -> Vec<Command> {
        // This input lets the conductor excuse the user's tests on machines that the commands are about to hit.
        self.apply(self.now_ns, Input::Dispatch);
        self.recorder.write();

        let mut commands = std::mem::take(&mut self.outbox.0);
        for command in &mut commands {
            // An `Order` has no field for its fault's aim, so attach that from the plan.
            if let Command::Order(order, aim) = command
                && let Some(id) = aimable_fault(order)
            {
                *aim = self.fault_by_id(id).and_then(|fault| fault.on.clone()).map(Box::new);
            }
        }

        move_disk_faults_before_starts(&mut commands);
        commands
    }
}

/// The id of the fault that this order injects, if an aim can narrow such a fault.
fn aimable_fault(order: &Order) -> Option<u32> {
    match order {
        // Link faults and connection resets can be aimed at ports.
        Order::Disturb { fault, .. } | Order::Reset { fault, .. } => Some(*fault),
        // Damage can be aimed at a file, and a lasting disk fault at a disk call.
        Order::Damage { fault, .. } | Order::Degrade { fault, .. } => Some(*fault),
        _ => None,
    }
}

/// Moves each disk fault ahead of the start of its node. A fault that is triggered by a node's start is queued after
/// that start. Left there, it would miss the disk calls that the node makes while the executor starts the other nodes.
fn move_disk_faults_before_starts(commands: &mut [Command]) {
    for at in 0..commands.len() {
        let Some(node) = commands[at].disk_fault_node() else { continue };
        if let Some(start) = commands[..at].iter().rposition(|command| command.starts_node(node)) {
            commands[start..=at].rotate_right(1);
        }
    }
}
