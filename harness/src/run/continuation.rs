//! Resumes a run from a crash point of an earlier one. The conductor replays the earlier run's inputs, under a plan
//! with one more fault, which waits for the disk call at that point.

use serde_json::Value;
use temblor_checkers::status::ProcessStatus;

use super::inputs::{Input, TimedInput};

/// A crash at a call, as an executor would report it.
#[derive(Clone, Debug)]
pub(crate) struct CrashReport {
    /// The id of the fault that crashes the node.
    pub fault: u32,
    pub node: usize,
    /// The description of the disk call, for the history.
    pub call: Value,
    /// What a power failure did to each file; `None` if the node was only killed.
    pub files: Option<Vec<Value>>,
}

impl CrashReport {
    /// The inputs that the crash causes at this time. The order to start the node again is left for the executor.
    pub(crate) fn inputs(self, now_ns: u64) -> Vec<TimedInput> {
        let Self { fault, node, call, files } = self;
        let status = ProcessStatus::KILLED;

        // The fault begins and catches its call, the node is killed, and its files are damaged. Each `Dispatch` stands
        // for the executor fetching the order in between.
        let mut inputs = vec![Input::HandleAllDue, Input::DiskCallCaught { fault, evidence: call }];
        inputs.extend([Input::Dispatch, Input::Exited { node, status, why: None }]);
        if let Some(files) = files {
            inputs.extend([Input::Dispatch, Input::FilesDamaged { fault, node, files, synced: [].into() }]);
        }
        inputs.push(Input::NewExecutor);
        inputs.into_iter().map(|input| TimedInput { now_ns, input }).collect()
    }
}
