//! The shop of `docs/applications.md`: a client that retries gets a card charged twice, unless it sends an idempotency key.

use serde_json::{Value, json};

use super::assert_says;
use crate::command::Temblor;
use crate::runner::{Need, Trial};

const SHOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/example/shop/shop.toml");

pub(super) fn trials() -> Vec<Trial> {
    vec![Trial::needing(
        &[Need::Program("initdb"), Need::Driver("psycopg"), Need::Machines],
        "the shop charges a card twice, but not with an idempotency key",
        both_verdicts,
    )]
}

fn both_verdicts() {
    let temblor = Temblor::new();
    assert!(temblor.run(&format!("plan {SHOP} --seed 1")).expect(0).out.contains(r#""on":"client/web""#));
    // A drawn plan takes half a minute. Here the replies to one client are lost for longer than it waits.
    let drawn = temblor.run(&format!("plan {SHOP} --nemesis none --time-limit 2s --seed 1")).expect(0);
    let mut plan: Value = serde_json::from_str(&drawn.out).unwrap();
    let partition = json!({ "partition": { "cut": [["web1", "client1"], ["web2", "client1"]] } });
    plan["faults"] = json!([{ "id": 1, "when": { "at_us": 500_000 }, "for_us": 1_400_000, "fault": partition }]);
    plan["operations"].as_array_mut().unwrap().iter_mut().for_each(|operation| operation["node"] = json!("client1"));
    temblor.write("plan.json", plan.to_string());
    assert_says(&temblor.violate_in_time(&format!("run {SHOP} --plan plan.json")), "times for order");
    temblor.run_in_time(&format!("run {SHOP} --variant idempotent --plan plan.json"), 0);
    temblor.nothing_is_left();
}
