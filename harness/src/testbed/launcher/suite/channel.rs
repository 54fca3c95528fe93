//! The tracer's two connections to the controller: one for lines, and then one for descriptors.

use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, RawFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixStream};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::{Message, Order, Reply, Report, ServerId};
use crate::testbed::disk::mount::send;
use crate::testbed::machines::control::line;

pub(super) struct Channel {
    lines: BufReader<UnixStream>,
    descriptors: UnixStream,
    /// The orders that came before a reply.
    orders: VecDeque<(ServerId, Order)>,
}

impl Channel {
    pub(super) fn connect(name: &str) -> io::Result<Self> {
        let address = SocketAddr::from_abstract_name(name)?;
        let lines = BufReader::new(UnixStream::connect_addr(&address)?);
        Ok(Self { lines, descriptors: UnixStream::connect_addr(&address)?, orders: VecDeque::new() })
    }

    pub(super) fn ask(&mut self, report: &Report) -> io::Result<Reply> {
        self.lines.get_ref().write_all(&line(report))?;
        loop {
            match self.read()? {
                Message::Reply(reply) => return Ok(reply),
                Message::Order(server, order) => self.orders.push_back((server, order)),
            }
        }
    }

    /// The next order, if one has come.
    pub(super) fn order(&mut self) -> io::Result<Option<(ServerId, Order)>> {
        if let Some(order) = self.orders.pop_front() {
            return Ok(Some(order));
        }
        let mut polled = [PollFd::new(self.as_fd(), PollFlags::POLLIN)];
        if self.lines.buffer().is_empty() && poll(&mut polled, PollTimeout::ZERO)? == 0 {
            return Ok(None);
        }
        match self.read()? {
            Message::Order(server, order) => Ok(Some((server, order))),
            Message::Reply(_) => Err(io::Error::other("the controller has replied to no report")),
        }
    }

    /// Whether an order may have been read already, so that polling would miss it.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.orders.is_empty() || !self.lines.buffer().is_empty()
    }

    pub(super) fn send(&self, descriptor: impl AsFd) -> io::Result<()> {
        send(self.descriptor_socket(), descriptor.as_fd())
    }

    pub(crate) fn descriptor_socket(&self) -> RawFd {
        self.descriptors.as_raw_fd()
    }

    fn read(&mut self) -> io::Result<Message> {
        let mut text = String::new();
        self.lines.read_line(&mut text)?;
        Ok(serde_json::from_str(&text)?)
    }
}

impl AsFd for Channel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.lines.get_ref().as_fd()
    }
}
