//! A connection: one task that moves frames from the sender's connection to another one to the receiver.
//!
//! The task is a single hand-written future. Whenever something wakes it (bytes, room, a timer, the notifier), it writes frames
//! that are due, reads new ones, and sleeps again. So a frame needs no task, channel or system call of its own. A sender may
//! open several connections; each has its own queue and its own order.
//!
//! With HTTP, a connection carries requests in one direction and responses in the other, each under the faults of its own link.
//! In this file, these are two connections on the same two sockets; if one breaks, so does the other.

use std::future::poll_fn;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, Sleep};

use super::half_open::drift;
use super::inlet::Inlet;
use super::link::ProxyLink;
use super::notifier::{BreakCause, Notifier};
use super::outlet::Outlet;

/// The number of reads before other connections get their turn.
const TURN_READS: usize = 16;
/// The pause after a failed accept, which is usually due to a lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(5);

/// Accepts the connections of a link until the run ends. Ending this task ends them.
pub async fn accept(link: Rc<ProxyLink>, listener: TcpListener) {
    let mut connections = JoinSet::new();
    loop {
        let (network, has_room) = (&link.network, link.network.room.has_more(connections.len()));
        tokio::select! {
            accepted = listener.accept(), if has_room => match accepted {
                Ok((stream, _)) => {
                    network.room.take();
                    // This task limits its own turns; tokio's limit would look like a receiver that does not read.
                    connections.spawn_local(tokio::task::unconstrained(carry(Rc::clone(&link), stream)));
                }
                Err(_) => {
                    link.count(|tally| tally.accept_errors += 1);
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            // Other connections may have ended.
            () = tokio::time::sleep(ACCEPT_PAUSE), if !has_room => {}
            Some(ended) = connections.join_next() => {
                network.room.give_back();
                if ended.is_err_and(|error: JoinError| error.is_panic()) {
                    network.panicked.set(true);
                }
            }
        }
    }
}

/// Carries frames from one accepted connection until it ends.
async fn carry(link: Rc<ProxyLink>, stream: TcpStream) {
    link.count(|tally| tally.connections += 1);
    let place = Place { notifier: link.enter(), link };
    let dialled = tokio::select! {
        biased;
        cause = place.notifier.doomed() => Err(cause),
        // A refused connection is mirrored as a reset.
        dialled = place.link.target.dial() => dialled.map_err(|_| BreakCause::Down),
    };
    let framing = place.link.network.framing;
    match (dialled, place.link.back.get().and_then(Weak::upgrade)) {
        (Err(cause), _) => end(place, Inlet::new(stream, framing), cause).await,
        (Ok(dialled), None) => {
            Connection::new(place, Inlet::new(stream, framing), Outlet::new(dialled)).run().await;
        }
        (Ok(dialled), Some(back)) => match (twin(&stream), twin(&dialled)) {
            (Ok(returning), Ok(answering)) => {
                let back = Place { notifier: back.enter(), link: back };
                place.notifier.pair(&back.notifier);
                let forth = Connection::new(place, Inlet::new(stream, framing), Outlet::one_way(dialled));
                let back = Connection::new(back, Inlet::new(answering, framing), Outlet::one_way(returning));
                tokio::join!(forth.run(), back.run());
            }
            // Out of descriptors.
            _ => end(place, Inlet::new(stream, framing), BreakCause::Down).await,
        },
    }
}

/// A second handle of a socket, for the direction back.
fn twin(stream: &TcpStream) -> std::io::Result<TcpStream> {
    let twin = std::net::TcpStream::from(stream.as_fd().try_clone_to_owned()?);
    TcpStream::from_std(twin)
}

/// Handles a sender's connection without a connection to the receiver.
async fn end(place: Place, mut inlet: Inlet, cause: BreakCause) {
    let cause = match cause {
        BreakCause::HalfOpen(_) => drift(&place, &mut inlet).await,
        cause => Some(cause),
    };
    if let Some(cause) = cause {
        inlet.reset(&place.link, cause);
    }
    place.link.call_watchers();
}

/// A connection's place on its link, released when it ends for any reason.
pub(super) struct Place {
    pub link: Rc<ProxyLink>,
    pub notifier: Rc<Notifier>,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.link.leave(&self.notifier);
    }
}

struct Connection {
    place: Place,
    inlet: Inlet,
    outlet: Outlet,
    timer: Timer,
    /// Whether the sender must wait.
    is_pressed: bool,
}

impl Connection {
    fn new(place: Place, inlet: Inlet, outlet: Outlet) -> Self {
        Self { place, inlet, outlet, timer: Timer::default(), is_pressed: false }
    }

    async fn run(mut self) {
        let ended = poll_fn(|cx| {
            let polled = self.turn(cx);
            self.place.link.call_watchers();
            polled
        });
        if let Err(cause) = ended.await {
            self.place.notifier.doom_other();
            // Waiting frames came before those that have not been read yet.
            self.outlet.reset(&self.place.link, cause);
            end(self.place, self.inlet, cause).await;
        }
    }

    /// Does everything that is possible now.
    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BreakCause>> {
        self.place.notifier.listen(cx);
        self.heed()?;
        self.outlet.flush(cx, &self.place.link)?;
        let mut reads = 0;
        while self.may_read() && self.read(cx)?.is_ready() {
            self.outlet.flush(cx, &self.place.link)?;
            reads += 1;
            if reads == TURN_READS {
                cx.waker().wake_by_ref();
                break;
            }
        }
        self.poll_ends(cx)?;
        self.timer.set(cx, &self.place.link, self.outlet.next_due_ns());
        if self.outlet.is_over() { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    /// Applies changes from control.
    fn heed(&mut self) -> Result<(), BreakCause> {
        if !self.place.notifier.take_notification() {
            return Ok(());
        }
        self.outlet.reconsider(&self.place.link);
        self.place.notifier.cause().map_or(Ok(()), Err)
    }

    /// Whether to continue reading. Frames that will be lost take no room, so a full queue does not protect frames from a
    /// partition.
    fn may_read(&mut self) -> bool {
        let link = &self.place.link;
        let may = self.outlet.has_room(link) || link.loses_all();
        if !may && !self.is_pressed {
            link.count(|tally| tally.back_pressure += 1);
        }
        self.is_pressed = !may;
        may && !self.inlet.has_ended()
    }

    /// Reads once; pending if there is no data.
    fn read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BreakCause>> {
        let (link, outlet) = (&*self.place.link, &mut self.outlet);
        let mut scratch = link.network.scratch.borrow_mut();
        let count = ready!(self.inlet.poll_read(cx, link, &mut scratch));
        let mut taken = Ok(());
        let fed = self.inlet.feed(link, &scratch[..count], |run| {
            taken = taken.and(outlet.take(cx, link, run));
        });
        Poll::Ready(taken.and(fed))
    }

    /// Forwards the end of each side to the other.
    fn poll_ends(&mut self, cx: &mut Context<'_>) -> Result<(), BreakCause> {
        if self.inlet.has_ended() {
            self.outlet.shut_when_empty(cx);
        }
        if !self.outlet.has_ended()
            && let Poll::Ready(ended) = self.outlet.poll_end(cx, &self.place.link)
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
