//! What every command that makes many runs has in common. Commands differ in where their plans come from, and in
//! when they repeat a run (`scheduler::Policy`).
//!
//! | module | decides |
//! | --- | --- |
//! | `settings` | how a plan is run, and so how a run is repeated |
//! | `scheduler` | when runs start, stop and are repeated |
//! | `pool` | on which threads they run |
//! | `outcome`, `class`, `evidence`, `effects` | what one run proved |
//! | `scope` | which promises have to be tested |
//! | `undecided` | why a run has no verdict |
//! | `tally`, `starts` | what many runs proved |
//! | `cause` | whether two failures are the same |
//! | `shrink`, `real_shrink` | the smallest plan with the same failure |

pub(crate) mod cause;
pub(crate) mod class;
pub(crate) mod effects;
pub(crate) mod evidence;
pub(crate) mod fix;
pub(crate) mod outcome;
pub(crate) mod pool;
pub(crate) mod real_shrink;
pub(crate) mod scheduler;
pub(crate) mod scope;
pub(crate) mod settings;
pub(crate) mod shrink;
pub(crate) mod starts;
pub(crate) mod tally;
pub(crate) mod undecided;
