//! The algorithms of Martin Kleppmann's lectures on distributed systems, and the interface for writing your own.
//!
//! An algorithm is a [`layer::Layer`]: a state machine that reacts to requests, packets and timers, and does no I/O. So the same code runs
//! as a real process and in temblor's simulator.
//!
//! ```
//! use temblor_node::id::NodeId;
//! use temblor_node::layer::{Context, Layer, To};
//! use temblor_node::packet::Packet;
//!
//! /// Best-effort broadcast: send each message once to every node.
//! #[derive(Debug)]
//! struct SendOnce;
//!
//! impl Layer for SendOnce {
//!     fn request(&mut self, _: To, packet: Packet, cx: &mut Context<'_>) {
//!         cx.send(To::Others, packet.clone());
//!         cx.deliver(cx.me(), packet);
//!     }
//!
//!     fn receive(&mut self, from: NodeId, packet: Packet, cx: &mut Context<'_>) {
//!         cx.deliver(from, packet);
//!     }
//! }
//!
//! // Pass this function to `temblor::Check::layers` to test the algorithm under faults.
//! fn layers() -> Vec<Box<dyn Layer>> {
//!     vec![Box::new(SendOnce)]
//! }
//! assert!(layers()[0].broadcasts());
//! ```
//!
//! # What you need
//! - [`layer::Layer`] and [`layer::Context`] are the interface, and [`packet::Packet`] is what layers exchange.
//! - [`serve`] runs your layers as a node's process.
//! - [`layers`] has the broadcast algorithms, which you can stack below your own. [`algorithms::ALGORITHMS`] lists all bundled ones.
//!
//! Everything else serves the `temblor` command, and may change in any release.

pub mod algorithms;
#[doc(hidden)]
pub mod bugs;
mod choice;
#[doc(hidden)]
pub mod consensus;
mod crdts;
mod exercises;
pub mod id;
#[doc(hidden)]
pub mod indication;
#[doc(hidden)]
pub mod journal;
pub mod layer;
pub mod layers;
#[doc(hidden)]
pub mod machines;
#[doc(hidden)]
pub mod model;
#[doc(hidden)]
pub mod node;
pub mod packet;
#[doc(hidden)]
pub mod promises;
#[doc(hidden)]
pub mod records;
mod registers;
mod replication;
#[doc(hidden)]
pub mod reply;
#[doc(hidden)]
pub mod request;
#[doc(hidden)]
pub mod rpc;
#[doc(hidden)]
pub mod runtime;
#[doc(hidden)]
pub mod stack;

pub use runtime::serve;
#[doc(hidden)]
pub use runtime::{NodeArgs, main};
