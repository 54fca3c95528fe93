//! Large values: on the wire, the number 17 becomes a text such as `17:kqzm...` with the size that the plan gives it.
//!
//! The text is a pure function of number and size, so every byte can be checked when it returns. Histories keep the number. In
//! place of a damaged value they get a short description, which no client wrote, so the judge reports it.

use std::collections::BTreeMap;

use serde_json::Value;
use temblor_workloads::chance::mix;

use super::client_op::Asked;

/// The bytes of each number that has a size.
type Sizes = BTreeMap<u64, u32>;

const LETTERS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

impl Asked {
    /// The body of its request, with large values in place of their numbers.
    pub(crate) fn padded_body(self, msg_id: u64, sizes: &Sizes) -> String {
        let names: &[&str] = match self {
            _ if sizes.is_empty() => return self.body(msg_id),
            Self::Write { .. } | Self::Put { .. } => &["value"],
            Self::Cas { .. } => &["from", "to"],
            Self::Add(_) => &["element"],
            Self::Send { .. } => &["msg"],
            _ => return self.body(msg_id),
        };
        let mut body = self.message_fields(msg_id);
        for name in names {
            if let Some((number, size)) = body[*name].as_u64().and_then(|number| sizes.get_key_value(&number)) {
                body[*name] = padded(*number, *size).into();
            }
        }
        Value::Object(body).to_string()
    }
}

/// Turns the large values in the result of a request back into numbers.
pub(super) fn restore(asked: Asked, result: &mut Value, sizes: &Sizes) {
    let restore_each = |list: Option<&mut Value>, at: usize| {
        let items = list.and_then(Value::as_array_mut).into_iter().flatten();
        items.filter_map(|item| item.get_mut(at)).for_each(|value| restore_one(value, sizes));
    };
    match (asked, result) {
        _ if sizes.is_empty() => {}
        (Asked::Read(_), value) => restore_one(value, sizes),
        (Asked::Content, Value::Array(elements)) => elements.iter_mut().for_each(|value| restore_one(value, sizes)),
        (Asked::Poll { .. } | Asked::PollSeveral(_), Value::Object(logs)) => {
            logs.values_mut().for_each(|log| restore_each(Some(log), 1));
        }
        (Asked::Watch { .. }, changes) => restore_each(changes.get_mut("events"), 2),
        (Asked::List, listing) => restore_each(listing.get_mut("entries"), 1),
        _ => {}
    }
}

fn restore_one(value: &mut Value, sizes: &Sizes) {
    let text = match &*value {
        Value::String(text) => text,
        Value::Number(number) => &number.to_string(),
        _ => return,
    };
    let number = text.split(':').next().and_then(|digits| digits.parse::<u64>().ok());
    let Some((&number, &size)) = number.and_then(|number| sizes.get_key_value(&number)) else { return };
    let sent = padded(number, size);
    let same = text.bytes().zip(sent.bytes()).take_while(|(got, sent)| got == sent).count();
    *value = match (same == text.len(), same == sent.len()) {
        (true, true) => number.into(),
        (true, false) => format!("{number} cut to {same} of {} bytes", sent.len()).into(),
        (false, true) => format!("{number} with {} extra bytes", text.len() - same).into(),
        (false, false) => format!("{number} damaged at byte {same}").into(),
    };
}

/// The text of a number: at least the number and a colon.
fn padded(number: u64, size: u32) -> String {
    let mut text = format!("{number}:").into_bytes();
    let size = text.len().max(size as usize);
    while text.len() < size {
        let block = mix(number, &[text.len() as u64]).to_le_bytes();
        text.extend_from_slice(&block.map(|byte| LETTERS[usize::from(byte % 32)]));
    }
    text.truncate(size);
    String::from_utf8(text).expect("it is ASCII")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{Asked, Sizes, padded, restore};

    #[test]
    fn only_the_exact_text_becomes_its_number_again() {
        let sizes = Sizes::from([(17, 70_000), (18, 9)]);
        let body = Asked::Cas { key: 17, from: 17, to: 19 }.padded_body(2, &sizes);
        let body: Value = serde_json::from_str(&body).unwrap();
        let text = body["from"].as_str().unwrap();
        assert_eq!((text.len(), &body["key"], &body["to"]), (70_000, &json!(17), &json!(19)));
        for (returned, recorded) in [
            (json!(text), json!(17)),
            (json!(19), json!(19)),
            (json!(text[..65_536]), json!("17 cut to 65536 of 70000 bytes")),
            (json!(17), json!("17 cut to 2 of 70000 bytes")),
            (json!(format!("{}-", &text[..69_999])), json!("17 damaged at byte 69999")),
            (json!(padded(18, 12)), json!("18 with 3 extra bytes")),
            (json!("other"), json!("other")),
        ] {
            let mut changes = json!({ "events": [[17, 17, returned]] });
            restore(Asked::Watch { watcher: 1, from: 1, open: true }, &mut changes, &sizes);
            assert_eq!(changes, json!({ "events": [[17, 17, recorded]] }));
        }
    }
}
