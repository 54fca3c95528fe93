//! Imports histories of Jepsen's bank: `:transfer {:from 0, :to 1, :amount 3}`, `:read {0 97, 1 103}`. Older tests read
//! a list of balances.
//!
//! The history does not have the total. A read before all transfers shows it; otherwise it is what most reads add up
//! to.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{Context, Model, Setup, shape_error};
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::Translation;
use crate::ledger::reads::as_integer;
use crate::op::Kind;

/// The total in Jepsen's test, unless it is changed.
const DEFAULT_TOTAL: i64 = 100;
const FROM_MOST_READS: &str = "as in most reads";

#[derive(Default)]
pub(super) struct Bank {
    /// By total: the reads that add up to it.
    totals: BTreeMap<i64, TotalReads>,
    /// The position at which the first transfer began that did not fail.
    first_transfer: Option<u64>,
    /// Whether reads return maps, as in the test whose total is [`DEFAULT_TOTAL`].
    reads_maps: bool,
}

/// The reads that have one total.
struct TotalReads {
    count: u64,
    /// The position at which the first of them ended.
    first_end: u64,
}

/// The balances by account.
fn balances(value: &Value) -> Option<Map<String, Value>> {
    match value {
        Value::Object(balances) if balances.values().all(|balance| balance.is_number() || balance.is_null()) => {
            Some(balances.clone())
        }
        Value::Array(list) if list.iter().all(|balance| balance.is_number() || balance.is_null()) => {
            Some(list.iter().enumerate().map(|(account, balance)| (account.to_string(), balance.clone())).collect())
        }
        _ => None,
    }
}

/// The fields of a transfer; `None` if one is missing.
fn transfer(value: &Value) -> Option<[(&'static str, &Value); 3]> {
    Some([("from", value.get("from")?), ("to", value.get("to")?), ("amount", value.get("amount")?)])
}

impl Bank {
    /// Infers the bank's total. Also returns its source, as a phrase for the user.
    fn total(&self, context: &Context<'_>) -> Option<(i64, &'static str)> {
        // The first read with any money is reliable if it ended before all transfers.
        let first = self.totals.iter().filter(|(total, _)| **total != 0).min_by_key(|(_, reads)| reads.first_end);
        let first = first.filter(|(_, reads)| self.first_transfer.is_none_or(|transfer| reads.first_end < transfer));

        // Otherwise prefer Jepsen's default, then the most common total, and then the earliest.
        let most_common = self
            .totals
            .iter()
            .max_by_key(|(total, reads)| (**total == DEFAULT_TOTAL, reads.count, std::cmp::Reverse(reads.first_end)));

        let why = |total: i64| if total == DEFAULT_TOTAL { "Jepsen's default" } else { FROM_MOST_READS };
        (context.test.total.map(|total| (total, "as in the test's log")))
            .or(first.map(|(total, _)| (*total, "as in the first read")))
            .or(most_common.map(|(total, _)| (*total, why(*total))))
    }
}

impl Model for Bank {
    fn scan(&mut self, request: &Request) -> bool {
        if request.f == "transfer" && request.outcome != Kind::Fail {
            self.first_transfer = Some(self.first_transfer.map_or(request.begin, |first| first.min(request.begin)));
        }
        if request.f != "read" || !request.is_ok() {
            return request.f == "read" || transfer(request.argument()).is_some();
        }

        let Some(balances) = balances(&request.reply_value) else { return request.reply_value.is_null() };
        self.reads_maps |= request.reply_value.is_object();
        let total = balances.values().filter_map(as_integer).fold(0, i64::saturating_add);
        self.totals.entry(total).or_insert(TotalReads { count: 0, first_end: request.end }).count += 1;
        true
    }

    fn configure(&mut self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        match (&context.settings.initial, self.total(context)) {
            (Some(initial), _) if initial.is_i64() || initial.is_object() => {
                setup.assume(format!("the bank opens with {initial}"));
                setup.initially = initial.clone();
            }
            (Some(initial), _) => {
                return Err(ImportError::of_settings(format!(
                    "a bank's initial value must be a total or balances, not {initial}"
                )));
            }
            (None, Some((total, why))) => {
                setup.assume(format!("the total is {total}, {why} (change with --initial)"));
                setup.initially = total.into();
                if why == FROM_MOST_READS && self.reads_maps {
                    setup.guess_initial("the total is", &total.into());
                }
            }
            (None, None) => {}
        }

        if context.test.allows_overdraft || context.test.was_valid == Some(true) {
            setup.promises.retain(|name| *name != "no-overdraft");
            setup.assume("balances may be negative, since the test may have allowed it");
        } else if !context.settings.has_required {
            setup.assume("no balance may be negative (--require total-constant allows it)");
        }
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        match request.f.as_str() {
            "init" => Ok(Translation::skipped("that opens the accounts")),
            "transfer" => {
                let value = request.argument();
                let fields = transfer(value).ok_or_else(|| shape_error(request, "from, to and amount", value))?;
                Ok(Translation::of(request, "transfer", &fields, &[]))
            }
            _ => {
                let balances = balances(&request.reply_value)
                    .or((!request.is_ok() || request.reply_value.is_null()).then(Map::new));
                let balances = balances
                    .ok_or_else(|| shape_error(request, "the balance of each account", &request.reply_value))?;
                Ok(Translation::of(request, "balances", &[], &[("balances", &Value::Object(balances))]))
            }
        }
    }
}
