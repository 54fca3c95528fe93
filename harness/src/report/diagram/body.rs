//! Summarizes the JSON body of a frame whose sender gave it no key. The trace has only the beginning of a body, so it
//! is split into tokens instead of being parsed.

use crate::host::text::clipped;

/// Numbers in fields with these words in their names count something; they are not data of clients.
const COUNTERS: &[&str] = &[
    "id", "reply", "seq", "term", "index", "commit", "key", "version", "ts", "time", "clock", "round", "code", "epoch",
];
/// The longest summary, in columns.
const SUMMARY_MAX: usize = 56;
/// The longest type, in columns.
const TYPE_MAX: usize = 20;

/// The values in a body, each with the name of the last field before it.
fn values(body: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut field = "";
    body.split_inclusive([':', ',', '{', '}', '[', ']']).filter_map(move |piece| {
        // The last piece may be half a number.
        let word = piece.strip_suffix([':', ',', '}', ']'])?.trim().trim_matches('"');
        if piece.ends_with(':') {
            field = word;
            return None;
        }
        (!word.is_empty()).then_some((field, word))
    })
}

/// The `type` field of a body, such as `replicate`.
pub(super) fn kind(body: &str) -> String {
    clipped(values(body).find(|(field, _)| *field == "type").map_or("message", |(_, kind)| kind), TYPE_MAX)
}

/// The numbers in a body that may come from clients.
pub(super) fn data(body: &str) -> impl Iterator<Item = u64> {
    let is_counter = |field: &str| field.split(['_', '-']).any(|word| COUNTERS.contains(&word.to_lowercase().as_str()));
    values(body).filter(move |(field, _)| !is_counter(field)).filter_map(|(_, value)| value.parse().ok())
}

/// A body in short: `replicate seq=4 values=7,8`.
pub(super) fn summary(body: &str) -> String {
    let mut text = kind(body);
    let mut previous_field = "";
    for (field, value) in values(body).filter(|(field, _)| !["type", "msg_id", "src", "dest"].contains(field)) {
        text.push_str(&if field == previous_field { format!(",{value}") } else { format!(" {field}={value}") });
        previous_field = field;
    }
    clipped(&text, SUMMARY_MAX)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_body_that_is_cut_off_still_shows_its_type_and_data() {
        let body = r#"{"msg_id": 3, "prev_index":4, "type": "gossip", "values": [7, 8, 12"#;
        assert_eq!(super::summary(body), "gossip prev_index=4 values=7,8");
        assert_eq!(super::data(body).collect::<Vec<_>>(), [7, 8]);
    }
}
