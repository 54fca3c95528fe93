//! The judge: correct and broken histories, mutations of correct runs, and random histories compared with naive twins.

mod answers;
pub mod cases;
mod clients;
mod conditions;
mod counters;
mod limits;
mod locks;
mod logs;
mod mutations;
mod outcome;
mod payments;
mod random;
mod registers;
mod replicas;
mod script;
mod sets;
mod topics;
mod twin;
mod watches;
