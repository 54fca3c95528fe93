//! Refused appends: every element of every read against every add.

use serde_json::Value;

use super::Past;
use super::requests::requests;

pub(super) fn refused(past: &Past) -> bool {
    let all = requests(past);
    let is_refused = |element: &Value| {
        let adds = Vec::from_iter(all.iter().filter(|it| it.f == "add" && it.part("element") == element));
        !adds.is_empty() && adds.iter().all(|add| !add.may_be())
    };
    all.iter().filter(|it| it.f == "read").filter_map(|read| read.ok()?.1["value"].as_array()).flatten().any(is_refused)
}
