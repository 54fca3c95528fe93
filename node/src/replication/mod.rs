//! The common part of all replication algorithms: how clients' requests become commands, and how a log of commands becomes
//! deliveries. Each algorithm has its own way to agree on a log.
//!
//! A message becomes a command with its sender's next number. The log may have a command twice, because senders repeat their
//! requests, and a sender's commands in any order. [`Deliveries`] is a deterministic function of the log that delivers each
//! command once, in the sender's order. So all nodes with the same log deliver the same messages at the same positions:
//! FIFO-total order broadcast.

mod command;
mod deliveries;
mod requests;
mod service;

pub(crate) use command::{Command, CommandBody};
pub(crate) use deliveries::{CommandResult, Deliveries, ReadyCommand};
pub(crate) use requests::{OpenRequests, Request};
pub(crate) use service::{MachineKind, ReplicatedService};
