//! Lets a change of faults reach a connection of the proxy, without waiting for the connection's task.
//!
//! Whoever begins or ends a fault changes the shared state and notifies each affected connection, whose task reads the
//! state when it next runs. By then the fault may be over, so the notifier itself remembers what must not be missed:
//! that the connection must break, or is half open.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};

/// Why a connection breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BreakCause {
    /// This fault resets connections.
    Fault(u32),
    /// This fault has closed the connection to the receiver, but the sender must not notice.
    HalfOpen(u32),
    /// The receiver is down, refuses connections, or has closed its end.
    Down,
    /// The sender wrote a line that is too long.
    Oversized,
}

/// A connection's notifier.
#[derive(Debug, Default)]
pub(super) struct Notifier {
    waker: RefCell<Option<Waker>>,
    is_notified: Cell<bool>,
    /// Why both sockets of the connection must be reset, if they must.
    break_cause: Cell<Option<BreakCause>>,
    /// The fault that closes only the receiver's socket, if any.
    half_open: Cell<Option<u32>>,
    /// The notifier of the other direction, if one connection carries both. If one breaks, so does the other.
    other: RefCell<Weak<Notifier>>,
}

impl Notifier {
    /// Wakes the connection's task, so that it looks at the faults again.
    pub(crate) fn notify(&self) {
        self.is_notified.set(true);
        if let Some(waker) = &*self.waker.borrow() {
            waker.wake_by_ref();
        }
    }

    /// Asks the connection to break, in both directions if it has two. The first cause counts.
    pub(crate) fn request_break(&self, cause: BreakCause) {
        self.break_cause.set(self.break_cause.get().or(Some(cause)));
        self.notify();

        // Taking the reference keeps the two directions from calling each other forever.
        let other = std::mem::take(&mut *self.other.borrow_mut());
        if let Some(other) = other.upgrade() {
            other.request_break(BreakCause::Down);
        }
    }

    /// Connects the two directions of one connection.
    pub(crate) fn pair(self: &Rc<Self>, other: &Rc<Self>) {
        *self.other.borrow_mut() = Rc::downgrade(other);
        *other.other.borrow_mut() = Rc::downgrade(self);
    }

    /// Asks the other direction of the connection to break, if there is one.
    pub(crate) fn break_other_direction(&self) {
        let other = self.other.borrow().upgrade();
        if let Some(other) = other {
            other.request_break(BreakCause::Down);
        }
    }

    /// Leaves the connection half open because of this fault; the first one counts.
    pub(crate) fn set_half_open(&self, fault: u32) {
        self.half_open.set(self.half_open.get().or(Some(fault)));
        self.notify();
    }

    /// The fault that left the connection half open, if any.
    pub(super) fn half_open(&self) -> Option<u32> {
        self.half_open.get()
    }

    /// Wakes the current task at the next notification.
    pub(super) fn listen(&self, cx: &Context<'_>) {
        let mut waker = self.waker.borrow_mut();
        if !waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            *waker = Some(cx.waker().clone());
        }
    }

    /// Whether there was a notification since the last call.
    pub(crate) fn take_notification(&self) -> bool {
        self.is_notified.replace(false)
    }

    /// Why the connection must break, if it must.
    pub(crate) fn break_cause(&self) -> Option<BreakCause> {
        self.break_cause.get()
    }

    /// Why the receiver's socket must close, if it must: the connection breaks, or else it is half open.
    pub(super) fn cause(&self) -> Option<BreakCause> {
        self.break_cause.get().or(self.half_open.get().map(BreakCause::HalfOpen))
    }

    /// Waits until the receiver's socket must close, and returns why.
    pub(crate) async fn wait_for_break(&self) -> BreakCause {
        poll_fn(|cx| {
            self.listen(cx);
            self.cause().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
