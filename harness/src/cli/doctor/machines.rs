//! Machines: whether a node can have its own network, processes and files.

use super::Diagnosis;
use crate::testbed::machines::Refusal;

/// The diagnosis for a trial with a machine.
pub(crate) fn machines(tried: &Result<(), Refusal>) -> Diagnosis {
    match tried {
        Ok(()) => Diagnosis::ok("machines", "each node can have its own network, processes and files"),
        Err(refusal) => {
            let why =
                format!("{}; algorithms can run, but real systems and --machines can't", refusal.with_restriction());
            let check = Diagnosis::limited("machines", why);
            match refusal.remedy() {
                Some(command) => check.enabled_by(command),
                None => check,
            }
        }
    }
}
