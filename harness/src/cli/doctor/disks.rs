//! Disks: whether temblor can serve them.

use super::Diagnosis;
use crate::testbed::disk::served::{REMEDY, examine};

/// The result of trying it.
pub(crate) fn disks() -> Diagnosis {
    match examine() {
        Ok(()) => Diagnosis::ok("disks", "a machine got a disk, and kept what it had synced in a power failure"),
        Err(why) => {
            let check =
                Diagnosis::limited("disks", format!("{why}; real systems get no disk faults and no crash points"));
            if why.starts_with("/dev/fuse") { check.enabled_by(REMEDY) } else { check }
        }
    }
}
