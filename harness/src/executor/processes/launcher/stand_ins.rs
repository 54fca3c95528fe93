//! The controller's end of the connections to a launcher's stand-ins.
//!
//! A stand-in sends a [`Request`] as a line of JSON, to get a node or to pass on a signal. A [`Reply`] tells it where
//! its server's logs are, or how the server has ended.

use std::io::{self, Write as _};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self, SocketAddr};

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::testbed::launcher::{Reply, Request, SOCKET};
use crate::testbed::machines::Namespace;
use crate::testbed::machines::control::line;

pub(super) enum StandInEvent {
    Request(Request),
    Closed,
}

/// The connections to the stand-ins, numbered in the order in which they connect. Dropping this closes them all.
pub(super) struct StandIns {
    listener: UnixListener,
    /// The connection to each stand-in, for replies.
    writers: Vec<net::UnixStream>,
    /// The tasks that read the requests, and pass them to `events`.
    readers: JoinSet<()>,
    sender: mpsc::UnboundedSender<(usize, StandInEvent)>,
    events: mpsc::UnboundedReceiver<(usize, StandInEvent)>,
}

impl StandIns {
    /// Listens in the network of the launcher's machine. Call this within a `LocalSet`.
    pub(super) fn listen(namespace: &Namespace) -> io::Result<Self> {
        let listener = namespace.within(|| net::UnixListener::bind_addr(&SocketAddr::from_abstract_name(SOCKET)?))?;
        listener.set_nonblocking(true)?;
        let (sender, events) = mpsc::unbounded_channel();
        let listener = UnixListener::from_std(listener)?;
        Ok(Self { listener, writers: Vec::new(), readers: JoinSet::new(), sender, events })
    }

    /// Accepts connections until some stand-in has an event. Returns it with the stand-in's number.
    pub(super) async fn next(&mut self) -> (usize, StandInEvent) {
        loop {
            tokio::select! {
                Some(event) = self.events.recv() => return event,
                // A stand-in that can't be served never gets a node, which the launch then reports.
                Ok((stream, _)) = self.listener.accept() => drop(self.add(stream)),
            }
        }
    }

    pub(super) fn reply(&mut self, stand_in: usize, reply: &Reply) {
        // The launcher may have killed the stand-in.
        let _ = self.writers[stand_in].write_all(&line(reply));
    }

    fn add(&mut self, stream: UnixStream) -> io::Result<()> {
        let writer = stream.into_std()?;
        let mut lines = BufReader::new(UnixStream::from_std(writer.try_clone()?)?).lines();
        let stand_in = self.writers.len();
        self.writers.push(writer);

        let sender = self.sender.clone();
        self.readers.spawn_local(async move {
            while let Ok(Some(line)) = lines.next_line().await
                && let Ok(request) = serde_json::from_str(&line)
            {
                let _ = sender.send((stand_in, StandInEvent::Request(request)));
            }
            let _ = sender.send((stand_in, StandInEvent::Closed));
        });
        Ok(())
    }
}
