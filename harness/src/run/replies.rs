//! The form of replies: whether one fits its request, and which node served it.

use serde_json::Value;

use super::client_op::Asked;
use super::said::is_shallow;
use crate::host::text::clipped;
use crate::testbed::machines::address;

/// How much to show of the type of a wrong reply, in columns.
const SHOWN: usize = 40;

impl Asked {
    /// What is wrong with a reply of this type that does not fit; the text follows the node's name.
    pub fn misfit(self, kind: &str, body: &Value) -> String {
        let (request, reply, result) = (self.kind(), self.reply(), self.result_field());
        let form = result
            .map_or(format!("{{\"type\":\"{reply}\"}}"), |result| format!("{{\"type\":\"{reply}\",\"{result}\":...}}"));
        let found = result.filter(|_| kind == reply).map(|name| (name, body.get(name).map(|of| self.lacked_form(of))));
        match found {
            Some((name, None)) => format!("sent {reply} without `{name}`; the reply to {request} is {form}"),
            Some((name, Some(Some(form)))) => format!("sent {reply} whose `{name}` is not {form}"),
            _ => format!("replied to {request} with {}; the reply is {form}", clipped(kind, SHOWN)),
        }
    }

    /// The name and value of the result in a reply of this type, if the reply fits.
    pub(super) fn result_in<'a>(self, kind: &str, body: &'a mut Value) -> Option<(&'static str, &'a mut Value)> {
        let name = self.result_field().filter(|_| kind == self.reply())?;
        Some((name, body.get_mut(name).filter(|value| is_shallow(value) && self.lacked_form(value).is_none())?))
    }

    /// The form that a result should have had, where the checkers would take a wrong one for an absent value.
    fn lacked_form(self, result: &Value) -> Option<&'static str> {
        let all = |list: &Value, fits: fn(&[Value]) -> bool| {
            list.as_array().is_some_and(|items| items.iter().all(|item| item.as_array().is_some_and(|item| fits(item))))
        };
        let (fits, form) = match self {
            Self::Committed(_) | Self::CommittedSeveral(_) => {
                let is_offset = |offset: &Value| offset.is_null() || offset.is_i64() || offset.is_u64();
                let is_map = result.as_object().is_some_and(|offsets| offsets.values().all(is_offset));
                (result.is_null() || is_map, "a map from keys to whole numbers")
            }
            Self::Put { .. } => (result.is_u64(), "a whole number"),
            Self::Remove(_) => (result.is_u64() || result.is_null(), "a whole number or null"),
            Self::List => (
                result["revision"].is_u64() && all(&result["entries"], |entry| entry.len() == 2),
                r#"like {"revision":130,"entries":[[4,17]]}"#,
            ),
            Self::Watch { .. } => (
                match result.get("compacted") {
                    Some(oldest) => oldest.is_u64() && result.get("events").is_none(),
                    None => all(&result["events"], |event| event.len() == 3 && event[0].is_u64()),
                },
                r#"like {"events":[[122,4,18]]} or {"compacted":150}"#,
            ),
            _ => return None,
        };
        (!fits).then_some(form)
    }
}

/// The node that a reply's `served_by` names, by its name or by its address, which may have a port.
pub(super) fn server<'a>(body: &Value, nodes: &'a [String]) -> Option<&'a str> {
    let text = body.get("served_by")?.as_str()?;
    let host = text.split_once(':').map_or(text, |(host, _)| host);
    let by_address = || nodes.get((0..nodes.len()).find(|node| address(*node).to_string() == host)?);
    nodes.iter().find(|name| *name == text).or_else(by_address).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Asked, server};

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
            assert!(watch.result_in("watch_ok", &mut json!({ "changes": changes })).is_some());
        }
        for changes in
            [json!([]), json!({ "events": [["3", 1, 2]] }), json!({ "events": [[3, 1]] }), json!({ "compacted": "4" })]
        {
            let mut body = json!({ "changes": changes });
            assert!(watch.result_in("watch_ok", &mut body).is_none());
            assert!(watch.misfit("watch_ok", &body).starts_with("sent watch_ok whose `changes` is not like"));
        }
    }
}
