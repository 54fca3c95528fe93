//! Reads and changes a thread of another process. For changes, ptrace must have stopped it.
//!
//! A machine's fake clock is a file with code and data, which each program maps at [`BASE`]. These methods inject the
//! loader that maps it, point the vDSO's time functions at it, and redirect the system calls that bypass the vDSO.

use std::io::{self, IoSliceMut};

use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};
use nix::sys::ptrace::{self, AddressType};
use nix::sys::uio::{RemoteIoVec, process_vm_readv};
use nix::unistd::Pid;

use super::calls::Redirection;
use super::raw::{self, BASE, LOAD, REDIRECTED, SIGNATURE};
use super::vdso::{self, Patch};
use crate::testbed::clock::layout::PAGE;
use crate::testbed::seccomp::Call;

/// The answer to a call after which its thread stops. The thread never sees it.
pub(crate) const PLACEHOLDER: Errno = Errno::ENOSYS;
/// The kernel's own result of a call that the request to stop has interrupted.
const ERESTARTSYS: i64 = 512;
/// In `orig_rax`, keeps the kernel from restarting a call.
const NO_CALL: u64 = u64::MAX;

/// A thread of a traced process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tracee(pub Pid);

impl Tracee {
    /// Whether its process has the clock's file.
    pub(crate) fn has_clock(self) -> bool {
        self.read(BASE, SIGNATURE.len()).is_ok_and(|bytes| bytes == SIGNATURE)
    }

    /// Makes a program that has just been started run the loader first.
    pub(crate) fn start_loader(self) -> io::Result<()> {
        let registers = ptrace::getregs(self.0)?;
        if registers.rsp <= u32::MAX.into() {
            return Err(io::Error::other("it is a 32-bit program"));
        }
        let vdso = self.find_vdso(registers.rsp)?;
        let Patch { loader, clock_gettime, .. } = self.patch_for(vdso)?;

        // Copy the loader into the vDSO. Its first word is a slot for the address of the true `clock_gettime`.
        for (at, word) in (vdso + loader..).step_by(8).zip(words(raw::loader())) {
            self.write_vdso(at, word)?;
        }
        self.write_vdso(vdso + loader, vdso + clock_gettime)?;

        // Jump to the loader, with the entry point of the program in r12 and the vDSO in r13.
        let rip = vdso + loader + LOAD;
        Ok(ptrace::setregs(self.0, user_regs_struct { rip, r12: registers.rip, r13: vdso, ..registers })?)
    }

    /// Points the vDSO's symbols at the code that the loader has mapped, and ends the loader's call.
    pub(crate) fn finish_loader(self, call: &Call, vdso: u64) -> io::Result<()> {
        let Some(registers) = self.registers_in(call) else { return Ok(()) };
        ptrace::setregs(self.0, user_regs_struct { orig_rax: NO_CALL, ..registers })?;
        self.patch_for(vdso)?.symbols.into_iter().try_for_each(|(at, value)| self.write_vdso(vdso + at, value))
    }

    /// Makes the thread run the clock's code in place of a call.
    pub(crate) fn redirect(self, call: &Call, to: Redirection) {
        let Some(registers) = self.registers_in(call) else { return };
        // The entry at `REDIRECTED` gets the call's number and its deadline argument in rax, the return address in rcx,
        // and the routine to run in r11.
        let redirected = user_regs_struct {
            rip: BASE + REDIRECTED,
            rax: registers.orig_rax | ((to.deadline as u64) << 16),
            rcx: registers.rip,
            r11: BASE + to.routine,
            orig_rax: NO_CALL,
            ..registers
        };
        // It fails only if the thread was killed.
        let _ = ptrace::setregs(self.0, redirected);
    }

    /// The thread's registers, if it is at the end of this call. A signal may have taken it elsewhere before it
    /// stopped.
    fn registers_in(self, call: &Call) -> Option<user_regs_struct> {
        let registers = ptrace::getregs(self.0).ok()?;
        let user_regs_struct { orig_rax, rip, rax, rdi, rsi, rdx, r10, r8, r9, .. } = registers;
        let is_same =
            (orig_rax.cast_signed(), rip, [rdi, rsi, rdx, r10, r8, r9]) == (call.number, call.address, call.arguments);
        (is_same && [-(PLACEHOLDER as i64), -ERESTARTSYS].contains(&rax.cast_signed())).then_some(registers)
    }

    /// Reads the vDSO's address from the stack of a new program. That has the count of arguments, two lists that end
    /// with 0, and then the pairs of getauxval(3).
    fn find_vdso(self, stack: u64) -> io::Result<u64> {
        let start = stack + 8;
        let pages = (start / PAGE..).map(|page| start.max(page * PAGE)..(page + 1) * PAGE);
        let pages = pages.map_while(|part| self.read(part.start, (part.end - part.start) as usize).ok());
        let mut stack = pages.flat_map(|bytes| words(&bytes).collect::<Vec<_>>());
        for _list in ["arguments", "environment"] {
            stack.find(|word| *word == 0).ok_or_else(|| io::Error::other("its memory can't be read"))?;
        }
        let mut pairs =
            std::iter::from_fn(|| stack.next().zip(stack.next())).take_while(|(key, _)| *key != libc::AT_NULL);
        let vdso = pairs.find(|(key, _)| *key == libc::AT_SYSINFO_EHDR).map(|(_, address)| address);
        vdso.ok_or_else(|| io::Error::other("it has no vDSO; boot Linux without vdso=0"))
    }

    fn patch_for(self, vdso: u64) -> io::Result<Patch> {
        let unknown = || io::Error::other("its vDSO has an unknown format");
        let size = vdso::size(&self.read(vdso, vdso::HEADER_SIZE)?).ok_or_else(unknown)?;
        vdso::patch(&self.read(vdso, size)?).ok_or_else(unknown)
    }

    fn read(self, address: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        let from = [RemoteIoVec { base: address as usize, len }];
        let count = process_vm_readv(self.0, &mut [IoSliceMut::new(&mut bytes)], &from)?;
        if count == len { Ok(bytes) } else { Err(Errno::EFAULT.into()) }
    }

    /// Like a debugger's breakpoint, this gives the process its own copy of the page.
    fn write_vdso(self, address: u64, word: u64) -> io::Result<()> {
        ptrace::write(self.0, address as AddressType, word.cast_signed())
            .map_err(|error| io::Error::other(format!("the kernel has sealed its vDSO ({error})")))
    }
}

fn words(bytes: &[u8]) -> impl Iterator<Item = u64> {
    bytes.as_chunks().0.iter().map(|word| u64::from_ne_bytes(*word))
}
