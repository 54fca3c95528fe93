//! What a run of an exploration has tried: one crash state, or a whole recording.

use std::sync::Arc;

use super::plans::Lineage;
use super::states::{CrashState, FAULT_SIZE, Recording};

/// A recording counts as this many extra faults, because a state is the better example: it has the files of the crash.
const RECORDING_PENALTY: usize = 10;

/// The state or recording that a run has tried.
pub(super) enum CrashCase {
    CrashState(Box<CrashState>),
    /// A whole recording, with the state that it began with.
    Recording(Arc<Recording>, Option<Box<CrashState>>),
}

impl CrashCase {
    /// How hard the case is to read as an example. Smaller is better.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Recording(recording, _) => FAULT_SIZE * (recording.lineage.faults.len() + RECORDING_PENALTY),
            Self::CrashState(state) => state.size(),
        }
    }

    pub(crate) fn recording(&self) -> &Arc<Recording> {
        match self {
            Self::CrashState(state) => &state.recording,
            Self::Recording(recording, _) => recording,
        }
    }

    /// The state that the last simulated crash left, if there was one.
    pub(super) fn state(&self) -> Option<&CrashState> {
        match self {
            Self::CrashState(state) => Some(state),
            Self::Recording(_, base) => base.as_deref(),
        }
    }

    /// The workload, and the faults at disk calls, that led to the case.
    pub(crate) fn lineage(&self) -> Lineage {
        match self {
            Self::CrashState(state) => state.lineage(),
            Self::Recording(recording, _) => recording.lineage.clone(),
        }
    }

    /// Whether a real kill may have left more data than the simulated one, which drops the pages of mapped files.
    pub(crate) fn is_approximate(&self) -> bool {
        match self {
            Self::Recording(recording, _) => recording.is_approximate,
            Self::CrashState(state) => state.is_approximate(),
        }
    }
}
