//! Large values: on the wire, the number 17 becomes a text such as `17:kqzm...` with the size that the plan gives it.
//!
//! The text is a pure function of number and size, so every byte can be checked when it returns. Histories keep the
//! number. In place of a damaged value they get a short description, which no client wrote, so the judge reports it.

use serde_json::value::RawValue;
use serde_json::{Value, json};
use temblor_workloads::chance::mix;
use temblor_workloads::plan::{Ask, Plan};
use temblor_workloads::workloads;
use temblor_workloads::workloads::Asked;

use crate::run::envelope::Body;
use crate::run::node_output::{self, Indication, NodeOutput};

/// The longest text that a history keeps if it stands for no known number, in bytes.
const UNKNOWN_MAX: usize = 1_000;
/// The `f` of a delivery whose payload is not the one that was sent.
const DAMAGED: &str = "damaged-delivery";

/// The body of a request in a run of this plan, with large values in place of their numbers.
pub(crate) fn wire_body(asked: Asked, plan: &Plan, msg_id: u64) -> String {
    if let Some(number) = asked.message() {
        let Some(size) = plan.sizes.get(&number) else { return asked.body(msg_id) };
        return json!({ "type": "broadcast", "msg_id": msg_id, "message": payload_of(number, *size) }).to_string();
    }

    // The request's type lists the fields that may be large (`large`), finds further values (`sent`), and gives the
    // size of each (`size`).
    let mut body = asked.message_in(plan, msg_id);
    let request_type = asked.request_type();
    let pad = |value: &mut Value| {
        if let Some((number, size)) =
            value.as_u64().and_then(|number| Some((number, (request_type.size)(plan, number)?)))
        {
            *value = payload_of(number, size).into();
        }
    };
    request_type.large.iter().for_each(|name| pad(&mut body[*name]));
    (request_type.sent)(&mut body).into_iter().for_each(pad);
    Value::Object(body).to_string()
}

/// Turns the large values in the result of a request back into numbers.
pub(super) fn restore(asked: Asked, result: &mut Value, plan: &Plan) {
    let request_type = asked.request_type();
    if !plan.sizes.is_empty() || matches!(asked, Asked::Body(_)) {
        (request_type.returned)(result)
            .into_iter()
            .for_each(|value| restore_value(value, |number| (request_type.size)(plan, number)));
    }
}

/// Parses an indication in a run of this plan. The payload of a large message becomes its number again.
///
/// # Errors
/// The reason why the indication can't be in a history.
pub(crate) fn indication(raw: &RawValue, body: &Body<'_>, plan: &Plan) -> Result<Indication, String> {
    let is_delivery = body.kind == "deliver";
    if !has_large_messages(plan) || !is_delivery && body.kind != "broadcast" {
        return node_output::indication(raw, body);
    }
    if let Some(number) = body.message.filter(|number| is_delivery && plan.sizes.contains_key(number)) {
        return Err(format!("deliver has only the number of message {number}, but it needs the whole payload"));
    }

    // Turn the payload back into its number. If a text remains, it describes damage.
    let mut value: Value = serde_json::from_str(raw.get()).map_err(|error| format!("no body: {error}"))?;
    let Some(payload) = value["message"].as_str() else { return node_output::indication(raw, body) };
    let number = number_in(payload).filter(|number| plan.sizes.contains_key(number));
    restore_value(&mut value["message"], |number| plan.sizes.get(&number).copied());
    if is_delivery && let Some(damage) = value["message"].as_str() {
        let mut damaged = json!({ "damage": node_output::excerpt(damage.as_bytes()) });
        if let Some(number) = number {
            damaged["message"] = number.into();
        }
        return Ok(Indication::Other(DAMAGED.to_owned(), damaged));
    }

    // Parse the restored body like any other.
    let restored = serde_json::value::to_raw_value(&value).map_err(|error| error.to_string())?;
    node_output::indication(&restored, &serde_json::from_str(restored.get()).map_err(|error| error.to_string())?)
}

/// About how much of a node's line goes into the history, which keeps no payloads.
pub(crate) fn recorded_bytes(line: &[u8], output: &NodeOutput, plan: &Plan) -> u64 {
    let is_about_message = match output {
        NodeOutput::Indication(Indication::Broadcast(_) | Indication::Deliver(..)) => true,
        NodeOutput::Indication(Indication::Other(f, _)) => ["broadcast", "deliver", DAMAGED].contains(&f.as_str()),
        _ => false,
    };
    let has_payload = line.len() > UNKNOWN_MAX && is_about_message && has_large_messages(plan);
    (if has_payload { UNKNOWN_MAX } else { line.len() }) as u64
}

fn has_large_messages(plan: &Plan) -> bool {
    !plan.sizes.is_empty() && workloads::of_plan(plan).asks == Ask::Broadcast
}

/// The number with which a text begins.
fn number_in(text: &str) -> Option<u64> {
    text.split(':').next()?.parse().ok()
}

/// Replaces a returned payload with its number or, if it is not the one that was sent, with a description of the
/// damage. `size_of` gives the size of each large value.
fn restore_value(value: &mut Value, size_of: impl Fn(u64) -> Option<u32>) {
    let text = match &*value {
        Value::String(text) => text,
        Value::Number(number) => &number.to_string(),
        _ => return,
    };
    let Some((number, size)) = number_in(text).and_then(|number| Some((number, size_of(number)?))) else {
        if text.len() > UNKNOWN_MAX {
            *value =
                format!("{} bytes that begin with {}", text.len(), String::from_iter(text.chars().take(20))).into();
        }
        return;
    };

    let sent = payload_of(number, size);
    if *text == sent {
        return *value = number.into();
    }
    let matching_bytes = text.bytes().zip(sent.bytes()).take_while(|(got, sent)| got == sent).count();
    *value = match (matching_bytes == text.len(), matching_bytes == sent.len()) {
        (true, _) => format!("{number} cut to {matching_bytes} of {} bytes", sent.len()).into(),
        (false, true) => format!("{number} with {} extra bytes", text.len() - matching_bytes).into(),
        (false, false) => format!("{number} damaged at byte {matching_bytes}").into(),
    };
}

/// Turns each byte into one of `a` to `z` and `2` to `7`, by its low five bits. All eight at once is several times
/// faster.
fn letters(bits: u64) -> u64 {
    const EACH: u64 = 0x0101_0101_0101_0101;
    let positions = bits & (31 * EACH);

    // Adding 6 sets bit 5 in exactly the bytes from 26 to 31, which become digits.
    let are_digits = ((positions + 6 * EACH) >> 5) & EACH;
    positions + u64::from(b'a') * EACH - are_digits * u64::from(b'a' + 26 - b'2')
}

/// The payload that stands for a number: the number, a colon, and pseudo-random letters up to `size` bytes.
fn payload_of(number: u64, size: u32) -> String {
    let mut text = format!("{number}:").into_bytes();
    let size = text.len().max(size as usize);
    let begin = text.len();
    text.resize(size + 8, 0);
    for (block, at) in text[begin..].as_chunks_mut::<8>().0.iter_mut().zip((begin as u64..).step_by(8)) {
        block.copy_from_slice(&letters(mix(number, &[at])).to_le_bytes());
    }
    text.truncate(size);
    String::from_utf8(text).expect("it is ASCII")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{Asked, Indication, NodeOutput, Plan, indication, payload_of, recorded_bytes, restore, wire_body};
    use crate::run::envelope;

    #[test]
    fn only_the_exact_payload_is_a_delivery() {
        let plan = Plan { workload: "broadcast".to_owned(), sizes: [(17, 70_000)].into(), ..Plan::default() };
        let request: Value = serde_json::from_str(&wire_body(Asked::Broadcast(17), &plan, 2)).unwrap();
        let payload = request["message"].as_str().unwrap();
        let delivered = |message: Value| {
            let line =
                json!({ "dest": "observer", "body": { "type": "deliver", "message": message, "pos": 3 } }).to_string();
            let (envelope, body) = envelope::read(line.as_bytes()).unwrap();
            indication(envelope.body, &body, &plan)
        };
        let damaged = |value| Ok(Indication::Other("damaged-delivery".to_owned(), value));

        assert_eq!(delivered(json!(payload)), Ok(Indication::Deliver(17, Some(3))));
        assert_eq!(delivered(json!(18)), Ok(Indication::Deliver(18, Some(3))));
        assert_eq!(
            delivered(json!(payload[..9])),
            damaged(json!({ "damage": "17 cut to 9 of 70000 bytes", "message": 17 }))
        );
        assert_eq!(delivered(json!(payload[3..9])), damaged(json!({ "damage": payload[3..9] })));
        assert!(delivered(json!(17)).unwrap_err().contains("whole payload"));
    }

    #[test]
    fn a_payload_does_not_count_as_a_flood_of_output() {
        let plan = Plan { workload: "broadcast".to_owned(), sizes: [(17, 70_000)].into(), ..Plan::default() };
        let counted = |indication| recorded_bytes(&[0; 70_000], &NodeOutput::Indication(indication), &plan);
        assert_eq!(counted(Indication::Deliver(17, None)), 1_000);
        assert_eq!(counted(Indication::Other("note".to_owned(), Value::Null)), 70_000);
    }

    #[test]
    fn only_the_exact_text_becomes_its_number_again() {
        let plan = Plan { sizes: [(17, 70_000), (18, 9)].into(), ..Plan::default() };
        let body = wire_body(Asked::Cas { key: 17, from: 17, to: 19 }, &plan, 2);
        let body: Value = serde_json::from_str(&body).unwrap();
        let text = body["from"].as_str().unwrap();
        assert_eq!((text.len(), &body["key"], &body["to"]), (70_000, &json!(17), &json!(19)));
        for (returned, recorded) in [
            (json!(text), json!(17)),
            (json!(19), json!(19)),
            (json!(text[..65_536]), json!("17 cut to 65536 of 70000 bytes")),
            (json!(17), json!("17 cut to 2 of 70000 bytes")),
            (json!(format!("{}-", &text[..69_999])), json!("17 damaged at byte 69999")),
            (json!(payload_of(18, 12)), json!("18 with 3 extra bytes")),
            (json!("other"), json!("other")),
            (json!("ab".repeat(600)), json!("1200 bytes that begin with abababababababababab")),
        ] {
            let mut changes = json!({ "events": [[17, 17, returned]] });
            restore(Asked::Watch { watcher: 1, from: 1, open: true }, &mut changes, &plan);
            assert_eq!(changes, json!({ "events": [[17, 17, recorded]] }));
        }
    }
}
