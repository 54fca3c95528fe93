//! `temblor`: the command.

// Only the command has this allocator; a program that uses the library keeps its own.
#[path = "main/allocator.rs"]
mod allocator;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: allocator::ExitWhenExhausted = allocator::ExitWhenExhausted;

fn main() -> ExitCode {
    temblor::main()
}
