//! Disks: whether temblor can serve them.

use super::Diagnosis;
use crate::testbed::disk::served::{REMEDY, examine};

/// Checks that a served disk works.
pub(crate) fn disks() -> Diagnosis {
    match examine() {
        Ok(()) => Diagnosis::ok("disks", "a served disk kept its synced data through a power failure"),
        Err(why) => {
            let check = Diagnosis::limited(
                "disks",
                format!("{why}; disk faults and crash points are unavailable for real systems"),
            );
            if why.starts_with("/dev/fuse") { check.enabled_by(REMEDY) } else { check }
        }
    }
}
