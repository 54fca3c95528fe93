//! Finds the timestamp in a log line. `jiff` parses it.

use std::cmp::Ordering;

use jiff::civil::{Date, Time, date};
use jiff::fmt::strtime::BrokenDownTime;

const SECOND_NS: i64 = 1_000_000_000;
const HOUR_NS: i64 = 3_600 * SECOND_NS;
/// A timestamp is within this many bytes of the beginning of its line.
const PREFIX_MAX: usize = 200;
/// So many bytes before a time stand for a date in an unknown form.
const DATE_LENGTH: usize = 11;
/// The forms of a date before its time, with their lengths: ISO 8601, Go, Redis, syslog and glog.
const DATE_FORMATS: [(&str, usize); 9] = [
    ("%Y-%m-%dT", 11),
    ("%Y-%m-%d ", 11),
    ("%Y/%m/%d ", 11),
    ("%d %b %Y ", 12),
    ("%b %e ", 7),
    ("I%m%d ", 6),
    ("W%m%d ", 6),
    ("E%m%d ", 6),
    ("F%m%d ", 6),
];
/// A leap year, for the dates that have none.
const SOME_YEAR: i16 = 2000;
/// What precedes a Unix time within a line.
const TIME_FIELDS: [&str; 6] = ["\"ts\":", "\"time\":", "\"timestamp\":", " ts=", " time=", " timestamp="];

/// The time at which a line says that it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Timestamp {
    pub origin: Origin,
    /// The time since the origin.
    pub ns: i64,
    /// Whether it has a fraction of a second.
    pub is_precise: bool,
    /// Whether it is a plain number, which could also be an ID.
    is_unix_time: bool,
}

/// From when a timestamp counts. Only those with the same origin can be compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// 1970 in UTC.
    Utc,
    /// 1970 in a time zone that the line doesn't name.
    Local,
    /// The same, if the line's year were [`SOME_YEAR`].
    UnknownYear,
    /// Midnight of a date in an unknown form, such as `1/9/2027`.
    Day(String),
    /// Midnight, or the start of the program. The line has no date.
    UnknownDay,
}

impl Timestamp {
    /// The Unix time that a line begins with, or else its first `12:34:56`, or else a field with a Unix time.
    pub(super) fn of(line: &str) -> Option<Self> {
        let prefix = &line[..line.floor_char_boundary(PREFIX_MAX)];
        Self::of_unix_time(prefix.trim_start_matches(['[', ' ']).trim_start_matches("ts="))
            .or_else(|| prefix.match_indices(':').find_map(|(colon, _)| Self::of_clock_time(line, colon)))
            .or_else(|| {
                TIME_FIELDS
                    .iter()
                    .find_map(|name| Self::of_unix_time(line.split_once(name)?.1.trim_start_matches([' ', '"'])))
            })
    }

    /// The seconds, milliseconds, microseconds or nanoseconds since 1970 that a text begins with.
    fn of_unix_time(text: &str) -> Option<Self> {
        let whole = leading_digits(text);
        let fraction = text[whole.len()..].strip_prefix('.').map_or("", leading_digits);
        if ![10, 13, 16, 19].contains(&whole.len()) || !whole.starts_with(['1', '2']) {
            return None;
        }
        let ns = format!("{:0<19.19}", [whole, fraction].concat()).parse().ok()?;
        Some(Self { origin: Origin::Utc, ns, is_precise: whole.len() + fraction.len() > 10, is_unix_time: true })
    }

    /// The time whose hour ends at this colon, with the date before it and the time zone after it.
    fn of_clock_time(line: &str, colon: usize) -> Option<Self> {
        let before = line[..colon].trim_end_matches(|c: char| c.is_ascii_digit());
        let hour = &line[before.len()..colon];
        if !(1..=2).contains(&hour.len()) || line.as_bytes().get(colon + 3) != Some(&b':') {
            return None;
        }
        let seconds = line.get(colon..colon + 6)?;
        let fraction = line[colon + 6..].strip_prefix(['.', ',']).map_or("", leading_digits);
        let time: Time = format!("{hour:0>2}{seconds}.{fraction:0<9.9}").parse().ok()?;
        let after = &line[colon + 6 + if fraction.is_empty() { 0 } else { 1 + fraction.len() }..];

        let mut ns = i64::try_from(time.duration_since(Time::midnight()).as_nanos()).ok()?;
        match after.split_whitespace().next().map(|word| word.trim_end_matches([']', '"', ',', ':'])) {
            Some("AM") if time.hour() == 12 => ns -= 12 * HOUR_NS,
            Some("PM") if time.hour() < 12 => ns += 12 * HOUR_NS,
            _ => {}
        }

        let (mut origin, midnight_ns) = midnight_of(before);
        if origin == Origin::Local
            && let Some(offset_ns) = utc_offset_ns(after)
        {
            origin = Origin::Utc;
            ns -= offset_ns;
        }
        Some(Self { origin, ns: ns.checked_add(midnight_ns)?, is_precise: !fraction.is_empty(), is_unix_time: false })
    }

    /// Whether the timestamp certainly has a date. A time without one may count from the start of its program.
    pub(super) fn has_date(&self) -> bool {
        self.origin != Origin::UnknownDay && !self.is_unix_time
    }

    /// The order of two timestamps; `None` if their text doesn't show it.
    pub(super) fn compare(&self, other: &Self) -> Option<Ordering> {
        let passes_midnight = self.origin == Origin::UnknownDay && self.ns < HOUR_NS && other.ns >= 23 * HOUR_NS;
        (self.origin == other.origin && !passes_midnight).then(|| self.ns.cmp(&other.ns))
    }
}

/// The origin of a time that follows this text, and how long after that origin its day begins, in ns.
fn midnight_of(before: &str) -> (Origin, i64) {
    if let Some((origin, day)) = DATE_FORMATS.iter().find_map(|(format, length)| date_at_end(before, format, *length))
        && let Ok(ns) = day.duration_since(date(1970, 1, 1)).as_nanos().try_into()
    {
        return (origin, ns);
    }
    match before.as_bytes() {
        [.., b'0'..=b'9' | b' ', b'0'..=b'9', b' ' | b'T'] => {
            let start = before.ceil_char_boundary(before.len().saturating_sub(DATE_LENGTH));
            (Origin::Day(before[start..].to_owned()), 0)
        }
        _ => (Origin::UnknownDay, 0),
    }
}

fn date_at_end(text: &str, format: &str, length: usize) -> Option<(Origin, Date)> {
    let mut parsed = BrokenDownTime::parse(format, &text.as_bytes()[text.len().checked_sub(length)?..]).ok()?;
    let origin = if parsed.year().is_some() { Origin::Local } else { Origin::UnknownYear };
    parsed.set_year(parsed.year().or(Some(SOME_YEAR))).ok()?;
    Some((origin, parsed.to_date().ok()?))
}

/// The time zone that a text begins with: `Z`, `UTC`, `+01:00` or `+0100`.
fn utc_offset_ns(text: &str) -> Option<i64> {
    if text.starts_with('Z') || text.starts_with(" UTC") {
        return Some(0);
    }
    let text = text.trim_start_matches(' ');
    if !text.starts_with(['+', '-']) {
        return None;
    }
    let (parsed, _) = ["%:z", "%z"].iter().find_map(|format| BrokenDownTime::parse_prefix(format, text).ok())?;
    Some(i64::from(parsed.offset()?.seconds()) * SECOND_NS)
}

fn leading_digits(text: &str) -> &str {
    &text[..text.bytes().take_while(u8::is_ascii_digit).count()]
}

#[cfg(test)]
mod tests {
    use super::{Origin, Timestamp};

    #[test]
    fn common_forms_give_the_same_instant() {
        // 2027-01-09T10:00:01.250Z, by `date -u -d @1799488801`.
        let instant = 1_799_488_801_250_000_000;
        let in_2000 = 947_412_001_250_000_000;
        let since_midnight = 36_001_250_000_000;
        for (line, origin, ns) in [
            ("2027-01-09T10:00:01.250Z won", Origin::Utc, instant),
            (r#"{"addr":"10.0.0.1:80","ts":"2027-01-09T11:00:01.25+01:00"}"#, Origin::Utc, instant),
            ("[2027-01-09 05:00:01.250 -0500] won", Origin::Utc, instant),
            ("1799488801250 won", Origin::Utc, instant),
            (r#"{"level":"info","ts":1799488801.25}"#, Origin::Utc, instant),
            ("n1 | 2027-01-09 10:00:01,250 INFO won", Origin::Local, instant),
            ("2027/01/09 10:00:01.250000 won", Origin::Local, instant),
            ("7:M 09 Jan 2027 10:00:01.250 * won", Origin::Local, instant),
            ("Jan  9 10:00:01.25 n1 app[7]: won", Origin::UnknownYear, in_2000),
            ("I0109 10:00:01.250000 1 a.go:7] won", Origin::UnknownYear, in_2000),
            ("1/9/2027 10:00:01.25 AM won", Origin::Day("1/9/2027 ".to_owned()), since_midnight),
            ("INFO 10:00:01.250 won", Origin::UnknownDay, since_midnight),
        ] {
            assert_eq!(Timestamp::of(line).map(|found| (found.origin, found.ns)), Some((origin, ns)), "{line}");
        }
    }

    #[test]
    fn afternoon_follows_morning() {
        let times = ["12:30:00 AM", "9:06:00 AM", "12:30:00 PM", "1:00:00 PM"];
        assert!(times.map(|time| Timestamp::of(&format!("1/9/2027 {time} won")).unwrap().ns).is_sorted());
    }

    #[test]
    fn other_numbers_are_no_timestamps() {
        for line in ["won term 2", "42 won", "from 10.0.0.1:80:1", "a0:bb:cc:dd", "é:é:é", "99:99:99", "1:2"] {
            assert_eq!(Timestamp::of(line), None, "{line}");
        }
    }
}
