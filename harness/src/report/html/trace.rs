//! Packs the whole run into the HTML report, for its viewer: the original lines of `history.jsonl` (ops) and
//! `messages.jsonl` (frames), compressed.
//!
//! A run may have millions of lines, but a page must open quickly. So a long run is sampled: every k-th line, plus all
//! lines around the violation, all faults, and all starts and ends of nodes. The page says so.
//!
//! The compressed text has the lines of the history, then `=`, then those of the messages, then `=`, then a line of
//! JSON about the whole. Each line follows the previous one in its file, unless `@17` before it gives its number.
//!
//! **Why the original lines, and not a special format for drawing?** The page can show the line of each event as
//! evidence. gzip compresses the lines to a tenth, and a browser parses a hundred thousand lines of JSON in a fraction
//! of a second.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::GzEncoder;
use memchr::memmem::Finder;
use serde::Serialize;
use temblor_checkers::faults::{FaultChange, FaultTimeline};

use crate::store::export::moments::Op;
use crate::store::trace::peek_sent_ns_saturating;

/// The greatest size of a compressed trace, in bytes.
const PACKED_MAX: usize = 2_000_000;
/// How many bytes of consecutive lines usually compress to [`PACKED_MAX`], so the first attempt nearly always fits.
const RAW_MAX: u64 = 8 * PACKED_MAX as u64;
/// Like [`RAW_MAX`], for sampled lines, which have less in common.
const RAW_MAX_SAMPLED: u64 = 4 * PACKED_MAX as u64;
/// The longest line that temblor writes; longer ones are skipped.
const LINE_MAX: usize = 1 << 20;
/// The number of bytes within which a line written by temblor names its process.
const PROCESS_SEARCH_BYTES: usize = 80;
/// The number of lines to keep on either side of each step of a witness.
const CONTEXT_LINES: u64 = 400;
/// The number of frames to keep around the first violation.
const CONTEXT_FRAMES: u64 = 20_000;
/// How much time before its first step and after its last one belongs to a violation, in ns.
const MARGIN_NS: u64 = 50_000_000;
/// The number of attempts after which even faults are sampled.
const ATTEMPTS_WITH_CONTEXT: u32 = 4;

/// The page's information about the whole trace.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct TraceInfo {
    /// The names of the nodes, in the order of their lanes.
    pub nodes: Vec<String>,
    /// The violations on the page.
    pub violations: Vec<ViewerViolation>,
    /// The number of lines in the history and in the messages.
    pub lines: (u64, u64),
    /// The distance between two sampled lines.
    pub every: u64,
}

/// A violation, for the viewer.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct ViewerViolation {
    /// The property.
    pub property: String,
    /// The sentence.
    pub sentence: String,
    /// The lines of its steps in the history, from 1, with their times, ns.
    pub steps: Vec<(u64, u64)>,
}

/// A compressed trace.
#[derive(Clone, Debug, Default)]
pub(crate) struct Packed {
    /// gzip, in base64.
    pub text: String,
    /// The page's information about the trace.
    pub about: TraceInfo,
}

/// A source that can be read repeatedly from its beginning, on any thread.
pub(crate) type Again<'a> = &'a (dyn Fn() -> io::Result<Option<Box<dyn Read + 'a>>> + Sync);

/// The separator after the lines of each file.
const END: &[u8] = b"=\n";
/// The gzip level for a trace with all its lines.
const GZIP_LEVEL: u32 = 6;
/// The gzip level for a sample, which compresses badly anyway.
const GZIP_LEVEL_SAMPLED: u32 = 3;

/// Compresses a history and its messages; `bytes` is their approximate size.
///
/// # Errors
/// The history or the messages can't be read.
pub(crate) fn pack(history: Again<'_>, messages: Again<'_>, bytes: u64, mut about: TraceInfo) -> io::Result<Packed> {
    about.every = if bytes > RAW_MAX { bytes.div_ceil(RAW_MAX_SAMPLED) } else { 1 };
    // The size after compression can't be predicted, so try ever sparser samples until one fits.
    for attempt in 0.. {
        let sampler =
            Sampler::new(&about, if attempt < ATTEMPTS_WITH_CONTEXT { Context::Kept } else { Context::Sampled });
        let mut faults = FaultEnds::default();
        let (frames, ops) = std::thread::scope(|scope| {
            let ops = scope.spawn(|| sampler.copy_ops(history, &mut faults));
            (sampler.copy_frames(messages), ops.join().expect("copying lines does not panic"))
        });
        let ops = ops?;
        let frames = frames?;
        about.lines = (ops.lines, frames.lines);

        let level = if about.every == 1 { GZIP_LEVEL } else { GZIP_LEVEL_SAMPLED };
        let mut packer = GzEncoder::new(Vec::new(), Compression::new(level));
        for part in [&ops.kept, END, &frames.kept, END] {
            packer.write_all(part)?;
        }
        serde_json::to_writer(&mut packer, &LastLine { about: &about, faults: faults.by_line })?;
        let packed = packer.finish()?;
        // Stop if the sample fits or can't get any sparser. Otherwise try again with fewer lines.
        if packed.len() <= PACKED_MAX || about.every > ops.lines + frames.lines {
            return Ok(Packed { text: STANDARD.encode(packed), about });
        }
        let factor = packed.len().div_ceil(PACKED_MAX) as u64;
        about.every *= factor.max(2);
    }
    unreachable!("the numbers of attempts have no end")
}

/// The line of JSON at the end of the compressed text.
#[derive(Serialize)]
struct LastLine<'a> {
    #[serde(flatten)]
    about: &'a TraceInfo,
    /// See [`FaultEnds::by_line`].
    faults: BTreeMap<u64, Option<u64>>,
}

/// Finds the faults for the page, whose script does not work out when they end.
#[derive(Default)]
struct FaultEnds {
    timeline: FaultTimeline,
    /// By the line with which a fault begins: when it ends, in ns.
    by_line: BTreeMap<u64, Option<u64>>,
}

impl FaultEnds {
    /// Records the faults that begin or end with the line of this number.
    fn read(&mut self, number: u64, line: &[u8]) {
        let Ok(line) = serde_json::from_slice(line) else { return };
        let op = Op { index: number, ..Op::of(&line) };

        for change in op.advance(&mut self.timeline) {
            match change {
                FaultChange::Began(_) => {
                    self.by_line.insert(number, None);
                }
                FaultChange::Ended(fault, _) | FaultChange::NotApplied(fault) => {
                    self.by_line.entry(fault.began.index).and_modify(|end| *end = Some(op.time));
                }
                _ => {}
            }
        }
    }

    /// Forgets the fault that begins with a line that is not in the sample.
    fn leave_out(&mut self, number: u64) {
        self.by_line.remove(&number);
    }
}

/// The selected lines of a file.
#[derive(Default)]
struct Copied {
    /// The lines, each with its number if it does not follow the previous one.
    kept: Vec<u8>,
    /// How many lines the file has.
    lines: u64,
}

/// Copies the lines of a file that `is_kept_line` selects by their number and content.
fn copy(open: Again<'_>, mut is_kept_line: impl FnMut(u64, &[u8]) -> bool) -> io::Result<Copied> {
    let Some(input) = open()? else { return Ok(Copied::default()) };
    let mut copied = Copied::default();
    let mut next = 1;
    let lines = each_line(input, |number, line| {
        // Incomplete or invalid lines are ignored here; `check` reports them.
        let is_complete = line.last() == Some(&b'\n') && line.first() == Some(&b'{');
        if !is_complete || !is_kept_line(number, line) || std::str::from_utf8(line).is_err() {
            return;
        }

        if number != next {
            copied.kept.extend_from_slice(format!("@{number}\n").as_bytes());
        }
        copied.kept.extend_from_slice(line);
        next = number + 1;
    })?;
    Ok(Copied { lines, ..copied })
}

/// Calls `visit` with the number of each line, from 1, and its bytes including the LF; without bytes if the line is too
/// long. Returns the number of lines. Lines are passed on in place, without a copy.
fn each_line(mut input: impl Read, mut visit: impl FnMut(u64, &[u8])) -> io::Result<u64> {
    let mut buffer = vec![0; 2 * LINE_MAX];
    // How much of the buffer the beginning of a line fills; nothing is kept of a line that is too long.
    let mut filled = 0;
    let mut too_long = false;
    let mut number = 0;
    loop {
        let count = input.read(&mut buffer[filled..])?;
        if count == 0 {
            break;
        }
        let end = filled + count;
        let mut begin = 0;
        for at in memchr::memchr_iter(b'\n', &buffer[filled..end]).map(|at| filled + at) {
            number += 1;
            let line = &buffer[begin..=at];
            visit(number, if too_long || line.len() > LINE_MAX { b"" } else { line });
            begin = at + 1;
            too_long = false;
        }
        // Move the unfinished line to the front of the buffer.
        too_long |= end - begin > LINE_MAX;
        filled = if too_long { 0 } else { end - begin };
        buffer.copy_within(end - filled..end, 0);
    }

    if filled > 0 || too_long {
        number += 1;
        visit(number, &buffer[..filled]);
    }
    Ok(number)
}

/// What a sample does with faults, starts, exits, leaders, and the lines around violations.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Context {
    Kept,
    /// The context alone was too large, so it is sampled like any other line.
    Sampled,
}

/// Chooses the lines to keep.
struct Sampler {
    /// The distance between two sampled lines.
    every: u64,
    context: Context,
    /// The lines of the steps of all violations, which are always kept so that the viewer can find each.
    steps: Vec<u64>,
    /// The time around the first violation.
    violation_ns: RangeInclusive<u64>,
}

impl Sampler {
    fn new(about: &TraceInfo, context: Context) -> Self {
        let times = about.violations.iter().take(1).flat_map(|first| &first.steps).map(|(_, time)| *time);
        let begin_ns = times.clone().min().unwrap_or(0).saturating_sub(MARGIN_NS);
        let end_ns = times.max().unwrap_or(0).saturating_add(MARGIN_NS);

        let steps = about.violations.iter().flat_map(|violation| &violation.steps).map(|(line, _)| *line).collect();
        Self { every: about.every, context, steps, violation_ns: begin_ns..=end_ns }
    }

    /// Samples the history, and records in `faults` when the faults in the sample end.
    fn copy_ops(&self, history: Again<'_>, faults: &mut FaultEnds) -> io::Result<Copied> {
        let keeps_context = self.context == Context::Kept;
        let margin = if keeps_context { CONTEXT_LINES } else { 0 };
        copy(history, |number, line| {
            let mut is_kept = self.is_sampled(number) || self.steps.iter().any(|step| number.abs_diff(*step) <= margin);
            if is_fault_or_node_event(line) {
                is_kept |= keeps_context;
                // Even a line that is left out may end a fault that is in the sample.
                faults.read(number, line);
                if !is_kept {
                    faults.leave_out(number);
                }
            }
            is_kept
        })
    }

    /// Samples the frames, and keeps up to [`CONTEXT_FRAMES`] more from the time of the first violation.
    fn copy_frames(&self, messages: Again<'_>) -> io::Result<Copied> {
        let mut budget = if self.context == Context::Kept { CONTEXT_FRAMES } else { 0 };
        copy(messages, |number, line| {
            if self.is_sampled(number) {
                return true;
            }

            let is_kept =
                budget > 0 && peek_sent_ns_saturating(line).is_some_and(|sent| self.violation_ns.contains(&sent));
            if is_kept {
                budget -= 1;
            }
            is_kept
        })
    }

    /// Whether a line is the first one, or a multiple of `every` after it.
    fn is_sampled(&self, number: u64) -> bool {
        number % self.every == 1 % self.every
    }
}

/// Whether a line of a history is about a fault, the start or end of a node, or a leader. A line written by temblor
/// names its process at the beginning; any other line is searched.
fn is_fault_or_node_event(line: &[u8]) -> bool {
    const PROCESS: &str = ",\"process\":";
    static FINDERS: LazyLock<[Finder<'static>; 6]> =
        LazyLock::new(|| [PROCESS, "\"f\":", "\"nemesis\"", "\"start\"", "\"exit\"", "\"leader\""].map(Finder::new));

    let [process, f_key, words @ ..] = &*FINDERS;
    let Some(at) = process.find(&line[..line.len().min(PROCESS_SEARCH_BYTES)]) else {
        return words.iter().any(|word| word.find(line).is_some());
    };
    let [nemesis, node_events @ ..] = words;
    let rest = &line[at + PROCESS.len()..];
    let f = f_key.find(rest).map_or(&[][..], |at| &rest[at + f_key.needle().len()..]);
    rest.starts_with(nemesis.needle()) || node_events.iter().any(|word| f.starts_with(word.needle()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text that the page would decompress.
    fn unpacked(packed: &Packed) -> String {
        let bytes = STANDARD.decode(&packed.text).unwrap();
        let mut text = String::new();
        flate2::read::GzDecoder::new(bytes.as_slice()).read_to_string(&mut text).unwrap();
        text
    }

    fn pack_text(history: &str, messages: Option<&str>, about: TraceInfo) -> Packed {
        let reader =
            |text: Option<&str>| Ok(text.map(|text| Box::new(io::Cursor::new(text.to_owned())) as Box<dyn Read>));
        let bytes = history.len() + messages.map_or(0, str::len);
        pack(&|| reader(Some(history)), &|| reader(messages), bytes as u64, about).unwrap()
    }

    #[test]
    fn a_small_trace_is_there_as_it_is() {
        let text = unpacked(&pack_text("{\"a\":1}\n{\"a\":2}\n", Some("{\"in\":3}\n"), TraceInfo::default()));
        let about = r#"{"nodes":[],"violations":[],"lines":[2,1],"every":1,"faults":{}}"#;
        assert_eq!(text, format!("{{\"a\":1}}\n{{\"a\":2}}\n=\n{{\"in\":3}}\n=\n{about}"));
    }

    #[test]
    fn garbage_and_torn_lines_are_left_out_and_numbers_stay_right() {
        let long = "x".repeat(3 * LINE_MAX);
        let text = format!("{{\"a\":1}}\n{{\"{long}\n\u{7}?\n{{\"a\":4}}\n{{\"a\":5");
        let text = unpacked(&pack_text(&text, None, TraceInfo::default()));
        assert!(text.starts_with("{\"a\":1}\n@4\n{\"a\":4}\n=\n=\n"), "{text}");
    }

    #[test]
    fn a_trace_that_is_too_large_keeps_faults_and_what_is_around_the_violation() {
        let mut noise = 1_u64;
        let mut random = || {
            noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            noise
        };
        let line = |n: u64, random: u64| match n % 10_000 {
            7 => format!("{{\"process\":\"nemesis\",\"n\":{n}}}\n"),
            _ => format!("{{\"n\":{n},\"x\":\"{random:x}{:x}\"}}\n", random.rotate_left(17)),
        };
        let history: String = (1..=400_000).map(|n| line(n, random())).collect();
        let shown = ViewerViolation { steps: vec![(300_001, 5)], ..ViewerViolation::default() };
        let packed = pack_text(&history, None, TraceInfo { violations: vec![shown], ..TraceInfo::default() });
        assert!(packed.about.every > 1 && packed.text.len() < PACKED_MAX * 4 / 3 + 4, "{:?}", packed.about);
        let text = unpacked(&packed);
        let around = &text[text.find("{\"n\":299700,").unwrap()..];
        for n in 299_700..300_300 {
            assert!(around.contains(&format!("{{\"n\":{n},")) || n % 10_000 == 7, "{n}");
        }
        assert_eq!(text.matches("nemesis").count(), 40);
    }
}
