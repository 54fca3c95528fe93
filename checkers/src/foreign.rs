//! Converts histories of other tools: operations on registers and texts, as Jepsen, Knossos and Porcupine write them.
//!
//! ```text
//! {:process 3, :type :invoke, :f :cas, :value [1 2]}                     Jepsen's EDN, as JSON here
//! {:process 3, :type :ok, :f :read, :value [17 2]}                       the same, of key 17
//! {:process 0, :type :invoke, :f :append, :key "0", :value "x"}          Porcupine's test data: texts by key
//! [3 :invoke :write 4]                                                  Knossos: ops as lists
//! INFO  jepsen.util - 3 :invoke :write 4                             a log of Jepsen: its etcd tests
//! ```
//!
//! Such histories do not say which properties to check. So we add a first line that promises linearizability, and a last line
//! that marks the history as complete. Without times, ops are one millisecond apart.

mod log;
mod objects;
mod plain;

use std::io::{self, BufRead, BufReader, Read};

use serde_json::Value;

use objects::ObjectReader;

/// How many ops to read to find out which objects a history is about.
const LOOKED_AT: usize = 10_000;

/// The format of a foreign history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// JSON objects, one per line. EDN is converted to this.
    Maps,
    /// Lines of a log.
    Log,
}

impl Source {
    /// Whether a file that begins like this is a log.
    pub fn is_log(head: &[u8]) -> bool {
        !head.starts_with(b"{") && log::has_ops(head)
    }
}

/// Reads a foreign history as one in our format. A history of unknown objects passes through unchanged.
pub struct Foreign<R> {
    lines: BufReader<R>,
    source: Source,
    objects: Option<ObjectReader>,
    /// How many lines or forms were read.
    count: u64,
    is_begun: bool,
    ready: Vec<u8>,
    taken: usize,
}

impl<R: Read> Foreign<R> {
    /// A reader for a history in this format.
    pub fn new(input: R, source: Source) -> Self {
        let lines = BufReader::with_capacity(1 << 18, input);
        Self { lines, source, objects: None, count: 0, is_begun: false, ready: Vec::new(), taken: 0 }
    }

    /// Finds out which objects the history is about, and prepares its first lines.
    fn begin(&mut self) -> io::Result<()> {
        let (mut lines, mut ops) = (Vec::new(), Vec::new());
        while self.objects.is_none() && ops.len() < LOOKED_AT {
            let Some(line) = self.line()? else { break };
            let op = self.op(&line)?;
            lines.push(line);
            let Some(op) = op else { continue };
            self.objects = ObjectReader::of(&op, self.source).map_err(|why| self.bad(self.count, &why))?;
            let is_something_else = objects::is_something_else(&op);
            ops.push((self.count, op));
            if is_something_else {
                break;
            }
        }
        let Some(objects) = &mut self.objects else {
            self.ready = lines.concat();
            return Ok(());
        };
        self.ready.extend(objects.first_line().into_bytes());
        ops.iter().try_for_each(|(count, op)| self.translate(*count, op))
    }

    /// The next line with its end.
    fn line(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        let length = self.lines.by_ref().take(1 << 21).read_until(b'\n', &mut line)?;
        self.count += 1;
        Ok((length > 0).then_some(line))
    }

    fn op(&self, line: &[u8]) -> io::Result<Option<Value>> {
        match self.source {
            Source::Maps => Ok(serde_json::from_slice(line).ok().map(as_map)),
            Source::Log => log::op(&String::from_utf8_lossy(line)).map_err(|why| self.bad(self.count, &why)),
        }
    }

    /// Adds an op in our format to what is ready.
    fn translate(&mut self, count: u64, op: &Value) -> io::Result<()> {
        let Some(objects) = &mut self.objects else { return Ok(()) };
        let line = objects.translated(op).map_err(|why| self.bad(count, &why))?;
        self.ready.extend(line.into_bytes());
        Ok(())
    }

    /// What is wrong with this line of the log, or this form.
    fn bad(&self, count: u64, why: &str) -> io::Error {
        let place = if self.source == Source::Log { "line" } else { "form" };
        io::Error::new(io::ErrorKind::InvalidData, format!("{place} {count}: {why}"))
    }

    /// Translates the plain ops that were read already.
    fn translate_plain(&mut self) -> io::Result<()> {
        let Some(objects) = &mut self.objects else { return Ok(()) };
        let mut left = self.lines.fill_buf()?;
        let length = left.len();
        while let Some(end) =
            memchr::memchr(b'\n', left).filter(|end| objects.translate_plain(&left[..*end], &mut self.ready))
        {
            left = &left[end + 1..];
            self.count += 1;
        }
        let used = length - left.len();
        self.lines.consume(used);
        Ok(())
    }

    fn advance(&mut self) -> io::Result<()> {
        self.ready.clear();
        self.taken = 0;
        if !self.is_begun {
            self.is_begun = true;
            return self.begin();
        }
        self.translate_plain()?;
        while self.ready.is_empty() {
            let line = self.line()?;
            match (line, &mut self.objects) {
                (Some(line), None) => self.ready = line,
                (None, None) => return Ok(()),
                (Some(line), Some(_)) => {
                    if let Some(op) = self.op(&line)? {
                        self.translate(self.count, &op)?;
                    }
                }
                (None, Some(objects)) => {
                    let Some(last) = objects.last_line() else { return Ok(()) };
                    self.ready.extend(last.into_bytes());
                }
            }
        }
        Ok(())
    }
}

impl<R: Read> Read for Foreign<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.taken == self.ready.len() {
            self.advance()?;
        }
        let left = &self.ready[self.taken..];
        let some = left.len().min(buffer.len());
        buffer[..some].copy_from_slice(&left[..some]);
        self.taken += some;
        Ok(some)
    }
}

/// Converts an op written as a list, `[3 :invoke :write 4]`, to a map.
fn as_map(op: Value) -> Value {
    match op {
        Value::Array(items) => {
            let keys = ["process", "type", "f", "value"].map(str::to_owned);
            Value::Object(keys.into_iter().zip(items).collect())
        }
        op => op,
    }
}
