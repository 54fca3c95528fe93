//! Checks whether a reply fits its request, and finds the node that served it.

use serde_json::{Map, Value};

use temblor_workloads::workloads::request::{Record, RequestType};

use crate::run::node_output::is_shallow;
use crate::testbed::machines::address;

/// The fields of a reply that belong to the protocol, and the one that the history uses.
const ENVELOPE: [&str; 5] = ["type", "in_reply_to", "msg_id", "served_by", "node"];

/// The result in a reply of this type, if the reply fits its request.
pub(super) fn result_in<'a>(request_type: &RequestType, kind: &str, body: &'a mut Value) -> Option<&'a mut Value> {
    if kind != request_type.reply {
        return None;
    }
    if request_type.record == Record::Reply {
        if body.is_null() {
            *body = Value::Object(Map::new());
        }
        body.as_object_mut()?.retain(|name, _| !ENVELOPE.contains(&name.as_str()));
        return Some(body);
    }
    body.get_mut(request_type.result?).filter(|value| is_shallow(value) && request_type.lacked_form(value).is_none())
}

/// The node that a reply's `served_by` names, by its name or by its address, which may have a port.
pub(in crate::run) fn server<'a>(body: &Value, nodes: &'a [String]) -> Option<&'a str> {
    let text = body.get("served_by")?.as_str()?;
    let host = text.split_once(':').map_or(text, |(host, _)| host);
    let by_address = || nodes.get((0..nodes.len()).find(|node| address(*node).to_string() == host)?);
    nodes.iter().find(|name| *name == text).or_else(by_address).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use temblor_workloads::workloads::Asked;

    use super::{result_in, server};

    #[test]
    fn only_a_node_of_the_plan_can_have_served() {
        let nodes = ["a".to_owned(), "b".to_owned()];
        let named = |served_by| server(&json!({ "served_by": served_by }), &nodes);
        assert_eq!([json!("b"), json!("10.77.0.2"), json!("10.77.0.2:2379")].map(named), [Some("b"); 3]);
        assert_eq!([json!("c"), json!("10.77.0.3"), json!("10.77.0.0"), json!(2), json!(["b"])].map(named), [None; 5]);
    }

    #[test]
    fn a_watch_returns_events_or_the_oldest_revision() {
        let watch = Asked::Watch { watcher: 1, from: 1, open: true };
        for changes in [json!({ "events": [[3, 1, null]] }), json!({ "events": [] }), json!({ "compacted": 0 })] {
            assert!(result_in(watch.request_type(), "watch_ok", &mut json!({ "changes": changes })).is_some());
        }
        for changes in
            [json!([]), json!({ "events": [["3", 1, 2]] }), json!({ "events": [[3, 1]] }), json!({ "compacted": "4" })]
        {
            let mut body = json!({ "changes": changes });
            assert!(result_in(watch.request_type(), "watch_ok", &mut body).is_none());
            assert!(watch.misfit("watch_ok", &body).starts_with("sent watch_ok whose `changes` is not like"));
        }
    }
}
