//! Launchers: whether machines can share one localhost, and take over the servers that a command starts.

use super::Diagnosis;
use crate::testbed::machines::Refusal;

/// The diagnosis for a trial with a launcher.
pub(crate) fn launchers(tried: &Result<(), Refusal>) -> Diagnosis {
    match tried {
        Ok(()) => Diagnosis::ok("launchers", "the servers of a launcher can run on machines of their own"),
        Err(refusal) => Diagnosis::limited("launchers", format!("{refusal}; descriptions with a `launcher` can't run")),
    }
}
