//! Traced processes. A [`Tracee`] has stopped right after an `exec`, before the first instruction of its new program.
//!
//! Its stack then has the number of arguments, their addresses, those of the environment, and the auxiliary vector (see
//! the System V ABI).

// nix can't pass on a real-time signal, and has no PTRACE_LISTEN.
#![allow(unsafe_code)]

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, exit};

use anyhow::{Context as _, Result};
use nix::fcntl::OFlag;
use nix::libc;
use nix::sys::ptrace::{self, AddressType, Options};
use nix::unistd::{Pid, pipe2};

pub(super) use self::processor::{set_first_argument, system_call};
use super::{Match, Pattern};
use crate::host::containment::fork;
use crate::host::terminal::note;

/// The exit code of a shell for a command that it can't start.
const NOT_FOUND: i32 = 127;
/// The position of `startstack` in /proc/PID/stat, counted from the field after the program's name.
const START_OF_STACK: usize = 25;
const WORD_SIZE: u64 = 8;
/// Words that are written lie this far below the stack pointer at most. The kernel has mapped much more.
const SCRATCH_SIZE: u64 = 16 << 10;

pub(super) struct Tracee {
    pid: Pid,
    /// The stack pointer.
    stack: u64,
    argument_count: u64,
}

impl Tracee {
    pub(super) fn new(pid: Pid) -> io::Result<Self> {
        let stack = processor::stack_pointer(pid)?;
        Ok(Self { pid, stack, argument_count: read(pid, stack)? })
    }

    /// The path that was passed to `exec`.
    pub(super) fn program(&self) -> io::Result<String> {
        // Skip the environment's pointers, to get to the auxiliary vector.
        let mut address = self.environment_address();
        while read(self.pid, address)? != 0 {
            address += WORD_SIZE;
        }
        address += WORD_SIZE;
        loop {
            match read(self.pid, address)? {
                libc::AT_EXECFN => return self.read_string(read(self.pid, address + WORD_SIZE)?),
                libc::AT_NULL => return Err(io::ErrorKind::NotFound.into()),
                _ => address += 2 * WORD_SIZE,
            }
        }
    }

    /// The arguments that were passed to `exec`, from the program's name on. The kernel has put a script's interpreter
    /// before them.
    pub(crate) fn arguments(&self, program: &str) -> io::Result<Vec<String>> {
        let all = (0..self.argument_count).map(|at| self.read_string(read(self.pid, self.argument_slot(at))?));
        let mut all = all.collect::<io::Result<Vec<_>>>()?;
        all.drain(..all.iter().take(3).position(|word| word == program).unwrap_or(0));
        Ok(all)
    }

    /// The first of these patterns that its command matches, with its program and its arguments.
    pub(super) fn find<'a>(
        &self,
        patterns: impl Iterator<Item = &'a Pattern> + Clone,
    ) -> io::Result<Option<(Match, String, Vec<String>)>> {
        let program = self.program()?;
        if !patterns.clone().any(|pattern| pattern.may_match(&program)) {
            return Ok(None);
        }
        let arguments = self.arguments(&program)?;
        let matched = patterns.enumerate().find_map(|(position, pattern)| {
            Some(Match { pattern: position, number: pattern.find(&program, arguments.get(1..)?)? })
        });
        Ok(matched.map(|matched| (matched, program, arguments)))
    }

    /// Makes the process run another command once it continues: `words`, followed by the last `kept` of its arguments.
    pub(crate) fn redirect(&self, words: &[String], kept: usize) -> io::Result<()> {
        // The pointers to the new words go directly before those of the kept arguments.
        let argv = self.argument_slot(self.argument_count - kept as u64) - words.len() as u64 * WORD_SIZE;
        let strings = self.stack - SCRATCH_SIZE;
        write_words(self.pid, words, argv, strings)?;
        processor::call_execve(self.pid, [strings, argv, self.environment_address()])
    }

    /// The address of the pointer to an argument.
    fn argument_slot(&self, position: u64) -> u64 {
        self.stack + (1 + position) * WORD_SIZE
    }

    /// The address of the environment's pointers, which follow the null after the arguments.
    fn environment_address(&self) -> u64 {
        self.argument_slot(self.argument_count + 1)
    }

    /// Reads a NUL-terminated string from the process.
    fn read_string(&self, address: u64) -> io::Result<String> {
        let mut bytes = Vec::new();
        // Aligned words never reach beyond the end of the stack.
        let mut skipped = (address % WORD_SIZE) as usize;
        for at in (address - address % WORD_SIZE..).step_by(WORD_SIZE as usize) {
            let word = &read(self.pid, at)?.to_ne_bytes()[std::mem::take(&mut skipped)..];
            let end = word.iter().position(|byte| *byte == 0);
            bytes.extend(&word[..end.unwrap_or(word.len())]);
            if end.is_some() {
                break;
            }
        }
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// Starts a command whose threads and descendants are all traced. Its process calls `prepare` first.
pub(super) fn start_traced(
    mut command: Command,
    options: Options,
    prepare: impl FnOnce() -> io::Result<()>,
) -> Result<Pid> {
    // The child waits for a byte on this pipe, so that it runs nothing before it is traced.
    let (go_reader, go_writer) = pipe2(OFlag::O_CLOEXEC)?;
    let Some(root) = fork()? else {
        drop(go_writer);
        if File::from(go_reader).read(&mut [0])? == 1 {
            let error = prepare().err().unwrap_or_else(|| command.exec());
            note(&format!("error: failed to start {}: {error}", command.get_program().display()));
        }
        exit(NOT_FOUND);
    };

    let children = Options::PTRACE_O_TRACEFORK | Options::PTRACE_O_TRACEVFORK | Options::PTRACE_O_TRACECLONE;
    ptrace::seize(root, options | children | Options::PTRACE_O_TRACEEXEC)
        .with_context(|| format!("failed to trace {}", command.get_program().display()))?;
    File::from(go_writer).write_all(b"!")?;
    Ok(root)
}

/// Makes any stopped thread execute a command without an environment, once it continues. That destroys its program.
pub(super) fn replace(thread: Pid, words: &[String]) -> io::Result<()> {
    // The thread's own stack may be tiny, so the words go on the stack of the main thread.
    let stat = fs::read(format!("/proc/{thread}/stat"))?;
    let fields = String::from_utf8_lossy(stat.rsplit(|byte| *byte == b')').next().unwrap_or_default());
    let stack = fields.split_whitespace().nth(START_OF_STACK).and_then(|field| field.parse::<u64>().ok());
    let argv = stack.and_then(|stack| stack.checked_sub(SCRATCH_SIZE)).ok_or(io::ErrorKind::NotFound)?;

    let argv_end = argv + words.len() as u64 * WORD_SIZE;
    // The null that ends the arguments also serves as the empty environment.
    write(thread, argv_end, 0)?;
    write_words(thread, words, argv, argv_end + WORD_SIZE)?;
    processor::call_execve(thread, [argv_end + WORD_SIZE, argv, argv_end])
}

/// Writes texts from the address `strings` on, and the list of their addresses to `argv`.
fn write_words(pid: Pid, words: &[String], argv: u64, strings: u64) -> io::Result<()> {
    let mut next = strings;
    for (at, word) in (0..).zip(words) {
        write(pid, argv + at * WORD_SIZE, next)?;
        let mut bytes = word.as_bytes().to_vec();
        bytes.resize((bytes.len() + 1).next_multiple_of(WORD_SIZE as usize), 0);
        for chunk in bytes.as_chunks().0 {
            write(pid, next, u64::from_ne_bytes(*chunk))?;
            next += WORD_SIZE;
        }
    }
    Ok(())
}

/// Resumes a stopped process, with this signal unless that is 0. It may have been killed meanwhile.
pub(super) fn resume(pid: Pid, signal: i32) {
    // SAFETY: this request takes a number, and touches no memory of this process.
    unsafe { libc::ptrace(libc::PTRACE_CONT, pid.as_raw(), 0_usize, signal as usize) };
}

/// Leaves a process stopped until it gets SIGCONT.
pub(super) fn keep_stopped(pid: Pid) {
    // SAFETY: this request has no arguments.
    unsafe { libc::ptrace(libc::PTRACE_LISTEN, pid.as_raw(), 0_usize, 0_usize) };
}

fn read(pid: Pid, address: u64) -> io::Result<u64> {
    Ok(ptrace::read(pid, address as AddressType)? as u64)
}

fn write(pid: Pid, address: u64, word: u64) -> io::Result<()> {
    Ok(ptrace::write(pid, address as AddressType, word as libc::c_long)?)
}

#[cfg(target_arch = "x86_64")]
mod processor {
    use super::{Pid, io, libc, ptrace, write};

    /// The code segment of a 64-bit program.
    const LONG_MODE: u64 = 0x33;
    /// `mov al, SYS_execve; syscall; ud2`. The first `exec` has yet to return its 0 in rax.
    const CODE: [u8; 8] = [0xB0, libc::SYS_execve as u8, 0x0F, 0x05, 0x0F, 0x0B, 0, 0];

    pub(crate) fn stack_pointer(pid: Pid) -> io::Result<u64> {
        let registers = ptrace::getregs(pid)?;
        if registers.cs == LONG_MODE { Ok(registers.rsp) } else { Err(io::ErrorKind::Unsupported.into()) }
    }

    pub(crate) fn call_execve(pid: Pid, arguments: [u64; 3]) -> io::Result<()> {
        let mut registers = ptrace::getregs(pid)?;
        [registers.rdi, registers.rsi, registers.rdx] = arguments;
        // An interrupted system call must not be restarted, and the code must not reach into the next page.
        registers.orig_rax = u64::MAX;
        registers.rax = 0;
        registers.rip &= !7;
        write(pid, registers.rip, u64::from_ne_bytes(CODE))?;
        Ok(ptrace::setregs(pid, registers)?)
    }

    /// The number and the first arguments of the system call at which a thread has stopped.
    pub(crate) fn system_call(thread: Pid) -> io::Result<(i64, [u64; 3])> {
        let registers = ptrace::getregs(thread)?;
        Ok((registers.orig_rax.cast_signed(), [registers.rdi, registers.rsi, registers.rdx]))
    }

    pub(crate) fn set_first_argument(thread: Pid, value: u64) -> io::Result<()> {
        Ok(ptrace::setregs(thread, libc::user_regs_struct { rdi: value, ..ptrace::getregs(thread)? })?)
    }
}

#[cfg(target_arch = "aarch64")]
mod processor {
    use super::{Pid, io, libc, ptrace, write};

    /// `mov x0, x3; svc #0`. The first `exec` has yet to return its 0 in x0.
    const CODE: u64 = 0xD400_0001_AA03_03E0;

    pub(crate) fn stack_pointer(pid: Pid) -> io::Result<u64> {
        Ok(ptrace::getregs(pid)?.sp)
    }

    pub(crate) fn call_execve(pid: Pid, arguments: [u64; 3]) -> io::Result<()> {
        let mut registers = ptrace::getregs(pid)?;
        [registers.regs[3], registers.regs[1], registers.regs[2]] = arguments;
        registers.regs[8] = libc::SYS_execve as u64;
        // Only at another address does the kernel leave an interrupted system call alone.
        registers.pc = (registers.pc & !7) ^ 8;
        write(pid, registers.pc, CODE)?;
        Ok(ptrace::setregs(pid, registers)?)
    }

    pub(crate) fn system_call(thread: Pid) -> io::Result<(i64, [u64; 3])> {
        let registers = ptrace::getregs(thread)?.regs;
        Ok((registers[8].cast_signed(), [registers[0], registers[1], registers[2]]))
    }

    pub(crate) fn set_first_argument(thread: Pid, value: u64) -> io::Result<()> {
        let mut registers = ptrace::getregs(thread)?;
        registers.regs[0] = value;
        Ok(ptrace::setregs(thread, registers)?)
    }
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
mod processor {
    use super::{Pid, io};

    pub(crate) fn stack_pointer(_: Pid) -> io::Result<u64> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn system_call(_: Pid) -> io::Result<(i64, [u64; 3])> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn set_first_argument(_: Pid, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn call_execve(_: Pid, _: [u64; 3]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
