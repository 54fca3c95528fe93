//! The interface between a simulation in virtual time and its nodes.
//!
//! A node gets one [`NodeInput`] at a time and returns a [`Reaction`]. It is a function of its inputs, which makes a
//! run repeatable. The simulation does not care whether a node is an algorithm inside this process, or a program that
//! has accepted a virtual clock (PROTOCOL.md).

use std::io;
use std::sync::Arc;

use serde_json::Value;
use temblor_checkers::status::ProcessStatus;
use temblor_node::journal::Files;

use crate::run::commands::{Incarnation, OutgoingRequest};
use crate::run::node_output::NodeOutput;
use crate::testbed::disk::faults::Disk;

/// Nodes by their positions in the plan.
pub trait Cluster {
    /// The content of a frame.
    type Body: Clone;

    /// The content as text, for the trace (the log of all frames). Only frames without a key need it.
    fn text(_body: &Self::Body) -> &[u8] {
        &[]
    }

    /// Starts `node` at time `now_ns`, with `init` as its first input.
    fn start(&mut self, node: usize, incarnation: Incarnation, now_ns: u64) -> Reaction<Self::Body>;

    /// Passes an input to a running node.
    fn input(&mut self, node: usize, now_ns: u64, input: NodeInput<Self::Body>) -> Reaction<Self::Body>;

    /// Kills a node, like SIGKILL.
    fn kill(&mut self, node: usize);

    /// The files of a node that is down or idle.
    ///
    /// # Errors
    /// The files can't be read, or are too large.
    fn files(&self, node: usize) -> io::Result<Files>;

    /// Whether a node reports its syncs; if so, all other data is not durable.
    fn reports_syncs(&self, node: usize) -> bool;

    /// The kinds of events that a node has offered to report in its reply to `init`, if it is a program.
    fn offers(&self, _node: usize) -> &[String] {
        &[]
    }

    /// The disk of a node that is down.
    fn disk(&mut self, node: usize) -> Box<dyn Disk + '_>;

    /// Writes a file of a node that is about to crash.
    ///
    /// # Errors
    /// The file can't be written.
    fn replace(&mut self, node: usize, file: &str, bytes: &[u8]) -> io::Result<()>;

    /// Details that help to find out why a node exited, in sentences.
    fn records(&self, _node: usize) -> Vec<String> {
        Vec::new()
    }
}

/// An input of a node.
#[derive(Clone, Debug)]
pub enum NodeInput<B> {
    /// A client asks for something.
    Request(OutgoingRequest),
    /// A client's request whose fields are in the plan, with its body as JSON.
    RequestWithBody(OutgoingRequest, String),
    /// A frame has arrived.
    Frame(PeerFrame<B>),
    /// The requested wake-up.
    Wake,
    /// A reply from the built-in service with this name, such as `lin-kv`.
    Served(&'static str, Value),
}

/// A frame between nodes.
#[derive(Clone, Debug)]
pub struct PeerFrame<B> {
    /// The sender.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// The name of the protocol step.
    pub key: Arc<str>,
    /// The content.
    pub body: B,
    /// The length on the wire, in bytes.
    pub bytes: usize,
}

/// The result of an input.
#[derive(Debug)]
pub struct Reaction<B> {
    /// The outputs, in order.
    pub said: Vec<Emitted<B>>,
    /// When the node wants to be woken, in ns.
    pub wake: Option<u64>,
    /// How the node exited at this input, if it did.
    pub end: Option<NodeExit>,
}

impl<B> Reaction<B> {
    /// A reaction without outputs or a wake-up.
    pub(crate) fn silence(end: Option<NodeExit>) -> Self {
        Self { said: Vec::new(), wake: None, end }
    }
}

/// One output of a node.
#[derive(Debug)]
pub enum Emitted<B> {
    /// A frame for a peer.
    Frame(PeerFrame<B>),
    /// A message for the harness, an observer or a client.
    Said(NodeOutput),
    /// A request to the service with this name.
    Call(&'static str, Value),
}

/// How a node exited without a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeExit {
    /// The node exited by itself.
    Exited {
        /// The exit status as a history writes it, such as `code 101`.
        status: ProcessStatus,
        /// The end of the node's log.
        why: String,
    },
    /// The node failed to start, for this reason.
    NotStarted(String),
    /// The node did not answer and was killed. The text has the details.
    Silent(String),
    /// The node wrote too much for one input and was killed.
    Flood {
        /// The limit that the node exceeded.
        bytes: u64,
    },
    /// The node was killed because it uses the real clock instead of the virtual one.
    Clockless,
    /// The node broke the rules of the virtual clock and was killed. The text continues a sentence after its name.
    Breach(String),
}
