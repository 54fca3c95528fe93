//! The executors of a run. Each carries out the conductor's orders, and reports events.

pub(crate) mod processes;
pub(crate) mod virtual_time;

use std::fs::File;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;

use serde_json::Value;
use temblor_checkers::status::ProcessStatus;
use temblor_workloads::plan::Kind;

use crate::run::commands::Synced;
use crate::testbed::disk::faults::{self, Disk, Syncs};

/// Creates the file of a history, which must not exist.
fn create(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).open(path)
}

/// Applies a disk fault to the files of a node that has no served disk. Returns the evidence, and records in `synced`
/// what is durable afterwards.
fn inflict(kind: &Kind, disk: &mut dyn Disk, synced: &mut Synced) -> Vec<Value> {
    // A file's durable length is known if its syncs are reported, or if the node reports all syncs.
    let is_reported = |file: &str| synced.is_complete || synced.reported.contains(file);
    faults::inflict(kind, disk, Syncs { durable: &mut synced.bytes, is_reported: &is_reported })
}

/// The status of a child process that has ended.
fn process_status(status: ExitStatus) -> ProcessStatus {
    match (status.code(), status.signal()) {
        (Some(code), _) => ProcessStatus::Code(code),
        (None, Some(signal)) => ProcessStatus::Signal(signal),
        (None, None) => ProcessStatus::Other,
    }
}
