//! The lag on a busy host, and when it excuses a system that was late.

/// The lag on the host: how long the harness and the nodes had to wait for a processor. They are not to blame for being
/// late by that much.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lateness {
    /// The largest delay of the harness, in ns.
    pub harness_ns: u64,
    /// The longest wait of a node, in ns.
    pub node_ns: u64,
    /// How long any process on the host waited, in ns. Many nodes start through a chain of scripts, whose processes are
    /// gone before they can be measured.
    pub crowd_ns: u64,
}

impl Lateness {
    /// Whether missing events within `span_ns` prove nothing, because the harness was late by a tenth of that time, or
    /// a node could not run for a third of it.
    pub(crate) fn excuses(self, span_ns: u64) -> bool {
        self.harness_ns >= span_ns / 10 || self.node_ns.max(self.crowd_ns) >= span_ns / 3
    }

    /// The lag without the waits of the host's other processes. It suits nodes that have been up for a while, because
    /// all their processes can be measured.
    pub(crate) fn without_host_wait(self) -> Self {
        Self { crowd_ns: 0, ..self }
    }

    /// The longer wait of each kind.
    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            harness_ns: self.harness_ns.max(other.harness_ns),
            node_ns: self.node_ns.max(other.node_ns),
            crowd_ns: self.crowd_ns.max(other.crowd_ns),
        }
    }

    /// The longest of the three waits, in us.
    pub(crate) fn worst_us(self) -> u64 {
        self.harness_ns.max(self.node_ns).max(self.crowd_ns) / 1_000
    }
}
