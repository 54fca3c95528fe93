//! The `bank` workload: transfers between a few accounts, and reads of all balances.

use serde_json::{Value, json};

use super::request::{Effect, RequestType, request};
use super::storage::Storage;
use super::{BASE, Bodies, Finals, Pattern, Workload};
use crate::generator::Generator;
use crate::plan::{Ask, Plan};
use crate::setting::Setting;

/// The number of accounts.
const ACCOUNTS: u64 = 8;
/// The opening balance of each account.
const OPENING_BALANCE: u64 = 100;
/// The limit of a small amount. Most amounts are small.
const SMALL_MAX: u64 = 20;
/// One amount in this many may be more than its account holds.
const TRANSFERS_PER_LARGE: u32 = 8;

pub(super) const TRANSFER: RequestType = RequestType {
    fields: |plan, number, _| plan.bodies.get(&number).cloned().unwrap_or_else(|| probe(number)),
    ..request!("transfer", "transfers-survive")
};
pub(super) const BALANCES: RequestType = RequestType {
    effect: Effect::ReadKey,
    result: Some("balances"),
    form: Some((
        |balances| balances.as_object().is_some_and(|all| all.values().all(Value::is_i64)),
        "a map from accounts to whole numbers",
    )),
    ..request!("balances", "total-constant")
};

pub(super) const BANK: Workload = Workload {
    name: "bank",
    what: "concurrent clients transfer money between eight accounts, and read all balances",
    asks: Ask::Transfer,
    algorithm: "bank",
    requests: &[&TRANSFER, &BALANCES],
    properties: &["total-constant", "no-overdraft", "transfers-survive"],
    finals: Finals::Keys(|key| BALANCES.with(0, key)),
    initially: || Some((0..ACCOUNTS).map(|account| (account.to_string(), OPENING_BALANCE)).collect()),
    pattern: Pattern::Contended,
    read: Some(Ask::Balances),
    bodies: Some(Bodies { draw, check, keys: |_| vec![0], smaller: |_| Vec::new() }),
    storage: Some(Storage::cumulative(|key| BALANCES.with(0, key))),
    ..BASE
};

fn transfer(from: u64, to: u64, amount: u64) -> Value {
    json!({ "from": from, "to": to, "amount": amount })
}

/// A transfer that is not in the plan. Its account varies, because some are empty.
fn probe(number: u64) -> Value {
    let from = crate::chance::mix(number, &[]) % ACCOUNTS;
    transfer(from, (from + 1) % ACCOUNTS, 1)
}

fn draw(plan: &mut Plan, _: &Setting, rng: &mut Generator) {
    // The fewer accounts a run uses, the more often its transfers meet.
    let accounts = rng.random_range(3..=ACCOUNTS);
    for operation in plan.operations.iter().filter(|operation| operation.ask == Ask::Transfer) {
        let from = rng.random_range(0..accounts);
        let to = (from + rng.random_range(1..accounts)) % accounts;
        let amount_max = if rng.random_range(0..TRANSFERS_PER_LARGE) == 0 { 2 * OPENING_BALANCE } else { SMALL_MAX };
        plan.bodies.insert(operation.number, transfer(from, to, rng.random_range(1..=amount_max)));
    }
}

fn check(_: &Plan, ask: Ask, body: Option<&Value>) -> Result<(), String> {
    let fits = |body: &Value| {
        let [from, to, amount] = ["from", "to", "amount"].map(|name| body[name].as_u64().unwrap_or(u64::MAX));
        let is_amount = (1..=ACCOUNTS * OPENING_BALANCE).contains(&amount);
        from < ACCOUNTS && to < ACCOUNTS && from != to && is_amount && *body == transfer(from, to, amount)
    };
    match (ask, body) {
        (Ask::Balances, None) => Ok(()),
        (Ask::Balances, Some(_)) => Err("has no body".to_owned()),
        (_, Some(body)) if fits(body) => Ok(()),
        _ => Err(r#"needs a body like {"from":0,"to":7,"amount":3}, with two accounts from 0 to 7 and at most 800"#
            .to_owned()),
    }
}
