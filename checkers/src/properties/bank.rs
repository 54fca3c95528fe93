//! A bank: clients transfer money between accounts, and read all balances at once (Gray and Reuter 1993; Jepsen's bank
//! test).
//!
//! - Total constant: the balances of every read add up to what the accounts opened with, and no account comes or goes
//!   by itself.
//! - No overdraft: no read has a negative balance.
//! - Transfers survive: the final balances fit the acknowledged transfers (`bank/survival.rs`).
//!
//! The first two hold for stale reads too, so snapshot isolation is enough for them.
//!
//! A [`BankHistory`] collects the transfers and reads, which are checked at the end.

mod record;
mod survival;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::ledger::Ledger;
use crate::ledger::requests::RecordedRequest;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};
use crate::unknown::Unknown;
use record::{Account, BankHistory, InitialBalances, Read};

/// A checker of one of the three properties, with the requests so far.
struct Bank {
    history: BankHistory,
    /// Checks the property at the end.
    check: fn(&BankHistory, &InitialBalances, &HistoryEnd<'_>) -> Finding,
}

/// What is wrong with a read.
struct WrongRead {
    /// The name of this kind of violation in a verdict.
    shape: &'static str,
    /// The problem, as a clause of the witness.
    text: String,
}

/// A checker of `total-constant`.
pub(crate) fn total_constant() -> Box<dyn Property> {
    Box::new(Bank { history: BankHistory::default(), check: check_totals })
}

/// A checker of `no-overdraft`.
pub(crate) fn no_overdraft() -> Box<dyn Property> {
    Box::new(Bank { history: BankHistory::default(), check: check_overdrafts })
}

/// A checker of `transfers-survive`.
pub(crate) fn transfers_survive() -> Box<dyn Property> {
    Box::new(Bank { history: BankHistory::default(), check: survival::final_balances })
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
            "transfer" => self.history.record_transfer(request, value),
            _ => self.history.record_read(request, &value["balances"]),
        }
    }

    fn finish(mut self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        if self.history.is_empty() {
            return Finding::empty();
        }

        let opening = self.history.opening(end.ledger.initially.as_ref());
        let mut finding = (self.check)(&self.history, &opening, end);

        // These two reasons for an unknown result take precedence over the property's own.
        if let Some(why) = self.history.unreadable.take() {
            finding.unknown = Some(Unknown::checker_error(why));
        } else if self.history.reads.is_empty() {
            finding.unknown = Some("no client has read the balances".into());
        }
        finding
    }
}

/// Checks `total-constant`. If the opening total is unknown, the most common total of the reads takes its place.
fn check_totals(history: &BankHistory, opening: &InitialBalances, end: &HistoryEnd<'_>) -> Finding {
    let mut tally = Tally::new();
    let common_read = first_read_with_common_total(history);
    let Some(total) = opening.total.or(common_read.map(Read::total)) else { return Finding::of_safety(tally, 0) };

    // `reference` is the latest good read, which a witness shows beside a wrong one. If the total is only inferred, the
    // read that it comes from is the first reference.
    let mut reference = if opening.total.is_none() { common_read } else { None };
    // Without a list of accounts, we compare reads with each other. That requires knowing every transfer.
    let compares_accounts = opening.balances.is_none() && !history.lacks_transfer;
    let used_accounts: BTreeSet<Account> =
        history.transfers.iter().flat_map(|transfer| [transfer.from, transfer.to]).collect();
    for read in &history.reads {
        let mut wrong_read = check_read(history, read, opening, total);
        if wrong_read.is_none()
            && compares_accounts
            && let Some(reference) = reference
        {
            wrong_read = unexplained_account(history, &used_accounts, reference, read)
                .map(|text| WrongRead { shape: "unknown-account", text });
        }

        match wrong_read {
            Some(wrong_read) => tally.add(None, ViolationKind::Independent, read.reply_line, || {
                total_proof(wrong_read, read, reference, total, end)
            }),
            None => reference = Some(read),
        }
    }

    // A read tests the property only once money has moved.
    let first_transfer_line = history
        .transfers
        .iter()
        .filter_map(|transfer| transfer.acknowledgement_line().map(|_| transfer.invoke_line))
        .min();
    Finding::of_safety(tally, count_reads_after(history, first_transfer_line))
}

/// Shows a wrong read beside a good one, in the order of the history.
fn total_proof(
    wrong_read: WrongRead,
    read: &Read,
    reference: Option<&Read>,
    total: i128,
    end: &HistoryEnd<'_>,
) -> Proof {
    let sentence = format!("in a read of {}, {}", end.name(read.node), wrong_read.text);
    let mut cited_ops = vec![CitedOp::find(OpRef::Line(read.reply_line), wrong_read.text)];
    if let Some(reference) = reference {
        let position = if reference.reply_line > read.reply_line { 1 } else { 0 };
        cited_ops.insert(position, CitedOp::find(OpRef::Line(reference.reply_line), format!("the total is {total}")));
    }
    proof(wrong_read.shape, sentence, cited_ops, read)
}

/// How many reads ended after a line; 0 if there is no such line.
fn count_reads_after(history: &BankHistory, line: Option<u64>) -> u64 {
    let Some(line) = line else { return 0 };
    history.reads.iter().filter(|read| line < read.reply_line).count() as u64
}

/// The first read with the most common total.
fn first_read_with_common_total(history: &BankHistory) -> Option<&Read> {
    let mut counts: BTreeMap<i128, u64> = BTreeMap::new();
    for read in &history.reads {
        *counts.entry(read.total()).or_default() += 1;
    }
    history.reads.iter().rev().max_by_key(|read| counts[&read.total()])
}

/// What is wrong with the accounts or the total of a read, if anything.
fn check_read(history: &BankHistory, read: &Read, opening: &InitialBalances, total: i128) -> Option<WrongRead> {
    if let Some(account) = read.null_account {
        return Some(WrongRead {
            shape: "no-balance",
            text: format!("account {} has no balance", history.name(account)),
        });
    }

    if let Some(opened) = &opening.balances
        && let Some((account, _)) = read.balances.iter().find(|(account, _)| !opened.contains_key(account))
    {
        let text = format!("there is an account {} that nobody opened", history.name(*account));
        return Some(WrongRead { shape: "unknown-account", text });
    }

    if read.total() == total {
        return None;
    }
    Some(WrongRead { shape: "wrong-total", text: format!("the balances add up to {}, not {total}", read.total()) })
}

/// Describes an account with money that only one of two reads has, although no transfer uses it.
fn unexplained_account(history: &BankHistory, used: &BTreeSet<Account>, earlier: &Read, read: &Read) -> Option<String> {
    let ((account, balance), verb) = match unused_account_only_in(read, earlier, used) {
        Some(found) => (found, "appears"),
        None => (unused_account_only_in(earlier, read, used)?, "disappears"),
    };
    Some(format!("account {} {verb} with {balance}, though no transfer names it", history.name(account)))
}

/// The first account with money that is in `read`, but neither in `other` nor `used` by a transfer.
fn unused_account_only_in(read: &Read, other: &Read, used: &BTreeSet<Account>) -> Option<(Account, i64)> {
    let in_other: BTreeSet<Account> =
        other.balances.iter().map(|(account, _)| *account).filter(|account| !used.contains(account)).collect();
    read.balances
        .iter()
        .copied()
        .find(|(account, balance)| *balance != 0 && !used.contains(account) && !in_other.contains(account))
}

/// Checks `no-overdraft`.
fn check_overdrafts(history: &BankHistory, opening: &InitialBalances, end: &HistoryEnd<'_>) -> Finding {
    let mut tally = Tally::new();
    for read in &history.reads {
        let Some((account, balance)) = read.balances.iter().find(|(_, balance)| *balance < 0) else { continue };
        tally.add(None, ViolationKind::Independent, read.reply_line, || {
            overdraft_proof(history, read, *account, *balance, end)
        });
    }

    // A read tests the property only if transfers succeed, and clients have tried to overdraw an account.
    let has_moved_money = history.transfers.iter().any(|transfer| transfer.acknowledgement_line().is_some());
    let exercised =
        if has_moved_money { count_reads_after(history, first_possible_overdraft(history, opening)) } else { 0 };
    Finding::of_safety(tally, exercised)
}

/// Shows a negative balance, and the last debit that can have caused it.
fn overdraft_proof(history: &BankHistory, read: &Read, account: Account, balance: i64, end: &HistoryEnd<'_>) -> Proof {
    let name = history.name(account);
    let mut cited_ops = Vec::new();
    if let Some(debit) = history.transfers.iter().rfind(|debit| debit.from == account && debit.may_precede(read)) {
        cited_ops.push(CitedOp::find(OpRef::Line(debit.invoke_line), "the account's last debit"));
    }
    cited_ops.push(CitedOp::find(OpRef::Line(read.reply_line), format!("account {name} is at {balance}")));

    let sentence = format!("in a read of {}, account {name} is overdrawn: {balance}", end.name(read.node));
    proof("overdraft", sentence, cited_ops, read)
}

/// The line by which clients had asked for more from some account than it opened with.
fn first_possible_overdraft(history: &BankHistory, opening: &InitialBalances) -> Option<u64> {
    let mut remaining = opening.balances.clone().unwrap_or_default();
    for transfer in &history.transfers {
        let balance = remaining.entry(transfer.from).or_default();
        *balance = balance.saturating_sub(transfer.amount);
        if *balance < 0 {
            return Some(transfer.invoke_line);
        }
    }
    None
}

fn proof(shape: &'static str, sentence: String, cited_ops: Vec<CitedOp>, read: &Read) -> Proof {
    Proof { sentence, cited_ops, nodes: vec![read.node], messages: Vec::new(), shape, consequence_of: None }
}
