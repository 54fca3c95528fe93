//! Notices when no read at any node returns anything, although clients have written. That is seldom the network's
//! fault.

use std::collections::BTreeSet;

use serde_json::Value;
use temblor_checkers::op::{Event, Kind, NULL, Op};

/// Fewer empty replies prove nothing.
const EMPTY_MIN: u64 = 3;

/// Counts the reads that returned nothing after a write had been acknowledged.
#[derive(Debug, Default)]
pub(super) struct EmptyReads {
    /// The registers that clients have written; `None` stands for the whole content of a node.
    acknowledged: BTreeSet<Option<u32>>,
    /// How many reads of those registers returned nothing.
    empty_count: u64,
    /// Whether any read returned something.
    has_nonempty_read: bool,
}

impl EmptyReads {
    /// Records a client's op.
    pub(super) fn record(&mut self, op: &Op) {
        if op.kind != Kind::Ok {
            return;
        }
        match &op.event {
            Event::Request { .. } => drop(self.acknowledged.insert(None)),
            Event::Write { key, .. } => drop(self.acknowledged.insert(Some(*key))),
            Event::Read { key, value, .. } => self.read(Some(*key), *value == NULL),
            Event::Other(other) if other.f == "add" => drop(self.acknowledged.insert(None)),
            Event::Other(other) if other.f == "read" && other.value.get("key").is_none() => {
                let content = ["value", "messages"].iter().find_map(|name| other.value.get(*name));
                self.read(None, content.and_then(Value::as_array).is_some_and(Vec::is_empty));
            }
            _ => {}
        }
    }

    fn read(&mut self, register: Option<u32>, is_empty: bool) {
        if is_empty && self.acknowledged.contains(&register) {
            self.empty_count += 1;
        }
        self.has_nonempty_read |= !is_empty;
    }

    /// Whether no read has returned anything so far.
    pub(crate) fn are_all_empty(&self) -> bool {
        self.empty_count > 0 && !self.has_nonempty_read
    }

    /// The likely cause of a violation, if no read ever returned anything.
    pub(super) fn cause(&self) -> Option<String> {
        let count = self.empty_count;
        (self.are_all_empty() && count >= EMPTY_MIN).then(|| {
            format!(
                "All {count} reads of acknowledged data returned nothing, at every node. So the cause is probably the reply to \
                 `read`, not the network."
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use temblor_checkers::reader::Reader;

    use super::EmptyReads;

    /// The cause, if clients have written key 1, and then read these keys with these values.
    fn cause(reads: &[(u32, &str)]) -> Option<String> {
        let mut lines = vec![r#""f":"write","value":{"node":"n1","key":1,"value":5}"#.to_owned()];
        let read =
            |(key, value): &(u32, &str)| format!(r#""f":"read","value":{{"node":"n2","key":{key},"value":{value}}}"#);
        lines.extend(reads.iter().map(read));
        let line = |(at, line)| format!("{{\"index\":{at},\"time\":{at},\"process\":1,\"type\":\"ok\",{line}}}\n");
        let history: String = lines.into_iter().enumerate().map(line).collect();
        let mut reader = Reader::new(history.as_bytes());
        let mut silence = EmptyReads::default();
        while let Some(op) = reader.next().unwrap() {
            silence.record(&op);
        }
        silence.cause()
    }

    #[test]
    fn reads_are_suspected_only_if_none_ever_returns_anything() {
        let empty_count = (1, "null");
        assert!(cause(&[empty_count; 3]).is_some_and(|cause| cause.starts_with("All 3 reads")));
        assert_eq!(cause(&[empty_count; 2]), None);
        assert_eq!(cause(&[empty_count, (1, "5"), empty_count, empty_count, empty_count]), None);
        // Nobody has written this key.
        assert_eq!(cause(&[(2, "null"); 3]), None);
    }
}
