//! Accepts the proxy's connections, and runs the task that moves each one's frames.
//!
//! For each connection that the sender opens on a link, the proxy dials the receiver. The [`Inlet`] is the sender's
//! socket. The [`Outlet`] is the receiver's, with a queue of waiting frames. The [`Notifier`] wakes the task when the
//! link's faults change.
//!
//! The task is a single hand-written future. Whenever it wakes, it writes the frames that are due, reads new ones, and
//! sleeps again. So a frame needs no task, channel or system call of its own.
//!
//! With HTTP, responses return on the same two sockets, under the faults of the opposite link. Each direction is then
//! a [`Connection`] of its own; if one breaks, so does the other.

use std::future::poll_fn;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, Sleep};

use super::half_open::discard_until_break;
use super::inlet::Inlet;
use super::link::ProxyLink;
use super::notifier::BreakCause;
use super::outlet::Outlet;
use super::registration::Registration;

/// The number of reads before other connections get their turn.
const READS_PER_POLL: usize = 16;
/// The pause after a failed accept, which is usually due to a lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(5);

/// Accepts the connections of a link until the run ends. Ending this task ends them.
pub(super) async fn accept(link: Rc<ProxyLink>, listener: TcpListener) {
    let mut connections = JoinSet::new();
    loop {
        let network = &link.network;
        // A link that has used up its share of file descriptors leaves new connections in the listener's backlog.
        let has_room = network.connection_limit.allows_another(connections.len());

        tokio::select! {
            accepted = listener.accept(), if has_room => match accepted {
                Ok((stream, _)) => {
                    network.connection_limit.acquire();
                    // That task limits its own turns; tokio's limit would look like a receiver that does not read.
                    connections.spawn_local(tokio::task::unconstrained(carry(Rc::clone(&link), stream)));
                }
                Err(_) => {
                    link.count(|tally| tally.accept_errors += 1);
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            // Look again soon, since connections on other links may have ended.
            () = tokio::time::sleep(ACCEPT_PAUSE), if !has_room => {}
            Some(ended) = connections.join_next() => {
                network.connection_limit.release();
                if ended.is_err_and(|error: JoinError| error.is_panic()) {
                    network.panicked.set(true);
                }
            }
        }
    }
}

/// Dials the receiver for an accepted connection, and carries its frames until it ends.
async fn carry(link: Rc<ProxyLink>, stream: TcpStream) {
    link.count(|tally| tally.connections += 1);
    let registration = Registration::new(link);

    // Dialling waits until the receiver's address is known, and a fault may break the connection meanwhile.
    let dialled = tokio::select! {
        biased;
        cause = registration.notifier.wait_for_break() => Err(cause),
        // A refused connection is mirrored as a reset.
        dialled = registration.link.target.dial() => dialled.map_err(|_| BreakCause::Down),
    };

    let framing = registration.link.network.framing;
    // The reverse link is set only for HTTP.
    let reverse_link = registration.link.reverse.get().and_then(Weak::upgrade);
    match (dialled, reverse_link) {
        (Err(cause), _) => close_sender(registration, Inlet::new(stream, framing), cause).await,
        (Ok(dialled), None) => {
            Connection::new(registration, Inlet::new(stream, framing), Outlet::new(dialled)).run().await;
        }
        (Ok(dialled), Some(reverse_link)) => match (duplicate(&stream), duplicate(&dialled)) {
            (Ok(to_sender), Ok(from_receiver)) => {
                let reverse = Registration::new(reverse_link);
                registration.notifier.pair(&reverse.notifier);

                let requests = Connection::new(registration, Inlet::new(stream, framing), Outlet::one_way(dialled));
                let responses =
                    Connection::new(reverse, Inlet::new(from_receiver, framing), Outlet::one_way(to_sender));
                tokio::join!(requests.run(), responses.run());
            }
            // Out of descriptors.
            _ => close_sender(registration, Inlet::new(stream, framing), BreakCause::Down).await,
        },
    }
}

/// Opens a second handle of a socket, for the opposite direction.
fn duplicate(stream: &TcpStream) -> std::io::Result<TcpStream> {
    let descriptor = stream.as_fd().try_clone_to_owned()?;
    TcpStream::from_std(descriptor.into())
}

/// Resets the sender's socket, once there is no connection to the receiver. A half-open fault hides the break: the
/// reset comes only when the fault ends, unless the sender has closed its socket by then.
async fn close_sender(registration: Registration, mut inlet: Inlet, cause: BreakCause) {
    let cause = match cause {
        BreakCause::HalfOpen(_) => discard_until_break(&registration, &mut inlet).await,
        cause => Some(cause),
    };
    if let Some(cause) = cause {
        inlet.reset(&registration.link, cause);
    }
    registration.link.call_watchers();
}

/// One direction of an established connection.
struct Connection {
    registration: Registration,
    inlet: Inlet,
    outlet: Outlet,
    timer: Timer,
    /// Whether reading has paused because the outlet's queue is full.
    has_back_pressure: bool,
}

impl Connection {
    fn new(registration: Registration, inlet: Inlet, outlet: Outlet) -> Self {
        Self { registration, inlet, outlet, timer: Timer::default(), has_back_pressure: false }
    }

    /// Moves frames until both sides have closed, or the connection breaks.
    async fn run(mut self) {
        let ended = poll_fn(|cx| {
            let polled = self.poll_once(cx);
            // Callbacks that waited for a frame may begin a fault, so they run here, where nothing is borrowed.
            self.registration.link.call_watchers();
            polled
        });

        if let Err(cause) = ended.await {
            self.registration.notifier.break_other_direction();
            // Reset the outlet first, so that the losses are recorded in order: its frames precede the unread ones.
            self.outlet.reset(&self.registration.link, cause);
            close_sender(self.registration, self.inlet, cause).await;
        }
    }

    /// Does all the work that is possible without blocking. Ready once the connection has closed or must break.
    fn poll_once(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BreakCause>> {
        self.registration.notifier.listen(cx);
        self.apply_fault_changes()?;
        self.outlet.flush(cx, &self.registration.link)?;

        let mut reads = 0;
        while self.may_read() && self.read(cx)?.is_ready() {
            self.outlet.flush(cx, &self.registration.link)?;
            reads += 1;
            if reads == READS_PER_POLL {
                cx.waker().wake_by_ref();
                break;
            }
        }

        self.poll_ends(cx)?;
        self.timer.set(cx, &self.registration.link, self.outlet.next_due_ns());
        if self.outlet.is_closed() { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    /// If the link's faults have changed, releases the frames of those that ended. Fails if the connection must break.
    fn apply_fault_changes(&mut self) -> Result<(), BreakCause> {
        if !self.registration.notifier.take_notification() {
            return Ok(());
        }
        self.outlet.reconsider(&self.registration.link);
        self.registration.notifier.cause().map_or(Ok(()), Err)
    }

    /// Whether to continue reading; also counts each pause. Frames that will be lost take no room, so reading goes on
    /// while the link drops everything. Otherwise a full queue would protect unread frames from a partition.
    fn may_read(&mut self) -> bool {
        let link = &self.registration.link;
        let has_room = self.outlet.has_room(link) || link.loses_all();
        if !has_room && !self.has_back_pressure {
            link.count(|tally| tally.back_pressure += 1);
        }
        self.has_back_pressure = !has_room;
        has_room && !self.inlet.has_ended()
    }

    /// Reads once, and hands the completed frames to the outlet. Pending if there is no data.
    fn read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BreakCause>> {
        let link = &*self.registration.link;
        let mut scratch = link.network.scratch.borrow_mut();
        let count = ready!(self.inlet.poll_read(cx, link, &mut scratch));

        // Every batch reaches the outlet, even after an error, so that no frame goes uncounted. The first error wins.
        let mut forwarded = Ok(());
        let split = self.inlet.feed(link, &scratch[..count], |batch| {
            forwarded = forwarded.and(self.outlet.forward(cx, link, batch));
        });
        Poll::Ready(forwarded.and(split))
    }

    /// Forwards each side's EOF to the other side.
    fn poll_ends(&mut self, cx: &mut Context<'_>) -> Result<(), BreakCause> {
        if self.inlet.has_ended() {
            self.outlet.shut_when_empty(cx);
        }
        if !self.outlet.has_ended()
            && let Poll::Ready(ended) = self.outlet.poll_end(cx, &self.registration.link)
        {
            ended?;
            self.inlet.close_backward(cx);
        }
        Ok(())
    }
}

/// The only timer of a connection, for the first frame in its queue.
#[derive(Default)]
struct Timer {
    sleep: Option<Pin<Box<Sleep>>>,
    /// The time for which `sleep` is set, in ns.
    due_ns: u64,
}

impl Timer {
    /// Wakes the task at this time, in ns; `None` for never.
    fn set(&mut self, cx: &mut Context<'_>, link: &ProxyLink, due_ns: Option<u64>) {
        let Some(due_ns) = due_ns else { return };
        let at: Instant = link.network.clock.at_ns(due_ns);
        let sleep = self.sleep.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(at)));
        if self.due_ns != due_ns {
            sleep.as_mut().reset(at);
            self.due_ns = due_ns;
        }

        if sleep.as_mut().poll(cx).is_ready() {
            // It became due after the flush, so flush again.
            cx.waker().wake_by_ref();
        }
    }
}
