//! Atomic batches at random.

use serde_json::{Map, Value, json};

use crate::judge::served::{Served, agrees_with_twins};
use crate::judge::twin::OF_BATCHES;
use crate::linearizability::dice::Dice;

#[derive(Default)]
struct Store {
    entries: Map<String, Value>,
    values: u32,
}

impl Served for Store {
    const FINAL: &str = "scan";

    fn new(_: &mut Dice) -> Self {
        Self::default()
    }

    fn initially(&self) -> Option<Value> {
        None
    }

    fn request(&mut self, dice: &mut Dice) -> (&'static str, Value) {
        if dice.chance(30) {
            return ("scan", json!({}));
        }
        let first = dice.below(4);
        let writes = Vec::from_iter((first..=first + dice.below(3)).map(|key| {
            self.values += 1;
            json!([format!("k{}", key % 4), dice.chance(65).then_some(self.values)])
        }));
        ("batch", json!({ "writes": writes }))
    }

    fn apply(&mut self, f: &str, value: &mut Value, slip: Option<u32>) -> bool {
        if f == "scan" {
            value["entries"] = self.entries.clone().into();
            if slip.is_some_and(|slip| slip % 20 == 0) {
                value["entries"]["k0"] = 9_999.into();
            }
            return true;
        }
        let (skipped, succeeds) = match slip.map(|slip| slip % 5) {
            None => (0, true),
            Some(0) => (0, false),
            Some(1) => (1, true),
            Some(_) => (3, true),
        };
        for write in value["writes"].as_array().unwrap().iter().skip(skipped) {
            let key = write[0].as_str().unwrap();
            match &write[1] {
                Value::Null => self.entries.remove(key),
                value => self.entries.insert(key.to_owned(), value.clone()),
            };
        }
        succeeds
    }
}

#[test]
fn on_any_run_of_batches_every_checker_agrees_with_its_twin() {
    agrees_with_twins::<Store>(&OF_BATCHES);
}
