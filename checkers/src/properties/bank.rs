//! A bank: clients transfer money between accounts, and read all balances at once (Gray and Reuter 1993; Jepsen's bank test).
//!
//! - Total constant: the balances of every read add up to what the accounts opened with, and no account comes or goes by itself.
//! - No overdraft: no read has a negative balance.
//! - Transfers survive: the final balances fit the acknowledged transfers (`bank/survival.rs`).
//!
//! The first two hold for stale reads too, so snapshot isolation is enough for them.

mod record;
mod survival;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::ledger::Ledger;
use crate::ledger::requests::RecordedRequest;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};
use crate::unknown::Unknown;
use record::{Account, Opening, Read, Record};

/// One of the three, with what clients did so far.
struct Bank {
    record: Record,
    judge: fn(&Record, &Opening, &Ending<'_>) -> Finding,
}

/// A checker of `total-constant`.
pub fn total_constant() -> Box<dyn Property> {
    Box::new(Bank { record: Record::default(), judge: totals })
}

/// A checker of `no-overdraft`.
pub fn no_overdraft() -> Box<dyn Property> {
    Box::new(Bank { record: Record::default(), judge: overdrafts })
}

/// A checker of `transfers-survive`.
pub fn transfers_survive() -> Box<dyn Property> {
    Box::new(Bank { record: Record::default(), judge: survival::final_balances })
}

impl Property for Bank {
    fn wants(&self) -> &'static [&'static str] {
        &["transfer", "balances"]
    }

    fn only_reads(&self, f: &str, _value: &Value) -> bool {
        f == "balances"
    }

    fn requested(&mut self, _ledger: &Ledger, request: &RecordedRequest, f: &str, value: &Value) {
        match f {
            "transfer" => self.record.transfer(request, value),
            _ => self.record.read(request, &value["balances"]),
        }
    }

    fn finish(mut self: Box<Self>, end: &Ending<'_>) -> Finding {
        if self.record.is_empty() {
            return Finding::of_safety(Tally::new(), 0);
        }
        let opening = self.record.opening(end.ledger.initially.as_ref());
        let mut finding = (self.judge)(&self.record, &opening, end);
        let unread = || self.record.reads.is_empty().then(|| "no client has read the balances".into());
        finding.unknown = self.record.unreadable.take().map(Unknown::checker_error).or_else(unread).or(finding.unknown);
        finding
    }
}

fn totals(record: &Record, opening: &Opening, end: &Ending<'_>) -> Finding {
    let mut tally = Tally::new();
    let usual = usual_read(record);
    let Some(total) = opening.total.or(usual.map(Read::total)) else { return Finding::of_safety(tally, 0) };
    // Without a known total, another read is the evidence.
    let mut right = usual.filter(|_| opening.total.is_none());
    let used: BTreeSet<Account> = record.transfers.iter().flat_map(|transfer| [transfer.from, transfer.to]).collect();
    for read in &record.reads {
        let earlier = right.filter(|_| opening.balances.is_none() && !record.lacks_transfer);
        let strange = || Some(("unknown-account", strange_account(record, &used, earlier?, read)?));
        let Some((shape, wrong)) = misread(record, read, opening, total).or_else(strange) else {
            right = Some(read);
            continue;
        };
        tally.add(None, Rank::First, read.at, || {
            let is_later = right.is_some_and(|right| right.at > read.at);
            let right = right.map(|right| Point::find(OpRef::Line(right.at), format!("the total is {total}")));
            let mut points: Vec<Point> = right.into_iter().collect();
            points.insert(if is_later { 0 } else { points.len() }, Point::find(OpRef::Line(read.at), wrong.clone()));
            proof(shape, format!("in a read of {}, {wrong}", end.name(read.node)), points, read)
        });
    }
    let first = record.transfers.iter().filter_map(|transfer| transfer.acknowledged().map(|_| transfer.asked)).min();
    let exercised = record.reads.iter().filter(|read| first.is_some_and(|first| first < read.at)).count();
    Finding::of_safety(tally, exercised as u64)
}

/// The first read with the most common total.
fn usual_read(record: &Record) -> Option<&Read> {
    let mut counts: BTreeMap<i128, u64> = BTreeMap::new();
    record.reads.iter().for_each(|read| *counts.entry(read.total()).or_default() += 1);
    record.reads.iter().rev().max_by_key(|read| counts[&read.total()])
}

/// What is wrong with the accounts or the total of a read: the shape, and in words.
fn misread(record: &Record, read: &Read, opening: &Opening, total: i128) -> Option<(&'static str, String)> {
    if let Some(account) = read.blank {
        return Some(("no-balance", format!("account {} has no balance", record.name(account))));
    }
    let is_unknown = |account| opening.balances.as_ref().is_some_and(|known| !known.contains_key(account));
    if let Some((account, _)) = read.balances.iter().find(|(account, _)| is_unknown(account)) {
        return Some(("unknown-account", format!("there is an account {} that nobody opened", record.name(*account))));
    }
    (read.total() != total).then(|| ("wrong-total", format!("the balances add up to {}, not {total}", read.total())))
}

/// An account with money that only one of two reads has, although it is not among those that transfers use, in words.
fn strange_account(record: &Record, used: &BTreeSet<Account>, earlier: &Read, read: &Read) -> Option<String> {
    let only_in = |one: &Read, other: &Read| {
        let mut unused = one.balances.iter().filter(|(account, balance)| *balance != 0 && !used.contains(account));
        let others = other.balances.iter().map(|(account, _)| *account).filter(|account| !used.contains(account));
        let others: BTreeSet<Account> = others.collect();
        unused.find(|(account, _)| !others.contains(account)).copied()
    };
    let appears = only_in(read, earlier).map(|found| (found, "appears"));
    let ((account, balance), verb) = appears.or_else(|| Some((only_in(earlier, read)?, "disappears")))?;
    Some(format!("account {} {verb} with {balance}, though no transfer names it", record.name(account)))
}

fn overdrafts(record: &Record, opening: &Opening, end: &Ending<'_>) -> Finding {
    let mut tally = Tally::new();
    for read in &record.reads {
        let Some((account, balance)) = read.balances.iter().find(|(_, balance)| *balance < 0) else { continue };
        tally.add(None, Rank::First, read.at, || {
            let name = record.name(*account);
            let debit = record.transfers.iter().rfind(|debit| debit.from == *account && debit.may_precede(read));
            let debit = debit.map(|debit| Point::find(OpRef::Line(debit.asked), "the account's last debit"));
            let mut points: Vec<Point> = debit.into_iter().collect();
            points.push(Point::find(OpRef::Line(read.at), format!("account {name} is at {balance}")));
            let sentence = format!("in a read of {}, account {name} is overdrawn: {balance}", end.name(read.node));
            proof("overdraft", sentence, points, read)
        });
    }
    let from = first_risk(record, opening).filter(|_| record.transfers.iter().any(|t| t.acknowledged().is_some()));
    let exercised = record.reads.iter().filter(|read| from.is_some_and(|from| from < read.at)).count();
    Finding::of_safety(tally, exercised as u64)
}

/// The line by which clients had asked for more from some account than it opened with.
fn first_risk(record: &Record, opening: &Opening) -> Option<u64> {
    let mut left = opening.balances.clone().unwrap_or_default();
    let risky = record.transfers.iter().find(|transfer| {
        let left = left.entry(transfer.from).or_default();
        *left = left.saturating_sub(transfer.amount);
        *left < 0
    });
    risky.map(|transfer| transfer.asked)
}

fn proof(shape: &'static str, sentence: String, points: Vec<Point>, read: &Read) -> Proof {
    Proof { sentence, points, nodes: vec![read.node], messages: Vec::new(), shape, consequence_of: None }
}
