//! Handles the clock's intercepted calls. It attaches to the calling thread, changes it at its next stop, and detaches.
//!
//! | the call | at the stop |
//! | --- | --- |
//! | starts a program | the program is made to run the loader first, which maps the clock's file |
//! | is the loader's last | the vDSO's symbols are pointed at the code in that file |
//! | uses the wall clock without the vDSO | the thread is made to run that code in place of the call |

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace::{self, Options};
use nix::unistd::Pid;

use super::calls::{self, Purpose, Redirection};
use super::raw::{self, BASE};
use super::tracee::{PLACEHOLDER, Tracee};
use crate::host::containment::soft_limit;
use crate::host::terminal::note;
use crate::testbed::clock::TRUE_CLOCK;
use crate::testbed::clock::layout::{self, ACTIVE, UNREACHED};
use crate::testbed::seccomp::{Call, Listener, Rule};

/// The longest time for which an `exec` holds up other calls.
const EXEC_TIMEOUT: Duration = Duration::from_secs(1);

/// Gives a machine's clock to its programs.
pub(crate) struct Tracer {
    file: File,
    /// The threads that are about to stop.
    attached: BTreeMap<Pid, PendingAction>,
    has_warned: bool,
}

/// What to do when an attached thread stops.
#[derive(Clone, Copy, Debug)]
enum PendingAction {
    /// The thread called `exec` at this time. The new program has to run the loader first.
    Exec(Instant),
    /// The loader has mapped the clock's file. The vDSO at this address has to be patched.
    FinishLoader { call: Call, vdso: u64 },
    /// The thread has to run a routine of the clock's file instead of this call.
    Redirect { call: Call, to: Redirection },
    /// The thread was killed during its stop, and only has to be reaped.
    Reap,
}

impl Tracer {
    /// Creates the tracer for the clock with this file. This fails only on other processors.
    pub(crate) fn new(file: File) -> io::Result<Self> {
        Ok(Self { file, attached: BTreeMap::new(), has_warned: false })
    }

    /// The calls to intercept.
    pub(crate) fn rules(&self) -> Vec<Rule> {
        calls::rules()
    }

    /// Whether the tracer can take another call. Attaching to a process waits for its `exec`, which waits until this
    /// process has reaped the other threads that it is attached to: that would be a deadlock.
    pub(crate) fn is_ready(&self) -> bool {
        let is_exec =
            |action: &PendingAction| matches!(action, PendingAction::Exec(begun) if begun.elapsed() < EXEC_TIMEOUT);
        self.attached.len() < 2 || !self.attached.values().any(is_exec)
    }

    /// Handles an intercepted call.
    pub(crate) fn handle(&mut self, listener: &Listener, call: Call) {
        match calls::purpose(&call) {
            // A special resource limit marks the programs that keep the true clock.
            Some(Purpose::Exec) if soft_limit(call.thread, TRUE_CLOCK.0) != Some(TRUE_CLOCK.1) => {
                let attached = self.attach(call.thread, PendingAction::Exec(Instant::now()));
                let was_waiting = listener.proceed(&call);
                // If the call fails, only this stops the thread. Otherwise the thread may have another number by now.
                let _ = ptrace::interrupt(call.thread);
                if was_waiting && let Err(why) = attached {
                    self.record_unreached(&why);
                }
            }
            Some(Purpose::Open) => listener.answer_with_file(&call, self.file.as_fd()),
            Some(Purpose::Loaded { vdso, mapped: BASE }) => {
                let stopping = self.stop_after(listener, &call, PendingAction::FinishLoader { call, vdso });
                stopping.unwrap_or_else(|why| self.record_unreached(&why));
            }
            // The loader's `mmap` has failed, so `mapped` is a negated error number.
            Some(Purpose::Loaded { mapped, .. }) => {
                let error = Errno::from_raw(mapped.wrapping_neg() as i32);
                self.record_unreached(&io::Error::other(format!("it can't map the clock ({error})")));
                listener.proceed(&call);
            }
            Some(Purpose::Clock(to)) if self.needs_redirection(to) && Tracee(call.thread).has_clock() => {
                // A debugger may have the thread. Then this one call uses the true clock.
                let _ = self.stop_after(listener, &call, PendingAction::Redirect { call, to });
            }
            _ => _ = listener.proceed(&call),
        }
    }

    /// Handles what `waitpid` reports of a thread.
    pub(crate) fn changed(&mut self, thread: Pid, status: ExitStatus) {
        let action = self.attached.remove(&thread);
        let Some(signal) = status.stopped_signal() else { return };
        // waitpid(2) reports a ptrace event in the third byte of the status.
        let event = status.into_raw() >> 16;
        let result = match action {
            _ if event == libc::PTRACE_EVENT_EXEC => {
                // Whichever thread made the call now has the number of its process.
                let former = ptrace::getevent(thread).map_or(thread, |former| Pid::from_raw(former as i32));
                self.attached.remove(&former);
                Tracee(thread).start_loader()
            }
            Some(PendingAction::FinishLoader { call, vdso }) => Tracee(thread).finish_loader(&call, vdso),
            Some(PendingAction::Redirect { call, to }) => {
                Tracee(thread).redirect(&call, to);
                Ok(())
            }
            Some(PendingAction::Exec(_) | PendingAction::Reap) | None => Ok(()),
        };

        // Without an event, a signal stopped the thread, and still has to be delivered.
        match raw::detach(thread, if event == 0 { signal } else { 0 }) {
            Ok(()) => result.unwrap_or_else(|why| self.record_unreached(&why)),
            Err(_) => _ = self.attached.insert(thread, PendingAction::Reap),
        }
    }

    /// Whether the kernel could get this call wrong. A fault may begin during a wait.
    fn needs_redirection(&self, call: Redirection) -> bool {
        call.routine == raw::WAIT || layout::read(&self.file, ACTIVE).is_ok_and(|active| active != 0)
    }

    /// Ends a call so that its thread stops before it runs again. If that fails, the kernel carries the call out.
    fn stop_after(&mut self, listener: &Listener, call: &Call, action: PendingAction) -> io::Result<()> {
        let stopping = self.attach(call.thread, action).and_then(|()| Ok(ptrace::interrupt(call.thread)?));
        match stopping {
            Ok(()) => listener.answer(call, Err(PLACEHOLDER)),
            Err(why) if listener.proceed(call) => return Err(why),
            Err(_) => {}
        }
        Ok(())
    }

    fn attach(&mut self, thread: Pid, action: PendingAction) -> io::Result<()> {
        // After a failed `exec`, a thread may get to its next call before it stops.
        if let Err(error) = ptrace::seize(thread, Options::PTRACE_O_TRACEEXEC)
            && !self.attached.contains_key(&thread)
        {
            return Err(io::Error::other(format!("ptrace is forbidden, or a debugger is attached ({error})")));
        }
        self.attached.insert(thread, action);
        Ok(())
    }

    /// Counts a program that goes on with the true clock, for the evidence.
    fn record_unreached(&mut self, why: &io::Error) {
        // The controller has made the file, in memory and large enough.
        let _ = layout::read(&self.file, UNREACHED)
            .and_then(|count| layout::write(&self.file, UNREACHED, count.saturating_add(1)));
        if !self.has_warned {
            self.has_warned = true;
            note(&format!("warning: a program still sees the real clock, because {why}"));
        }
    }
}
