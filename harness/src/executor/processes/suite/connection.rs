//! The controller's end of the connections to a suite's tracer, for one execution.
//!
//! The tracer runs the suite, and intercepts the starts of its servers. It opens two connections: one for lines of JSON
//! in both directions, and one over which it passes file descriptors.

use std::cell::OnceCell;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self, SocketAddr};
use std::rc::Rc;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc::Sender;
use tokio::task::JoinSet;

use crate::executor::processes::events::ControllerEvent;
use crate::testbed::disk::mount::receive;
use crate::testbed::launcher::suite::Message;
use crate::testbed::machines::MachineNetwork;
use crate::testbed::machines::control::line;

/// The connection to the tracer. Dropping it ends the tracer, and so the suite.
pub(super) struct Connection {
    /// The id of the suite's execution.
    pub execution: u32,
    /// The stream for lines and the one for descriptors, once the tracer has connected.
    streams: Rc<OnceCell<[net::UnixStream; 2]>>,
    _reader: JoinSet<io::Result<()>>,
}

impl Connection {
    /// The name of the abstract socket.
    pub(super) fn name(execution: u32) -> String {
        format!("temblor-suite-{execution}")
    }

    /// Listens on the suite's node. Call this within a `LocalSet`.
    pub(super) fn listen(
        network: &MachineNetwork,
        node: usize,
        execution: u32,
        events: Sender<ControllerEvent>,
    ) -> io::Result<Self> {
        let address = SocketAddr::from_abstract_name(Self::name(execution))?;
        let listener = network.within(node, || net::UnixListener::bind_addr(&address))?;
        listener.set_nonblocking(true)?;
        let listener = UnixListener::from_std(listener)?;

        let streams = Rc::new(OnceCell::new());
        let connected = Rc::clone(&streams);
        let mut reader = JoinSet::new();
        reader.spawn_local(async move {
            let for_lines = listener.accept().await?.0.into_std()?;
            let for_descriptors = listener.accept().await?.0.into_std()?;
            let mut lines = BufReader::new(UnixStream::from_std(for_lines.try_clone()?)?).lines();
            connected.get_or_init(|| [for_lines, for_descriptors]);
            while let Some(line) = lines.next_line().await? {
                let report = Box::new(serde_json::from_str(&line)?);
                // There is no receiver after the end of the run.
                let _ = events.send(ControllerEvent::Suite { execution, report }).await;
            }
            Ok(())
        });
        Ok(Self { execution, streams, _reader: reader })
    }

    /// Writes a reply or an order to the tracer, if it has connected.
    pub(super) fn send(&self, message: &Message) {
        let Some([stream, _]) = self.streams.get() else { return };
        let mut stream = stream;
        let line = line(message);
        let mut rest = &line[..];
        while !rest.is_empty() {
            match stream.write(rest) {
                Ok(count) => rest = &rest[count..],
                // Only a reply can be that long, and the tracer is reading it.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => std::thread::yield_now(),
                // The execution has ended.
                Err(_) => return,
            }
        }
    }

    /// The next descriptor that the tracer has sent before its report.
    pub(crate) fn descriptor(&self) -> io::Result<OwnedFd> {
        self.streams
            .get()
            .and_then(|[_, stream]| receive(stream))
            .ok_or_else(|| io::Error::other("a descriptor is missing"))
    }
}
