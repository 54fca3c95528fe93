//! Transfers survive: in the final read of each correct node, every account has its opening balance, changed by all
//! acknowledged transfers and by any of those without a reply.
//!
//! Accounts are checked one by one; `total-constant` ties them together. If the history does not give the opening
//! balances, its first read takes their place. Without a heal, a wrong balance may be a stale read, and proves nothing.

use std::collections::BTreeMap;

use super::proof;
use super::record::{Account, BankHistory, InitialBalances, Read, Transfer};
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd};
use crate::sums::Sums;
use crate::tally::{Tally, ViolationKind};

/// Balances from which the transfers count.
struct Baseline {
    balances: BTreeMap<Account, i64>,
    /// Transfers that were requested before this line may already be included in the balances.
    line: u64,
}

/// What an account has to hold in a final read.
struct Expectation {
    /// The balance by the acknowledged transfers alone.
    balance: i128,
    /// The balance in the read; 0 if it leaves the account out.
    observed: i128,
    /// The sums of all subsets of the transfers that may or may not be included. Any of them may be added to `balance`.
    uncertain_sums: Sums,
}

/// An [`Expectation`] while the transfers are being added up.
#[derive(Default)]
struct AccountTotals {
    balance: i128,
    observed: i128,
    /// By amount: how many changes may or may not be included.
    possible_changes: BTreeMap<i64, u64>,
}

/// A final read, and what each account should hold in it.
struct FinalReadCheck<'a> {
    read: &'a Read,
    /// The transfers that the read must include.
    certain: Vec<&'a Transfer>,
    accounts: BTreeMap<Account, Expectation>,
}

/// Checks `transfers-survive`.
pub(super) fn final_balances(history: &BankHistory, opening: &InitialBalances, end: &HistoryEnd<'_>) -> Finding {
    // Without any balances, nothing can be checked.
    let Some(baseline) = baseline(history, opening) else { return Finding::empty() };
    let reads = final_reads(history, end);
    let checks: Vec<FinalReadCheck<'_>> =
        reads.iter().map(|read| FinalReadCheck::new(read, history, &baseline)).collect();

    let mut tally = Tally::new();
    for check in &checks {
        if let Some(account) = check.wrong_account() {
            tally.add(None, ViolationKind::Independent, check.read.reply_line, || check.proof(account, history, end));
        }
    }
    // A finding of liveness puts its violations in doubt if the history was cut short or the host was too busy.
    let finding =
        end.finding_of_liveness(tally, checks.iter().map(FinalReadCheck::tested_transfers).max().unwrap_or(0));
    let finding = finding.unknown_if_violated(reason_to_doubt(&checks, history, end));

    // Balances that never moved may fit by luck, but they earn no OK.
    let unchanged = checks.iter().find(|check| check.wrong_account().is_none() && check.is_unchanged(&baseline));
    let unchanged = unchanged.map(|check| {
        let node = end.name(check.read.node);
        format!("the final balances of {node} are the opening ones, which only transfers without a reply explain")
    });
    finding.unknown_if_held(missing_final_read(&reads, history, end)).unknown_if_held(unchanged)
}

/// The opening balances, or else those of the first read.
fn baseline(history: &BankHistory, opening: &InitialBalances) -> Option<Baseline> {
    if let Some(balances) = &opening.balances {
        return Some(Baseline { balances: balances.clone(), line: 0 });
    }
    let read = history.reads.first()?;
    Some(Baseline { balances: read.balances.iter().copied().collect(), line: read.reply_line })
}

/// The last read of each correct node after the heal; without a heal, the last read of all.
fn final_reads<'a>(history: &'a BankHistory, end: &HistoryEnd<'_>) -> Vec<&'a Read> {
    let Some(healed) = end.ledger.service.healed else {
        return history.reads.iter().max_by_key(|read| read.invoke_line).into_iter().collect();
    };
    end.correct()
        .into_iter()
        .filter_map(|node| history.reads.iter().rfind(|read| read.node == node && read.invoke_line > healed.index))
        .collect()
}

/// Names a correct node that lacks a final read, if there was a heal. That makes the result unknown.
fn missing_final_read(reads: &[&Read], history: &BankHistory, end: &HistoryEnd<'_>) -> Option<String> {
    end.ledger.service.healed?;
    let members = &end.ledger.members;

    // If one of the initial nodes never answered a read, only a leader may be serving. One final read is then all that
    // we can expect. `members.first` maps a replacement to the first node with its name.
    let all_nodes_serve =
        end.initial_replicas().all(|node| history.reads.iter().any(|read| members.first(read.node) == node));
    if !all_nodes_serve && !reads.is_empty() {
        return None;
    }

    let node = end.correct().into_iter().find(|node| reads.iter().all(|read| read.node != *node))?;
    Some(format!("no client has read the balances of {} after the heal", end.name(node)))
}

/// Why wrong balances prove nothing, if they don't.
fn reason_to_doubt(checks: &[FinalReadCheck<'_>], history: &BankHistory, end: &HistoryEnd<'_>) -> Option<String> {
    // A transfer could not be parsed, so the expected balances are incomplete.
    if history.lacks_transfer {
        return history.unreadable.clone();
    }
    // The time to settle begins again if nodes that the first heal left out come back.
    let Some(healed) = end.ledger.service.last_heal() else {
        return Some("without a heal the last read may be stale".to_owned());
    };

    // If one node has the right balances, the others get the whole time to settle.
    let (fitting, wrong): (Vec<_>, Vec<_>) = checks.iter().partition(|check| check.wrong_account().is_none());
    let settled_ns = healed.time.saturating_add(end.settle_us?.saturating_mul(1_000));
    let is_catching_up = !fitting.is_empty() && wrong.iter().all(|check| check.read.invoke_ns < settled_ns);
    is_catching_up.then(|| "a node may still have been catching up with the others".to_owned())
}

impl<'a> FinalReadCheck<'a> {
    /// Works out what each account should hold in a read.
    fn new(read: &'a Read, history: &'a BankHistory, baseline: &Baseline) -> Self {
        // Candidates were requested before the read's reply, and not refused. One is certain if it began after the
        // baseline, and was acknowledged before the read began.
        let candidates = history.transfers.iter().filter(|transfer| transfer.may_precede(read));
        let (certain, possible): (Vec<_>, Vec<_>) = candidates.partition(|transfer| {
            transfer.invoke_line >= baseline.line
                && transfer.acknowledgement_line().is_some_and(|line| line < read.invoke_line)
        });

        let mut totals: BTreeMap<Account, AccountTotals> = BTreeMap::new();
        let opened = baseline.balances.iter().map(|(account, balance)| (*account, *balance));
        for (account, change) in opened.chain(certain.iter().flat_map(|transfer| transfer.changes())) {
            totals.entry(account).or_default().balance += i128::from(change);
        }
        for (account, observed) in &read.balances {
            totals.entry(*account).or_default().observed = i128::from(*observed);
        }
        for (account, change) in possible.iter().flat_map(|transfer| transfer.changes()) {
            *totals.entry(account).or_default().possible_changes.entry(change).or_default() += 1;
        }

        let mut accounts = BTreeMap::new();
        for (account, AccountTotals { balance, observed, possible_changes }) in totals {
            accounts.insert(account, Expectation { balance, observed, uncertain_sums: Sums::of(&possible_changes) });
        }
        Self { read, certain, accounts }
    }

    /// The first account whose balance no choice of transfers explains.
    fn wrong_account(&self) -> Option<Account> {
        self.accounts.iter().find(|(_, expected)| !expected.permits(expected.observed)).map(|(account, _)| *account)
    }

    /// The number of acknowledged transfers whose loss would have shown.
    fn tested_transfers(&self) -> u64 {
        let tested = self.certain.iter().filter(|transfer| {
            self.changes(transfer).any(|(expected, change)| !expected.permits(expected.observed - change))
        });
        tested.count() as u64
    }

    /// The accounts of a transfer, each with the amount that the transfer adds to it.
    fn changes(&self, transfer: &Transfer) -> impl Iterator<Item = (&Expectation, i128)> {
        transfer.changes().map(|(account, change)| (&self.accounts[&account], i128::from(change)))
    }

    /// Whether the read is just what a bank would return that forgets every transfer.
    fn is_unchanged(&self, baseline: &Baseline) -> bool {
        let opened = |account| i128::from(baseline.balances.get(account).copied().unwrap_or(0));
        self.accounts.iter().all(|(account, expected)| expected.observed == opened(account))
            && self.accounts.values().any(|expected| expected.observed != expected.balance)
    }

    /// The latest transfer without which every balance fits.
    fn lost_transfer(&self) -> Option<&Transfer> {
        let wrong_accounts = self.accounts.values().filter(|expected| !expected.permits(expected.observed)).count();

        // Adding the transfer back must make its own accounts fit, and no other account may be wrong.
        self.certain.iter().copied().rfind(|transfer| {
            self.changes(transfer).all(|(expected, change)| expected.permits(expected.observed + change))
                && self.changes(transfer).filter(|(expected, _)| !expected.permits(expected.observed)).count()
                    == wrong_accounts
        })
    }

    /// The acknowledgement to show for a wrong account: that of the lost transfer, or else of the account's last one.
    fn cited_transfer(&self, account: Account) -> Option<CitedOp> {
        if let Some(lost_transfer) = self.lost_transfer() {
            return Some(CitedOp::find(
                OpRef::Line(lost_transfer.acknowledgement_line()?),
                "the balances would fit without this transfer",
            ));
        }
        let last = self.certain.iter().rfind(|transfer| transfer.changes().any(|(changed, _)| changed == account))?;
        Some(CitedOp::find(OpRef::Line(last.acknowledgement_line()?), "the account's last transfer"))
    }

    /// Builds the witness of a wrong balance.
    fn proof(&self, account: Account, history: &BankHistory, end: &HistoryEnd<'_>) -> Proof {
        let Expectation { balance, observed, uncertain_sums } = &self.accounts[&account];
        let name = history.name(account);
        let mut cited_ops = Vec::from_iter(self.cited_transfer(account));
        cited_ops.push(CitedOp::find(
            OpRef::Line(self.read.reply_line),
            format!("account {name} is at {observed}, not {balance}"),
        ));

        // `ends` gives the least and the greatest sum, so two zeros mean that the balance is certain.
        let caveat = match uncertain_sums.ends() {
            (0, 0) => String::new(),
            _ => ", and no choice of the transfers without a reply explains the difference".to_owned(),
        };
        let node = end.name(self.read.node);
        let sentence = format!(
            "in the final read of {node}, account {name} is at {observed}, but the acknowledged transfers make \
             {balance}{caveat}"
        );
        proof("wrong-balance", sentence, cited_ops, self.read)
    }
}

impl Expectation {
    /// Whether some choice of the uncertain transfers leads to this balance.
    fn permits(&self, balance: i128) -> bool {
        self.uncertain_sums.has(balance - self.balance)
    }
}
