//! The second pass over a foreign history: writes it in temblor's format, and counts the skipped requests.
//!
//! A request is translated when it completes, so the ops after its invocation wait until then.

use std::collections::{BTreeMap, VecDeque};
use std::io::{Read, Write};

use serde_json::{Map, Value, json};

use super::first_pass::{Candidate, FirstPass};
use super::models::Setup;
use super::op::JepsenOp;
use super::requests::{FIRST_NAMED_CLIENT, Paired, Request};
use super::syntax::Ops;
use super::translation::{Line, Translation, put};
use super::{ImportError, Imported, Reading, Skipped};
use crate::header::FORMAT;
use crate::op::Kind;
use crate::property::listed;
use crate::text::shortened;

/// The time between two ops, if the file has no times.
const OP_INTERVAL_NS: u64 = 1_000_000;
/// A first time above this is a date, not the time since the test began.
const DATE_MIN: u64 = 1_000_000_000_000;
/// How many kinds of skipped requests to name.
const KINDS_MAX: usize = 8;
/// Functions that only prepare or inspect a client.
const HOUSEKEEPING: [&str; 11] = [
    "crash",
    "debug-topic-partitions",
    "topology",
    "stats",
    "sleep",
    "log",
    "refresh",
    "await",
    "noop",
    "commit_offsets",
    "list_committed_offsets",
];

/// The state of the second pass.
struct Conversion<'a, W> {
    first_pass: FirstPass,
    /// The model that was chosen.
    candidate: Candidate,
    setup: Setup,
    out: &'a mut W,
    /// A reusable buffer for one output line.
    buffer: Vec<u8>,
    /// The ops that can't be written yet, because the request of the first one is still open.
    pending_ops: VecDeque<PendingOp>,
    /// How many ops of the file have been written, which is the position of the first pending one.
    written_ops: u64,
    /// The output time of the latest op, in ns. It never goes back.
    time: u64,
    /// Whether an invocation has an earlier time than an op before it.
    is_unsorted: bool,
    /// The line in the file of each op that was written.
    source_lines: Vec<u64>,
    /// By whether they could change the verdict, and by what they are: how many requests were skipped.
    skipped: BTreeMap<(bool, String), u64>,
}

/// An op of the file that is waiting to be written.
struct PendingOp {
    line: u64,
    time: u64,
    /// The op's translation; `None` while its request is open.
    lines: Option<Vec<Line>>,
}

/// Writes the ops to `out`.
pub(super) fn convert(
    mut ops: Ops<impl Read>,
    first_pass: FirstPass,
    (candidate, setup): (Candidate, Setup),
    out: &mut impl Write,
) -> Result<Imported, ImportError> {
    let mut conversion = Conversion {
        first_pass,
        candidate,
        setup,
        out,
        buffer: Vec::new(),
        pending_ops: VecDeque::new(),
        written_ops: 0,
        time: 0,
        is_unsorted: false,
        source_lines: Vec::new(),
        skipped: BTreeMap::new(),
    };

    conversion.write(1, 0, &[conversion.header()])?;
    let mut last_line = 1;
    while let Some(mut op) = ops.next()? {
        last_line = op.line;
        conversion.convert_op(&mut op)?;
    }
    conversion.finish(last_line)
}

impl<W: Write> Conversion<'_, W> {
    /// The first line of the output.
    fn header(&self) -> Line {
        let Setup { subject, nodes, promises, initially, observes_refusals, .. } = &self.setup;
        let promises: Map<String, Value> = promises.iter().map(|name| ((*name).to_owned(), "always".into())).collect();
        let value = json!({
            "format": FORMAT, "system": format!("{subject}, from {}", self.first_pass.source()), "nodes": nodes,
            "crashes": "stop", "faulty_max": 0, "ok": "taken", "promises": promises, "initially": initially,
            "refusals": if *observes_refusals { "observe" } else { "ignore" },
        });
        Line::of_nemesis(Kind::Info, "run", &value)
    }

    /// Translates an op, and writes all ops that no longer wait for an open request.
    fn convert_op(&mut self, op: &mut JepsenOp) -> Result<(), ImportError> {
        // Times count from the start of the test, and must not decrease. A file without times gets evenly spaced ones.
        let origin = self.first_pass.first_time.filter(|first| *first > DATE_MIN).unwrap_or(0);
        let is_early = op.kind == Kind::Invoke && op.time.is_some_and(|time| time.saturating_sub(origin) < self.time);
        self.is_unsorted |= is_early;
        self.time = match (op.time, self.first_pass.first_time) {
            (_, None) => self.time + OP_INTERVAL_NS,
            (time, _) => self.time.max(time.unwrap_or(0).saturating_sub(origin)),
        };

        let position = self.written_ops + self.pending_ops.len() as u64;
        let line = op.line;
        let lines = if op.is_of_nemesis() {
            Some(self.first_pass.nemesis.translate(op, &self.setup.nodes))
        } else {
            match self.first_pass.pairing.pair(op, position)? {
                Paired::Begins => None,
                Paired::Ends(request) => Some(self.complete_request(&request, position)?),
                Paired::Stray => {
                    self.skip(false, "`fail` or `info` without a request".to_owned());
                    Some(Vec::new())
                }
            }
        };

        self.pending_ops.push_back(PendingOp { line, time: self.time, lines });
        while self.pending_ops.front().is_some_and(|slot| slot.lines.is_some()) {
            let PendingOp { line, time, lines } = self.pending_ops.pop_front().expect("there is a first one");
            self.written_ops += 1;
            self.write(line, time, &lines.unwrap_or_default())?;
        }
        Ok(())
    }

    /// Translates a request whose last op is at this position. Returns the lines for that op.
    fn complete_request(&mut self, request: &Request, position: u64) -> Result<Vec<Line>, ImportError> {
        let Translation { mut invocation, completion, skipped } = self.translate_or_skip(request)?;
        if let Some(why) = skipped {
            self.skip(false, format!("`{}` {why}", request.f));
        }

        // If the invocation came earlier, it is still pending and gets its lines now.
        if request.begin < position {
            self.pending_ops[(request.begin - self.written_ops) as usize].lines = Some(invocation);
            return Ok(completion);
        }

        // Otherwise this one op is the whole request: a completion without an invocation, or the reverse.
        if request.end == position {
            invocation.extend(completion);
        }
        Ok(invocation)
    }

    /// Asks the model to translate a request, or skips the request if the model can't.
    fn translate_or_skip(&mut self, request: &Request) -> Result<Translation, ImportError> {
        let is_known = self.candidate.row.has_function(&request.f);
        if is_known && !request.is_abridged {
            return self.candidate.model.translate(request).map_err(|why| ImportError::at(request.line, why));
        }

        let (matters, why) = match request.outcome {
            _ if HOUSEKEEPING.contains(&request.f.as_str()) => (false, "that changes no data"),
            Kind::Fail => (false, "that failed"),
            _ if is_known => (true, "with a shortened value"),
            _ => (true, "outside the model"),
        };
        let f = if self.skipped.len() < KINDS_MAX {
            format!("`{}`", shortened(&request.f))
        } else {
            "another op".to_owned()
        };
        self.skip(matters, format!("{f} {why}"));
        Ok(Translation::default())
    }

    /// Counts a skipped request. `matters` says whether it could change the verdict.
    fn skip(&mut self, matters: bool, what: String) {
        *self.skipped.entry((matters, what)).or_default() += 1;
    }

    /// Writes `lines` with their index and this time. `line` is the line of the file that they stand for.
    fn write(&mut self, line: u64, time: u64, lines: &[Line]) -> Result<(), ImportError> {
        for Line { client, text } in lines {
            let index = self.source_lines.len() as u64;
            let mut out = std::mem::take(&mut self.buffer);
            out.clear();
            put(&mut out, "{\"index\":", &index);
            put(&mut out, ",\"time\":", &time);
            match client {
                Some(client) => put(&mut out, ",\"process\":", &self.client_number(*client)),
                None => out.extend_from_slice(b",\"process\":\"nemesis\""),
            }
            out.push(b',');
            out.extend_from_slice(text);
            out.extend_from_slice(b"}\n");

            self.out.write_all(&out)?;
            self.buffer = out;
            self.source_lines.push(line);
        }
        Ok(())
    }

    /// The number of a client in the output. Those without a number follow the others.
    fn client_number(&self, client: u32) -> u32 {
        client
            .checked_sub(FIRST_NAMED_CLIENT)
            .map_or(client, |nth| (self.first_pass.highest_client + 1).saturating_add(nth))
    }

    /// Ends the open faults, and writes the model's last lines and the `drained` op.
    fn finish(mut self, last_line: u64) -> Result<Imported, ImportError> {
        if !self.pending_ops.is_empty() {
            return Err(ImportError::of_file("the file changed while it was read".to_owned()));
        }
        if self.setup.is_model_guessed
            && let Some(structures) = self.candidate.model.structures()
        {
            structures.check(self.setup.model)?;
        }

        let healed = self.first_pass.nemesis.finish();
        self.write(last_line, self.time, &healed)?;
        if let Some((line, lines)) = self.candidate.model.finish() {
            self.write(line, self.time, &lines)?;
        }

        // The `drained` op carries the reasons why an OK may prove nothing. A torn file gets none, so that it counts as
        // cut short.
        let reading = self.reading();
        let skipped = reading.skipped.iter().filter(|skipped| skipped.matters).map(ToString::to_string);
        let skipped = Some(listed(skipped.collect())).filter(|skipped| !skipped.is_empty());
        let doubt = skipped.map(|skipped| format!("temblor skipped {skipped}"));
        let guess = self.setup.initial_value_doubt.take().or_else(|| self.candidate.model.doubt());
        let value = json!({ "doubt": doubt, "unsettled": self.setup.why_no_final_reads, "guess": guess });
        if !self.first_pass.facts.is_torn {
            self.write(last_line, self.time, &[Line::of_nemesis(Kind::Ok, "drained", &value)])?;
        }
        Ok(Imported {
            reading: Some(reading),
            lines: self.source_lines,
            has_times: self.first_pass.first_time.is_some(),
        })
    }

    /// Collects the assumptions and the skipped requests.
    fn reading(&mut self) -> Reading {
        let mut assumed = std::mem::take(&mut self.setup.assumed);
        let names = self.first_pass.pairing.names.iter();
        let names: Vec<String> =
            names.map(|(name, n)| format!("{} is client {}", shortened(name), self.client_number(*n))).collect();
        if !names.is_empty() {
            assumed.push(format!("process {}", listed(names)));
        }
        if self.is_unsorted && !self.first_pass.facts.is_log {
            assumed.push("the ops happened in the order of their lines, though some of their times differ".to_owned());
        }
        if !self.first_pass.pairing.has_invocations && self.source_lines.len() > 2 {
            assumed.push("the file has no invocations, so each request begins in the line of its reply".to_owned());
        }

        if !self.first_pass.facts.is_log && self.first_pass.ops > 0 && self.first_pass.facts.other_lines > 0 {
            self.skipped.insert((false, "a line without an op".to_owned()), self.first_pass.facts.other_lines);
        }
        let skipped = std::mem::take(&mut self.skipped).into_iter().rev();
        let skipped = skipped.map(|((matters, what), count)| Skipped { count, what, matters }).collect();
        Reading { model: self.setup.model.to_owned(), assumed, skipped, was_valid: self.setup.was_valid }
    }
}
