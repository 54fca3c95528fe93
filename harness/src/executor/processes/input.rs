//! A pipe to a node: queues lines for it, and knows which requests the node never read.
//!
//! Such a request had no effect. If it counted as unknown, it could excuse a lost element of a queue or a wrong sum.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::rc::Rc;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::host::containment::waiting;

/// The most lines that may wait for a node that does not read; further ones are never sent.
const QUEUE_MAX: usize = 8 << 10;
/// The most lines in one write.
const BATCH_MAX: usize = 256;

/// A line for a node.
#[derive(Debug)]
pub(super) struct Line {
    bytes: Vec<u8>,
    /// The client and the `msg_id`, if the line is a request.
    request: Option<(u32, u64)>,
}

/// The writing end of a pipe.
#[derive(Debug)]
pub(super) struct InputPipe {
    /// The pipe; `None` once it is closed.
    pipe: RefCell<Option<Rc<pipe::Sender>>>,
    /// The lines that wait for the writer task.
    queue: mpsc::Sender<Line>,
    writer: JoinHandle<()>,
    /// The writer task's progress, which it shares.
    progress: Rc<RefCell<Progress>>,
}

/// How far the writer task has got.
#[derive(Debug, Default)]
struct Progress {
    /// How many bytes have entered the pipe.
    written: u64,
    /// The latest request of each client.
    requests: BTreeMap<u32, Request>,
}

#[derive(Debug)]
struct Request {
    msg_id: u64,
    /// The position of the request's first byte in the stream; `None` while it is in the queue.
    offset: Option<u64>,
}

impl From<Vec<u8>> for Line {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes, request: None }
    }
}

impl InputPipe {
    /// Starts the task that writes. Call this within a `LocalSet`.
    pub(super) fn open(pipe: OwnedFd) -> io::Result<Self> {
        let pipe = Rc::new(pipe::Sender::from_owned_fd(pipe)?);
        let progress = Rc::default();
        let (queue, lines) = mpsc::channel(QUEUE_MAX);
        let writer = tokio::task::spawn_local(write(Rc::clone(&pipe), lines, Rc::clone(&progress)));
        Ok(Self { pipe: RefCell::new(Some(pipe)), queue, writer, progress })
    }

    /// A sender for other tasks.
    pub(crate) fn sender(&self) -> mpsc::Sender<Line> {
        self.queue.clone()
    }

    /// Queues a line; `false` if that failed, so the line is never sent.
    #[must_use]
    pub(super) fn send(&self, bytes: Vec<u8>) -> bool {
        self.queue.try_send(bytes.into()).is_ok()
    }

    /// Queues a client's request, like [`Self::send`].
    #[must_use]
    pub(crate) fn send_request(&self, client: u32, msg_id: u64, bytes: Vec<u8>) -> bool {
        self.progress.borrow_mut().requests.insert(client, Request { msg_id, offset: None });
        self.queue.try_send(Line { bytes, request: Some((client, msg_id)) }).is_ok()
    }

    /// Ends the node's input.
    pub(super) fn close(&self) {
        self.writer.abort();
        self.pipe.take();
    }

    /// The client and `msg_id` of each request of which no byte was read, or ever will be.
    pub(crate) fn unread_requests(&self) -> Vec<(u32, u64)> {
        let pipe = self.pipe.borrow();
        // As long as any process has the pipe open, it may still read the rest.
        let Some(pipe) = pipe.as_deref().filter(|pipe| has_no_reader(pipe)) else { return Vec::new() };
        // The node has read all that was written, less the bytes that still wait in the pipe.
        let progress = self.progress.borrow();
        let Some(bytes_read) = progress.written.checked_sub(waiting(pipe.as_fd())) else { return Vec::new() };
        let unread =
            progress.requests.iter().filter(|(_, request)| request.offset.is_none_or(|offset| offset >= bytes_read));
        unread.map(|(client, request)| (*client, request.msg_id)).collect()
    }
}

impl Progress {
    /// Joins the lines that are written next, and notes where their requests begin.
    fn concatenate(&mut self, lines: impl Iterator<Item = Line>) -> Vec<u8> {
        let mut bytes = Vec::new();
        for line in lines {
            if let Some((client, msg_id)) = line.request
                && let Some(request) = self.requests.get_mut(&client).filter(|request| request.msg_id == msg_id)
            {
                request.offset = Some(self.written + bytes.len() as u64);
            }
            bytes.extend_from_slice(&line.bytes);
        }
        bytes
    }
}

/// Whether the reading end is closed, which poll(2) reports as an error on the writing end.
fn has_no_reader(pipe: &pipe::Sender) -> bool {
    let mut watched = [PollFd::new(pipe.as_fd(), PollFlags::empty())];
    poll(&mut watched, PollTimeout::ZERO).is_ok()
        && watched[0].revents().is_some_and(|events| events.contains(PollFlags::POLLERR))
}

/// Writes the queued lines, many at once, until the queue or the pipe is closed.
async fn write(pipe: Rc<pipe::Sender>, mut queue: mpsc::Receiver<Line>, progress: Rc<RefCell<Progress>>) {
    let mut lines = Vec::new();
    while queue.recv_many(&mut lines, BATCH_MAX).await > 0 {
        let bytes = progress.borrow_mut().concatenate(lines.drain(..));
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            match pipe.writable().await.and_then(|()| pipe.try_write(rest)) {
                Ok(count) => {
                    progress.borrow_mut().written += count as u64;
                    rest = &rest[count..];
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncReadExt as _;
    use tokio::net::unix::pipe;
    use tokio::task::LocalSet;

    use super::InputPipe;

    /// The unread requests after a reader has taken this many bytes. The second request is larger than the pipe.
    async fn unread_after(bytes: usize) -> Vec<(u32, u64)> {
        let (writer, mut reader) = pipe::pipe().unwrap();
        let input = InputPipe::open(writer.into_blocking_fd().unwrap()).unwrap();
        assert!(input.send(vec![0; 5]));
        for (client, size) in [(1, 10), (2, 2 << 20), (3, 10)] {
            assert!(input.send_request(client, 7, vec![0; size]));
        }
        reader.read_exact(&mut vec![0; bytes]).await.unwrap();
        assert!(input.send_request(4, 8, vec![0; 10]));
        assert_eq!(input.unread_requests(), [], "the reader may still take them");
        drop(reader);
        // A child that another test has just forked holds the pipe until it calls exec.
        for _ in 0..1_000 {
            if input.unread_requests().is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        input.unread_requests()
    }

    #[test]
    fn a_request_is_unread_only_if_no_byte_of_it_can_have_been_read() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let all = [(1, 7), (2, 7), (3, 7), (4, 8)];
        for (bytes, bytes_read) in [(5, 0), (6, 1), (15, 1), (16, 2), (15 + (2 << 20), 2), (16 + (2 << 20), 3)] {
            assert_eq!(LocalSet::new().block_on(&runtime, unread_after(bytes)), all[bytes_read..], "{bytes} bytes");
        }
    }
}
