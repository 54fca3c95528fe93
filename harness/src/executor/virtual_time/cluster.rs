//! The cluster: nodes that only answer one input at a time.
//!
//! A run is repeatable because each node is a function of its inputs. For everything around it, a stack in this process and a
//! process with a virtual clock (PROTOCOL.md) are the same.

use std::io;
use std::sync::Arc;

use serde_json::Value;
use temblor_node::journal::Files;

use crate::run::node_output::NodeOutput;
use crate::run::order::{Life, OutgoingRequest};
use crate::testbed::disk::faults::Disk;

/// Nodes by their positions in the plan.
pub trait Cluster {
    /// The content of a frame.
    type Body: Clone;

    /// The content as text, for the trace. Only frames without a key need it.
    fn text(_body: &Self::Body) -> &[u8] {
        &[]
    }

    /// Starts `node` at time `now_ns`, with `init` as its first input.
    fn start(&mut self, node: usize, life: Life, now_ns: u64) -> Reaction<Self::Body>;

    /// Passes an input to a running node.
    fn input(&mut self, node: usize, now_ns: u64, input: Input<Self::Body>) -> Reaction<Self::Body>;

    /// Kills a node, like SIGKILL.
    fn kill(&mut self, node: usize);

    /// The files of a node that is down or idle.
    ///
    /// # Errors
    /// They can't be read, or are too long for it.
    fn files(&self, node: usize) -> io::Result<Files>;

    /// Whether a node reports its syncs; if so, all other data is not durable.
    fn reports_syncs(&self, node: usize) -> bool;

    /// The reports that a node has offered in its reply to `init`, if it is a program.
    fn offers(&self, _node: usize) -> &[String] {
        &[]
    }

    /// The disk of a node that is down.
    fn disk(&mut self, node: usize) -> Box<dyn Disk + '_>;

    /// Writes a file of a node that is about to crash.
    ///
    /// # Errors
    /// It can't be written.
    fn replace(&mut self, node: usize, file: &str, bytes: &[u8]) -> io::Result<()>;

    /// Details that help to find out why a node exited, in sentences.
    fn records(&self, _node: usize) -> Vec<String> {
        Vec::new()
    }
}

/// An input of a node.
#[derive(Clone, Debug)]
pub enum Input<B> {
    /// A client asks for something.
    Request(OutgoingRequest),
    /// The same for a request whose fields are in the plan, with its body.
    RequestWithBody(OutgoingRequest, String),
    /// A frame has arrived.
    Frame(PeerFrame<B>),
    /// The requested wake-up.
    Wake,
    /// A reply from the service with this name.
    Served(&'static str, Value),
}

/// A frame between nodes.
#[derive(Clone, Debug)]
pub struct PeerFrame<B> {
    /// The sender.
    pub from: usize,
    /// Its receiver.
    pub to: usize,
    /// The name of the protocol step.
    pub key: Arc<str>,
    /// Its content.
    pub body: B,
    /// Its length on the wire, in bytes.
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
    /// An empty answer.
    pub fn silence(end: Option<NodeExit>) -> Self {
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
    /// It exited.
    Exited {
        /// Its status in the words of a history, such as `code 101`.
        status: String,
        /// The end of its log.
        why: String,
    },
    /// It failed to start, for this reason.
    NotStarted(String),
    /// It did not answer and was ended, for this reason.
    Silent(String),
    /// It wrote more than this many bytes for one input and was ended.
    Flood {
        /// Bytes.
        bytes: u64,
    },
    /// It uses its machine's clock and was ended.
    Clockless,
    /// It broke the rules of the virtual clock and was ended; the text follows its name.
    Breach(String),
}
