//! The fast path: lines exactly as the recorder writes them.
//!
//! It reads the most frequent ops (a client's request and its completion, a node's `broadcast`, `deliver` and `start`)
//! by comparing bytes. It does not allocate or search for the end of the line, and reads numbers eight digits at a
//! time. `None` only means "not in this form"; then the tolerant path decides.

pub(super) mod transactions;

use std::num::NonZeroU32;

use super::Context;
use super::names::NameTable;
use crate::op::{Event, Kind, MAX_MESSAGE, NULL, Op, Process, error_code};

/// Reads the canonical line at the beginning of these bytes, if its nodes are known. Also returns its length with the
/// LF.
#[inline(always)]
pub(super) fn read(bytes: &[u8], names: &NameTable) -> Option<(Op, usize)> {
    let mut cursor = Cursor { rest: bytes };
    let (index, time) = cursor.index_and_time()?;
    let (process, kind, event) =
        if *cursor.rest.first()? == b'"' { node_op(&mut cursor, names)? } else { client_op(&mut cursor, names)? };
    cursor.literal(b"}\n")?;
    Some((Op { index, time, process, kind, event }, bytes.len() - cursor.rest.len()))
}

/// Reads a whole line with a broadcast or a delivery whose id is a string, as those from logs are.
pub(super) fn read_with_string_id(line: &[u8], context: &mut Context) -> Option<Op> {
    let mut cursor = Cursor { rest: line };
    let (index, time) = cursor.index_and_time()?;
    let node = context.node_table.find(cursor.text()?)?;
    cursor.literal(b",\"type\":\"info\",\"f\":\"")?;
    let is_delivery = cursor.literal(b"deliver\",\"value\":").is_some();
    if !is_delivery {
        cursor.literal(b"broadcast\",\"value\":")?;
    }
    let id = cursor.text()?;
    cursor.literal(b"}\n")?;
    let message = context.ids.number_of(id, &mut context.names);
    let event = if is_delivery { Event::Deliver { message, pos: None } } else { Event::Broadcast(message) };
    Some(Op { index, time, process: Process::Node(node), kind: Kind::Info, event })
}

/// The rest of a node's op, from its name on.
#[inline(always)]
fn node_op(cursor: &mut Cursor<'_>, names: &NameTable) -> Option<(Process, Kind, Event)> {
    let node = names.find_packed(cursor.name()?)?;
    cursor.literal(b",\"type\":\"info\",\"f\":\"")?;
    let event = if cursor.literal(b"deliver\",\"value\":").is_some() {
        deliver(cursor)?
    } else if cursor.literal(b"broadcast\",\"value\":").is_some() {
        Event::Broadcast(cursor.message()?)
    } else {
        cursor.literal(b"start\",\"value\":{\"incarnation\":")?;
        let incarnation = u32::try_from(cursor.number()?).ok()?;
        cursor.literal(b"}")?;
        Event::Start { incarnation }
    };
    Some((Process::Node(node), Kind::Info, event))
}

/// The value of a delivery: a message, with or without a position.
#[inline(always)]
fn deliver(cursor: &mut Cursor<'_>) -> Option<Event> {
    if cursor.literal(b"{\"message\":").is_none() {
        return Some(Event::Deliver { message: cursor.message()?, pos: None });
    }
    let message = cursor.message()?;
    cursor.literal(b",\"pos\":")?;
    let pos = NonZeroU32::new(u32::try_from(cursor.number()?).ok()?)?;
    cursor.literal(b"}")?;
    Some(Event::Deliver { message, pos: Some(pos) })
}

/// The rest of a client's op, from its number on.
#[inline(always)]
fn client_op(cursor: &mut Cursor<'_>, names: &NameTable) -> Option<(Process, Kind, Event)> {
    let client = u32::try_from(cursor.number()?).ok()?;
    cursor.literal(b",\"type\":\"")?;
    let kind = cursor.kind()?;
    cursor.literal(b"\",\"f\":")?;
    let event = if cursor.literal(b"\"broadcast\",\"value\":{\"node\":").is_some() {
        let node = names.find_packed(cursor.name()?)?;
        cursor.literal(b",\"message\":")?;
        Event::Request { node, message: cursor.message()? }
    } else {
        register(cursor, names)?
    };
    cursor.literal(b"}")?;
    let code = if cursor.literal(b",\"error\":[").is_some() { Some(cursor.error()?) } else { None };
    let event = if kind == Kind::Fail { event.refused(code) } else { event };
    Some((Process::Client(client), kind, event))
}

/// An operation on a register, up to the last key of its value.
#[inline(always)]
fn register(cursor: &mut Cursor<'_>, names: &NameTable) -> Option<Event> {
    let f = cursor.name()?;
    cursor.literal(b",\"value\":{\"node\":")?;
    let node = names.find_packed(cursor.name()?)?;
    cursor.literal(b",\"key\":")?;
    let key = u32::try_from(cursor.number()?).ok()?;

    // A packed name is its bytes, the closing quotation mark, and zeros.
    match &f.to_le_bytes() {
        b"read\"\0\0\0" => {
            let value = if cursor.literal(b",\"value\":").is_some() { cursor.value()? } else { NULL };
            Some(Event::Read { node, key, value })
        }
        b"write\"\0\0" => {
            cursor.literal(b",\"value\":")?;
            Some(Event::Write { node, key, value: cursor.value()? })
        }
        b"cas\"\0\0\0\0" => {
            cursor.literal(b",\"from\":")?;
            let from = cursor.value()?;
            cursor.literal(b",\"to\":")?;
            Some(Event::Cas { node, key, from, to: cursor.value()? })
        }
        _ => None,
    }
}

/// The rest of the input. All methods are inlined into one function, so that the cursor stays in CPU registers; this
/// saves a fifth of the time.
struct Cursor<'a> {
    rest: &'a [u8],
}

impl<'a> Cursor<'a> {
    /// The index and the time of a line. Its process comes next.
    #[inline(always)]
    fn index_and_time(&mut self) -> Option<(u64, u64)> {
        self.literal(b"{\"index\":")?;
        let index = self.number()?;
        self.literal(b",\"time\":")?;
        let time = self.number()?;
        self.literal(b",\"process\":")?;
        Some((index, time))
    }

    /// The code of an error, after its opening bracket; 0 if it has none.
    #[inline(always)]
    fn error(&mut self) -> Option<u32> {
        let code = error_code(self.text()?).unwrap_or(0);
        self.literal(b",")?;
        self.text()?;
        self.literal(b"]").map(|()| code)
    }

    /// Consumes exactly these bytes; `None`, without moving, if others come next.
    #[inline(always)]
    fn literal<const N: usize>(&mut self, literal: &[u8; N]) -> Option<()> {
        self.rest = self.rest.strip_prefix(literal)?;
        Some(())
    }

    /// A whole number in JSON: no sign, no leading zeros.
    #[inline(always)]
    fn number(&mut self) -> Option<u64> {
        let starts_with_zero = self.rest.first() == Some(&b'0');
        let mut number = 0_u64;
        let mut length = 0;
        loop {
            let (part, digits) = digits(self.eight_bytes(length));
            length += digits;
            // 19 digits always fit.
            if length == 0 || length > 19 || starts_with_zero && length > 1 {
                return None;
            }
            number = number * POWERS_OF_TEN[digits] + part;
            if digits < 8 {
                self.rest = &self.rest[length..];
                return Some(number);
            }
        }
    }

    #[inline(always)]
    fn message(&mut self) -> Option<u64> {
        self.number().filter(|message| *message <= MAX_MESSAGE)
    }

    /// A number that a register holds, or null.
    #[inline(always)]
    fn value(&mut self) -> Option<u64> {
        if self.literal(b"null").is_some() { Some(NULL) } else { self.message() }
    }

    /// A string of at most eight bytes, packed as in [`NameTable`]. We need not check for escapes, because the table
    /// has no names that need them.
    #[inline(always)]
    fn name(&mut self) -> Option<u64> {
        self.literal(b"\"")?;
        let eight_bytes = self.eight_bytes(0);
        let length = first_quote(eight_bytes);
        if *self.rest.get(length)? != b'"' {
            return None;
        }
        self.rest = &self.rest[length + 1..];
        Some(eight_bytes & u64::MAX >> (8 * (7 - length.min(7))))
    }

    /// A short string without escapes.
    #[inline(always)]
    fn text(&mut self) -> Option<&'a str> {
        self.literal(b"\"")?;
        let end = memchr::memchr(b'"', &self.rest[..self.rest.len().min(TEXT_MAX)])?;
        let text = &self.rest[..end];
        self.rest = &self.rest[end + 1..];
        text.iter().all(|byte| (b' '..0x7f).contains(byte) && *byte != b'\\').then_some(())?;
        std::str::from_utf8(text).ok()
    }

    #[inline(always)]
    fn kind(&mut self) -> Option<Kind> {
        if self.literal(b"invoke").is_some() {
            Some(Kind::Invoke)
        } else if self.literal(b"ok").is_some() {
            Some(Kind::Ok)
        } else if self.literal(b"info").is_some() {
            Some(Kind::Info)
        } else {
            self.literal(b"fail").map(|()| Kind::Fail)
        }
    }

    /// Eight bytes as a number, the first byte lowest, padded with NULs.
    #[inline(always)]
    fn eight_bytes(&self, from: usize) -> u64 {
        let rest = &self.rest[from..];
        match rest.first_chunk() {
            Some(eight_bytes) => u64::from_le_bytes(*eight_bytes),
            None => rest.iter().rev().fold(0, |packed, byte| packed << 8 | u64::from(*byte)),
        }
    }
}

/// The longest string on the fast path. The tolerant path reads longer ones.
const TEXT_MAX: usize = 4096;

const POWERS_OF_TEN: [u64; 9] = [1, 10, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 100_000_000];

/// The digits at the beginning of eight bytes: their value and their count.
#[inline(always)]
fn digits(eight_bytes: u64) -> (u64, usize) {
    const ONES: u64 = u64::MAX / 0xff;
    let values = eight_bytes ^ (ONES * u64::from(b'0'));
    // A byte of 10 or more carries into its own highest bit. The effect on the bytes above it does not matter.
    let non_digits = (values.wrapping_add(ONES * 0x76) | values) & (ONES * 0x80);
    let count = non_digits.trailing_zeros() as usize / 8;
    if count == 0 {
        return (0, 0);
    }
    // Pads to eight digits with leading zeros, the first one lowest, then joins neighbours to pairs, fours and eight.
    let digits = values << (64 - 8 * count);
    let pairs = (digits.wrapping_mul(1 + (10 << 8)) >> 8) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs.wrapping_mul(1 + (100 << 16)) >> 16) & 0x0000_ffff_0000_ffff;
    (fours.wrapping_mul(1 + (10_000 << 32)) >> 32, count)
}

/// The position of the first quotation mark among eight bytes; 8 if there is none.
#[inline(always)]
fn first_quote(eight_bytes: u64) -> usize {
    const ONES: u64 = u64::MAX / 0xff;
    let differences = eight_bytes ^ (ONES * u64::from(b'"'));
    // The lowest byte that is zero borrows from its own highest bit.
    let zeros = differences.wrapping_sub(ONES) & !differences & (ONES * 0x80);
    zeros.trailing_zeros() as usize / 8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_end_at_the_first_byte_that_is_none() {
        for byte in (0..=u8::MAX).filter(|byte| !byte.is_ascii_digit()) {
            for count in 0..=8 {
                let mut eight_bytes = *b"98765432";
                eight_bytes[count..].fill(byte);
                let value = std::str::from_utf8(&eight_bytes[..count]).unwrap_or_default().parse().unwrap_or(0);
                assert_eq!(digits(u64::from_le_bytes(eight_bytes)), (value, count), "{byte:#x}");
                eight_bytes[count..].fill(b'9');
                if count < 8 {
                    eight_bytes[count] = byte;
                }
                assert_eq!(digits(u64::from_le_bytes(eight_bytes)), (value, count), "{byte:#x}");
            }
        }
    }

    #[test]
    fn numbers_of_every_length_are_read() {
        for number in (0..19).map(|power| 10_u64.pow(power)).flat_map(|ten| [ten - 1, ten, ten * 3 / 2]) {
            let text = format!("{number}}}");
            let mut cursor = Cursor { rest: text.as_bytes() };
            assert_eq!((cursor.number(), cursor.rest), (Some(number), &b"}"[..]));
        }
        for bad in ["", "-1", "01", "00", "x", "12345678901234567890", "999999999999999999999999999"] {
            assert_eq!(Cursor { rest: bad.as_bytes() }.number(), None, "{bad}");
        }
    }
}
