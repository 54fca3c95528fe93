//! Ops on registers that hold small numbers, read without a detour: most lines of a Jepsen history.

/// An op of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plain<'a> {
    pub time: Option<u64>,
    pub client: u32,
    pub kind: &'a [u8],
    pub f: &'a [u8],
    pub value: ValueShape,
}

/// How a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueShape {
    /// `3` or `null`.
    One(Option<u64>),
    /// `[1,2]`, of which the second may be `null`.
    Two(u64, Option<u64>),
    /// `[7,[1,2]]`.
    Three(u64, u64, u64),
}

impl<'a> Plain<'a> {
    /// The op of a line in JSON; `None` if it is not plain.
    pub fn read(line: &'a [u8]) -> Option<Plain<'a>> {
        let mut rest = Rest(line.strip_prefix(b"{")?);
        let (mut time, mut client, mut kind, mut f, mut value) = (None, None, None, None, ValueShape::One(None));
        loop {
            let key = rest.text()?;
            rest.literal(b":")?;
            match key {
                b"time" => time = Some(rest.number()?),
                b"process" => client = Some(u32::try_from(rest.number()?).ok()?),
                b"type" => kind = Some(rest.text()?),
                b"f" => f = Some(rest.text()?),
                b"value" => value = rest.shape()?,
                b"index" => drop(rest.number()?),
                _ => return None,
            }
            if rest.literal(b",").is_none() {
                break;
            }
        }
        (rest.0 == b"}").then_some(Plain { time, client: client?, kind: kind?, f: f?, value })
    }
}

/// Appends a number.
pub fn push(out: &mut Vec<u8>, mut number: u64) {
    let mut digits = [b'0'; 20];
    let mut at = digits.len() - 1;
    while number > 9 {
        digits[at] = b'0' + (number % 10) as u8;
        number /= 10;
        at -= 1;
    }
    digits[at] = b'0' + number as u8;
    out.extend_from_slice(&digits[at..]);
}

struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn literal(&mut self, literal: &[u8]) -> Option<()> {
        self.0 = self.0.strip_prefix(literal)?;
        Some(())
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        self.literal(b"\"")?;
        let end = self.0.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
        let text = &self.0[..end];
        self.0 = &self.0[end..];
        self.literal(b"\"").map(|()| text)
    }

    fn number(&mut self) -> Option<u64> {
        let (mut number, mut length) = (0, 0);
        while let Some(digit) = self.0.get(length).filter(|byte| byte.is_ascii_digit()) {
            number = 10 * number + u64::from(digit - b'0');
            length += 1;
            // More digits may not fit.
            if length > 18 {
                return None;
            }
        }
        self.0 = &self.0[length..];
        (length > 0).then_some(number)
    }

    fn one(&mut self) -> Option<Option<u64>> {
        if self.literal(b"null").is_some() { Some(None) } else { self.number().map(Some) }
    }

    fn shape(&mut self) -> Option<ValueShape> {
        if self.literal(b"[").is_none() {
            return self.one().map(ValueShape::One);
        }
        let first = self.number()?;
        self.literal(b",")?;
        let shape = if self.literal(b"[").is_some() {
            let from = self.number()?;
            self.literal(b",")?;
            let to = self.number()?;
            self.literal(b"]")?;
            ValueShape::Three(first, from, to)
        } else {
            ValueShape::Two(first, self.one()?)
        };
        self.literal(b"]").map(|()| shape)
    }
}
