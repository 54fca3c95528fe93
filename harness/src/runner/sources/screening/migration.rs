//! A [`Difference`] as learned files store it. Those of 0.6 and earlier have only the text of a failure.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::kinds::Difference;
use crate::executor::processes::{FailureKind, RecoveryFailure};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StoredDifference {
    failure: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure_kind: Option<FailureKind>,
    added: BTreeSet<String>,
    missing: BTreeSet<String>,
}

impl From<Difference> for StoredDifference {
    fn from(Difference { failure, added, missing }: Difference) -> Self {
        let failure_kind = failure.as_ref().map(|failure| failure.kind);
        Self { failure: failure.map(|failure| failure.text), failure_kind, added, missing }
    }
}

impl From<StoredDifference> for Difference {
    fn from(StoredDifference { failure, failure_kind, added, missing }: StoredDifference) -> Self {
        let failure = failure.map(|text| RecoveryFailure::new(failure_kind.unwrap_or_else(|| kind_of(&text)), text));
        Self { failure, added, missing }
    }
}

/// The kind of a failure that 0.6 has stored with this text.
fn kind_of(text: &str) -> FailureKind {
    match text {
        "is still busy" => FailureKind::Endless,
        "does not become ready" => FailureKind::Unready,
        _ if text.starts_with("exits with code") => FailureKind::Refusal,
        _ => FailureKind::Crash,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_stored_failure_keeps_its_kind_whatever_its_text() {
        let failure = Some(RecoveryFailure::new(FailureKind::Crash, "exits with code 1"));
        let difference = Difference { failure, ..Difference::default() };
        assert_eq!(Difference::deserialize(json!(difference)).unwrap(), difference);
    }

    #[test]
    fn a_failure_of_an_earlier_release_gets_the_kind_that_its_text_stood_for() {
        for (text, kind) in [
            ("exits with code 1 after \"bad log\"", FailureKind::Refusal),
            ("exits with signal 6", FailureKind::Crash),
            ("starts, and at the next start exits with code 1", FailureKind::Crash),
            ("is still busy", FailureKind::Endless),
            ("does not become ready", FailureKind::Unready),
        ] {
            let difference = Difference::deserialize(json!({ "failure": text })).unwrap();
            assert_eq!(difference.failure, Some(RecoveryFailure::new(kind, text)));
        }
    }
}
