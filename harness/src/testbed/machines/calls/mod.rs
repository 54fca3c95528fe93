//! Faults of single remote calls, by a transparent proxy.
//!
//! ```text
//! caller ── link faults ──▶ twin of the server ═ proxy ═ twin of the caller ──▶ server
//! ```
//!
//! A *twin* is a second network namespace with the address of its machine. So both ends see the true address and port, and no packet is
//! rewritten. The caller's SYN waits until the server has accepted, so a refusal stays a refusal. A cut applies on both sides of
//! the proxy, so that neither end gets acknowledgements.

mod diversion;
mod protocols;
mod proxy;
mod registry;
mod relay;
mod target;
#[cfg(test)]
mod tests;

pub(super) use diversion::Diversion;
pub(super) use proxy::CallProxy;
pub(crate) use registry::{CallNotice, CallOrder, SeenCall};
