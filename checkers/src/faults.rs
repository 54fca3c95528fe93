//! Faults as a history records them: the nemesis writes these types, and every reader gets them back.
//!
//! A [`FaultOp`] is the part of a line that all faults share. A completion adds the [`evidence`] of its family. Only
//! the [`FaultTimeline`] knows which line ends a fault. `HISTORY.md` describes the lines.

mod call_hit;
mod disk_excuse;
pub mod evidence;
mod op;
mod timeline;

pub use call_hit::{CallHit, CallRetry, CallerResult};
pub use disk_excuse::{DiskExcuse, FILES_INTACT, RecoveryStep};
pub use op::{FaultKind, FaultOp, Link};
pub use timeline::{Effect, EndedBy, FaultChange, FaultInterval, FaultTimeline, Moment};
