//! The clock on processors other than x86-64, where it always fails.

use std::fs::File;
use std::io;
use std::process::ExitStatus;

use nix::unistd::Pid;

use crate::testbed::seccomp::{Call, Listener, Rule};

/// Always fails.
pub(crate) fn code() -> io::Result<&'static [u8]> {
    Err(unsupported())
}

fn unsupported() -> io::Error {
    io::Error::other(format!("they need an x86-64 processor, and this is {}", std::env::consts::ARCH))
}

/// No tracer can exist on this processor.
pub(crate) enum Tracer {}

impl Tracer {
    pub fn new(_: File) -> io::Result<Self> {
        Err(unsupported())
    }

    pub(crate) fn rules(&self) -> Vec<Rule> {
        match *self {}
    }

    pub(crate) fn is_ready(&self) -> bool {
        match *self {}
    }

    pub fn handle(&mut self, _: &Listener, _: Call) {
        match *self {}
    }

    pub fn changed(&mut self, _: Pid, _: ExitStatus) {
        match *self {}
    }
}
