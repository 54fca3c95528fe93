//! Records the transfers and reads of a bank's clients.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::ledger::reads::as_integer;
use crate::ledger::requests::RecordedRequest;
use crate::op::{Kind, Node};
use crate::text::{excerpt, shortened};

/// An account, numbered in the order of appearance.
pub(super) type Account = usize;

/// The requests of a bank's clients.
#[derive(Default)]
pub(super) struct BankHistory {
    /// In the order of their requests.
    pub transfers: Vec<Transfer>,
    /// The successful reads, in the order of their replies.
    pub reads: Vec<Read>,
    /// A description of the first value that is not an amount of money. Its op is left out, so no property can count as
    /// held.
    pub unreadable: Option<String>,
    /// Whether a transfer is among the ops that were left out.
    pub lacks_transfer: bool,
    /// The number of each account, by its name in the history.
    accounts: BTreeMap<String, Account>,
    /// By account: its name, shortened for sentences.
    names: Vec<String>,
}

/// A requested transfer.
pub(super) struct Transfer {
    pub from: Account,
    pub to: Account,
    pub amount: i64,
    /// The line of the request.
    pub invoke_line: u64,
    /// The type and the line of its completion.
    pub completion: Option<(Kind, u64)>,
}

/// A read of all balances.
pub(super) struct Read {
    pub node: Node,
    /// The line of the request.
    pub invoke_line: u64,
    /// The time of the request.
    pub invoke_ns: u64,
    /// The line of the reply.
    pub reply_line: u64,
    pub balances: Vec<(Account, i64)>,
    /// An account whose balance is null.
    pub null_account: Option<Account>,
}

/// What the history's header says about the initial balances: all of them, only their total, or nothing.
#[derive(Default)]
pub(super) struct InitialBalances {
    pub total: Option<i128>,
    pub balances: Option<BTreeMap<Account, i64>>,
}

impl BankHistory {
    /// Whether no client has used a bank.
    pub(super) fn is_empty(&self) -> bool {
        self.transfers.is_empty() && self.reads.is_empty() && self.unreadable.is_none()
    }

    /// Records a transfer, or its completion.
    pub(crate) fn record_transfer(&mut self, request: &RecordedRequest, value: &Value) {
        let completion = (request.kind != Kind::Invoke).then_some((request.kind, request.at.index));
        if let Ok(index) = self.transfers.binary_search_by_key(&request.asked.index, |transfer| transfer.invoke_line) {
            self.transfers[index].completion = completion;
            return;
        }

        let from = &value["from"];
        let to = &value["to"];
        let Some(amount) = as_integer(&value["amount"]).filter(|n| *n != i64::MIN && !from.is_null() && !to.is_null())
        else {
            self.lacks_transfer = true;
            return self.mark_unreadable(format!(
                "a transfer needs `from`, `to` and a whole `amount`, not {}",
                excerpt(value)
            ));
        };
        let from = self.account_of(from);
        let to = self.account_of(to);
        self.transfers.push(Transfer { from, to, amount, invoke_line: request.at.index, completion });
    }

    /// Records a read once it has succeeded.
    pub(crate) fn record_read(&mut self, request: &RecordedRequest, balances: &Value) {
        if request.kind != Kind::Ok {
            return;
        }
        let Some(all) = self.parse_balances(balances) else {
            return self.mark_unreadable(format!(
                "a read returned {}, which are not balances in whole numbers",
                excerpt(balances)
            ));
        };
        self.reads.push(Read {
            node: request.node,
            invoke_line: request.asked.index,
            invoke_ns: request.asked.time,
            reply_line: request.at.index,
            balances: all.iter().filter_map(|(account, balance)| Some((*account, (*balance)?))).collect(),
            null_account: all.iter().find(|(_, balance)| balance.is_none()).map(|(account, _)| *account),
        });
    }

    /// Parses the header's `initially` as the opening balances, or only their total.
    pub(super) fn opening(&mut self, initially: Option<&Value>) -> InitialBalances {
        let Some(initially) = initially.filter(|value| !value.is_null()) else { return InitialBalances::default() };
        if let Some(total) = as_integer(initially) {
            return InitialBalances { total: Some(total.into()), balances: None };
        }
        let require_balance = |(account, balance): (Account, Option<i64>)| Some((account, balance?));
        let balances: Option<BTreeMap<_, _>> =
            self.parse_balances(initially).and_then(|all| all.into_iter().map(require_balance).collect());
        if balances.is_none() {
            self.mark_unreadable(format!(
                "the bank opens with {}, which is neither a total nor balances",
                excerpt(initially)
            ));
        }
        InitialBalances { total: balances.as_ref().map(|all| all.values().copied().map(i128::from).sum()), balances }
    }

    /// An account's name, for a sentence.
    pub(super) fn name(&self, account: Account) -> &str {
        &self.names[account]
    }

    /// The balances of a map by account, or of a list by position; `None` in place of a balance that is null.
    fn parse_balances(&mut self, value: &Value) -> Option<Vec<(Account, Option<i64>)>> {
        let named: Vec<(Account, &Value)> = match value {
            Value::Object(map) => map.iter().map(|(name, balance)| (self.account(name), balance)).collect(),
            Value::Array(list) => {
                (0_u64..).zip(list).map(|(at, balance)| (self.account(&at.to_string()), balance)).collect()
            }
            _ => return None,
        };
        let balance = |value: &Value| if value.is_null() { Some(None) } else { as_integer(value).map(Some) };
        named.into_iter().map(|(account, value)| Some((account, balance(value)?))).collect()
    }

    /// The account that a JSON value names. The keys of a JSON map are strings, so 3 and "3" are the same account.
    fn account_of(&mut self, name: &Value) -> Account {
        match name {
            Value::String(name) => self.account(name),
            other => self.account(&other.to_string()),
        }
    }

    /// The account with this name, which is numbered on first use.
    fn account(&mut self, name: &str) -> Account {
        if let Some(account) = self.accounts.get(name) {
            return *account;
        }
        self.accounts.insert(name.to_owned(), self.names.len());
        self.names.push(shortened(name));
        self.names.len() - 1
    }

    fn mark_unreadable(&mut self, why: String) {
        self.unreadable.get_or_insert(why);
    }
}

impl Transfer {
    /// The line of the transfer's acknowledgement.
    pub(crate) fn acknowledgement_line(&self) -> Option<u64> {
        self.completion.filter(|(kind, _)| *kind == Kind::Ok).map(|(_, line)| line)
    }

    /// Whether the transfer may have taken effect before `read`.
    pub(crate) fn may_precede(&self, read: &Read) -> bool {
        self.invoke_line < read.reply_line && !matches!(self.completion, Some((Kind::Fail, _)))
    }

    /// How the transfer changes each of its accounts.
    pub(super) fn changes(&self) -> impl Iterator<Item = (Account, i64)> + use<> {
        let moves = self.from != self.to && self.amount != 0;
        [(self.from, -self.amount), (self.to, self.amount)].into_iter().filter(move |_| moves)
    }
}

impl Read {
    /// The sum of the balances.
    pub(super) fn total(&self) -> i128 {
        self.balances.iter().map(|(_, balance)| i128::from(*balance)).sum()
    }
}
