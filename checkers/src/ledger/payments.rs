//! Records payments: the charges that clients requested, the replies, and the payment service's final list of charges,
//! which its protocol calls the `ledger`.
//!
//! A charge is identified by card and amount. If a customer buys the same thing twice, both charges are counted
//! together.

use std::collections::BTreeMap;

use serde_json::Value;

use super::faults::{FaultState, Moment};
use crate::op::{Kind, Node};

/// How many lines of one account to keep for witnesses.
const MAX_LINES: usize = 8;

/// A purchase: a card, and an amount in pence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Purchase {
    /// The card.
    pub card: String,
    /// The amount, pence.
    pub amount: u64,
}

/// The requests and charges of one purchase.
#[derive(Clone, Debug, Default)]
pub(crate) struct Account {
    /// How many requests there were for this purchase.
    pub asked: u64,
    /// Requests that were acknowledged.
    pub acknowledged: u64,
    /// Requests that were acknowledged after the last read of the charges began, so that it need not show them.
    pub late: u64,
    /// Requests that definitely failed.
    pub failed: u64,
    /// How often the service's list of charges contains the purchase.
    pub charged: u64,
    /// Whether a fault was in force during a request.
    pub disturbed: bool,
    /// How many faults had begun when the first request was made.
    faults_before: u64,
    /// The first lines about the purchase.
    pub lines: Vec<PurchaseLine>,
}

/// A line about a purchase.
#[derive(Clone, Debug)]
pub(crate) struct PurchaseLine {
    /// The line of the history.
    pub at: Moment,
    /// The client or node that the line is from.
    pub who: Author,
    /// What the line records.
    pub what: LineKind,
}

/// The author of a line about a purchase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Author {
    /// A client, and the node that it talks to.
    Client(u32, Node),
    /// A node.
    Server(Node),
}

/// The content of a line about a purchase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LineKind {
    /// A request for this charge.
    Asked(u64),
    /// The charge was acknowledged.
    Acknowledged(u64),
    /// The charge has definitely failed.
    Failed(u64),
    /// The outcome is unknown.
    Unsure(u64),
    /// The service has recorded the charge, at this position and with this key.
    Charged(u64, Option<String>),
}

/// A read of the service's list of charges.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    /// The line of the reply.
    pub at: Moment,
    /// The client that read it.
    pub client: u32,
    /// The node that replied.
    pub server: Node,
}

/// All payments of a history.
#[derive(Debug, Default)]
pub(crate) struct PaymentLedger {
    /// By purchase.
    pub accounts: BTreeMap<Purchase, Account>,
    /// The last read of the list of charges.
    pub reading: Option<Reading>,
    /// By client: the line of its request for the list of charges.
    open_reads: BTreeMap<u32, u64>,
    /// By client: the first parts of the list that it is reading.
    parts: BTreeMap<u32, Vec<Purchase>>,
    /// Charges acknowledged since the first request for the list, with their lines.
    late_acknowledgements: Vec<(Purchase, u64)>,
}

impl Account {
    /// How many charges are allowed: one for each request that has not definitely failed.
    pub(crate) fn allowed(&self) -> u64 {
        self.asked.saturating_sub(self.failed)
    }

    fn keep_line(&mut self, line: PurchaseLine) {
        if self.lines.len() < MAX_LINES {
            self.lines.push(line);
        }
    }
}

impl PaymentLedger {
    /// Records a client's request for a charge, or its reply, with the current state of faults.
    pub(crate) fn request(&mut self, kind: Kind, at: Moment, who: Author, value: &Value, fault_state: FaultState) {
        let Some((purchase, number)) = purchase(value).zip(value.get("charge").and_then(Value::as_u64)) else { return };
        if kind == Kind::Ok && (self.reading.is_some() || !self.open_reads.is_empty()) {
            self.late_acknowledgements.push((purchase.clone(), at.index));
        }

        let account = self.accounts.entry(purchase).or_default();
        if account.asked == 0 {
            account.faults_before = fault_state.begun;
        }
        account.disturbed |= fault_state.in_force || fault_state.begun > account.faults_before;

        let what = match kind {
            Kind::Invoke => {
                account.asked += 1;
                LineKind::Asked(number)
            }
            Kind::Ok => {
                account.acknowledged += 1;
                account.late += u64::from(self.reading.is_some());
                LineKind::Acknowledged(number)
            }
            Kind::Fail => {
                account.failed += 1;
                LineKind::Failed(number)
            }
            Kind::Info => LineKind::Unsure(number),
        };
        account.keep_line(PurchaseLine { at, who, what });
    }

    /// Records a server's report of a charge. A repeated report after a restart is not a second charge.
    pub(crate) fn charged(&mut self, at: Moment, server: Node, value: &Value) {
        let Some(purchase) = purchase(value) else { return };
        let position = value.get("pos").and_then(Value::as_u64).unwrap_or_default();
        let key = value.get("key").and_then(Value::as_str).map(str::to_owned);
        let account = self.accounts.entry(purchase).or_default();
        let is_same_charge =
            |line: &PurchaseLine| matches!(line.what, LineKind::Charged(known, _) if known == position);
        if !account.lines.iter().any(is_same_charge) {
            account.keep_line(PurchaseLine { at, who: Author::Server(server), what: LineKind::Charged(position, key) });
        }
    }

    /// Records a client's request for the list of charges.
    pub(crate) fn request_charges(&mut self, at: Moment, client: u32) {
        self.open_reads.insert(client, at.index);
    }

    /// Records a part of the list of charges, after which more will follow.
    pub(crate) fn read_part(&mut self, client: u32, records: &[Value]) {
        self.parts.entry(client).or_default().extend(records.iter().filter_map(purchase));
    }

    /// Records the reply with the list of charges. Only the last read counts.
    pub(crate) fn read(&mut self, reading: Reading, records: &[Value]) {
        for account in self.accounts.values_mut() {
            account.charged = 0;
            account.late = 0;
        }

        // The list need not contain the charges that were acknowledged after it was requested.
        let asked = self.open_reads.remove(&reading.client).unwrap_or(reading.at.index);
        for (purchase, _) in self.late_acknowledgements.iter().filter(|(_, at)| *at > asked) {
            self.accounts.entry(purchase.clone()).or_default().late += 1;
        }

        let earlier_parts = self.parts.remove(&reading.client).unwrap_or_default();
        for purchase in earlier_parts.into_iter().chain(records.iter().filter_map(purchase)) {
            self.accounts.entry(purchase).or_default().charged += 1;
        }
        self.reading = Some(reading);
    }
}

/// The card and amount in a value.
fn purchase(value: &Value) -> Option<Purchase> {
    let card = value.get("card")?.as_str()?.to_owned();
    Some(Purchase { card, amount: value.get("amount")?.as_u64()? })
}
