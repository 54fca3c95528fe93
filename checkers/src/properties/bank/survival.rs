//! Transfers survive: in the final read of each correct node, every account has its opening balance, changed by all acknowledged
//! transfers and by any of those without a reply.
//!
//! Accounts are judged one by one; `total-constant` ties them together. If the history does not say how the accounts opened, its first
//! read takes the place of the opening balances. Without a heal no read is final, so a misfit may be a stale read, and proves nothing.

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
struct Due {
    /// Its balance by the acknowledged transfers alone.
    balance: i128,
    /// What the read has; an account that it leaves out is empty.
    found: i128,
    /// What the other transfers can add to `balance`.
    leeway: Sums,
}

/// A final read, and what is due in it.
struct Audit<'a> {
    read: &'a Read,
    /// The transfers that it must include.
    certain: Vec<&'a Transfer>,
    accounts: BTreeMap<Account, Due>,
}

pub(super) fn final_balances(record: &Record, opening: &Opening, end: &Ending<'_>) -> Finding {
    let Some(baseline) = baseline(record, opening) else { return Finding::of_safety(Tally::new(), 0) };
    let reads = final_reads(record, end);
    let audits: Vec<Audit<'_>> = reads.iter().map(|read| Audit::of(read, record, &baseline)).collect();
    let mut tally = Tally::new();
    for audit in &audits {
        if let Some(account) = audit.misfit() {
            tally.add(None, Rank::First, audit.read.at, || audit.proof(account, record, end));
        }
    }
    let finding = end.finding_of_liveness(tally, audits.iter().map(Audit::proven).max().unwrap_or(0));
    let finding = finding.or_doubt(doubt(&audits, record, end));
    let unchanged = audits.iter().find(|audit| audit.misfit().is_none() && audit.is_unchanged(&baseline));
    let unchanged = unchanged.map(|audit| {
        let node = end.name(audit.read.node);
        format!("the final balances of {node} are the opening ones, which only transfers without a reply explain")
    });
    finding.or_unknown(unread(&reads, record, end)).or_unknown(unchanged)
}

fn baseline(record: &Record, opening: &Opening) -> Option<Baseline> {
    let first = || {
        record.reads.first().map(|read| Baseline { balances: read.balances.iter().copied().collect(), line: read.at })
    };
    opening.balances.clone().map(|balances| Baseline { balances, line: 0 }).or_else(first)
}

/// The last read of each correct node after the heal; without a heal, the last read of all.
fn final_reads<'a>(record: &'a Record, end: &Ending<'_>) -> Vec<&'a Read> {
    let Some(healed) = end.ledger.service.healed else {
        return record.reads.iter().max_by_key(|read| read.asked).into_iter().collect();
    };
    let last = |node| record.reads.iter().rev().find(|read| read.node == node && read.asked > healed.index);
    end.correct().into_iter().filter_map(last).collect()
}

fn unread(reads: &[&Read], record: &Record, end: &Ending<'_>) -> Option<String> {
    end.ledger.service.healed?;
    let members = &end.ledger.members;
    // Where only a leader serves, its read is all that there is.
    let is_symmetric = end.founders().all(|node| record.reads.iter().any(|read| members.first(read.node) == node));
    if !is_symmetric && !reads.is_empty() {
        return None;
    }
    let node = end.correct().into_iter().find(|node| reads.iter().all(|read| read.node != *node))?;
    Some(format!("no client has read the balances of {} after the heal", end.name(node)))
}

/// Why the misfits prove nothing, if they don't.
fn doubt(audits: &[Audit<'_>], record: &Record, end: &Ending<'_>) -> Option<String> {
    if record.lacks_transfer {
        return record.unreadable.clone();
    }
    let Some(healed) = end.ledger.service.last_heal() else {
        return Some("without a heal the last read may be stale".to_owned());
    };
    let (fitting, others): (Vec<_>, Vec<_>) = audits.iter().partition(|audit| audit.misfit().is_none());
    let settled_ns = healed.time.saturating_add(end.settle_us?.saturating_mul(1_000));
    let is_catching_up = !fitting.is_empty() && others.iter().all(|audit| audit.read.asked_ns < settled_ns);
    is_catching_up.then(|| "a node may still have been catching up with the others".to_owned())
}

impl<'a> Audit<'a> {
    fn of(read: &'a Read, record: &'a Record, baseline: &Baseline) -> Self {
        let is_certain =
            |t: &&Transfer| t.asked >= baseline.line && t.acknowledged().is_some_and(|line| line < read.asked);
        let (certain, possible): (Vec<_>, Vec<_>) =
            record.transfers.iter().filter(|transfer| transfer.may_precede(read)).partition(is_certain);
        // By account: its balance, what was found, and how many optional changes there are of each amount.
        let mut accounts: BTreeMap<Account, (i128, i128, BTreeMap<i64, u64>)> = BTreeMap::new();
        let opened = baseline.balances.iter().map(|(account, balance)| (*account, *balance));
        for (account, change) in opened.chain(certain.iter().flat_map(|transfer| transfer.changes())) {
            accounts.entry(account).or_default().0 += i128::from(change);
        }
        for (account, found) in &read.balances {
            accounts.entry(*account).or_default().1 = i128::from(*found);
        }
        for (account, change) in possible.iter().flat_map(|transfer| transfer.changes()) {
            *accounts.entry(account).or_default().2.entry(change).or_default() += 1;
        }
        let due =
            |(account, (balance, found, optional))| (account, Due { balance, found, leeway: Sums::of(&optional) });
        Self { read, certain, accounts: accounts.into_iter().map(due).collect() }
    }

    /// The first account whose balance no choice of transfers explains.
    fn misfit(&self) -> Option<Account> {
        self.accounts.iter().find(|(_, due)| !due.permits(due.found)).map(|(account, _)| *account)
    }

    /// The number of acknowledged transfers whose loss would have shown.
    fn proven(&self) -> u64 {
        let shows = |(account, change): (Account, i64)| {
            let due = &self.accounts[&account];
            !due.permits(due.found - i128::from(change))
        };
        self.certain.iter().filter(|transfer| transfer.changes().any(shows)).count() as u64
    }

    /// Whether the read is just what a bank would return that forgets every transfer.
    fn is_unchanged(&self, baseline: &Baseline) -> bool {
        let opened = |account| i128::from(baseline.balances.get(account).copied().unwrap_or(0));
        self.accounts.iter().all(|(account, due)| due.found == opened(account))
            && self.accounts.values().any(|due| due.found != due.balance)
    }

    /// The latest transfer without which every balance fits.
    fn lost(&self) -> Option<&Transfer> {
        let misfits = self.accounts.values().filter(|due| !due.permits(due.found)).count();
        let explains = |transfer: &&Transfer| {
            let dues = || transfer.changes().map(|(account, change)| (&self.accounts[&account], i128::from(change)));
            dues().all(|(due, change)| due.permits(due.found + change))
                && dues().filter(|(due, _)| !due.permits(due.found)).count() == misfits
        };
        self.certain.iter().rev().copied().find(explains)
    }

    fn proof(&self, account: Account, record: &Record, end: &Ending<'_>) -> Proof {
        let (Due { balance, found, leeway }, name) = (&self.accounts[&account], record.name(account));
        let concerns = |transfer: &&Transfer| transfer.changes().any(|(of, _)| of == account);
        let last = || Some((self.certain.iter().rev().copied().find(concerns)?, "the account's last transfer"));
        let shown = self.lost().map(|lost| (lost, "the balances would fit without this transfer")).or_else(last);
        let shown = shown.and_then(|(transfer, fact)| Some(Point::find(OpRef::Line(transfer.acknowledged()?), fact)));
        let mut points: Vec<Point> = shown.into_iter().collect();
        points.push(Point::find(OpRef::Line(self.read.at), format!("account {name} is at {found}, not {balance}")));
        let others = match leeway.ends() {
            (0, 0) => String::new(),
            _ => ", and no choice of the transfers without a reply explains the difference".to_owned(),
        };
        let node = end.name(self.read.node);
        let sentence = format!(
            "in the final read of {node}, account {name} is at {found}, but the acknowledged transfers make {balance}{others}"
        );
        proof("wrong-balance", sentence, points, self.read)
    }
}

impl Due {
    fn permits(&self, balance: i128) -> bool {
        self.leeway.has(balance - self.balance)
    }
}
