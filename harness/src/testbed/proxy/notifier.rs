//! The notifier: control uses it to reach a connection without waiting for it.
//!
//! Control changes the state of a link and notifies it; the connection's task reads the state when it runs next. The notifier itself
//! keeps the one thing that must not be lost if more changes follow: that the connection must break.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};

/// Why a connection breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BreakCause {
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
pub struct Notifier {
    waker: RefCell<Option<Waker>>,
    is_notified: Cell<bool>,
    doom: Cell<Option<BreakCause>>,
    half_open: Cell<Option<u32>>,
    /// The notifier of the other direction, if one connection carries both. If one breaks, so does the other.
    other: RefCell<Weak<Notifier>>,
}

impl Notifier {
    /// Something has changed.
    pub fn notify(&self) {
        self.is_notified.set(true);
        if let Some(waker) = &*self.waker.borrow() {
            waker.wake_by_ref();
        }
    }

    /// Breaks the connection; the first cause counts.
    pub fn doom(&self, cause: BreakCause) {
        self.doom.set(self.doom.get().or(Some(cause)));
        self.notify();
        let other = std::mem::take(&mut *self.other.borrow_mut());
        if let Some(other) = other.upgrade() {
            other.doom(BreakCause::Down);
        }
    }

    /// Connects the two directions of one connection.
    pub fn pair(self: &Rc<Self>, other: &Rc<Self>) {
        *self.other.borrow_mut() = Rc::downgrade(other);
        *other.other.borrow_mut() = Rc::downgrade(self);
    }

    /// The other direction of the connection breaks.
    pub fn doom_other(&self) {
        let other = self.other.borrow().upgrade();
        other.into_iter().for_each(|other| other.doom(BreakCause::Down));
    }

    /// Leaves the connection half open because of this fault; the first one counts.
    pub fn set_half_open(&self, fault: u32) {
        self.half_open.set(self.half_open.get().or(Some(fault)));
        self.notify();
    }

    /// The fault that left it half open, if any.
    pub fn half_open(&self) -> Option<u32> {
        self.half_open.get()
    }

    /// Wakes the current task at the next notification.
    pub fn listen(&self, cx: &Context<'_>) {
        let mut waker = self.waker.borrow_mut();
        if !waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            *waker = Some(cx.waker().clone());
        }
    }

    /// Whether it has rung since the last call.
    pub fn take_notification(&self) -> bool {
        self.is_notified.replace(false)
    }

    /// Why the connection must break, if it must.
    pub fn doom_cause(&self) -> Option<BreakCause> {
        self.doom.get()
    }

    /// Why the connection to the receiver has ended, if it has.
    pub fn cause(&self) -> Option<BreakCause> {
        self.doom.get().or(self.half_open.get().map(BreakCause::HalfOpen))
    }

    /// Waits until the connection to the receiver ends.
    pub async fn doomed(&self) -> BreakCause {
        poll_fn(|cx| {
            self.listen(cx);
            self.cause().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
