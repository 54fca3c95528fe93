//! Transfers survive: in the final read of each correct node, every account has its opening balance, changed by all
//! acknowledged transfers and by any of those without a reply.
//!
//! Accounts are judged one by one; `total-constant` ties them together. If the history does not say how the accounts
//! opened, its first read takes the place of the opening balances. A *final* read begins after the *heal*, when all
//! faults have ended. Without a heal, a wrong balance may be a stale read, and proves nothing.
//!
//! The [`Record`] has the bank workload's transfers and reads. `asked` and `at` are the line numbers of a request and
//! of its reply, so comparing them compares times.
//!
//! The result is a `Finding`. A reason given to `or_doubt` makes its violations inconclusive, and one given to
//! `or_unknown` the lack of any. `end.settle_us` is the time that nodes get after the heal to agree.

use std::collections::BTreeMap;

use super::proof;
use super::record::{Account, Opening, Read, Record, Transfer};
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding};
use crate::sums::Sums;
use crate::tally::{Rank, Tally};

/// Balances from which the transfers count.
struct Baseline {
    balances: BTreeMap<Account, i64>,
    /// Transfers that were requested before this line may be in them already.
    line: u64,
}

/// What an account has to hold in a final read.
struct Expectation {
    /// The balance by the acknowledged transfers alone.
    balance: i128,
    /// What the read has; an account that it leaves out is empty.
    found: i128,
    /// The sums of all subsets of the transfers that may or may not be included. Any of them may be added to `balance`.
    leeway: Sums,
}

/// An [`Expectation`] while the transfers are being added up.
#[derive(Default)]
struct AccountTotals {
    balance: i128,
    found: i128,
    /// By amount: how many changes may or may not be included.
    possible_changes: BTreeMap<i64, u64>,
}

/// A final read, and what each account should hold in it.
struct Audit<'a> {
    read: &'a Read,
    /// The transfers that it must include.
    certain: Vec<&'a Transfer>,
    accounts: BTreeMap<Account, Expectation>,
}

/// Checks `transfers-survive`.
pub(super) fn final_balances(record: &Record, opening: &Opening, end: &Ending<'_>) -> Finding {
    // Without any balances, there are no violations and no tested transfers.
    let Some(baseline) = baseline(record, opening) else { return Finding::of_safety(Tally::new(), 0) };
    let reads = final_reads(record, end);
    let audits: Vec<Audit<'_>> = reads.iter().map(|read| Audit::new(read, record, &baseline)).collect();

    let mut tally = Tally::new();
    for audit in &audits {
        if let Some(account) = audit.wrong_account() {
            // File the violation under no sender, as a new one rather than a consequence, sorted by the read's line.
            tally.add(None, Rank::First, audit.read.at, || audit.proof(account, record, end));
        }
    }
    // A finding of liveness puts its violations in doubt if the history was cut short or the host was too busy.
    let finding = end.finding_of_liveness(tally, audits.iter().map(Audit::tested_transfers).max().unwrap_or(0));
    let finding = finding.or_doubt(doubt(&audits, record, end));

    // Balances that never moved may fit by luck, but they earn no OK.
    let unchanged = audits.iter().find(|audit| audit.wrong_account().is_none() && audit.is_unchanged(&baseline));
    let unchanged = unchanged.map(|audit| {
        let node = end.name(audit.read.node);
        format!("the final balances of {node} are the opening ones, which only transfers without a reply explain")
    });
    finding.or_unknown(unread(&reads, record, end)).or_unknown(unchanged)
}

/// The opening balances, or else those of the first read.
fn baseline(record: &Record, opening: &Opening) -> Option<Baseline> {
    if let Some(balances) = &opening.balances {
        return Some(Baseline { balances: balances.clone(), line: 0 });
    }
    let read = record.reads.first()?;
    Some(Baseline { balances: read.balances.iter().copied().collect(), line: read.at })
}

/// The last read of each correct node after the heal; without a heal, the last read of all. A *correct* node is a
/// serving member that no fault has left out of action.
fn final_reads<'a>(record: &'a Record, end: &Ending<'_>) -> Vec<&'a Read> {
    let Some(healed) = end.ledger.service.healed else {
        return record.reads.iter().max_by_key(|read| read.asked).into_iter().collect();
    };
    end.correct()
        .into_iter()
        .filter_map(|node| record.reads.iter().rfind(|read| read.node == node && read.asked > healed.index))
        .collect()
}

/// Names a correct node that lacks a final read, if there was a heal. That makes the result unknown.
fn unread(reads: &[&Read], record: &Record, end: &Ending<'_>) -> Option<String> {
    end.ledger.service.healed?;
    let members = &end.ledger.members;

    // If one of the initial nodes (`founders`) never answered a read, only a leader may be serving. One final read is
    // then all that we can expect. `members.first` maps a replacement to the first node with its name.
    let all_nodes_serve = end.founders().all(|node| record.reads.iter().any(|read| members.first(read.node) == node));
    if !all_nodes_serve && !reads.is_empty() {
        return None;
    }

    let node = end.correct().into_iter().find(|node| reads.iter().all(|read| read.node != *node))?;
    Some(format!("no client has read the balances of {} after the heal", end.name(node)))
}

/// Why wrong balances prove nothing, if they don't.
fn doubt(audits: &[Audit<'_>], record: &Record, end: &Ending<'_>) -> Option<String> {
    // A transfer could not be parsed, so the expected balances are incomplete.
    if record.lacks_transfer {
        return record.unreadable.clone();
    }
    // The time to settle begins again if nodes that the first heal left out come back.
    let Some(healed) = end.ledger.service.last_heal() else {
        return Some("without a heal the last read may be stale".to_owned());
    };

    // If one node has the right balances, the others get the whole time to settle.
    let (fitting, others): (Vec<_>, Vec<_>) = audits.iter().partition(|audit| audit.wrong_account().is_none());
    let settled_ns = healed.time.saturating_add(end.settle_us?.saturating_mul(1_000));
    let is_catching_up = !fitting.is_empty() && others.iter().all(|audit| audit.read.asked_ns < settled_ns);
    is_catching_up.then(|| "a node may still have been catching up with the others".to_owned())
}

impl<'a> Audit<'a> {
    /// Works out what each account should hold in a read.
    fn new(read: &'a Read, record: &'a Record, baseline: &Baseline) -> Self {
        // Candidates were requested before the read's reply, and not refused. One is certain if it began after the
        // baseline, and was acknowledged before the read began.
        let candidates = record.transfers.iter().filter(|transfer| transfer.may_precede(read));
        let (certain, possible): (Vec<_>, Vec<_>) = candidates.partition(|transfer| {
            transfer.asked >= baseline.line && transfer.acknowledged().is_some_and(|line| line < read.asked)
        });

        let mut totals: BTreeMap<Account, AccountTotals> = BTreeMap::new();
        let opened = baseline.balances.iter().map(|(account, balance)| (*account, *balance));
        for (account, change) in opened.chain(certain.iter().flat_map(|transfer| transfer.changes())) {
            totals.entry(account).or_default().balance += i128::from(change);
        }
        for (account, found) in &read.balances {
            totals.entry(*account).or_default().found = i128::from(*found);
        }
        for (account, change) in possible.iter().flat_map(|transfer| transfer.changes()) {
            *totals.entry(account).or_default().possible_changes.entry(change).or_default() += 1;
        }

        let mut accounts = BTreeMap::new();
        for (account, AccountTotals { balance, found, possible_changes }) in totals {
            accounts.insert(account, Expectation { balance, found, leeway: Sums::of(&possible_changes) });
        }
        Self { read, certain, accounts }
    }

    /// The first account whose balance no choice of transfers explains.
    fn wrong_account(&self) -> Option<Account> {
        self.accounts.iter().find(|(_, expected)| !expected.permits(expected.found)).map(|(account, _)| *account)
    }

    /// The number of acknowledged transfers whose loss would have shown.
    fn tested_transfers(&self) -> u64 {
        let tested = self.certain.iter().filter(|transfer| {
            self.changes(transfer).any(|(expected, change)| !expected.permits(expected.found - change))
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
        self.accounts.iter().all(|(account, expected)| expected.found == opened(account))
            && self.accounts.values().any(|expected| expected.found != expected.balance)
    }

    /// The latest transfer without which every balance fits.
    fn lost(&self) -> Option<&Transfer> {
        let wrong_accounts = self.accounts.values().filter(|expected| !expected.permits(expected.found)).count();

        // Adding the transfer back must make its own accounts fit, and no other account may be wrong.
        self.certain.iter().copied().rfind(|transfer| {
            self.changes(transfer).all(|(expected, change)| expected.permits(expected.found + change))
                && self.changes(transfer).filter(|(expected, _)| !expected.permits(expected.found)).count()
                    == wrong_accounts
        })
    }

    /// The acknowledgement to show for a wrong account: that of the lost transfer, or else of the account's last one.
    fn transfer_point(&self, account: Account) -> Option<Point> {
        if let Some(lost) = self.lost() {
            return Some(Point::find(
                OpRef::Line(lost.acknowledged()?),
                "the balances would fit without this transfer",
            ));
        }
        let last = self.certain.iter().rfind(|transfer| transfer.changes().any(|(changed, _)| changed == account))?;
        Some(Point::find(OpRef::Line(last.acknowledged()?), "the account's last transfer"))
    }

    /// Explains a wrong balance with a sentence and the lines of the history that show it.
    fn proof(&self, account: Account, record: &Record, end: &Ending<'_>) -> Proof {
        let Expectation { balance, found, leeway } = &self.accounts[&account];
        let name = record.name(account);
        let mut points = Vec::from_iter(self.transfer_point(account));
        points.push(Point::find(OpRef::Line(self.read.at), format!("account {name} is at {found}, not {balance}")));

        // `ends` gives the least and the greatest sum, so two zeros mean that the balance is certain.
        let others = match leeway.ends() {
            (0, 0) => String::new(),
            _ => ", and no choice of the transfers without a reply explains the difference".to_owned(),
        };
        let node = end.name(self.read.node);
        let sentence = format!(
            "in the final read of {node}, account {name} is at {found}, but the acknowledged transfers make \
             {balance}{others}"
        );
        proof("wrong-balance", sentence, points, self.read)
    }
}

impl Expectation {
    /// Whether some choice of the uncertain transfers leads to this balance.
    fn permits(&self, balance: i128) -> bool {
        self.leeway.has(balance - self.balance)
    }
}
