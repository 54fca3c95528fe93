//! Writes the trace, `messages.jsonl`: a line for each frame, as it leaves or is lost.
//!
//! ```json
//! {"format":1,"f":"messages"}
//! {"in":1200345,"out":1201002,"from":"n1","to":"n2","key":"relay/17","bytes":120,"what":"passed"}
//! {"in":1300001,"out":null,"from":"n1","to":"n3","key":"relay/17","bytes":120,"what":"dropped","fault":1}
//! ```
//!
//! `in` and `out` are ns since the run began; `out` is null for a frame that never left. `bytes` includes the LF. Lines
//! are written in pieces of 64 KiB or after 5 ms, because a write for each line would cost more than the rest of the
//! proxy.
//!
//! `key` is the sender's name for a step of its protocol. If it gave none, `key` is a hash, and `body` has the
//! beginning of the frame's body as a string.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Write as _};
use std::time::Duration;

use tokio::sync::Notify;

use super::frames;
use super::framing::FrameFormat;
use crate::host::text::write_number;

/// Buffered lines are written once they have this many bytes.
const FLUSH_BYTES: usize = 64 << 10;
/// Buffered lines are also written once the first one is this old.
const FLUSH_AGE: Duration = Duration::from_millis(5);
/// The longest part of a body in a line, in bytes.
const BODY_MAX: usize = 240;

/// What happened to a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameOutcome {
    /// The frame was forwarded normally.
    Passed,
    /// A fault dropped the frame.
    Dropped,
    /// A fault held the frame until the fault ended.
    Held,
    /// A fault delayed the frame.
    Delayed,
    /// The frame is a copy of the one before it, made by a fault.
    Doubled,
    /// The frame was lost because the receiver was down or had closed the connection.
    Down,
    /// The frame was lost because the connection was reset, by a fault or for a frame that is too long.
    Reset,
}

/// The common part of several frames' lines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TraceEntry<'a> {
    /// The sender and the receiver, as [`ends`] formats them.
    pub ends: &'a [u8],
    /// When the frames were read, in ns.
    pub in_ns: u64,
    /// When the frames were written, in ns; `None` if they were lost.
    pub out_ns: Option<u64>,
    /// What happened to the frames.
    pub what: FrameOutcome,
    /// The responsible fault.
    pub fault: Option<u32>,
    /// The format of a frame.
    pub framing: FrameFormat,
}

/// A trace, open for writing.
#[derive(Debug)]
pub(crate) struct Trace {
    state: RefCell<State>,
    /// Wakes [`Self::flush_periodically`] when an empty buffer gets its first line.
    first_line: Notify,
}

#[derive(Debug)]
struct State {
    file: File,
    /// The lines that have not been written yet.
    buffer: Vec<u8>,
    failure: Option<io::Error>,
}

/// Formats the part of a line that names the sender and the receiver, up to the quote that opens the key.
pub(crate) fn ends(from: &str, to: &str) -> Box<[u8]> {
    format!(",\"from\":{},\"to\":{},\"key\":\"", quoted(from), quoted(to)).into_bytes().into()
}

fn quoted(name: &str) -> String {
    serde_json::to_string(name).expect("a string is always JSON")
}

impl Trace {
    /// Begins a trace in `file`, with a first line that names the format.
    pub(crate) fn new(file: File) -> Self {
        let buffer = b"{\"format\":1,\"f\":\"messages\"}\n".to_vec();
        // Only the first line in the buffer starts the timer for a flush, and here that is the header.
        let first_line = Notify::new();
        first_line.notify_one();
        Self { state: RefCell::new(State { file, buffer, failure: None }), first_line }
    }

    /// Adds a line for each frame in a batch.
    pub(crate) fn add(&self, entry: &TraceEntry<'_>, batch: &[u8]) {
        let mut state = self.state.borrow_mut();
        if state.failure.is_some() {
            return;
        }

        let was_empty = state.buffer.is_empty();
        write_lines(&mut state.buffer, entry, batch);
        if state.buffer.len() >= FLUSH_BYTES {
            state.flush();
        } else if was_empty {
            self.first_line.notify_one();
        }
    }

    /// Adds a line for one frame with a known key and length.
    pub(crate) fn add_frame(&self, entry: &TraceEntry<'_>, key: &str, bytes: usize, body: &[u8]) {
        let mut state = self.state.borrow_mut();
        if state.failure.is_some() {
            return;
        }

        let buffer = &mut state.buffer;
        write_head(buffer, entry);
        buffer.extend_from_slice(key.as_bytes());
        buffer.extend_from_slice(b"\",\"bytes\":");
        write_number(buffer, bytes as u64);
        if frames::is_hash(key.as_bytes()) {
            write_body(buffer, body);
        }
        write_tail(buffer, entry);

        if buffer.len() >= FLUSH_BYTES {
            state.flush();
        }
    }

    /// Writes the waiting lines. After an error, which [`Trace::failure`] returns, nothing more is written.
    pub(crate) fn flush(&self) {
        self.state.borrow_mut().flush();
    }

    /// Writes lines once they are 5 ms old, forever.
    pub(crate) async fn flush_periodically(&self) {
        loop {
            self.first_line.notified().await;
            tokio::time::sleep(FLUSH_AGE).await;
            self.flush();
        }
    }

    /// Why writing the trace failed, if it did.
    pub(crate) fn failure(&self) -> Option<String> {
        self.state.borrow().failure.as_ref().map(ToString::to_string)
    }
}

impl State {
    fn flush(&mut self) {
        if self.failure.is_none() {
            self.failure = self.file.write_all(&self.buffer).err();
        }
        self.buffer.clear();
    }
}

impl FrameOutcome {
    /// The value of `what` in a line.
    fn as_str(self) -> &'static str {
        match self {
            FrameOutcome::Passed => "passed",
            FrameOutcome::Dropped => "dropped",
            FrameOutcome::Held => "held",
            FrameOutcome::Delayed => "delayed",
            FrameOutcome::Doubled => "doubled",
            FrameOutcome::Down => "down",
            FrameOutcome::Reset => "reset",
        }
    }
}

/// Appends a line for each frame. The lines differ only in key, length and body, so the rest is formatted once.
fn write_lines(out: &mut Vec<u8>, entry: &TraceEntry<'_>, batch: &[u8]) {
    let mut head = Vec::with_capacity(96);
    let mut tail = Vec::with_capacity(48);
    write_head(&mut head, entry);
    write_tail(&mut tail, entry);

    let mut hex = [0; 16];
    for frame in frames::each(entry.framing, batch) {
        out.extend_from_slice(&head);
        let key = frames::key(frame, &mut hex);
        out.extend_from_slice(key);
        out.extend_from_slice(b"\",\"bytes\":");
        write_number(out, frame.len() as u64);
        if frames::is_hash(key) {
            write_body(out, frames::body(frame));
        }
        out.extend_from_slice(&tail);
    }
}

fn write_body(out: &mut Vec<u8>, body: &[u8]) {
    if !body.is_empty() {
        out.extend_from_slice(b",\"body\":");
        let text = String::from_utf8_lossy(&body[..body.len().min(BODY_MAX)]);
        serde_json::to_writer(out, &text).expect("a string is always JSON");
    }
}

/// Appends the part of a line before the key: the times and the nodes.
fn write_head(head: &mut Vec<u8>, entry: &TraceEntry<'_>) {
    head.extend_from_slice(b"{\"in\":");
    write_number(head, entry.in_ns);
    head.extend_from_slice(b",\"out\":");
    match entry.out_ns {
        Some(out_ns) => write_number(head, out_ns),
        None => head.extend_from_slice(b"null"),
    }
    head.extend_from_slice(entry.ends);
}

/// Appends the end of a line: the outcome and the fault.
fn write_tail(tail: &mut Vec<u8>, entry: &TraceEntry<'_>) {
    tail.extend_from_slice(b",\"what\":\"");
    tail.extend_from_slice(entry.what.as_str().as_bytes());
    tail.push(b'"');
    if let Some(fault) = entry.fault {
        tail.extend_from_slice(b",\"fault\":");
        write_number(tail, u64::from(fault));
    }
    tail.extend_from_slice(b"}\n");
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use expect_test::expect;

    use super::{FrameFormat, FrameOutcome, Trace, TraceEntry, ends};

    const RUN: &[u8] = b"{\"src\":\"n1\",\"dest\":\"n2\",\"key\":\"relay/17\",\"body\":1}\n{\"body\":2}\n";

    #[test]
    fn a_line_says_when_between_whom_what_and_why() {
        let (directory, ends) = (tempfile::tempdir().unwrap(), ends("n1", "n2"));
        let path = directory.path().join("messages.jsonl");
        let trace = Trace::new(File::create(&path).unwrap());
        let passed = TraceEntry {
            ends: &ends,
            in_ns: 0,
            out_ns: Some(u64::MAX),
            what: FrameOutcome::Passed,
            fault: None,
            framing: FrameFormat::Lines,
        };
        trace.add(&passed, RUN);
        trace.add(&TraceEntry { out_ns: None, what: FrameOutcome::Dropped, fault: Some(3), ..passed }, RUN);
        trace.flush();
        expect![[r#"
            {"format":1,"f":"messages"}
            {"in":0,"out":18446744073709551615,"from":"n1","to":"n2","key":"relay/17","bytes":51,"what":"passed"}
            {"in":0,"out":18446744073709551615,"from":"n1","to":"n2","key":"545aa8c54f55b7f1","bytes":11,"body":"2","what":"passed"}
            {"in":0,"out":null,"from":"n1","to":"n2","key":"relay/17","bytes":51,"what":"dropped","fault":3}
            {"in":0,"out":null,"from":"n1","to":"n2","key":"545aa8c54f55b7f1","bytes":11,"body":"2","what":"dropped","fault":3}
        "#]]
        .assert_eq(&std::fs::read_to_string(path).unwrap());
    }

    #[tokio::test]
    async fn the_first_lines_are_written_before_the_buffer_is_full() {
        let file = tempfile::tempfile().unwrap();
        let trace = Trace::new(file.try_clone().unwrap());
        let written = async {
            while file.metadata().unwrap().len() == 0 {
                tokio::task::yield_now().await;
            }
        };

        tokio::select! {
            () = trace.flush_periodically() => unreachable!("it runs forever"),
            result = tokio::time::timeout(std::time::Duration::from_secs(30), written) => result.unwrap(),
        }
    }

    #[test]
    fn a_full_disk_is_an_error_to_ask_for_and_no_panic() {
        let trace = Trace::new(File::options().write(true).open("/dev/full").unwrap());
        assert_eq!(trace.failure(), None);
        trace.flush();
        assert!(trace.failure().unwrap().contains("No space left"));
        let ends = ends("n1", "n2");
        let framing = FrameFormat::Lines;
        trace.add(
            &TraceEntry { ends: &ends, in_ns: 0, out_ns: None, what: FrameOutcome::Down, fault: None, framing },
            RUN,
        );
        trace.flush();
        assert!(trace.failure().is_some());
    }
}
