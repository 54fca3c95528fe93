//! The system calls of a suite that its tracer inspects. They then run as usual.
//!
//! A suite is a user's test command that starts its own servers. Seccomp rules stop a thread at each of these calls,
//! and the tracer's loop calls `handle_call`. That learns the servers' ports, copies their output to the nodes' logs,
//! and notices syncs, kills and the removal of data folders.

use std::ffi::{CStr, OsStr};
use std::fs;
use std::io::{self, IoSliceMut, Write as _};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use anyhow::Result;
use nix::libc;
use nix::sys::uio::{RemoteIoVec, process_vm_readv};
use nix::unistd::Pid;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, getsockname, socket_with, sockopt};
use rustix::process::{PidfdGetfdFlags, pidfd_getfd};

use super::Report;
use super::tracer::{Thread, Tracer};
use crate::host::containment::open_pid;
use crate::host::paths::normalized;
use crate::testbed::launcher::tracee::{set_first_argument, system_call};
use crate::testbed::seccomp::{Abi, Rule};

/// The most that is kept of one write, and of a node's log, in bytes.
const WRITE_MAX: u64 = 1 << 20;
const LOG_MAX: u64 = 256 << 20;
/// The size of `struct iovec`, in bytes.
const IOVEC_SIZE: u64 = 16;

/// Other processors have only `unlinkat`.
#[cfg(target_arch = "x86_64")]
const RMDIR: Option<i64> = Some(libc::SYS_rmdir);
#[cfg(not(target_arch = "x86_64"))]
const RMDIR: Option<i64> = None;

fn traced(number: i64) -> Rule {
    Rule::trace(Abi::Native, number)
}

/// The calls that are traced in all processes. The kernel passes neither kind of sync on to a FUSE server.
pub(super) fn suite_rules() -> Vec<Rule> {
    let kills = [libc::SYS_kill, libc::SYS_pidfd_send_signal];
    let mut rules = Vec::from_iter([libc::SYS_sync, libc::SYS_syncfs].into_iter().chain(RMDIR).map(traced));
    rules.extend(kills.map(|number| traced(number).with_argument(1, u32::MAX, libc::SIGKILL as u32)));
    rules.push(traced(libc::SYS_unlinkat).with_argument(2, u32::MAX, libc::AT_REMOVEDIR as u32));
    rules
}

/// The calls that are also traced in servers. Their output stays where the suite has sent it, so their writes are
/// copied.
pub(super) fn server_rules() -> Vec<Rule> {
    let mut rules = Vec::from([libc::SYS_bind, libc::SYS_listen].map(traced));
    rules.push(traced(libc::SYS_kill).with_argument(1, u32::MAX, 0));
    for number in [libc::SYS_write, libc::SYS_writev] {
        rules.extend([1, 2].map(|stream| traced(number).with_argument(0, u32::MAX, stream)));
    }
    rules
}

impl Tracer {
    /// Inspects the call at which a thread has stopped. `first` to `third` are the call's arguments.
    pub(super) fn handle_call(&mut self, thread: Pid) -> Result<()> {
        // Whatever can't be read belongs to a thread that has been killed, or to a call that will fail.
        let Ok((number, [first, second, third])) = system_call(thread) else { return Ok(()) };
        let Thread { process, server } = self.threads[&thread];

        // Handle the calls that matter in any process. The others only matter in a server.
        let id = match (number, server) {
            (libc::SYS_sync | libc::SYS_syncfs, _) => return self.report(&Report::Synced),
            (libc::SYS_kill | libc::SYS_pidfd_send_signal, None) => {
                if !self.disk_mounts.is_empty() {
                    self.killers.add(thread);
                }
                return Ok(());
            }
            (libc::SYS_unlinkat, _) => {
                self.unmount_before_rmdir(|| path_of(thread, first as i32, second));
                return Ok(());
            }
            _ if Some(number) == RMDIR => {
                self.unmount_before_rmdir(|| path_of(thread, libc::AT_FDCWD, first));
                return Ok(());
            }
            (_, Some(id)) => id,
            (_, None) => return Ok(()),
        };
        let Some(server) = self.servers.get_mut(&id) else { return Ok(()) };

        let port = match number {
            libc::SYS_kill | libc::SYS_pidfd_send_signal => {
                // A restarted server has the same pid as before. If it probes the pid in its stale pid file with signal
                // 0, it must not find itself, so the probe gets a pid that does not exist.
                let (target, signal) = (first as i32, second as i32);
                let is_probe = number == libc::SYS_kill && signal == 0;
                if is_probe && server.is_restarting && target == server.main.as_raw() {
                    let _ = set_first_argument(thread, i32::MAX as u64);
                }
                return Ok(());
            }
            libc::SYS_listen => {
                server.is_restarting = false;
                let Ok(address) = socket_of(process, first).and_then(|socket| Ok(getsockname(socket)?)) else {
                    return Ok(());
                };
                let address = SocketAddr::try_from(address).ok();
                server.reserved.extend(address.and_then(|address| Some((address, reserve(address).ok()?))));
                address.map(|address| address.port())
            }
            // A UDP server never calls `listen`. Four bytes of the address hold its family and port.
            libc::SYS_bind => match datagram_port(process, first, &read_memory(thread, second, 4)) {
                Some(port) => Some(port),
                None => return Ok(()),
            },
            // `write` or `writev`, to stdout or stderr.
            _ => {
                let bytes = if number == libc::SYS_write {
                    read_memory(thread, second, third)
                } else {
                    read_vectored(thread, second, third)
                };
                if let Some(log) =
                    server.log.as_mut().filter(|log| log.metadata().is_ok_and(|metadata| metadata.len() < LOG_MAX))
                {
                    // A full disk costs only the log.
                    let _ = log.write_all(&bytes);
                }
                return Ok(());
            }
        };
        self.report(&Report::Listens { server: id, pid: process.as_raw(), port })
    }
}

/// Reads as much of a range of a thread's memory as is mapped, up to [`WRITE_MAX`].
fn read_memory(thread: Pid, address: u64, length: u64) -> Vec<u8> {
    let mut bytes = vec![0; length.min(WRITE_MAX) as usize];
    let remote = [RemoteIoVec { base: address as usize, len: bytes.len() }];
    let count = process_vm_readv(thread, &mut [IoSliceMut::new(&mut bytes)], &remote).unwrap_or(0);
    bytes.truncate(count);
    bytes
}

/// The path that a call names by a directory's descriptor and a text.
fn path_of(thread: Pid, directory: i32, address: u64) -> Option<PathBuf> {
    let base = if directory == libc::AT_FDCWD { "cwd".to_owned() } else { format!("fd/{directory}") };
    let bytes = read_memory(thread, address, libc::PATH_MAX as u64);
    let text = OsStr::from_bytes(CStr::from_bytes_until_nul(&bytes).ok()?.to_bytes());
    Some(normalized(&fs::read_link(format!("/proc/{thread}/{base}")).ok()?.join(text)))
}

/// The bytes of `writev`.
fn read_vectored(thread: Pid, vectors: u64, count: u64) -> Vec<u8> {
    let vectors = read_memory(thread, vectors, count.saturating_mul(IOVEC_SIZE));
    let words = Vec::from_iter(vectors.as_chunks().0.iter().map(|word| u64::from_ne_bytes(*word)));
    let pieces = words.as_chunks().0.iter().flat_map(|[address, length]| read_memory(thread, *address, *length));
    pieces.take(WRITE_MAX as usize).collect()
}

fn socket_of(process: Pid, descriptor: u64) -> io::Result<OwnedFd> {
    Ok(pidfd_getfd(open_pid(process)?, descriptor as i32, PidfdGetfdFlags::empty())?)
}

/// The port that a UDP socket is about to get, if it has asked for one. `address` is the start of a `struct sockaddr`.
fn datagram_port(process: Pid, descriptor: u64, address: &[u8]) -> Option<u16> {
    let [family, port] = *address.as_chunks().0 else { return None };
    let is_ip = [libc::AF_INET, libc::AF_INET6].contains(&u16::from_ne_bytes(family).into());
    let kind = sockopt::socket_type(socket_of(process, descriptor).ok()?).ok()?;
    Some(u16::from_be_bytes(port)).filter(|port| *port != 0 && is_ip && kind == SocketType::DGRAM)
}

/// Takes an address on this machine. The socket doesn't listen, so connections still go to the server.
fn reserve(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    bind(&socket, &address)?;
    Ok(socket)
}
