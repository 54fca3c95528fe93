//! Records the replies that a node gives without its peers: echoes and generated ids.

use std::collections::BTreeMap;

use serde_json::Value;

use super::faults::Moment;
use super::values::identity;
use crate::op::Node;
use crate::text::{excerpt, shortened};

/// How many wrong replies of each kind to keep.
const MAX_WRONG_REPLIES: usize = 10_000;

/// When a reply came, and between whom.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordedReply {
    /// The line of the reply.
    pub at: Moment,
    /// The client that received it.
    pub client: u32,
    /// The node that sent it.
    pub node: Node,
}

/// An echo that differs from its request.
#[derive(Clone, Debug)]
pub(crate) struct WrongEcho {
    /// The request.
    pub asked: Moment,
    /// The text to echo.
    pub sent: String,
    /// The reply.
    pub answer: RecordedReply,
    /// The text that came back.
    pub received: String,
}

/// An id that was generated twice.
#[derive(Clone, Debug)]
pub(crate) struct RepeatedId {
    /// The id, as JSON.
    pub id: String,
    /// The first reply with it.
    pub first: RecordedReply,
    /// The second reply with it.
    pub again: RecordedReply,
}

/// All echoes and ids of a history.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// Completed echoes.
    pub echoes: u64,
    /// The first echoes that differ from their requests.
    pub wrong_echoes: Vec<WrongEcho>,
    /// Generated ids.
    pub ids: u64,
    /// The first ids that were generated twice.
    pub repeated_ids: Vec<RepeatedId>,
    /// By client: its open echo request.
    open_echoes: BTreeMap<u32, (Moment, Value)>,
    /// By id: the first reply with it.
    first_reply_by_id: BTreeMap<String, RecordedReply>,
}

impl Answers {
    /// Records a request for an echo.
    pub(crate) fn request_echo(&mut self, at: Moment, client: u32, sent: &Value) {
        self.open_echoes.insert(client, (at, sent.clone()));
    }

    /// Records the reply to an echo request, and compares the two.
    pub(crate) fn receive_echo(&mut self, answer: RecordedReply, received: &Value) {
        let Some((asked, sent)) = self.open_echoes.remove(&answer.client) else { return };
        self.echoes += 1;
        if sent != *received && self.wrong_echoes.len() < MAX_WRONG_REPLIES {
            let sent = excerpt(&sent);
            let received = excerpt(received);
            self.wrong_echoes.push(WrongEcho { asked, sent, answer, received });
        }
    }

    /// Forgets an echo request that ended without a reply.
    pub(crate) fn end_echo(&mut self, client: u32) {
        self.open_echoes.remove(&client);
    }

    /// Records a generated id, and checks that it is new.
    pub(crate) fn receive_id(&mut self, answer: RecordedReply, id: &Value) {
        self.ids += 1;
        let id = identity(id);
        match self.first_reply_by_id.get(&id) {
            Some(first) if self.repeated_ids.len() < MAX_WRONG_REPLIES => {
                self.repeated_ids.push(RepeatedId { id: shortened(&id), first: *first, again: answer });
            }
            Some(_) => {}
            None => drop(self.first_reply_by_id.insert(id, answer)),
        }
    }
}
