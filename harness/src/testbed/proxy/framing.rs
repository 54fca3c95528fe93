//! The formats of frames, which the proxy forwards, drops or delays as units. Also finds where an HTTP frame ends.
//!
//! Normally a frame is a line. With HTTP, it is one whole request or response (RFC 9112), so a fault never separates
//! a head from its body, and a client gets nothing of a lost response.

/// The longest frame, in bytes including the LF; a longer one is a node's mistake.
pub(crate) const LINE_MAX: usize = 16 << 20;
/// The most header fields of a message.
const FIELDS_MAX: usize = 64;

/// The format of a frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FrameFormat {
    /// A line with its LF; a connection has one direction.
    #[default]
    Lines,
    /// An HTTP/1.1 request or response with a `Content-Length`; responses come back on the connection of their
    /// requests.
    Http,
}

/// The data is not a frame, whatever follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

/// The length of the HTTP message at the beginning of `bytes`; `None` if it is incomplete.
///
/// # Errors
/// The message is neither a request nor a response, is longer than a frame may be, or does not state its length: it is
/// `is_chunked`, or a response that ends with its connection.
pub(crate) fn http_message(bytes: &[u8]) -> Result<Option<usize>, Malformed> {
    let Some(head) = parse_head(bytes)? else {
        return if bytes.len() > LINE_MAX { Err(Malformed) } else { Ok(None) };
    };
    let length = head.length.checked_add(head.body).filter(|length| *length <= LINE_MAX).ok_or(Malformed)?;
    Ok((length <= bytes.len()).then_some(length))
}

/// The head of an HTTP message: its length and that of the body, in bytes.
struct Head {
    length: usize,
    body: usize,
}

/// Parses the start line and header fields at the beginning of `bytes`; `None` if they are incomplete.
fn parse_head(bytes: &[u8]) -> Result<Option<Head>, Malformed> {
    let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
    // Fewer than five bytes may have arrived.
    let is_response = bytes.starts_with(&b"HTTP/"[..bytes.len().min(5)]);
    let (parsed, has_no_body) = if is_response {
        let mut response = httparse::Response::new(&mut fields);
        let parsed = response.parse(bytes).map_err(|_| Malformed)?;
        // Responses with these codes never have a body.
        (parsed, response.code.is_some_and(|code| code < 200 || code == 204 || code == 304))
    } else {
        (httparse::Request::new(&mut fields).parse(bytes).map_err(|_| Malformed)?, false)
    };
    let httparse::Status::Complete(length) = parsed else { return Ok(None) };
    // A 304 may state the length of the body that it leaves out.
    if has_no_body {
        return Ok(Some(Head { length, body: 0 }));
    }

    let mut body = None;
    let mut is_chunked = false;
    for field in fields.iter().take_while(|field| **field != httparse::EMPTY_HEADER) {
        is_chunked |= field.name.eq_ignore_ascii_case("transfer-encoding");
        if field.name.eq_ignore_ascii_case("content-length") {
            body = Some(std::str::from_utf8(field.value).ok().and_then(|text| text.parse().ok()).ok_or(Malformed)?);
        }
    }

    if is_chunked {
        return Err(Malformed);
    }
    match body {
        Some(body) => Ok(Some(Head { length, body })),
        // A request without a length has no body.
        None if !is_response => Ok(Some(Head { length, body: 0 })),
        None => Err(Malformed),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Malformed, http_message};

    const REQUEST: &[u8] = b"POST / HTTP/1.1\r\nHost: n1\r\ncontent-length: 3\r\n\r\n{}\n";
    const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

    #[test]
    fn a_message_is_whole_with_the_last_byte_of_its_body() {
        for whole in [REQUEST, RESPONSE] {
            for end in 0..whole.len() {
                assert_eq!(http_message(&whole[..end]), Ok(None), "{end}");
            }
            assert_eq!(http_message(whole), Ok(Some(whole.len())));
            assert_eq!(http_message(&[whole, b"HTTP/1.1 2"].concat()), Ok(Some(whole.len())));
        }
    }

    #[test]
    fn a_message_without_a_body_need_not_say_how_long_it_is() {
        for whole in [&b"GET / HTTP/1.1\r\n\r\n"[..], b"HTTP/1.1 204 No Content\r\n\r\n"] {
            assert_eq!(http_message(whole), Ok(Some(whole.len())));
        }
    }

    #[test]
    fn a_304_ends_with_its_head_whatever_length_it_states() {
        let whole = b"HTTP/1.1 304 Not Modified\r\nContent-Length: 20\r\n\r\n";
        assert_eq!(http_message(whole), Ok(Some(whole.len())));
    }

    #[test]
    fn what_does_not_say_where_it_ends_is_refused() {
        let endless = ["HTTP/1.1 200 OK\r\n\r\n", "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"];
        let wrong = [
            "POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n",
            "POST / HTTP/1.1\r\nContent-Length: 99999999999999999999\r\n\r\n",
            "POST / HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\n",
            "{\"src\":\"n1\"}\n",
        ];
        for text in endless.iter().chain(&wrong) {
            assert_eq!(http_message(text.as_bytes()), Err(Malformed), "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), cut in 0..REQUEST.len()) {
            let _ = http_message(&bytes);
            let _ = http_message(&[&REQUEST[..cut], &bytes].concat());
        }
    }
}
