//! The replies to charges, side by side with the ledger.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_checkers::op::{Kind, Node, Other};

use super::{Table, TableRow};

/// The most charges to remember; the oldest are dropped.
const KEPT: usize = 65_536;

/// One charge.
#[derive(Clone, Debug, Default)]
struct Charge {
    node: String,
    card: String,
    amount: u64,
    outcome: &'static str,
}

/// One record of a ledger.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Record {
    node: usize,
    pos: u64,
    key: String,
}

/// Charges while a history is read.
#[derive(Debug, Default)]
pub struct Payments {
    charges: BTreeMap<u64, Charge>,
    /// By card and amount.
    records: BTreeMap<(String, u64), Vec<Record>>,
}

impl Payments {
    /// Records a client's op.
    pub fn asked(&mut self, kind: Kind, other: &Other) {
        let text = |key: &str| other.value.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
        let number = |key: &str| other.value.get(key).and_then(Value::as_u64);
        let (true, Some(charge)) = (other.f == "charge", number("charge")) else { return };
        if self.charges.len() >= KEPT {
            self.charges.pop_first();
        }
        let entry = self.charges.entry(charge).or_default();
        *entry = Charge {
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

    /// Records an entry of the ledger.
    pub fn charged(&mut self, node: Node, other: &Other) {
        let text = |key: &str| other.value.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
        let number = |key: &str| other.value.get(key).and_then(Value::as_u64).unwrap_or_default();
        if other.f == "charged" && self.records.len() < KEPT {
            let records = self.records.entry((text("card"), number("amount"))).or_default();
            records.push(Record { node: node.at(), pos: number("pos"), key: text("key") });
        }
    }

    /// What a node is for others: the first one charges cards for shops.
    pub fn role(&self, node: usize, name: &str) -> String {
        match (self.charges.is_empty(), node) {
            (true, _) => name.to_owned(),
            (_, 0) => format!("{name} service"),
            _ => format!("{name} shop"),
        }
    }

    /// All charges; `None` if there are none.
    pub fn all(&self) -> Option<Table> {
        self.table(&self.charges.keys().copied().collect())
    }

    /// The charges with these numbers; `None` if there are none.
    pub fn table(&self, named: &BTreeSet<u64>) -> Option<Table> {
        let row = |number: &u64| {
            let charge = self.charges.get(number)?;
            let records = self.records.get(&(charge.card.clone(), charge.amount));
            let records: BTreeSet<&Record> = records.into_iter().flatten().collect();
            let ledger = ledger(&records);
            let remark = match (charge.outcome, records.len()) {
                ("charged", 0) => "not charged",
                ("failed", 1..) => "charged anyway",
                (_, 2..) => "charged twice",
                _ => "",
            };
            let asked = format!("{}, {}p", charge.node, charge.amount);
            let cells = vec![number.to_string(), asked, charge.outcome.to_owned(), ledger];
            Some(TableRow { cells, wrong: !remark.is_empty(), remark: remark.to_owned() })
        };
        let rows: Vec<TableRow> = named.iter().filter_map(row).collect();
        let head = ["charge", "asked by", "reply", "ledger"].map(str::to_owned).to_vec();
        let title = "What the shop learned, and what the ledger says".to_owned();
        (!rows.is_empty()).then_some(Table { title, head, rows })
    }
}

/// `record 1, record 2 (key n2/1/1)`.
fn ledger(records: &BTreeSet<&Record>) -> String {
    let keys: BTreeSet<&str> = records.iter().map(|record| record.key.as_str()).filter(|key| !key.is_empty()).collect();
    let keys: Vec<&str> = keys.into_iter().collect();
    let listed: Vec<String> = records.iter().map(|record| format!("record {}", record.pos)).collect();
    match (listed.is_empty(), keys.is_empty()) {
        (true, _) => "no record".to_owned(),
        (_, true) => listed.join(", "),
        _ => format!("{} (key {})", listed.join(", "), keys.join(", ")),
    }
}
