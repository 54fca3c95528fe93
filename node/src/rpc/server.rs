//! The payment service: charges cards, with a ledger on stable storage.
//!
//! ```text
//! on receiving (CHARGE, call, key, card, amount) from client c do
//!     if the card is declined then send (DECLINED, call) to c
//!     else if key is known then send (CHARGED, call) to c        // it is done already
//!     else
//!         append (key, card, amount) to the ledger               // one record: both or neither survive
//!         send (CHARGED, call) to c
//! ```

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{CallId, Message, RpcMode};
use crate::bugs::Bug;
use crate::indication::Indication;
use crate::layer::Context;

/// The card that the bank always declines.
const DECLINED: &str = "4000 0000 0000 0002";

/// A charge in the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The idempotency key of the call, if it had one.
    pub key: Option<String>,
    /// The card.
    pub card: String,
    /// The amount, in pence.
    pub amount: u64,
}

/// The server's state.
#[derive(Debug)]
pub(super) struct Server {
    mode: RpcMode,
    ledger: Vec<Record>,
    keys: BTreeSet<String>,
}

impl Server {
    /// A server with an empty ledger.
    pub(super) fn new(mode: RpcMode) -> Self {
        Self { mode, ledger: Vec::new(), keys: BTreeSet::new() }
    }

    /// All charges.
    pub(crate) fn ledger(&self) -> &[Record] {
        &self.ledger
    }

    /// Handles a call; `None` means no reply.
    pub(super) fn charge(
        &mut self,
        call: CallId,
        key: Option<String>,
        card: String,
        amount: u64,
        cx: &mut Context<'_>,
    ) -> Option<Message> {
        if card == DECLINED && !cx.bug(Bug::ChargesDeclinedCard) {
            return Some(Message::Declined { call });
        }
        let known = key.as_ref().is_some_and(|key| self.keys.contains(key));
        if known {
            return (!cx.bug(Bug::SilentOnRepeat)).then_some(Message::Charged { call });
        }
        let declined = card == DECLINED;
        let amount = if cx.bug(Bug::TruncatesPence) { (amount as f64 / 100.0 * 100.0) as u64 } else { amount };
        self.append(Record { key, card, amount }, cx);
        Some(if declined { Message::Declined { call } } else { Message::Charged { call } })
    }

    fn append(&mut self, record: Record, cx: &mut Context<'_>) {
        let bytes = serde_json::to_vec(&record).expect("a record is plain data");
        if cx.bug(Bug::AnswersBeforeStored) && self.ledger.len() % 4 != 3 {
            cx.store_lazily(bytes);
        } else {
            cx.store(bytes);
        }
        if let (Some(key), RpcMode::MemoryKeys | RpcMode::DurableKeys) = (&record.key, self.mode) {
            self.keys.insert(key.clone());
        }
        self.ledger.push(record);
        self.report(self.ledger.len() - 1, cx);
    }

    /// Restores the ledger from stable storage. Keys that were only in memory are lost.
    pub(super) fn recover(&mut self, records: &[Vec<u8>], cx: &mut Context<'_>) {
        for bytes in records {
            let record: Record = serde_json::from_slice(bytes).expect("a record is as this layer wrote it");
            if self.mode == RpcMode::DurableKeys && !cx.bug(Bug::KeysForgotten) {
                self.keys.extend(record.key.clone());
            }
            self.ledger.push(record);
            // The report may have been lost in the crash.
            self.report(self.ledger.len() - 1, cx);
        }
    }

    fn report(&self, at: usize, cx: &mut Context<'_>) {
        let Record { key, card, amount } = self.ledger[at].clone();
        cx.indicate(Indication::Charged { pos: at as u64 + 1, key, card, amount });
    }
}
