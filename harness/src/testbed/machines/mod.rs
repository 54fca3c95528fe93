//! Runs each node as a machine, with its own network, processes and files, without root.
//!
//! **Why does temblor have its own packet router, instead of the kernel's bridge with netem?** It needs no root, no
//! module and no tool, and uses the same function as all executors (`workloads::link::decide`): the same faults, the
//! same evidence. The price is 20 to 50 us per round trip.
//!
//! **Why does a lost packet arrive after a partition?** TCP waits twice as long after each attempt, so a connection
//! that was cut for seconds would sleep for some seconds more. The router sends the last lost packet of each
//! connection, as if it were late. So a test waits for the system, not for the kernel's clock.
//!
//! **Why does a machine get a new network after each crash?** A restarted machine has no old connections, and all its
//! ports are free. Until then the old network stays: a machine with a crashed daemon refuses connections, and only one
//! without power is silent.

mod actions;
mod bypass;
pub(crate) mod calls;
mod connections;
pub(crate) mod control;
mod daemons;
mod dns;
mod gateway;
mod host_check;
mod init;
pub(crate) mod interception;
mod ip_header;
mod link;
mod localhost;
mod machine_spec;
mod netlink;
mod network;
mod packet;
mod packet_socket;
mod packet_trace;
pub(crate) mod probe;
mod provision;
mod refusal;
mod resident;
pub(crate) mod restarts;
pub(crate) mod reuse;
mod router;
mod runtime_dir;
mod sniffer;
pub(crate) mod sockets;
mod supervisor;
mod switch;
mod syncs;
mod tap;
pub(crate) mod traffic;
mod veth;

pub(crate) use host_check::{examine, examine_contained};
pub(crate) use init::PROVISIONING_FAILED;
pub use init::run;
pub use machine_spec::{MachineSpec, Program};
pub use network::MachineNetwork;
pub(crate) use refusal::Refusal;
pub use switch::SwitchSettings;
pub use veth::{Namespace, address, address6};

pub(crate) use dns::{RESOLV_CONF, Zone};
pub(crate) use host_check::{examine_shared_localhost, try_contained};
pub(crate) use init::EXITED;
pub(crate) use init::ended_daemon;
pub(crate) use localhost::{Protocol, PublishedPort, SharedLocalhost};
pub(crate) use provision::{BOOT_ID, BOOT_VARIABLE, HOSTS_VARIABLE, become_user, boot_id};
pub(crate) use provision::{seen_inside, user_inside};
pub(crate) use supervisor::watch_children;
pub(crate) use tap::NetworkServices;

/// The name of the file beside the logs that exists until the preparations of this machine are complete.
pub(crate) fn preparing(machine: &str) -> String {
    format!("{machine}.preparing")
}
