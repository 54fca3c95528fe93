//! The shop of `docs/applications.md`: a client that retries gets a card charged twice, unless it sends an idempotency key.

use libtest_mimic::Trial;
use serde_json::{Value, json};

use super::assert_says;
use crate::command::Temblor;
use crate::in_machines::refusal;
use crate::{is_there, unless};

const SHOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/example/shop/shop.toml");

pub fn trials() -> Vec<Trial> {
    let needed = ["pg_ctlcluster", "/usr/lib/python3/dist-packages/psycopg/__init__.py"];
    let absent = needed.into_iter().find(|program| !is_there(program));
    let absent = move || absent.map(|program| format!("there is no {program}")).or_else(refusal);
    vec![unless(absent, "the shop charges a card twice by chance, but not with an idempotency key", both_verdicts)]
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
    assert_says(&temblor.violate_by_chance(&format!("run {SHOP} --plan plan.json")), "times for order");
    temblor.run_in_time(&format!("run {SHOP} --variant idempotent --plan plan.json"), 0);
    temblor.nothing_is_left();
}
