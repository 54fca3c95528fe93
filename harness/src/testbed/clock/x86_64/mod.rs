//! Gives the programs of a machine its clock, on x86-64.

mod calls;
mod raw;
mod tracee;
mod tracer;
mod vdso;

pub(crate) use raw::code;
pub(crate) use tracer::Tracer;
