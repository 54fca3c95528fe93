//! What every command that makes many runs has in common. Commands differ only in where their plans come from.
//!
//! | module | decides |
//! | --- | --- |
//! | `settings` | how a plan is run, and so how a run is repeated |
//! | `pool` | when runs start and stop, and on which threads |
//! | `outcome`, `effects` | what one run proved |
//! | `undecided` | why a run has no verdict |
//! | `tally`, `starts` | what many runs proved |
//! | `cause` | whether two failures are the same |
//! | `shrink`, `real_shrink` | the smallest plan with the same failure |

pub(crate) mod cause;
pub(crate) mod effects;
pub(crate) mod fix;
pub(crate) mod outcome;
pub(crate) mod pool;
pub(crate) mod real_shrink;
pub(crate) mod settings;
pub(crate) mod shrink;
pub(crate) mod starts;
pub(crate) mod tally;
pub(crate) mod undecided;
