//! Appends at random, some of them refused and some repeated.

use serde_json::{Value, json};

use crate::judge::served::{Served, agrees_with_twins};
use crate::judge::twin::OF_APPENDS;
use crate::linearizability::dice::Dice;

#[derive(Default)]
struct Store {
    elements: Vec<Value>,
    adds: u32,
}

impl Served for Store {
    const FINAL: &str = "read";

    fn new(_: &mut Dice) -> Self {
        Self::default()
    }

    fn initially(&self) -> Option<Value> {
        None
    }

    fn request(&mut self, dice: &mut Dice) -> (&'static str, Value) {
        if dice.chance(20) { ("read", json!({})) } else { ("add", json!({ "element": dice.below(20) })) }
    }

    fn apply(&mut self, f: &str, value: &mut Value, slip: Option<u32>) -> bool {
        if f == "read" {
            value["value"] = self.elements.clone().into();
            return true;
        }
        self.adds = (self.adds + 1) % 3;
        if self.adds > 0 || slip.is_some() {
            self.elements.push(value["element"].clone());
        }
        self.adds > 0
    }
}

#[test]
fn on_any_run_of_appends_the_checker_of_refusals_agrees_with_its_twin() {
    agrees_with_twins::<Store>(&OF_APPENDS);
}
