//! Consensus: algorithms that reach agreement while a majority of the nodes is running, whatever messages are lost and however
//! often nodes crash and restart. Safety never depends on time; progress does (partial synchrony).
//!
//! Each algorithm has the message types, the state and the names of its source. They only share links, storage and the handling
//! of clients (`crate::replication`). All use fair-loss links and repeat their messages. Clocks are only failure detectors,
//! for liveness.

mod ballot;
pub mod election;
pub mod multi_paxos;
pub mod paxos;
pub mod raft;
pub mod viewstamped;
pub mod zab;
