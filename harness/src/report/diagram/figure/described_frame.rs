//! The frames of a short run with their parsed keys, from which its messages and timestamps are worked out.

use super::super::frames::TracedFrame;
use super::acts::{Act, ActKind, Acts};
use super::phrases::FrameSubject;

/// A frame with its parsed key.
pub(super) type DescribedFrame = (TracedFrame, FrameSubject);

/// Whether the run was in virtual time, which shows in an act at the very time at which its node sent or got a frame.
pub(crate) fn is_virtual_time(acts: &Acts, frames: &[DescribedFrame]) -> bool {
    // Timeouts prove nothing, because their times were taken from frames.
    acts.all.iter().filter(|act| act.what != ActKind::TimesOut).any(|Act { node, time, .. }| {
        frames.iter().any(|(frame, _)| {
            frame.to == *node && frame.arrived == Some(*time) || frame.from == *node && frame.sent == *time
        })
    })
}
