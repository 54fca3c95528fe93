//! A table for the payment workload, in which shops ask a service to charge a card. It shows the reply to each request
//! beside what the service's own ledger has recorded.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_checkers::op::{Kind, Node, Other};

use super::{Table, TableRow};

/// The most charges to remember; the oldest are dropped.
const CHARGES_MAX: usize = 65_536;

/// A shop's request to charge a card, with the reply that it got.
#[derive(Clone, Debug, Default)]
struct ChargeRequest {
    node: String,
    card: String,
    amount: u64,
    outcome: &'static str,
}

/// A charge that the service has made, at position `pos` of its ledger.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LedgerRecord {
    node: usize,
    pos: u64,
    key: String,
}

/// The requests and the ledger of the payment workload, collected op by op.
#[derive(Debug, Default)]
pub(super) struct Payments {
    charges: BTreeMap<u64, ChargeRequest>,
    /// By card and amount.
    records: BTreeMap<(String, u64), Vec<LedgerRecord>>,
}

impl Payments {
    /// Records a client's op, if it is the request for a charge or its reply.
    pub(crate) fn record_request(&mut self, kind: Kind, other: &Other) {
        let text = |key: &str| other.value.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
        let number = |key: &str| other.value.get(key).and_then(Value::as_u64);
        let (true, Some(charge)) = (other.f == "charge", number("charge")) else { return };
        if self.charges.len() >= CHARGES_MAX {
            self.charges.pop_first();
        }
        let entry = self.charges.entry(charge).or_default();
        *entry = ChargeRequest {
            node: text("node"),
            card: text("card"),
            amount: number("amount").unwrap_or_default(),
            outcome: match kind {
                Kind::Invoke => "nothing",
                Kind::Ok => "charged",
                Kind::Fail => "failed",
                Kind::Info => "no reply",
            },
        };
    }

    /// Records a node's op, if it reports an entry of the ledger.
    pub(crate) fn record_ledger_entry(&mut self, node: Node, other: &Other) {
        let text = |key: &str| other.value.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
        let number = |key: &str| other.value.get(key).and_then(Value::as_u64).unwrap_or_default();
        if other.f == "charged" && self.records.len() < CHARGES_MAX {
            let records = self.records.entry((text("card"), number("amount"))).or_default();
            records.push(LedgerRecord { node: node.at(), pos: number("pos"), key: text("key") });
        }
    }

    /// The title of a node's lane. In the payment workload, the first node is the service, and the others are shops.
    pub(crate) fn lane_title(&self, node: usize, name: &str) -> String {
        match (self.charges.is_empty(), node) {
            (true, _) => name.to_owned(),
            (_, 0) => format!("{name} service"),
            _ => format!("{name} shop"),
        }
    }

    /// The table of all charges; `None` if there are none.
    pub(super) fn all(&self) -> Option<Table> {
        self.table(&self.charges.keys().copied().collect())
    }

    /// The table of the charges with these numbers; `None` if there are none.
    pub(super) fn table(&self, mentioned: &BTreeSet<u64>) -> Option<Table> {
        let row = |number: &u64| {
            let charge = self.charges.get(number)?;
            let records = self.records.get(&(charge.card.clone(), charge.amount));
            let records: BTreeSet<&LedgerRecord> = records.into_iter().flatten().collect();
            let ledger_cell = ledger_cell(&records);
            let remark = match (charge.outcome, records.len()) {
                ("charged", 0) => "not charged",
                ("failed", 1..) => "charged anyway",
                (_, 2..) => "charged twice",
                _ => "",
            };
            let requester = format!("{}, {}p", charge.node, charge.amount);
            let cells = vec![number.to_string(), requester, charge.outcome.to_owned(), ledger_cell];
            Some(TableRow { cells, wrong: !remark.is_empty(), remark: remark.to_owned() })
        };
        let rows: Vec<TableRow> = mentioned.iter().filter_map(row).collect();
        let head = ["charge", "asked by", "reply", "ledger"].map(str::to_owned).to_vec();
        let title = "What the shop learned, and what the ledger says".to_owned();
        (!rows.is_empty()).then_some(Table { title, head, rows })
    }
}

/// The cell for a charge's ledger records: `record 1, record 2 (key n2/1/1)`.
fn ledger_cell(records: &BTreeSet<&LedgerRecord>) -> String {
    let keys: BTreeSet<&str> = records.iter().map(|record| record.key.as_str()).filter(|key| !key.is_empty()).collect();
    let keys: Vec<&str> = keys.into_iter().collect();
    let listed: Vec<String> = records.iter().map(|record| format!("record {}", record.pos)).collect();
    match (listed.is_empty(), keys.is_empty()) {
        (true, _) => "no record".to_owned(),
        (_, true) => listed.join(", "),
        _ => format!("{} (key {})", listed.join(", "), keys.join(", ")),
    }
}
