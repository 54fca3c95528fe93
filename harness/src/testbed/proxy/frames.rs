//! Splits a TCP stream into frames, and finds their keys.
//!
//! A frame is a line or an HTTP message. The splitter emits batches: slices of consecutive whole frames. However TCP
//! cuts the stream, the batches add up to the stream up to the end of its last frame; the rest waits.
//!
//! A frame usually holds a JSON envelope that ends like `"key":"relay/17","body":{...}}`. Its *key* names a step of the
//! nodes' protocol, so that plans and traces can refer to it. Nothing here parses JSON: in a JSON string, a newline is
//! `\n` and a quote is `\"`, so simple byte searches are reliable.

use std::sync::LazyLock;

use memchr::{memchr, memchr_iter, memmem, memrchr};
use temblor_workloads::chance::of_bytes;

use super::framing::{FrameFormat, LINE_MAX, Malformed, http_message};

/// The memory that a splitter keeps between frames, in bytes.
const PARTIAL_CAPACITY_MAX: usize = 64 << 10;

/// Finds an envelope's body. Created once, because creating it takes longer than a search.
static BODY: LazyLock<memmem::Finder<'static>> = LazyLock::new(|| memmem::Finder::new(b"\"body\":"));

/// Splits one stream into frames, and keeps the beginning of an incomplete one.
#[derive(Debug, Default)]
pub(crate) struct Splitter {
    framing: FrameFormat,
    /// The bytes since the end of the last whole frame.
    partial: Vec<u8>,
}

/// A frame is longer than [`LINE_MAX`], or the data is not a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Oversized;

impl Splitter {
    /// A splitter for a new stream.
    pub(crate) fn new(framing: FrameFormat) -> Self {
        Self { framing, partial: Vec::new() }
    }

    /// Consumes the next bytes of the stream, and calls `on_batch` with up to two batches: one for a frame that began
    /// earlier, and one for the other frames that are complete.
    pub(crate) fn feed(&mut self, mut bytes: &[u8], mut on_batch: impl FnMut(&[u8])) -> Result<(), Oversized> {
        if self.framing == FrameFormat::Http {
            return self.feed_http(bytes, on_batch);
        }

        // Complete the line that an earlier call began.
        if !self.partial.is_empty() {
            let Some(end) = memchr(b'\n', bytes) else { return self.extend_partial(bytes) };
            let (last, rest) = bytes.split_at(end + 1);
            self.extend_partial(last)?;
            on_batch(&self.partial);
            self.clear_partial();
            bytes = rest;
        }

        // Whole lines are passed on without a copy.
        let complete_length = memrchr(b'\n', bytes).map_or(0, |end| end + 1);
        if complete_length > 0 {
            on_batch(&bytes[..complete_length]);
        }
        self.extend_partial(&bytes[complete_length..])
    }

    /// Whether the stream is in the middle of a frame.
    pub(crate) fn is_inside_a_frame(&self) -> bool {
        !self.partial.is_empty()
    }

    /// Implements [`Self::feed`] for HTTP. The messages before a malformed one are still passed on.
    fn feed_http(&mut self, bytes: &[u8], mut on_batch: impl FnMut(&[u8])) -> Result<(), Oversized> {
        self.partial.extend_from_slice(bytes);
        let mut complete_length = 0;
        let result = loop {
            match http_message(&self.partial[complete_length..]) {
                Ok(Some(length)) => complete_length += length,
                Ok(None) => break Ok(()),
                Err(Malformed) => break Err(Oversized),
            }
        };

        if complete_length > 0 {
            on_batch(&self.partial[..complete_length]);
            self.partial.drain(..complete_length);
            self.partial.shrink_to(PARTIAL_CAPACITY_MAX);
        }
        result
    }

    fn extend_partial(&mut self, bytes: &[u8]) -> Result<(), Oversized> {
        if self.partial.len() + bytes.len() > LINE_MAX {
            return Err(Oversized);
        }
        self.partial.extend_from_slice(bytes);
        Ok(())
    }

    fn clear_partial(&mut self) {
        self.partial.clear();
        self.partial.shrink_to(PARTIAL_CAPACITY_MAX);
    }
}

/// The frames in a batch, each with its LF if it is a line.
pub(crate) fn each(framing: FrameFormat, batch: &[u8]) -> impl Iterator<Item = &[u8]> {
    assert!(
        framing == FrameFormat::Http || batch.last().is_none_or(|last| *last == b'\n'),
        "a run ends with a whole frame"
    );
    let mut begin = 0;
    let mut ends = memchr_iter(b'\n', batch);

    std::iter::from_fn(move || {
        let rest = &batch[begin..];
        let length = match framing {
            FrameFormat::Lines => ends.next()? + 1 - begin,
            FrameFormat::Http if rest.is_empty() => return None,
            FrameFormat::Http => http_message(rest).ok().flatten().expect("a run ends with a whole message"),
        };
        begin += length;
        Some(&rest[..length])
    })
}

/// The number of frames in a batch.
pub(crate) fn count(framing: FrameFormat, batch: &[u8]) -> u64 {
    match framing {
        FrameFormat::Lines => memchr_iter(b'\n', batch).count() as u64,
        FrameFormat::Http => each(framing, batch).count() as u64,
    }
}

/// The frame's key: the one directly before the envelope's body (`"key":"relay/17","body":`), or else the hash of the
/// body, which is written into `hex`. In an HTTP message, the envelope is the HTTP body.
pub(crate) fn key<'a>(frame: &'a [u8], hex: &'a mut [u8; 16]) -> &'a [u8] {
    let body_offset = BODY.find(frame);
    if let Some(explicit) = body_offset.and_then(|at| explicit_key(&frame[..at])) {
        return explicit;
    }
    write_hex(of_bytes(body_of(frame, body_offset)), hex);
    hex
}

/// Whether a key is only a hash, because the node gave its frame no name.
pub(crate) fn is_hash(key: &[u8]) -> bool {
    key.len() == 16 && key.iter().all(u8::is_ascii_hexdigit)
}

/// The frame's body; empty if it is not an envelope.
pub(crate) fn body(frame: &[u8]) -> &[u8] {
    BODY.find(frame).map_or(&[], |at| body_of(frame, Some(at)).trim_ascii())
}

/// The key at the end of `head`, the part of an envelope before the body. Keys with characters that JSON escapes are
/// not accepted, because they would have two spellings.
fn explicit_key(head: &[u8]) -> Option<&[u8]> {
    // Match `"key": "VALUE",` from right to left, with optional spaces.
    let text = head.trim_ascii_end().strip_suffix(b",")?.trim_ascii_end().strip_suffix(b"\"")?;
    let begin = memrchr(b'"', text)?;
    let name = text[..begin].trim_ascii_end().strip_suffix(b":")?.trim_ascii_end();
    if !name.ends_with(b"\"key\"") {
        return None;
    }

    let key = &text[begin + 1..];
    let needs_no_escapes = key.iter().all(|byte| *byte >= b' ' && *byte != b'\\' && *byte != 0x7F);
    (needs_no_escapes && std::str::from_utf8(key).is_ok()).then_some(key)
}

/// The bytes of the body, up to the envelope's closing brace; the whole line if it is not an envelope.
/// `body_offset` is the offset of `"body":` in the frame.
fn body_of(frame: &[u8], body_offset: Option<usize>) -> &[u8] {
    let line = frame.trim_ascii_end();
    match body_offset {
        Some(at) => line[at + b"\"body\":".len()..].strip_suffix(b"}").unwrap_or(line),
        None => line,
    }
}

fn write_hex(number: u64, hex: &mut [u8; 16]) {
    for (at, digit) in hex.iter_mut().enumerate() {
        *digit = b"0123456789abcdef"[(number >> (60 - 4 * at)) as usize & 15];
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::framing::FrameFormat::{Http, Lines};
    use super::{LINE_MAX, Oversized, Splitter, count, each, key};

    fn key_of(frame: &str) -> String {
        let mut hex = [0; 16];
        String::from_utf8(key(frame.as_bytes(), &mut hex).to_vec()).unwrap()
    }

    proptest! {
        #[test]
        fn whatever_the_pieces_the_frames_are_the_lines_of_the_stream(
            stream in proptest::collection::vec(prop_oneof![3 => Just(b'\n'), 7 => any::<u8>()], 0..400),
            cuts in proptest::collection::vec(1_usize..40, 1..60),
        ) {
            let (mut splitter, mut frames, mut rest) = (Splitter::default(), Vec::new(), stream.as_slice());
            for cut in cuts.iter().cycle() {
                if rest.is_empty() {
                    break;
                }
                let (piece, behind) = rest.split_at((*cut).min(rest.len()));
                splitter.feed(piece, |batch| {
                    assert_eq!(each(Lines, batch).count() as u64, count(Lines, batch));
                    frames.extend(each(Lines, batch).map(<[u8]>::to_vec));
                }).unwrap();
                rest = behind;
            }
            let lines: Vec<Vec<u8>> = stream.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect();
            let complete_length = lines.iter().take_while(|line| line.ends_with(b"\n")).count();
            prop_assert_eq!(&frames[..], &lines[..complete_length]);
            prop_assert_eq!(splitter.is_inside_a_frame(), complete_length < lines.len());
        }

        #[test]
        fn no_bytes_make_the_key_scan_panic(frame in proptest::collection::vec(any::<u8>(), 0..80)) {
            let mut hex = [0; 16];
            prop_assert!(std::str::from_utf8(key(&frame, &mut hex)).is_ok());
        }
    }

    #[test]
    fn whatever_the_pieces_the_frames_are_the_messages_of_an_http_stream() {
        let message = |n: usize| {
            let body = format!("{{\"src\":\"n2\",\"key\":\"charge/{n}\",\"body\":{{\"text\":\"a\\nb\"}}}}\n");
            let head = if n.is_multiple_of(2) { "POST / HTTP/1.1" } else { "HTTP/1.1 200 OK" };
            format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        };
        let messages: Vec<String> = (0..5).map(message).collect();
        let stream = messages.concat();
        for piece in 1..stream.len() {
            let (mut splitter, mut frames) = (Splitter::new(Http), Vec::new());
            for bytes in stream.as_bytes().chunks(piece) {
                let taken = splitter.feed(bytes, |batch| {
                    assert_eq!(each(Http, batch).count() as u64, count(Http, batch));
                    frames.extend(each(Http, batch).map(|frame| String::from_utf8(frame.to_vec()).unwrap()));
                });
                taken.unwrap();
            }
            assert_eq!(frames, messages, "in pieces of {piece}");
            assert!(!splitter.is_inside_a_frame());
        }
        assert_eq!(key_of(&messages[3]), "charge/3");
    }

    #[test]
    fn what_is_no_http_is_refused_behind_the_messages_in_front_of_it() {
        let (mut splitter, mut seen) = (Splitter::new(Http), 0);
        let fed = splitter.feed(b"GET / HTTP/1.1\r\n\r\n{\"src\":1}\n", |batch| seen += count(Http, batch));
        assert_eq!((fed, seen), (Err(Oversized), 1));
    }

    #[test]
    fn a_line_without_an_end_is_refused_at_the_limit() {
        let (mut splitter, piece) = (Splitter::default(), vec![b'x'; 1 << 20]);
        for _ in 0..LINE_MAX / piece.len() {
            assert_eq!(splitter.feed(&piece, |_| panic!("no frame is whole")), Ok(()));
        }
        assert_eq!(splitter.feed(b"x", |_| panic!("no frame is whole")), Err(Oversized));
    }

    #[test]
    fn the_envelopes_own_key_counts_only_directly_before_the_body() {
        assert_eq!(
            key_of("{\"src\":\"n1\",\"dest\":\"n2\",\"key\":\"relay/17\",\"body\":{\"key\":\"x\"}}\n"),
            "relay/17"
        );
        for other in [
            "{\"src\":\"n1\",\"dest\":\"n2\",\"body\":{\"key\":\"relay/17\",\"body\":{}}}\n",
            "{\"key\":\"relay/17\",\"src\":\"n1\",\"body\":{}}\n",
            "{\"src\":\"n1\",\"key\":\"re\\\"lay\",\"body\":{}}\n",
            "{\"src\":\"n1\",\"kex\":\"relay/17\",\"body\":{}}\n",
        ] {
            assert_eq!(key_of(other).len(), 16, "{other}");
            assert!(key_of(other).bytes().all(|byte| byte.is_ascii_hexdigit()), "{other}");
        }
    }

    #[test]
    fn there_may_be_blanks_between_the_parts_of_an_envelope() {
        for frame in [
            "{\"src\": \"n1\", \"dest\": \"n2\", \"key\": \"relay/17\", \"body\": {\"a\": 1}}\n",
            "{ \"key\" :\t\"relay/17\" , \"body\": {}}\n",
        ] {
            assert_eq!(key_of(frame), "relay/17", "{frame}");
        }
    }

    #[test]
    fn without_a_key_of_their_own_frames_with_equal_bodies_have_equal_keys() {
        let (a, b) = ("{\"src\":\"n1\",\"body\":{\"m\":1}}\n", "{\"src\":\"n2\",\"dest\":\"n3\",\"body\":{\"m\":1}}\n");
        assert_eq!(key_of(a), key_of(b));
        assert_ne!(key_of(a), key_of(&a.replace("1}", "2}")));
    }
}
