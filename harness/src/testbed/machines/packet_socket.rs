//! A packet socket, which reads and writes the frames of an interface.
//!
//! See packet(7). With a virtio header before each frame, incomplete checksums and segments of up to 64 KiB pass
//! unchanged.

// Packet sockets have options and addresses without safe functions; each call explains why it is sound.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, recv, send, socket};

/// `PACKET_IGNORE_OUTGOING` of linux/if_packet.h: a socket does not read its own packets.
const IGNORE_OUTGOING: libc::c_int = 23;
/// The size of the read and write buffers, in bytes. An ordinary user gets less.
const BUFFER: libc::c_int = 64 << 20;

/// A non-blocking packet socket.
#[derive(Debug)]
pub(super) struct PacketSocket {
    socket: OwnedFd,
}

impl PacketSocket {
    /// Opens a socket on the interface with this number, in the network namespace of this thread.
    pub(super) fn open(interface: u32) -> io::Result<Self> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let opened = Self { socket: socket(AddressFamily::Packet, SockType::Raw, flags, None)? };
        for option in [libc::PACKET_VNET_HDR, libc::PACKET_QDISC_BYPASS, IGNORE_OUTGOING] {
            opened.set(libc::SOL_PACKET, option, 1)?;
        }
        for (force, ask) in [(libc::SO_RCVBUFFORCE, libc::SO_RCVBUF), (libc::SO_SNDBUFFORCE, libc::SO_SNDBUF)] {
            opened.set(libc::SOL_SOCKET, force, BUFFER).or_else(|_| opened.set(libc::SOL_SOCKET, ask, BUFFER))?;
        }
        opened.bind(interface)?;
        Ok(opened)
    }

    /// Reads a frame; `None` if there is none, or the veth pair is gone.
    pub(super) fn read(&self, to: &mut [u8]) -> Option<usize> {
        recv(self.socket.as_raw_fd(), to, MsgFlags::empty()).ok()
    }

    /// Writes a frame; `false` if there was no room for it, or the veth pair is gone.
    pub(super) fn write(&self, frame: &[u8]) -> bool {
        send(self.socket.as_raw_fd(), frame, MsgFlags::empty()).is_ok()
    }

    /// The number of frames lost since the last call because the buffer was full.
    pub(crate) fn overrun(&self) -> u64 {
        // struct tpacket_stats: all packets, and the lost ones.
        let mut counts = [0_u32; 2];
        let mut size = size_of_val(&counts) as libc::socklen_t;
        let fd = self.socket.as_raw_fd();
        let to = counts.as_mut_ptr().cast();
        // SAFETY: `counts` is valid for writes of `size` bytes during the call.
        let result = unsafe { libc::getsockopt(fd, libc::SOL_PACKET, libc::PACKET_STATISTICS, to, &raw mut size) };
        if result == 0 { counts[1].into() } else { 0 }
    }

    fn set(&self, level: libc::c_int, option: libc::c_int, value: libc::c_int) -> io::Result<()> {
        let from = (&raw const value).cast();
        let size = size_of_val(&value) as libc::socklen_t;
        // SAFETY: `value` is valid for reads of its size during the call.
        let result = unsafe { libc::setsockopt(self.socket.as_raw_fd(), level, option, from, size) };
        Ok(Errno::result(result).map(drop)?)
    }

    fn bind(&self, interface: u32) -> io::Result<()> {
        let address = libc::sockaddr_ll {
            sll_family: libc::AF_PACKET as u16,
            sll_protocol: (libc::ETH_P_ALL as u16).to_be(),
            sll_ifindex: interface.cast_signed(),
            sll_hatype: 0,
            sll_pkttype: 0,
            sll_halen: 0,
            sll_addr: [0; 8],
        };
        let from = (&raw const address).cast();
        let size = size_of_val(&address) as libc::socklen_t;
        // SAFETY: `address` is a whole address of this family, valid for reads of its size during the call.
        Ok(Errno::result(unsafe { libc::bind(self.socket.as_raw_fd(), from, size) }).map(drop)?)
    }
}

impl AsFd for PacketSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Lets a socket of any kind receive only the packets that this program of classic BPF keeps.
pub(super) fn attach_filter(socket: BorrowedFd<'_>, code: &mut [libc::sock_filter]) -> io::Result<()> {
    let program = libc::sock_fprog { len: code.len().try_into().map_err(io::Error::other)?, filter: code.as_mut_ptr() };
    let from = (&raw const program).cast();
    let size = size_of_val(&program) as libc::socklen_t;
    // SAFETY: `program` and the code that it points to are valid for reads during the call.
    let result = unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, from, size) };
    Ok(Errno::result(result).map(drop)?)
}
