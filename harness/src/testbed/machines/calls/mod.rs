//! Injects faults into single remote calls, with a transparent proxy.
//!
//! ```text
//! caller ── link faults ──▶ mirror of the server ═ proxy ═ mirror of the caller ──▶ server
//! ```
//!
//! A *mirror* is a second network namespace with the address of its machine. So both ends see the true address and
//! port, and no packet is rewritten. The caller's SYN waits until the server has accepted, so a refusal stays a
//! refusal. A cut applies on both sides of the proxy, so that neither end gets acknowledgements.
//!
//! A call is a request with its reply: an HTTP/1.1 request, an HTTP/2 stream, or a *turn* in any other protocol, which
//! is all that the caller sends until the server responds.
//!
//! A call fault names the nth call of some kind. `fault.server` is when the server gets the request: now, never, or
//! late, which is after the caller's retry. `fault.caller` is what the caller gets: an HTTP status, a close, a reset,
//! silence, a kill, the first bytes of the reply, or the true reply, whole or in small slices. `fault.hold` first keeps
//! the caller waiting until something else has happened.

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
