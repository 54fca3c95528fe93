//! The requests that pile up during a restart don't overwrite the evidence of a loss.

use serde_json::{Value, json};

use super::trial;
use crate::command::Temblor;
use crate::runner::Trial;

const KILL_US: u64 = 700_000;

pub(super) fn trials() -> Vec<Trial> {
    let cases = ["lin-kv", "batches"].into_iter().flat_map(|workload| [0, 1, 1_000_000].map(|lost| (workload, lost)));
    let of = |(workload, lost)| {
        trial(format!("evidence: {workload} with one kill that loses {lost} writes"), move || one_kill(workload, lost))
    };
    cases.map(of).collect()
}

fn one_kill(workload: &str, lost: u32) {
    let temblor = Temblor::new();
    temblor.write("store.py", include_str!("../stores/forgetful.py"));
    let promises = "promises = { lin-kv = ['linearizable'], batches = ['batches-survive', 'deletes-stay'] }";
    let adapter = format!("command = ['python3', '-S', '{{here}}/store.py', '{lost}'], asks = ['lin-kv', 'batches']");
    let model = "model = { settle = '2s', patience = '200ms' }";
    temblor.write(
        "store.toml",
        format!("format = 1\nabout = 'a'\nnodes = 1\n{model}\n{promises}\nadapter = {{ {adapter} }}"),
    );
    for seed in 1..=2 {
        let words = format!("plan store.toml -w {workload} --nemesis none --time-limit 1500ms --rate 50 --seed {seed}");
        let mut plan: Value = serde_json::from_str(&temblor.run(&words).expect(0).out).unwrap();
        // If a write were still open at the kill, the store would lose that one, and no acknowledged one.
        plan["scenes"] = json!([{ "at_us": KILL_US, "wait_us": 10_000_000, "until": [{ "answered": ["n1"] }] }]);
        plan["faults"] =
            json!([{ "id": 1, "when": { "at_us": KILL_US }, "for_us": 20_000, "fault": { "kill": { "node": "n1" } } }]);
        temblor.write("plan.json", plan.to_string());
        temblor.run_in_time("run store.toml --plan plan.json", i32::from(lost > 0));
    }
}
