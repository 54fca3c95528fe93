use std::collections::BTreeSet;

use serde_json::json;

use super::traits::ON_LINKS;
use super::{FAULTS, name_of};
use crate::plan::Kind;

#[test]
fn names_are_unique_and_everything_is_said() {
    let names: BTreeSet<&str> = FAULTS.iter().map(|fault| fault.name).collect();
    assert_eq!(names.len(), FAULTS.len());
    assert!(FAULTS.iter().all(|fault| !fault.what.is_empty() && !fault.evidence.is_empty()));
}

#[test]
fn the_label_of_a_partition_is_only_a_label() {
    let written = json!({"partition": {"shape": "\0{\"silent-drop\":{}}", "mode": "drop", "cut": [["n1", "n2"]]}});
    let kind: Kind = serde_json::from_value(written.clone()).unwrap();
    assert_eq!(name_of(&kind), "partition");
    assert!(!kind.needs_packets());
    assert_eq!(json!(kind), written);
}

// A campaign identifies a plan by the hash of its JSON.
#[test]
fn the_keys_of_a_call_keep_their_order() {
    let kind: Kind = serde_json::from_str(r#"{"call":{"links":[["n1","n2"]],"port":80}}"#).unwrap();
    let written = r#"{"call":{"port":80,"nth":1,"server":"now","caller":"close","links":[["n1","n2"]]}}"#;
    assert_eq!(json!(kind).to_string(), written);
}

#[test]
fn a_link_fault_that_is_chosen_by_name_is_opt_in_and_keeps_its_name_in_files_and_when_simplified() {
    for row in FAULTS.iter().filter(|fault| fault.is_only_by_name() && fault.traits.has(ON_LINKS)) {
        assert!(row.is_opt_in());
        let mut kind = Kind::disturbance(row.name, vec![("n1".to_owned(), "n2".to_owned())], |_| 1);
        kind.simplify();
        assert_eq!(name_of(&kind), row.name);
        let written = json!(kind);
        assert_eq!(written[row.name]["links"], json!([["n1", "n2"]]));
        assert_eq!(serde_json::from_str::<Kind>(&written.to_string()).unwrap(), kind);
    }
}

#[test]
fn mistakes_in_the_fields_of_a_fault_are_named() {
    for name in ["silent-drop", "call"] {
        for (fields, words) in [("{}", "missing field `links`"), (r#"{"links":[],"mode":1}"#, "unknown field `mode`")] {
            let error = serde_json::from_str::<Kind>(&format!(r#"{{"{name}":{fields}}}"#)).unwrap_err();
            assert!(error.to_string().contains(words), "{error}");
        }
    }
}
