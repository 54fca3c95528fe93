//! Figures: the result of one measurement.

use crate::generate::Written;

/// The result of one measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Figures {
    /// How long it took, ns.
    pub took_ns: u64,
    /// The time on a core, ns. If this is far less than `took_ns`, the host was busy.
    pub on_core_ns: u64,
    /// The peak memory of the process, kB (`VmHWM`).
    pub peak_kb: u64,
}

impl Figures {
    /// The headings for [`Figures::row`].
    pub(crate) const HEADING: &str = "                seconds  on core   lines/s      ns   MB/s  peak MB   messages";

    /// A line of the table.
    pub(crate) fn row(&self, name: &str, of: &Written) -> String {
        let (seconds, on_core) = (self.took_ns as f64 / 1e9, self.on_core_ns as f64 / 1e9);
        let (lines, bytes) = (of.lines as f64, of.bytes as f64);
        format!(
            "{name:<14}{seconds:>9.2}{on_core:>9.2}{:>9.2}M{:>8.1}{:>7.0}{:>9.1}{:>11}",
            lines / on_core / 1e6,
            self.on_core_ns as f64 / lines,
            bytes / on_core / 1e6,
            self.peak_kb as f64 / 1024.0,
            of.messages
        )
    }

    /// As one line for the parent process.
    pub(crate) fn to_line(self) -> String {
        format!("{} {} {}", self.took_ns, self.on_core_ns, self.peak_kb)
    }

    /// Parses such a line.
    pub(crate) fn from_line(line: &str) -> Option<Figures> {
        let mut numbers = line.split_whitespace().map(|number| number.parse().ok());
        let mut next = || numbers.next().flatten();
        Some(Figures { took_ns: next()?, on_core_ns: next()?, peak_kb: next()? })
    }
}
