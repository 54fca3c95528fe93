//! The phrases in a journal that later code looks for. They give no cause for unfinished work, because that may be the budget,
//! `--fail-fast` or an interrupt.

use serde::{Deserialize, Deserializer};

/// Starts the note on a failure whose rate is unknown.
pub(crate) const UNTRIED: &str = "not replayed yet; ";
/// Starts the note on a failure that no replay showed.
pub(crate) const UNREPRODUCED: &str = "not reproduced in ";
/// Shrinking has not started, has not finished, found a smaller plan, or found none.
pub(crate) const UNSHRUNK: &str = "not shrunk yet";
pub(crate) const UNFINISHED: &str = "shrinking stopped early";
pub(crate) const SHRUNK_TO: &str = "shrunk to ";
pub(crate) const SMALLEST: &str = "no smaller plan failed";
/// Why the default executor of `temblor shrink` can't shrink a failure.
pub(crate) const CLOCKLESS: &str = "has no virtual clock";
pub(crate) const ONLY_REAL: &str = "it does not recur in virtual time";
/// Why a shard did not try a saved failure.
pub(crate) const OTHER_SHARD: &str = "another shard runs it";
/// Why a run tested no fault.
pub(crate) const RECORDING: &str = "a recording without faults";
pub(crate) const TOO_LATE: &str = "clients sent no requests after the first fault";

/// Reads the note on a failure, and updates the phrases of earlier versions.
pub(super) fn read<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let earlier = [
        ("there was no time to try it again; ", UNTRIED),
        ("there was no time to shrink it further", UNFINISHED),
        ("there was no time to shrink it", UNSHRUNK),
        ("did not return in ", UNREPRODUCED),
    ];
    Ok(earlier.into_iter().fold(String::deserialize(from)?, |note, (old, new)| note.replace(old, new)))
}
