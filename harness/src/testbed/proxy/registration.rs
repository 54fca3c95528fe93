//! Registers a connection with its link, so that the link's faults reach it.

use std::rc::Rc;

use super::link::ProxyLink;
use super::notifier::Notifier;

/// A connection's entry in its link's list, through which faults reach it. Dropping this removes the entry.
pub(super) struct Registration {
    pub link: Rc<ProxyLink>,
    pub notifier: Rc<Notifier>,
}

impl Registration {
    pub(super) fn new(link: Rc<ProxyLink>) -> Self {
        Self { notifier: link.register(), link }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.link.unregister(&self.notifier);
    }
}
