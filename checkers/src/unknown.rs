//! Why a checker can't decide its property. `judge/outcome.rs` turns this into a reason for the whole run.

/// Why a checker can't decide.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unknown {
    pub kind: UnknownKind,
    /// The cause, for people.
    pub why: String,
}

/// The causes that commands distinguish. The first five may only mean that the run tested too little.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnknownKind {
    /// No client sent the kind of request that the property is about.
    NoRequests,
    /// No node delivered a message, and nothing suggests a mistake in the set-up.
    NoDeliveries,
    /// So many requests got no reply that they could explain almost any result.
    LostReplies,
    /// A node installed a snapshot with deliveries that no node reported.
    UnreportedSnapshot,
    /// No fault hit a server while a test was using it.
    FaultsMissedTests,
    /// The checker failed, or can't read a reply. Neither load nor an outage explains that.
    CheckerError,
    /// Something looks like a violation, and only a guess could excuse it.
    Doubt,
    /// Any other cause. It may hide a violation.
    Other,
}

impl Unknown {
    pub(crate) fn checker_error(why: String) -> Self {
        UnknownKind::CheckerError.because(why)
    }
}

impl UnknownKind {
    /// An [`Unknown`] of this kind.
    pub(crate) fn because(self, why: impl Into<String>) -> Unknown {
        Unknown { kind: self, why: why.into() }
    }
}

impl From<String> for Unknown {
    fn from(why: String) -> Self {
        UnknownKind::Other.because(why)
    }
}

impl From<&str> for Unknown {
    fn from(why: &str) -> Self {
        UnknownKind::Other.because(why)
    }
}
