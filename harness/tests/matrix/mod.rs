//! The matrix: algorithm x property x class of faults, on real processes. Together with the demonstrations of the planted bugs
//! (`demonstrations.rs`) it is the specification of the lectures' hierarchy, which stands in [`hierarchy`] as a text.
//!
//! Each promise of each algorithm is shown to hold under every class of faults of its model, each of which bites; and what an
//! algorithm does not promise a small plan of workloads/separations breaks. A correct system never raises an alarm here.

use crate::runner::Trial;

mod classes;
mod hierarchy;
mod observed;
mod separations;

/// All trials.
pub(crate) fn trials() -> Vec<Trial> {
    hierarchy::trials().into_iter().chain(classes::trials()).chain(separations::trials()).collect()
}
