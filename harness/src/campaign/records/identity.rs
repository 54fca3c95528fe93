//! The identity of a failure: when two failures are the same bug.
//!
//! One bug often breaks several promises, and does so under several faults. Two failures of a system count as one if
//! the smallest plan of the first also breaks the promise of the second in the same way, and if the first needs no
//! other kind of fault ([`Trouble`]). So a bug that shows after lost messages stays apart from one that shows after
//! crashes.
//!
//! A failure that was never shrunk has a long run as its only evidence. Then the promises that broke first must be the
//! same.
//!
//! Failures of real systems and of the user's programs differ by their causes. The error of a crash or a test is a part
//! of the shape.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use temblor_workloads::workloads;

use crate::runner::engine::cause::{Cause, has_random_shape};
use crate::store::ranking::Violation;

/// What stands between a shape and its error.
const ERROR_SEPARATOR: &str = "; error: ";

/// A shape with the error of its cause.
pub(crate) fn with_error(shape: &str, error: Option<&str>) -> String {
    error.map_or(shape.to_owned(), |error| format!("{shape}{ERROR_SEPARATOR}{error}"))
}

/// Splits the result of [`with_error`] into the shape and the error.
pub(crate) fn split_error(shape: &str) -> (&str, Option<&str>) {
    shape.split_once(ERROR_SEPARATOR).map_or((shape, None), |(shape, error)| (shape, Some(error)))
}

/// Whether two names, such as `etcd (lock)` and `etcd (watch)`, differ at most in their workloads. A bug may show under
/// each.
pub(crate) fn is_same_system(one: &str, other: &str) -> bool {
    /// Splits `etcd (lock, my-etcd)` into `etcd` and `my-etcd`.
    fn system_and_program(name: &str) -> Option<(&str, &str)> {
        let (system, details) = name.strip_suffix(')')?.rsplit_once(" (")?;
        let is_workload = details == workloads::TESTS || workloads::find(details).is_some();
        Some((system, details.split_once(", ").map_or(if is_workload { "" } else { details }, |(_, program)| program)))
    }
    one == other || system_and_program(one).is_some_and(|parts| Some(parts) == system_and_program(other))
}

/// `etcd (my-etcd)` for the row `etcd (lock, my-etcd)`.
pub(crate) fn without_workload(row: &str, workload: &str) -> String {
    row.replace(&format!(" ({workload}, "), " (").replace(&format!(" ({workload})"), "")
}

/// What identifies a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The system, with its planted bug or its program.
    pub system: String,
    /// What was violated first.
    pub symptom: Symptom,
    /// Everything that broke along with it.
    pub shows: BTreeSet<Symptom>,
    /// The kinds of fault in the failure's plan.
    pub needs: BTreeSet<Trouble>,
    /// Whether the failure's plan was shrunk. Otherwise its run may show several bugs.
    pub is_small: bool,
}

/// A broken promise, and how it was broken.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Symptom {
    /// The property.
    pub property: String,
    /// The shape of the violation.
    pub shape: String,
}

/// A broad kind of fault. A bug that shows after one lost message shows after many, whatever loses them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Trouble {
    /// Messages are lost, late, or doubled.
    Messages,
    /// Nodes end, and may come back without some of their files.
    Crashes,
}

/// How often a plan broke a promise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tries {
    /// The number of runs that broke it.
    pub failed: u32,
    /// The number of all runs.
    pub of: u32,
}

impl Identity {
    /// Whether the failure's plan was shrunk.
    pub(crate) fn is_shrunk(&self) -> bool {
        self.is_small
    }

    /// Whether `other` is this failure, compared by their causes.
    pub(crate) fn is_cause_of(&self, other: &Identity) -> bool {
        let own = self.symptom.cause();
        let theirs = other.symptom.cause();
        is_same_system(&self.system, &other.system)
            && match (&own.error, &theirs.error) {
                // Without errors, a shrunk failure is compared by its symptoms and faults.
                (None, None) if self.is_shrunk() || other.is_shrunk() => self.explains(other),
                // Earlier releases saved no errors, so a failure without one matches any.
                (None, Some(_)) => own.is_same_failure(&Cause { error: None, ..theirs }),
                _ => own.is_same_failure(&theirs),
            }
    }

    /// The error of its crash or test.
    pub(crate) fn error(&self) -> Option<&str> {
        split_error(&self.symptom.shape).1
    }

    /// Whether `other` is this failure, with the same kinds of fault or more.
    pub fn explains(&self, other: &Identity) -> bool {
        // An unshrunk failure comes from real processes, where messages are late without any fault.
        let had_late_messages = self.is_shrunk() && !other.is_shrunk();
        let has =
            |trouble: &Trouble| other.needs.contains(trouble) || had_late_messages && *trouble == Trouble::Messages;
        let is_alike = self.shows(other) || other.is_shrunk() && other.shows(self);
        self.system == other.system && self.needs.iter().all(has) && is_alike
    }

    /// Whether a failure that this one explains is probably the same, although this one has not failed again: a promise
    /// breaks in the same way, or both need the same kinds of fault.
    pub(crate) fn resembles(&self, other: &Identity) -> bool {
        let has = |one: &Identity, symptom: &Symptom| {
            let mut own = one.shows.iter().chain([&one.symptom]);
            own.any(|own| own == symptom || own.property == symptom.property && has_random_shape(&own.property))
        };
        self.needs == other.needs || has(self, &other.symptom) || has(other, &self.symptom)
    }

    /// Whether what is known of this failure includes the other one's symptom.
    fn shows(&self, other: &Identity) -> bool {
        // In a long run, it is a matter of chance how a promise breaks.
        let ignores_shape = !other.is_shrunk() || has_random_shape(&other.symptom.property);
        let is_same_symptom = |symptom: &Symptom| {
            *symptom == other.symptom || ignores_shape && symptom.property == other.symptom.property
        };
        is_same_symptom(&self.symptom) || self.shows.iter().any(is_same_symptom)
    }
}

impl Symptom {
    /// The symptom of a cause, whose error becomes a part of the shape.
    pub(crate) fn of_cause(cause: &Cause) -> Self {
        Self { property: cause.property.clone(), shape: with_error(&cause.shape, cause.error.as_deref()) }
    }

    /// The reverse of [`Symptom::of_cause`], without the sentence and the signature.
    pub(crate) fn cause(&self) -> Cause {
        let (shape, error) = split_error(&self.shape);
        Cause {
            property: self.property.clone(),
            shape: shape.to_owned(),
            error: error.map(str::to_owned),
            ..Cause::default()
        }
    }

    /// The symptom of a violation.
    pub fn of((property, witness): Violation<'_>) -> Self {
        Self { property: property.property.clone(), shape: witness.shape.clone() }
    }
}

impl fmt::Display for Symptom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.property, self.shape)
    }
}

impl Tries {
    /// Whether each try failed.
    pub(crate) fn is_sure(self) -> bool {
        self.failed > 0 && self.failed == self.of
    }
}
