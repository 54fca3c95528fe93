//! Where the body of an HTTP/1.1 message ends (RFC 9112, section 6). It keeps no bytes but those of one line.

use httparse::{Header, Status};

const LINE_MAX: usize = 16 << 10;

#[derive(Debug)]
pub(super) enum Body {
    /// This many bytes are left.
    Sized(u64),
    /// The line with the size of a chunk, the rest of a chunk with its line end, or a line after the last chunk.
    ChunkSize(Vec<u8>),
    Chunk(u64),
    Trailer(Vec<u8>),
    UntilClose,
}

/// The values of the headers with this name.
pub(super) fn values<'h>(headers: &'h [Header<'_>], name: &'h str) -> impl Iterator<Item = &'h [u8]> {
    headers.iter().filter(move |header| header.name.eq_ignore_ascii_case(name)).map(|header| header.value.trim_ascii())
}

impl Body {
    /// The body of a message with these headers, or `otherwise` if they specify no framing; `None` if they make no
    /// sense.
    pub(super) fn of(headers: &[Header<'_>], otherwise: Self) -> Option<Self> {
        if let Some(coding) = values(headers, "transfer-encoding").last() {
            return coding.to_ascii_lowercase().ends_with(b"chunked").then_some(Self::ChunkSize(Vec::new()));
        }
        let mut lengths = values(headers, "content-length");
        let Some(first) = lengths.next() else { return Some(otherwise) };
        str::from_utf8(first).ok()?.parse().ok().filter(|_| lengths.all(|other| other == first)).map(Self::Sized)
    }

    pub(super) fn is_complete(&self) -> bool {
        matches!(self, Self::Sized(0))
    }

    /// The payload within the bytes that the next [`Body::take`] would consume.
    pub(crate) fn payload<'b>(&self, bytes: &'b [u8]) -> &'b [u8] {
        let left = match self {
            Self::Sized(left) => *left,
            Self::Chunk(left) => left.saturating_sub(2),
            Self::UntilClose => u64::MAX,
            Self::ChunkSize(_) | Self::Trailer(_) => 0,
        };
        &bytes[..(bytes.len() as u64).min(left) as usize]
    }

    /// Consumes the bytes that belong to the body, up to the end of its current part. Returns how many; `None` if they
    /// are malformed.
    pub(super) fn take(&mut self, bytes: &[u8]) -> Option<usize> {
        let count = match self {
            Self::UntilClose => bytes.len(),
            Self::Sized(left) | Self::Chunk(left) => {
                let count = (bytes.len() as u64).min(*left);
                *left -= count;
                count as usize
            }
            Self::ChunkSize(line) | Self::Trailer(line) => {
                let count = memchr::memchr(b'\n', bytes).map_or(bytes.len(), |at| at + 1);
                line.extend_from_slice(&bytes[..count]);
                (line.len() <= LINE_MAX).then_some(count)?
            }
        };

        *self = match self {
            Self::Chunk(0) => Self::ChunkSize(Vec::new()),
            Self::ChunkSize(line) if line.ends_with(b"\n") => match httparse::parse_chunk_size(line).ok()? {
                Status::Complete((_, 0)) => Self::Trailer(Vec::new()),
                Status::Complete((_, size)) => Self::Chunk(size.checked_add(2)?),
                Status::Partial => return None,
            },
            Self::Trailer(line) if line.ends_with(b"\n") => {
                if line.trim_ascii().is_empty() {
                    Self::Sized(0)
                } else {
                    Self::Trailer(Vec::new())
                }
            }
            _ => return Some(count),
        };
        Some(count)
    }
}
