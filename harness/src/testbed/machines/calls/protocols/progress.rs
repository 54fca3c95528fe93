//! The progress of a turn's request, which the parsers of single protocols report.

/// How far a protocol has read the request of a turn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    /// The server will not answer these messages, so they are no call.
    #[default]
    Unanswered,
    /// The messages are complete, but the client will send more before it expects a reply.
    WithinPipeline,
    WithinMessage,
    /// The request has everything that names the call.
    Complete,
}
