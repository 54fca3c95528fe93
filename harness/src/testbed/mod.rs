//! What nodes run on: the proxy between processes, machines with their network, and disks.

pub(crate) mod clock;
pub mod disk;
pub mod machines;
pub mod proxy;
mod seccomp;
