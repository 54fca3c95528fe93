//! What nodes run on: the proxy between processes, machines with their network, disks, and images.

pub(crate) mod clock;
pub(crate) mod disk;
pub(crate) mod hidden_verbs;
pub(crate) mod images;
pub(crate) mod launcher;
pub(crate) mod machines;
pub(crate) mod proxy;
mod seccomp;
