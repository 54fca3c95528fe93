//! Mutates valid sample files, to test that temblor's parsers survive damaged input. A mutation keeps most of the
//! structure, so that the parser gets far.
//!
//! JSON, JSON lines, TOML and EDN all consist of lines, brackets, strings and words. One such span is deleted,
//! repeated, or replaced by another or by an extreme value. A compressed file is changed inside, or in its headers.

use std::io::{Cursor, Read as _, Write as _};
use std::ops::Range;

use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use temblor_workloads::chance::{mix, of_bytes};
use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

/// Words and strings that no reader expects.
const EXTREMES: &[&str] = &[
    "0",
    "1",
    "-1",
    "1.5",
    "1e400",
    "4294967295",
    "4294967296",
    "9007199254740992",
    "18446744073709551615",
    "18446744073709551616",
    "null",
    "true",
    "NaN",
    "\"\"",
    "\"../../x\"",
    "\"/dev/zero\"",
    "\"n1\"",
    "\"\\u0000\\u001b[2J\"",
    "\"\u{202e}\u{1b}[2J\"",
    "[]",
    "{}",
    "#_",
    "\u{feff}",
    "\"99999999h\"",
];

/// Numbers at the limits of the integer types that parsers use.
const NUMBERS: &[&str] =
    &["0", "1", "2", "-1", "65536", "4294967295", "4294967296", "9223372036854775807", "18446744073709551615"];

/// The unit of text that a mutation replaces.
#[derive(Clone, Copy)]
enum SpanKind {
    Line,
    Bracketed,
    Quoted,
    Word,
}

/// A sequence of random numbers that depends on nothing but its seed.
pub(super) struct Rng {
    state: u64,
}

impl Rng {
    /// Creates the generator for one mutation of the file with this name.
    pub(super) fn new(seed: u64, file: &str) -> Self {
        Self { state: mix(seed, &[of_bytes(file.as_bytes())]) }
    }

    /// A number below `count`, which is not 0.
    pub(super) fn below(&mut self, count: usize) -> usize {
        self.state = mix(self.state, &[1]);
        usize::try_from(self.state % count as u64).expect("it is below a usize")
    }

    fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }
}

/// Changes a text in one to four places.
pub(super) fn text(sample: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut text = sample.to_vec();
    for _ in 0..=rng.below(4) {
        let kind = *rng.pick(&[SpanKind::Line, SpanKind::Bracketed, SpanKind::Quoted, SpanKind::Word]);
        let Some(span) = random_span(&text, kind, rng) else { continue };
        let original = text[span.clone()].to_vec();
        let is_number = original.first().is_some_and(u8::is_ascii_digit);

        let replacement = match rng.below(6) {
            _ if is_number && rng.below(4) > 0 => rng.pick(NUMBERS).as_bytes().to_vec(),
            0 => Vec::new(),
            1 => original.repeat(2 + rng.below(3)),
            2 => random_span(&text, kind, rng).map_or(original, |other| text[other].to_vec()),
            3 => huge_text(rng),
            _ => rng.pick(EXTREMES).as_bytes().to_vec(),
        };
        text.splice(span, replacement);
    }

    if rng.below(12) == 0 {
        text.truncate(rng.below(text.len() + 1));
    }
    text
}

/// A very long or very deeply nested text.
fn huge_text(rng: &mut Rng) -> Vec<u8> {
    let count = *rng.pick(&[100, 5_000, 200_000]);
    let (open, close) =
        *rng.pick(&[("[", "]"), ("{\"a\":", "}"), ("#_1", ""), ("(", ")"), (" ", ""), ("\"x\",", "1"), ("x", "")]);
    [open.repeat(count), close.repeat(count)].concat().into_bytes()
}

/// The first span of this kind after a random position.
fn random_span(text: &[u8], kind: SpanKind, rng: &mut Rng) -> Option<Range<usize>> {
    let from = rng.below(text.len().max(1));
    match kind {
        SpanKind::Line => {
            let begin = find(text, from, |byte| byte == b'\n')? + 1;
            Some(begin..find(text, begin, |byte| byte == b'\n')? + 1)
        }
        SpanKind::Bracketed => {
            let begin = find(text, from, |byte| b"[{(".contains(&byte))?;
            Some(begin..closing(text, begin)?)
        }
        SpanKind::Quoted => {
            let begin = find(text, from, |byte| byte == b'"')?;
            Some(begin..find(text, begin + 1, |byte| byte == b'"')? + 1)
        }
        SpanKind::Word => {
            let begin = find(text, from, is_word_byte)?;
            Some(begin..find(text, begin, |byte| !is_word_byte(byte)).unwrap_or(text.len()))
        }
    }
}

/// The position of the first matching byte at or after `from`.
fn find(text: &[u8], from: usize, matches: impl Fn(u8) -> bool) -> Option<usize> {
    Some(from + text.get(from..)?.iter().position(|byte| matches(*byte))?)
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_-+.:".contains(&byte)
}

/// The place behind the bracket that closes the one at `begin`.
fn closing(text: &[u8], begin: usize) -> Option<usize> {
    let mut depth = 0;
    let mut quoted = false;
    for (at, byte) in text.iter().enumerate().skip(begin) {
        match byte {
            b'"' => quoted = !quoted,
            b'[' | b'{' | b'(' if !quoted => depth += 1,
            b']' | b'}' | b')' if !quoted => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return Some(at + 1);
        }
    }
    None
}

/// Changes single bytes, and numbers of two to eight bytes.
pub(super) fn bytes(sample: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut bytes = sample.to_vec();
    for _ in 0..=rng.below(4) {
        let at = rng.below(bytes.len().max(1));
        let length = *rng.pick(&[1, 2, 4, 8]);
        let value = *rng.pick(&[0, 1, 0x7f, 0x80, 0xff]);
        let end = (at + length).min(bytes.len());
        match rng.below(4) {
            0 => bytes[at.min(end)..end].fill(value),
            1 => drop(bytes.drain(at.min(end)..end)),
            2 => bytes[at.min(end)..end].iter_mut().for_each(|byte| *byte ^= 1 << (value % 8)),
            _ => bytes.truncate(at),
        }
    }
    bytes
}

/// Mutates a zstd file: either its compressed bytes, or the text inside.
pub(super) fn zstd(sample: &[u8], rng: &mut Rng) -> Vec<u8> {
    if rng.below(3) == 0 {
        return bytes(sample, rng);
    }

    let mut plain = Vec::new();
    let mut frame = ruzstd::decoding::StreamingDecoder::new(sample).expect("the sample is packed");
    frame.read_to_end(&mut plain).expect("the sample is packed");
    compress_to_vec(text(&plain, rng).as_slice(), CompressionLevel::Fastest)
}

/// Changes a file of an archive, or the headers around them.
pub(super) fn zip(sample: &[u8], rng: &mut Rng) -> Vec<u8> {
    if rng.below(3) == 0 {
        // Behind the last file there is nothing but headers.
        let headers = memchr::memmem::find(sample, b"PK\x01\x02").expect("the sample has a table of contents");
        return [&sample[..headers], &bytes(&sample[headers..], rng)].concat();
    }

    let mut archive = ZipArchive::new(Cursor::new(sample)).expect("the sample is an archive");
    let mutated_index = rng.below(archive.len());
    let mut packed = ZipWriter::new(Cursor::new(Vec::new()));
    for at in 0..archive.len() {
        let mut file = archive.by_index(at).expect("it is there");
        let mut plain = Vec::new();
        file.read_to_end(&mut plain).expect("the sample is whole");
        let plain = if at == mutated_index { text(&plain, rng) } else { plain };
        packed
            .start_file(file.name().expect("the sample has plain names"), SimpleFileOptions::default())
            .expect("there is memory");
        packed.write_all(&plain).expect("there is memory");
    }
    packed.finish().expect("there is memory").into_inner()
}
