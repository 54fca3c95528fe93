//! The state of one execution of a test or of a script's command.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::store::test_cases::Junit;
use crate::systems::daemons::test_commands::{TestLayout, When};

/// One run of a command.
#[derive(Debug)]
pub(in crate::run) struct Execution {
    /// The test's settings from the description.
    pub test: TestLayout,
    pub origin: Origin,
    pub node: usize,
    /// The process number of the execution's op in the history.
    pub client: u32,
    /// The value of the op in the history.
    pub value: Value,
    pub begun_ns: u64,
    /// The deadline of the execution or, once it is cancelled, of the machine's confirmation, in ns.
    pub until_ns: u64,
    /// Why a failure of the execution would prove nothing.
    pub excuse: Option<String>,
    /// Why temblor cancelled the execution, unless that counts as a failure.
    pub stop_reason: Option<String>,
    /// Whether temblor has asked the machine to end the command.
    pub is_cancelled: bool,
    /// Whether any fault had begun before the execution ended.
    pub has_met_fault: bool,
    /// Whether a fault has hit the disk or clock of the execution's machine.
    pub has_disk_or_clock_fault: bool,
    /// The times of the execution's first and last use of the system, in ns.
    pub contact_ns: Option<(u64, u64)>,
    /// The JUnit report that the test has written, if any.
    pub junit: Option<Junit>,
    /// Whether the test has reported a failed assertion through the Antithesis SDK.
    pub has_failed_assertion: bool,
    /// Whether the file to which that SDK writes ends in half a line.
    pub has_torn_assertion: bool,
    /// Whether the test is a suite, which starts its own servers.
    pub is_suite: bool,
    /// The suite's cases that have met only the faults that they requested, and so must pass.
    pub fault_requesting_cases: BTreeSet<String>,
}

/// Who asked for an execution.
#[derive(Clone, Copy, Debug)]
pub(in crate::run) enum Origin {
    /// The schedule of the tests, for this copy of a test.
    Test(TestInstance),
    /// A script, which waits for the result on this connection.
    Script { connection: u64 },
}

/// One copy of a test on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::run) struct TestInstance {
    /// The index of the test in the system's list of tests.
    pub test: usize,
    pub node: usize,
    pub copy: usize,
}

impl Execution {
    /// Whether the execution is load that has met a fault, and so may fail without a violation.
    pub(crate) fn is_load(&self) -> bool {
        self.test.when == When::During && !self.test.judges && (self.has_met_fault || self.is_suite)
    }

    /// Whether this is a test during the faults that is meant to finish, and is still within its limit.
    pub(crate) fn ends_by_itself(&self, now_ns: u64) -> bool {
        self.test.when == When::During && !self.test.until_end && (now_ns - self.begun_ns) / 1_000 < self.test.limit_us
    }
}
