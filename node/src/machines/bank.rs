//! A bank with eight accounts, each of which opens with 100 (the workload `bank`).
//!
//! ```text
//! transfer from, to, amount: if balance[from] < amount then error 22
//!                            balance[from] := balance[from] - amount; balance[to] := balance[to] + amount
//! balances:                  answer balance
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::bugs::Bug;
use crate::layer::Context;
use crate::reply::{NO_SUCH_KEY, PRECONDITION_FAILED, Reply};

const ACCOUNTS: usize = 8;
const OPENING: i64 = 100;

/// The requests for it.
pub(crate) const REQUESTS: &[&str] = &["transfer", "balances"];

/// An operation on the accounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Operation {
    /// Moves money.
    Transfer {
        /// The account that pays.
        from: usize,
        /// The account that receives.
        to: usize,
        /// How much.
        amount: u32,
    },
    /// Reads all accounts.
    Balances,
}

/// The accounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bank {
    balances: [i64; ACCOUNTS],
    /// With a planted bug: the account and the amount of a credit that is not booked yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owed: Option<(usize, i64)>,
}

impl Default for Bank {
    fn default() -> Self {
        Self { balances: [OPENING; ACCOUNTS], owed: None }
    }
}

impl Bank {
    /// The next operation.
    pub(crate) fn apply(&mut self, operation: &Operation, cx: &Context<'_>) -> Reply {
        let owed = self.owed.take();
        let reply = match *operation {
            Operation::Transfer { from, to, amount } => self.transfer(from, to, amount.into(), cx),
            Operation::Balances => Reply::value("balances", &(0..).zip(self.balances).collect::<BTreeMap<u8, _>>()),
        };
        if let Some((account, amount)) = owed {
            self.balances[account] += amount;
        }
        reply
    }

    fn transfer(&mut self, from: usize, to: usize, amount: i64, cx: &Context<'_>) -> Reply {
        if from.max(to) >= ACCOUNTS {
            return Reply::refused(NO_SUCH_KEY, format!("there is no account {}", from.max(to)));
        }
        let funds = self.balances[if cx.bug(Bug::ChecksWrongAccount) { to } else { from }];
        if funds < amount {
            let refusal = Reply::refused(PRECONDITION_FAILED, format!("account {from} holds only {funds}"));
            return if cx.bug(Bug::HidesRefusal) { Reply::Done } else { refusal };
        }
        self.balances[from] -= amount;
        if cx.bug(Bug::CreditsLate) {
            self.owed = Some((to, amount));
        } else {
            self.balances[to] += amount;
        }
        Reply::Done
    }
}
