//! Faults of single remote calls, by a transparent proxy.
//!
//! ```text
//! caller ── link faults ──▶ twin of the server ═ proxy ═ twin of the caller ──▶ server
//! ```
//!
//! A *twin* is a second network namespace with the address of its machine. So both ends see the true address and port, and no packet is
//! rewritten. The caller's SYN waits until the server has accepted, so a refusal stays a refusal.

mod diversion;
mod framing;
mod names;
mod parser;
mod proxy;
mod registry;
mod relay;
#[cfg(test)]
mod tests;

pub(super) use diversion::Diversion;
pub(super) use proxy::CallProxy;
pub(crate) use registry::{CallNotice, CallOrder, Hit, Route};
