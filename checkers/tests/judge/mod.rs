//! The judge: correct and broken histories, mutations of correct runs, and random histories compared with naive twins.

mod answers;
mod bank;
mod batches;
pub mod cases;
mod clients;
mod conditions;
mod counters;
mod limits;
mod locks;
mod logs;
mod members;
mod mutations;
mod outcome;
mod own;
mod own_tests;
mod payments;
mod queue;
mod random;
mod registers;
mod replicas;
mod script;
mod served;
mod service;
mod sets;
mod topics;
mod twin;
mod watches;
